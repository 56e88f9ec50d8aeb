//! The variables that follow from a record, and change in the same commit: the entry in the index of timers, the
//! JSON copy of the state, and the entries in the indexes of the program.

use state::{Change, Version};

use super::{Journal, Stored};
use crate::forms::index::Entries;
use crate::forms::level::Level;
use crate::forms::record::set;
use crate::storage::timer_index;

impl Journal {
    /// Makes a write necessary if these variables do not fit the record, because another version has stored it.
    /// `has_json`: this version keeps a JSON copy. `was_refused`: the store may have refused this repair, so the copy
    /// waits for the next change of the state.
    pub(crate) fn repair_derived(&mut self, has_json: bool, was_refused: bool) {
        if was_refused {
            self.json_from = self.record.length();
        } else if let Some(expected) = self.stored.json.take_if(|_| !has_json) {
            self.add(Change::Expunge { name: self.names.json(), expected });
        }
        self.record.json_at = self.record.json_at.filter(|_| self.stored.json.is_some());
        let lacks_entry = self.stored.due.is_none() && self.record.next_due_ms().is_some();
        self.length += u64::from(lacks_entry || has_json && self.is_json_outdated());
    }

    fn is_json_outdated(&self) -> bool {
        let length = self.record.length();
        self.whole.unwritten.is_some()
            || length > self.json_from && self.record.json_at != Some(length)
    }

    /// Adds a new JSON copy to the write that begins next, if one is needed. Call it while no handler is in progress.
    pub(crate) fn update_json(&mut self, json: impl FnOnce() -> Vec<u8>) {
        let writes = !self.is_writing && !self.is_settled() && !self.is_deleted;
        if writes
            && self.level.get() > Level::One
            && !self.is_state_unknown
            && self.is_json_outdated()
        {
            self.json = Some(json());
        }
    }

    /// Sets the entries that the current state has in the indexes.
    pub(crate) fn set_indexed(&mut self, entries: Entries) {
        if entries != self.record.indexed {
            self.length += 1;
            let before = std::mem::replace(&mut self.record.indexed, entries);
            self.begun.indexed.get_or_insert(before);
        }
    }

    /// Returns [`Write::earlier_index`](super::Write::earlier_index).
    pub(super) fn update_earlier_index(&mut self, level: Level) -> Option<Option<u64>> {
        let next = if level == Level::One { self.record.next_due_ms() } else { None };
        (std::mem::replace(&mut self.earlier_due_ms, next) != next).then_some(next)
    }

    /// Adds the changes of these variables to a write.
    pub(super) fn write_derived(
        &mut self,
        level: Level,
        stored: &mut Stored,
        changes: &mut Vec<Change>,
    ) {
        let next = self.record.next_due_ms().filter(|_| level > Level::One);
        if stored.due.map(|(time_ms, _)| time_ms) != next {
            let name = |time_ms| self.names.due(time_ms);
            changes.extend(
                stored
                    .due
                    .map(|(time_ms, expected)| Change::Expunge { name: name(time_ms), expected }),
            );
            stored.due = next.map(|time_ms| (time_ms, Version::fresh()));
            changes.extend(stored.due.map(|(time_ms, version)| {
                set(&name(time_ms), version, timer_index::value_for(&self.record), None)
            }));
        }
        for (entry, expected) in
            stored.indexed.extract_if(.., |entry, _| !self.record.indexed.contains(entry))
        {
            changes.push(Change::Expunge { name: self.names.index(&entry), expected });
        }
        for entry in &self.record.indexed {
            if !stored.indexed.contains_key(entry) {
                let version = *stored.indexed.entry(entry.clone()).or_insert(Version::fresh());
                changes.push(set(&self.names.index(entry), version, Vec::new(), None));
            }
        }
        if self.has_had_tasks {
            self.write_tasks(stored, changes);
        }
        if let Some(json) = self.json.take() {
            let version = Version::fresh();
            changes.push(set(&self.names.json(), version, json, stored.json.replace(version)));
            self.record.json_at = Some(self.record.length());
        }
    }
}
