//! The pool that accounts for the memory of HTTP connections, requests, replies and events.
//!
//! `rules` decides what fits, and `calls` reserves memory for the calls that a request causes.

pub(crate) mod calls;
mod parking;
mod rules;

use std::sync::Arc;
use std::time::Duration;

use entities::__private::Usage;
use entities::Store;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use crate::methods::failure::Failure;
pub(crate) use rules::{CONNECTION, Capacity, LARGE, STREAM, Use};
use rules::{Ledger, Reading, USES};

/// Once the host uses this percentage of its memory, its usage is also compared with the kernel's limit.
const TIGHT_PERCENT: usize = 50;
/// Interval at which a waiter checks whether the real memory has shrunk.
const RECHECK: Duration = Duration::from_millis(50);
/// Time for which memory counts as short after something has not fitted.
pub(crate) const SHORTAGE: Duration = Duration::from_secs(5);

pub(crate) struct Pool {
    state: Mutex<State>,
    /// Keeps the waiters of each use in order.
    queues: [tokio::sync::Mutex<()>; USES],
    /// The queue of [`Pool::reserve_first`].
    continued: tokio::sync::Mutex<()>,
    released: Notify,
    /// Unloads entities to make room. `None` only in tests.
    store: Option<Store>,
}

struct State {
    ledger: Ledger,
    /// The host's `--mem` in bytes, and the function that measures the real memory.
    memory: usize,
    measure: fn() -> Usage,
    /// The last time at which a request, a reply or an event did not fit. `None`: never.
    shortage: Option<Instant>,
}

impl State {
    fn read(&self) -> Reading {
        let usage = (self.measure)();
        let percent = usage.percent_of(self.memory);
        let enforced_percent = if percent >= TIGHT_PERCENT { usage.percent() } else { 0 };
        Reading { percent, enforced_percent }
    }
}

/// Counts memory until it is dropped.
pub(crate) struct Reservation {
    pool: Arc<Pool>,
    purpose: Use,
    bytes: usize,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.pool.state.lock().ledger.remove(self.purpose, self.bytes);
        self.pool.released.notify_waiters();
    }
}

impl Pool {
    pub(crate) fn new(capacity: Capacity, store: Option<Store>) -> Arc<Pool> {
        let (ledger, memory) = (Ledger::new(capacity), capacity.memory);
        let state = Mutex::new(State { ledger, memory, measure: Usage::now, shortage: None });
        let (queues, continued, released) = Default::default();
        Arc::new(Pool { state, queues, continued, released, store })
    }

    /// See [`Ledger::fits`].
    pub(crate) fn fits(&self, purpose: Use, bytes: usize) -> bool {
        let mut state = self.state.lock();
        let fits = state.ledger.fits(purpose, bytes, || state.read());
        if !fits && matches!(purpose, Use::Request | Use::Upload | Use::Handling | Use::Output) {
            state.shortage = Some(Instant::now());
        }
        fits
    }

    /// Counts memory, also if it does not fit.
    pub(crate) fn count(self: &Arc<Self>, purpose: Use, bytes: usize) -> Reservation {
        let bytes = self.state.lock().ledger.add(purpose, bytes);
        Reservation { pool: self.clone(), purpose, bytes }
    }

    /// Waits until there is room. The needed `bytes` may change meanwhile.
    pub(crate) async fn reserve(
        self: &Arc<Self>,
        purpose: Use,
        bytes: impl Fn() -> usize + Sync,
    ) -> Reservation {
        let _first = self.queues[purpose as usize].lock().await;
        let may_begin = || purpose != Use::Handling || self.continued.try_lock().is_ok();
        self.await_room(purpose, &bytes, &may_begin).await
    }

    /// Reserves [`Use::Handling`] ahead of new requests. Used by requests that may still hold earlier replies.
    pub(crate) async fn reserve_first(
        self: &Arc<Self>,
        bytes: impl Fn() -> usize + Sync,
    ) -> Reservation {
        let _first = self.continued.lock().await;
        self.await_room(Use::Handling, &bytes, &|| true).await
    }

    async fn await_room(
        self: &Arc<Self>,
        purpose: Use,
        bytes: &(dyn Fn() -> usize + Sync),
        may_begin: &(dyn Fn() -> bool + Sync),
    ) -> Reservation {
        loop {
            let (released, bytes) = (self.released.notified(), bytes());
            if may_begin() && self.fits(purpose, bytes) {
                return self.count(purpose, bytes);
            }
            let _ = timeout(RECHECK, released).await;
        }
    }

    /// Waits until the host has unloaded entities, if the process lacks this number of bytes.
    async fn unload_entities(&self, bytes: usize) {
        if let Some(store) = &self.store {
            store.make_room(bytes).await;
        }
    }

    /// Returns the host's `--mem` in bytes.
    pub(crate) fn memory(&self) -> usize {
        self.state.lock().memory
    }

    pub(crate) fn connections(&self) -> usize {
        self.state.lock().ledger.connections()
    }

    /// Returns true if a request, a reply or an event has recently lacked room.
    pub(crate) fn is_short(&self) -> bool {
        self.state.lock().shortage.is_some_and(|time| time.elapsed() < SHORTAGE)
    }

    /// Returns true if clients that do not read must be disconnected.
    pub(crate) fn is_clogged(&self) -> bool {
        self.is_short() && self.state.lock().ledger.has_backlog()
    }

    /// Waits until a paused upload of up to `most` bytes may continue: alone, as long as it keeps the result.
    /// `None`: memory has become free, so all uploads continue.
    pub(crate) async fn resume_upload(self: &Arc<Self>, most: usize) -> Option<Reservation> {
        let _first = self.queues[Use::Upload as usize].lock().await;
        while !self.allows_growth(most) {
            let released = self.released.notified();
            if self.fits(Use::Upload, most) {
                return Some(self.count(Use::Upload, most));
            }
            let _ = timeout(RECHECK, released).await;
        }
        None
    }

    /// See [`Reading::allows_growth`].
    pub(crate) fn allows_growth(&self, bytes: usize) -> bool {
        let state = self.state.lock();
        state.read().allows_growth(bytes, state.memory)
    }

    /// Replaces all further readings of the real memory.
    #[cfg(test)]
    pub(crate) fn pretend_critical(&self) {
        self.state.lock().measure = || {
            let mut usage = Usage::now();
            usage.bytes = usage.limit;
            usage
        };
    }
}

/// Returns the failure of a request that has not found room.
pub(crate) fn exhausted() -> Failure {
    Failure::unavailable("this host lacks the memory for more large requests and replies")
}
