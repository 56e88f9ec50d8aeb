//! Metrics of the cluster on `/metrics`, for Prometheus. Only the leading master has them, so that
//! sums over all masters are correct.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use api::master::AgentState;
use api::problems::{Problem, Severity};
use libproc::metrics::{Families, FamilyRequest, Sample};
use libproc::prelude::*;
use mesos_api as v1;
use small_code::{Collect as _, SortIndirect as _, SortedMap, SortedSet};
use types::{AgentId, Reason, ResourceName, ResourceQuantities, Role, Scalar, TaskState};

use crate::cluster::Agent;
use crate::monitoring::metrics::{Metrics, add_leadership};
use crate::monitoring::problems::Survey;
use crate::operators::snapshot::Snapshot;
use crate::process::MasterProcess;
use crate::roles::resources::KnownRole;

/// Maximum number of frameworks and of roles that are shown individually, and of missing agents.
const SHOWN: usize = 500;
/// Label value for the sum of the other frameworks.
const OTHERS: &str = "others";

/// Bytes per MiB, the unit of memory and disk space in resources.
const MIB: f64 = 1_048_576.0;

/// Resources that are shown even if there are none.
const ALWAYS: [ResourceName; 4] =
    [ResourceName::CPUS, ResourceName::DISK, ResourceName::GPUS, ResourceName::MEM];

/// States of agents, each of which has exactly one.
const AGENT_STATES: [&str; 8] = [
    "active",
    "awaited",
    "blocked",
    "deactivated",
    "disconnected",
    "drained",
    "draining",
    "unreachable",
];

/// States of tasks that have not ended.
const LIVE: [TaskState; 5] = [
    TaskState::Staging,
    TaskState::Starting,
    TaskState::Running,
    TaskState::Killing,
    TaskState::Unreachable,
];

/// Usual reasons of tasks that end without success. They are shown before they occur, because
/// Prometheus cannot calculate an increase from a missing value to 1.
const USUAL: [(TaskState, Reason); 8] = [
    (TaskState::Failed, Reason::CommandExecutorFailed),
    (TaskState::Failed, Reason::ContainerLaunchFailed),
    (TaskState::Failed, Reason::ContainerLimitationDisk),
    (TaskState::Failed, Reason::ContainerLimitationMemory),
    (TaskState::Failed, Reason::ExecutorTerminated),
    (TaskState::Failed, Reason::MaxCompletionTimeReached),
    (TaskState::Lost, Reason::AgentRemoved),
    (TaskState::Error, Reason::TaskInvalid),
];

/// Final states of tasks.
pub(super) const ENDED: [TaskState; 8] = [
    TaskState::Finished,
    TaskState::Failed,
    TaskState::Killed,
    TaskState::Error,
    TaskState::Lost,
    TaskState::Dropped,
    TaskState::Gone,
    TaskState::GoneByOperator,
];

impl MasterProcess {
    /// Registers the metrics of the cluster.
    pub(crate) fn expose_cluster(ctx: &mut Context<Self>) {
        let local = ctx.local();
        let collected = ctx.metrics().collect_from(&local, Self::collect_metrics);
        collected.expect("the process has metrics");
    }

    fn collect_metrics(&mut self, ctx: &mut Context<Self>, request: FamilyRequest) {
        let renewed = self.renew_survey(ctx);
        ctx.defer(renewed, |master, (), ctx| {
            let metrics = ClusterMetrics {
                snapshot: master.whole_snapshot(),
                counters: master.metrics.clone(),
                held: master.held_by_name(),
            };
            let unknown = Survey::default();
            let survey = master.shared_survey.last().unwrap_or(&unknown);
            let examination = master.examine(&api::authority::Requester::own(), survey, ctx);
            // Not in this turn: adding up a large cluster takes milliseconds.
            let answer = move || request.answer(metrics.families(&examination.problems().problems));
            ctx.defer(libproc::blocking(answer), |_, (), _| {});
        });
    }
}

/// Data from which the metrics are computed, outside of the master's process.
struct ClusterMetrics {
    snapshot: Snapshot,
    counters: Metrics,
    /// Unanswered offers by name of the framework.
    held: BTreeMap<String, u64>,
}

/// Number of frameworks with the same name, and of their tasks.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
struct FrameworkSums {
    connected: u64,
    disconnected: u64,
    tasks: SortedMap<TaskState, u64>,
}

impl FrameworkSums {
    fn add(&mut self, more: &FrameworkSums) {
        self.connected += more.connected;
        self.disconnected += more.disconnected;
        for (state, count) in &more.tasks {
            *self.tasks.entry(*state).or_default() += count;
        }
    }
}

impl ClusterMetrics {
    fn families(&self, problems: &[Problem]) -> Families {
        let mut families = Families::default();
        add_leadership(&mut families, true);
        add_problems(&mut families, problems);
        self.add_agents(&mut families);
        self.add_resources(&mut families);
        self.add_roles(&mut families);
        self.add_frameworks(&mut families);
        self.add_counters(&mut families);
        families
    }

    fn add_agents(&self, families: &mut Families) {
        let cluster = &self.snapshot.cluster;
        let mut counts = AGENT_STATES.map(|state| (state, 0_u64));
        let mut missing = Vec::new();
        let mut count = |state: &'static str, id: &AgentId, hostname: &str| {
            let count = counts.iter_mut().find(|(name, _)| *name == state);
            count.expect("all states are listed").1 += 1;
            let is_missing = matches!(state, "awaited" | "disconnected" | "unreachable");
            if is_missing && missing.len() < SHOWN {
                let labels = [("agent_id", id.as_str()), ("hostname", hostname), ("state", state)];
                missing.push(sample(labels, 1.0));
            }
        };
        for agent in cluster.agents() {
            count(self.state_of(agent), &agent.id, &agent.info.hostname);
        }
        for (id, record) in self.snapshot.recovered.iter() {
            if cluster.agent_at(&record.upid).is_none() {
                count("awaited", id, &record.info.hostname);
            }
        }
        for lost in cluster.unreachable_agents() {
            // An agent with a new id at this address has replaced it.
            if cluster.agent_at(lost.agent.pid.upid()).is_none() {
                count("unreachable", &lost.agent.id, &lost.agent.info.hostname);
            }
        }
        let counts = counts.map(|(state, count)| sample([("state", state)], count as f64));
        families.gauges("tepui_agents", "Number of agents, by state", counts.into());
        let help = "1 for each agent that is not connected to the master";
        families.gauges("tepui_agent_missing", help, missing);
        let problems = cluster.agents().flat_map(|agent| {
            problems_of(agent).into_iter().map(move |problem| {
                let labels = [
                    ("agent_id", agent.id.as_str()),
                    ("hostname", agent.info.hostname.as_str()),
                    ("problem", problem),
                ];
                sample(labels, 1.0)
            })
        });
        let help = "1 for each problem that an agent reports, such as a full disk";
        families.gauges("tepui_agent_problem", help, problems.take(SHOWN).collect());
    }

    fn state_of(&self, agent: &Agent) -> &'static str {
        match agent.state(self.snapshot.cluster.deactivation(&agent.id)) {
            AgentState::Active if agent.is_blocked() => "blocked",
            AgentState::Active => "active",
            AgentState::Deactivated => "deactivated",
            AgentState::Draining => "draining",
            AgentState::Drained => "drained",
            AgentState::Disconnected => "disconnected",
            AgentState::Unreachable => "unreachable",
        }
    }

    fn add_resources(&self, families: &mut Families) {
        let mut total = ResourceQuantities::new();
        let (mut used, mut offered) = (total.clone(), total.clone());
        for agent in self.snapshot.cluster.agents() {
            total += &agent.info.resources;
            used += agent.used();
            offered += agent.offered();
        }
        for (name, help, quantities) in [
            ("tepui_cluster_capacity", "Resources of all registered agents", total),
            ("tepui_cluster_allocated", "Resources that tasks and executors use", used),
            ("tepui_cluster_offered", "Resources in outstanding offers", offered),
        ] {
            let all = with_all(&quantities);
            let all = all.map(|(name, amount)| amount_of(&[], name, amount));
            families.gauges(name, help, all.collect());
        }
    }

    fn add_roles(&self, families: &mut Families) {
        let known = self.snapshot.known_roles();
        let mut roles: Vec<(&Role, &KnownRole)> = known.iter().collect();
        roles.sort_indirect_by_key(|(role, known)| {
            let has_quota = self.snapshot.quotas.contains_key(role);
            Reverse((has_quota, known.allocated.get(&ResourceName::CPUS)))
        });
        roles.truncate(SHOWN);
        let mut allocated = Vec::new();
        for (role, known) in roles {
            let all = with_all(&known.allocated);
            allocated.extend(all.map(|(name, amount)| amount_of(&[role], name, amount)));
        }
        let help = "Resources that a role and the roles below it use";
        families.gauges("tepui_role_allocated", help, allocated);
        let (mut guarantees, mut limits) = (Vec::new(), Vec::new());
        for (role, quota) in self.snapshot.quotas.iter().take(SHOWN) {
            let guaranteed = quota.guarantees.iter();
            guarantees.extend(guaranteed.map(|(name, amount)| amount_of(&[role], name, amount)));
            let limited = quota.limits.iter();
            limits.extend(limited.map(|(name, amount)| amount_of(&[role], name, amount)));
        }
        let help = "Resources that the quota guarantees to a role";
        families.gauges("tepui_role_quota_guarantee", help, guarantees);
        let help = "Maximum of resources that the quota of a role allows";
        families.gauges("tepui_role_quota_limit", help, limits);
    }

    fn add_frameworks(&self, families: &mut Families) {
        let mut named: SortedMap<&str, FrameworkSums> = SortedMap::new();
        for framework in self.snapshot.cluster.frameworks() {
            let mut tasks = framework.sums().states.clone();
            let unreachable = framework.unreachable_tasks().count() as u64;
            *tasks.entry(TaskState::Unreachable).or_default() += unreachable;
            let connected = u64::from(framework.is_active());
            let one = FrameworkSums { connected, disconnected: 1 - connected, tasks };
            named.entry(&framework.info.name).or_default().add(&one);
        }
        let (mut frameworks, mut tasks) = (Vec::new(), Vec::new());
        for (name, seen) in largest(named) {
            for (state, count) in
                [("connected", seen.connected), ("disconnected", seen.disconnected)]
            {
                let labels = [("framework", name), ("state", state)];
                frameworks.push(sample(labels, count as f64));
            }
            for state in LIVE {
                let count = seen.tasks.get(&state).copied().unwrap_or(0);
                let labels = [("framework", name), ("state", &word(state))];
                tasks.push(sample(labels, count as f64));
            }
        }
        let help = "Number of frameworks, by name and state";
        families.gauges("tepui_frameworks", help, frameworks);
        let help = "Number of tasks that have not ended, by framework and state";
        families.gauges("tepui_tasks", help, tasks);
        let help = "Number of outstanding offers";
        let offers = self.snapshot.cluster.offers().count();
        families.gauge("tepui_offers_outstanding", help, offers as f64);
        let help = "Number of offers that a framework holds without answering, while others could use the resources";
        let held = self.held.iter().take(SHOWN);
        let held = held.map(|(name, count)| sample([("framework", name.as_str())], *count as f64));
        families.gauges("tepui_offers_held", help, held.collect());
    }

    fn add_counters(&self, families: &mut Families) {
        let counters = &self.counters;
        for (name, help, count) in [
            ("tepui_tasks_launched", "Number of launched tasks", counters.tasks_launched),
            ("tepui_offers_sent", "Number of offers sent to frameworks", counters.offers_sent),
            (
                "tepui_offers_accepted",
                "Number of offers that frameworks used",
                counters.offers_accepted,
            ),
            (
                "tepui_offers_declined",
                "Number of offers that frameworks declined",
                counters.offers_declined,
            ),
            (
                "tepui_offers_rescinded",
                "Number of offers that the master withdrew",
                counters.offers_rescinded,
            ),
            (
                "tepui_agents_lost",
                "Number of times that an agent became unreachable",
                counters.agents_unreachable,
            ),
        ] {
            families.counter(name, help, count as f64);
        }
        let mut reasons: SortedMap<(TaskState, String), u64> = SortedMap::new();
        let ended = counters.tasks_ended_because.iter();
        let ended = ended.map(|((state, _, reason), count)| (*state, *reason, *count));
        let usual = USUAL.map(|(state, reason)| (state, reason, 0));
        for (state, reason, count) in ended.chain(usual) {
            let reason = v1::Reason::from(reason).as_str().to_lowercase();
            let reason = reason.trim_start_matches("reason_").to_owned();
            *reasons.entry((state, reason)).or_default() += count;
        }
        for state in ENDED {
            let all = counters.tasks_ended.get(&state.to_string()).copied();
            let of_state = reasons.iter().filter(|((of, _), _)| *of == state);
            let explained: u64 = of_state.map(|(_, count)| count).sum();
            let rest = all.unwrap_or(0).saturating_sub(explained);
            reasons.insert((state, "none".to_owned()), rest);
        }
        let reasons = reasons.iter().map(|((state, reason), count)| {
            let labels = [("state", word(*state)), ("reason", reason.clone())];
            (labels.into(), *count as f64)
        });
        let help = "Number of tasks that ended, by state and reason";
        families.counters("tepui_tasks_ended", help, reasons.collect());
    }
}

/// Adds the problems that `tepui status` prints.
fn add_problems(families: &mut Families, problems: &[Problem]) {
    // Several problems can have the same labels.
    let labels = problems.iter().map(|it| {
        let severity = if it.severity == Severity::Notice { "notice" } else { "problem" };
        [
            ("code", &*it.code),
            ("subject", &*it.subject),
            ("severity", severity),
            ("framework_id", it.framework_id.as_ref().map_or("", |id| id.as_str())),
        ]
    });
    let samples = SortedSet::from_iter(labels).into_iter().map(|labels| sample(labels, 1.0));
    let help = "1 for each problem and notice of `tepui status`";
    families.gauges("tepui_problem", help, samples.collect());
}

/// Returns the codes of the problems that an agent reports, and `clock-differs` if its clock does.
fn problems_of(agent: &Agent) -> BTreeSet<&str> {
    let reported = agent.problems.iter().map(|problem| problem.code.as_str());
    let ahead_ms = agent.clock_ahead_ms.unwrap_or_default();
    let clock = (ahead_ms != 0).then_some("clock-differs");
    reported.chain(clock).collect_set()
}

/// Returns the frameworks with the most tasks, and the sum of the others.
fn largest(named: SortedMap<&str, FrameworkSums>) -> Vec<(&str, FrameworkSums)> {
    let mut named: Vec<(&str, FrameworkSums)> = named.into_iter().collect();
    if named.len() <= SHOWN {
        return named;
    }
    named.sort_indirect_by_key(|(_, seen)| Reverse(seen.tasks.values().sum::<u64>()));
    let mut others = FrameworkSums::default();
    for (_, seen) in named.drain(SHOWN..) {
        others.add(&seen);
    }
    named.push((OTHERS, others));
    named
}

/// Returns quantities with zeros for the usual resources.
fn with_all(quantities: &ResourceQuantities) -> impl Iterator<Item = (&ResourceName, Scalar)> {
    let others = quantities.iter().filter(|(name, _)| !ALWAYS.contains(name));
    let usual = ALWAYS.iter().map(|name| (name, quantities.get(name)));
    usual.chain(others)
}

/// Returns an amount in its base unit, such as bytes.
fn amount_of(role: &[&Role], name: &ResourceName, amount: Scalar) -> Sample {
    let (unit, factor) = match name {
        name if *name == ResourceName::CPUS => ("cores", 1.0),
        name if *name == ResourceName::MEM || *name == ResourceName::DISK => ("bytes", MIB),
        _ => ("count", 1.0),
    };
    let role = role.iter().map(|role| ("role", role.to_string()));
    let labels = [("resource", name.as_str().to_owned()), ("unit", unit.to_owned())];
    (role.chain(labels).collect(), amount.as_f64() * factor)
}

fn sample<const N: usize>(labels: [(&'static str, &str); N], value: f64) -> Sample {
    let labels = labels.map(|(name, value)| (name, value.to_owned()));
    (labels.into(), value)
}

/// Returns a state as `running` in place of `TASK_RUNNING`.
fn word(state: TaskState) -> String {
    let name = state.to_string();
    name.trim_start_matches("TASK_").to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_frameworks_are_added_up_when_there_are_too_many() {
        let names: Vec<String> = (0..SHOWN + 3).map(|number| format!("f{number}")).collect();
        let with_tasks = |tasks| FrameworkSums {
            connected: 1,
            disconnected: 0,
            tasks: [(TaskState::Running, tasks)].into(),
        };
        let all = names.iter().zip(1..);
        let all = all.map(|(name, tasks)| (name.as_str(), with_tasks(tasks)));
        let shown = largest(all.collect());
        assert_eq!(shown.len(), SHOWN + 1);
        let (name, others) = shown.last().unwrap();
        assert_eq!((*name, others.connected), (OTHERS, 3));
        assert_eq!(others.tasks[&TaskState::Running], 1 + 2 + 3);
    }

    #[test]
    fn amounts_have_base_units() {
        let role: Role = "ops".parse().unwrap();
        let amount = Scalar::from_units(2);
        let (labels, value) = amount_of(&[&role], &ResourceName::MEM, amount);
        let expected = [("role", "ops"), ("resource", "mem"), ("unit", "bytes")];
        assert_eq!(labels, expected.map(|(name, value)| (name, value.to_owned())));
        assert_eq!(value, 2_097_152.0);
    }
}
