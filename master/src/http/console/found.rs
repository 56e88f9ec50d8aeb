//! Tasks and machines of a large cluster, which the [overview](super::overview) lacks. A page of the console requests
//! what it shows.

use std::cmp::Reverse;

use api::authentication::Realm;
use libproc::env::unix_ms;
use libproc::http::{Request, Response};
use libproc::prelude::Context;
use mesos_api::target::parameter;
use small_code::{Collect, SortIndirect};
use types::{AgentId, Task};

use super::overview::{needs_attention, write_agents, write_tasks};
use super::usage_history::Amounts;
use crate::cluster::{Agent, ClusterState, Framework, TaskEntry};
use crate::http::page::{LOOK, Page};
use crate::http::reads::all_frameworks;
use crate::http::v0;
use crate::operators::snapshot::Snapshot;
use crate::process::MasterProcess;

/// Maximum number of tasks in each of the lists of [`Found`].
const TASKS_MAX: usize = 2_000;
/// Maximum number of machines on a page.
const MACHINES_MAX: usize = 200;

/// Selects tasks. `None`: all.
#[derive(Debug, Clone, Default)]
struct Filter {
    framework: Option<String>,
    agent: Option<String>,
    /// Part of the name or id.
    text: Option<String>,
}

/// Tasks that match a filter.
struct Found<'s> {
    filter: &'s Filter,
    now_ms: u64,
    /// Number of matches, including those that are not listed.
    count: usize,
    /// Tasks with problems, and those whose id is the text.
    first: Vec<&'s TaskEntry>,
    live: Vec<&'s TaskEntry>,
    ended: Vec<&'s TaskEntry>,
}

/// `GET /console/tasks?framework=ID&agent=ID&text=TEXT`: tasks that match all parameters, and their agents.
pub(super) fn tasks(
    master: &mut MasterProcess,
    request: Request,
    _: &mut Context<MasterProcess>,
) -> Response {
    master.gated(request, Realm::MasterReadOnly, |master, request| {
        let filter = Filter {
            framework: asked(&request, "framework"),
            agent: asked(&request, "agent"),
            text: asked(&request, "text"),
        };
        let write = |snapshot, page| write_found(snapshot, filter, page);
        v0::page(master, &request, write).unwrap_or_else(Response::from)
    })
}

/// `GET /console/machines?text=TEXT`: machines by name. With `order=fullest`, the most used ones come first.
pub(super) fn machines(
    master: &mut MasterProcess,
    request: Request,
    _: &mut Context<MasterProcess>,
) -> Response {
    master.gated(request, Realm::MasterReadOnly, |master, request| {
        let text = asked(&request, "text").unwrap_or_default();
        let by_use = asked(&request, "order").as_deref() == Some("fullest");
        let write = move |snapshot, page| write_machines(snapshot, (text, by_use), page);
        v0::page(master, &request, write).unwrap_or_else(Response::from)
    })
}

/// Returns a parameter of the query, unless it is empty.
fn asked(request: &Request, name: &str) -> Option<String> {
    let value = parameter(request.uri().query()?, name)?;
    (!value.is_empty()).then(|| value.into_owned())
}

async fn write_found(snapshot: Snapshot, filter: Filter, mut page: Page) -> Page {
    let cluster = &snapshot.cluster;
    let mut found = Found::new(&filter);
    let agent = filter.agent.as_ref().and_then(|id| id.parse().ok());
    let agent = agent.and_then(|id: AgentId| cluster.agent(&id));
    if let Some(agent) = agent {
        for of in agent.tasks() {
            let framework = cluster.framework(&of.framework_id);
            if let Some(entry) = framework.and_then(|it| it.task_entry(&of.task_id)) {
                found.add(entry);
            }
        }
    }
    let is_asked = |framework: &&Framework| {
        let id = filter.framework.as_deref();
        id.is_none_or(|id| framework.id.as_str() == id)
    };
    let frameworks: Vec<&Framework> = all_frameworks(cluster).filter(is_asked).collect();
    for framework in frameworks {
        if agent.is_none() {
            for entry in framework.tasks() {
                page.work(LOOK).await;
                found.add(entry);
            }
        }
        let others = framework.unreachable_tasks();
        for entry in others.chain(framework.completed_tasks()) {
            page.work(LOOK).await;
            found.add(entry);
        }
    }
    let tasks = [found.first, found.live, found.ended].concat();
    page.raw(b"{");
    page.list("tasks");
    write_tasks(&tasks, &mut page).await;
    page.field("found", &found.count);
    page.list("agents");
    let agents = agents_of(cluster, &tasks, &filter);
    write_agents(&agents, &snapshot, &mut page).await;
    page.end('}');
    page
}

async fn write_machines(
    snapshot: Snapshot,
    (text, by_use): (String, bool),
    mut page: Page,
) -> Page {
    let cluster = &snapshot.cluster;
    page.work(LOOK * cluster.agents().count()).await;
    let mut agents: Vec<&Agent> = cluster.agents().filter(|it| is_named(it, &text)).collect();
    let found = agents.len();
    agents.sort_indirect_by(|a, b| a.info.hostname.cmp(&b.info.hostname));
    if by_use {
        agents.sort_by_cached_key(|agent| Reverse(used_ppm(agent)));
    }
    agents.truncate(MACHINES_MAX);
    page.raw(b"{");
    page.field("found", &found);
    page.list("agents");
    write_agents(&agents, &snapshot, &mut page).await;
    page.end('}');
    page
}

/// Returns the used part of an agent in millionths: that of its CPUs or its memory, whichever is larger.
fn used_ppm(agent: &Agent) -> u32 {
    let total = Amounts::of(&agent.info.resources);
    (Amounts::of(agent.used()).weight(&total) * 1e6) as u32
}

fn is_named(agent: &Agent, text: &str) -> bool {
    contains(&agent.info.hostname, text) || contains(agent.id.as_str(), text)
}

/// Returns the agents of some tasks, the requested one, and those that a search by text alone finds.
fn agents_of<'s>(
    cluster: &'s ClusterState,
    tasks: &[&TaskEntry],
    filter: &Filter,
) -> Vec<&'s Agent> {
    let used = tasks.iter().map(|entry| &entry.task.agent_id).collect_set();
    let named = cluster.agents().filter(|agent| match filter {
        Filter { agent: Some(id), .. } => agent.id.as_str() == id,
        Filter { framework: None, text: Some(text), .. } => is_named(agent, text),
        Filter { .. } => false,
    });
    let named = named.take(MACHINES_MAX).map(|agent| &agent.id).collect_set();
    let all = used.union(&named);
    all.filter_map(|id| cluster.agent(id)).collect()
}

impl<'s> Found<'s> {
    fn new(filter: &'s Filter) -> Found<'s> {
        Found {
            filter,
            now_ms: unix_ms(),
            count: 0,
            first: Vec::new(),
            live: Vec::new(),
            ended: Vec::new(),
        }
    }

    fn add(&mut self, entry: &'s TaskEntry) {
        let task = &entry.task;
        if !self.filter.selects(task) {
            return;
        }
        self.count += 1;
        let is_exact = self.filter.text.as_deref() == Some(task.task_id.as_str());
        let list = if is_exact || needs_attention(task, self.now_ms) {
            &mut self.first
        } else if task.state.is_terminal() {
            &mut self.ended
        } else {
            &mut self.live
        };
        if is_exact || list.len() < TASKS_MAX {
            list.push(entry);
        }
    }
}

impl Filter {
    fn selects(&self, task: &Task) -> bool {
        let is = |wanted: &Option<String>, id: &str| wanted.as_ref().is_none_or(|it| it == id);
        let text = self.text.as_deref().unwrap_or_default();
        is(&self.framework, task.framework_id.as_str())
            && is(&self.agent, task.agent_id.as_str())
            && (contains(&task.name, text) || contains(task.task_id.as_str(), text))
    }
}

/// Returns whether a name contains a text. Ignores the case of ASCII letters.
fn contains(name: &str, text: &str) -> bool {
    let mut parts = name.as_bytes().windows(text.len().max(1));
    text.is_empty() || parts.any(|part| part.eq_ignore_ascii_case(text.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_found_by_any_part() {
        for (text, is_found) in [("", true), ("WEB", true), ("web.12", true), ("web.123", false)] {
            assert_eq!(contains("shop-Web.12", text), is_found, "{text}");
        }
        assert!(contains("", "") && !contains("", "a"));
    }
}
