//! Removes the command lines and variables that a client may not see from a copy of the state.

use std::borrow::Cow;

use api::authority::Requester;
use mesos_api::convert::{shown_executor, shown_task};

use super::ended_tasks::EndedTasks;
use super::{ClusterState, Executor, Framework, History, TaskEntry};

impl ClusterState {
    /// Returns the state without the command lines and variables that a client may not see.
    pub(super) fn with_commands_for(self, viewer: &Requester) -> ClusterState {
        if viewer.sees_all_commands() {
            return self;
        }
        let mut shown = self.clone();
        for framework in self.frameworks.values() {
            shown.frameworks.insert(framework.id.clone(), framework.with_commands_for(viewer));
        }
        shown.completed = History::new();
        for framework in self.completed.iter() {
            shown.completed.push_back(framework.with_commands_for(viewer));
        }
        shown
    }
}

impl Framework {
    fn with_commands_for(&self, viewer: &Requester) -> Framework {
        // `None`: nothing is hidden, so the copy shares the entry and its rendered forms.
        let changed = |entry: &TaskEntry| match shown_task(viewer, &self.info, &entry.task) {
            Cow::Borrowed(_) => None,
            Cow::Owned(task) => {
                let mut entry = entry.clone();
                entry.task = task;
                Some(entry)
            }
        };
        let mut shown = self.clone();
        for entry in self.tasks().filter_map(changed) {
            shown.work.insert_task(entry);
        }
        for entry in self.unreachable.iter().filter_map(changed) {
            shown.unreachable.add(entry, usize::MAX);
        }
        if self.completed.iter().any(|entry| changed(entry).is_some()) {
            shown.completed = EndedTasks::new();
            for entry in self.completed.iter() {
                shown.completed.add(changed(entry).unwrap_or_else(|| entry.clone()), usize::MAX);
            }
        }
        for (key, executor) in self.work.executors() {
            let of = (&executor.info, &executor.role);
            if let Cow::Owned(info) = shown_executor(viewer, &self.info, of) {
                shown.work.insert_executor(key.clone(), Executor { info, ..executor.clone() });
            }
        }
        shown
    }
}
