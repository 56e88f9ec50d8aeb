//! Endpoints from before the v1 API that show the state of the cluster.

use std::collections::{HashMap, HashSet};

use api::access::{Object, Permission};
use libproc::http::Request;
use libproc::prelude::Context;
use mesos_api::AgentInfo;
use serde::Serialize;
use small_code::{SortedMap, SortedSet};
use types::{AgentId, FrameworkId};

use super::agent::{AgentDetails, AgentView};
use super::flat::seconds;
use super::framework::{FrameworkSummary, FrameworkView};
use super::metrics::{PATIENCE, Wanted};
use super::roles::Roles;
use super::task::{Counts, rendered};
use super::{argument, count, json, page};
use crate::cluster::{Form, Framework, TaskEntry};
use crate::http::api_error::{ApiError, ApiResult};
use crate::http::gate::check_page;
use crate::http::page::{LOOK, Page};
use crate::operators::snapshot::Snapshot;
use crate::process::MasterProcess;

type Ctx = Context<MasterProcess>;

/// Default number of tasks on `/tasks`.
const TASKS: usize = 100;

/// First fields of `/state`.
#[derive(Serialize)]
struct State<'a> {
    version: &'static str,
    tepui_version: &'static str,
    start_time: f64,
    elected_time: f64,
    id: &'a str,
    pid: String,
    hostname: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster: Option<&'a str>,
    capabilities: [&'static str; 3],
    activated_slaves: f64,
    deactivated_slaves: f64,
    unreachable_slaves: f64,
    leader: String,
    leader_info: Leader<'a>,
    flags: SortedMap<&'static str, String>,
}

#[derive(Serialize)]
struct Leader<'a> {
    id: &'a str,
    pid: String,
    port: u16,
    hostname: &'a str,
}

/// Value of lists that are always empty here.
const NONE: [(); 0] = [];

/// `GET /state`
pub(super) fn state(master: &MasterProcess, request: &Request, _: &Ctx) -> ApiResult {
    let may_see = client_sees_flags(master, request).is_ok();
    let flags = if may_see { master.flags() } else { SortedMap::new() };
    page(master, request, |snapshot, page| write_state(snapshot, flags, page))
}

async fn write_state(
    snapshot: Snapshot,
    flags: SortedMap<&'static str, String>,
    mut page: Page,
) -> Page {
    let (cluster, info) = (&snapshot.cluster, &snapshot.info);
    let pid = format!("{}@{}", api::MASTER, info.address);
    let port = info.address.rsplit(':').next();
    let active = cluster.active_agents().count();
    page.object(&State {
        version: mesos_api::VERSION,
        tepui_version: api::VERSION,
        start_time: seconds(snapshot.started_ms),
        elected_time: seconds(snapshot.started_ms),
        id: &info.id,
        pid: pid.clone(),
        hostname: &info.hostname,
        cluster: snapshot.cluster_name.as_deref(),
        capabilities: ["AGENT_UPDATE", "AGENT_DRAINING", "QUOTA_V2"],
        activated_slaves: active as f64,
        deactivated_slaves: (cluster.agents().count() - active) as f64,
        unreachable_slaves: cluster.unreachable_agents().count() as f64,
        leader: pid.clone(),
        leader_info: Leader {
            id: &info.id,
            pid,
            port: port.and_then(|port| port.parse().ok()).unwrap_or(0),
            hostname: &info.hostname,
        },
        flags,
    });
    page.list("slaves");
    for agent in cluster.agents() {
        if cluster.deactivation(&agent.id).is_some() {
            page.item(&AgentView::new(agent, cluster));
        } else {
            page.raw_item(agent.rendered(Form::Page, || {
                let view = AgentView::new(agent, cluster);
                serde_json::to_vec(&view).expect("an agent has text keys only")
            }));
        }
        page.pause().await;
    }
    page.end(']');
    write_recovered(&snapshot, &mut page);
    write_frameworks(&snapshot, |_| true, &mut page).await;
    page.field("orphan_tasks", &NONE);
    page.field("unregistered_frameworks", &NONE);
    page.end('}');
    page
}

/// Writes the agents of an earlier master that have not reregistered yet.
fn write_recovered(snapshot: &Snapshot, page: &mut Page) {
    page.list("recovered_slaves");
    for record in snapshot.recovered.values() {
        page.item(&AgentInfo::from(&record.info));
    }
    page.end(']');
}

/// Writes the selected frameworks, and those that have ended.
async fn write_frameworks(
    snapshot: &Snapshot,
    asked: impl Fn(&Framework) -> bool,
    page: &mut Page,
) {
    let cluster = &snapshot.cluster;
    page.list("frameworks");
    for framework in cluster.frameworks().filter(|framework| asked(framework)) {
        write_framework(framework, snapshot, page).await;
    }
    page.end(']');
    page.list("completed_frameworks");
    for framework in cluster.completed_frameworks().filter(|ended| asked(ended)) {
        write_framework(framework, snapshot, page).await;
    }
    page.end(']');
}

async fn write_framework(framework: &Framework, snapshot: &Snapshot, page: &mut Page) {
    page.work(LOOK * framework.tasks().len()).await;
    page.object(&FrameworkView::new(framework, &snapshot.cluster));
    page.list("tasks");
    write_tasks(framework.tasks(), page).await;
    page.list("unreachable_tasks");
    write_tasks(framework.unreachable_tasks(), page).await;
    page.list("completed_tasks");
    write_tasks(framework.completed_tasks(), page).await;
    page.end('}');
    page.pause().await;
}

/// Writes the items of a list of tasks, and its end.
async fn write_tasks<'a>(tasks: impl Iterator<Item = &'a TaskEntry>, page: &mut Page) {
    for entry in tasks {
        page.raw_item(rendered(entry));
        page.pause().await;
    }
    page.end(']');
}

#[derive(Serialize)]
struct Summary<'a> {
    hostname: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster: Option<&'a str>,
}

#[derive(Serialize)]
struct AgentCounted<'a> {
    #[serde(flatten)]
    agent: AgentView<'a>,
    #[serde(flatten)]
    tasks: Counts,
    framework_ids: SortedSet<&'a FrameworkId>,
}

#[derive(Serialize)]
struct FrameworkCounted<'a> {
    #[serde(flatten)]
    framework: FrameworkSummary<'a>,
    #[serde(flatten)]
    tasks: Counts,
    slave_ids: SortedSet<&'a AgentId>,
}

/// `GET /state-summary`
pub(super) fn summary(master: &MasterProcess, request: &Request, _: &Ctx) -> ApiResult {
    page(master, request, write_summary)
}

async fn write_summary(snapshot: Snapshot, mut page: Page) -> Page {
    let cluster = &snapshot.cluster;
    page.object(&Summary {
        hostname: &snapshot.info.hostname,
        cluster: snapshot.cluster_name.as_deref(),
    });
    let mut on: HashMap<&AgentId, (Counts, SortedSet<&FrameworkId>)> = HashMap::new();
    page.list("frameworks");
    for framework in cluster.frameworks() {
        let (mut tasks, mut slave_ids) = (Counts::default(), HashSet::new());
        for entry in all_tasks(framework) {
            let (counts, framework_ids) = on.entry(&entry.task.agent_id).or_default();
            counts.add(entry.task.state);
            framework_ids.insert(&framework.id);
            tasks.add(entry.task.state);
            slave_ids.insert(&entry.task.agent_id);
            page.work(LOOK).await;
        }
        page.item(&FrameworkCounted {
            framework: FrameworkSummary::new(framework, cluster),
            tasks,
            slave_ids: slave_ids.into_iter().collect(),
        });
        page.pause().await;
    }
    page.end(']');
    page.list("slaves");
    for agent in cluster.agents() {
        let (tasks, framework_ids) = on.remove(&agent.id).unwrap_or_default();
        page.item(&AgentCounted { agent: AgentView::new(agent, cluster), tasks, framework_ids });
        page.pause().await;
    }
    page.end(']');
    page.end('}');
    page
}

fn all_tasks(framework: &Framework) -> impl Iterator<Item = &TaskEntry> {
    framework.tasks().chain(framework.unreachable_tasks()).chain(framework.completed_tasks())
}

/// `GET /slaves`, with an optional `slave_id`
pub(super) fn slaves(master: &MasterProcess, request: &Request, _: &Ctx) -> ApiResult {
    let asked = argument(request, "slave_id").map(String::from);
    page(master, request, |snapshot, mut page| async move {
        page.raw(b"{");
        page.list("slaves");
        let agents = snapshot.cluster.agents();
        let asked =
            agents.filter(|agent| asked.as_deref().is_none_or(|id| agent.id.as_str() == id));
        for agent in asked {
            page.work(LOOK * agent.tasks().len()).await;
            page.item(&AgentDetails::new(agent, &snapshot.cluster));
            page.pause().await;
        }
        page.end(']');
        write_recovered(&snapshot, &mut page);
        page.end('}');
        page
    })
}

/// `GET /frameworks`, with an optional `framework_id`
pub(super) fn frameworks(master: &MasterProcess, request: &Request, _: &Ctx) -> ApiResult {
    let asked = argument(request, "framework_id").map(String::from);
    page(master, request, |snapshot, mut page| async move {
        page.raw(b"{");
        let asked = |framework: &Framework| {
            let id = framework.id.as_str();
            asked.as_deref().is_none_or(|asked| asked == id)
        };
        write_frameworks(&snapshot, asked, &mut page).await;
        page.field("unregistered_frameworks", &NONE);
        page.end('}');
        page
    })
}

/// Selection of tasks.
struct TaskQuery {
    framework_id: Option<String>,
    task_id: Option<String>,
    oldest_first: bool,
    offset: usize,
    limit: usize,
}

/// `GET /tasks`: newest first, or oldest with `order=asc`. Selects by `framework_id` and `task_id`,
/// and returns at most `limit` tasks after `offset`.
pub(super) fn tasks(master: &MasterProcess, request: &Request, _: &Ctx) -> ApiResult {
    let asked = TaskQuery {
        limit: count(request, "limit", TASKS),
        offset: count(request, "offset", 0),
        framework_id: argument(request, "framework_id").map(String::from),
        task_id: argument(request, "task_id").map(String::from),
        oldest_first: match argument(request, "order").as_deref() {
            Some("asc") => true,
            Some("des") | None => false,
            Some(_) => return Err(ApiError::bad("Expecting 'order' to be 'asc' or 'des'")),
        },
    };
    page(master, request, |snapshot, page| write_asked(snapshot, asked, page))
}

async fn write_asked(snapshot: Snapshot, asked: TaskQuery, mut page: Page) -> Page {
    let cluster = &snapshot.cluster;
    let mut entries: Vec<&TaskEntry> = Vec::new();
    for framework in cluster.frameworks().chain(cluster.completed_frameworks()) {
        let id = framework.id.as_str();
        if asked.framework_id.as_deref().is_some_and(|asked| asked != id) {
            continue;
        }
        for entry in all_tasks(framework) {
            let id = entry.task.task_id.as_str();
            if asked.task_id.as_deref().is_none_or(|asked| asked == id) {
                entries.push(entry);
            }
            page.work(LOOK).await;
        }
    }
    entries.sort_by_key(|entry| entry.sequence);
    if !asked.oldest_first {
        entries.reverse();
    }
    page.raw(b"{");
    page.list("tasks");
    let entries = entries.into_iter().skip(asked.offset).take(asked.limit);
    write_tasks(entries, &mut page).await;
    page.end('}');
    page
}

/// `GET /roles`
pub(super) fn roles(master: &MasterProcess, request: &Request, _: &Ctx) -> ApiResult {
    page(master, request, |snapshot, mut page| async move {
        page.work(LOOK * snapshot.cluster.task_count()).await;
        page.item(&Roles::from(&snapshot.known_roles()));
        page
    })
}

#[derive(Serialize)]
struct Flags {
    flags: SortedMap<&'static str, String>,
}

fn client_sees_flags(master: &MasterProcess, request: &Request) -> Result<(), ApiError> {
    let client = master.client(request);
    Ok(client.may(Permission::ViewFlags, &Object::default())?)
}

/// `GET /flags`
pub(super) fn flags(master: &MasterProcess, request: &Request, _: &Ctx) -> ApiResult {
    client_sees_flags(master, request)?;
    let flags = master.flags();
    json(request, &Flags { flags })
}

#[derive(Serialize)]
struct Version {
    version: &'static str,
    tepui_version: &'static str,
}

/// `GET /version`
pub(super) fn version(_: &MasterProcess, request: &Request, _: &Ctx) -> ApiResult {
    json(request, &Version { version: mesos_api::VERSION, tepui_version: api::VERSION })
}

/// `GET /metrics/snapshot`, with an optional `prefix` and `timeout`
pub(super) fn metrics(master: &MasterProcess, request: &Request, ctx: &Ctx) -> ApiResult {
    check_page(&master.client(request), "/metrics/snapshot")?;
    let patience = match argument(request, "timeout") {
        None => PATIENCE,
        Some(said) => types::parse_duration(&said)
            .map_err(|error| ApiError::bad(format!("Invalid timeout '{said}': {error}.")))?,
    };
    let wanted =
        Wanted { prefix: argument(request, "prefix").unwrap_or_default().into_owned(), patience };
    let metering = master.metering(ctx.node(), wanted);
    page(master, request, |_, mut page| async move {
        let values = metering.values(&mut page).await;
        page.json(&values);
        page
    })
}
