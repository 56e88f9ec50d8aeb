//! The tasks and open offers of an agent, with an index, so that a task is found without reading all records.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Deref;

use types::TaskId;

use super::Task;
use super::tasks::insert;
use crate::roles::ClientIndex;

/// Number of keys that are compared at once, with vector instructions.
const CHUNK: usize = 64;

/// Tasks and open offers, sorted by their ends.
#[derive(Debug, Clone, Default)]
pub(crate) struct TaskList {
    records: Vec<Task>,
    /// The [key](key_of) of each record. Scanning these is much faster than reading the ids of the records.
    keys: Vec<u32>,
}

/// Returns a hash of the id of a task, which is odd, or 0 for an offer.
fn key_of(id: Option<&TaskId>) -> u32 {
    id.map_or(0, |id| {
        let mut hasher = DefaultHasher::new();
        id.hash(&mut hasher);
        hasher.finish() as u32 | 1
    })
}

impl TaskList {
    pub(crate) fn insert(&mut self, task: Task) {
        let key = key_of(task.id());
        self.keys.insert(insert(&mut self.records, task), key);
    }

    pub(crate) fn remove(&mut self, place: usize) -> Task {
        self.keys.remove(place);
        self.records.remove(place)
    }

    /// Returns a task of a client, with its position.
    pub(crate) fn task(&self, client: ClientIndex, id: &TaskId) -> Option<(usize, &Task)> {
        self.with_key(key_of(Some(id))).find(|(_, it)| it.client == client && it.id() == Some(id))
    }

    /// Returns the open offers of a client, with their positions.
    pub(crate) fn offers(&self, client: ClientIndex) -> impl Iterator<Item = (usize, &Task)> {
        self.with_key(key_of(None)).filter(move |(_, it)| it.client == client)
    }

    fn with_key(&self, key: u32) -> impl Iterator<Item = (usize, &Task)> {
        let chunks = self.keys.chunks(CHUNK).enumerate().filter(move |(_, it)| it.contains(&key));
        let keys = chunks.flat_map(|(number, keys)| (number * CHUNK..).zip(keys));
        keys.filter(move |(_, it)| **it == key).map(|(place, _)| (place, &self.records[place]))
    }
}

impl Deref for TaskList {
    type Target = [Task];

    fn deref(&self) -> &[Task] {
        &self.records
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use types::{AgentId, FrameworkId, Resources, Role};

    use super::*;
    use crate::{AgentEntry, Allocator, FrameworkEntry, Options, TaskEntry};

    #[test]
    fn search_reads_only_the_records_that_it_finds() {
        let (framework, agent) = (FrameworkId::new("f").unwrap(), AgentId::new("a").unwrap());
        let id = |number: u64| TaskId::new(format!("task-{number}")).unwrap();
        let task = |number: u64| TaskEntry {
            // Tasks with a time limit are inserted before others.
            time_limit: number.is_multiple_of(3).then(|| Duration::from_secs(2_000 - number)),
            ..TaskEntry::new(framework.clone(), id(number), Role::any(), Resources::new().cpus(1.0))
        };
        let mut entry = AgentEntry::new(agent.clone(), Resources::new().cpus(2_000.0).mem_mib(64));
        let used = [(Role::any(), Resources::new().cpus(1_000.0))];
        entry.used.insert(framework.clone(), used.into());
        entry.tasks = (0..1_000).map(task).collect();
        let mut allocator = Allocator::new(Options::default());
        allocator.add_framework(FrameworkEntry::new(framework.clone(), [Role::any()]));
        allocator.add_agent(entry);
        assert_eq!(allocator.allocate(0).len(), 1);
        allocator.add_task(&agent, task(501), 0); // replaces its record

        let (index, client) = allocator.find(&framework, &agent, &Role::any()).unwrap();
        let list = &allocator.agents.get(index).tasks;
        assert_eq!((list.len(), list.offers(client).count()), (1_001, 1));
        assert_eq!(list.with_key(key_of(None)).count(), 1);
        for id in (0..1_000).map(id) {
            assert_eq!(list.task(client, &id).unwrap().1.id(), Some(&id));
            assert_eq!(list.with_key(key_of(Some(&id))).count(), 1);
        }
        assert!(list.task(client, &id(1_000)).is_none());
    }
}
