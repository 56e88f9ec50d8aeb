//! The rule that no new volume takes the place of one with data. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};
use types::VolumeService;

use super::{NamedVolume, Refusal, Wanted, WantedVolume};

/// Names of volumes, with the services that mount each.
type Volumes = BTreeMap<String, BTreeSet<VolumeService>>;

/// New volumes that would be mounted at the path of others with data. Its text says how to keep the data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LeftData {
    path: String,
    new: Volumes,
    old: Volumes,
}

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
        let left = by_place(left.map(|it| (it.name(), &it.label.paths, &it.label.services)));
        let new = by_place(new.iter().map(|one| (&*one.name, &one.paths, &one.services)));
        let mut first = None;
        for ((path, part), new) in new {
            let other = left.range((path, "")..).next().filter(|(key, _)| key.0 == path);
            if let Some(old) = left.get(&(path, part)) {
                first.get_or_insert_with(|| LeftData {
                    path: path.to_owned(),
                    new,
                    old: old.clone(),
                });
            } else if let Some(((_, before), old)) = other {
                // After a rename, the service would see another directory of the volume.
                return Err(Refusal::Denied(format!(
                    "{path} would be the empty directory /{part} of the new volume {}, while its data is in /{before} of {}: undo \
                     the change of the mount, or save the data with `tepui compose cp`, and start without it with `tepui compose \
                     up --new-volumes`",
                    listed(&new),
                    listed(old)
                )));
            }
        }
        first.map_or(Ok(()), |it| Err(Refusal::LeavesData(it)))
    }
}

impl LeftData {
    /// Returns the names of the old and the new volume, if it is certain that they belong together: there is one of each, for the
    /// same service and instance. Many images use the same path, such as `/data`, so a guess could mix up their data.
    fn rename(&self) -> Option<(&String, &String)> {
        let ([(old, before)], [(new, now)]) =
            (&Vec::from_iter(&self.old)[..], &Vec::from_iter(&self.new)[..])
        else {
            return None;
        };
        let key = |it: &VolumeService| (it.name.clone(), it.instance.unwrap_or(1));
        let is_same = before.iter().any(|one| now.iter().any(|other| key(one) == key(other)));
        is_same.then_some((*old, *new))
    }

    /// Returns the command that creates the new volumes nevertheless. It names their services, so that other services keep their
    /// data. `instances`: their number, if it is not that of the file.
    pub fn command_for_new_volumes(&self, instances: Option<u32>) -> String {
        let services: BTreeSet<&String> = self.new.values().flatten().map(|it| &it.name).collect();
        let words = services.into_iter().map(|name| match instances {
            Some(count) => format!(" --scale={name}={count} {name}"),
            None => format!(" {name}"),
        });
        format!("tepui compose up --new-volumes{}", words.collect::<String>())
    }

    /// Returns the name of the new volume, or `NEW` if there are several.
    pub fn new_name(&self) -> &str {
        self.new.keys().next().filter(|_| self.new.len() == 1).map_or("NEW", String::as_str)
    }
}

impl fmt::Display for LeftData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let LeftData { path, new, old } = self;
        match self.rename() {
            Some((old, new)) => write!(
                f,
                "the new volume {new} would be empty, while {old}, which was mounted at {path} too, has data and would no longer \
                 be used: keep the data with `tepui volumes {old} --rename={new}`"
            ),
            None => write!(
                f,
                "at {path}, {} would be new and empty, while the data in {} would no longer be used: if it is meant for one of \
                 the new volumes, keep it with `tepui volumes OLD --rename=NEW`",
                listed(new),
                listed(old)
            ),
        }
    }
}

/// Splits an entry of [`types::VolumeLabel::paths`], which is `PATH` or `PATH:subpath=PART`.
fn path_and_part(entry: &str) -> (&str, &str) {
    let (path, part) = entry.split_once(":subpath=").unwrap_or((entry, ""));
    (path.trim_end_matches('/'), part)
}

/// Groups volumes by their path and the part of them that is mounted there. Each item has the name, paths and services of one.
fn by_place<'a>(
    volumes: impl Iterator<Item = (&'a str, &'a Vec<String>, &'a BTreeSet<VolumeService>)>,
) -> BTreeMap<(&'a str, &'a str), Volumes> {
    let mut places: BTreeMap<_, Volumes> = BTreeMap::new();
    for (name, paths, services) in volumes {
        for entry in paths {
            places
                .entry(path_and_part(entry))
                .or_default()
                .insert(name.to_owned(), services.clone());
        }
    }
    places
}

fn listed(volumes: &Volumes) -> String {
    let one = |(name, services): (&String, &BTreeSet<VolumeService>)| match Vec::from_iter(
        services.iter().map(ToString::to_string),
    )
    .join(" and ")
    {
        services if services.is_empty() => name.clone(),
        services => format!("{name} (of {services})"),
    };
    Vec::from_iter(volumes.iter().map(one)).join(", ")
}

#[cfg(test)]
mod tests {
    use types::{Role, VolumeLabel};

    use super::*;

    /// Parses `NAME=SERVICE[.INSTANCE][+SERVICE]` for each word.
    fn volumes(words: &str, path: &str) -> Vec<WantedVolume> {
        let service = |text: &str| match text.split_once('.') {
            Some((name, number)) => VolumeService::new(name, number.parse().ok()),
            None => VolumeService::new(text, None),
        };
        let volume = |word: &str| {
            let (name, services) = word.split_once('=').unwrap();
            let services = services.split_terminator('+').map(service).collect();
            WantedVolume { services, paths: vec![path.to_owned()], ..WantedVolume::new(name) }
        };
        words.split(' ').map(volume).collect()
    }

    fn refusal(old: Vec<WantedVolume>, new: &[WantedVolume]) -> Refusal {
        let with_data = |one: WantedVolume| {
            let mut label = VolumeLabel::new(&one.name);
            (label.paths, label.services, label.starts) = (one.paths, one.services, 1);
            NamedVolume::new(Role::default(), one.name, ("a".parse().unwrap(), "n1".into()), label)
        };
        let old = Vec::from_iter(old.into_iter().map(with_data));
        Wanted::default().check_successors(&Vec::from_iter(new), old.iter()).unwrap_err()
    }

    #[test]
    fn rename_is_only_named_for_the_same_service_and_instance() {
        for (old, new, is_named) in [
            ("a=db", "b=db", true),
            ("a=db.1", "b=db", true),
            ("a=db.2", "b=db.2", true),
            ("a=db+backup", "b=db", true),
            ("a=db", "b=cache", false),
            ("a=db.2", "b=db.1", false),
            ("a=db.2", "b=db", false),
            ("a=db.1", "b=pg.1", false),
            ("a=", "b=db", false),
            ("a=db c=cache", "b=db d=cache", false),
            ("a=db.1 c=db.2", "b=db", false),
            ("a=db", "b=db d=cache", false),
        ] {
            let text = refusal(volumes(old, "/data"), &volumes(new, "/data/")).to_string();
            let expected = if is_named { "a --rename=b" } else { "OLD --rename=NEW" };
            assert!(text.contains(expected), "{old}, {new}: {text}");
        }
    }

    #[test]
    fn refusal_names_the_services_and_allows_new_volumes_only_for_the_new_ones() {
        let text = refusal(volumes("a=db.2", "/d"), &volumes("b=pg.1 c=pg.2", "/d")).to_string();
        for part in ["b (of pg.1), c (of pg.2) would be new", "in a (of db.2)", "--new-volumes pg`"]
        {
            assert!(text.contains(part), "{text}");
        }
    }

    #[test]
    fn rename_is_only_advised_if_the_same_part_is_mounted() {
        let (whole, part) = ("/data", "/data:subpath=pg");
        for (before, now, is_advised) in
            [(whole, whole, true), (part, part, true), (whole, part, false), (part, whole, false)]
        {
            let refusal = refusal(volumes("a=db", before), &volumes("b=db", now));
            assert_eq!(matches!(refusal, Refusal::LeavesData(_)), is_advised, "{before} {now}");
        }
    }
}
