//! The pool that accounts for the memory of HTTP connections, requests, replies and events.
//!
//! `rules` decides what fits, and `calls` reserves memory for the calls that a request causes.

pub(crate) mod calls;
mod rules;

use std::sync::Arc;
use std::time::Duration;

use entities::__private::{memory_percent, release_if_due};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use crate::methods::failure::Failure;
pub(crate) use rules::{CONNECTION, Capacity, LARGE, STREAM, Use};
use rules::{Ledger, Reading, USES};

/// Once the host uses this percentage of its memory, its usage is also compared with the kernel's limit.
const TIGHT_PERCENT: usize = 50;
/// A reading of the real memory is reused for this time, this number of decisions, and decisions about this many bytes.
const READING_AGE: Duration = Duration::from_millis(50);
const READING_USES: usize = 16;
const READING_BYTES: usize = 1 << 20;
/// Time for which memory counts as short after something has not fitted.
pub(crate) const SHORTAGE: Duration = Duration::from_secs(5);

pub(crate) struct Pool {
    state: Mutex<State>,
    /// Keeps the waiters of each use in order.
    queues: [tokio::sync::Mutex<()>; USES],
    released: Notify,
}

struct State {
    ledger: Ledger,
    gauge: Gauge,
    /// The last time at which a request, a reply or an event did not fit. `None`: never.
    shortage: Option<Instant>,
}

/// Reads the real memory, which takes several system calls.
struct Gauge {
    memory: usize,
    last: Reading,
    expiry: Instant,
    bytes_left: usize,
}

impl Gauge {
    fn read(&mut self, bytes: usize) -> Reading {
        self.bytes_left = self.bytes_left.saturating_sub(bytes.max(READING_BYTES / READING_USES));
        if self.bytes_left == 0 || self.expiry <= Instant::now() {
            self.measure();
            if release_if_due(self.last.enforced_percent) {
                self.measure();
            }
            (self.expiry, self.bytes_left) = (Instant::now() + READING_AGE, READING_BYTES);
        }
        self.last
    }

    fn measure(&mut self) {
        let percent = memory_percent(self.memory).unwrap_or(0);
        let enforced = (percent >= TIGHT_PERCENT).then(|| memory_percent(usize::MAX));
        self.last = Reading { percent, enforced_percent: enforced.flatten().unwrap_or(0) };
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
    pub(crate) fn new(capacity: Capacity) -> Arc<Pool> {
        let (memory, expiry) = (capacity.memory, Instant::now());
        let mut gauge = Gauge { memory, last: Reading::default(), expiry, bytes_left: 0 };
        gauge.read(0); // the program may have filled a cache
        let state = Mutex::new(State { ledger: Ledger::new(capacity), gauge, shortage: None });
        Arc::new(Pool { state, queues: Default::default(), released: Notify::new() })
    }

    /// See [`Ledger::fits`].
    pub(crate) fn fits(&self, purpose: Use, bytes: usize) -> bool {
        let State { ledger, gauge, shortage } = &mut *self.state.lock();
        let fits = ledger.fits(purpose, bytes, || gauge.read(bytes));
        if !fits && matches!(purpose, Use::Request | Use::Handling | Use::Output) {
            *shortage = Some(Instant::now());
        }
        fits
    }

    /// Counts memory, also if it does not fit.
    pub(crate) fn count(self: &Arc<Self>, purpose: Use, bytes: usize) -> Reservation {
        let mut state = self.state.lock();
        if purpose == Use::Output {
            state.gauge.bytes_left = state.gauge.bytes_left.saturating_sub(bytes);
        }
        Reservation { pool: self.clone(), purpose, bytes: state.ledger.add(purpose, bytes) }
    }

    /// Waits until there is room. The needed `bytes` may change meanwhile.
    pub(crate) async fn reserve(
        self: &Arc<Self>,
        purpose: Use,
        bytes: impl Fn() -> usize,
    ) -> Reservation {
        let _first = self.queues[purpose as usize].lock().await;
        loop {
            let (released, bytes) = (self.released.notified(), bytes());
            if self.fits(purpose, bytes) {
                return self.count(purpose, bytes);
            }
            let _ = timeout(READING_AGE, released).await; // the real memory can shrink too
        }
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

    /// Returns true if the kernel is about to end the process, which has just allocated `bytes`.
    pub(crate) fn is_critical(&self, bytes: usize) -> bool {
        self.state.lock().gauge.read(bytes).is_critical()
    }

    /// Replaces all further readings of the real memory.
    #[cfg(test)]
    pub(crate) fn pretend_critical(&self) {
        let gauge = &mut self.state.lock().gauge;
        gauge.last = Reading { percent: 99, enforced_percent: 99 };
        (gauge.expiry, gauge.bytes_left) = (Instant::now() + Duration::from_secs(3600), usize::MAX);
    }
}

/// Returns the failure of a request that has not found room.
pub(crate) fn exhausted() -> Failure {
    Failure::unavailable("this host lacks the memory for more large requests and replies")
}
