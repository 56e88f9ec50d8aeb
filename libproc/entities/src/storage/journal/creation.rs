//! The journal of an entity whose first write [creates its record](crate::storage::creation).

use state::Change;

use super::Journal;

impl Journal {
    /// Makes the first write create the record, if `condition` holds.
    pub(crate) fn defer_creation(&mut self, condition: Change) {
        self.creation = Some(Box::new(condition));
    }

    /// Returns true until the first write has succeeded. Another host may own the entity meanwhile.
    pub(crate) fn is_tentative(&self) -> bool {
        self.creation.is_some()
    }

    /// Makes a write necessary if the record does not exist, so that all output waits for it. Call this before
    /// [`begin`](Journal::begin), because it must not be undone.
    #[inline]
    pub(crate) fn require_record(&mut self) {
        self.length += u64::from(self.is_tentative() && self.is_settled());
    }
}
