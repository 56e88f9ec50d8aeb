//! Decides when the operations of a continuous load start, and divides their results into rounds.

use std::fmt::Display;
use std::mem;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Error, Load, Measurement};
use crate::pace;

/// The operations that ended within one time window of a load.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Round {
    /// Duration in seconds. At least the [`round_time`](Load::round_time).
    pub seconds: f64,
    /// Number of successful operations.
    pub succeeded: u64,
    /// Number of operations that failed or timed out.
    pub failed: u64,
    /// Successful operations per second.
    pub per_second: f64,
    /// Mean latency in nanoseconds.
    pub mean_ns: f64,
}

/// An operation in progress.
#[derive(Clone, Copy)]
pub(super) struct Operation {
    pub(super) number: u64,
    due: Duration,
    is_warm_up: bool,
}

/// The warm-up, the current round, or the time after the last round.
#[derive(Default)]
struct Window {
    began: Duration,
    started: u64,
    succeeded: u64,
    failed: u64,
    total_latency: Duration,
}

/// The state of a load. All times count from its start.
pub(super) struct Tally {
    result: Measurement,
    started: u64,
    succeeded: u64,
    /// `None`: no operation has ended.
    first_end: Option<Duration>,
    is_warm_up: bool,
    window: Window,
}

/// Returns the number of operations that are due before a time.
fn due_before(time: Duration, rate: u64) -> u64 {
    (time.as_nanos() * u128::from(rate)).div_ceil(1_000_000_000) as u64
}

impl Tally {
    pub(super) fn new(name: &str, load: Load) -> Tally {
        let (result, window) = (Measurement::new(name, load), Window::default());
        let is_warm_up = !load.warm_up.is_zero() || load.per_second.is_some();
        Tally { result, started: 0, succeeded: 0, first_end: None, is_warm_up, window }
    }

    fn in_flight(&self) -> u64 {
        self.started - self.succeeded - self.result.failed
    }

    fn has_all_rounds(&self) -> bool {
        self.result.rounds.len() == self.result.load.rounds
    }

    fn is_aborted(&self) -> bool {
        self.result.failed > 0 && !self.result.load.allows_failures
    }

    /// Returns the number of operations that were due before the current window, and have not started.
    fn backlog(&self) -> u64 {
        let rate = self.result.load.per_second.unwrap_or(0);
        due_before(self.window.began, rate).saturating_sub(self.started)
    }

    /// Returns true while operations remain to be started. The timeout bounds the backlog of an overload.
    fn is_open(&self, now: Duration) -> bool {
        !self.has_all_rounds()
            || (self.backlog() > 0 && now - self.window.began < self.result.load.timeout)
    }

    pub(super) fn is_finished(&self, now: Duration) -> bool {
        self.is_aborted() || (self.in_flight() == 0 && !self.is_open(now))
    }

    /// Returns the next operation if it may start, and counts it as started.
    pub(super) fn start(&mut self, now: Duration) -> Option<Operation> {
        self.follow_clock(now);
        let Load { per_second, in_flight, warm_up, .. } = self.result.load;
        let is_warm_up = if per_second.is_some() { now < warm_up } else { self.is_warm_up };
        let due = per_second.map_or(now, |rate| pace::due(self.started, rate));
        if due > now || !self.is_open(now) {
            return None;
        }
        if self.in_flight() == in_flight as u64 {
            self.result.reached_limit |= per_second.is_some() && !is_warm_up;
            return None;
        }
        self.started += 1;
        self.window.started += 1;
        Some(Operation { number: self.started, due, is_warm_up })
    }

    pub(super) fn succeed(&mut self, operation: Operation, now: Duration) {
        self.first_end.get_or_insert(now);
        self.follow_clock(now);
        let latency = now - operation.due;
        if !operation.is_warm_up {
            self.result.latency.record(latency.as_nanos() as u64);
        }
        self.succeeded += 1;
        self.window.succeeded += 1;
        self.window.total_latency += latency;
        self.follow_batches(now);
    }

    pub(super) fn fail(&mut self, error: &dyn Display, now: Duration) {
        self.first_end.get_or_insert(now);
        self.follow_clock(now);
        self.result.failed += 1;
        self.result.first_error.get_or_insert_with(|| error.to_string());
        self.window.failed += 1;
        self.follow_batches(now);
    }

    /// Ends the windows of a fixed rate whose time is over. Each lasts a whole number of intervals, and the first round
    /// does not begin before the interval in which the first operation has ended.
    fn follow_clock(&mut self, now: Duration) {
        let Load { per_second, warm_up, round_time, .. } = self.result.load;
        let Some((rate, first_end)) = per_second.zip(self.first_end) else { return };
        while !self.has_all_rounds() {
            let end = if self.is_warm_up {
                warm_up.max(pace::due((first_end.as_secs_f64() * rate as f64) as u64, rate))
            } else {
                self.window.began + pace::due(due_before(round_time, rate), rate)
            };
            if now < end {
                return;
            }
            self.end_window(end);
        }
    }

    /// Ends the window of a closed loop if the operation that has just ended completes it.
    ///
    /// Its operations can end in batches, so a window holds a multiple of the number in flight. A window of a fixed
    /// length could hold one batch more than its share, and show an impossible rate.
    fn follow_batches(&mut self, now: Duration) {
        let Window { began, started, succeeded, failed, .. } = self.window;
        let load = &self.result.load;
        let least = if self.is_warm_up { load.warm_up } else { load.round_time };
        let is_complete = started > 0 && (succeeded + failed).is_multiple_of(load.in_flight as u64);
        if load.per_second.is_none()
            && is_complete
            && now - began >= least
            && !self.has_all_rounds()
        {
            self.end_window(now);
        }
    }

    fn end_window(&mut self, end: Duration) {
        let next = Window { began: end, ..Window::default() };
        let Window { began, succeeded, failed, total_latency, .. } =
            mem::replace(&mut self.window, next);
        if !mem::take(&mut self.is_warm_up) {
            let seconds = (end - began).as_secs_f64();
            let per_second = succeeded as f64 / seconds;
            let mean_ns = total_latency.as_nanos() as f64 / succeeded.max(1) as f64;
            self.result.rounds.push(Round { seconds, succeeded, failed, per_second, mean_ns });
        }
    }

    pub(super) fn finish(self) -> Result<Measurement, Error> {
        if self.is_aborted() || self.result.latency.count() == 0 {
            let Measurement { name, failed, first_error, .. } = self.result;
            let first = first_error.unwrap_or_default();
            return Err(Error::Failed { name, failed, succeeded: self.succeeded, first });
        }
        Ok(Measurement { skipped: self.backlog(), ..self.result })
    }
}
