//! Marathon's HTTP API.
//!
//! | path | content |
//! | --- | --- |
//! | `/ping`, `/v2/info`, `/v2/leader` | the scheduler itself |
//! | `/v2/apps`, `/v2/apps/ID` | apps |
//! | `/v2/apps/ID/restart`, `/tasks`, `/versions` | actions on an app, and its parts |
//! | `/v2/groups`, `/v2/groups/ID` | groups, with the apps in them |
//! | `/v2/tasks`, `/v2/tasks/delete` | instances |
//! | `/v2/deployments`, `/v2/queue` | deployments in progress, and apps that wait for resources |
//! | `/v2/agents/ID/stranded` | apps that only this agent can run. Marathon does not have this |
//! | `/v2/events` | a stream of events |
//! | `/v2/pods`, `/v2/plugins` | always empty |

mod accept;
mod answer;
mod apps;
mod events;
mod groups;
mod query;
mod running;
mod tasks;

use libproc::http::{Method, Respond as _, Response, StatusCode, header};
use sdk::server::{Asked, FrameworkHandle, Page, Refusal};
use serde_json::json;

use crate::scheduler::ServiceScheduler;
use answer::ok;

pub(crate) use events::news;

/// Version of Marathon whose API is implemented.
const VERSION: &str = "1.10.0";

/// Handles a request.
pub(crate) async fn route(handle: &FrameworkHandle<ServiceScheduler>, asked: Asked) -> Page {
    let (method, parts) = (&asked.method, asked.parts());
    let can_rehearse = parts.get(1) == Some(&"groups") && method != Method::DELETE;
    if asked.query.is_set("dryRun") && method != Method::GET && !can_rehearse {
        let text = "nothing was changed: dryRun is only supported for POST and PUT of /v2/groups";
        return Err(Refusal::bad(text));
    }
    if [Method::POST, Method::PUT, Method::PATCH].contains(method) {
        handle.update_role_rules().await;
    }
    match parts.as_slice() {
        ["ping", ..] if accept::prefers_json(&asked.headers) => Ok(ok(&json!("pong"))),
        ["ping", ..] => Ok(Response::text("pong")),
        // Marathon's path for the metrics. The location is relative, so that it also works through the master.
        ["metrics", "prometheus"] => {
            let mut response = Response::error(StatusCode::TEMPORARY_REDIRECT, "");
            response
                .headers_mut()
                .insert(header::LOCATION, header::HeaderValue::from_static("../metrics"));
            Ok(response)
        }
        ["v2", "apps", path @ ..] => apps::route(handle, &asked, path).await,
        ["v2", "groups", path @ ..] => groups::route(handle, &asked, path).await,
        ["v2", "tasks", path @ ..] => tasks::route(handle, &asked, path).await,
        ["v2", "deployments", path @ ..] => running::deployments(handle, &asked, path).await,
        ["v2", "queue", path @ ..] => running::queue(handle, &asked, path).await,
        ["v2", "agents", agent, "stranded"] if method == Method::GET => {
            running::stranded(handle, agent).await
        }
        ["v2", "events"] if method == Method::GET => Ok(events::listen(handle, &asked)),
        // Pods and plugins are not supported. Clients ask for them to find out.
        ["v2", "pods"] | ["v2", "pods", "::status"] if method == Method::GET => Ok(ok(&json!([]))),
        ["v2", "pods"] if method == Method::POST => Err(Refusal::new(
            StatusCode::UNPROCESSABLE_ENTITY,
            "pods are not supported: define their containers as apps",
        )),
        ["v2", "plugins"] if method == Method::GET => Ok(ok(&json!({"plugins": []}))),
        ["v2", "info", ..] => info(handle).await,
        ["v2", "leader", ..] => match *method {
            Method::GET => Ok(ok(&json!({"leader": handle.address()}))),
            _ => Err(Refusal::new(
                StatusCode::FORBIDDEN,
                "not supported: end this scheduler with SIGTERM, and another one with the same state takes over",
            )),
        },
        ["v2", "eventSubscriptions", ..] => match *method {
            Method::GET => Ok(ok(&json!({"callbackUrls": []}))),
            _ => Err(Refusal::new(
                StatusCode::NOT_IMPLEMENTED,
                "callbacks are not supported: read the stream of /v2/events",
            )),
        },
        _ => Err(asked.not_found()),
    }
}

async fn info(handle: &FrameworkHandle<ServiceScheduler>) -> Page {
    let asked = |scheduler: &mut ServiceScheduler, _: &mut sdk::Calls| {
        let id = scheduler.framework_id().map(|id| id.as_str().to_owned());
        (id, scheduler.role().as_str().to_owned())
    };
    let (framework_id, role) = handle.ask(asked).await?;
    let leader = handle.address();
    let (host, port) = leader.rsplit_once(':').unwrap_or((&leader, ""));
    Ok(ok(&json!({
        "name": "marathon",
        "version": VERSION,
        "buildref": concat!("tepui ", env!("CARGO_PKG_VERSION")),
        "elected": true,
        "leader": leader,
        "frameworkId": framework_id,
        "marathon_config": {
            "checkpoint": true, "features": [], "hostname": host, "mesos_role": role,
        },
        "zookeeper_config": {},
        "http_config": {"http_port": port.parse::<u16>().ok(), "https_port": 0},
    })))
}
