//! Sums of the resources that tasks have held, with one record for each day, role and user. Earlier releases ignore
//! them.

use api::usage::{USAGE_DAYS, Used};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use small_code::SortedMap;
use types::Role;

use super::{Edit, Record};

/// Prefix of the names of the records.
pub(super) const USAGE: &str = "usage/";

/// Days since 1970 in UTC, role and user.
type Key = (u64, Role, String);

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct UsageRecord {
    key: Key,
    used: Used,
}

/// Sums by day, role and user.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct UsageSums(SortedMap<Key, Used>);

impl UsageSums {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds to a sum, and returns it.
    pub(crate) fn add(&mut self, key: Key, more: Used) -> Used {
        let used = self.0.entry(key).or_default();
        *used += more;
        *used
    }

    /// Returns the sums from a day on.
    pub(crate) fn since(&self, day: u64) -> impl Iterator<Item = (&Role, &str, Used)> {
        let sums = self.0.iter().filter(move |(key, _)| key.0 >= day);
        sums.map(|((_, role, user), used)| (role, user.as_str(), *used))
    }

    pub(super) fn restore(&mut self, record: UsageRecord) {
        self.0.insert(record.key, record.used);
    }

    /// Adds other sums, and deletes those that are too old by their days.
    pub(super) fn store(&mut self, more: UsageSums, edits: &mut Vec<Edit>) {
        for (key, more) in more.0 {
            while let Some(oldest) = self.0.first_entry()
                && oldest.key().0 + USAGE_DAYS < key.0
            {
                edits.push(Edit { name: name(&oldest.remove_entry().0), record: None });
            }
            let (name, used) = (name(&key), self.add(key.clone(), more));
            edits.push(Edit { name, record: Some(Record::Usage(UsageRecord { key, used })) });
        }
    }
}

/// Returns the name of a record. Roles and users can contain characters that names cannot.
fn name((day, role, user): &Key) -> String {
    let hash = Sha256::digest(format!("{role}\0{user}"));
    let hash: String = hash.iter().take(16).map(|byte| format!("{byte:02x}")).collect();
    format!("{USAGE}{day:06}/{hash}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_sums_are_deleted() {
        let (mut sums, mut edits) = (UsageSums::default(), Vec::new());
        let key = |day| (day, Role::any(), "ann".to_owned());
        for day in [1, 2, 2 + USAGE_DAYS] {
            sums.store(UsageSums([(key(day), Used::default())].into()), &mut edits);
        }
        assert!(sums.0.keys().map(|key| key.0).eq([2, 2 + USAGE_DAYS]));
        let removed = edits.iter().filter(|edit| edit.record.is_none());
        assert!(removed.map(|edit| edit.name.clone()).eq([name(&key(1))]));
    }
}
