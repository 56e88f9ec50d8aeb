//! Deletes the runs of large jobs from the state store, in parts.
//!
//! The record of the job is deleted first. Records of runs without a job are therefore the rest of such a deletion, and
//! a restarted queue completes it.

use std::time::Duration;

use sdk::Calls;

use super::{Origin, Queue, RECORDS_MAX};
use crate::ids::RunId;

/// Token of the timer for the next part. Ids of jobs start at 1, so no run has this token.
pub(super) const NEXT_PART: u64 = 0;

/// Pause between the parts, in which a part can be stored. An answer to a client waits for all earlier changes, so it
/// would wait for all parts without the pause.
const PAUSE: Duration = Duration::from_millis(50);

impl<O: Origin> Queue<O> {
    /// Deletes the records of runs in later turns.
    pub(super) fn delete_later(
        &mut self,
        runs: impl IntoIterator<Item = RunId>,
        calls: &mut Calls,
    ) {
        let was_empty = self.leftovers.len() == 0;
        self.leftovers.extend(runs);
        if was_empty {
            self.schedule_part(calls);
        }
    }

    /// Deletes the next part.
    pub(super) fn delete_part(&mut self, calls: &mut Calls) {
        let part = self.leftovers.iter().take(RECORDS_MAX as usize);
        for run in part.collect::<Vec<_>>() {
            self.leftovers.remove(run);
            O::expunge_run(run, calls);
        }
        self.schedule_part(calls);
    }

    /// Starts the timer for the next part.
    fn schedule_part(&self, calls: &mut Calls) {
        if self.leftovers.len() > 0 {
            calls.after(PAUSE, NEXT_PART);
        }
    }
}
