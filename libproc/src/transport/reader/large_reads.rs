//! Lets small reads overtake large ones when a thread has many large ones to process.
//!
//! Thousands of connections may receive a message at the same time, for example when agents register. Small
//! reads, such as heartbeats and acknowledgements, must not wait for all of them.

use std::cell::Cell;
use std::rc::Rc;

use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::transport::frame;
use crate::worker::{SLICE_TIME, yield_to_others};

/// Size in bytes above which a frame is large. Heartbeats and acknowledgements are smaller.
const FRAME_LARGE: usize = 1 << 10;
/// Size in bytes above which a read of small frames is large. A replica of a log sends less in a second.
const READ_LARGE: usize = 8 << 10;

thread_local! {
    static LARGE_READS: Rc<LargeReads> = Rc::default();
}

/// Returns whether a read of `count` bytes is large. `unread`: all bytes that are not processed yet.
///
/// A few small frames that have accumulated are not. While they waited, further ones would accumulate, and the
/// connection would wait again after every read.
pub(super) fn is_large_read(count: usize, unread: &[u8]) -> bool {
    let has_large_frame = || {
        let small = frame::all(unread).map(|it| it.length()).take_while(|it| *it <= FRAME_LARGE);
        unread.len() - small.sum::<usize>() > FRAME_LARGE
    };
    count > READ_LARGE || count > FRAME_LARGE && has_large_frame()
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

#[cfg(test)]
mod tests {
    use super::*;

    fn tell(bytes: usize) -> Vec<u8> {
        let length = (bytes as u32 + 1).to_le_bytes();
        [&length[..], &[frame::Kind::Tell as u8], &vec![0; bytes]].concat()
    }

    #[test]
    fn accumulated_heartbeats_are_not_a_large_read() {
        let is_large = |bytes: &[u8]| is_large_read(bytes.len(), bytes);
        let (heartbeats, report) = (tell(150).repeat(30), tell(2_000));
        assert!(!is_large(&heartbeats) && !is_large(&heartbeats[..4_000]));
        assert!(is_large(&heartbeats.repeat(2)));
        assert!(is_large(&report) && is_large(&report[..1_500]));
        assert!(is_large(&[heartbeats, report].concat()));
    }
}
