//! The rule that no new volume takes the place of one with data. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};
use types::small_code::Collect;
use types::{VolumeService, VolumeWriter};

use super::{NamedVolume, Refusal, Wanted, WantedVolume};

/// Names of volumes, with the services that mount each.
type Volumes = BTreeMap<String, BTreeSet<VolumeService>>;

/// All new volumes of a claim that would take the place of others with data. Its text has the ways out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LeftData {
    replacements: Vec<Replacement>,
    /// True if the claim is of a Compose project.
    is_of_project: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Replacement {
    /// Path at which all of them are mounted. `None`: the old ones had the name of the new one.
    path: Option<String>,
    new: Volumes,
    old: Volumes,
}

impl Wanted {
    /// Checks that none of the `new` volumes takes the place of one with data. `existing`: the volumes of the role.
    ///
    /// # Errors
    /// Fails with all such volumes, unless the claim allows new volumes.
    pub fn check_left_data<'a>(
        &self,
        new: &[&WantedVolume],
        existing: impl Iterator<Item = &'a NamedVolume>,
    ) -> Result<(), Refusal> {
        if self.allows_new_volumes {
            return Ok(());
        }
        // A volume that was created by name has no project, but records the apps that write to it.
        fn group(writer: &VolumeWriter) -> &str {
            writer.app.rsplit_once('/').map_or("", |(group, _)| group)
        }
        let groups = self.volumes.iter().flat_map(|it| &it.writers).map(group).collect_set();
        self.check_successors(new, existing, |NamedVolume { label, .. }| match &label.project {
            _ if self.project.is_none() => false,
            Some(_) => label.project == self.project,
            None => label.writers.iter().any(|it| groups.contains(group(it))),
        })
    }

    /// Checks that none of the `new` volumes takes the place of an `existing` one with data. It does if it gets a former name of
    /// that volume. It also does if it is mounted at the path of one that `may_be_left`, and that the claim does not keep.
    ///
    /// # Errors
    /// Fails with all such volumes.
    pub fn check_successors<'a>(
        &self,
        new: &[&WantedVolume],
        existing: impl Iterator<Item = &'a NamedVolume>,
        may_be_left: impl Fn(&NamedVolume) -> bool,
    ) -> Result<(), Refusal> {
        let kept = self.volumes.iter().map(|one| &one.name).chain(&self.retained);
        let kept = kept.map(String::as_str).collect_set();
        let mut left =
            Vec::from_iter(existing.filter(|it| it.has_data() && !it.label.is_abandoned));
        let mut renamed: BTreeMap<&String, Volumes> = BTreeMap::new();
        for label in left.iter().map(|it| &it.label) {
            for name in &label.former_names {
                renamed.entry(name).or_default().insert(label.name.clone(), label.services.clone());
            }
        }
        let (mut found, mut others) = (Vec::new(), Vec::new());
        for one in new {
            match renamed.remove(&one.name) {
                Some(old) => {
                    let new = Volumes::from([(one.name.clone(), one.services.clone())]);
                    found.push(Replacement { path: None, new, old });
                }
                None => others.push((&*one.name, &one.paths, &one.services)),
            }
        }
        left.retain(|it| may_be_left(it) && !kept.contains(it.name()));
        let left = by_place(left.iter().map(|it| (it.name(), &it.label.paths, &it.label.services)));
        for ((path, part), new) in by_place(others.into_iter()) {
            let other = left.range((path, "")..).next().filter(|(key, _)| key.0 == path);
            if let Some(old) = left.get(&(path, part)) {
                // Services can mount one volume at several paths.
                if !found.iter().any(|it| (&it.new, &it.old) == (&new, old)) {
                    found.push(Replacement { path: Some(path.to_owned()), new, old: old.clone() });
                }
            } else if let Some(((_, before), old)) = other {
                // After a rename, the service would see another directory of the volume.
                return Err(Refusal::Denied(format!(
                    "{path} would be the empty directory /{part} of the new volume {}, while its data is in /{before} of {}: undo \
                     the change of the mount, or save the data with `tepui compose cp`, and repeat `tepui compose up` with \
                     --new-volumes",
                    listed(&new),
                    listed(old)
                )));
            }
        }
        if found.is_empty() {
            return Ok(());
        }
        Err(Refusal::LeavesData(LeftData {
            replacements: found,
            is_of_project: self.project.is_some(),
        }))
    }
}

impl fmt::Display for LeftData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all = Vec::from_iter(self.replacements.iter().map(ToString::to_string));
        write!(f, "{}. To start without the data, ", all.join(". Also, "))?;
        if self.is_of_project {
            return f.write_str(
                "make this change with `tepui compose up` or `run`, and add --new-volumes",
            );
        }
        let names = self.replacements.iter().flat_map(|it| it.new.keys()).collect_set();
        let commands = names.into_iter().map(|name| format!("`tepui volumes {name} --create`"));
        let commands = Vec::from_iter(commands).join(" and ");
        write!(
            f,
            "first run {commands}, with --on and --size if the service needs a certain machine or size"
        )
    }
}

impl Replacement {
    /// Returns the names of the old and the new volume, if there is one of each and they certainly belong together: the old one
    /// had the name of the new one, or both are of the same service and instance. An equal path is not sufficient, because many
    /// images use `/data`.
    fn pair(&self) -> Option<(&String, &String)> {
        let ([(old, before)], [(new, now)]) =
            (&Vec::from_iter(&self.old)[..], &Vec::from_iter(&self.new)[..])
        else {
            return None;
        };
        let key = |it: &VolumeService| (it.name.clone(), it.instance.unwrap_or(1));
        let is_same = before.iter().any(|one| now.iter().any(|other| key(one) == key(other)));
        (is_same || self.path.is_none()).then_some((*old, *new))
    }
}

impl fmt::Display for Replacement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (new, old) = (listed(&self.new), listed(&self.old));
        let (from, to) = self.pair().map_or(("OLD", "NEW"), |(old, new)| (old, new));
        let rename = format!("`tepui volumes {from} --rename={to}`");
        match (&self.path, self.pair()) {
            (None, _) => write!(
                f,
                "the new volume {new} would be empty, while the data of that name is now in {old}: to go back to it, end other \
                 services that mount it, and run {rename}"
            ),
            (Some(path), Some(_)) => write!(
                f,
                "the new volume {to} would be empty, while {from}, which was mounted at {path} too, has data and would no longer \
                 be used: keep the data with {rename}"
            ),
            (Some(path), None) => write!(
                f,
                "at {path}, {new} would be new and empty, while the data in {old} would no longer be used: if it is meant for a \
                 new volume, keep it with {rename}"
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

    fn with_data(one: WantedVolume) -> NamedVolume {
        let mut label = VolumeLabel::new(&one.name);
        (label.paths, label.services, label.starts) = (one.paths, one.services, 1);
        NamedVolume::new(Role::default(), one.name, ("a".parse().unwrap(), "n1".into()), label)
    }

    fn refusal(old: Vec<WantedVolume>, new: &[WantedVolume]) -> Refusal {
        let old = Vec::from_iter(old.into_iter().map(with_data));
        Wanted::default().check_successors(&Vec::from_iter(new), old.iter(), |_| true).unwrap_err()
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
    fn refusal_names_all_volumes_that_the_option_would_replace() {
        let old = [volumes("a=db.2", "/data"), volumes("x=web", "/cache")].concat();
        let new = [volumes("b=pg.1 c=pg.2", "/data"), volumes("y=web", "/cache")].concat();
        let text = refusal(old, &new).to_string();
        for part in ["b (of pg.1), c (of pg.2) would be new", "in a (of db.2)", "x --rename=y"] {
            assert!(text.contains(part), "{text}");
        }
    }

    #[test]
    fn former_name_is_not_created_even_if_its_data_is_in_use_at_another_path() {
        let mut old = with_data(volumes("a=pg", "/other").remove(0));
        ["b", "c"].into_iter().for_each(|name| old.label.rename(name.to_owned()));
        let wanted = Wanted { retained: vec!["c".to_owned()], ..Wanted::default() };
        let check = |name: &str| {
            let new = volumes(&format!("{name}=db"), "/data");
            wanted
                .check_successors(&[&new[0]], [&old].into_iter(), |_| true)
                .map_err(|it| it.to_string())
        };
        assert!(check("a").unwrap_err().contains("now in c (of pg)"));
        assert!(check("b").unwrap_err().contains("`tepui volumes c --rename=b`"));
        check("d").unwrap();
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
