//! Admission of tasks: whether a task can run here, and what has to be started for it.

use std::collections::HashMap;

use api::agent::TaskOf;
use api::executor::Executing;
use libproc::Pid;
use small_code::SortedMap;
use types::{CommandInfo, ContainerId, ExecutorId, ExecutorInfo, ExecutorKind, FrameworkId};
use types::{FrameworkInfo, Resource, ResourceName, ResourceQuantities, Resources, Role};
use types::{Task, TaskInfo};

use super::{AgentState, Assigned, Batch, Container, Executor, ExecutorSlot, Framework, Phase};
use crate::checkpoints::Key;

/// The next step for an admitted task.
#[derive(Debug, PartialEq)]
pub(crate) enum Admission {
    /// Start its executor, in the given container.
    Start(ExecutorId),
    /// Wait until its executor registers.
    Wait,
    /// Send it to its executor.
    Send(Pid<Executing>),
    /// Fetch the files of this batch, then release it to the executor in this container.
    Fetch(ContainerId, u64),
}

/// Reason why a task is rejected.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub(crate) enum RejectReason {
    /// A task with this id exists. The rejection must not be reported, because it would be taken
    /// for an update of that task.
    #[error("the task already exists on the agent")]
    Duplicate,
    /// The framework is shutting down, so nobody expects an update.
    #[error("the framework is being shut down")]
    FrameworkEnding,
    #[error("{0}")]
    Invalid(String),
    #[error("Task was received while agent was already draining")]
    Draining,
    #[error("the agent is stopping")]
    Stopping,
    /// Describes the disk that has too little space.
    #[error("the agent takes no new tasks: {0}")]
    DiskFull(String),
    #[error("the executor is shutting down")]
    ExecutorEnding,
    /// The previous agent offered other devices.
    #[error("no device is free for the resource {0}")]
    NoDevice(ResourceName),
    #[error("the task needs {asked}, but the agent has only {free} free")]
    NotEnough { asked: Resources, free: Resources },
    /// A volume has one container at a time.
    #[error("the last container with the volume '{0}' has not ended yet")]
    VolumeInUse(String),
}

impl AgentState {
    /// Admits a task.
    ///
    /// # Errors
    /// The task cannot run here. The state is unchanged.
    pub(crate) fn admit(
        &mut self,
        framework: &FrameworkInfo,
        framework_id: &FrameworkId,
        task: &TaskInfo,
        role: Role,
        container_id: &ContainerId,
    ) -> Result<Admission, RejectReason> {
        let executor = executor_for(framework_id, task)?;
        let needed = self.needed(framework_id, &executor, std::slice::from_ref(task))?;
        let devices = self.devices_for(framework_id, &executor, std::slice::from_ref(task))?;
        self.used += &needed;
        let own = task.executor.as_ref().and_then(|own| own.command.as_ref());
        let user = user_of(framework, task.command.as_ref().or(own)).map(str::to_owned);
        let record = Task::staging(task, framework_id.clone(), role, user);
        let batch = Batch::Task(task.clone());
        let records = vec![record];
        Ok(self.enter(framework, executor, (batch, devices), records, container_id))
    }

    /// Admits a group of tasks as a whole.
    ///
    /// # Errors
    /// The group cannot run here. The state is unchanged.
    pub(crate) fn admit_group(
        &mut self,
        framework: &FrameworkInfo,
        framework_id: &FrameworkId,
        (executor, tasks): (ExecutorInfo, Vec<TaskInfo>),
        role: &Role,
        container_id: &ContainerId,
    ) -> Result<Admission, RejectReason> {
        let invalid = |error: types::InvalidInfo| RejectReason::Invalid(error.to_string());
        executor.validate(framework_id).map_err(invalid)?;
        for task in &tasks {
            let checked = task.validate_in_group(&executor, &task.agent_id);
            checked.map_err(invalid)?;
        }
        let user = group_user(framework, &executor, &tasks)?.map(str::to_owned);
        let executor = ExecutorInfo { framework_id: Some(framework_id.clone()), ..executor };
        let needed = self.needed(framework_id, &executor, &tasks)?;
        let devices = self.devices_for(framework_id, &executor, &tasks)?;
        self.used += &needed;
        let record = |task: &TaskInfo| {
            let (framework_id, role) = (framework_id.clone(), role.clone());
            Task::staging_under(&executor.executor_id, task, framework_id, role, user.clone())
        };
        let records = tasks.iter().map(record).collect();
        let batch = (Batch::Group(tasks), devices);
        Ok(self.enter(framework, executor, batch, records, container_id))
    }

    /// Returns whether the rejection of tasks can be reported without being taken for an update of
    /// other tasks.
    pub(crate) fn are_new(&self, framework_id: &FrameworkId, tasks: &[TaskInfo]) -> bool {
        self.frameworks.get(framework_id).is_none_or(|known| {
            let mut tasks = tasks.iter();
            !known.ending && tasks.all(|task| !known.tasks.contains_key(&task.task_id))
        })
    }

    /// Returns the resources that tasks need, including those of an executor that is not running
    /// yet.
    fn needed(
        &self,
        framework_id: &FrameworkId,
        executor: &ExecutorInfo,
        tasks: &[TaskInfo],
    ) -> Result<Resources, RejectReason> {
        let executor_id = &executor.executor_id;
        let known = self.frameworks.get(framework_id);
        if known.is_some_and(|known| known.ending) {
            return Err(RejectReason::FrameworkEnding);
        }
        let here = |task: &TaskInfo| known.is_some_and(|f| f.tasks.contains_key(&task.task_id));
        if tasks.iter().any(here) {
            return Err(RejectReason::Duplicate);
        }
        let running = self.executor(framework_id, executor_id);
        if let Some(running) = running {
            if running.info.kind != executor.kind {
                let text = format!("an executor {executor_id} of another type is running");
                return Err(RejectReason::Invalid(text));
            }
            // The executor of a command lives for one task, whose id can be reused before the
            // executor is removed.
            let done = running.info.kind == ExecutorKind::Command;
            if done || matches!(running.phase(), Phase::Ending | Phase::Gone) {
                return Err(RejectReason::ExecutorEnding);
            }
        }
        let mut needed: Resources = tasks.iter().map(|task| &task.resources).sum();
        if running.is_none() {
            needed += &executor.resources;
        }
        self.check_free(&needed)?;
        self.check_volumes(&needed, running.map(|running| &running.container_id))?;
        let has_volume =
            |task: &TaskInfo| task.resources.iter().any(Resource::is_persistent_volume);
        if executor.kind == ExecutorKind::Custom && tasks.iter().any(has_volume) {
            let text =
                "persistent volumes belong into the resources of the executor, not of its tasks";
            return Err(RejectReason::Invalid(text.to_owned()));
        }
        Ok(needed)
    }

    /// Assigns the devices that tasks need, and those of an executor that is not running yet.
    fn devices_for(
        &mut self,
        framework_id: &FrameworkId,
        executor: &ExecutorInfo,
        tasks: &[TaskInfo],
    ) -> Result<Vec<Assigned>, RejectReason> {
        let is_new = self.executor(framework_id, &executor.executor_id).is_none();
        self.assign_devices(is_new.then_some(&executor.resources), tasks)
    }

    /// Adds tasks, and their executor if it is new. The framework must exist.
    fn enter(
        &mut self,
        framework: &FrameworkInfo,
        info: ExecutorInfo,
        (batch, devices): (Batch, Vec<Assigned>),
        records: Vec<Task>,
        container_id: &ContainerId,
    ) -> Admission {
        let framework_id = info.framework_id.clone();
        let framework_id = framework_id.expect("checked with the tasks");
        let entry = self.frameworks.entry(framework_id.clone()).or_insert_with(|| Framework {
            info: framework.clone(),
            executors: SortedMap::new(),
            ending: false,
            tasks: HashMap::new(),
        });
        entry.info = framework.clone();
        self.changed.insert(Key::Framework(framework_id.clone()));
        let executor_id = info.executor_id.clone();
        for record in &records {
            let task_id = record.task_id.clone();
            entry.tasks.insert(task_id, executor_id.clone());
            self.changed.insert(Key::Task(TaskOf::from(record)));
        }
        let starts = !entry.executors.contains_key(&executor_id);
        let key =
            (!devices.is_empty()).then(|| Key::Executor(framework_id.clone(), executor_id.clone()));
        let mut admission = match starts {
            true => Admission::Start(executor_id.clone()),
            false => Admission::Wait,
        };
        if starts {
            let executor = Executor::starting(info, container_id.clone());
            let container = Container::new(framework_id, executor);
            self.changed.insert(container.key());
            self.containers.insert(container_id.clone(), container);
            let slot = ExecutorSlot::Living(container_id.clone());
            entry.executors.insert(executor_id.clone(), slot);
        }
        let slot = entry.executors.get_mut(&executor_id);
        let executor = slot.and_then(|slot| slot.executor_mut(&mut self.containers));
        let Some(executor) = executor else {
            return admission; // every slot has an executor
        };
        if let Some(key) = key {
            executor.devices.extend(devices);
            self.changed.insert(key);
            if entry.info.checkpoint {
                self.changed.insert(Key::Agent); // the format may have changed
            }
        }
        let named = records.into_iter();
        let named = named.map(|record| (record.task_id.clone(), Box::new(record)));
        executor.tasks.extend(named);
        let kind = executor.info.kind;
        for task in batch.tasks() {
            executor.settings.add(kind, &task.task_id, &task.opaque);
        }
        let mut tasks = batch.tasks().iter();
        let waits = tasks.any(|task| {
            let (settings, task_id) = (&executor.settings, &task.task_id);
            settings.has_image(task_id) || settings.secrets_of_task(task_id).is_some()
        });
        match &executor.process {
            // Files of a new executor's tasks are fetched before it starts, images and secrets while it
            // starts.
            _ if waits || (kind == ExecutorKind::Default && !starts && batch.wants_files()) => {
                self.batches += 1;
                executor.held.insert(self.batches);
                executor.queued.push_back((self.batches, batch));
                if !starts {
                    admission = Admission::Fetch(executor.container_id.clone(), self.batches);
                }
            }
            Some(process) => admission = Admission::Send(process.clone()),
            // A command executor is started with its task, so the task never waits for it.
            None if executor.info.kind != ExecutorKind::Command => {
                self.batches += 1;
                executor.queued.push_back((self.batches, batch));
            }
            None => {}
        }
        admission
    }

    /// Checks that the resources are free, with the same reservations and volumes: an operation before the task may not
    /// have reached the agent. Amounts and ports are compared, too, because running tasks can have reservations that
    /// the agent had before its last restart.
    fn check_free(&self, needed: &Resources) -> Result<(), RejectReason> {
        let free = &self.total - &self.used;
        let mut wanted = ResourceQuantities::from(&self.used);
        wanted += needed;
        let (ports, used_ports) = (needed.total_ports(), self.used.total_ports());
        let enough = free.contains(needed)
            && ResourceQuantities::from(&self.total).contains(&wanted)
            && self.total.total_ports().contains(&ports)
            && used_ports.intersect(&ports).is_empty();
        if enough {
            return Ok(());
        }
        let asked = needed.clone();
        Err(RejectReason::NotEnough { asked, free })
    }
}

/// Returns the user that a command runs as. `None`: not specified.
pub(crate) fn user_of<'a>(
    framework: &'a FrameworkInfo,
    command: Option<&'a CommandInfo>,
) -> Option<&'a str> {
    let user = command.and_then(|command| command.user.as_deref());
    user.or(framework.user.as_deref()).filter(|user| !user.is_empty())
}

/// Returns the user that a group runs as. All its tasks must have the same user, because they share
/// a sandbox and an executor. `None`: not specified.
fn group_user<'a>(
    framework: &'a FrameworkInfo,
    executor: &'a ExecutorInfo,
    tasks: &'a [TaskInfo],
) -> Result<Option<&'a str>, RejectReason> {
    if executor.kind == ExecutorKind::Custom {
        // Custom executors decide themselves how to use the users of their tasks.
        return Ok(user_of(framework, executor.command.as_ref()));
    }
    let mut users = tasks.iter().map(|task| user_of(framework, task.command.as_ref()));
    let first = users.next().flatten();
    match users.all(|user| user == first) {
        true => Ok(first),
        false => {
            Err(RejectReason::Invalid("the tasks of a group must have the same user".to_owned()))
        }
    }
}

/// Returns the executor of a task: the custom executor of its framework, or the built-in one.
fn executor_for(framework_id: &FrameworkId, task: &TaskInfo) -> Result<ExecutorInfo, RejectReason> {
    task.validate(framework_id, &task.agent_id)
        .map_err(|error| RejectReason::Invalid(error.to_string()))?;
    let mut executor = match &task.executor {
        Some(executor) if executor.kind == ExecutorKind::Custom => executor.clone(),
        Some(executor) => {
            let text = format!("executors of type {:?} cannot run tasks", executor.kind);
            return Err(RejectReason::Invalid(text));
        }
        None => command_executor(task)?,
    };
    executor.framework_id = Some(framework_id.clone());
    Ok(executor)
}

/// Describes the built-in executor of a command. It has the id of the task and no resources of its
/// own.
fn command_executor(task: &TaskInfo) -> Result<ExecutorInfo, RejectReason> {
    let executor_id = ExecutorId::new(task.task_id.as_str())
        .map_err(|error| RejectReason::Invalid(error.to_string()))?;
    let command = task.command.clone().unwrap_or_default();
    Ok(ExecutorInfo {
        kind: ExecutorKind::Command,
        command: None,
        name: format!("Command Executor (Task: {})", task.task_id),
        source: task.task_id.to_string(),
        labels: task.labels.clone(),
        ..ExecutorInfo::custom(executor_id, command)
    })
}
