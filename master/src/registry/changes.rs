//! The newest changes of the cluster. Each is a record of its own, which earlier versions ignore and keep.

use api::audit::{Entry, proof};
use serde::{Deserialize, Serialize};
use small_code::SortedMap;

use super::{Edit, record};

/// Maximum number of changes that are kept.
const CHANGES_MAX: usize = 2_000;
/// Maximum number of changes that programs have made without a request, such as registrations of agents. Otherwise a
/// power failure of many machines could replace all others.
const OWN_MAX: usize = 500;
/// Maximum number of changes that mute or unmute alerts and are kept longer than others: an alert is muted only as long
/// as its change is stored.
const MUTED_MAX: usize = 500;

/// A stored change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ChangeRecord {
    /// Number of the change. Later ones have higher numbers.
    pub(crate) number: u64,
    pub(crate) entry: Entry,
}

/// The newest changes, by number.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    all: SortedMap<u64, Entry>,
    /// Number of changes without a request.
    own: usize,
}

impl Changes {
    /// Adds a stored change.
    pub(super) fn restore(&mut self, ChangeRecord { number, entry }: ChangeRecord) {
        self.own += usize::from(is_own(&entry));
        self.all.insert(number, entry);
    }

    /// Returns the changes with higher numbers than this one, oldest first.
    pub(crate) fn after(&self, number: u64) -> impl Iterator<Item = (u64, &Entry)> {
        let first = number.saturating_add(1);
        self.all.range(first..).map(|(number, entry)| (*number, entry))
    }

    /// Returns the number of the newest change, or 0.
    pub(crate) fn last(&self) -> u64 {
        self.all.last_key_value().map_or(0, |(number, _)| *number)
    }

    /// Adds changes and removes the oldest ones. Ignores changes that a program reports again.
    pub(super) fn add(&mut self, entries: Vec<Entry>, edits: &mut Vec<Edit>) {
        for entry in entries {
            if self.all.values().any(|known| *known == entry) {
                continue;
            }
            // Also grows if a master begins with an empty registry.
            let number = (self.last() + 1).max(entry.at_ms);
            let change = ChangeRecord { number, entry: entry.clone() };
            edits.push(record::change(number, Some(change)));
            self.own += usize::from(is_own(&entry));
            self.all.insert(number, entry);
            // A restored history can exceed the limits by several changes.
            while self.remove_oldest(edits) {}
        }
    }

    /// Removes the oldest change if there are too many. Returns whether it has removed one.
    fn remove_oldest(&mut self, edits: &mut Vec<Edit>) -> bool {
        let oldest = if self.own > OWN_MAX {
            let own = self.all.iter().find(|(_, entry)| is_own(entry));
            own.map(|(number, _)| *number)
        } else if self.all.len() > CHANGES_MAX {
            let keeps_muted = self.all.values().filter(|entry| mutes(entry)).count() <= MUTED_MAX;
            let mut numbers = self.all.iter();
            let oldest = numbers.find(|(_, entry)| !(keeps_muted && mutes(entry)));
            oldest.map(|(number, _)| *number)
        } else {
            None
        };
        let removed = oldest.and_then(|number| self.all.remove_entry(&number));
        let Some((number, entry)) = removed else {
            return false;
        };
        self.own -= usize::from(is_own(&entry));
        edits.push(record::change(number, None));
        true
    }
}

/// Returns whether a change mutes or unmutes an alert. If only the former were kept, the alert would be muted again.
fn mutes(entry: &Entry) -> bool {
    entry.action == "mute_alert" || entry.action == "unmute_alert"
}

fn is_own(entry: &Entry) -> bool {
    entry.by.name.is_none() && entry.by.proof == proof::PROGRAM
}

#[cfg(test)]
mod tests {
    use api::audit::{Action, Identity};

    use super::*;
    use crate::registry::Record;

    fn entry(name: Option<&str>, number: usize) -> Entry {
        let by = Identity { name: name.map(str::to_owned), ..Identity::default() };
        let action = Action::change("drain_agent", number);
        let entry = Entry::new(by, "master", action, Ok(()));
        Entry { at_ms: 1, ..entry }
    }

    fn add(changes: &mut Changes, entry: Entry) -> Vec<Edit> {
        let mut edits = Vec::new();
        changes.add(vec![entry], &mut edits);
        edits
    }

    #[test]
    fn oldest_changes_are_removed_those_of_programs_first() {
        let mut changes = Changes::default();
        add(&mut changes, entry(Some("ops"), 0));
        for number in 1..=OWN_MAX + 10 {
            add(&mut changes, entry(None, number));
        }
        let on = |changes: &Changes| {
            let all = changes.after(0).map(|(_, entry)| entry.on.clone());
            all.collect::<Vec<_>>()
        };
        assert_eq!(on(&changes).len(), OWN_MAX + 1);
        assert_eq!(on(&changes)[..2], ["0", "11"]);
        for number in 0..CHANGES_MAX {
            add(&mut changes, entry(Some("dev"), number));
        }
        assert_eq!(on(&changes).len(), CHANGES_MAX);
        assert_eq!((on(&changes)[0].as_str(), changes.own), ("0", 0));
    }

    #[test]
    fn alerts_stay_muted_however_much_is_changed() {
        let mute =
            |alert: usize| Entry { action: "mute_alert".into(), ..entry(Some("ops"), alert) };
        let mut changes = Changes::default();
        add(&mut changes, mute(7));
        for number in 0..=CHANGES_MAX {
            add(&mut changes, entry(Some("dev"), number));
        }
        let (_, oldest) = changes.after(0).next().unwrap();
        assert_eq!((&*oldest.action, &*oldest.on), ("mute_alert", "7"));
        for alert in 0..=CHANGES_MAX {
            add(&mut changes, mute(100 + alert));
        }
        assert_eq!(changes.after(0).count(), CHANGES_MAX);
    }

    #[test]
    fn repeated_report_is_stored_once_and_numbers_continue() {
        let mut changes = Changes::default();
        let first = entry(Some("ops"), 1);
        let edits = add(&mut changes, first.clone());
        assert_eq!(add(&mut changes, first), []);
        let [edit] = edits.try_into().unwrap();
        assert_eq!(edit.name, "changes/000000000000001");
        let Some(Record::Change(stored)) = edit.record else { panic!("not a change") };
        let mut restored = Changes::default();
        restored.restore(stored);
        let edits = add(&mut restored, entry(Some("ops"), 2));
        assert_eq!(edits[0].name, "changes/000000000000002");
        assert_eq!(restored.after(1).count(), 1);
    }
}
