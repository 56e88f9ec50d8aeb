//! One round of a load: when operations start, and what their results add up to.

use std::fmt::Display;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::thread;
use std::time::{Duration, Instant};

use futures_util::stream::FuturesUnordered;
use futures_util::task::AtomicWaker;
use futures_util::{FutureExt as _, StreamExt as _};
use serde::{Deserialize, Serialize};

use super::Load;
use crate::latency::Latency;
use crate::pace;

/// Interval at which the end of a round is checked while no operation ends.
const TICK: Duration = Duration::from_millis(10);
/// Maximum number of operations that start in one poll. Lets other tasks of the thread run.
const STARTS_MAX: usize = 256;

/// The counts of one round.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Round {
    /// Number of successful operations.
    pub succeeded: u64,
    /// Number of operations that failed or timed out.
    pub failed: u64,
    /// Number of operations at a fixed rate that could not be started in time.
    pub skipped: u64,
    /// Successful operations per second.
    pub per_second: f64,
    /// Mean latency in nanoseconds.
    pub mean_ns: f64,
}

/// The state of a round. All times count from its start.
pub(super) struct Tally {
    load: Load,
    started: u64,
    failed: u64,
    last_success: Duration,
    pub(super) latency: Latency,
    pub(super) first_error: Option<String>,
}

impl Tally {
    pub(super) fn new(load: Load) -> Tally {
        let (last_success, latency) = (Duration::ZERO, Latency::new());
        Tally { load, started: 0, failed: 0, last_success, latency, first_error: None }
    }

    fn in_flight(&self) -> u64 {
        self.started - self.failed - self.latency.count()
    }

    /// Returns the number of operations in the schedule, which is 0 without a fixed rate.
    fn scheduled(&self) -> u64 {
        let rate = u128::from(self.load.per_second.unwrap_or(0));
        (self.load.round_time.as_nanos() * rate).div_ceil(1_000_000_000) as u64
    }

    /// Returns the duration of the round. At a fixed rate, it is a whole number of intervals.
    fn length(&self) -> Duration {
        self.load.per_second.map_or(self.load.round_time, |rate| pace::due(self.scheduled(), rate))
    }

    /// Returns the time from which no operation starts. A schedule that is behind gets time to catch up.
    fn closing_time(&self) -> Duration {
        self.length().saturating_mul(if self.started < self.scheduled() { 2 } else { 1 })
    }

    fn is_open(&self, now: Duration) -> bool {
        let is_aborted = self.failed > 0 && !self.load.allows_failures;
        self.started == 0 || (!is_aborted && now < self.closing_time())
    }

    /// Counts an operation as started if one may start, and returns the time from which its latency counts.
    pub(super) fn start(&mut self, now: Duration) -> Option<Duration> {
        let due = self.load.per_second.map_or(now, |rate| pace::due(self.started, rate));
        let has_room = self.in_flight() < self.load.in_flight as u64;
        (has_room && due <= now && self.is_open(now)).then(|| {
            self.started += 1;
            due
        })
    }

    pub(super) fn succeed(&mut self, due: Duration, now: Duration) {
        self.latency.record((now - due).as_nanos() as u64);
        self.last_success = now;
    }

    pub(super) fn fail(&mut self, count: u64, error: &dyn Display) {
        self.failed += count;
        self.first_error.get_or_insert_with(|| error.to_string());
    }

    /// Counts the operations in flight as failed.
    fn time_out(&mut self) {
        let timeout = self.load.timeout;
        let error = format!("timed out {timeout:?} after the end of the round");
        self.fail(self.in_flight(), &error);
    }

    pub(super) fn round(&self) -> Round {
        // A constant latency shifts a schedule without lowering its rate.
        let shift = self.load.per_second.map_or(0, |_| self.latency.at(0.0));
        let time = self.last_success.saturating_sub(Duration::from_nanos(shift)).max(self.length());
        Round {
            succeeded: self.latency.count(),
            failed: self.failed,
            skipped: self.scheduled().saturating_sub(self.started),
            per_second: self.latency.count() as f64 / time.as_secs_f64(),
            mean_ns: self.latency.mean(),
        }
    }
}

/// Runs one round.
pub(super) async fn run<F, T, E>(load: Load, operation: &mut impl FnMut() -> F) -> Tally
where
    F: IntoFuture<Output = Result<T, E>>,
    E: Display,
{
    let (mut tally, mut pending) = (Tally::new(load), FuturesUnordered::new());
    let began = Instant::now();
    let ticks = start_ticks(began, load.per_second.unwrap_or(1), tally.scheduled());
    let mut closed_at = None;
    poll_fn(|cx| {
        ticks.register(cx.waker());
        let mut now = began.elapsed();
        for _ in 0..STARTS_MAX {
            while let Poll::Ready(Some((due, result))) = pending.poll_next_unpin(cx) {
                now = began.elapsed();
                match result {
                    Ok(_) => tally.succeed(due, now),
                    Err::<T, E>(error) => tally.fail(1, &error),
                }
            }
            if let Some(due) = tally.start(now) {
                pending.push(operation().into_future().map(move |result| (due, result)));
                now = began.elapsed();
                continue;
            }
            if tally.is_open(now) {
                return Poll::Pending;
            }
            if !pending.is_empty() {
                if now - *closed_at.get_or_insert(now) < load.timeout {
                    return Poll::Pending;
                }
                tally.time_out();
            }
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
    tally
}

/// Wakes a task when each of `count` operations is due, and then at every [`TICK`], until the waker is dropped.
///
/// Uses a thread, because tokio's timers would add up to a millisecond to each latency.
fn start_ticks(began: Instant, per_second: u64, count: u64) -> Arc<AtomicWaker> {
    let waker = Arc::new(AtomicWaker::new());
    let weak = Arc::downgrade(&waker);
    thread::spawn(move || {
        for number in 1.. {
            match number <= count {
                true => pace::wait_until(began + pace::due(number, per_second)),
                false => thread::sleep(TICK),
            }
            let Some(waker) = weak.upgrade() else { return };
            waker.wake();
        }
    });
    waker
}
