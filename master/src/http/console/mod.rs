//! The console: the master's web page. Its files are embedded in the program.

mod changes;
mod ended;
mod facts;
mod files;
mod found;
mod masters;
mod mute;
mod overview;
mod run;
mod texts;
pub(crate) mod usage_history;

use api::authentication::Realm;
use libproc::http::{Request, Respond as _, Response, StatusCode};
use libproc::prelude::Context;
use mesos_api::target::parameter;
use types::{FrameworkId, TaskId};

use super::api_error::ApiError;
use super::openapi::Endpoints;
use crate::audit::Action;
use crate::process::MasterProcess;
use crate::schedulers::from_scheduler::KilledBy;

pub(crate) use facts::Pages;
pub(super) use files::{is_public, page};

/// Declares the endpoints for the data of the console. Its files are served for paths without a route.
pub(super) fn endpoints(api: &mut Endpoints<'_>) {
    const DATA: &str = "ConsoleData";
    const WHOLE: &str = "Number of tasks up to which the whole cluster is sent";
    const FRAMEWORK: &str = "Id of the framework";
    const AGENT: &str = "Id of the agent";
    const TASK: &str = "Id of the task";
    api.get(
        "/console/events",
        facts::events,
        "A stream of the events of SUBSCRIBE and of facts, in RecordIO",
    )
    .number("tasks", WHOLE)
    .returns("application/json");
    api.get("/console/facts", facts::facts, "The facts that the events of SUBSCRIBE lack")
        .json(DATA);
    api.get("/console/ended", ended::serve, "Ended tasks of a framework or an agent")
        .text("framework", FRAMEWORK)
        .text("agent", AGENT)
        .json(DATA);
    api.get(
        "/console/overview",
        overview::serve,
        "The sums over a large cluster, and what needs attention",
    )
    .number("tasks", WHOLE)
    .json(DATA);
    api.get("/console/tasks", found::tasks, "Tasks that match all parameters, and their agents")
        .text("framework", FRAMEWORK)
        .text("agent", AGENT)
        .text("text", "Text to search for")
        .json(DATA);
    api.get("/console/machines", found::machines, "Machines, by name")
        .text("text", "Text to search for")
        .text("order", "`fullest`: the most used ones first")
        .json(DATA);
    api.get("/console/changes", changes::serve, "The history of the cluster, oldest change first")
        .number("after", "Only changes after the one with this number")
        .json(DATA);
    api.get("/console/course", usage_history::serve, "Use of the cluster during the last day")
        .json(DATA);
    api.get("/console/masters", masters::serve, "All masters, and the state of their logs")
        .json(DATA);
    api.get("/console/survey", masters::survey, "The state of all masters, as in `/problems`")
        .json(DATA);
    api.get("/console/run", run::serve, "The hosts of a run of spawned actors")
        .needs("framework", "Id of its framework")
        .text("from", "Return its actors instead, beginning with this number")
        .json(DATA)
        .error(400, "A parameter is missing or invalid")
        .error(404, "The roles of the client have no such run")
        .error(502, "The run does not answer");
    api.get("/console/rights", super::rights::serve, "What the client may do").json(DATA);
    api.get(
        "/console/terminal",
        super::terminal::serve,
        "A shell in the container of a task, with the subprotocol `tepui.terminal`",
    )
    .needs("framework", FRAMEWORK)
    .needs("task", TASK)
    .number("columns", "Width of the terminal")
    .number("rows", "Height of the terminal")
    .web_socket()
    .error(404, "No running task has this id");
    api.post("/console/kill", kill, "Kills a task")
        .needs("framework", FRAMEWORK)
        .needs("task", TASK)
        .returns("text/plain")
        .error(404, "The task is unknown");
    api.post("/console/mute", mute::serve, "Hides an alert from all consoles")
        .needs("alert", "The `key` of a problem")
        .needs("name", "Name of the alert in the history")
        .number(
            "minutes",
            "Duration, at most 31 days. 0 shows it again (default: until the work succeeds)",
        )
        .returns("text/plain")
        .error(400, "A parameter is invalid");
}

/// `POST /console/kill?framework=ID&task=ID`
fn kill(
    master: &mut MasterProcess,
    request: Request,
    ctx: &mut Context<MasterProcess>,
) -> Response {
    let admitted = master.admit_client(&request, Realm::MasterReadWrite);
    let killed = admitted.and_then(|_| {
        let query = request.uri().query().unwrap_or_default();
        let said = |name: &str| parameter(query, name).unwrap_or_default().into_owned();
        let missing = || ApiError::new(StatusCode::NOT_FOUND, "Unknown task.\n");
        let framework = FrameworkId::new(said("framework")).map_err(|_| missing())?;
        let task = TaskId::new(said("task")).map_err(|_| missing())?;
        let known = master.cluster.framework(&framework);
        known
            .filter(|known| known.may_run(&task))
            .filter(|known| master.shows_task(&master.client(&request), &known.id, &task))
            .ok_or_else(missing)?;
        let change = Action::KillTask(framework.clone(), task.clone());
        let change = master.change(&request, change)?;
        master.kill(&framework, task, None, None, KilledBy::Operator(Box::new(change)), ctx);
        Ok(Response::text(""))
    });
    master.debug_check_invariants();
    killed.unwrap_or_else(Response::from)
}
