//! The last tasks of a framework that have ended.

use imbl::OrdMap;
use types::TaskId;

use super::by_end::ByEnd;
use super::{History, TaskEntry};

/// Ended tasks, oldest first. Their ids are indexed: each task that an agent reports is looked up here.
#[derive(Debug, Clone)]
pub(super) struct EndedTasks {
    entries: History<TaskEntry>,
    /// Number of entries with each id. An id can be used again.
    counts: OrdMap<ByEnd, u32>,
}

impl EndedTasks {
    pub(super) fn new() -> Self {
        Self { entries: History::new(), counts: OrdMap::new() }
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &TaskEntry> {
        self.entries.iter()
    }

    /// Returns the oldest task with this id.
    pub(super) fn find(&self, id: &TaskId) -> Option<&TaskEntry> {
        self.counts.get(id)?;
        self.iter().find(|entry| entry.task.task_id == *id)
    }

    /// Adds a task, and removes the oldest ones if there are more than `max`.
    pub(super) fn add(&mut self, entry: TaskEntry, max: usize) {
        count(&mut self.counts, &entry);
        self.entries.push_back(entry);
        self.trim(max);
    }

    /// Inserts tasks that may have ended before others, by the time of their end. Removes the oldest ones if there are
    /// more than `max`.
    pub(super) fn merge(&mut self, entries: Vec<TaskEntry>, max: usize) {
        for entry in &entries {
            count(&mut self.counts, entry);
        }
        self.entries.merge(entries, TaskEntry::ended_ms);
        self.trim(max);
    }

    fn trim(&mut self, max: usize) {
        while self.len() > max {
            let Some(oldest) = self.entries.pop_front() else {
                return;
            };
            let id = &oldest.task.task_id;
            match self.counts.get_mut(id) {
                Some(count) if *count > 1 => *count -= 1,
                _ => drop(self.counts.remove(id)),
            }
        }
    }

    /// Removes all tasks with this id.
    pub(super) fn remove(&mut self, id: &TaskId) {
        if self.counts.contains_key(id) {
            self.retain(|entry| entry.task.task_id != *id);
        }
    }

    /// Removes the tasks for which `keep` returns false.
    pub(super) fn retain(&mut self, keep: impl FnMut(&TaskEntry) -> bool) {
        let before = self.len();
        self.entries.retain(keep);
        if self.len() < before {
            let mut counts = OrdMap::new();
            for entry in self.iter() {
                count(&mut counts, entry);
            }
            self.counts = counts;
        }
    }
}

fn count(counts: &mut OrdMap<ByEnd, u32>, entry: &TaskEntry) {
    let id = entry.task.task_id.clone();
    *counts.entry(id.into()).or_insert(0) += 1;
}

#[cfg(test)]
mod tests {
    use types::{AgentId, CommandInfo, Resources, Role, Source, Task, TaskInfo};
    use types::{TaskState, TaskStatus};

    use super::*;

    fn entry(id: &str, sequence: u64) -> TaskEntry {
        let agent = AgentId::new("a").unwrap();
        let command = CommandInfo::shell("true");
        let info = TaskInfo::command(id.parse().unwrap(), agent, command, Resources::new());
        let task = Task::staging(&info, "f".parse().unwrap(), Role::any(), None);
        TaskEntry::new(task, sequence)
    }

    #[test]
    fn merged_tasks_are_sorted_by_their_end() {
        let ended_at = |id: &str, at_ms| {
            let mut entry = entry(id, 0);
            let id = entry.task.task_id.clone();
            let status = TaskStatus::new(id, TaskState::Finished, Source::Executor, at_ms);
            entry.task.remember(&status);
            entry
        };
        let mut ended = EndedTasks::new();
        ended.add(ended_at("b", 20), 4);
        ended.add(ended_at("d", 30), 4);
        let earlier = vec![ended_at("e", 40), ended_at("a", 10), ended_at("c", 30)];
        ended.merge(earlier, 4);
        let ids = ended.iter().map(|entry| entry.task.task_id.as_str());
        assert_eq!(ids.collect::<Vec<_>>(), ["b", "c", "d", "e"]);
        let is_found = |id: &str| ended.find(&id.parse().unwrap()).is_some();
        assert!(is_found("e") && is_found("b") && !is_found("a"));
        assert_eq!(ended.counts.len(), 4);
    }

    #[test]
    fn index_follows_the_tasks() {
        let mut ended = EndedTasks::new();
        for (sequence, id) in ["a", "b", "a", "c"].into_iter().enumerate() {
            ended.add(entry(id, sequence as u64), 3);
        }
        let find = |ended: &EndedTasks, id: &str| {
            let found = ended.find(&id.parse().unwrap());
            found.map(|entry| entry.sequence)
        };
        assert_eq!(find(&ended, "a"), Some(2), "the first one was removed");
        assert_eq!(find(&ended, "b"), Some(1));
        ended.retain(|entry| entry.sequence != 1);
        assert_eq!((ended.len(), find(&ended, "b")), (2, None));
        ended.remove(&"a".parse().unwrap());
        assert_eq!((ended.len(), find(&ended, "a")), (1, None));
        ended.add(entry("d", 4), 1);
        assert_eq!((ended.len(), find(&ended, "c")), (1, None));
    }
}
