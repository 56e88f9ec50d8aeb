//! The health of a deployed program: one word for its hosts, its store and its waiting work.

use std::fmt;

use serde::{Deserialize, Serialize};
use types::small_code::SortIndirect;
use types::{FrameworkId, Role};

use super::{Facts, Problem, SchedulerReport, Severity, StoreState};
use crate::programs::HOSTS;
use crate::work::{WorkStatus, kind, state};

/// Whether a deployed program serves its clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Health {
    /// All hosts and replicas are ready, and no work has failed.
    Healthy,
    /// Its hosts or replicas are being replaced, and nothing has failed.
    Deploying,
    /// It serves, but tasks are missing, a new version fails, work has failed, or the store is nearly full.
    Degraded,
    /// No host is ready, or the store does not serve.
    Down,
    /// It was scaled to no hosts.
    Stopped,
    /// The store or its waiting work could not be checked.
    #[serde(other)]
    Unknown,
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Health::Healthy => "healthy",
            Health::Deploying => "deploying",
            Health::Degraded => "degraded",
            Health::Down => "down",
            Health::Stopped => "stopped",
            Health::Unknown => "unknown",
        })
    }
}

/// The number of instances of an app that are ready, and that it should have.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Instances {
    /// Number of instances that are ready.
    pub ready: u64,
    /// Number of instances in its definition.
    pub wanted: u64,
}

impl Instances {
    /// Creates the numbers.
    pub fn new(ready: u64, wanted: u64) -> Instances {
        Instances { ready, wanted }
    }

    /// Describes the instances: `3 hosts`, `2 of 3 replicas`.
    pub fn counted(self, noun: &str) -> String {
        let Instances { ready, wanted } = self;
        let plural = if wanted == 1 { "" } else { "s" };
        let part = if ready < wanted { format!("{ready} of ") } else { String::new() };
        format!("{part}{wanted} {noun}{plural}")
    }
}

/// A deployed program, as `tepui status` and the console show it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ProgramSummary {
    /// Name of the program.
    pub name: String,
    /// Role of its scheduler.
    pub role: Role,
    /// Framework of its scheduler.
    pub framework_id: FrameworkId,
    /// Id of the group with its two apps, such as `/bank`.
    pub group: String,
    /// Whether it serves its clients.
    pub health: Health,
    /// The texts of its problems and notices, the worst first.
    pub reasons: Vec<String>,
    /// `None`: its scheduler has an earlier version, and reports no problem of the hosts.
    pub hosts: Option<Instances>,
    /// The replicas of its store.
    pub replicas: Instances,
    /// `None`: no replica has answered.
    pub store: Option<StoreState>,
    /// True if its data is in PostgreSQL, which the master does not check. It then has no replicas.
    #[serde(default)]
    pub has_database: bool,
}

impl ProgramSummary {
    /// Returns the path of its page at the master.
    pub fn page(&self) -> String {
        crate::programs::page(&self.role, &self.name)
    }

    /// Describes it without its name: `degraded, 2 of 3 hosts, 3 replicas`.
    pub fn described(&self) -> String {
        let hosts = self.hosts.map(|hosts| format!("{}, ", hosts.counted("host")));
        let replicas = if self.has_database {
            "data in PostgreSQL".to_owned()
        } else {
            self.replicas.counted("replica")
        };
        format!("{}, {}{replicas}", self.health, hosts.unwrap_or_default())
    }
}

/// The apps of a program in the report of its scheduler.
struct Reported<'a> {
    scheduler: &'a SchedulerReport,
    name: &'a str,
    group: &'a str,
    store: &'a WorkStatus,
    /// `None`: the hosts need no attention.
    hosts: Option<&'a WorkStatus>,
}

impl Reported<'_> {
    fn is_subject_of(&self, problem: &Problem) -> bool {
        let is_app = |work: &WorkStatus| work.id == problem.name;
        problem.framework_id.as_ref() == Some(&self.scheduler.framework_id)
            && [kind::SERVICE, "store"].contains(&problem.kind.as_str())
            && self.hosts.into_iter().chain([self.store]).any(is_app)
    }

    fn summary(&self, problems: &[Problem]) -> ProgramSummary {
        let instances = |work: &WorkStatus| Instances::new(work.ready, work.wanted);
        let hosts = self.hosts.map(instances).or_else(|| self.store.store.as_ref()?.hosts);
        let store = self.scheduler.stores.get(&self.store.id).copied();
        let mut own: Vec<&Problem> = problems.iter().filter(|it| self.is_subject_of(it)).collect();
        own.sort_indirect_by_key(|it| {
            (it.severity == Severity::Notice, it.code != "store-not-serving")
        });
        let is_deploying = |work: &WorkStatus| work.state == state::DEPLOYING;
        let is_failure = |it: &&Problem| {
            it.severity == Severity::Problem
                || ["service-unstable", "deployment-stuck"].contains(&it.code.as_str())
        };
        let health = match (hosts, store) {
            (Some(Instances { wanted: 0, .. }), _) => Health::Stopped,
            (Some(Instances { ready: 0, .. }), _) => Health::Down,
            (_, Some(state)) if state.usage().is_none() => Health::Down,
            (_, None) if self.store.ready == 0 => Health::Down,
            _ if own.iter().any(is_failure) => Health::Degraded,
            _ if self.hosts.into_iter().chain([self.store]).any(is_deploying) => Health::Deploying,
            _ if own.iter().any(|it| it.code == "store-unchecked") => Health::Unknown,
            (_, None) => Health::Unknown,
            (_, Some(_)) => Health::Healthy,
        };
        let has_database = self.store.store.as_ref().is_some_and(|store| store.replicas == 0);
        let mut reasons: Vec<String> = own.iter().map(|it| it.text.clone()).collect();
        reasons.extend(has_database.then(|| {
            format!(
                "the master does not check PostgreSQL: see `tepui actors show {} --store=URL`",
                self.name
            )
        }));
        ProgramSummary {
            has_database,
            name: self.name.to_owned(),
            role: self.scheduler.role.clone().unwrap_or_else(Role::any),
            framework_id: self.scheduler.framework_id.clone(),
            group: self.group.to_owned(),
            health,
            reasons,
            hosts,
            replicas: if has_database { Instances::default() } else { instances(self.store) },
            store,
        }
    }
}

impl Facts {
    /// Returns the deployed programs, by name. Needs only the reports of the schedulers, and the time.
    pub fn programs(&self) -> Vec<ProgramSummary> {
        let problems = [self.of_work(), self.of_programs()].concat();
        let mut all: Vec<_> = self.reported_programs().map(|it| it.summary(&problems)).collect();
        all.sort_indirect_by(|a, b| (&a.name, &a.role).cmp(&(&b.name, &b.role)));
        all
    }

    /// Sets [`Problem::program`].
    pub(super) fn name_programs(&self, problems: &mut [Problem]) {
        for program in self.reported_programs() {
            for problem in problems.iter_mut().filter(|it| program.is_subject_of(it)) {
                problem.program = Some(program.name.to_owned());
            }
        }
    }

    fn reported_programs(&self) -> impl Iterator<Item = Reported<'_>> {
        self.work().filter_map(|(scheduler, store)| {
            let name = &store.store.as_ref()?.program;
            let (group, _) = store.id.rsplit_once('/')?;
            let hosts_id = format!("{group}/{HOSTS}");
            let mut all = scheduler.answer.iter().flat_map(|report| &report.work);
            let hosts = all.find(|it| it.kind == kind::SERVICE && it.id == hosts_id);
            Some(Reported { scheduler, name, group, store, hosts })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::Backlog;
    use super::super::tests::reported;
    use super::*;
    use crate::work::{Failure, Store};

    const SERVING: Option<StoreState> =
        Some(StoreState::Serving { bytes: 1, limit: None, mail_bytes: 0, is_nearly_full: false });

    fn facts(hosts: WorkStatus, replicas: u64, state: Option<StoreState>, failed: u32) -> Facts {
        let mut store = WorkStatus::of_service("/bank/store", (replicas, 3), false, None);
        store.store = Some(Store { program: "bank".to_owned(), replicas: 3, ..Store::default() });
        let other = WorkStatus::of_service("/bank/web", (0, 1), false, None);
        let mut facts = reported([store, hosts, other]);
        let (report, id) = (&mut facts.schedulers[0], "/bank/store".to_owned());
        report.stores.extend(state.map(|state| (id.clone(), state)));
        report.backlogs.insert(id, Backlog { failed, ..Backlog::default() });
        facts
    }

    fn hosts(ready: u64, wanted: u64) -> WorkStatus {
        WorkStatus::of_service("/bank/hosts", (ready, wanted), false, None)
    }

    #[test]
    fn health_is_the_worst_of_hosts_store_and_work() {
        let upgrade = |failure| WorkStatus {
            since_ms: u64::MAX / 2,
            ..WorkStatus::of_service("/bank/hosts", (3, 3), true, failure)
        };
        let panicked = Some(Failure::new("panicked", 0, 1));
        let silent = Some(StoreState::Unavailable);
        for (facts, expected) in [
            (facts(hosts(3, 3), 3, SERVING, 0), "healthy, 3 hosts, 3 replicas"),
            (facts(hosts(2, 3), 3, SERVING, 0), "degraded, 2 of 3 hosts, 3 replicas"),
            (facts(hosts(3, 3), 2, SERVING, 0), "degraded, 3 hosts, 2 of 3 replicas"),
            (facts(hosts(3, 3), 3, SERVING, 1), "degraded, 3 hosts, 3 replicas"),
            (facts(hosts(3, 3), 3, silent, 0), "down, 3 hosts, 3 replicas"),
            (facts(hosts(3, 3), 0, None, 0), "down, 3 hosts, 0 of 3 replicas"),
            (facts(hosts(0, 3), 3, SERVING, 0), "down, 0 of 3 hosts, 3 replicas"),
            (facts(hosts(0, 0), 3, SERVING, 0), "stopped, 0 hosts, 3 replicas"),
            (facts(hosts(3, 3), 3, None, 0), "unknown, 3 hosts, 3 replicas"),
            (facts(upgrade(None), 3, SERVING, 0), "deploying, 3 hosts, 3 replicas"),
            (facts(upgrade(panicked), 3, SERVING, 0), "degraded, 3 hosts, 3 replicas"),
        ] {
            assert_eq!(facts.programs()[0].described(), expected);
        }
    }

    #[test]
    fn program_is_not_healthy_while_its_waiting_work_is_unknown() {
        let mut facts = facts(hosts(3, 3), 3, SERVING, 1);
        facts.schedulers[0].backlogs.clear();
        assert_eq!(facts.programs()[0].health, Health::Unknown);
    }

    #[test]
    fn only_problems_of_its_two_apps_belong_to_a_program() {
        let facts = facts(hosts(2, 3), 3, Some(StoreState::Unavailable), 0);
        let problems = facts.problems();
        let named = |it: &Problem| (it.name.clone(), it.program.is_some(), it.group.clone());
        let named: Vec<_> =
            problems.iter().filter(|it| it.name.starts_with('/')).map(named).collect();
        let expected = [
            ("/bank/web", false, "down"),
            ("/bank/hosts", true, "degraded"),
            ("/bank/store", true, "down"),
        ];
        assert_eq!(
            named,
            expected.map(|(name, is, group)| (name.to_owned(), is, group.to_owned()))
        );
        let reasons = &facts.programs()[0].reasons;
        assert!(reasons.len() == 2 && reasons[0].starts_with("the store of bank"), "{reasons:?}");
    }
}
