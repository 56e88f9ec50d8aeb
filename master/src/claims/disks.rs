//! Compares the records of named volumes with the report of an agent. Pure.
//!
//! The higher revision of a label is the valid one, wherever it is, so a rename reaches a machine that was away, and a
//! disk corrects a restored registry. The higher number of starts is kept, so an older copy of a disk is noticed.

use api::claims::VolumeState;
use small_code::{SortedMap, SortedSet};
use types::{AgentId, AgentInfo, Holding, Resource, Scalar, VolumeFiles};

use crate::registry::{VolumeChanges, VolumeId, VolumeRecord, VolumeRecords};

/// Report of an agent about a named volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct OnDisk {
    /// `Ready`, `Missing` or `Stale`.
    pub(super) state: VolumeState,
    /// Number of starts in the label on the disk.
    pub(super) starts: u64,
    /// Size of the files. `None`: unknown.
    pub(super) used_bytes: Option<u64>,
    /// False if the agent does not have the volume at all. True if only its files are missing.
    pub(super) exists: bool,
}

impl OnDisk {
    /// Describes a volume that the agent is about to create or to label.
    pub(super) fn new(starts: u64) -> OnDisk {
        OnDisk { state: VolumeState::Ready, starts, used_bytes: None, exists: true }
    }
}

/// Result of a comparison.
#[derive(Debug, Default)]
pub(super) struct Compared {
    pub(super) changes: VolumeChanges,
    pub(super) disks: SortedMap<VolumeId, OnDisk>,
    /// Records whose label the agent has to get.
    pub(super) unlabelled: Vec<VolumeRecord>,
    /// Records of volumes that no task has used, and whose creation has not reached the agent.
    pub(super) uncreated: Vec<VolumeRecord>,
}

/// Returns the role and id of a persistent volume. `None`: the resource is not one.
pub(super) fn id_of(resource: &Resource) -> Option<VolumeId> {
    Some((resource.reservation_role()?.clone(), resource.persistence_id()?.to_owned()))
}

/// Compares the records with the `holdings` that an agent has reported. `agent` has the resources after all operations
/// that the master has sent, which the report may not include yet. `is_removed` says whether another agent has left the
/// cluster.
pub(super) fn compare(
    records: &VolumeRecords,
    (agent_id, agent): (&AgentId, &AgentInfo),
    holdings: &[Holding],
    is_removed: impl Fn(&AgentId) -> bool,
) -> Compared {
    let reported = holdings
        .iter()
        .filter_map(|it| Some((id_of(it.volume()?)?, it)))
        .collect::<SortedMap<_, _>>();
    let mut compared = Compared::default();
    for resource in &agent.resources {
        let Some(id) = id_of(resource) else { continue };
        let holding = reported.get(&id).copied();
        let size = resource.value.as_scalar().unwrap_or_default();
        compared.add(records, (agent_id, agent), (id, size), holding, &is_removed);
    }
    for record in records.on(agent_id) {
        let starts = 0;
        let missing =
            OnDisk { state: VolumeState::Missing, starts, used_bytes: None, exists: false };
        if let small_code::map::Entry::Vacant(entry) = compared.disks.entry(record.volume_id()) {
            entry.insert(missing);
            compared.uncreated.extend((record.label.starts == 0).then(|| record.clone()));
        }
    }
    compared
}

/// Returns the records of deleted volumes whose name another volume has now, among the names on an agent. A restored
/// registry has such records. If the volume returns after all, its label restores the record.
///
/// A volume with data is only superseded by one with data, and not by an older copy of itself.
pub(super) fn superseded(
    records: &VolumeRecords,
    agent_id: &AgentId,
    on_disk: impl Fn(&VolumeRecord) -> Option<OnDisk>,
) -> Vec<VolumeRecord> {
    let supersedes = |new: &VolumeRecord, old: &VolumeRecord| {
        let starts_min = if new.id == old.id { old.label.starts } else { old.label.starts.min(1) };
        on_disk(old).is_some_and(|it| !it.exists)
            && on_disk(new).is_some_and(|it| it.state == VolumeState::Ready)
            && new.label.starts >= starts_min
    };
    let names = records.on(agent_id).map(|it| (&it.role, &it.label.name)).collect::<SortedSet<_>>();
    let mut found = Vec::new();
    for (role, name) in names {
        let all = records.named(role, name);
        let old = all.iter().filter(|old| all.iter().any(|new| supersedes(new, old)));
        found.extend(old.map(|old| (*old).clone()));
    }
    found
}

impl Compared {
    /// Compares one persistent volume of the agent. `holding`: `None` if the report is older than the volume.
    fn add(
        &mut self,
        records: &VolumeRecords,
        (agent_id, agent): (&AgentId, &AgentInfo),
        (id, size): (VolumeId, Scalar),
        holding: Option<&Holding>,
        is_removed: &impl Fn(&AgentId) -> bool,
    ) {
        let (own, on_disk) = (records.get(agent_id, &id), holding.and_then(|it| it.label.as_ref()));
        let mut others = records.copies(&id);
        others.retain(|other| other.agent_id != *agent_id);
        // A new copy is the same volume as the others, whatever has happened to that since it was made.
        let known = own.map_or_else(|| others.clone(), |own| vec![own]);
        let labels = on_disk.into_iter().chain(known.iter().map(|record| &record.label));
        let Some(mut label) = labels.max_by_key(|label| label.revision).cloned() else {
            return; // it has no name
        };
        // The disk has moved here from these agents.
        others.retain(|it| is_removed(&it.agent_id) && it.label.is_abandoned == label.is_abandoned);
        let files = holding.map_or(VolumeFiles::Unused, |it| it.files);
        let recorded = own.iter().chain(&others).map(|record| record.label.starts).max();
        let starts = match (on_disk, holding) {
            (Some(on_disk), _) => on_disk.starts,
            (None, Some(_)) if files == VolumeFiles::Unused => 0,
            (None, _) => recorded.unwrap_or(label.starts),
        };
        label.starts = starts.max(recorded.unwrap_or_default());
        let (state, used_bytes) = match files {
            VolumeFiles::Missing => (VolumeState::Missing, None),
            _ if starts < label.starts => (VolumeState::Stale, None),
            VolumeFiles::Present(bytes) => (VolumeState::Ready, bytes),
            VolumeFiles::Unused => (VolumeState::Ready, None),
        };
        let is_labelled = on_disk.is_some_and(|on_disk| on_disk.revision == label.revision);
        let record = VolumeRecord {
            agent_id: agent_id.clone(),
            role: id.0.clone(),
            id: id.1.clone(),
            hostname: agent.hostname.clone(),
            size,
            label,
        };
        self.disks.insert(id, OnDisk { state, starts, used_bytes, exists: true });
        self.unlabelled.extend((!is_labelled).then(|| record.clone()));
        self.changes.removed.extend(others.into_iter().cloned());
        self.changes.changed.extend((own != Some(&record)).then_some(record));
    }
}

#[cfg(test)]
mod tests {
    use types::{Resources, VolumeLabel};

    use super::*;
    use crate::claims::space::new_volume;

    fn label(name: &str, revision: u64, starts: u64) -> VolumeLabel {
        let mut label = VolumeLabel::new(name);
        (label.revision, label.starts) = (revision, starts);
        label
    }

    fn record(agent: &str, label: VolumeLabel) -> VolumeRecord {
        VolumeRecord {
            agent_id: agent.parse().unwrap(),
            role: "shop".parse().unwrap(),
            id: "data-1".to_owned(),
            hostname: agent.to_owned(),
            size: Scalar::from_units(10),
            label,
        }
    }

    /// Compares records with the agent `here`. `disk`: the label of its volume, if it has that. The agent `gone` is
    /// removed.
    fn compared(stored: &[VolumeRecord], disk: Option<VolumeLabel>) -> (Compared, VolumeState) {
        let mut records = VolumeRecords::default();
        stored.iter().cloned().for_each(|record| records.insert(record));
        let own = record("here", VolumeLabel::default());
        let volume = new_volume(&own.role, &own.id, own.size, false);
        let total = Resources::try_from(Vec::from_iter(disk.is_some().then_some(volume))).unwrap();
        let mut holdings = Holding::all(&total);
        for holding in &mut holdings {
            (holding.label, holding.files) = (disk.clone(), VolumeFiles::Present(None));
        }
        let agent = (&own.agent_id, &AgentInfo::new("here", 5051, total));
        let compared = compare(&records, agent, &holdings, |id| id.as_str() == "gone");
        let state = compared.disks[&own.volume_id()].state;
        (compared, state)
    }

    #[test]
    fn disk_corrects_a_lost_or_restored_registry() {
        let current = label("renamed", 2, 9);
        for stored in [vec![], vec![record("here", label("data", 1, 4))]] {
            let (compared, state) = compared(&stored, Some(current.clone()));
            assert_eq!(compared.changes.changed, [record("here", current.clone())]);
            assert_eq!((state, compared.unlabelled.len()), (VolumeState::Ready, 0));
        }
    }

    #[test]
    fn rename_reaches_a_machine_that_was_away() {
        let stored = [record("here", label("renamed", 2, 4))];
        let (compared, state) = compared(&stored, Some(label("data", 1, 5)));
        assert_eq!(compared.unlabelled, [record("here", label("renamed", 2, 5))]);
        assert_eq!(state, VolumeState::Ready);
    }

    #[test]
    fn older_disk_is_stale_also_on_another_machine() {
        for (agent, starts, expected) in [
            ("here", 3, VolumeState::Stale),
            ("gone", 3, VolumeState::Stale),
            ("gone", 4, VolumeState::Ready),
        ] {
            let stored = [record(agent, label("data", 1, 4))];
            let (compared, state) = compared(&stored, Some(label("data", 1, starts)));
            assert_eq!(state, expected, "{agent}, {starts}");
            assert_eq!(compared.changes.removed.len(), usize::from(agent == "gone"));
            assert!(compared.changes.changed.iter().all(|it| it.label.starts == 4));
        }
    }

    #[test]
    fn copy_of_a_disk_gets_a_record_of_its_own() {
        let stored = [record("other", label("data", 1, 4))];
        let (compared, _) = compared(&stored, Some(label("data", 1, 2)));
        assert_eq!(compared.changes.changed, [record("here", label("data", 1, 2))]);
        assert_eq!(compared.changes.removed, []);
    }

    #[test]
    fn existing_volume_supersedes_a_deleted_one() {
        let (report, _) = compared(&[record("here", label("data", 1, 4))], None);
        let (deleted, ready) = (report.disks.into_values().next(), Some(OnDisk::new(1)));
        let no_files = Some(OnDisk { state: VolumeState::Missing, ..OnDisk::new(1) });
        // The report and the starts of the former volume, and the agent, id, report and starts of the other one.
        for (former, other, is_superseded) in [
            ((deleted, 4), ("here", "data-2", ready, 1), true),
            ((deleted, 4), ("other", "data-2", ready, 1), true),
            ((deleted, 0), ("here", "data-2", ready, 0), true),
            ((deleted, 4), ("other", "data-1", ready, 4), true),
            ((deleted, 4), ("other", "data-1", ready, 3), false),
            ((deleted, 4), ("here", "data-2", ready, 0), false),
            ((deleted, 4), ("here", "data-2", no_files, 1), false),
            ((deleted, 4), ("other", "data-2", None, 1), false),
            ((no_files, 4), ("here", "data-2", ready, 1), false),
            ((None, 4), ("other", "data-2", ready, 1), false),
            ((ready, 4), ("here", "data-2", ready, 1), false),
        ] {
            let old = record("here", label("data", 1, former.1));
            let mut new = record(other.0, label("data", 1, other.3));
            new.id = other.1.to_owned();
            let mut records = VolumeRecords::default();
            records.insert(old.clone());
            records.insert(new.clone());
            let on_disk = |it: &VolumeRecord| if *it == old { former.0 } else { other.2 };
            // Either agent may be the last one to report.
            for agent_id in [&old.agent_id, &new.agent_id] {
                let expected = Vec::from_iter(is_superseded.then(|| old.clone()));
                assert_eq!(
                    superseded(&records, agent_id, on_disk),
                    expected,
                    "{former:?}, {other:?}"
                );
            }
        }
    }

    #[test]
    fn only_a_volume_without_data_is_created_again() {
        for starts in [0, 1] {
            let (compared, state) = compared(&[record("here", label("data", 1, starts))], None);
            assert_eq!(state, VolumeState::Missing);
            assert_eq!(compared.uncreated.len(), usize::from(starts == 0));
        }
    }
}
