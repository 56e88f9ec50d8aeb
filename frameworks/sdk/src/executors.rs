//! Ids of executors: an agent runs one executor for each id, and the master refuses tasks whose executor differs from
//! the running one. So a changed executor gets an id of its own while the earlier one runs, which ends when it is
//! idle. Pure.

use std::cell::RefCell;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use small_code::{SortedMap, SortedSet};
use types::{AgentId, ExecutorId, ExecutorInfo, Offer, Source, TaskId, TaskInfo, TaskState};
use types::{CommandInfo, FrameworkCapability, FrameworkInfo, Reason, TaskStatus};

use crate::framework::Event;

type ExecutorKey = (AgentId, ExecutorId);

/// What the framework knows about its running executors.
#[derive(Debug, Default)]
pub(crate) struct Executors {
    /// Executors that this scheduler has started. `None`: ending, or started by an earlier scheduler and different.
    started: SortedMap<ExecutorKey, Option<ExecutorInfo>>,
    /// Tasks for executors of an earlier scheduler, until it is known whether these are the same.
    uncertain: SortedMap<TaskId, (ExecutorKey, ExecutorInfo)>,
    /// Executors of the tasks that this scheduler has launched or reconciled, until these end.
    tasks: SortedMap<TaskId, ExecutorKey>,
    /// Running executors of which the framework has requested another version on the same agent.
    replaced: RefCell<SortedSet<ExecutorKey>>,
}

impl Executors {
    /// Renames the executor of a task if another one with its id is running on the agent of the offer.
    /// Other versions on that agent count as replaced, even if the task is not launched: they may occupy its room.
    pub(crate) fn name(&self, executor: &mut ExecutorInfo, offer: &Offer) {
        let id = &executor.executor_id;
        let running: Vec<_> =
            offer.executor_ids.iter().filter(|it| is_version_of(it, id)).collect();
        if running.is_empty() {
            return;
        }
        let Some(own) = id_of_version(executor) else {
            return;
        };
        let key = |id: &ExecutorId| (offer.agent_id.clone(), id.clone());
        let uses_own = match self.started.get(&key(id)).filter(|_| running.contains(&id)) {
            Some(started) => started.as_ref() != Some(&*executor),
            None => running.contains(&&own) && self.started.get(&key(&own)) != Some(&None),
        };
        if uses_own {
            executor.executor_id = own;
        }
        let mut replaced = self.replaced.borrow_mut();
        replaced.extend(running.into_iter().map(key));
        replaced.remove(&key(&executor.executor_id));
    }

    /// Returns the command of the executor with which this scheduler has launched a task.
    pub(crate) fn command_of(&self, task_id: &TaskId) -> Option<&CommandInfo> {
        let executor = self.started.get(self.tasks.get(task_id)?)?.as_ref()?;
        executor.command.as_ref()
    }

    pub(crate) fn has_replaced(&self) -> bool {
        !self.replaced.borrow().is_empty()
    }

    /// Returns the replaced executors of which this scheduler knows no task.
    pub(crate) fn unused(&self) -> SortedSet<ExecutorKey> {
        let mut unused = self.replaced.borrow().clone();
        for key in self.tasks.values() {
            unused.remove(key);
        }
        unused
    }

    /// Returns the executors to shut down, among those of which the master knows no task. They get no further tasks.
    pub(crate) fn end(&mut self, mut idle: Vec<ExecutorKey>) -> Vec<ExecutorKey> {
        let unused = self.unused();
        idle.retain(|key| unused.contains(key));
        for key in &idle {
            self.replaced.get_mut().remove(key);
            self.started.insert(key.clone(), None);
        }
        idle
    }

    /// Tracks which executors run, and which have tasks.
    pub(crate) fn observe(&mut self, event: &Event) {
        match event {
            Event::Update(status)
                if status.state.is_terminal() || status.state == TaskState::Unknown =>
            {
                self.tasks.remove(&status.task_id);
            }
            Event::Update(status) if status.reason == Some(Reason::Reconciliation) => {
                let key = status.agent_id.clone().zip(status.executor_id.clone());
                self.tasks.extend(key.map(|key| (status.task_id.clone(), key)));
            }
            Event::Failure(failure) => match failure.executor_id.clone() {
                Some(id) => {
                    let key = (failure.agent_id.clone(), id);
                    self.started.remove(&key);
                    self.replaced.get_mut().remove(&key);
                }
                None => self.replaced.get_mut().retain(|key| key.0 != failure.agent_id),
            },
            // The next master knows the tasks of an agent only when it offers that agent.
            Event::Disconnected => self.replaced.get_mut().clear(),
            _ => {}
        }
    }

    /// Records a task that is being launched on an offer.
    pub(crate) fn launched(&mut self, task: &TaskInfo, offer: &Offer) {
        let Some(executor) = &task.executor else {
            return;
        };
        let id = &executor.executor_id;
        let key = (offer.agent_id.clone(), id.clone());
        self.tasks.insert(task.task_id.clone(), key.clone());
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

/// Returns whether a running executor has this id, or one that [`id_of_version`] derives from it.
fn is_version_of(running: &ExecutorId, id: &ExecutorId) -> bool {
    let suffix = running.as_str().strip_prefix(id.as_str()).and_then(|it| it.strip_prefix('-'));
    let is_version = |it: &str| it.len() == 8 && it.bytes().all(|byte| byte.is_ascii_hexdigit());
    running == id || suffix.is_some_and(is_version)
}

#[cfg(test)]
mod tests {

    use types::Resources;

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
    fn replaced_executor_ends_after_its_last_task() {
        let mut calls = Calls::default();
        let (task, first) = launch(&mut calls, 32, &[]);
        let (_, second) = launch(&mut calls, 64, &[&first]);
        let idle = vec![(offer(&[]).agent_id, first)];
        assert!(calls.executors.end(idle.clone()).is_empty());
        let finished = TaskStatus::new(task, TaskState::Finished, Source::Executor, 0);
        calls.executors.observe(&Event::Update(finished));
        assert_eq!(calls.executors.end(idle.clone()), idle);
        assert_eq!(launch(&mut calls, 64, &[&second]).1, second);
        assert!(!calls.executors.has_replaced());
    }

    #[test]
    fn task_without_room_replaces_only_versions_of_its_executor() {
        let ids = ["e-0123abcd", "e-large", "f-0123abcd"].map(|id| ExecutorId::new(id).unwrap());
        let (mut executors, offer) = (Executors::default(), offer(&ids.each_ref()));
        executors.name(&mut executor(4096), &offer);
        assert_eq!(executors.unused(), SortedSet::from([(offer.agent_id, ids[0].clone())]));
        executors.observe(&Event::Disconnected);
        assert!(!executors.has_replaced());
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
