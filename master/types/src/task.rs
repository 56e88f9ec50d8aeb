//! Tasks: the description sent by frameworks, and the record kept by master and agent.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::executor::{MAX_NAME_BYTES, MAX_TASK_DATA_BYTES};
use crate::{
    AgentId, CommandInfo, DiscoveryInfo, ExecutorId, ExecutorInfo, ExecutorKind, FrameworkId,
};
use crate::{
    InvalidInfo, Labels, Opaque, ResourceLimits, ResourceName, ResourceQuantities, Resources,
};
use crate::{Role, TaskId, TaskState, TaskStatus, UpdateId, UploadDigest};

/// Maximum number of statuses kept for a task. Older ones are dropped.
pub const MAX_STATUSES: usize = 16;

/// Maximum duration for completing or killing a task: ten years.
pub const MAX_TASK_DURATION: Duration = Duration::from_secs(10 * 365 * 24 * 60 * 60);

/// Checks that a duration is not above [`MAX_TASK_DURATION`]. `what` names it in the error.
pub(crate) fn validate_duration(
    what: &'static str,
    duration: Option<Duration>,
) -> Result<(), InvalidInfo> {
    let max_seconds = MAX_TASK_DURATION.as_secs();
    match duration {
        Some(duration) if duration > MAX_TASK_DURATION => {
            Err(InvalidInfo::TooLate { what, max_seconds })
        }
        Some(_) | None => Ok(()),
    }
}

/// Description of a task to be launched.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskInfo {
    /// Display name.
    pub name: String,
    /// Id of the task, unique for its framework.
    pub task_id: TaskId,
    /// The agent on which to launch it. Must be the agent of the offer.
    pub agent_id: AgentId,
    /// Resources of the task, without those of its executor.
    pub resources: Resources,
    /// Command to run. `None`: the executor decides what to run.
    pub command: Option<CommandInfo>,
    /// Custom executor. `None`: the task runs a command.
    pub executor: Option<ExecutorInfo>,
    /// Data for the executor.
    #[serde(with = "serde_bytes")]
    pub data: Vec<u8>,
    /// Additional information.
    pub labels: Labels,
    /// How to kill the task. `None`: the default of the agent.
    pub kill_policy: Option<KillPolicy>,
    /// Maximum duration of the task. `None`: unlimited.
    pub max_completion_time: Option<Duration>,
    /// Information for service discovery.
    pub discovery: Option<DiscoveryInfo>,
    /// Limits for CPUs and memory. Missing ones are equal to the requested resources.
    pub limits: ResourceLimits,
    /// Container, checks and names of secrets, encoded as messages of the v1 API. Agents and executors decode them.
    #[serde(default, skip_serializing_if = "Opaque::is_empty")]
    pub opaque: Opaque,
}

/// How to kill a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct KillPolicy {
    /// Time between the request to stop and the forced end.
    pub grace_period: Duration,
}

/// Record of a task, kept by master and agent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Task {
    /// Id of the task, unique for its framework.
    pub task_id: TaskId,
    /// The framework that launched it.
    pub framework_id: FrameworkId,
    /// The agent on which it runs.
    pub agent_id: AgentId,
    /// The executor that runs it. `None`: the task runs a command.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub executor_id: Option<ExecutorId>,
    /// Display name.
    pub name: String,
    /// The role to which its resources are allocated.
    pub role: Role,
    /// Resources of the task.
    pub resources: Resources,
    /// Latest known state.
    pub state: TaskState,
    /// Latest statuses, oldest first.
    pub statuses: Vec<TaskStatus>,
    /// Time of the first status, in milliseconds since 1970. `None`: in records of earlier versions, and before the
    /// first status. See [`started_ms`](Task::started_ms).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_status_ms: Option<u64>,
    /// State in the latest update that the framework has not acknowledged yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status_update_state: Option<TaskState>,
    /// Id of that update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status_update_id: Option<UpdateId>,
    /// Additional information.
    pub labels: Labels,
    /// User that runs the task. `None`: unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// How to kill the task.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kill_policy: Option<KillPolicy>,
    /// Maximum duration of the task. `None`: unlimited, or not reported by an agent of an earlier version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_completion_time: Option<Duration>,
    /// Information for service discovery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub discovery: Option<DiscoveryInfo>,
    /// Limits for CPUs and memory. Missing ones are equal to the requested resources.
    #[serde(default, skip_serializing_if = "ResourceLimits::is_empty")]
    pub limits: ResourceLimits,
    /// Container, checks and names of secrets, encoded as messages of the v1 API. Agents and executors decode them.
    #[serde(default, skip_serializing_if = "Opaque::is_empty")]
    pub opaque: Opaque,
    /// Uploads that its command or its executor names. The masters keep them while the task runs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub uploads: Vec<UploadDigest>,
}

impl TaskInfo {
    /// Creates a task that runs a command.
    pub fn command(
        task_id: TaskId,
        agent_id: AgentId,
        command: CommandInfo,
        resources: Resources,
    ) -> Self {
        Self {
            name: task_id.to_string(),
            task_id,
            agent_id,
            resources,
            command: Some(command),
            executor: None,
            data: Vec::new(),
            labels: Labels::new(),
            kill_policy: None,
            max_completion_time: None,
            discovery: None,
            limits: ResourceLimits::new(),
            opaque: Opaque::new(),
        }
    }

    /// Returns the command of the task, or that of its executor.
    fn commands(&self) -> impl Iterator<Item = &CommandInfo> {
        let executor = self.executor.as_ref();
        let of_executor = executor.and_then(|executor| executor.command.as_ref());
        self.command.iter().chain(of_executor)
    }

    /// Returns the resources of the task and its executor.
    pub fn total_resources(&self) -> Resources {
        let executor = self.executor.as_ref().map(|executor| &executor.resources);
        executor.map_or_else(|| self.resources.clone(), |executor| &self.resources + executor)
    }

    /// Checks the task, given its framework and the agent of the offer.
    ///
    /// Only the master can check that the id is unused, the offer contains the resources, and the
    /// executor is the same as one that is already running.
    ///
    /// # Errors
    ///
    /// Fails when a rule is violated.
    pub fn validate(
        &self,
        framework_id: &FrameworkId,
        agent_id: &AgentId,
    ) -> Result<(), InvalidInfo> {
        if self.agent_id != *agent_id {
            return Err(InvalidInfo::Agent {
                named: self.agent_id.to_string(),
                offered: agent_id.to_string(),
            });
        }
        match (&self.command, &self.executor) {
            (Some(command), None) if command.is_empty() && self.opaque.is_empty() => {
                return Err(InvalidInfo::NoCommand);
            }
            (Some(command), None) => command.validate()?,
            (None, Some(executor)) if executor.kind == ExecutorKind::Default => {
                return Err(InvalidInfo::NotCustom);
            }
            (None, Some(executor)) => executor.validate(framework_id)?,
            (Some(_), Some(_)) | (None, None) => return Err(InvalidInfo::CommandOrExecutor),
        }
        self.total_resources().validate()?;
        self.validate_rest()
    }

    /// Checks a task of a group. It must not have its own executor, and needs a command if the
    /// executor is the built-in one.
    ///
    /// # Errors
    ///
    /// Fails when a rule is violated.
    pub fn validate_in_group(
        &self,
        executor: &ExecutorInfo,
        agent_id: &AgentId,
    ) -> Result<(), InvalidInfo> {
        if self.agent_id != *agent_id {
            return Err(InvalidInfo::Agent {
                named: self.agent_id.to_string(),
                offered: agent_id.to_string(),
            });
        }
        match (&self.command, executor.kind) {
            (Some(command), _) if self.executor.is_none() => command.validate()?,
            (None, ExecutorKind::Custom) if self.executor.is_none() => {}
            (Some(_) | None, _) => return Err(InvalidInfo::CommandOrExecutor),
        }
        self.resources.validate()?;
        self.validate_rest()
    }

    /// Checks rules that apply to all tasks.
    fn validate_rest(&self) -> Result<(), InvalidInfo> {
        if self.resources.is_empty() {
            return Err(InvalidInfo::NoResources);
        }
        InvalidInfo::limit("the name of the task", self.name.len(), MAX_NAME_BYTES)?;
        let data =
            self.data.len() + self.executor.as_ref().map_or(0, |executor| executor.data.len());
        InvalidInfo::limit("the data of the task", data, MAX_TASK_DATA_BYTES)?;
        self.validate_durations()?;
        self.validate_limits()
    }

    fn validate_durations(&self) -> Result<(), InvalidInfo> {
        let grace_period = self.kill_policy.map(|policy| policy.grace_period);
        validate_duration("the grace period", grace_period)?;
        validate_duration("the completion time", self.max_completion_time)
    }

    /// Only CPUs and memory have limits, which must not be lower than the requested amounts.
    fn validate_limits(&self) -> Result<(), InvalidInfo> {
        let requested = ResourceQuantities::from(&self.resources);
        let possible =
            |name: &ResourceName| *name == ResourceName::CPUS || *name == ResourceName::MEM;
        for (name, limit) in self.limits.iter() {
            if !possible(name) || limit < requested.get(name) {
                return Err(InvalidInfo::Limit(name.to_string()));
            }
        }
        Ok(())
    }
}

impl Task {
    /// Returns whether a constraint such as `zone:WITH:cache` means this task: by its own name, or by that of its
    /// [request](crate::is_request_named).
    pub fn is_named(&self, name: &str) -> bool {
        let request = self.labels.get(crate::REQUEST_LABEL);
        self.name == name || request.is_some_and(|request| crate::is_request_named(request, name))
    }

    /// Returns when the task was reported for the first time, in milliseconds since 1970. `None`: it has not been
    /// reported.
    pub fn started_ms(&self) -> Option<u64> {
        let oldest = self.statuses.first().map(|status| status.timestamp_ms);
        self.first_status_ms.or(oldest)
    }

    /// Returns when the task ends at the latest, in milliseconds since 1970. `None`: it has no time limit, or has not
    /// been reported yet, because the limit begins with the task.
    pub fn ends_by_ms(&self) -> Option<u64> {
        let limit_ms = u64::try_from(self.max_completion_time?.as_millis()).ok()?;
        Some(self.started_ms()?.saturating_add(limit_ms))
    }

    /// Creates the record of a task that is being launched.
    pub fn staging(
        info: &TaskInfo,
        framework_id: FrameworkId,
        role: Role,
        user: Option<String>,
    ) -> Self {
        Self {
            task_id: info.task_id.clone(),
            framework_id,
            agent_id: info.agent_id.clone(),
            executor_id: info.executor.as_ref().map(|executor| executor.executor_id.clone()),
            name: info.name.clone(),
            role,
            resources: info.resources.clone(),
            state: TaskState::Staging,
            statuses: Vec::new(),
            first_status_ms: None,
            status_update_state: None,
            status_update_id: None,
            labels: info.labels.clone(),
            user,
            kill_policy: info.kill_policy,
            max_completion_time: info.max_completion_time,
            discovery: info.discovery.clone(),
            limits: info.limits.clone(),
            opaque: info.opaque.clone(),
            uploads: info.commands().flat_map(CommandInfo::uploads).collect(),
        }
    }

    /// Creates the record of a task in a group that is being launched with an executor.
    pub fn staging_under(
        executor_id: &ExecutorId,
        info: &TaskInfo,
        framework_id: FrameworkId,
        role: Role,
        user: Option<String>,
    ) -> Self {
        Self {
            executor_id: Some(executor_id.clone()),
            ..Self::staging(info, framework_id, role, user)
        }
    }

    /// Adds a status, without its data, which is only for the framework. Replaces the previous
    /// status if the state has not changed.
    pub fn remember(&mut self, status: &TaskStatus) {
        self.first_status_ms = self.started_ms().or(Some(status.timestamp_ms));
        let status = TaskStatus { data: Vec::new(), ..status.clone() };
        match self.statuses.last_mut().filter(|last| last.state == status.state) {
            Some(last) => *last = status,
            None => {
                if self.statuses.len() >= MAX_STATUSES {
                    self.statuses.remove(0);
                }
                self.statuses.push(status);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Scalar, Source};

    fn info() -> TaskInfo {
        TaskInfo::command(
            TaskId::new("t").unwrap(),
            AgentId::new("a").unwrap(),
            CommandInfo::shell("sleep 60"),
            Resources::new().cpus(0.1).mem_mib(32),
        )
    }

    fn check(info: &TaskInfo) -> Result<(), InvalidInfo> {
        info.validate(&FrameworkId::new("f").unwrap(), &AgentId::new("a").unwrap())
    }

    #[test]
    fn task_for_another_agent_is_rejected() {
        assert_eq!(check(&info()), Ok(()));
        let agent_id = AgentId::new("b").unwrap();
        assert!(matches!(check(&TaskInfo { agent_id, ..info() }), Err(InvalidInfo::Agent { .. })));
    }

    #[test]
    fn task_requires_command_or_executor_and_resources() {
        let idle = TaskInfo { command: None, ..info() };
        assert_eq!(check(&idle), Err(InvalidInfo::CommandOrExecutor));
        let executor_id = ExecutorId::new("e").unwrap();
        let executor = Some(ExecutorInfo::custom(executor_id, CommandInfo::shell("true")));
        let both = TaskInfo { executor: executor.clone(), ..info() };
        assert_eq!(check(&both), Err(InvalidInfo::CommandOrExecutor));
        assert_eq!(check(&TaskInfo { executor, ..idle }), Ok(()));
        let free = TaskInfo { resources: Resources::new(), ..info() };
        assert_eq!(check(&free), Err(InvalidInfo::NoResources));
    }

    #[test]
    fn task_in_group_must_not_have_executor() {
        let agent_id = AgentId::new("a").unwrap();
        let executor_id = ExecutorId::new("e").unwrap();
        let ours = ExecutorInfo::group(executor_id.clone(), Resources::new().cpus(0.1).mem_mib(32));
        let theirs = ExecutorInfo::custom(executor_id, CommandInfo::shell("true"));
        assert_eq!(info().validate_in_group(&ours, &agent_id), Ok(()));
        let idle = TaskInfo { command: None, ..info() };
        let wrong = Err(InvalidInfo::CommandOrExecutor);
        assert_eq!(idle.validate_in_group(&ours, &agent_id), wrong);
        assert_eq!(idle.validate_in_group(&theirs, &agent_id), Ok(()));
        let own = TaskInfo { executor: Some(theirs.clone()), ..info() };
        assert_eq!(own.validate_in_group(&theirs, &agent_id), wrong);
        let alone = TaskInfo { executor: Some(ours), ..idle };
        assert_eq!(check(&alone), Err(InvalidInfo::NotCustom));
    }

    #[test]
    fn limits_apply_to_cpus_and_memory_only() {
        let limited = |name, limit| TaskInfo {
            limits: ResourceLimits::new().with(name, Scalar::from_units(limit)),
            ..info()
        };
        assert_eq!(check(&limited(ResourceName::MEM, 32)), Ok(()));
        assert!(check(&limited(ResourceName::MEM, 31)).is_err());
        assert!(check(&limited(ResourceName::DISK, 9)).is_err());
    }

    #[test]
    fn task_durations_are_limited() {
        let late = TaskInfo { max_completion_time: Some(Duration::MAX), ..info() };
        assert!(matches!(check(&late), Err(InvalidInfo::TooLate { .. })));
        let kill_policy = Some(KillPolicy { grace_period: Duration::MAX });
        assert!(check(&TaskInfo { kill_policy, ..info() }).is_err());
    }

    #[test]
    fn task_keeps_last_status_of_each_state() {
        let framework_id = FrameworkId::new("f").unwrap();
        let mut task = Task::staging(&info(), framework_id, Role::any(), None);
        let status = |state, at| TaskStatus {
            data: vec![1],
            ..TaskStatus::new(TaskId::new("t").unwrap(), state, Source::Executor, at)
        };
        task.remember(&status(TaskState::Running, 1));
        task.remember(&status(TaskState::Running, 2));
        task.remember(&status(TaskState::Finished, 3));
        let times: Vec<_> = task.statuses.iter().map(|s| s.timestamp_ms).collect();
        assert_eq!(times, [2, 3]);
        assert!(task.statuses.iter().all(|s| s.data.is_empty()));
        for at in 0..100 {
            let state = [TaskState::Running, TaskState::Unreachable][at as usize % 2];
            task.remember(&status(state, at));
        }
        assert_eq!(task.statuses.len(), MAX_STATUSES);
        assert_eq!(task.statuses[MAX_STATUSES - 1].timestamp_ms, 99);
    }

    #[test]
    fn time_limit_begins_with_the_first_status() {
        let mut task = Task {
            max_completion_time: Some(Duration::from_secs(60)),
            ..Task::staging(&info(), FrameworkId::new("f").unwrap(), Role::any(), None)
        };
        assert_eq!((task.started_ms(), task.ends_by_ms()), (None, None));
        // Health checks report the same state again.
        for at in [1_000, 5_000, 9_000] {
            let task_id = task.task_id.clone();
            let status = TaskStatus::new(task_id, TaskState::Running, Source::Executor, at);
            task.remember(&status);
            assert_eq!(task.ends_by_ms(), Some(61_000));
        }
        // A record of an earlier version has only the latest statuses.
        task.first_status_ms = None;
        assert_eq!(task.ends_by_ms(), Some(69_000));
        task.max_completion_time = None;
        assert_eq!(task.ends_by_ms(), None);
    }
}
