//! An executor, and the tasks that it has received or is waiting for.

use std::collections::VecDeque;
use std::path::PathBuf;

use api::executor::Executing;
use libproc::Pid;
use networks::Network;
use small_code::{SortedMap, SortedSet};
use types::{ContainerId, ExecutorInfo, ExecutorKind, Holding, Resource, Resources, Role};
use types::{Task, TaskId, TaskInfo};

use super::{Assigned, ContainerSettings};
use crate::containerizer::{Demand, Requirement};
use crate::history::{Completed, TASKS_MAX};
use crate::life::{CommandOnly, Life, Needs, Outcome, Phase};

/// An executor, with its tasks that are running or whose end is not acknowledged.
#[derive(Debug)]
pub(crate) struct Executor {
    pub(crate) info: ExecutorInfo,
    pub(crate) container_id: ContainerId,
    pub(crate) sandbox: PathBuf,
    /// Settings of its container, and of those of its tasks.
    pub(crate) settings: ContainerSettings,
    /// Network of its container. `None`: that of the machine.
    pub(crate) network: Option<Network>,
    /// State machine of its container.
    pub(crate) life: Life,
    /// Address. `None`: not registered yet.
    pub(crate) process: Option<Pid<Executing>>,
    /// True if the executor uses the HTTP API. `process` is then an actor of this node that
    /// represents it.
    pub(crate) over_http: bool,
    /// True if the executor has authenticated with credentials of this agent.
    pub(crate) delegated: bool,
    /// Keys with which the executor may authenticate if an agent of an earlier version, or at an
    /// earlier address, has started it.
    pub(crate) earlier_keys: Vec<serde_bytes::ByteBuf>,
    /// Id of the first process in its container.
    pub(crate) os_pid: Option<u32>,
    /// Set if the container runs a command without an executor.
    pub(crate) command_only: Option<CommandOnly>,
    /// True if single tasks of the executor can have their own images, volumes and privileges. Not
    /// supported by executors that run outside of containers, or were started by earlier versions.
    pub(crate) contains: bool,
    /// True if the executor gives secrets to its tasks. Executors that were started by earlier
    /// versions do not.
    pub(crate) gives_secrets: bool,
    /// Final state of its tasks, if the agent has determined it.
    pub(crate) outcome: Option<Outcome>,
    /// Devices of its container, by task.
    pub(crate) devices: Vec<Assigned>,
    /// Boxed because map nodes have room for eleven entries, and most executors have one.
    pub(crate) tasks: SortedMap<TaskId, Box<Task>>,
    /// Batches that wait for the registration, in order of their numbers.
    pub(crate) queued: VecDeque<(u64, Batch)>,
    /// Numbers of batches that wait for files or images.
    pub(crate) held: SortedSet<u64>,
    /// Tasks that a framework or an operator has requested to kill, until their final status is acknowledged. Needed
    /// only while the agent stops, so it is not stored.
    pub(crate) killed: SortedSet<TaskId>,
    /// Most recent tasks that have ended and been acknowledged.
    pub(crate) ended: VecDeque<Task>,
}

impl Executor {
    /// Returns the phase of its container.
    pub(crate) fn phase(&self) -> Phase {
        self.life.phase()
    }

    /// Returns the network whose ports the container uses on the machine. `None`: it uses none. The port of a task is
    /// free as soon as the task has ended, because its replacement may start before the built-in executor has exited.
    pub(crate) fn publishing(&self) -> Option<&Network> {
        let network = self.network.as_ref()?;
        let mut tasks = self.tasks.values();
        let has_ended =
            self.info.kind == ExecutorKind::Command && tasks.all(|task| task.state.is_terminal());
        (!has_ended).then_some(network)
    }

    /// Returns the resources of the executor and its running tasks.
    pub(crate) fn demand(&self) -> Demand {
        let tasks = self.tasks.values().filter(|task| !task.state.is_terminal());
        let tasks = tasks.map(|task| (&task.resources, &task.limits));
        Demand::of(&self.info.resources, tasks)
    }

    /// Returns what its tasks require of their container.
    pub(crate) fn requirement(&self) -> Requirement {
        match (self.info.kind, self.contains) {
            // The tasks for which the container was made may have ended.
            (ExecutorKind::Default, true) => Requirement::Isolation,
            (ExecutorKind::Default, false) => Requirement::Limits,
            (ExecutorKind::Command | ExecutorKind::Custom, _) => self.requirement_at_launch(),
        }
    }

    /// Returns what the executor and its first tasks require of the container.
    pub(crate) fn requirement_at_launch(&self) -> Requirement {
        let tasks = self.tasks.values().flat_map(|task| task.resources.iter());
        let mut resources = self.info.resources.iter().chain(tasks);
        match resources.any(Resource::is_persistent_volume) {
            true => Requirement::Isolation,
            false => self.settings.requirement(&self.demand()),
        }
    }

    /// Returns the persistent volumes of its container: its own, and those of a single command.
    pub(crate) fn volumes(&self) -> Resources {
        let tasks = self.tasks.values();
        let tasks = tasks.filter(|_| self.info.kind == ExecutorKind::Command);
        let all = tasks.map(|task| &task.resources).chain([&self.info.resources]);
        all.sum::<Resources>().filter(Resource::is_persistent_volume)
    }

    /// Returns whether a process in its container may use a volume. Processes can outlive their task.
    pub(crate) fn may_use(&self, volume: &Holding) -> bool {
        let tasks = self.tasks.values().map(|task| &task.resources);
        let ended = self.ended.iter().map(|task| &task.resources);
        let mut all = tasks.chain(ended).chain([&self.info.resources]);
        self.phase() != Phase::Gone && all.any(|resources| volume.is_used_by(resources))
    }

    /// Returns whether its container mounts a named volume for a task that has not ended. A client that has seen the
    /// end of the last task may delete the volume at once.
    pub(super) fn mounts(&self, volume: &Holding) -> bool {
        let mut mounts = self.settings.all().flat_map(|request| &request.named_volumes);
        let has_task = self.tasks.values().any(|task| !task.state.is_terminal());
        has_task && mounts.any(|it| crate::volumes::is_mounted_by(volume, it))
    }

    /// Returns the role of its resources, which is that of its tasks.
    pub(crate) fn role(&self) -> Role {
        let first = self.tasks.values().map(Box::as_ref).chain(&self.ended).next();
        first.map(|task| task.role.clone()).unwrap_or_default()
    }

    pub(super) fn starting(info: ExecutorInfo, container_id: ContainerId) -> Executor {
        Executor {
            settings: ContainerSettings::new(&info),
            info,
            container_id,
            sandbox: PathBuf::new(),
            network: None,
            life: Life::new(Needs::UNKNOWN),
            process: None,
            over_http: false,
            delegated: false,
            earlier_keys: Vec::new(),
            os_pid: None,
            command_only: None,
            contains: true,
            gives_secrets: true,
            outcome: None,
            devices: Vec::new(),
            tasks: SortedMap::new(),
            queued: VecDeque::new(),
            held: SortedSet::new(),
            killed: SortedSet::new(),
            ended: VecDeque::new(),
        }
    }

    pub(super) fn remember(&mut self, task: Task) {
        if self.ended.len() >= TASKS_MAX {
            self.ended.pop_front();
        }
        self.ended.push_back(task);
    }
}

impl From<Executor> for Completed {
    fn from(executor: Executor) -> Completed {
        Completed {
            info: executor.info,
            container_id: executor.container_id,
            sandbox: executor.sandbox,
            tasks: executor.ended,
        }
    }
}

/// Tasks that are launched together.
#[derive(Debug, Clone, PartialEq)]
#[allow(clippy::large_enum_variant, reason = "most batches are single tasks and short-lived")]
pub(crate) enum Batch {
    /// A single task.
    Task(TaskInfo),
    /// A group of tasks: all or none of them run.
    Group(Vec<TaskInfo>),
}

impl Batch {
    pub(crate) fn tasks(&self) -> &[TaskInfo] {
        match self {
            Batch::Task(task) => std::slice::from_ref(task),
            Batch::Group(tasks) => tasks,
        }
    }

    /// Returns whether files have to be fetched.
    pub(crate) fn wants_files(&self) -> bool {
        let mut commands = self.tasks().iter().filter_map(|task| task.command.as_ref());
        commands.any(|command| !command.uris.is_empty())
    }

    /// Returns whether the batch contains a task.
    pub(crate) fn has(&self, task_id: &TaskId) -> bool {
        self.tasks().iter().any(|task| task.task_id == *task_id)
    }
}

#[cfg(test)]
mod tests {
    use api::agent::TaskOf;
    use types::{AgentId, CommandInfo, ExecutorId, FrameworkId, FrameworkInfo, Resources};
    use types::{Source, TaskState, TaskStatus};

    use super::*;
    use crate::agent_state::AgentState;

    /// Returns whether the container of a task uses its ports while the task runs, and after it has ended.
    fn publishes(own_executor: bool) -> [bool; 2] {
        let mut agent = AgentState::new(Resources::new().cpus(4.0));
        let (framework_id, task_id) = (FrameworkId::new("F").unwrap(), TaskId::new("t").unwrap());
        let agent_id = AgentId::new("S").unwrap();
        let command = CommandInfo::shell("serve");
        let resources = Resources::new().cpus(1.0);
        let mut task = TaskInfo::command(task_id.clone(), agent_id, command.clone(), resources);
        if own_executor {
            task.command = None;
            task.executor = Some(ExecutorInfo::custom(ExecutorId::new("e").unwrap(), command));
        }
        let container_id = ContainerId::new("c").unwrap();
        let framework = FrameworkInfo::new("f");
        let admitted = agent.admit(&framework, &framework_id, &task, Role::any(), &container_id);
        admitted.unwrap();
        agent.in_container(&container_id).unwrap().network = Some(Network::default());
        let of = TaskOf::new(&framework_id, &task_id);
        [TaskState::Running, TaskState::Killed].map(|state| {
            let status = TaskStatus::new(task_id.clone(), state, Source::Executor, 1);
            assert!(agent.record(&of, &status));
            let executor = agent.executor_in(&container_id).unwrap();
            executor.publishing().is_some()
        })
    }

    #[test]
    fn ports_are_free_when_their_task_has_ended() {
        assert_eq!(publishes(false), [true, false]);
        // The network belongs to the executor, which may serve other tasks.
        assert_eq!(publishes(true), [true, true]);
    }
}
