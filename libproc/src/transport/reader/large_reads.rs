//! Lets small reads overtake large ones when a thread has many large ones to process.
//!
//! Thousands of connections may receive a message at the same time, for example when agents register. Small
//! reads, such as heartbeats and acknowledgements, must not wait for all of them.

use std::cell::Cell;
use std::rc::Rc;

use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::worker::{SLICE_TIME, yield_to_others};

/// Size in bytes above which a read is large. Heartbeats and acknowledgements are smaller.
pub(super) const READ_LARGE: usize = 1 << 10;

thread_local! {
    static LARGE_READS: Rc<LargeReads> = Rc::default();
}

/// The large reads of a thread.
pub(super) struct LargeReads {
    /// Time of the first one since all other tasks of the thread could run.
    since: Cell<Option<Instant>>,
    /// Held by the connection that lets other tasks run. All others wait for it.
    turn: Semaphore,
}

impl Default for LargeReads {
    fn default() -> LargeReads {
        LargeReads { since: Cell::default(), turn: Semaphore::new(1) }
    }
}

impl LargeReads {
    pub(super) fn of_this_thread() -> Rc<LargeReads> {
        LARGE_READS.with(Rc::clone)
    }

    /// Lets all other tasks of this thread run first if large reads have kept them waiting for long. Called before
    /// each large read is processed. `now` is the current time.
    pub(super) async fn begin(&self, now: Instant) {
        if !self.are_long(now) {
            return;
        }
        let _turn = self.turn.acquire().await;
        if self.are_long(Instant::now()) {
            yield_to_others(true).await;
            self.since.set(None);
        }
    }

    /// Returns true if at least [`SLICE_TIME`] has passed since the first large read. Records `now` if this read is
    /// the first.
    fn are_long(&self, now: Instant) -> bool {
        match self.since.get() {
            Some(since) => now.duration_since(since) >= SLICE_TIME,
            None => {
                self.since.set(Some(now));
                false
            }
        }
    }
}
