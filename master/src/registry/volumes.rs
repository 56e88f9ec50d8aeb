//! Records of named volumes. They keep a name taken while the machine with the files is away.

use serde::{Deserialize, Serialize};
use small_code::{SortedMap, SortedSet};
use types::{AgentId, Role, Scalar, VolumeLabel};

use super::{Edit, Record};

/// Prefix of the names of volumes.
pub(crate) const VOLUMES: &str = "volumes/";

/// Record of a named volume on one agent. Each copy of a disk has its own.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VolumeRecord {
    pub(crate) agent_id: AgentId,
    pub(crate) role: Role,
    /// Id of the persistent volume.
    pub(crate) id: String,
    pub(crate) hostname: String,
    /// Reserved disk space in MiB.
    pub(crate) size: Scalar,
    pub(crate) label: VolumeLabel,
}

/// Role and id of a persistent volume. They are unique on an agent.
pub(crate) type VolumeId = (Role, String);

impl VolumeRecord {
    pub(crate) fn volume_id(&self) -> VolumeId {
        (self.role.clone(), self.id.clone())
    }

    fn record_name(&self) -> String {
        format!("{VOLUMES}{}/{}/{}", self.agent_id, self.role, self.id)
    }
}

/// Changes of the records. Removals are applied first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct VolumeChanges {
    pub(crate) removed: Vec<VolumeRecord>,
    pub(crate) changed: Vec<VolumeRecord>,
}

/// The records of all named volumes.
#[derive(Debug, Default)]
pub(crate) struct VolumeRecords {
    by_agent: SortedMap<AgentId, SortedMap<VolumeId, VolumeRecord>>,
    /// Agent and id of the volumes with each role and name.
    by_name: SortedMap<(Role, String), SortedSet<(AgentId, String)>>,
    by_id: SortedMap<VolumeId, SortedSet<AgentId>>,
}

impl VolumeRecords {
    /// Returns the number of volumes, without their copies.
    pub(crate) fn count(&self) -> usize {
        self.by_id.len()
    }

    /// Returns all records, by role and name.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &VolumeRecord> {
        self.by_name.keys().flat_map(|(role, name)| self.named(role, name))
    }

    pub(crate) fn get(&self, agent_id: &AgentId, id: &VolumeId) -> Option<&VolumeRecord> {
        self.by_agent.get(agent_id)?.get(id)
    }

    /// Returns the agents with volumes.
    pub(crate) fn agents(&self) -> impl Iterator<Item = &AgentId> {
        self.by_agent.keys()
    }

    /// Returns the records of an agent.
    pub(crate) fn on(&self, agent_id: &AgentId) -> impl Iterator<Item = &VolumeRecord> {
        self.by_agent.get(agent_id).into_iter().flat_map(SortedMap::values)
    }

    /// Returns the records with a name. Several are a conflict.
    pub(crate) fn named(&self, role: &Role, name: &str) -> Vec<&VolumeRecord> {
        let found = self.by_name.get(&(role.clone(), name.to_owned())).into_iter().flatten();
        found.filter_map(|(agent_id, id)| self.get(agent_id, &(role.clone(), id.clone()))).collect()
    }

    /// Returns the records of a volume and of its copies.
    pub(crate) fn copies(&self, id: &VolumeId) -> Vec<&VolumeRecord> {
        let agents = self.by_id.get(id).into_iter().flatten();
        agents.filter_map(|agent_id| self.get(agent_id, id)).collect()
    }

    /// Adds or replaces a record.
    pub(crate) fn insert(&mut self, record: VolumeRecord) {
        self.remove(&record);
        let (agent_id, id) = (record.agent_id.clone(), record.volume_id());
        let name = (record.role.clone(), record.label.name.clone());
        self.by_name.entry(name).or_default().insert((agent_id.clone(), record.id.clone()));
        self.by_id.entry(id.clone()).or_default().insert(agent_id.clone());
        self.by_agent.entry(agent_id).or_default().insert(id, record);
    }

    fn remove(&mut self, record: &VolumeRecord) {
        let (agent_id, id) = (&record.agent_id, record.volume_id());
        let Some(stored) = self.by_agent.get_mut(agent_id).and_then(|all| all.remove(&id)) else {
            return;
        };
        if self.on(agent_id).next().is_none() {
            self.by_agent.remove(agent_id);
        }
        let name = (stored.role, stored.label.name);
        remove_from(&mut self.by_name, &name, &(stored.agent_id, stored.id));
        remove_from(&mut self.by_id, &id, agent_id);
    }

    pub(super) fn apply(&mut self, changes: VolumeChanges, edits: &mut Vec<Edit>) {
        for record in changes.removed {
            self.remove(&record);
            edits.push(Edit { name: record.record_name(), record: None });
        }
        for record in changes.changed {
            let name = record.record_name();
            edits.push(Edit { name, record: Some(Record::Volume(record.clone())) });
            self.insert(record);
        }
    }
}

fn remove_from<K: Ord, V: Ord>(index: &mut SortedMap<K, SortedSet<V>>, key: &K, value: &V) {
    if index.get_mut(key).is_some_and(|values| values.remove(value) && values.is_empty()) {
        index.remove(key);
    }
}
