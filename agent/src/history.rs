//! History of ended executors and tasks, with a limited size.

use std::collections::VecDeque;
use std::path::PathBuf;

use api::agent::TaskOf;
use types::{ContainerId, ExecutorInfo, FrameworkId, FrameworkInfo, Role, Task};

/// Maximum number of frameworks.
pub(crate) const FRAMEWORKS_MAX: usize = 50;
/// Maximum number of executors for each framework.
pub(crate) const EXECUTORS_MAX: usize = 150;
/// Maximum number of tasks for each executor.
pub(crate) const TASKS_MAX: usize = 200;

/// Ended executors, by framework.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// Frameworks. The one whose executor ended last comes last.
    frameworks: VecDeque<CompletedFramework>,
}

/// A framework with ended executors.
#[derive(Debug)]
pub(crate) struct CompletedFramework {
    pub(crate) framework_id: FrameworkId,
    pub(crate) info: FrameworkInfo,
    /// Ended executors, the oldest first.
    pub(crate) executors: VecDeque<Completed>,
}

/// An ended executor.
#[derive(Debug)]
pub(crate) struct Completed {
    pub(crate) info: ExecutorInfo,
    pub(crate) container_id: ContainerId,
    pub(crate) sandbox: PathBuf,
    pub(crate) tasks: VecDeque<Task>,
}

impl Completed {
    /// Returns the role of its resources, which is that of its tasks.
    pub(crate) fn role(&self) -> Role {
        let first = self.tasks.front();
        first.map(|task| task.role.clone()).unwrap_or_default()
    }
}

impl History {
    pub(crate) fn add(&mut self, id: &FrameworkId, info: &FrameworkInfo, executor: Completed) {
        let known = self.frameworks.iter().position(|past| past.framework_id == *id);
        let mut past =
            known.and_then(|at| self.frameworks.remove(at)).unwrap_or_else(|| CompletedFramework {
                framework_id: id.clone(),
                info: info.clone(),
                executors: VecDeque::new(),
            });
        if past.executors.len() >= EXECUTORS_MAX {
            past.executors.pop_front();
        }
        past.info = info.clone();
        past.executors.push_back(executor);
        if self.frameworks.len() >= FRAMEWORKS_MAX {
            self.frameworks.pop_front();
        }
        self.frameworks.push_back(past);
    }

    /// Returns the executor of a task, the most recent one if there are several.
    pub(crate) fn executor_of(&self, of: &TaskOf) -> Option<&Completed> {
        let past = self.frameworks.iter().find(|past| past.framework_id == of.framework_id)?;
        let had =
            |executor: &&Completed| executor.tasks.iter().any(|task| task.task_id == of.task_id);
        past.executors.iter().rev().find(had)
    }

    /// Returns at most `max` tasks that ended last, the oldest first.
    pub(crate) fn latest_tasks(&self, max: usize) -> Vec<Task> {
        let executors = self.frameworks.iter().flat_map(|past| &past.executors);
        let tasks = executors.flat_map(|executor| &executor.tasks);
        let mut latest: Vec<Task> = tasks.rev().take(max).cloned().collect();
        latest.reverse();
        latest
    }

    pub(crate) fn frameworks(&self) -> impl Iterator<Item = &CompletedFramework> {
        self.frameworks.iter()
    }
}

#[cfg(test)]
mod tests {
    use types::{AgentId, CommandInfo, ExecutorId, Resources, Role, TaskId, TaskInfo};

    use super::*;

    fn completed(number: usize) -> Completed {
        let id = format!("t{number}");
        let info = TaskInfo::command(
            TaskId::new(id.as_str()).unwrap(),
            AgentId::new("a").unwrap(),
            CommandInfo::shell("true"),
            Resources::new().cpus(1.0),
        );
        let framework_id = FrameworkId::new("f").unwrap();
        let task = Task::staging(&info, framework_id, Role::any(), None);
        let executor_id = ExecutorId::new(id.as_str()).unwrap();
        Completed {
            info: ExecutorInfo::custom(executor_id, CommandInfo::shell("true")),
            container_id: ContainerId::new(id.as_str()).unwrap(),
            sandbox: PathBuf::from(id),
            tasks: VecDeque::from([task]),
        }
    }

    fn of(framework: &str, number: usize) -> TaskOf {
        let framework_id = FrameworkId::new(framework).unwrap();
        TaskOf::new(&framework_id, &TaskId::new(format!("t{number}")).unwrap())
    }

    #[test]
    fn latest_completed_executors_and_frameworks_are_kept() {
        let info = FrameworkInfo::new("f");
        let mut history = History::default();
        for number in 0..=EXECUTORS_MAX {
            history.add(&FrameworkId::new("f0").unwrap(), &info, completed(number));
        }
        assert!(history.executor_of(&of("f0", 0)).is_none());
        assert!(history.executor_of(&of("f0", 1)).is_some());
        for framework in 1..FRAMEWORKS_MAX {
            let id = FrameworkId::new(format!("f{framework}")).unwrap();
            history.add(&id, &info, completed(0));
        }
        assert!(history.executor_of(&of("f0", 1)).is_some());
        history.add(&FrameworkId::new("last").unwrap(), &info, completed(0));
        assert!(history.executor_of(&of("f0", 1)).is_none());
        assert_eq!(history.frameworks().count(), FRAMEWORKS_MAX);
    }
}
