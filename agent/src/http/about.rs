//! HTTP endpoints about the agent itself: version, flags and health.

use api::access::{Object, Permission};
use api::authentication::Realm;
use api::authority::{NotAllowed, Requester};
use libproc::http::{Answer, Request, Respond as _, Response, StatusCode};
use libproc::prelude::*;
use mesos_api::agent::call::SetLoggingLevel;
use mesos_api::convert::shown_task;
use mesos_api::verbosity::toggled;
use serde_json::{Value, json};
use small_code::SortedMap;
use types::format_duration;

use super::operator::{log_level, logging_level};
use super::{ApiError, empty, page};
use crate::agent::Agent;

/// Section of the agent on the front page of its node.
pub(super) fn about(agent: &mut Agent, request: Request, ctx: &mut Context<Agent>) -> Answer {
    let client = &agent.client(&request);
    let scheme = match ctx.node().security().is_tls() {
        true => "https",
        false => "http",
    };
    let links = agent.leader.as_ref().zip(agent.info.id.as_ref());
    let links = links.map(|(leader, id)| {
        let console = format!("{scheme}://{}/#/machine/{id}", leader.address());
        json!({"text": "This machine in the console of its master", "href": console})
    });
    let state = match agent.registration.is_registered() {
        true => "An agent, registered with its master.",
        false => "An agent that looks for its master.",
    };
    let tasks = agent.state.frameworks().flat_map(|(_, framework)| {
        let executors = agent.state.executors_of(framework);
        let tasks = executors.flat_map(|executor| executor.tasks.values());
        let tasks = tasks.filter(|task| client.sees_task(&framework.info, task));
        tasks.map(|task| {
            let state = task.state.to_string();
            json!([
                shown_task(client, &framework.info, task).name,
                state.trim_start_matches("TASK_").to_lowercase(),
                framework.info.name,
                task.resources.to_string(),
            ])
        })
    });
    let tasks = json!({
        "title": "Runs here",
        "columns": ["Task", "State", "Framework", "Has"],
        "rows": tasks.collect::<Vec<Value>>(),
        "empty": "Nothing.",
    });
    let used = agent.state.used();
    let used = client.without_hidden(used).unwrap_or_else(|| used.clone());
    let used = json!({
        "title": "Resources",
        "columns": ["All", "Used"],
        "rows": [[agent.info_for(client).resources.to_string(), used.to_string()]],
    });
    let page_of_node = json!({
        "title": format!("Agent {}", agent.info.hostname),
        "state": state,
        "links": links.into_iter().collect::<Vec<Value>>(),
        "tables": [tasks, used],
    });
    page(&request, &page_of_node)
}

pub(super) fn health(_: &mut Agent, _: Request, _: &mut Context<Agent>) -> Answer {
    Response::text("").into()
}

pub(super) fn version(_: &mut Agent, request: Request, _: &mut Context<Agent>) -> Answer {
    page(&request, &json!({"version": mesos_api::VERSION, "tepui_version": api::VERSION}))
}

pub(super) fn flags(agent: &mut Agent, request: Request, _: &mut Context<Agent>) -> Answer {
    match check_flags(&agent.client(&request)) {
        Ok(()) => page(&request, &json!({"flags": agent.flags()})),
        Err(refused) => ApiError::from(refused).into(),
    }
}

/// Checks that a client may see the options of the agent.
pub(super) fn check_flags(client: &Requester) -> Result<(), NotAllowed> {
    client.may(Permission::ViewFlags, &Object::default())
}

/// Returns the log level, or changes it for some time.
pub(super) fn toggle(agent: &mut Agent, request: Request, ctx: &mut Context<Agent>) -> Answer {
    let asked = toggled(request.uri().query().unwrap_or_default());
    let turned = match asked.map_err(ApiError::bad) {
        Ok(None) => return Response::text(format!("{}\n", logging_level())).into(),
        Ok(Some((level, duration))) => {
            let call = SetLoggingLevel { level, duration };
            let change = (Permission::SetLogLevel, log_level(&call));
            let permit = agent.permit_change(&request, change);
            permit.and_then(|permit| agent.set_logging_level(call, permit, ctx))
        }
        Err(refusal) => Err(refusal),
    };
    turned.map_or_else(Response::from, |()| empty(StatusCode::OK)).into()
}

impl Agent {
    /// Returns the options of the agent, by flag name.
    pub(super) fn flags(&self) -> SortedMap<&'static str, String> {
        let options = &self.options;
        let asks = |realm| options.authentication.requires(realm).to_string();
        SortedMap::from([
            ("authenticate_http_executors", self.requires_token.to_string()),
            ("authenticate_http_readonly", asks(Realm::AgentReadOnly)),
            ("authenticate_http_readwrite", asks(Realm::AgentReadWrite)),
            ("attributes", options.attributes.to_string()),
            (
                "executor_registration_timeout",
                format_duration(options.executor_registration_timeout),
            ),
            (
                "executor_shutdown_grace_period",
                format_duration(options.executor_shutdown_grace_period),
            ),
            ("gc_delay", format_duration(options.gc_delay)),
            ("gc_disk_headroom", format!("{}", f64::from(options.gc_disk_headroom_ppm) / 1e6)),
            ("hostname", self.info.hostname.clone()),
            ("master", options.master.upid().address().to_string()),
            ("port", self.info.port.to_string()),
            ("registration_backoff_factor", format_duration(options.registration_backoff_factor)),
            ("resources", self.info.resources.to_string()),
            ("switch_user", options.switch_user.to_string()),
            ("work_dir", options.work_dir.display().to_string()),
        ])
    }
}

/// Converts attributes to JSON: numbers for scalars, and text for others.
pub(super) fn attributes(attributes: &types::Attributes) -> Value {
    let entry = |attribute: &types::Attribute| {
        let value = match &attribute.value {
            types::AttributeValue::Text(text) => json!(text),
            types::AttributeValue::Scalar(amount) => json!(amount.as_f64()),
            types::AttributeValue::Ranges(ranges) => json!(ranges.to_string()),
        };
        (attribute.name.clone(), value)
    };
    Value::Object(attributes.iter().map(entry).collect())
}
