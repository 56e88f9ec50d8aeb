//! Decides when an agent replaces a forwarder that does not answer. Pure.
//!
//! Replacing it breaks all of its connections. So the watchdog counts its own checks instead of time, which also passes
//! while the whole machine is paused, and it waits longer for a process that lacks CPU time or waits for a disk.

use std::time::Duration;

/// Number of checks without an answer after which a sleeping or stopped forwarder is replaced.
const IDLE_CHECKS_MAX: u32 = 10;
/// Number of checks without an answer after which a busy forwarder is replaced.
const BUSY_CHECKS_MAX: u32 = 120;
/// Number of failures without an answer in between that make a problem. A single exit is repaired within a second.
const FAILURES_MIN: u32 = 2;

/// Tracks the health of an agent's forwarder process across its restarts.
#[derive(Debug, Default)]
pub struct Watchdog {
    phase: Phase,
    /// Checks since the last ping, or since the start of the process.
    checks: u32,
    /// Number of these checks in which the process was not busy.
    idle_checks: u32,
    failures: u32,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The process has not reported that it is ready.
    #[default]
    Starting,
    /// The first ping is unanswered. Earlier versions never answer.
    Unproven,
    Answered,
    Asked,
}

/// What the agent does after a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// Nothing.
    Wait,
    /// It sends [`Command::Ping`](crate::Command::Ping).
    Ping,
    /// It kills the process.
    Kill,
}

impl Watchdog {
    /// Interval of the checks.
    pub const INTERVAL: Duration = Duration::from_secs(1);

    /// Checks a running forwarder. `is_busy` is only called if an answer is missing.
    pub fn check(&mut self, is_busy: impl FnOnce() -> bool) -> Verdict {
        match self.phase {
            Phase::Unproven => {
                self.failures = 0;
                Verdict::Wait
            }
            Phase::Answered => {
                self.enter(Phase::Asked);
                Verdict::Ping
            }
            Phase::Starting | Phase::Asked => {
                self.checks += 1;
                self.idle_checks += u32::from(!is_busy());
                if self.idle_checks < IDLE_CHECKS_MAX && self.checks < BUSY_CHECKS_MAX {
                    return Verdict::Wait;
                }
                self.failed();
                Verdict::Kill
            }
        }
    }

    /// Records that the forwarder is ready, and has been sent its first ping.
    pub fn ready(&mut self) {
        self.enter(Phase::Unproven);
    }

    /// Records the answer to a ping.
    pub fn answered(&mut self) {
        self.enter(Phase::Answered);
        self.failures = 0;
    }

    /// Records that the forwarder has exited, or could not be started.
    pub fn failed(&mut self) {
        self.enter(Phase::Starting);
        self.failures = self.failures.saturating_add(1);
    }

    /// Returns whether forwarders have hung or failed repeatedly, and none has answered since.
    pub fn is_failing(&self) -> bool {
        self.failures >= FAILURES_MIN
    }

    fn enter(&mut self, phase: Phase) {
        (self.phase, self.checks, self.idle_checks) = (phase, 0, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of the check that kills the forwarder. `None`: it is not killed.
    fn killed_at(watchdog: &mut Watchdog, is_busy: bool) -> Option<u32> {
        (1..1_000).find(|_| watchdog.check(|| is_busy) == Verdict::Kill)
    }

    #[test]
    fn busy_forwarder_gets_more_time_than_a_stopped_one() {
        for (is_busy, checks) in [(false, IDLE_CHECKS_MAX), (true, BUSY_CHECKS_MAX)] {
            let mut watchdog = Watchdog::default();
            assert_eq!(killed_at(&mut watchdog, is_busy), Some(checks), "at start");
            watchdog.answered();
            assert_eq!(watchdog.check(|| is_busy), Verdict::Ping);
            assert_eq!(killed_at(&mut watchdog, is_busy), Some(checks));
        }
    }

    #[test]
    fn forwarder_of_an_earlier_version_is_not_killed() {
        let mut watchdog = Watchdog::default();
        watchdog.ready();
        assert_eq!(killed_at(&mut watchdog, false), None);
    }

    #[test]
    fn repeated_failures_are_a_problem_until_the_next_answer() {
        let mut watchdog = Watchdog::default();
        watchdog.failed();
        assert!(!watchdog.is_failing());
        watchdog.failed();
        assert!(watchdog.is_failing());
        watchdog.ready();
        watchdog.answered();
        assert!(!watchdog.is_failing());
    }
}
