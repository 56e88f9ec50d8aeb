//! Limits the memory of the encoded copies of states, which exist while a state is read or written.
//!
//! Only the host's own tasks may wait here, because a waiter that is not polled blocks all others.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use tokio::sync::{Mutex, Notify, OwnedMutexGuard};

use crate::node::reply_sizes::ReplySizes;

/// Minimum size in bytes that is assumed for a state before it is read.
const UNREAD: usize = 128 << 10;

/// The reads in progress of all entities of a host, or their writes.
#[derive(Debug)]
pub(crate) struct Copies {
    limit: AtomicUsize,
    bytes: AtomicUsize,
    /// Locked by the first waiter. The others get it in the order of their arrival.
    queue: Arc<Mutex<()>>,
    freed: Notify,
    /// The sizes of the states that were recently read.
    sizes: ReplySizes,
}

/// Counts the memory for a copy of a state, until it is dropped.
#[derive(Debug)]
pub struct Reservation {
    copies: Arc<Copies>,
    bytes: usize,
}

impl Default for Copies {
    fn default() -> Copies {
        let (bytes, queue, freed, sizes) = Default::default();
        Copies { limit: usize::MAX.into(), bytes, queue, freed, sizes }
    }
}

impl Copies {
    pub(crate) fn set_limit(&self, bytes: usize) {
        self.limit.store(bytes.max(1), SeqCst);
    }

    fn is_full(&self) -> bool {
        self.bytes.load(SeqCst) >= self.limit.load(SeqCst)
    }

    /// Returns true if a new copy must wait for its turn. Below half of the limit it may overtake the waiters, or their
    /// queue would never end on a busy host.
    #[inline]
    pub(crate) fn is_busy(&self) -> bool {
        self.bytes.load(SeqCst) > self.limit.load(SeqCst) / 2
            && (self.is_full() || self.queue.try_lock().is_err())
    }

    /// Counts a copy that exists already.
    pub(crate) fn count(self: &Arc<Self>, bytes: usize) -> Reservation {
        self.bytes.fetch_add(bytes, SeqCst);
        Reservation { copies: self.clone(), bytes }
    }

    /// Waits until there is room. Later waiters continue only when the result is dropped.
    pub(crate) async fn turn(self: Arc<Self>) -> OwnedMutexGuard<()> {
        let first = self.queue.clone().lock_owned().await;
        while self.is_full() {
            self.freed.notified().await;
        }
        first
    }

    /// Waits for the turn of a read, and counts its predicted size.
    pub(crate) async fn reserve(self: Arc<Self>) -> Reservation {
        let _turn = self.clone().turn().await;
        self.count(self.sizes.bytes().max(UNREAD))
    }
}

impl Reservation {
    /// Ends the reservation for a read, and records the size of the state as a prediction for the next ones.
    pub fn finish(self, bytes: usize) {
        self.copies.sizes.record(bytes);
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.copies.bytes.fetch_sub(self.bytes, SeqCst);
        self.copies.freed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    fn copies() -> Arc<Copies> {
        let copies = Arc::new(Copies::default());
        copies.set_limit(2 << 20);
        copies
    }

    #[test]
    fn fewer_states_are_read_at_once_after_a_large_one() {
        for (bytes, expected) in [(100, 16), (900_000, 3), (20_000_000, 1)] {
            let copies = copies();
            copies.count(0).finish(bytes);
            let reads = std::iter::from_fn(|| copies.clone().reserve().now_or_never());
            assert_eq!(Vec::from_iter(reads).len(), expected);
        }
    }

    #[test]
    fn waiter_is_overtaken_only_below_half_of_the_limit() {
        let copies = copies();
        let mut writes = Vec::from_iter((0..3).map(|_| copies.count(900_000)));
        let mut waiter = copies.clone().reserve().boxed();
        assert!(waiter.as_mut().now_or_never().is_none());
        writes.pop();
        assert!(copies.is_busy());
        writes.pop();
        assert!(!copies.is_busy() && waiter.now_or_never().is_some());
    }
}
