//! Generates load at a fixed rate, without waiting for responses.

use std::io;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use super::latency::Latency;
use super::reading::Reading;

/// The thread stops sleeping this long before an operation is due, because sleeps take longer than
/// requested.
const AWAKE: Duration = Duration::from_micros(100);

/// Starts a thread that calls `due` for every operation, with its scheduled time in nanoseconds
/// since `began`.
///
/// No operation is skipped: after a delay the thread catches up.
pub fn start(
    began: Instant,
    per_second: u64,
    count: u64,
    due: impl Fn(u64) + Send + 'static,
) -> JoinHandle<()> {
    start_while(began, per_second, count, move |nanoseconds| {
        due(nanoseconds);
        true
    })
}

/// Like [`start`], and ends the thread as soon as `send` returns false.
pub fn start_while(
    began: Instant,
    per_second: u64,
    count: u64,
    send: impl Fn(u64) -> bool + Send + 'static,
) -> JoinHandle<()> {
    thread::spawn(move || {
        for time in (0..count).map(|number| due(number, per_second)) {
            wait_until(began + time);
            if !send(time.as_nanos() as u64) {
                return;
            }
        }
    })
}

/// Returns the time from the start of a schedule until the operation `number` is due.
#[must_use]
pub fn due(number: u64, per_second: u64) -> Duration {
    Duration::from_secs_f64(number as f64 / per_second as f64)
}

/// Returns true if the measured rate is at least 95 % of the requested one.
#[must_use]
pub fn is_reached(requested: u64, measured: f64) -> bool {
    measured >= 0.95 * requested as f64
}

pub(crate) fn wait_until(instant: Instant) {
    loop {
        let left = instant.saturating_duration_since(Instant::now());
        match left.checked_sub(AWAKE) {
            Some(sleep) if !sleep.is_zero() => thread::sleep(sleep),
            _ if left.is_zero() => return,
            _ => thread::yield_now(),
        }
    }
}

/// Waits for the thread.
///
/// # Errors
/// Fails if it panicked.
pub fn ended(pacer: JoinHandle<()>) -> io::Result<()> {
    pacer.join().map_err(|_| io::Error::other("the pacing thread panicked"))
}

/// Returns two results: `name` with latencies from when operations were due, as users would see
/// them, and `name-sent` from when they were sent.
#[must_use]
pub fn readings(name: &str, due: Latency, sent: Latency) -> Vec<Reading> {
    vec![
        Reading::latency(name, "from when due", due),
        Reading::latency(&format!("{name}-sent"), "from when sent", sent),
    ]
}
