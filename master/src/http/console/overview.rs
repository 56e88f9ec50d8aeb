//! The state of the cluster for a console.
//!
//! An ordinary cluster is sent as a whole, except for most [ended tasks](super::ended). Of a large one, a console first
//! gets sums, the tasks of small frameworks, and tasks that need attention. It requests the [others](super::found) for
//! the page that shows them.

use std::collections::BTreeMap;

use api::authentication::Realm;
use libproc::env::unix_ms;
use libproc::http::{Request, Response};
use libproc::prelude::Context;
use mesos_api::Message as _;
use mesos_api::convert::told;
use mesos_api::target::parameter;
use serde::Serialize;
use small_code::{Collect as _, SortIndirect as _, SortedMap, SortedSet};
use types::{AgentId, FrameworkId, Task, TaskState};

use super::ended::chosen;
use super::usage_history::Amounts;
use crate::cluster::{Agent, ClusterState, Deactivation, Form, Framework, TaskEntry};
use crate::http::page::{LOOK, Page};
use crate::http::reads::all_frameworks;
use crate::http::v0;
use crate::operators::snapshot::Snapshot;
use crate::process::MasterProcess;

/// Maximum number of tasks of a cluster that is sent as a whole, unless the request contains another one.
const TASKS_MAX: usize = 20_000;
/// Maximum number of agents of a cluster that is sent as a whole.
const AGENTS_MAX: usize = 10_000;
/// Maximum number of tasks that need attention, and of unreachable tasks.
const NOTICED_MAX: usize = 2_000;
/// Time after which a task that has not started, or not ended, needs attention.
const SLOW_MS: u64 = 60_000;

/// `GET /console/overview?tasks=COUNT`: the content of the first event.
pub(super) fn serve(
    master: &mut MasterProcess,
    request: Request,
    _: &mut Context<MasterProcess>,
) -> Response {
    master.gated(request, Realm::MasterReadOnly, |master, request| {
        let tasks_max = tasks_max(&request);
        let write = move |snapshot: Snapshot, mut page: Page| async move {
            write(&snapshot, tasks_max, &mut page).await;
            page
        };
        v0::page(master, &request, write).unwrap_or_else(Response::from)
    })
}

/// Returns the number of tasks up to which a cluster is sent as a whole.
pub(super) fn tasks_max(request: &Request) -> usize {
    let query = request.uri().query().unwrap_or_default();
    let tasks = parameter(query, "tasks").and_then(|tasks| tasks.parse().ok());
    tasks.unwrap_or(TASKS_MAX)
}

/// Writes the first event for a console.
pub(super) async fn write_event(snapshot: Snapshot, tasks_max: usize, mut page: Page) -> Page {
    page.raw(b"{\"type\":\"SUBSCRIBED\",\"subscribed\":");
    write(&snapshot, tasks_max, &mut page).await;
    page.end('}');
    page
}

async fn write(snapshot: &Snapshot, tasks_max: usize, page: &mut Page) {
    let cluster = &snapshot.cluster;
    page.work(LOOK * cluster.size()).await; // a large one is not read in the master's process
    let ended = chosen(all_frameworks(cluster), unix_ms());
    let agents = cluster.agents().count() + snapshot.recovered.len();
    let selection = if cluster.task_count() > tasks_max || agents > AGENTS_MAX {
        Selection::of_large(cluster, &ended, tasks_max, page).await
    } else {
        Selection::whole(cluster)
    };
    page.raw(b"{\"get_state\":{\"get_tasks\":{");
    page.list("tasks");
    write_tasks(&selection.tasks, page).await;
    page.list("unreachable_tasks");
    write_tasks(&selection.unreachable, page).await;
    page.list("completed_tasks");
    write_tasks(&ended, page).await;
    page.end('}');
    page.name("get_frameworks");
    page.raw(b"{");
    page.list("frameworks");
    for framework in cluster.frameworks() {
        page.item(&Snapshot::framework_without_offers(framework));
        page.pause().await;
    }
    page.end(']');
    page.list("completed_frameworks");
    for framework in cluster.completed_frameworks() {
        page.item(&Snapshot::framework_without_offers(framework));
        page.pause().await;
    }
    page.end(']');
    page.end('}');
    page.name("get_agents");
    page.raw(b"{");
    page.list("agents");
    write_agents(&selection.agents, snapshot, page).await;
    page.end('}');
    page.end('}');
    if let Some(totals) = &selection.totals {
        page.field("totals", totals);
    }
    page.end('}');
}

/// Writes the items of a list of tasks, and its end.
pub(super) async fn write_tasks(tasks: &[&TaskEntry], page: &mut Page) {
    for entry in tasks {
        page.raw_item(entry.rendered(Form::Json, |task| told(task).to_json().into()));
        page.pause().await;
    }
    page.end(']');
}

/// Writes the items of a list of agents with the number of their tasks, and its end.
pub(super) async fn write_agents(agents: &[&Agent], snapshot: &Snapshot, page: &mut Page) {
    for agent in agents {
        let json = || snapshot.agent_message(agent).to_json().into();
        if snapshot.cluster.deactivation(&agent.id).is_some() {
            let json: Vec<u8> = json();
            page.raw_object(&json);
        } else {
            page.raw_object(agent.rendered(Form::Json, json));
        }
        page.field("tasks", &agent.tasks().len());
        page.end('}');
        page.pause().await;
    }
    page.end(']');
}

/// The tasks that have not ended, and the agents, that a console gets at first.
struct Selection<'s> {
    tasks: Vec<&'s TaskEntry>,
    unreachable: Vec<&'s TaskEntry>,
    agents: Vec<&'s Agent>,
    /// `None`: the selection contains everything.
    totals: Option<Totals<'s>>,
}

/// Sums over a large cluster.
#[derive(Default, Serialize)]
struct Totals<'s> {
    /// Number of connected agents.
    machines: usize,
    /// Resources of these agents.
    resources: Amounts,
    frameworks: SortedMap<&'s str, FrameworkTotals>,
    /// Used resources by role.
    roles: SortedMap<&'s str, Amounts>,
}

#[derive(Serialize)]
struct FrameworkTotals {
    /// True if the overview contains all tasks of the framework.
    whole: bool,
    /// Number of tasks by state.
    states: BTreeMap<String, u64>,
    used: Amounts,
}

impl<'s> Selection<'s> {
    fn whole(cluster: &'s ClusterState) -> Selection<'s> {
        Selection {
            tasks: cluster.frameworks().flat_map(Framework::tasks).collect(),
            unreachable: unreachable(cluster).collect(),
            agents: cluster.agents().collect(),
            totals: None,
        }
    }

    async fn of_large(
        cluster: &'s ClusterState,
        ended: &[&'s TaskEntry],
        tasks_max: usize,
        page: &mut Page,
    ) -> Selection<'s> {
        let sizes = cluster.frameworks().map(|it| (&it.id, it.tasks().len()));
        let whole = smallest(sizes, tasks_max);
        let unsettled = unsettled_agents(cluster);
        let failed = ended.iter().map(|entry| name_of(&entry.task)).collect::<SortedSet<_>>();
        // The latest task with the name of one that has ended: it may have replaced that one.
        let mut latest: SortedMap<_, &TaskEntry> = SortedMap::new();
        let (mut tasks, mut noticed, now_ms) = (Vec::new(), 0, unix_ms());
        for framework in cluster.frameworks() {
            let is_whole = whole.contains(&framework.id);
            for entry in framework.tasks() {
                page.work(LOOK).await;
                let task = &entry.task;
                if is_whole {
                    tasks.push(entry);
                } else if noticed < NOTICED_MAX
                    && (needs_attention(task, now_ms) || unsettled.contains(&task.agent_id))
                {
                    noticed += 1;
                    tasks.push(entry);
                } else if failed.contains(&name_of(task)) {
                    let last = latest.entry(name_of(task)).or_insert(entry);
                    if entry.sequence > last.sequence {
                        *last = entry;
                    }
                }
            }
        }
        tasks.extend(latest.into_values());
        let mut totals = Totals::default();
        for agent in cluster.agents().filter(|agent| agent.connected) {
            totals.machines += 1;
            totals.resources.add(Amounts::of(&agent.info.resources));
        }
        for framework in cluster.frameworks() {
            page.work(LOOK * framework.tasks().len()).await;
            totals.add(framework, whole.contains(&framework.id));
        }
        Selection {
            agents: shown_agents(cluster, &tasks),
            tasks,
            unreachable: unreachable(cluster).take(NOTICED_MAX).collect(),
            totals: Some(totals),
        }
    }
}

impl<'s> Totals<'s> {
    fn add(&mut self, framework: &'s Framework, whole: bool) {
        let (sums, mut used) = (framework.sums(), Amounts::default());
        for (role, resources) in &sums.used() {
            let amounts = Amounts::of(resources);
            used.add(amounts);
            self.roles.entry(role.as_str()).or_default().add(amounts);
        }
        let states = sums.states.iter();
        let states = states.map(|(state, count)| (state.to_string(), *count));
        let totals = FrameworkTotals { whole, states: states.collect_map(), used };
        self.frameworks.insert(framework.id.as_str(), totals);
    }
}

/// Returns the framework and the name of a task. Schedulers start tasks of the same name again.
fn name_of(task: &Task) -> (&FrameworkId, &str) {
    (&task.framework_id, &task.name)
}

/// Returns the agents whose tasks need attention: they are being drained, or have lost their connection.
fn unsettled_agents(cluster: &ClusterState) -> SortedSet<&AgentId> {
    let unsettled = cluster.agents().filter(|agent| {
        let deactivation = cluster.deactivation(&agent.id);
        !agent.connected || deactivation.is_some_and(Deactivation::is_draining)
    });
    unsettled.map(|agent| &agent.id).collect::<SortedSet<_>>()
}

/// Returns the agents of some tasks, and those that are deactivated or have problems.
fn shown_agents<'s>(cluster: &'s ClusterState, tasks: &[&TaskEntry]) -> Vec<&'s Agent> {
    let used = tasks.iter().map(|entry| &entry.task.agent_id).collect::<SortedSet<_>>();
    let shown = cluster.agents().filter(|agent| {
        let is_deactivated = cluster.deactivation(&agent.id).is_some();
        used.contains(&agent.id) || is_deactivated || !agent.problems.is_empty()
    });
    shown.collect()
}

fn unreachable(cluster: &ClusterState) -> impl Iterator<Item = &TaskEntry> {
    let frameworks = cluster.frameworks();
    frameworks.flat_map(Framework::unreachable_tasks)
}

/// Returns the frameworks with the fewest tasks that have no more than `max` together.
fn smallest<F: Ord>(frameworks: impl Iterator<Item = (F, usize)>, max: usize) -> SortedSet<F> {
    let mut frameworks: Vec<(F, usize)> = frameworks.collect();
    frameworks.sort_indirect_by_key(|(_, tasks)| *tasks);
    let mut sum: usize = 0;
    let fitting = frameworks.into_iter().take_while(|(_, tasks)| {
        sum += tasks;
        sum <= max
    });
    fitting.map(|(framework, _)| framework).collect::<SortedSet<_>>()
}

/// Returns whether a task has failed, is unhealthy, or takes long to start or to end.
pub(super) fn needs_attention(task: &Task, now_ms: u64) -> bool {
    let last = task.statuses.last();
    match task.state {
        TaskState::Running => last.is_some_and(|last| last.healthy == Some(false)),
        TaskState::Finished | TaskState::Killed => false,
        state if state.is_terminal() => true,
        _ => last.is_some_and(|last| now_ms.saturating_sub(last.timestamp_ms) > SLOW_MS),
    }
}

#[cfg(test)]
mod tests {
    use types::{CommandInfo, Resources, Role, Source, TaskInfo, TaskStatus};

    use super::*;

    #[test]
    fn small_frameworks_are_complete() {
        let sizes = [("etl", 900_000), ("web", 30), ("cron", 2), ("jobs", 70)];
        let whole = |max| smallest(sizes.into_iter(), max).into_iter().collect::<Vec<_>>();
        assert_eq!(whole(101), ["cron", "web"]);
        assert_eq!(whole(102), ["cron", "jobs", "web"]);
        assert!(whole(1).is_empty());
    }

    #[test]
    fn tasks_with_problems_need_attention() {
        let agent = "a".parse().unwrap();
        let command = CommandInfo::shell("true");
        let info = TaskInfo::command("t".parse().unwrap(), agent, command, Resources::new());
        for (state, healthy, age_ms, expected) in [
            (TaskState::Running, None, SLOW_MS + 1, false),
            (TaskState::Running, Some(true), 0, false),
            (TaskState::Running, Some(false), 0, true),
            (TaskState::Starting, None, SLOW_MS, false),
            (TaskState::Starting, None, SLOW_MS + 1, true),
            (TaskState::Killing, None, SLOW_MS + 1, true),
            (TaskState::Finished, None, 0, false),
            (TaskState::Failed, None, 0, true),
        ] {
            let mut task = Task::staging(&info, "f".parse().unwrap(), Role::any(), None);
            let status = TaskStatus::new(info.task_id.clone(), state, Source::Executor, 0);
            task.remember(&TaskStatus { healthy, ..status });
            task.state = state;
            assert_eq!(needs_attention(&task, age_ms), expected, "{state} {healthy:?}");
        }
    }
}
