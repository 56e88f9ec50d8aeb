//! Retries of a piece of work: what follows from the end of each attempt. Pure.
//!
//! A framework stores the counters of [`Attempts`] with its work, and does what [`Next`] says.

mod launched;

use std::time::Duration;

use serde::{Deserialize, Serialize};
use types::{Reason, TaskState, TaskStatus};

use crate::reason;
use crate::retry::{Ending, Retries, exit_code};

pub use launched::{Launched, Observed, take_back};

/// Counters of the attempts at a piece of work.
#[derive(Debug)]
pub struct Attempts<'a> {
    /// Number of the present attempt, starting with 0.
    pub current: &'a mut u32,
    /// Number of failed attempts, which count as retries.
    pub failures: &'a mut u32,
    /// Number of attempts that were lost with their agents. They do not count as retries.
    pub losses: &'a mut u32,
}

/// Rules for further attempts.
#[derive(Debug, Clone, Copy)]
pub struct Rules {
    /// Retries after failures.
    pub retries: Retries,
    /// True if the work must not run twice. Then a lost attempt is the last one.
    pub at_most_once: bool,
    /// Maximum number of lost attempts.
    pub losses_max: u32,
}

/// Result of the work.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// The command exited with 0.
    Succeeded,
    /// All attempts failed.
    Failed,
    /// The time limit was exceeded.
    TimedOut,
    /// A user killed it.
    Killed,
    /// The last attempt was lost with its agent.
    Lost,
}

/// What follows from the end of an attempt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Next {
    /// The work is done, or given up.
    Over {
        /// Result of the work.
        verdict: Verdict,
        /// Exit code, or 128 plus the signal. `None`: unknown.
        code: Option<i32>,
        /// Reason to show. `None` for success.
        reason: Option<String>,
    },
    /// The attempt failed. Start the next one after a pause.
    After {
        /// Duration of the pause.
        wait: Duration,
        /// Reason to show.
        reason: Option<String>,
    },
    /// The attempt never ran, or was lost. Start the next one when there are resources.
    AtOnce,
}

impl Attempts<'_> {
    /// Returns what follows from a status update. `None`: the attempt has not ended. `killing` is
    /// true if a user wants the work to end.
    pub fn ended(self, update: &TaskStatus, killing: bool, rules: &Rules) -> Option<Next> {
        let (code, reason) = (exit_code(update), Some(reason(update)));
        Some(match Ending::of(update)? {
            Ending::Succeeded => over(Verdict::Succeeded, code.or(Some(0)), None),
            _ if killing => over(Verdict::Killed, code, Some("killed on request".to_owned())),
            Ending::Lost if is_unexplained(update) => {
                self.lost(Some("killed by an operator".to_owned()), rules)
            }
            Ending::Lost if is_preempted(update) && !rules.at_most_once => self.again(),
            Ending::Failed => self.failed(Verdict::Failed, code, reason, rules),
            Ending::TimedOut => self.failed(Verdict::TimedOut, code, reason, rules),
            Ending::Dropped => self.again(),
            Ending::Lost => self.lost(reason, rules),
            Ending::Invalid => over(Verdict::Failed, None, reason),
        })
    }

    /// Returns what follows from an agent that was unreachable for too long.
    pub fn given_up(self, killing: bool, rules: &Rules) -> Next {
        let reason = Some("its agent is unreachable".to_owned());
        if killing { over(Verdict::Killed, None, reason) } else { self.lost(reason, rules) }
    }

    fn failed(
        self,
        verdict: Verdict,
        code: Option<i32>,
        reason: Option<String>,
        rules: &Rules,
    ) -> Next {
        *self.failures += 1;
        match rules.retries.wait_after(*self.failures) {
            Some(wait) => {
                *self.current += 1;
                Next::After { wait, reason }
            }
            None => over(verdict, code, reason),
        }
    }

    fn lost(self, reason: Option<String>, rules: &Rules) -> Next {
        *self.losses += 1;
        if rules.at_most_once || *self.losses > rules.losses_max {
            over(Verdict::Lost, None, reason)
        } else {
            self.again()
        }
    }

    fn again(self) -> Next {
        *self.current += 1;
        Next::AtOnce
    }
}

/// Returns whether a task was killed, and neither the cluster nor a check had a reason.
fn is_unexplained(update: &TaskStatus) -> bool {
    let is_sick = update.healthy == Some(false);
    update.state == TaskState::Killed && update.reason.is_none() && !is_sick
}

/// Returns whether a task was stopped to make room for others. However often that happens, it starts again.
fn is_preempted(update: &TaskStatus) -> bool {
    update.reason == Some(Reason::ContainerPreempted)
}

fn over(verdict: Verdict, code: Option<i32>, reason: Option<String>) -> Next {
    Next::Over { verdict, code, reason }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use types::{Source, TaskId};

    use super::*;

    fn rules(most: u32, at_most_once: bool) -> Rules {
        Rules { retries: Retries { most, ..Retries::default() }, at_most_once, losses_max: 2 }
    }

    fn update(state: TaskState, code: Option<i32>) -> TaskStatus {
        let id = TaskId::new("t").unwrap();
        TaskStatus { exit_code: code, ..TaskStatus::new(id, state, Source::Executor, 0) }
    }

    /// Returns what follows from a series of attempts that end in these states.
    fn follow(ends: &[TaskState], killing: bool, rules: &Rules) -> Vec<Next> {
        let (mut current, mut failures, mut losses) = (0, 0, 0);
        let mut next = Vec::new();
        for end in ends {
            let attempts =
                Attempts { current: &mut current, failures: &mut failures, losses: &mut losses };
            next.extend(attempts.ended(&update(*end, None), killing, rules));
            if matches!(next.last(), Some(Next::Over { .. })) {
                break;
            }
            assert_eq!(current as usize, next.len());
        }
        next
    }

    fn verdict(next: &[Next]) -> Option<Verdict> {
        match next.last()? {
            Next::Over { verdict, .. } => Some(*verdict),
            Next::After { .. } | Next::AtOnce => None,
        }
    }

    #[test]
    fn lost_tasks_do_not_count_as_failed_attempts() {
        let ends = [
            TaskState::Failed,
            TaskState::Lost,
            TaskState::Dropped,
            TaskState::Failed,
            TaskState::Failed,
        ];
        let next = follow(&ends, false, &rules(2, false));
        assert_eq!((next.len(), verdict(&next)), (5, Some(Verdict::Failed)));
        assert!(matches!(next[..3], [Next::After { .. }, Next::AtOnce, Next::AtOnce]));
    }

    #[test]
    fn task_that_must_not_run_twice_is_retried_only_if_it_never_ran() {
        let next = follow(&[TaskState::Dropped, TaskState::Gone], false, &rules(9, true));
        assert_eq!((next.len(), verdict(&next)), (2, Some(Verdict::Lost)));
    }

    #[test]
    fn killed_work_has_the_reason_and_not_the_signal() {
        let reason = |why: Option<Reason>, killing| {
            let (mut current, mut failures, mut losses) = (0, 0, 0);
            let attempts =
                Attempts { current: &mut current, failures: &mut failures, losses: &mut losses };
            let killed = TaskStatus {
                signal: Some(15),
                reason: why,
                message: Some("Command terminated with signal Terminated".to_owned()),
                ..update(TaskState::Killed, None)
            };
            match attempts.ended(&killed, killing, &rules(0, true)) {
                Some(Next::Over { reason, .. }) => reason.unwrap(),
                next => panic!("{next:?}"),
            }
        };
        assert_eq!(reason(None, true), "killed on request");
        assert_eq!(reason(None, false), "killed by an operator");
        assert_ne!(reason(Some(Reason::AgentDraining), false), "killed by an operator");
    }

    #[test]
    fn preempted_work_starts_again_without_limit() {
        let (mut current, mut failures, mut losses) = (0, 0, 0);
        for at_most_once in [false, false, false, false, true] {
            let attempts =
                Attempts { current: &mut current, failures: &mut failures, losses: &mut losses };
            let preempted = update(TaskState::Killed, None).because(Reason::ContainerPreempted, "");
            let next = attempts.ended(&preempted, false, &rules(0, at_most_once));
            assert_eq!(next == Some(Next::AtOnce), !at_most_once);
        }
        assert_eq!((current, failures, losses), (4, 0, 1));
    }

    #[test]
    fn cancelled_work_is_not_retried_and_may_still_succeed() {
        for (end, expected) in [
            (TaskState::Failed, Verdict::Killed),
            (TaskState::Lost, Verdict::Killed),
            (TaskState::Finished, Verdict::Succeeded),
        ] {
            let next = follow(&[end], true, &rules(9, false));
            assert_eq!(verdict(&next), Some(expected), "{end}");
        }
    }

    proptest! {
        #[test]
        fn permanently_failing_work_ends(
            lost in proptest::collection::vec(any::<bool>(), 20), most in 0_u32..10
        ) {
            let end = |lost| if lost { TaskState::Lost } else { TaskState::Failed };
            let ends: Vec<TaskState> = lost.into_iter().map(end).collect();
            let next = follow(&ends, false, &rules(most, false));
            prop_assert!(verdict(&next).is_some());
            prop_assert!(next.len() as u32 <= most + 2 + 1);
        }
    }
}
