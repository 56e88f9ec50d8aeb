//! Marks let an entity invalidate posts to itself: a failed timer that it cancels, and all replies when it is deleted.
//!
//! Operators change failed posts at any time, so an entity cannot remove one in its own commit. Instead, the post and
//! the entity's record both get a *mark*, and a retried post runs only while the record has it.
//!
//! From level 4 on, the reply to an entity's own `.then` has the shared mark. An entity without a state counts
//! such replies instead, so that its record can be removed after the last one.

use serde::{Deserialize, Serialize};

use crate::forms::record::Record;
use crate::forms::work::name;

/// Beginning of the names of the marks of timers. Alone, it names the shared mark, which only the deletion of the
/// entity removes.
pub(crate) const SHARED: &str = "failed:";
/// Number of marks in a record from which timers get the shared one. Equals the limit for timers.
const MARKS_MAX: usize = 20_000;
/// Size of their names from which timers get the shared mark, in bytes. Each commit contains all marks, including those
/// that dropped posts leave behind.
const NAME_BYTES_MAX: usize = 1 << 20;
/// Replaces both limits below level 4, and in a storage with small commits.
const FEW_MARKS_MAX: usize = 100;

/// Name of the marks that refer to [`Awaited`].
const AWAITED: &str = "awaited";

/// The outstanding replies that an entity has requested while it had no state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Awaited {
    /// Random id in the marks of these replies.
    pub(super) id: u32,
    /// At least 1.
    pub(super) count: u64,
}

impl Awaited {
    /// Subtracts one reply. `None`: it was the last one.
    pub(crate) fn without_one(self) -> Option<Awaited> {
        (self.count > 1).then(|| Awaited { count: self.count - 1, ..self })
    }
}

/// A token in a post. The post runs only while the record of its receiver has the same token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TimerMark {
    name: String,
    id: u32,
}

/// Returns the name of the mark for the timer with this name in the record. `None`: the program has not named it.
pub(crate) fn name_for(timer: &str) -> Option<String> {
    name::given(timer).map(|_| [SHARED, timer].concat())
}

impl TimerMark {
    /// Returns the mark for a timer that runs at this `length` of the journal.
    pub(crate) fn new(timer: &str, record: &Record, length: u64) -> TimerMark {
        let id = libproc::__private::fnv1a_seeded(
            0,
            [record.epoch, length].into_iter().flat_map(u64::to_le_bytes),
        );
        TimerMark { name: name_for(timer).unwrap_or_else(|| SHARED.to_owned()), id: id as u32 }
    }

    /// Adds the mark for a reply to the record of its receiver.
    pub(crate) fn for_reply(record: &mut Record, has_state: bool) -> TimerMark {
        let id = libproc::env::random() as u32;
        if has_state {
            let id = *record.marks.entry(SHARED.to_owned()).or_insert(id);
            return TimerMark { name: SHARED.to_owned(), id };
        }
        let awaited = record.awaited.get_or_insert(Awaited { id, count: 0 });
        awaited.count += 1;
        TimerMark { name: AWAITED.to_owned(), id: awaited.id }
    }

    /// Returns true if this is the mark of a reply that the record counts.
    pub(crate) fn is_awaited(&self, record: &Record) -> bool {
        self.name == AWAITED && record.awaited.is_some_and(|awaited| awaited.id == self.id)
    }

    /// Adds the mark to a record. It may become the shared one.
    pub(crate) fn add_to(&mut self, record: &mut Record, allows_many: bool) {
        let count = record.marks.len() - usize::from(record.marks.contains_key(SHARED));
        let bytes = || record.marks.keys().map(String::len).sum::<usize>();
        if count >= FEW_MARKS_MAX
            && (!allows_many || count >= MARKS_MAX || bytes() >= NAME_BYTES_MAX)
        {
            self.name = SHARED.to_owned();
        }
        self.id = *record.marks.entry(self.name.clone()).or_insert(self.id);
    }

    /// Returns true if the timer was cancelled or replaced since it failed, or its entity was deleted.
    pub(crate) fn is_cancelled(&self, record: &Record) -> bool {
        record.marks.get(&self.name) != Some(&self.id) && !self.is_awaited(record)
    }

    /// Returns its name in the record. `None`: it is the shared mark, which other posts may need.
    pub(crate) fn own_name(&self) -> Option<&str> {
        (self.name != SHARED).then_some(&self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_beyond_the_limit_share_a_mark() {
        for (allows_many, width, own) in [(false, 1, 100), (true, 1, 200), (true, 8 << 10, 128)] {
            let mut record = Record::default();
            let fail = |number| {
                let mut mark =
                    TimerMark::new(&format!("scheduled:={number:width$}"), &record, number);
                mark.add_to(&mut record, allows_many);
                mark
            };
            let marks: Vec<_> = (0..200).map(fail).collect();
            assert_eq!(marks.iter().filter_map(TimerMark::own_name).count(), own);
            assert!(marks.iter().all(|mark| !mark.is_cancelled(&record)));
        }
    }
}
