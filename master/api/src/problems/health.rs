//! The summaries of deployed programs. The crate `program-health` decides their health.

use program_health::{Health, Instances, judge};
use serde::{Deserialize, Serialize};
use small_code::SortIndirect;
use types::{FrameworkId, Role};

use super::{Facts, Problem, SchedulerReport, Severity, StoreReport, StoreState};
use crate::programs::HOSTS;
use crate::work::{Store, WorkStatus, kind, state};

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
    /// `None`: no replica or host has answered.
    pub store: Option<StoreState>,
    /// See [`StoreReport::reply_bytes`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reply_bytes: Option<u64>,
    /// True if its data is in PostgreSQL. It then has no replicas.
    #[serde(default)]
    pub has_database: bool,
}

impl ProgramSummary {
    /// Returns the path of its page at the master.
    pub fn page(&self) -> String {
        crate::programs::page(&self.role, &self.name)
    }

    /// Describes how full its store is. `None`: the store does not serve, or has not answered.
    pub fn usage(&self) -> Option<String> {
        StoreReport::new(self.store?, None).with_reply_bytes(self.reply_bytes).usage()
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
    details: &'a Store,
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
        let hosts = self.hosts.map(instances).or(self.details.hosts);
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
        let has_database = self.details.replicas == 0;
        let mut facts = self.scheduler.facts_of(&self.store.id, self.details);
        facts.tasks.hosts = hosts;
        facts.tasks.replicas = (!has_database).then(|| instances(self.store));
        facts.tasks.has_failure = own.iter().any(is_failure);
        facts.tasks.is_deploying = self.hosts.into_iter().chain([self.store]).any(is_deploying);
        ProgramSummary {
            has_database,
            name: self.name.to_owned(),
            role: self.scheduler.role.clone().unwrap_or_else(Role::any),
            framework_id: self.scheduler.framework_id.clone(),
            group: self.group.to_owned(),
            health: judge(&facts).health,
            reasons: own.iter().map(|problem| problem.text.clone()).collect(),
            hosts,
            replicas: facts.tasks.replicas.unwrap_or_default(),
            store,
            reply_bytes: facts.store.and_then(|store| store.reply_bytes),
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
            let details = store.store.as_ref()?;
            let name = &details.program;
            let (group, _) = store.id.rsplit_once('/')?;
            let hosts_id = format!("{group}/{HOSTS}");
            let mut all = scheduler.answer.iter().flat_map(|report| &report.work);
            let hosts = all.find(|it| it.kind == kind::SERVICE && it.id == hosts_id);
            Some(Reported { scheduler, name, details, group, store, hosts })
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::super::tests::reported;
    use super::*;
    use crate::work::Failure;

    const SERVING: Option<StoreState> =
        Some(StoreState::Serving { bytes: 1, limit: None, mail_bytes: 0, is_nearly_full: false });

    fn facts(hosts: WorkStatus, replicas: u64, state: Option<StoreState>, failed: u32) -> Facts {
        let mut store = WorkStatus::of_service("/bank/store", (replicas, 3), false, None);
        store.store = Some(Store { program: "bank".to_owned(), replicas: 3, ..Store::default() });
        let other = WorkStatus::of_service("/bank/web", (0, 1), false, None);
        let mut facts = reported([store, hosts, other]);
        let (report, id) = (&mut facts.schedulers[0], "/bank/store".to_owned());
        report.stores.extend(state.map(|state| (id.clone(), state)));
        report.backlogs.insert(id, from_value(json!({"failed": failed})).unwrap());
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
    fn hosts_report_the_health_of_a_program_in_a_database() {
        let (well, failing) = (json!({}), json!({"store_error": "read-only"}));
        let lost = json!({"has_lost_lease": true, "store_error": "read-only"});
        let divided = json!({"unreachable": ["10.0.0.1:1"]});
        let yielded = json!({"has_yielded": true});
        let choosing = json!({"scheduler_error": "it has panicked"});
        let unasked = json!({"lacks_launcher": true});
        let outdated = json!({"has_outdated_launcher": true});
        for (reports, state, failed, expected, fails_probe) in [
            (vec![&well, &well], SERVING, 0, "healthy ", false),
            (vec![&well, &well], SERVING, 1, "degraded entity-work-failed", false),
            (vec![&well, &lost], SERVING, 0, "degraded store-failing", false),
            (vec![&failing, &failing], None, 0, "degraded store-failing", false),
            (vec![&lost, &lost], None, 0, "down store-not-serving", false),
            (vec![&lost, &lost], SERVING, 0, "down store-not-serving", false),
            (vec![&well, &divided], SERVING, 0, "degraded hosts-divided", false),
            (vec![&well, &yielded], SERVING, 0, "degraded host-cut-off", true),
            (vec![&well, &choosing], SERVING, 0, "degraded offers-failing", false),
            (vec![&well, &unasked], SERVING, 0, "healthy ", false),
            (vec![&unasked, &unasked], SERVING, 0, "degraded launcher-absent", false),
            (vec![&well, &outdated], SERVING, 0, "degraded launcher-absent", false),
            (vec![], None, 0, "unknown store-unchecked", false),
        ] {
            let store = Store { program: "bank".to_owned(), ..Store::default() };
            let mut facts = reported([WorkStatus { store: Some(store.clone()), ..hosts(2, 2) }]);
            let (report, id) = (&mut facts.schedulers[0], "/bank/hosts".to_owned());
            report.stores.extend(state.map(|state| (id.clone(), state)));
            report.backlogs.insert(id.clone(), from_value(json!({"failed": failed})).unwrap());
            let hosts = report.hosts.entry(id.clone()).or_default();
            for (host, port) in reports.iter().zip(1_u16..) {
                hosts.insert(([10, 0, 0, 1], port).into(), from_value((*host).clone()).unwrap());
            }
            let findings = judge(&report.facts_of(&id, &store)).findings;
            assert_eq!(findings.iter().any(|found| found.code.fails_probe()), fails_probe);
            let codes: String = facts.of_programs().into_iter().map(|found| found.code).collect();
            let summary = &facts.programs()[0];
            assert_eq!(format!("{} {codes}", summary.health), expected);
            let has_error = reports.iter().any(|host| host["store_error"].is_string());
            assert_eq!(summary.reasons.concat().ends_with("read-only"), has_error);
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
