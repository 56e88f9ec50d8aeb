//! The HTTP endpoints of the master: the API of Apache Mesos, and the console.
//!
//! | file | contents |
//! | --- | --- |
//! | [`accept`] | the call ACCEPT |
//! | [`scheduler`] | other calls of schedulers |
//! | [`operator`] | calls of operators |
//! | [`holdings`] | reservations and volumes |
//! | [`machines`] | maintenance of machines |
//! | [`messages`] | messages of clients that are not nodes |
//! | [`quota`] | quotas |
//! | [`reads`] | calls of operators with long answers |
//! | [`rights`] | permissions of a client |
//! | [`views`] | conversion of agents and frameworks for operators |
//! | [`watching`] | event streams of operators |
//! | [`page`] | long pages, written part by part |
//! | [`stream`] | event streams of schedulers |
//! | [`sink`] | event streams in general, and their limits |
//! | [`console`] | the console |
//! | [`constraints`] | offer constraints |
//! | [`explain`] | why tasks wait |
//! | [`problems`] | what is out of order |
//! | [`proxy`] | proxy to agents, schedulers and deployed programs |
//! | [`cluster_metrics`] | metrics of the cluster for Prometheus |
//! | [`secrets`] | secrets |
//! | [`snapshot`] | encrypted snapshots, for backups |
//! | [`targets`] | processes that have metrics |
//! | [`terminal`] | shells in the containers of tasks |
//! | [`web_socket`] | WebSockets in general, and their limit |
//! | [`v0`] | endpoints from before the v1 API |
//! | [`api_error`] | error responses |
//! | [`files`] | files, such as the log |
//! | [`openapi`] | declarations of the endpoints that Apache Mesos does not have |
//! | [`gate`] | authentication |

mod accept;
mod api_error;
mod cluster_metrics;
mod console;
mod constraints;
mod explain;
mod files;
pub(crate) mod gate;
mod holdings;
mod machines;
mod messages;
mod openapi;
mod operator;
mod page;
mod problems;
mod proxy;
mod quota;
mod reads;
mod rights;
mod scheduler;
mod secrets;
mod sink;
mod snapshot;
mod stream;
mod targets;
mod terminal;
pub(crate) mod v0;
pub(in crate::http) mod views;
mod watching;
mod web_socket;

use api::authentication::Realm;
use libproc::prelude::*;

pub(crate) use console::Pages;
pub(crate) use console::usage_history::UsageHistory;
pub use openapi::openapi;
pub(crate) use page::PageWriter;
pub(crate) use snapshot::SnapshotDownloads;
pub(crate) use stream::Streams;
pub(crate) use watching::Watchers;

use crate::monitoring::pages;
use crate::process::MasterProcess;
use openapi::Endpoints;

/// Adds all routes of the master.
pub(crate) fn routes(routes: &mut Routes<MasterProcess>) {
    routes.any("api/v1", operator::serve);
    routes.any("api/v1/scheduler", scheduler::serve);
    v0::routes(routes);
    files::routes(routes);
    extensions(&mut Endpoints::new(Some(routes)));
    routes.any("", |master, request, ctx| {
        if let Some(page) = console::page(master, &request, ctx.node().security()) {
            return page;
        }
        master.gated(request, Realm::MasterReadOnly, |_, request| {
            http::Response::from(v0::not_found(&request))
        })
    });
}

/// Declares the endpoints that Apache Mesos does not have.
fn extensions(api: &mut Endpoints<'_>) {
    api.tag("Cluster");
    api.get("/problems", problems::serve, "What is out of order, as in `tepui status`")
        .json("ProblemList");
    api.get("/explain", explain::serve, "Why tasks wait. Without parameters: all that wait")
        .text("name", "Name of a request such as `job 42`, of a framework, or of a task")
        .text("framework_id", "Only this framework")
        .text("task_id", "Only this task")
        .json("ExplanationList")
        .error(400, "An id is invalid")
        .error(404, "Nothing has this name or id");
    api.get(
        "/metrics/targets",
        targets::serve,
        "All masters, agents and schedulers, for the service discovery of Prometheus",
    )
    .text(
        "through",
        "`master`: the leading master forwards all metrics, for a client with an access token",
    )
    .json("TargetList")
    .error(400, "`through` has another value");
    api.get(
        "/master/metrics",
        counters,
        "Numbers of agents, frameworks, offers and tasks, and counters",
    )
    .json("Counters");
    api.get(
        "/snapshot",
        snapshot::serve,
        "A snapshot of the cluster, encrypted under the key for secrets, for `tepui snapshot save`",
    )
    .text("uploads", "`false`: leaves out the content of uploads")
    .returns(snapshot::MEDIA_TYPE)
    .error(400, "`uploads` has another value")
    .error(409, "The master has no key for secrets, or does not store its registry")
    .error(503, "The master is busy: try again");
    api.tag("Secrets");
    secrets::endpoints(api);
    api.tag("Node");
    openapi::endpoints(api);
    api.tag("Forwarding");
    api.post(
        "/messages/{name}",
        messages::serve,
        "Sends a message to the master, and returns its reply",
    )
    .needs("name", "Name of the message, such as `GetMaster`")
    .takes_bytes()
    .returns(http::MESSAGE)
    .error(400, "The message cannot be decoded")
    .error(404, "Clients cannot send this message");
    proxy::endpoints(api);
    proxy::programs::endpoints(api);
    api.tag("Console");
    console::endpoints(api);
}

fn counters(
    master: &mut MasterProcess,
    request: http::Request,
    ctx: &mut Context<MasterProcess>,
) -> http::Response {
    master.gated(request, Realm::MasterReadOnly, |master, request| {
        match gate::check_page(&master.client(&request), "/metrics/snapshot") {
            Ok(()) => pages::metrics(master, request, ctx),
            Err(refused) => refused.into(),
        }
    })
}
