//! CPU time, which depends less on other processes of the machine than wall-clock time.

use std::time::Duration;

use nix::time::{ClockId, clock_gettime};

/// Returns the CPU time of all threads of this OS process, or zero if it is unknown.
#[must_use]
pub fn processor_time() -> Duration {
    let time = clock_gettime(ClockId::CLOCK_PROCESS_CPUTIME_ID);
    time.map(Duration::from).unwrap_or_default()
}
