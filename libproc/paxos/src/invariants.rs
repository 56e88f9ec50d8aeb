//! Invariants checked after every step. The numbers are those used in [`Violation`].

use crate::{Position, Replica, Violation};

impl Replica {
    /// Returns a violated invariant, if any. Checked after every step in debug builds and in
    /// simulations.
    pub(crate) fn check(&self) -> Option<Violation> {
        #[cfg(feature = "sim")]
        if self.flaw.is_some() {
            return None; // intentional bugs must be found by the checks of the simulator
        }
        let newest = self.window.from(Position::ZERO).max_by_key(|(_, entry)| entry.ballot);
        // I2: accepting implies promising.
        if let Some((position, entry)) = newest.filter(|(_, entry)| entry.ballot > self.promised) {
            return Some(Violation::AcceptedWithoutPromise { position, ballot: entry.ballot });
        }
        // I6: only chosen entries are truncated.
        if self.begin > self.commit.next() {
            return Some(Violation::BeginPastCommit { begin: self.begin, commit: self.commit });
        }
        // There is no gap between the chosen entries and those in memory.
        if self.window.first() > self.commit.next() {
            return Some(Violation::Lost { position: self.commit.next() });
        }
        // I7: a voting replica knows the members.
        let position = self.commit.next();
        if self.votes() && self.configs.at(self.begin).is_none() {
            return Some(Violation::NoConfig { position });
        }
        None
    }
}
