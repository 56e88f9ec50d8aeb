//! Results of a simulation: by role, by account, and by the size of jobs.

use std::collections::BTreeMap;

use serde::Serialize;
use types::{Priority, Resources, Role};

/// Minimum duration with which a job counts for the slowdown, in milliseconds. Otherwise the shortest jobs would decide
/// it.
const SLOWDOWN_MIN_MS: u64 = 600_000;

/// What happened to the tasks of a role.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct RoleOutcome {
    /// Number of tasks that started.
    pub started: u64,
    /// Number of tasks that never had room.
    pub never_started: u64,
    /// Number of times that a task was stopped to make room for another one, or lost its agent.
    pub stopped: u64,
    /// Time that half of the tasks waited at most, in milliseconds.
    pub median_wait_ms: u64,
    /// Longest time that a task waited, in milliseconds.
    pub longest_wait_ms: u64,
    /// Average part of all cpus that the tasks used, in percent.
    pub cpus_percent: f64,
    /// Part of the cpu time of all roles that the tasks used, in percent.
    pub share_percent: f64,
    /// Part of the cpu time of all roles that each named account used, in percent.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub account_percents: BTreeMap<String, f64>,
    #[serde(skip)]
    pub(crate) waits_ms: Vec<u64>,
}

/// Size of a job: a single task, or all tasks of a gang. Its largest part of the cpus, memory and GPUs counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum JobSize {
    /// A task that needs at most half of the largest agent.
    Small,
    /// A task that needs more.
    Large,
    /// Several tasks that together need less than a quarter of the cluster.
    Gang,
    /// Several tasks that need more.
    Wide,
}

impl JobSize {
    /// Returns the size of `tasks` tasks that start together.
    pub(crate) fn of(need: &Resources, tasks: u32, capacity: &Capacity) -> JobSize {
        let need = amounts(need);
        let part_of = |all: [f64; 3]| {
            let parts = need.iter().zip(all).filter(|(_, all)| *all > 0.0);
            parts.map(|(need, all)| need / all).fold(0.0, f64::max)
        };
        match tasks {
            ..=1 if part_of(capacity.largest) > 0.5 => JobSize::Large,
            ..=1 => JobSize::Small,
            _ if part_of(capacity.total) * f64::from(tasks) >= 0.25 - 1e-9 => JobSize::Wide,
            _ => JobSize::Gang,
        }
    }

    /// Returns the name, such as `small`.
    pub const fn name(self) -> &'static str {
        match self {
            JobSize::Small => "small",
            JobSize::Large => "large",
            JobSize::Gang => "gang",
            JobSize::Wide => "wide",
        }
    }
}

/// Cpus, memory and GPUs of the cluster.
#[derive(Debug, Default)]
pub(crate) struct Capacity {
    total: [f64; 3],
    /// The most that an agent has had.
    largest: [f64; 3],
}

impl Capacity {
    pub(crate) fn add(&mut self, agent: &Resources) {
        for (at, amount) in amounts(agent).into_iter().enumerate() {
            self.total[at] += amount;
            self.largest[at] = self.largest[at].max(amount);
        }
    }

    pub(crate) fn remove(&mut self, agent: &Resources) {
        for (total, amount) in self.total.iter_mut().zip(amounts(agent)) {
            *total -= amount;
        }
    }

    pub(crate) fn cpus(&self) -> f64 {
        self.total[0]
    }
}

fn amounts(resources: &Resources) -> [f64; 3] {
    [resources.total_cpus(), resources.total_mem_mib(), resources.total_gpus()]
        .map(|it| it.as_f64())
}

/// Class of jobs whose waits are summed.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct JobClass {
    /// Role of the jobs.
    pub role: Role,
    /// Their account. `None`: the default one.
    pub account: Option<String>,
    /// Their size.
    pub size: JobSize,
    /// Their priority.
    pub priority: Priority,
}

/// How long jobs have waited for their first start. Jobs that never started do not count.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Waits {
    /// Number of jobs.
    pub jobs: u64,
    /// Mean wait in milliseconds.
    pub mean_wait_ms: u64,
    /// Longest wait in milliseconds.
    pub longest_wait_ms: u64,
    /// Mean of the time from the submission to the end, divided by the duration of the job or by ten minutes if that is
    /// more. Each job counts with at least 1.
    pub slowdown: f64,
}

/// Sums for the jobs of a class. Each task of a gang counts as a part of one job.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Sums {
    started: f64,
    wait_ms: f64,
    longest_wait_ms: u64,
    ended: f64,
    slowdown: f64,
    cpu_ms: f64,
}

impl Sums {
    /// Counts the first start of a task that is this `part` of a job.
    pub(crate) fn started(&mut self, part: f64, wait_ms: u64) {
        self.started += part;
        self.wait_ms += part * wait_ms as f64;
        self.longest_wait_ms = self.longest_wait_ms.max(wait_ms);
    }

    /// Counts a task that ran to its end, `took_ms` after its submission.
    pub(crate) fn ended(&mut self, part: f64, took_ms: u64, runs_ms: u64) {
        self.ended += part;
        self.slowdown += part * (took_ms as f64 / runs_ms.max(SLOWDOWN_MIN_MS) as f64).max(1.0);
    }

    pub(crate) fn used(&mut self, cpu_ms: f64) {
        self.cpu_ms += cpu_ms;
    }
}

/// Results of a simulation.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Outcome {
    /// Time at which the last task ended, in milliseconds.
    pub duration_ms: u64,
    /// Results by role.
    pub roles: BTreeMap<Role, RoleOutcome>,
    /// Waits by the size of the jobs.
    pub sizes: BTreeMap<JobSize, Waits>,
    /// Average part of all cpus that tasks used, without lost work, in percent.
    pub used_percent: f64,
    /// Part of the used cpu time that was lost because tasks were stopped, in percent.
    pub lost_percent: f64,
    #[serde(skip)]
    pub(crate) lost_cpu_ms: f64,
    #[serde(skip)]
    pub(crate) classes: BTreeMap<JobClass, Sums>,
}

impl Outcome {
    /// Returns the waits of all jobs of some classes.
    pub fn waits(&self, counts: impl Fn(&JobClass) -> bool) -> Waits {
        let all = || self.classes.iter().filter(|(class, _)| counts(class)).map(|(_, sums)| sums);
        let sum = |of: fn(&Sums) -> f64| all().map(of).sum::<f64>();
        let (started, ended) = (sum(|it| it.started), sum(|it| it.ended));
        Waits {
            jobs: started.round() as u64,
            mean_wait_ms: ratio(sum(|it| it.wait_ms), started).round() as u64,
            longest_wait_ms: all().map(|it| it.longest_wait_ms).max().unwrap_or(0),
            slowdown: ratio(sum(|it| it.slowdown), ended),
        }
    }

    /// Computes the sums. `cpu_ms`: what all agents had, in cpus times milliseconds.
    pub(crate) fn finish(&mut self, cpu_ms: f64) {
        let used: f64 = self.classes.values().map(|sums| sums.cpu_ms).sum();
        self.used_percent = 100.0 * ratio(used - self.lost_cpu_ms, cpu_ms);
        self.lost_percent = 100.0 * ratio(self.lost_cpu_ms, used);
        for (class, sums) in &self.classes {
            let role = self.roles.entry(class.role.clone()).or_default();
            let share = 100.0 * ratio(sums.cpu_ms, used);
            role.cpus_percent += 100.0 * ratio(sums.cpu_ms, cpu_ms);
            role.share_percent += share;
            if let Some(account) = &class.account {
                *role.account_percents.entry(account.clone()).or_default() += share;
            }
        }
        for size in [JobSize::Small, JobSize::Large, JobSize::Gang, JobSize::Wide] {
            let waits = self.waits(|class| class.size == size);
            self.sizes.extend((waits.jobs > 0).then_some((size, waits)));
        }
        for role in self.roles.values_mut() {
            role.waits_ms.sort_unstable();
            role.started = role.waits_ms.len() as u64;
            let middle = role.waits_ms.len().saturating_sub(1) / 2;
            role.median_wait_ms = role.waits_ms.get(middle).copied().unwrap_or(0);
            role.longest_wait_ms = role.waits_ms.last().copied().unwrap_or(0);
        }
    }
}

/// Divides two sums. Returns 0 if nothing was counted.
fn ratio(part: f64, all: f64) -> f64 {
    if all > 0.0 { part / all } else { 0.0 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{parse, simulate, simulate_until};

    const AGENTS: &str = r#"{"agent": "n1", "resources": "cpus:2;gpus:2"}
        {"agent": "n2", "resources": "cpus:2"}"#;

    #[test]
    fn size_is_that_of_the_scarcest_resource() {
        let mut capacity = Capacity::default();
        (0..10).for_each(|_| capacity.add(&"cpus:8;gpus:4".parse().unwrap()));
        let size = |need: &str, tasks| JobSize::of(&need.parse().unwrap(), tasks, &capacity);
        assert_eq!(size("cpus:4;mem:9", 1), JobSize::Small);
        assert_eq!(size("cpus:1;gpus:3", 1), JobSize::Large);
        assert_eq!((size("cpus:4", 4), size("cpus:4", 5)), (JobSize::Gang, JobSize::Wide));
    }

    #[test]
    fn gang_counts_as_one_job_and_loses_all_its_work() {
        let trace = format!(
            r#"{AGENTS}
            {{"tasks": 2, "need": "cpus:2", "runs": 1000, "gang": true}}
            {{"at": 500, "agent": "n2", "resources": "cpus:2"}}"#
        );
        let outcome = simulate(&parse(&trace).unwrap()).unwrap();
        let expected = Waits { jobs: 1, mean_wait_ms: 0, longest_wait_ms: 0, slowdown: 1.5 };
        assert_eq!(outcome.sizes, BTreeMap::from([(JobSize::Wide, expected)]));
        assert_eq!((outcome.lost_percent.round(), outcome.used_percent.round()), (33.0, 67.0));
    }

    #[test]
    fn shares_count_up_to_a_time_and_waits_to_the_end() {
        let trace = format!(
            r#"{AGENTS}
            {{"tasks": 4, "need": "cpus:1", "runs": 30, "account": "ann"}}
            {{"at": 10, "tasks": 1, "need": "cpus:2", "runs": 900, "account": "bob"}}"#
        );
        let until = Some(std::time::Duration::from_secs(50));
        let outcome = simulate_until(&parse(&trace).unwrap(), until).unwrap();
        let percents = outcome.roles[&Role::any()].account_percents.values();
        assert!(percents.eq(&[75.0, 25.0]), "{outcome:?}");
        assert_eq!(outcome.used_percent, 80.0);
        assert_eq!(outcome.sizes[&JobSize::Large].mean_wait_ms, 20_000);
    }
}
