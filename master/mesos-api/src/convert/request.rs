//! Requests for resources.

use types::{Constraint, FrameworkId, TaskRequest};

use super::{At, FieldError, all, optional, resource};
use crate::{AgentId, Request};
use api::master::SetRequests;

impl From<&TaskRequest> for Request {
    fn from(tasks: &TaskRequest) -> Self {
        let format = super::ResourceFormat::PostRefinement;
        Self {
            agent_id: None,
            resources: super::resources_for(&tasks.need, format, None),
            name: Some(tasks.name.clone()),
            role: Some(tasks.role.to_string()),
            count: Some(tasks.count),
            ports: (tasks.ports > 0).then_some(tasks.ports),
            constraints: tasks.constraints.iter().map(ToString::to_string).collect(),
            spread: tasks.spread.then_some(true),
            gang: tasks.gang.then_some(true),
            waits_for: tasks.waits_for.clone(),
            priority: (!tasks.priority.is_normal()).then(|| tasks.priority.as_str().to_owned()),
            max_completion_time: tasks.time_limit.map(Into::into),
            account: tasks.account.clone(),
        }
    }
}

/// Converts the requests of a framework. Returns `None` if none has a count: they have no effect, as in Apache Mesos.
/// An empty list means that the framework needs nothing.
pub(super) fn requests(
    framework_id: FrameworkId,
    messages: &[Request],
) -> Result<Option<SetRequests>, FieldError> {
    let counted = messages.iter().filter(|message| message.count.is_some());
    let counted: Vec<Request> = counted.cloned().collect();
    if counted.is_empty() && !messages.is_empty() {
        return Ok(None);
    }
    let requests = all(counted.into_iter().enumerate().collect(), request);
    let requests = requests.at("request.requests")?;
    Ok(Some(SetRequests { framework_id, requests }))
}

fn request((index, message): (usize, Request)) -> Result<TaskRequest, FieldError> {
    let on_agent = |AgentId { value }| Constraint::new("@agent", "IS", Some(&value));
    let constraints = message.constraints.iter().map(|text| text.parse());
    let constraints = constraints.chain(message.agent_id.map(on_agent));
    let constraints = constraints.collect::<Result<Vec<Constraint>, _>>();
    let need = resource::resources(message.resources).at("resources")?;
    let name = message.name.unwrap_or_else(|| format!("request {}", index + 1));
    let role = message.role.map(types::Role::new).transpose();
    let priority = message.priority.map(|text| text.parse::<types::Priority>());
    let priority = priority.transpose().at("priority")?;
    let request = TaskRequest {
        role: role.at("role")?.unwrap_or_default(),
        ports: message.ports.unwrap_or(0),
        constraints: constraints
            .map_err(|error| FieldError::new("constraints", error.to_string()))?,
        priority: priority.unwrap_or_default(),
        time_limit: optional(message.max_completion_time, "max_completion_time")?,
        spread: message.spread.unwrap_or(false),
        gang: message.gang.unwrap_or(false),
        waits_for: message.waits_for,
        account: message.account,
        ..TaskRequest::new(name, need, message.count.unwrap_or(0))
    };
    let checked = request.validate();
    checked.map_err(|error| FieldError::new("", error.to_string()))?;
    Ok(request)
}
