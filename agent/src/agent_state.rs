//! State of an agent: frameworks, their executors and tasks, and used resources.
//!
//! Plain data and the rules that change it, without clock or sockets. It contains everything that
//! an agent needs to continue after a restart.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use api::agent::TaskOf;
use api::executor::Executing;
use devices::Book;
use libproc::Pid;
use small_code::{SortIndirect as _, SortedMap, SortedSet};
use types::{ContainerId, ExecutorId, FrameworkId, FrameworkInfo, Holding, Resources, Task};
use types::{TaskId, TaskStatus};

use crate::checkpoints::Key;
use crate::history::History;
use crate::life::Input;

mod admission;
mod claims;
mod container;
mod ending;
mod executor;
mod held;
mod holdings;
mod records;
mod settings;

pub(crate) use admission::{Admission, RejectReason, user_of};
pub(crate) use claims::Assigned;
pub(crate) use container::{Activity, Container, Prepared};
pub(crate) use ending::{Ended, Killing};
pub(crate) use executor::{Batch, Executor};
pub(crate) use held::Released;
pub(crate) use holdings::{NotConverted, NotRemoved};
pub(crate) use settings::ContainerSettings;

pub(crate) use crate::life::{CommandOnly, Outcome, Phase};

/// All frameworks, executors and tasks of an agent.
#[derive(Debug)]
pub(crate) struct AgentState {
    total: Resources,
    used: Resources,
    /// Reservations and volumes, which `total` includes.
    holdings: Vec<Holding>,
    /// Devices that the agent assigns to tasks.
    devices: Book,
    frameworks: SortedMap<FrameworkId, Framework>,
    /// Containers, until all their processes have exited.
    containers: HashMap<ContainerId, Container>,
    /// Counter for the numbers of batches.
    batches: u64,
    /// Keys of records that have changed since the last write.
    changed: SortedSet<Key>,
    pub(crate) history: History,
}

/// A framework with executors on this agent.
#[derive(Debug)]
pub(crate) struct Framework {
    pub(crate) info: FrameworkInfo,
    executors: SortedMap<ExecutorId, ExecutorSlot>,
    /// True if the framework has ended, so that its executors are being ended too.
    pub(crate) ending: bool,
    /// Executor of each task.
    tasks: HashMap<TaskId, ExecutorId>,
}

/// Location of an executor's record.
#[derive(Debug)]
enum ExecutorSlot {
    /// The record is part of this container.
    Living(ContainerId),
    /// The container has ended, but updates of tasks are not acknowledged yet.
    Exited(Box<Executor>),
}

impl ExecutorSlot {
    fn executor_mut<'a>(
        &'a mut self,
        containers: &'a mut HashMap<ContainerId, Container>,
    ) -> Option<&'a mut Executor> {
        match self {
            ExecutorSlot::Living(container_id) => {
                let container = containers.get_mut(container_id)?;
                Some(&mut container.executor)
            }
            ExecutorSlot::Exited(executor) => Some(executor),
        }
    }
}

/// Result of a subscription over HTTP.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Subscribed {
    /// First subscription, with the batches that were waiting for it.
    First(Vec<Batch>),
    /// Repeated subscription: the previous address, and batches that arrived since. `None`: the
    /// previous subscription was to an earlier agent.
    Again(Option<Pid<Executing>>, Vec<Batch>),
}

/// Reason why an executor cannot register.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NotExpected {
    #[error("the executor does not exist on this agent")]
    Unknown,
    #[error("another executor is running under this id")]
    Taken,
    #[error("the executor is being ended")]
    Ending,
}

impl AgentState {
    pub(crate) fn new(total: Resources) -> AgentState {
        AgentState {
            total,
            used: Resources::new(),
            holdings: Vec::new(),
            devices: Book::default(),
            frameworks: SortedMap::new(),
            containers: HashMap::new(),
            batches: 0,
            changed: SortedSet::new(),
            history: History::default(),
        }
    }

    /// Returns the frameworks with executors on this agent.
    pub(crate) fn frameworks(&self) -> impl Iterator<Item = (&FrameworkId, &Framework)> + Clone {
        self.frameworks.iter()
    }

    pub(crate) fn framework(&self, framework_id: &FrameworkId) -> Option<&Framework> {
        self.frameworks.get(framework_id)
    }

    /// Returns the resources used by tasks and executors.
    pub(crate) fn used(&self) -> &Resources {
        &self.used
    }

    /// Returns the executors of a framework, in order of their ids.
    pub(crate) fn executors_of<'a>(
        &'a self,
        framework: &'a Framework,
    ) -> impl Iterator<Item = &'a Executor> + Clone {
        let slots = framework.executors.values();
        slots.filter_map(|slot| self.in_slot(slot))
    }

    /// Returns the executors of all frameworks.
    pub(crate) fn executors(&self) -> impl Iterator<Item = &Executor> + Clone {
        let frameworks = self.frameworks.values();
        frameworks.flat_map(|framework| self.executors_of(framework))
    }

    fn in_slot<'a>(&'a self, slot: &'a ExecutorSlot) -> Option<&'a Executor> {
        match slot {
            ExecutorSlot::Living(container_id) => self.executor_in(container_id),
            ExecutorSlot::Exited(executor) => Some(executor),
        }
    }

    /// Returns the ids of all containers, in order.
    pub(crate) fn containers(&self) -> Vec<ContainerId> {
        let mut containers: Vec<_> = self.containers.keys().cloned().collect();
        containers.sort_indirect();
        containers
    }

    pub(crate) fn executor(
        &self,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
    ) -> Option<&Executor> {
        let framework = self.frameworks.get(framework_id)?;
        self.in_slot(framework.executors.get(executor_id)?)
    }

    /// Returns an executor for changes, except to its tasks.
    pub(crate) fn executor_mut(
        &mut self,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
    ) -> Option<&mut Executor> {
        let key = Key::Executor(framework_id.clone(), executor_id.clone());
        self.changed.insert(key);
        self.find(framework_id, executor_id)
    }

    fn find(
        &mut self,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
    ) -> Option<&mut Executor> {
        let framework = self.frameworks.get_mut(framework_id)?;
        let slot = framework.executors.get_mut(executor_id)?;
        slot.executor_mut(&mut self.containers)
    }

    /// Returns a container. `None`: it has ended.
    pub(crate) fn container(&self, container_id: &ContainerId) -> Option<&Container> {
        self.containers.get(container_id)
    }

    /// Returns the executor of a container, for changes. `None`: the container has ended.
    pub(crate) fn in_container(&mut self, container_id: &ContainerId) -> Option<&mut Executor> {
        let container = self.containers.get_mut(container_id)?;
        self.changed.insert(container.key());
        Some(&mut container.executor)
    }

    /// Returns the executor of a container. `None`: the container has ended.
    pub(crate) fn executor_in(&self, container_id: &ContainerId) -> Option<&Executor> {
        let container = self.containers.get(container_id)?;
        Some(&container.executor)
    }

    /// Returns what the agent is doing for a container. `None`: the container has ended.
    pub(crate) fn activity(&mut self, container_id: &ContainerId) -> Option<&mut Activity> {
        let container = self.containers.get_mut(container_id)?;
        Some(&mut container.activity)
    }

    /// Returns what the agent is doing for all containers, in no particular order.
    pub(crate) fn activities(&self) -> impl Iterator<Item = &Activity> {
        self.containers.values().map(|container| &container.activity)
    }

    /// Replaces the measured disk usage of all containers.
    pub(crate) fn set_disk_usage(&mut self, used: &HashMap<ContainerId, u64>) {
        for (container_id, container) in &mut self.containers {
            container.activity.disk_used = used.get(container_id).copied();
        }
    }

    /// Returns the executors of all containers that have not ended, in no particular order.
    pub(crate) fn living(&self) -> impl Iterator<Item = &Executor> {
        self.containers.values().map(|container| &*container.executor)
    }

    /// Returns the executor of a task.
    pub(crate) fn executor_of(&self, of: &TaskOf) -> Option<(&ExecutorId, &Executor)> {
        let framework = self.frameworks.get(&of.framework_id)?;
        let executor_id = framework.tasks.get(&of.task_id)?;
        let executor = self.in_slot(framework.executors.get(executor_id)?)?;
        Some((executor_id, executor))
    }

    pub(crate) fn task(&self, of: &TaskOf) -> Option<&Task> {
        self.executor_of(of)?.1.tasks.get(&of.task_id).map(Box::as_ref)
    }

    /// Registers an executor, and returns the batches that were waiting for it. `None`: it was
    /// already registered.
    ///
    /// # Errors
    /// The agent does not expect this executor.
    pub(crate) fn register(
        &mut self,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
        container_id: &ContainerId,
        process: Pid<Executing>,
    ) -> Result<Option<Vec<Batch>>, NotExpected> {
        let executor = self.executor_mut(framework_id, executor_id);
        let executor = executor.ok_or(NotExpected::Unknown)?;
        if executor.container_id != *container_id {
            return Err(NotExpected::Unknown);
        }
        match executor.phase() {
            Phase::Starting => {
                executor.life.step(Input::Registered);
                executor.process = Some(process);
                Ok(Some(self.dequeue(framework_id, executor_id)))
            }
            Phase::Running if executor.process.as_ref() == Some(&process) => Ok(None),
            Phase::Running => Err(NotExpected::Taken),
            Phase::Ending | Phase::Gone => Err(NotExpected::Ending),
        }
    }

    /// Handles the start of a process in a container. Returns true if it is a command without an
    /// executor, which is now running.
    pub(crate) fn command_runs(&mut self, container_id: &ContainerId) -> bool {
        let Some(container) = self.containers.get_mut(container_id) else {
            return false;
        };
        let executor = &mut container.executor;
        if executor.command_only.is_none() || executor.phase() != Phase::Starting {
            return false;
        }
        executor.life.step(Input::Started);
        let executor_id = executor.info.executor_id.clone();
        let framework_id = container.framework_id.clone();
        self.changed.insert(container.key());
        self.dequeue(&framework_id, &executor_id); // the command was started with its task
        true
    }

    /// Subscribes an executor over HTTP, which is represented by the actor `process`.
    ///
    /// # Errors
    /// The agent does not expect this executor.
    pub(crate) fn subscribe(
        &mut self,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
        process: Pid<Executing>,
    ) -> Result<Subscribed, NotExpected> {
        let executor = self.executor_mut(framework_id, executor_id);
        let executor = executor.ok_or(NotExpected::Unknown)?;
        match executor.phase() {
            Phase::Starting => {
                executor.life.step(Input::Registered);
                executor.process = Some(process);
                executor.over_http = true;
                Ok(Subscribed::First(self.dequeue(framework_id, executor_id)))
            }
            Phase::Running if executor.over_http => {
                let former = executor.process.replace(process);
                Ok(Subscribed::Again(former, self.dequeue(framework_id, executor_id)))
            }
            Phase::Running => Err(NotExpected::Taken),
            Phase::Ending | Phase::Gone => Err(NotExpected::Ending),
        }
    }

    /// Removes and returns the batches that only wait for the registration of the executor.
    fn dequeue(&mut self, framework_id: &FrameworkId, executor_id: &ExecutorId) -> Vec<Batch> {
        let Some(executor) = self.find(framework_id, executor_id) else {
            return Vec::new();
        };
        let queued = std::mem::take(&mut executor.queued).into_iter();
        let (held, ready): (VecDeque<_>, VecDeque<_>) =
            queued.partition(|(number, _)| executor.held.contains(number));
        executor.queued = held;
        let batches: Vec<Batch> = ready.into_iter().map(|(_, batch)| batch).collect();
        for task in batches.iter().flat_map(Batch::tasks) {
            let of = TaskOf::new(framework_id, &task.task_id);
            self.changed.insert(Key::Task(of));
        }
        batches
    }

    /// Records the time limit that the executor of a task has confirmed.
    pub(crate) fn set_time_limit(&mut self, of: &TaskOf, limit: Duration) {
        let executor_id = self.executor_of(of).map(|(id, _)| id.clone());
        let executor = executor_id.and_then(|id| self.find(&of.framework_id, &id));
        if let Some(task) = executor.and_then(|it| it.tasks.get_mut(&of.task_id)) {
            task.max_completion_time = Some(limit);
            self.changed.insert(Key::Task(of.clone()));
        }
    }

    /// Records a status update. Returns false if the task cannot change to that state.
    pub(crate) fn record(&mut self, of: &TaskOf, status: &TaskStatus) -> bool {
        let Some(executor_id) = self.executor_of(of).map(|(id, _)| id.clone()) else {
            return false;
        };
        self.changed.insert(Key::Task(of.clone()));
        let Some(executor) = self.find(&of.framework_id, &executor_id) else {
            return false;
        };
        let Some(task) = executor.tasks.get_mut(&of.task_id) else {
            return false;
        };
        if !task.state.may_become(status.state) {
            return false;
        }
        task.state = status.state;
        task.remember(status);
        if status.state.is_terminal() {
            let resources = task.resources.clone();
            executor.unqueue(&of.task_id);
            let devices = executor.release_devices(&of.task_id);
            self.used -= &resources;
            if !devices.is_empty() {
                self.release_to_others(&of.framework_id, &devices);
                let key = Key::Executor(of.framework_id.clone(), executor_id);
                self.changed.insert(key);
            }
        }
        true
    }
}

#[cfg(test)]
pub(crate) mod tests;
