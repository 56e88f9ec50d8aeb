//! Problems of the stores of deployed programs.

use serde::{Deserialize, Serialize};

use super::{Facts, Problem, Subject, group};
use crate::clock::elapsed;

/// The answer of a replica to `GET /`. Earlier releases send and read only the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StoreReport {
    /// Condition of the store.
    #[serde(flatten)]
    pub state: StoreState,
    /// `None`: the replica has not counted the waiting work in time, or has an earlier version.
    #[serde(default)]
    pub backlog: Option<Backlog>,
}

impl StoreReport {
    /// Creates a report.
    pub fn new(state: StoreState, backlog: Option<Backlog>) -> StoreReport {
        StoreReport { state, backlog }
    }
}

/// The posts, reminders and starts of entities that have failed, or are overdue by a minute.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Backlog {
    /// Number of items that have failed.
    pub failed: u32,
    /// Number of other items that are overdue. The posts between two entities count as one.
    pub overdue: u32,
    /// Age of the oldest item in milliseconds. `None`: no item has a known age.
    pub oldest_ms: Option<u64>,
    /// True if counting has stopped at its limit.
    pub has_more: bool,
}

impl Backlog {
    /// Returns the code and the text of the problem of a program. `None`: it has none.
    fn trouble(&self, name: &str) -> Option<(&'static str, String)> {
        let (code, counts) = match (self.failed, self.overdue) {
            (0, 0) => return None,
            (0, overdue) => ("entity-work-overdue", format!("{overdue} overdue")),
            (failed, 0) => ("entity-work-failed", format!("{failed} failed")),
            (failed, overdue) => {
                ("entity-work-failed", format!("{failed} failed and {overdue} overdue"))
            }
        };
        let at_least = if self.has_more { "at least " } else { "" };
        let oldest = self.oldest_ms.map(|ms| format!(", for up to {}", elapsed(ms, 0)));
        let text = format!(
            "posts, timers or starts of entities wait in {name}: {at_least}{counts}{}. `tepui actors show {name} --waiting` \
             lists them",
            oldest.unwrap_or_default()
        );
        Some((code, text))
    }
}

/// The state of a store, as its replicas report it over HTTP.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "condition", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum StoreState {
    /// The store works. Sizes are in bytes.
    Serving {
        /// Size of the data.
        bytes: u64,
        /// `None`: no limit.
        limit: Option<u64>,
        /// Size of the posts that wait or have failed.
        mail_bytes: u64,
        /// True if the data or the posts are near their limit.
        is_nearly_full: bool,
    },
    /// No replica has data.
    Blank,
    /// More than half of the replicas have lost their data.
    MajorityLost,
    /// No leader answers.
    #[serde(other)]
    Unavailable,
}

impl StoreState {
    /// Describes how full the store is. `None`: it does not serve.
    pub fn usage(&self) -> Option<String> {
        let StoreState::Serving { bytes, limit, mail_bytes, .. } = *self else {
            return None;
        };
        let of_limit = limit
            .filter(|limit| *limit > 0)
            .map(|limit| format!(" of {} ({} %)", size(limit), bytes.saturating_mul(100) / limit));
        Some(format!(
            "{}{}, with {} of posts",
            size(bytes),
            of_limit.unwrap_or_default(),
            size(mail_bytes)
        ))
    }

    /// Says what is wrong with the store of a program, and what to do. `None`: nothing is.
    pub fn trouble(&self, name: &str, group: &str) -> Option<String> {
        Some(match self {
            StoreState::Serving { is_nearly_full: false, .. } => return None,
            StoreState::Serving { .. } => format!(
                "the store of {name} is nearly full: {}. Posts may take a quarter. Delete entities, resolve the failed posts in \
                 `tepui actors show {name}`, or run `tepui actors deploy` with a larger --store-size",
                self.usage()?
            ),
            StoreState::Blank => format!(
                "the store of {name} has lost its data: run `tepui actors restore {name} FILE` with a backup, or `tepui actors \
                 restore {name} --empty`"
            ),
            StoreState::MajorityLost => format!(
                "more than half of the replicas of {name} have lost their data. `tepui actors restore {name} --from-remaining` \
                 continues with the others, which may lack the last confirmed events"
            ),
            StoreState::Unavailable => format!(
                "the store of {name} does not answer: its replicas have no leader. More than half of them must run with their \
                 data, or all for `tepui actors restore`. If they do, their machines are overloaded or cannot reach each other. \
                 `tepui services show {group}/store` says what they wait for"
            ),
        })
    }
}

fn size(bytes: u64) -> String {
    match bytes {
        ..0x10_0000 => format!("{} KiB", bytes.div_ceil(1 << 10)),
        _ => format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20)),
    }
}

impl Facts {
    pub(super) fn of_programs(&self) -> Vec<Problem> {
        let mut found = Vec::new();
        for (scheduler, work) in self.work() {
            let Some(store) = &work.store else { continue };
            let (name, state) = (&store.program, scheduler.stores.get(&work.id));
            let subject = |id| Subject {
                name: &work.id,
                framework_id: Some(&scheduler.framework_id),
                ..Subject::new("store", id)
            };
            let (code, impact) = match state {
                Some(StoreState::Serving { .. }) => ("store-nearly-full", group::OTHER),
                Some(_) | None => ("store-not-serving", group::DOWN),
            };
            let (parent, _) = work.id.rsplit_once('/').unwrap_or_default();
            let trouble = state.and_then(|state| state.trouble(name, parent));
            found.extend(trouble.map(|text| subject(name).problem(code, impact, text)));
            let backlog = scheduler.backlogs.get(&work.id);
            if let Some((code, text)) = backlog.and_then(|backlog| backlog.trouble(name)) {
                found.push(subject(name).problem(code, group::DEGRADED, text));
            }
            if backlog.is_none() && matches!(state, Some(StoreState::Serving { .. })) {
                let text = format!(
                    "the waiting work of {name} was not checked, because its replicas are slow or have an earlier version. After \
                     an upgrade, run `tepui services restart {}`",
                    work.id.trim_start_matches('/')
                );
                found.push(subject(name).notice("store-unchecked", group::OTHER, text));
            }
            let (absent, replicas) = (store.absent.len(), store.replicas as usize);
            if state.is_none() && absent < replicas {
                let text = format!(
                    "the store of {name} was not checked, because no replica has answered the master"
                );
                found.push(subject(name).notice("store-unchecked", group::OTHER, text));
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
    use super::super::tests::{reported, service};
    use super::*;
    use crate::work::Store;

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
    fn failed_and_overdue_work_is_a_problem() {
        let line = |backlog| with_backlog(3, &[], serving(false), backlog).concat();
        let late = Backlog { overdue: 2, oldest_ms: Some(130_000), ..Backlog::default() };
        let text = "! posts, timers or starts of entities wait in bank: 2 overdue, for up to 2m. `tepui actors show bank \
                    --waiting` lists them";
        assert_eq!(line(Some(late)), text);
        let many = Backlog { failed: 1, oldest_ms: None, has_more: true, ..late };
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
