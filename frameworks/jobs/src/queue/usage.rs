//! The resources that runs have held, summed by day, role and user. The sums do not affect the order of runs.

use api::usage::{DAY_MS, by_day};
use libproc::__private::fnv1a;
use sdk::{Calls, Kept};
use serde::{Deserialize, Serialize};
use small_code::SortedMap;
use types::Role;

use super::{Origin, Queue};
use crate::ids::RunId;

pub use api::usage::{USAGE_DAYS, Usage, Used};

/// Beginning of the names of stored sums.
const PREFIX: &str = "usage/";

/// Days since 1970 in UTC, role and user.
type Key = (u64, Role, String);

/// A stored sum.
#[derive(Serialize, Deserialize)]
struct Record {
    key: Key,
    used: Used,
}

/// The sums of the attempts that have ended.
#[derive(Debug, Default)]
pub(super) struct Ledger(SortedMap<Key, Used>);

impl Ledger {
    pub(super) fn restore(kept: &mut Kept) -> Result<Ledger, state::Error> {
        let mut sums = SortedMap::new();
        for (_, record) in kept.take_all_up_to::<Record, 1>(PREFIX)? {
            sums.insert(record.key, record.used);
        }
        Ok(Ledger(sums))
    }

    /// Adds to a sum, and deletes those that are too old by its day.
    fn add(&mut self, key: Key, more: Used, calls: &mut Calls) {
        while let Some(oldest) = self.0.first_entry()
            && oldest.key().0 + USAGE_DAYS < key.0
        {
            calls.expunge(name(&oldest.remove_entry().0));
        }
        let used = self.0.entry(key.clone()).or_default();
        *used += more;
        calls.store(name(&key), &Record { key, used: *used });
    }
}

/// Returns the name under which a sum is stored. Roles and users can contain characters that names cannot.
fn name((day, role, user): &Key) -> String {
    let hash = fnv1a(&format!("{role}\0{user}"));
    format!("{PREFIX}{day:06}/{hash:016x}")
}

impl<O: Origin> Queue<O> {
    /// Adds the launched attempt at a run, which ends now, to the sums.
    pub(super) fn record_usage(&mut self, id: RunId, calls: &mut Calls) {
        let (Some(ledger), Some(job)) = (&mut self.usage, self.jobs.get(&id.job)) else {
            return;
        };
        let active = job.runs.get(id.place as usize).and_then(|run| run.active());
        let Some((active, started_ms)) = active.and_then(|it| Some((it, it.started_ms?))) else {
            return;
        };
        for (day, used) in by_day(&active.used, started_ms, calls.now_ms()) {
            let key = (day, self.settings.role_of(&job.spec).clone(), job.spec.user.clone());
            ledger.add(key, used, calls);
        }
    }
}

impl Queue {
    /// Returns what runs have held from the beginning of the day of `since_ms` until now, with those that are running.
    pub fn usage(&self, since_ms: u64, now_ms: u64) -> Vec<Usage> {
        let mut sums: SortedMap<(&Role, &str), Used> = SortedMap::new();
        let mut add = |day, role, user, used| {
            if day >= since_ms / DAY_MS {
                *sums.entry((role, user)).or_default() += used;
            }
        };
        for ((day, role, user), used) in self.usage.iter().flat_map(|ledger| &ledger.0) {
            add(*day, role, user.as_str(), *used);
        }
        for job in self.jobs.values().filter(|job| job.active > 0) {
            let active = job.runs.iter().filter_map(|run| run.active());
            let started = active.filter_map(|it| Some((&it.used, it.started_ms?)));
            for (day, used) in started.flat_map(|(held, at_ms)| by_day(held, at_ms, now_ms)) {
                add(day, self.settings.role_of(&job.spec), job.spec.user.as_str(), used);
            }
        }
        let usage = |((role, user), used): ((&Role, &str), Used)| {
            Usage::new(role.clone(), user.to_owned(), used)
        };
        sums.into_iter().map(usage).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_sums_are_deleted() {
        let (mut ledger, mut calls) = (Ledger::default(), Calls::default());
        for day in [1, 2, 2 + USAGE_DAYS] {
            let key = (day, Role::any(), "ann".to_owned());
            ledger.add(key, Used::default(), &mut calls);
        }
        assert!(ledger.0.keys().map(|key| key.0).eq([2, 2 + USAGE_DAYS]));
    }
}
