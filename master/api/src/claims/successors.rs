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
    let left: BTreeMap<_, _> = left.map(|(name, entry)| (path_and_part(entry), name)).collect();
    let mut renamed = None;
    for (name, entry) in new {
        let (path, part) = path_and_part(entry);
        let other = left.range((path, "")..).next().filter(|(key, _)| key.0 == path);
        if let Some(old) = left.get(&(path, part)) {
            let (name, old, path) = (name.to_owned(), (*old).to_owned(), path.to_owned());
            renamed.get_or_insert(Refusal::LeavesData { name, old, path });
        } else if let Some(((_, before), old)) = other {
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

#[cfg(test)]
mod tests {
    use super::*;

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
