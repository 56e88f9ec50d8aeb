//! Checks that all parts of a cluster agree once there are no more faults.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api::agent::AgentReport;
use api::master::{AgentState, AgentSummary, FrameworkState, FrameworkSummary};
use api::master::{GetAgents, GetFrameworks, GetTasks, TaskSelection};
use libproc::AskError;
use tokio::time::Instant;
use types::{AgentId, FrameworkId, Task, TaskId, TaskState};

use crate::cluster::Cluster;

/// Interval at which the states are compared.
const LOOK: Duration = Duration::from_secs(5);
/// Maximum time until all parts agree after the last fault: the longest delay before an agent
/// resends an update, and some time to process it.
const REST: Duration = Duration::from_secs(12 * 60);

/// The state of master and agents at about the same time.
struct Snapshot {
    agents: Vec<AgentSummary>,
    frameworks: Vec<FrameworkSummary>,
    tasks: Vec<Task>,
    /// State of each agent, by host.
    reports: BTreeMap<String, AgentReport>,
}

impl Snapshot {
    /// Returns whether a framework is subscribed.
    fn has(&self, id: &FrameworkId) -> bool {
        let active = |framework: &&FrameworkSummary| framework.state == FrameworkState::Active;
        let mut active = self.frameworks.iter().filter(active);
        active.any(|framework| framework.info.id.as_ref() == Some(id))
    }
}

type State = (FrameworkId, TaskId, TaskState);

impl Cluster {
    /// Removes all faults, and waits until the cluster is stable: all agents and frameworks are
    /// connected, no update is unacknowledged, and master, agents and frameworks agree with the
    /// actual state of all tasks.
    ///
    /// # Panics
    /// Panics after twelve minutes of virtual time, with all remaining differences.
    pub async fn settle(&self) {
        self.heal().await;
        let until = Instant::now() + REST;
        loop {
            let wrong = match self.snapshot().await {
                Ok(snapshot) => self.differences(&snapshot),
                Err(error) => vec![format!("the master or an agent does not answer: {error}")],
            };
            if wrong.is_empty() {
                return self.world().log("at rest");
            }
            tracing::debug!(?wrong, "not at rest");
            assert!(
                Instant::now() < until,
                "not stable within {REST:?}:\n  {}",
                wrong.join("\n  ")
            );
            self.sleep(LOOK).await;
        }
    }

    async fn snapshot(&self) -> Result<Snapshot, AskError> {
        let agents = self.ask(GetAgents {}).await?;
        let frameworks = self.ask(GetFrameworks {}).await?;
        let all = GetTasks { framework_id: None, ended: false, select: TaskSelection::default() };
        let tasks = self.ask(all).await?;
        let mut reports = BTreeMap::new();
        for host in self.agent_hosts_up() {
            let report = self.agent_report(&host).await?;
            reports.insert(host, report);
        }
        let tasks = tasks.into_iter().map(|summary| summary.task).collect();
        Ok(Snapshot { agents, frameworks, tasks, reports })
    }

    fn agent_hosts_up(&self) -> Vec<String> {
        let agents: BTreeSet<_> = self.shape().agent_hosts().into_iter().collect();
        self.hosts_up().into_iter().filter(|host| agents.contains(host)).collect()
    }

    /// Returns all differences from a stable cluster.
    fn differences(&self, snapshot: &Snapshot) -> Vec<String> {
        let mut wrong = Vec::new();
        self.compare_agents(snapshot, &mut wrong);
        self.compare_frameworks(snapshot, &mut wrong);
        self.compare_running(snapshot, &mut wrong);
        wrong
    }

    fn compare_agents(&self, snapshot: &Snapshot, wrong: &mut Vec<String>) {
        for (host, report) in &snapshot.reports {
            let Some(id) = report.info.id.as_ref().filter(|_| report.registered) else {
                wrong.push(format!("{host} is not registered"));
                continue;
            };
            let known = snapshot.agents.iter().find(|agent| agent.agent_id == *id);
            let Some(known) = known.filter(|agent| agent.state == AgentState::Active) else {
                wrong.push(format!("the master does not know {host}, {id}"));
                continue;
            };
            // A framework that has ended acknowledges nothing. The agent drops its updates when it
            // is notified.
            let mut waiting =
                report.unacknowledged.iter().filter(|of| snapshot.has(&of.framework_id));
            if let Some(of) = waiting.next() {
                wrong.push(format!(
                    "{host} has unacknowledged updates for {of:?} and {} more",
                    waiting.count()
                ));
            }
            let (ours, theirs) = (living(&snapshot.tasks, id), living(&report.tasks, id));
            if ours != theirs {
                let (more, less): (Vec<_>, Vec<_>) =
                    (ours.difference(&theirs).collect(), theirs.difference(&ours).collect());
                wrong.push(format!(
                    "tasks of {host}: only the master knows {more:?}, only the agent knows {less:?}"
                ));
            }
            if known.total != report.info.resources {
                let (master, agent) = (&known.total, &report.info.resources);
                wrong.push(format!(
                    "resources of {host}: {agent}, according to the master {master}"
                ));
            }
            if known.used != report.used {
                let (master, agent) = (&known.used, &report.used);
                wrong.push(format!(
                    "used resources of {host}: {agent}, according to the master {master}"
                ));
            }
        }
        let active = snapshot.agents.iter().filter(|agent| agent.state == AgentState::Active);
        if active.count() != snapshot.reports.len() {
            wrong.push("the master has agents that no longer exist".to_owned());
        }
    }

    fn compare_frameworks(&self, snapshot: &Snapshot, wrong: &mut Vec<String>) {
        let connected: BTreeSet<&AgentId> =
            snapshot.reports.values().filter_map(|report| report.info.id.as_ref()).collect();
        let agents: BTreeSet<_> = self.fixed_hosts().into_iter().collect();
        for host in self.hosts_up().into_iter().filter(|host| !agents.contains(host)) {
            let Some(id) = self.tape(&host, |tape| tape.id().cloned()) else {
                wrong.push(format!("{host} was never subscribed"));
                continue;
            };
            if !snapshot.has(&id) {
                wrong.push(format!("{host} is not subscribed"));
            }
            let running = self.truth(|truth| truth.running().clone());
            self.tape(&host, |tape| {
                for (task, told) in tape.tasks() {
                    let runs = running.contains_key(&(id.clone(), task.clone()));
                    let here =
                        told.agent_id.as_ref().is_some_and(|agent| connected.contains(agent));
                    let fine = match told.last() {
                        Some(state) if state.is_terminal() => !runs,
                        Some(TaskState::Unreachable) => !runs && !here,
                        Some(TaskState::Unknown) => !runs,
                        Some(TaskState::Running | TaskState::Killing) => runs,
                        Some(_) | None => false,
                    };
                    if !fine {
                        let last = told.last();
                        let really = if runs { "runs" } else { "does not run" };
                        wrong.push(format!(
                            "{host} has {last:?} as the last state of {task}, which {really}"
                        ));
                    }
                }
            });
        }
    }

    /// Compares the tasks that are actually running with the state of the agents.
    fn compare_running(&self, snapshot: &Snapshot, wrong: &mut Vec<String>) {
        let believed: BTreeMap<(FrameworkId, TaskId), &String> = snapshot
            .reports
            .iter()
            .flat_map(|(host, report)| report.tasks.iter().map(move |task| (host, task)))
            .filter(|(_, task)| !task.state.is_terminal())
            .map(|(host, task)| ((task.framework_id.clone(), task.task_id.clone()), host))
            .collect();
        self.truth(|truth| {
            for (key, running) in truth.running() {
                if believed.get(key) != Some(&&running.host) {
                    wrong.push(format!(
                        "task {} runs on {}, but its agent does not know it",
                        key.1, running.host
                    ));
                }
            }
            for (key, host) in &believed {
                if !truth.running().contains_key(key) {
                    wrong.push(format!(
                        "the agent on {host} reports task {} as running, but it is not",
                        key.1
                    ));
                }
            }
        });
    }
}

/// Returns the tasks of an agent that have not ended.
fn living(tasks: &[Task], agent: &AgentId) -> BTreeSet<State> {
    let living = tasks.iter().filter(|task| task.agent_id == *agent && !task.state.is_terminal());
    living.map(|task| (task.framework_id.clone(), task.task_id.clone(), task.state)).collect()
}
