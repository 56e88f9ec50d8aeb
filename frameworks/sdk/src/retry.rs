//! Retries: how many, how long to wait, and how many for a whole framework. Pure.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use types::{Reason, TaskState, TaskStatus};

/// How a task ended, as far as it matters for retries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    /// The command exited with 0.
    Succeeded,
    /// The command failed.
    Failed,
    /// The time limit was exceeded.
    TimedOut,
    /// The task never ran, and is not to blame.
    Dropped,
    /// The agent or the executor was lost, or the task was killed, for example by draining. It may have completed.
    Lost,
    /// The task is invalid and can never run.
    Invalid,
}

impl Ending {
    /// Returns how a task ended. `None`: it may still run.
    #[must_use]
    pub fn of(update: &TaskStatus) -> Option<Ending> {
        Some(match update.state {
            TaskState::Staging
            | TaskState::Starting
            | TaskState::Running
            | TaskState::Killing
            | TaskState::Unreachable
            | TaskState::Unknown => return None,
            TaskState::Finished => Ending::Succeeded,
            TaskState::Failed => match update.reason {
                Some(Reason::MaxCompletionTimeReached) => Ending::TimedOut,
                // The executor of a framework has ended with all of its tasks.
                Some(Reason::ExecutorTerminated) => Ending::Lost,
                Some(_) | None => Ending::Failed,
            },
            TaskState::Dropped => Ending::Dropped,
            TaskState::Killed | TaskState::Lost | TaskState::Gone | TaskState::GoneByOperator => {
                Ending::Lost
            }
            TaskState::Error => Ending::Invalid,
        })
    }
}

/// Returns the exit code of a command, or 128 plus the signal.
#[must_use]
pub fn exit_code(update: &TaskStatus) -> Option<i32> {
    let signal = update.signal.map(|signal| signal.saturating_add(128));
    signal.or(update.exit_code)
}

/// Number of retries, and the pauses before them.
///
/// ```
/// use std::time::Duration;
/// use sdk::retry::Retries;
///
/// let retries = Retries::up_to(3);
/// assert_eq!(retries.wait_after(1), Some(Duration::from_secs(1)));
/// assert_eq!(retries.wait_after(3), Some(Duration::from_secs(4)));
/// assert_eq!(retries.wait_after(4), None);
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retries {
    /// Maximum number of retries.
    pub most: u32,
    /// Pause before the first retry. It doubles each time.
    pub first: Duration,
    /// Maximum pause.
    pub longest: Duration,
}

impl Default for Retries {
    /// No retries. If only `most` is changed, pauses grow from 1 s to 5 min.
    fn default() -> Retries {
        Retries { most: 0, first: Duration::from_secs(1), longest: Duration::from_secs(300) }
    }
}

impl Retries {
    /// Allows this many retries, with pauses that grow from 1 s to 5 min.
    pub fn up_to(most: u32) -> Retries {
        Retries { most, ..Retries::default() }
    }

    /// Returns the pause after a number of failures. `None`: no more retries.
    pub fn wait_after(&self, failures: u32) -> Option<Duration> {
        if failures == 0 || failures > self.most {
            return None;
        }
        let doubled = 1_u32.checked_shl(failures - 1).unwrap_or(u32::MAX);
        Some(self.first.saturating_mul(doubled).min(self.longest))
    }

    /// Returns the time of a retry that an earlier scheduler has stored, by the [steady
    /// clock](crate::Calls::steady_ms). It is at most the longest pause away, because the system's clock may have been
    /// set back in between.
    pub fn restored(&self, retry_ms: u64, steady_ms: u64) -> u64 {
        retry_ms.min(steady_ms.saturating_add(self.longest.as_millis() as u64))
    }
}

/// Limits the retries of a whole framework, as a token bucket. So a cluster on which everything
/// fails is not busy with retries.
#[derive(Debug, Clone)]
pub struct Budget {
    most: u32,
    every: Duration,
    left: u32,
    filled_ms: u64,
}

impl Budget {
    /// Allows `most` retries at once, and one more after each `every`. `now_ms` is
    /// [`Calls::steady_ms`](crate::Calls::steady_ms).
    pub fn new(most: u32, every: Duration, now_ms: u64) -> Budget {
        Budget { most, every, left: most, filled_ms: now_ms }
    }

    /// Takes a retry.
    ///
    /// # Errors
    /// The time until the next retry, if none is left.
    pub fn take(&mut self, now_ms: u64) -> Result<(), Duration> {
        let every_ms = (self.every.as_millis() as u64).max(1);
        self.filled_ms = self.filled_ms.min(now_ms); // the clock was set back
        let more = now_ms.saturating_sub(self.filled_ms) / every_ms;
        self.filled_ms += more * every_ms;
        self.left = u64::from(self.left).saturating_add(more).min(self.most.into()) as u32;
        match self.left.checked_sub(1) {
            Some(left) => {
                if self.left == self.most {
                    self.filled_ms = self.filled_ms.max(now_ms); // a full bucket does not fill
                }
                self.left = left;
                Ok(())
            }
            None => {
                let next = (self.filled_ms + every_ms).saturating_sub(now_ms);
                Err(Duration::from_millis(next))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use types::{Source, TaskId};

    use super::*;

    #[test]
    fn only_ended_tasks_have_an_outcome() {
        for state in TaskState::all() {
            let status = TaskStatus::new(TaskId::new("t").unwrap(), state, Source::Master, 0);
            assert_eq!(Ending::of(&status).is_some(), state.is_terminal(), "{state}");
        }
    }

    #[test]
    fn clock_set_back_does_not_stop_retry_budget() {
        let mut budget = Budget::new(1, Duration::from_millis(100), 3_600_000);
        assert_eq!(budget.take(3_600_000), Ok(()));
        assert_eq!(budget.take(0), Err(Duration::from_millis(100)));
        assert_eq!(budget.take(100), Ok(()));
    }

    proptest! {
        #[test]
        fn retry_pauses_grow_to_a_maximum(most in 0_u32..200, failures in 0_u32..300) {
            let retries = Retries { most, ..Retries::default() };
            match retries.wait_after(failures) {
                Some(wait) => {
                    prop_assert!(failures >= 1 && failures <= most);
                    prop_assert!(wait >= retries.first && wait <= retries.longest);
                    prop_assert!(retries.wait_after(failures + 1).is_none_or(|next| next >= wait));
                }
                None => prop_assert!(failures == 0 || failures > most),
            }
        }

        #[test]
        fn retry_budget_is_a_limit(most in 1_u32..10, waits in proptest::collection::vec(0_u64..500, 1..100)) {
            let mut budget = Budget::new(most, Duration::from_millis(100), 0);
            let (mut now, mut taken) = (0, 0);
            for wait in waits {
                now += wait;
                match budget.take(now) {
                    Ok(()) => taken += 1,
                    Err(wait) => {
                        now += wait.as_millis() as u64;
                        prop_assert!(budget.take(now).is_ok(), "a retry is available after the pause");
                        taken += 1;
                    }
                }
                prop_assert!(taken <= u64::from(most) + now / 100);
            }
        }
    }
}
