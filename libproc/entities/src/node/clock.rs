//! The time of day for timers and request ids. It follows corrections of the system's clock in both directions.

use libproc::env::{self, SteadyClock};
use tokio::time::Instant;

/// Maximum difference that rounding causes between two clocks, in milliseconds.
const ROUNDING_MS: u64 = 5;

/// The system's clock, or in tests the paused clock of tokio.
pub(crate) struct Clock(SteadyClock);

impl Clock {
    pub(crate) fn start() -> Clock {
        Clock(SteadyClock::start())
    }

    /// Returns the milliseconds since 1970.
    pub(crate) fn now_ms(&self) -> u64 {
        choose(self.0.now_ms(), env::unix_ms(), || SteadyClock::start().now_ms())
    }
}

/// Returns the current time. `of_ids` reads the clock that dates request ids. That one includes the time that a test
/// has skipped, but it jitters, so the steady clock is used while both agree.
fn choose(steady_ms: u64, system_ms: u64, of_ids: impl FnOnce() -> u64) -> u64 {
    if steady_ms <= system_ms + ROUNDING_MS {
        return steady_ms.max(system_ms);
    }
    Some(of_ids()).filter(|ids_ms| ids_ms + ROUNDING_MS < steady_ms).unwrap_or(steady_ms)
}

/// An earlier reading of the [`Clock`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reading {
    time_ms: u64,
    taken: Instant,
}

impl Reading {
    pub(crate) fn new(now_ms: u64) -> Reading {
        Reading { time_ms: now_ms, taken: Instant::now() }
    }

    /// Returns the time that the clock would show without the corrections since this reading.
    pub(crate) fn uncorrected_ms(self) -> u64 {
        self.time_ms + self.taken.elapsed().as_millis() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_follows_corrections_and_paused_tests() {
        assert_eq!(choose(5000, 9000, || 9000), 9000, "set forward");
        assert_eq!(choose(5000, 4000, || 4000), 4000, "set back");
        assert_eq!(choose(5000, 1000, || 4999), 5000, "advanced by a test");
    }
}
