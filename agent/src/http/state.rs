//! The endpoint `/state`: the whole state of the agent in the format of Apache Mesos.
//!
//! Two fields are additions: `registered`, and `used_resources_full`, which should match the state
//! of the master.

use std::collections::VecDeque;

use api::access::Permission;
use api::authority::Requester;
use libproc::http::{Answer, Request};
use libproc::prelude::*;
use mesos_api::Message as _;
use mesos_api::convert::shown_task;
use serde_json::{Map, Value, json};
use types::{AgentCapability, ExecutorInfo, ExecutorKind, FrameworkCapability, FrameworkId};
use types::{FrameworkInfo, Labels, Resources, Role, Task, TaskStatus};

use super::about::{attributes, check_flags};
use super::amounts::{amounts, in_full, reserved_amounts, reserved_in_full, unreserved};
use super::page;
use crate::agent::Agent;
use crate::agent_state::Executor;
use crate::environment::PROCESS;
use crate::history::{Completed, CompletedFramework};

pub(super) fn serve(agent: &mut Agent, request: Request, ctx: &mut Context<Agent>) -> Answer {
    let client = agent.client(&request);
    page(&request, &agent.state(&client, ctx))
}

/// A client, and the framework whose tasks and executors are described.
type Viewed<'a> = (&'a Requester, &'a FrameworkInfo);

impl Agent {
    /// Returns the state as a client may see it. Resources in hidden reservations are shown as unreserved.
    fn state(&self, client: &Requester, ctx: &Context<Self>) -> Value {
        let (total, used) = (&self.info_for(client).resources, self.state.used());
        let used = &client.without_hidden(used).unwrap_or_else(|| used.clone());
        let past = |id: &FrameworkId| {
            let mut past = self.state.history.frameworks();
            past.find(|past| past.framework_id == *id)
        };
        let frameworks = self.state.frameworks().filter_map(|(id, living)| {
            let info = client.visible_framework(&living.info)?;
            let of = (client, &living.info);
            let executors = self.state.executors_of(living);
            let executors = executors.filter(|it| shows(of, &it.info, &it.role()));
            let executors = executors.map(|it| executor(it, of)).collect();
            Some(framework(id, &info, executors, (client, past(id))))
        });
        let completed = self.state.history.frameworks();
        let completed = completed.filter(|past| self.state.framework(&past.framework_id).is_none());
        let completed = completed.filter_map(|past| {
            let info = client.visible_framework(&past.info)?;
            let of = (client, Some(past));
            Some(framework(&past.framework_id, &info, Vec::new(), of))
        });
        let mut page = json!({
            "version": mesos_api::VERSION,
            "tepui_version": api::VERSION,
            "start_time": self.started_ms as f64 / 1_000.0,
            "id": self.info.id.as_ref().map_or("", |id| id.as_str()),
            "pid": format!("{PROCESS}@{}", ctx.upid().address()),
            "hostname": self.info.hostname,
            "capabilities": capabilities(),
            "resources": amounts(total.iter()),
            "reserved_resources": reserved_amounts(total),
            "unreserved_resources": amounts(unreserved(total)),
            "reserved_resources_full": reserved_in_full(total),
            "unreserved_resources_full": in_full(unreserved(total)),
            "reserved_resources_allocated": reserved_amounts(used),
            "unreserved_resources_allocated": amounts(unreserved(used)),
            "resource_providers": [],
            "attributes": attributes(&self.info.attributes),
            "master_hostname": self.leader.as_ref().map(|leader| leader.address().ip()),
            "frameworks": frameworks.collect::<Vec<_>>(),
            "completed_frameworks": completed.collect::<Vec<_>>(),
            "registered": self.registration.is_registered(),
            "used_resources_full": used.to_json(),
        });
        if check_flags(client).is_ok() {
            page["flags"] = json!(self.flags());
        }
        page
    }
}

/// Returns the capabilities of this version of the agent.
fn capabilities() -> Vec<String> {
    let names = [
        AgentCapability::MultiRole,
        AgentCapability::HierarchicalRole,
        AgentCapability::ReservationRefinement,
    ];
    let name = |capability| {
        let kind = mesos_api::AgentCapability::from(capability).kind;
        kind.map_or("UNKNOWN", |kind| kind.as_str()).to_owned()
    };
    names.into_iter().map(name).collect()
}

/// Returns whether a client may see an executor.
fn shows((client, framework): Viewed<'_>, info: &ExecutorInfo, role: &Role) -> bool {
    client.sees_executor(Permission::ViewExecutors, framework, (info, role))
}

fn framework(
    id: &FrameworkId,
    info: &FrameworkInfo,
    executors: Vec<Value>,
    (client, past): (&Requester, Option<&CompletedFramework>),
) -> Value {
    let ended = past.into_iter().flat_map(|past| {
        let of = (client, &past.info);
        let executors = past.executors.iter();
        let executors = executors.filter(move |it| shows(of, &it.info, &it.role()));
        executors.map(move |it| completed(it, of))
    });
    let mut page = json!({
        "id": id,
        "name": info.name,
        "user": info.user.as_deref().unwrap_or_default(),
        "failover_timeout": info.failover_timeout.as_secs_f64(),
        "checkpoint": info.checkpoint,
        "hostname": info.hostname.as_deref().unwrap_or_default(),
        "executors": executors,
        "completed_executors": ended.collect::<Vec<_>>(),
    });
    if let Some(principal) = &info.principal {
        page["principal"] = json!(principal);
    }
    match info.has(FrameworkCapability::MultiRole) {
        true => page["roles"] = json!(info.roles),
        false => page["role"] = json!(info.roles.first().map_or("*", Role::as_str)),
    }
    page
}

fn executor(executor: &Executor, of: Viewed<'_>) -> Value {
    let waits = |task: &&Task| {
        let mut queued = executor.queued.iter();
        queued.any(|(_, batch)| batch.has(&task.task_id))
    };
    let seen = executor.tasks.values().map(Box::as_ref);
    let seen = seen.filter(|task| of.0.sees_task(of.1, task));
    let (queued, launched): (Vec<_>, Vec<_>) = seen.partition(waits);
    let mut used = executor.info.resources.clone();
    let living = executor.tasks.values();
    for task in living.filter(|task| !task.state.is_terminal()) {
        used += &task.resources;
    }
    let mut page = describe(&executor.info, &used, &executor.role());
    page["container"] = json!(executor.container_id);
    page["directory"] = json!(executor.sandbox);
    page["tasks"] = launched.into_iter().map(|it| task(it, of)).collect();
    page["queued_tasks"] = queued.into_iter().map(|it| task(it, of)).collect();
    page["completed_tasks"] = tasks(&executor.ended, of);
    page
}

/// Describes the tasks that a client may see.
fn tasks(tasks: &VecDeque<Task>, (client, framework): Viewed<'_>) -> Value {
    let seen = tasks.iter().filter(|it| client.sees_task(framework, it));
    seen.map(|it| task(it, (client, framework))).collect()
}

fn completed(executor: &Completed, of: Viewed<'_>) -> Value {
    let info = &executor.info;
    let mut page = describe(info, &info.resources, &executor.role());
    page["container"] = json!(executor.container_id);
    page["directory"] = json!(executor.sandbox);
    page["tasks"] = json!([]);
    page["queued_tasks"] = json!([]);
    page["completed_tasks"] = tasks(&executor.tasks, of);
    page
}

fn describe(info: &ExecutorInfo, used: &Resources, role: &Role) -> Value {
    let mut page = json!({
        "id": info.executor_id,
        "name": info.name,
        "source": info.source,
        "resources": amounts(used.iter()),
        "role": role,
    });
    match info.kind {
        ExecutorKind::Command => {}
        ExecutorKind::Default => page["type"] = json!("DEFAULT"),
        ExecutorKind::Custom => page["type"] = json!("CUSTOM"),
    }
    add_labels(&mut page, &info.labels);
    page
}

fn task(task: &Task, (client, framework): Viewed<'_>) -> Value {
    let task = &*shown_task(client, framework, task);
    let public = mesos_api::Task::from(task);
    let executor_id = task.executor_id.as_ref();
    let mut page = json!({
        "id": task.task_id,
        "name": task.name,
        "framework_id": task.framework_id,
        "executor_id": executor_id.map_or("", |id| id.as_str()),
        "slave_id": task.agent_id,
        "state": task.state.to_string(),
        "resources": amounts(task.resources.iter()),
        "role": task.role,
        "statuses": task.statuses.iter().map(status).collect::<Vec<_>>(),
    });
    add_labels(&mut page, &task.labels);
    if let Some(discovery) = &public.discovery {
        page["discovery"] = discovery.to_value();
    }
    if let Some(container) = &public.container {
        page["container"] = container.to_value();
    }
    page
}

fn status(status: &TaskStatus) -> Value {
    let public = mesos_api::TaskStatus::from(status);
    let mut page = Map::from_iter([
        ("state".to_owned(), json!(status.state.to_string())),
        ("timestamp".to_owned(), json!(public.timestamp)),
    ]);
    if let Some(healthy) = status.healthy {
        page.insert("healthy".to_owned(), json!(healthy));
    }
    if let Some(mut container) = public.container_status {
        container.executor_pid = None;
        page.insert("container_status".to_owned(), container.to_value());
    }
    let mut page = Value::Object(page);
    add_labels(&mut page, &status.labels);
    page
}

fn add_labels(page: &mut Value, labels: &Labels) {
    if !labels.is_empty() {
        let label = |label: &types::Label| match &label.value {
            Some(value) => json!({"key": label.key, "value": value}),
            None => json!({"key": label.key}),
        };
        page["labels"] = labels.iter().map(label).collect();
    }
}
