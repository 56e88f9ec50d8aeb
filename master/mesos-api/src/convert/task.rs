//! Tasks: descriptions and records.

use types::Role;

use super::{
    At, FieldError, ResourceFormat, all, discovery, from_opaque, optional, resource, secrets,
    to_opaque,
};
use crate::codec::macros::message;
use crate::{CheckInfo, CommandInfo, ContainerInfo, HealthCheck};
use crate::{Task, TaskInfo, TaskStatus};
use api::session::Window;

message! {
    /// Fields of a task that exist only in the public API, with their numbers in `TaskInfo`.
    pub(super) struct TaskRest {
        /// Has only the variables that refer to secrets.
        7 command: Option<CommandInfo>,
        8 health_check: Option<Box<HealthCheck>>,
        9 container: Option<Box<ContainerInfo>>,
        13 check: Option<Box<CheckInfo>>,
    }
}

/// Returns the opaque fields of a task that runs in an image. `name`: name of the image, as for
/// `docker pull`.
pub fn in_image(name: &str) -> types::Opaque {
    let container = ContainerInfo::in_image(name, true);
    describe(Checks::default(), Some(container)).unwrap_or_default()
}

impl From<&types::TaskInfo> for TaskInfo {
    /// Does not set the role of the resources, which the task does not know.
    fn from(task: &types::TaskInfo) -> Self {
        let rest: TaskRest = from_opaque(&task.opaque);
        Self {
            name: task.name.clone(),
            task_id: (&task.task_id).into(),
            agent_id: (&task.agent_id).into(),
            resources: super::resources_for(&task.resources, ResourceFormat::PostRefinement, None),
            executor: task.executor.as_ref().map(|executor| Box::new(executor.into())),
            command: secrets::join(
                task.command.as_ref().map(Into::into),
                secrets::variables(rest.command),
            ),
            container: rest.container,
            health_check: rest.health_check,
            check: rest.check,
            kill_policy: task.kill_policy.as_ref().map(Into::into),
            data: super::bytes(&task.data),
            labels: discovery::labels(&task.labels),
            discovery: task.discovery.as_ref().map(|discovery| Box::new(discovery.into())),
            max_completion_time: task.max_completion_time.map(Into::into),
            limits: resource::limits(&task.limits),
        }
    }
}

impl TryFrom<TaskInfo> for types::TaskInfo {
    type Error = FieldError;

    fn try_from(mut message: TaskInfo) -> Result<Self, FieldError> {
        let rest = TaskRest {
            command: secrets::split(&mut message.command),
            health_check: message.health_check,
            container: message.container,
            check: message.check,
        };
        Ok(Self {
            name: message.name,
            task_id: message.task_id.try_into().at("task_id")?,
            agent_id: message.agent_id.try_into().at("agent_id")?,
            resources: resource::resources(message.resources).at("resources")?,
            command: optional(message.command, "command")?,
            executor: optional(message.executor.map(|executor| *executor), "executor")?,
            data: message.data.map(Into::into).unwrap_or_default(),
            labels: message.labels.unwrap_or_default().try_into().at("labels")?,
            kill_policy: super::command::kill_policy(message.kill_policy)?,
            max_completion_time: optional(message.max_completion_time, "max_completion_time")?,
            discovery: optional(message.discovery.map(|discovery| *discovery), "discovery")?,
            limits: resource::limits_from(message.limits).at("limits")?,
            opaque: to_opaque(&rest).at("container")?,
        })
    }
}

/// The checks of a task.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Checks {
    /// Health check. The task is killed if it fails.
    pub health: Option<HealthCheck>,
    /// Check whose result is only reported.
    pub check: Option<CheckInfo>,
}

/// Returns the checks of a task, as specified through the public API.
pub fn checks(task: &types::TaskInfo) -> Checks {
    checks_of(&task.opaque)
}

/// Returns the checks of a task with these opaque fields.
pub fn checks_of(opaque: &types::Opaque) -> Checks {
    let rest: TaskRest = from_opaque(opaque);
    Checks { health: rest.health_check.map(|check| *check), check: rest.check.map(|check| *check) }
}

/// Returns the opaque fields of a task with these checks and this container.
///
/// # Errors
///
/// Fails when the fields are too large.
pub fn describe(
    checks: Checks,
    container: Option<ContainerInfo>,
) -> Result<types::Opaque, FieldError> {
    to_opaque(&TaskRest {
        command: None,
        health_check: checks.health.map(Box::new),
        container: container.map(Box::new),
        check: checks.check.map(Box::new),
    })
}

/// Returns the size of the terminal that a task requests through the public API. `opaque`: opaque
/// fields of the task.
pub fn terminal(opaque: &types::Opaque) -> Option<Window> {
    container_of_task(opaque)?.terminal()
}

/// Returns the container of a task, as specified through the public API.
pub fn container_of_task(opaque: &types::Opaque) -> Option<ContainerInfo> {
    let rest: TaskRest = from_opaque(opaque);
    rest.container.map(|container| *container)
}

/// Converts a task for operators. Always includes the last forwarded update, while [`types::Task`]
/// contains it only until it is acknowledged.
pub fn told(task: &types::Task) -> Task {
    let mut message = Task::from(task);
    let known = task.status_update_state;
    let passed_on = |status: &&types::TaskStatus| {
        status.update_id.is_some() && known.is_none_or(|state| state == status.state)
    };
    if message.status_update_uuid.is_none()
        && let Some(status) = task.statuses.iter().rev().find(passed_on)
    {
        message.status_update_state = Some(status.state.into());
        message.status_update_uuid = status.update_id.as_ref().map(super::update_bytes);
    }
    message
}

impl From<&types::Task> for Task {
    fn from(task: &types::Task) -> Self {
        let rest: TaskRest = from_opaque(&task.opaque);
        let (format, role) = (ResourceFormat::PostRefinement, Some(&task.role));
        Self {
            name: task.name.clone(),
            task_id: (&task.task_id).into(),
            framework_id: (&task.framework_id).into(),
            executor_id: task.executor_id.as_ref().map(Into::into),
            agent_id: (&task.agent_id).into(),
            state: task.state.into(),
            resources: super::resources_for(&task.resources, format, role),
            statuses: task.statuses.iter().map(TaskStatus::from).collect(),
            status_update_state: task.status_update_state.map(Into::into),
            status_update_uuid: task.status_update_id.as_ref().map(super::update_bytes),
            labels: discovery::labels(&task.labels),
            discovery: task.discovery.as_ref().map(|discovery| Box::new(discovery.into())),
            container: rest.container,
            health_check: rest.health_check,
            kill_policy: task.kill_policy.as_ref().map(Into::into),
            user: task.user.clone(),
            limits: resource::limits(&task.limits),
        }
    }
}

impl TryFrom<Task> for types::Task {
    type Error = FieldError;

    /// The role is that of the first resource allocated to a role, or `*`.
    fn try_from(message: Task) -> Result<Self, FieldError> {
        let rest = TaskRest {
            command: None,
            health_check: message.health_check,
            container: message.container,
            check: None,
        };
        let allocations = message.resources.iter();
        let mut roles = allocations.filter_map(|r| r.allocation_info.as_ref()?.role.as_deref());
        let update_id = message.status_update_uuid.as_deref().map(super::update_id);
        Ok(Self {
            role: roles.next().map_or_else(|| Ok(Role::any()), str::parse).at("resources")?,
            task_id: message.task_id.try_into().at("task_id")?,
            framework_id: message.framework_id.try_into().at("framework_id")?,
            agent_id: message.agent_id.try_into().at("agent_id")?,
            executor_id: optional(message.executor_id, "executor_id")?,
            name: message.name,
            resources: resource::resources(message.resources).at("resources")?,
            state: message.state.into(),
            statuses: all(message.statuses, types::TaskStatus::try_from).at("statuses")?,
            first_status_ms: None, // not part of the public record
            uploads: Vec::new(),
            status_update_state: message.status_update_state.map(Into::into),
            status_update_id: update_id.transpose().at("status_update_uuid")?,
            labels: message.labels.unwrap_or_default().try_into().at("labels")?,
            user: message.user,
            kill_policy: super::command::kill_policy(message.kill_policy)?,
            max_completion_time: None, // not part of the public record
            discovery: optional(message.discovery.map(|discovery| *discovery), "discovery")?,
            limits: resource::limits_from(message.limits).at("limits")?,
            opaque: to_opaque(&rest).at("container")?,
        })
    }
}
