//! The console: the master's web page. Its files are embedded in the program.
//!
//! | path | content |
//! | --- | --- |
//! | `console/events` | SUBSCRIBE events, and the [`facts`] that they do not have |
//! | `console/ended` | [ended tasks](ended) of a framework or an agent, which the first event lacks |
//! | `console/overview` | the sums over a large cluster, and [what needs attention](overview) |
//! | `console/tasks`, `console/machines` | [other parts](found) of a large cluster |
//! | `console/changes` | the [history](changes) of the cluster |
//! | `console/course` | use of the cluster during the last [day](usage_history) |
//! | `console/masters`, `console/survey` | all [masters], and the state of their logs |
//! | `console/rights` | what the client [may do](super::rights) |
//! | `console/kill` | kills a task |
//! | `console/mute` | hides an alert for [a time](mute) |
//! | `console/terminal` | a [shell](super::terminal) in the container of a task |

mod changes;
mod ended;
mod facts;
mod files;
mod found;
mod masters;
mod mute;
mod overview;
mod texts;
pub(crate) mod usage_history;

use api::authentication::Realm;
use libproc::http::{Request, Respond as _, Response, Routes, StatusCode};
use libproc::prelude::Context;
use mesos_api::target::parameter;
use types::{FrameworkId, TaskId};

use super::api_error::ApiError;
use crate::audit::Action;
use crate::from_scheduler::KilledBy;
use crate::process::MasterProcess;

pub(crate) use facts::Pages;
pub(super) use files::{is_public, page};

/// Adds the routes for the data of the console. Its files are served for paths without a route.
pub(super) fn routes(routes: &mut Routes<MasterProcess>) {
    routes.get("console/events", facts::events);
    routes.get("console/facts", facts::facts);
    routes.get("console/ended", ended::serve);
    routes.get("console/overview", overview::serve);
    routes.get("console/tasks", found::tasks);
    routes.get("console/machines", found::machines);
    routes.get("console/changes", changes::serve);
    routes.get("console/course", usage_history::serve);
    routes.get("console/masters", masters::serve);
    routes.get("console/survey", masters::survey);
    routes.get("console/rights", super::rights::serve);
    routes.get("console/terminal", super::terminal::serve);
    routes.post("console/kill", kill);
    routes.post("console/mute", mute::serve);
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
        master.kill(
            &framework,
            task,
            None,
            None,
            KilledBy::Operator(Box::new(change)),
            ctx,
        );
        Ok(Response::text(""))
    });
    master.debug_check_invariants();
    killed.unwrap_or_else(Response::from)
}
