//! The stored form of the work that an entity keeps outside its record, because each commit repeats the record.
//!
//! A variable `pending/KIND/KEY/ID` has a large timer or step, or a *disconnect post*, which waits for the end of a
//! subscription. It never changes, and needs a store of level 3.

use serde::{Deserialize, Serialize};

use crate::forms::timer_action::TimerAction;
use crate::forms::timing::Due;

pub(crate) const PENDING: &str = "pending/";
/// Size in bytes above which a timer or a step is kept outside the record.
pub(crate) const INLINE_MAX: usize = 4 << 10;

/// The epoch of an entity, and the length of its journal when the work was added.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct PendingId(pub(crate) u64, pub(crate) u64);

impl PendingId {
    /// Returns the name of the variable. `prefix` is that of its entity.
    pub(crate) fn name(self, prefix: &str) -> String {
        format!("{prefix}{:016x}-{:016x}", self.0, self.1)
    }

    /// Reverses [`name`](PendingId::name).
    pub(crate) fn of(name: &str) -> Option<PendingId> {
        let (epoch, length) = name.rsplit_once('/')?.1.split_once('-')?;
        let number = |digits| u64::from_str_radix(digits, 16).ok();
        Some(PendingId(number(epoch)?, number(length)?))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Pending {
    pub(crate) action: TimerAction,
    /// `None`: a timer in the record refers to the action.
    pub(crate) on_disconnect: Option<Release>,
}

/// The timer that a disconnect post becomes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Release {
    /// Its name in the record. `None`: the program has not named it.
    pub(crate) name: Option<String>,
    pub(crate) due: Due,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_have_the_order_of_their_ids() {
        let ids = [PendingId(1, 9), PendingId(1, 16), PendingId(2, 0), PendingId(u64::MAX, 1)];
        let names = ids.map(|id| id.name("pending/room/a-b/"));
        assert!(names.is_sorted());
        assert_eq!(names.map(|name| PendingId::of(&name)), ids.map(Some));
    }
}
