//! The rule that a new volume does not silently take the place of one with data. It compares names only. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};
use small_code::Collect;
use types::VolumeService;

use super::{NamedVolume, Refusal, Wanted, WantedVolume};

/// Names of volumes, with the services that mount each.
type Volumes = BTreeMap<String, BTreeSet<VolumeService>>;

/// The volumes that a change would create, and those with data that it would stop using. Its text has the ways out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LeftData {
    replacements: Vec<Replacement>,
    /// Only release 0.1.5 reads this field.
    is_of_project: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Replacement {
    /// A path of a new volume. Only release 0.1.5 reads this field.
    path: Option<String>,
    new: Volumes,
    old: Volumes,
}

impl Wanted {
    /// Applies [`check_successors`](Wanted::check_successors) to the volumes of the claim's project, unless the claim
    /// allows new volumes. `existing`: the volumes of the role.
    ///
    /// # Errors
    /// Fails if a new volume may take the place of one with data.
    pub fn check_left_data<'a>(
        &self,
        new: &[&WantedVolume],
        existing: impl Iterator<Item = &'a NamedVolume>,
    ) -> Result<(), Refusal> {
        if self.allows_new_volumes {
            return Ok(());
        }
        self.check_successors(new, existing, |volume| {
            self.project.is_some() && volume.label.project == self.project
        })
    }

    /// Checks that the claim may create the `new` volumes.
    ///
    /// # Errors
    /// Fails if one has the former name of a volume with data, or if the claim neither contains nor retains a volume
    /// with data that `may_be_left`.
    pub fn check_successors<'a>(
        &self,
        new: &[&WantedVolume],
        existing: impl Iterator<Item = &'a NamedVolume>,
        may_be_left: impl Fn(&NamedVolume) -> bool,
    ) -> Result<(), Refusal> {
        let new_names = new.iter().map(|one| &one.name).collect_set();
        let kept = self.volumes.iter().map(|one| &one.name).chain(&self.retained).collect_set();
        let mut old = Volumes::new();
        for volume in existing.filter(|it| it.has_data() && !it.label.is_abandoned) {
            let label = &volume.label;
            if let Some(name) = label.former_names.iter().find(|name| new_names.contains(name)) {
                return Err(Refusal::Renamed { name: name.clone(), now: label.name.clone() });
            }
            if may_be_left(volume) && !kept.contains(&label.name) {
                old.insert(label.name.clone(), label.services.clone());
            }
        }
        if new.is_empty() || old.is_empty() {
            return Ok(());
        }
        let path = new[0].paths.first().cloned();
        let new = new.iter().map(|one| (one.name.clone(), one.services.clone())).collect_map();
        let replacements = vec![Replacement { path, new, old }];
        Err(Refusal::LeavesData(LeftData { replacements, is_of_project: self.project.is_some() }))
    }
}

impl fmt::Display for LeftData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let new = Vec::from_iter(self.replacements.iter().flat_map(|it| it.new.keys().cloned()));
        let old = Vec::from_iter(self.replacements.iter().flat_map(|it| it.old.keys().cloned()));
        let (from, to) = match (&old[..], &new[..]) {
            ([old], [new]) => (old.as_str(), new.as_str()),
            _ => ("OLD", "NEW"),
        };
        write!(
            f,
            "{} would be new and empty, while the data in {} would no longer be used. If that data is meant for a new \
             volume, run `tepui volumes {from} --rename={to}`. To start without it, make this change with `tepui \
             compose up` or `run`, and add --new-volumes",
            new.join(", "),
            old.join(", ")
        )
    }
}
