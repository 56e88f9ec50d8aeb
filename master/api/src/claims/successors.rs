//! The rule that no new volume takes the place of one with data. Pure.

use std::collections::{BTreeMap, BTreeSet};

use super::{NamedVolume, Refusal, Wanted, WantedVolume};

impl Wanted {
    /// Checks that none of the `new` volumes is mounted where the project leaves one with data behind. `existing`: the volumes
    /// of the role.
    ///
    /// # Errors
    /// Fails with the first such volume, unless the claim allows new volumes.
    pub fn check_left_data<'a>(
        &self,
        new: &[&WantedVolume],
        existing: impl Iterator<Item = &'a NamedVolume>,
    ) -> Result<(), Refusal> {
        if self.allows_new_volumes || self.project.is_none() {
            return Ok(());
        }
        self.check_successors(new, existing.filter(|it| it.label.project == self.project))
    }

    /// Checks that none of the `new` volumes is mounted at a path of one of the `former` ones that has data, and that the claim
    /// does not keep.
    ///
    /// # Errors
    /// Fails with the first such volume.
    pub fn check_successors<'a>(
        &self,
        new: &[&WantedVolume],
        former: impl Iterator<Item = &'a NamedVolume>,
    ) -> Result<(), Refusal> {
        let kept = self.volumes.iter().map(|one| &one.name).chain(&self.retained);
        let kept: BTreeSet<&str> = kept.map(String::as_str).collect();
        let left = former.filter(|it| it.has_data());
        let left = left.filter(|it| !it.label.is_abandoned && !kept.contains(it.name()));
        let left = left.flat_map(|it| it.label.paths.iter().map(move |path| (it.name(), &**path)));
        let new =
            new.iter().flat_map(|one| one.paths.iter().map(move |path| (&*one.name, &**path)));
        check_successors(left, new)
    }
}

/// Splits an entry of [`types::VolumeLabel::paths`], which is `PATH` or `PATH:subpath=PART`.
fn path_and_part(entry: &str) -> (&str, &str) {
    let (path, part) = entry.split_once(":subpath=").unwrap_or((entry, ""));
    (path.trim_end_matches('/'), part)
}

/// Checks that no new volume is mounted where one is left behind. Both have an item with their name for each of their paths.
fn check_successors<'a, 'b>(
    left: impl Iterator<Item = (&'a str, &'a str)>,
    new: impl Iterator<Item = (&'b str, &'b str)>,
) -> Result<(), Refusal> {
    let (left, new) = (by_place(left), by_place(new));
    let mut renamed = None;
    for (&(path, part), names) in &new {
        let other = left.range((path, "")..).next().filter(|(key, _)| key.0 == path);
        if let Some(olds) = left.get(&(path, part)) {
            renamed.get_or_insert_with(|| advise_rename(path, olds, names));
        } else if let Some(((_, before), olds)) = other {
            let (name, old) = (listed(names), listed(olds));
            // After a rename, the service would see another directory of the volume.
            return Err(Refusal::Denied(format!(
                "{path} would be the empty directory /{part} of the new volume {name}, while its data is in /{before} of {old}: \
                 undo the change of the mount, or save the data with `tepui compose cp`, and start without it with `tepui \
                 compose up --new-volumes`"
            )));
        }
    }
    renamed.map_or(Ok(()), Err)
}

/// Returns the names of volumes by their path and the part of them that is mounted there.
fn by_place<'a>(
    volumes: impl Iterator<Item = (&'a str, &'a str)>,
) -> BTreeMap<(&'a str, &'a str), BTreeSet<&'a str>> {
    let mut places: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for (name, entry) in volumes {
        places.entry(path_and_part(entry)).or_default().insert(name);
    }
    places
}

/// Returns the refusal for new volumes at the path of old ones. It only names a rename if there is one of each: many images use
/// the same path, such as `/data`, so a guess could give a service the data of another one.
fn advise_rename(path: &str, olds: &BTreeSet<&str>, names: &BTreeSet<&str>) -> Refusal {
    let (name, old, path) = (listed(names), listed(olds), path.to_owned());
    if (olds.len(), names.len()) == (1, 1) {
        return Refusal::LeavesData { name, old, path };
    }
    Refusal::Denied(format!(
        "at {path}, new volumes would be empty ({name}), while others have data and would no longer be used ({old}): give each \
         volume that you need the new name of the same service and instance with `tepui volumes OLD --rename=NEW`, or start \
         without its data with `tepui compose up --new-volumes`"
    ))
}

fn listed(names: &BTreeSet<&str>) -> String {
    Vec::from_iter(names.iter().copied()).join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rename_is_not_guessed_among_several_volumes() {
        let at_data = |names: &'static str| names.split(", ").map(|name| (name, "/data"));
        for (olds, names) in
            [("pg, redis", "pg2, redis2"), ("db.1, db.2", "pg.1"), ("db", "cache, pg")]
        {
            let text = check_successors(at_data(olds), at_data(names)).unwrap_err().to_string();
            assert!(
                text.contains(&format!("empty ({names})"))
                    && text.contains(&format!("used ({olds})")),
                "{text}"
            );
            assert!(text.contains("OLD --rename=NEW"), "{text}");
        }
    }

    #[test]
    fn rename_is_only_advised_if_the_same_part_is_mounted() {
        let (whole, part) = ("/data", "/data:subpath=pg");
        for (before, now, is_advised) in
            [(whole, whole, true), (part, part, true), (whole, part, false), (part, whole, false)]
        {
            let refusal = check_successors([("a", before)].into_iter(), [("b", now)].into_iter());
            let is_rename = matches!(refusal.unwrap_err(), Refusal::LeavesData { .. });
            assert_eq!(is_rename, is_advised, "{before} {now}");
        }
    }
}
