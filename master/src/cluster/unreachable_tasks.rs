//! Tasks of a framework on unreachable agents.

use imbl::{OrdMap, OrdSet};
use types::{AgentId, TaskId};

use super::{SnapshotMap, TaskEntry};

/// Tasks on unreachable agents. They are indexed by age and agent, because thousands of agents can be lost, or return,
/// at the same time.
#[derive(Debug, Clone)]
pub(super) struct UnreachableTasks {
    entries: SnapshotMap<TaskId, TaskEntry>,
    /// Tasks in the order in which they were launched.
    by_age: OrdSet<(u64, TaskId)>,
    by_agent: OrdMap<AgentId, OrdSet<TaskId>>,
}

impl UnreachableTasks {
    pub(super) fn new() -> Self {
        Self { entries: SnapshotMap::new(), by_age: OrdSet::new(), by_agent: OrdMap::new() }
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn contains(&self, id: &TaskId) -> bool {
        self.entries.contains_key(id)
    }

    pub(super) fn get(&self, id: &TaskId) -> Option<&TaskEntry> {
        self.entries.get(id)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &TaskEntry> {
        self.entries.values()
    }

    /// Returns the ids of the tasks on an agent.
    pub(super) fn on(&self, agent: &AgentId) -> impl Iterator<Item = &TaskId> {
        self.by_agent.get(agent).into_iter().flatten()
    }

    /// Adds a task. Returns the ids of the oldest tasks, which are removed while there are more than `max`.
    pub(super) fn add(&mut self, entry: TaskEntry, max: usize) -> Vec<TaskId> {
        let id = entry.task.task_id.clone();
        self.remove(&id);
        self.by_age.insert((entry.sequence, id.clone()));
        let on_agent = self.by_agent.entry(entry.task.agent_id.clone());
        on_agent.or_default().insert(id.clone());
        self.entries.insert(id, entry);
        let surplus = self.len().saturating_sub(max);
        let oldest: Vec<TaskId> =
            self.by_age.iter().take(surplus).map(|(_, id)| id.clone()).collect();
        for id in &oldest {
            self.remove(id);
        }
        oldest
    }

    pub(super) fn remove(&mut self, id: &TaskId) -> Option<TaskEntry> {
        let entry = self.entries.remove(id)?;
        self.by_age.remove(&(entry.sequence, id.clone()));
        if let Some(tasks) = self.by_agent.get_mut(&entry.task.agent_id) {
            tasks.remove(id);
            if tasks.is_empty() {
                self.by_agent.remove(&entry.task.agent_id);
            }
        }
        Some(entry)
    }
}

#[cfg(test)]
mod tests {
    use types::{CommandInfo, Resources, Role, Task, TaskInfo};

    use super::*;

    #[test]
    fn oldest_tasks_are_removed_and_indexes_follow() {
        let id = |id: &str| id.parse::<TaskId>().unwrap();
        let agent = |id: &str| id.parse::<AgentId>().unwrap();
        let entry = |name: &str, on: &str, sequence| {
            let command = CommandInfo::shell("true");
            let info = TaskInfo::command(id(name), agent(on), command, Resources::new());
            let task = Task::staging(&info, "f".parse().unwrap(), Role::any(), None);
            TaskEntry::new(task, sequence)
        };
        let mut tasks = UnreachableTasks::new();
        assert_eq!(tasks.add(entry("b", "S1", 2), 2), []);
        assert_eq!(tasks.add(entry("a", "S1", 3), 2), []);
        assert_eq!(tasks.add(entry("c", "S2", 1), 2), [id("c")], "launched first");
        assert_eq!(tasks.add(entry("d", "S2", 4), 2), [id("b")]);
        let on = |tasks: &UnreachableTasks, it| tasks.on(&agent(it)).cloned().collect::<Vec<_>>();
        assert_eq!((on(&tasks, "S1"), on(&tasks, "S2")), (vec![id("a")], vec![id("d")]));
        assert_eq!(tasks.add(entry("a", "S2", 5), 2), [], "the id was used again");
        assert_eq!((on(&tasks, "S1"), on(&tasks, "S2")), (vec![], vec![id("a"), id("d")]));
        assert!(tasks.remove(&id("a")).is_some() && tasks.remove(&id("a")).is_none());
        assert_eq!((tasks.len(), on(&tasks, "S2")), (1, vec![id("d")]));
        tasks.remove(&id("d"));
        assert!(tasks.by_age.is_empty() && tasks.by_agent.is_empty());
    }
}
