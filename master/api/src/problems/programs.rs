//! Problems of the stores of deployed programs.

use program_health::{Code, Finding, StoreReport, judge};

use super::{Facts, Problem, SchedulerReport, Subject, group};
use crate::work::Store;

impl SchedulerReport {
    /// Returns the facts that the replicas or hosts of a service have reported.
    pub(super) fn facts_of(&self, service: &str, store: &Store) -> program_health::Facts {
        let mut facts = program_health::Facts::new(&store.program);
        let (group, _) = service.rsplit_once('/').unwrap_or_default();
        facts.replica_group = (store.replicas > 0).then(|| group.to_owned());
        let backlog = self.backlogs.get(service).copied();
        let report = self.stores.get(service).map(|state| StoreReport::new(*state, backlog));
        facts.store = report.map(|it| it.with_reply_bytes(self.reply_bytes.get(service).copied()));
        facts.hosts = self.hosts.get(service).cloned().unwrap_or_default();
        facts
    }
}

impl Facts {
    pub(super) fn of_programs(&self) -> Vec<Problem> {
        let mut found = Vec::new();
        for (scheduler, work) in self.work() {
            let Some(store) = &work.store else { continue };
            let (name, facts) = (&store.program, scheduler.facts_of(&work.id, store));
            let subject = |id| Subject {
                name: &work.id,
                framework_id: Some(&scheduler.framework_id),
                ..Subject::new("store", id)
            };
            let (absent, replicas) = (store.absent.len(), store.replicas as usize);
            let can_answer = if replicas == 0 { work.ready > 0 } else { absent < replicas };
            for Finding { code, text, .. } in judge(&facts).findings {
                let impact = match code {
                    Code::StoreNotServing => group::DOWN,
                    Code::StoreNearlyFull | Code::KeysFillStore | Code::StoreUnchecked => {
                        group::OTHER
                    }
                    _ => group::DEGRADED,
                };
                if !code.is_notice() {
                    found.push(subject(name).problem(code.as_str(), impact, text));
                } else if can_answer {
                    found.push(subject(name).notice(code.as_str(), impact, text));
                }
            }
            let effect = if absent * 2 < replicas {
                "on a machine without one, and copies the data from the others".to_owned()
            } else {
                format!("without data. Then see `tepui actors restore {name} --help`")
            };
            for (slot, hostname) in &store.absent {
                let replica = format!("{}.{slot}", work.id.trim_start_matches('/'));
                let text = format!(
                    "replica {replica} waits for its data on {hostname}. If that is lost for good, `tepui services abandon {replica}` \
                     starts a new replica {effect}"
                );
                let it = Subject { id: &replica, ..subject(name) };
                found.push(it.problem("replica-absent", group::OTHER, text));
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use program_health::{Backlog, StoreState};
    use serde::Deserialize as _;

    use super::super::tests::{reported, service};
    use super::*;

    fn lines(replicas: u32, absent: &[u32], state: Option<StoreState>) -> Vec<String> {
        with_backlog(replicas, absent, state, Some(Backlog::default()))
    }

    fn with_backlog(
        replicas: u32,
        absent: &[u32],
        state: Option<StoreState>,
        backlog: Option<Backlog>,
    ) -> Vec<String> {
        let mut work = service("/bank/store", 3, false);
        work.store = Some(Store {
            program: "bank".to_owned(),
            replicas,
            tasks: Vec::new(),
            hosts: None,
            absent: absent.iter().map(|it| (*it, format!("n{it}"))).collect(),
        });
        let mut facts = reported([work]);
        let state = state.map(|state| ("/bank/store".to_owned(), state));
        facts.schedulers[0].stores.extend(state);
        facts.schedulers[0].backlogs.extend(backlog.map(|it| ("/bank/store".to_owned(), it)));
        super::super::lines(&facts.problems())
    }

    fn serving(is_nearly_full: bool) -> Option<StoreState> {
        Some(StoreState::Serving {
            bytes: 205 << 20,
            limit: Some(256 << 20),
            mail_bytes: 100,
            is_nearly_full,
        })
    }

    #[test]
    fn store_that_is_nearly_full_or_has_lost_data_is_a_problem() {
        assert_eq!(lines(3, &[], serving(false)), [""; 0]);
        let full = &lines(3, &[], serving(true))[0];
        assert!(
            full.starts_with("! the store of bank is nearly full: 205.0 MiB of 256.0 MiB (80 %)"),
            "{full}"
        );
        assert!(lines(3, &[], Some(StoreState::Blank))[0].contains("restore bank FILE"));
        assert!(lines(3, &[], Some(StoreState::MajorityLost))[0].contains("--from-remaining"));
        assert!(lines(3, &[], None)[0].starts_with("- the store of bank was not checked"));
    }

    #[test]
    fn keys_are_a_problem_if_twice_as_many_would_not_fit() {
        for (bytes, keys, limit, is_problem) in [
            (49, Some(49), Some(100), false),
            (50, Some(50), Some(100), true),
            (70, Some(29), Some(100), false),
            (70, Some(30), Some(100), true),
            (105, Some(90), Some(100), true),
            (100, Some(24), Some(100), false),
            (100, None, Some(100), false),
            (100, Some(100), None, false),
        ] {
            let state = StoreState::Serving { bytes, limit, mail_bytes: 0, is_nearly_full: false };
            let mut facts = program_health::Facts::new("bank");
            facts.store = Some(StoreReport::new(state, None).with_reply_bytes(keys));
            let found = judge(&facts).findings.iter().any(|it| it.code == Code::KeysFillStore);
            assert_eq!(found, is_problem, "{facts:?}");
        }
    }

    #[test]
    fn failed_and_overdue_work_is_a_problem() {
        let line = |backlog| with_backlog(3, &[], serving(false), backlog).concat();
        let mut late = Backlog::default();
        (late.overdue, late.oldest_ms) = (2, Some(130_000));
        let text = "! posts, timers or starts of entities wait in bank: 2 overdue, for up to 2m. `tepui actors show bank \
                    --waiting` lists them";
        assert_eq!(line(Some(late)), text);
        let mut many = late;
        (many.failed, many.oldest_ms, many.has_more) = (1, None, true);
        assert!(line(Some(many)).contains("at least 1 failed and 2 overdue. "));
        assert!(line(None).starts_with("- the waiting work of bank was not checked"));
    }

    #[test]
    fn reports_and_states_of_earlier_releases_are_interchangeable() {
        for state in [serving(true).unwrap(), StoreState::Blank, StoreState::Unavailable] {
            let report = StoreReport::new(state, Some(Backlog::default()));
            let (new, old) = (serde_json::json!(report), serde_json::json!(state));
            assert_eq!(StoreReport::deserialize(&new).unwrap(), report);
            assert_eq!(StoreState::deserialize(&new).unwrap(), state);
            assert_eq!(StoreReport::deserialize(&old).unwrap(), StoreReport::new(state, None));
        }
    }

    #[test]
    fn absent_replica_is_named_with_its_command() {
        let one = &lines(3, &[2], serving(false))[0];
        assert!(
            one.contains("on n2") && one.contains("`tepui services abandon bank/store.2`"),
            "{one}"
        );
        assert!(one.ends_with("copies the data from the others"), "{one}");
        assert!(lines(1, &[1], None)[0].contains("without data"));
        assert!(lines(3, &[1, 2], Some(StoreState::Unavailable))[2].contains("without data"));
    }
}
