//! Ids of executors: an agent runs one executor for each id, and the master refuses tasks whose executor differs from
//! the running one. So a changed executor gets an id of its own while the earlier one runs. Pure.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use types::{AgentId, ExecutorId, ExecutorInfo, Offer, Source, TaskId, TaskInfo, TaskState};
use types::{FrameworkCapability, FrameworkInfo, TaskStatus};

type ExecutorKey = (AgentId, ExecutorId);

/// What the framework knows about its running executors.
#[derive(Debug, Default)]
pub(crate) struct Executors {
    /// Executors that this scheduler has started. `None`: started by an earlier scheduler, and different.
    started: BTreeMap<ExecutorKey, Option<ExecutorInfo>>,
    /// Tasks for executors of an earlier scheduler, until it is known whether these are the same.
    uncertain: BTreeMap<TaskId, (ExecutorKey, ExecutorInfo)>,
}

impl Executors {
    /// Renames the executor of a task if another one with its id is running on the agent of the offer.
    pub(crate) fn name(&self, executor: &mut ExecutorInfo, offer: &Offer) {
        let id = &executor.executor_id;
        if !offer.executor_ids.contains(id) {
            return;
        }
        let Some(own) = id_of_version(executor) else {
            return;
        };
        let differs = match self.started.get(&(offer.agent_id.clone(), id.clone())) {
            Some(Some(started)) => started != executor,
            Some(None) => true,
            // An earlier scheduler may have renamed it.
            None => offer.executor_ids.contains(&own),
        };
        if differs {
            executor.executor_id = own;
        }
    }

    /// Records a task that is being launched on an offer.
    pub(crate) fn launched(&mut self, task: &TaskInfo, offer: &Offer) {
        let Some(executor) = &task.executor else {
            return;
        };
        let id = &executor.executor_id;
        let key = (offer.agent_id.clone(), id.clone());
        if !offer.executor_ids.contains(id) {
            self.started.insert(key, Some(executor.clone()));
        } else if !self.started.contains_key(&key) {
            let uncertain = (key, executor.clone());
            self.uncertain.insert(task.task_id.clone(), uncertain);
        }
    }

    /// Learns from the first update of a task. If the master has refused the task, perhaps because of its executor, the
    /// update becomes that of a task that never ran, and the next attempt uses an executor of its own.
    pub(crate) fn updated(&mut self, status: &mut TaskStatus, framework: &FrameworkInfo) {
        let Some((key, executor)) = self.uncertain.remove(&status.task_id) else {
            return;
        };
        if status.state == TaskState::Error && status.source == Source::Master {
            self.started.insert(key, None);
            let aware = framework.has(FrameworkCapability::PartitionAware);
            status.state = TaskState::Dropped.for_framework(aware);
        } else if status.source != Source::Master {
            self.started.insert(key, Some(executor));
        }
    }
}

/// Returns the id for an executor of this description. `None`: it would be too long.
fn id_of_version(executor: &ExecutorInfo) -> Option<ExecutorId> {
    let mut hasher = DefaultHasher::new();
    format!("{executor:?}").hash(&mut hasher);
    let version = hasher.finish() as u32;
    ExecutorId::new(format!("{}-{version:08x}", executor.executor_id)).ok()
}

#[cfg(test)]
mod tests {
    use types::{CommandInfo, Resources};

    use super::*;
    use crate::calls::Calls;
    use crate::task::Task;

    fn executor(mem: u64) -> ExecutorInfo {
        let id = ExecutorId::new("e").unwrap();
        let mut executor = ExecutorInfo::custom(id, CommandInfo::shell("run"));
        executor.resources = Resources::new().mem_mib(mem);
        executor
    }

    fn offer(executors: &[&ExecutorId]) -> Offer {
        Offer {
            executor_ids: executors.iter().map(|id| (*id).clone()).collect(),
            ..crate::testing::offer("a", Resources::new().cpus(4.0).mem_mib(1024))
        }
    }

    /// Launches a task with an executor, and returns its id and that of the executor.
    fn launch(calls: &mut Calls, mem: u64, running: &[&ExecutorId]) -> (TaskId, ExecutorId) {
        let task = Task::new(&Resources::new().cpus(1.0)).executor(executor(mem));
        calls.accept(&offer(running), [task]);
        let launched = calls.take();
        let task = launched[0].tasks().next().unwrap();
        let executor = task.executor.as_ref().unwrap();
        (task.task_id.clone(), executor.executor_id.clone())
    }

    #[test]
    fn changed_executor_runs_beside_the_earlier_one() {
        let mut calls = Calls::default();
        let (_, first) = launch(&mut calls, 32, &[]);
        assert_eq!(first.as_str(), "e");
        assert_eq!(launch(&mut calls, 32, &[&first]).1, first);
        let (_, second) = launch(&mut calls, 64, &[&first]);
        assert_ne!(second, first);
        assert_eq!(launch(&mut calls, 64, &[&first, &second]).1, second);
        assert_eq!(launch(&mut calls, 32, &[&first, &second]).1, first);
        // The earlier one has ended.
        assert_eq!(launch(&mut calls, 96, &[&second]).1, first);
    }

    #[test]
    fn executor_of_an_earlier_scheduler_is_used_if_it_is_the_same() {
        let first = ExecutorId::new("e").unwrap();
        let info = FrameworkInfo::new("f");
        let update = |task: TaskId, state, source| TaskStatus::new(task, state, source, 0);
        for is_same in [true, false] {
            let mut calls = Calls::default();
            let (task, id) = launch(&mut calls, 32, &[&first]);
            assert_eq!(id, first);
            let (state, source, shown) = if is_same {
                (TaskState::Running, Source::Executor, TaskState::Running)
            } else {
                (TaskState::Error, Source::Master, TaskState::Dropped)
            };
            let mut status = update(task, state, source);
            calls.executors.updated(&mut status, &info);
            assert_eq!(status.state, shown);
            let (task, id) = launch(&mut calls, 32, &[&first]);
            assert_eq!(id == first, is_same);
            // An invalid task is refused with any executor.
            let mut status = update(task, TaskState::Error, Source::Master);
            calls.executors.updated(&mut status, &info);
            assert_eq!(status.state, TaskState::Error);
        }
    }
}
