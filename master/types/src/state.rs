//! States of tasks, as defined by Mesos, and the transitions between them.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::ParseError;

/// The state of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[repr(u8)]
pub enum TaskState {
    /// The executor is starting the task.
    Starting = 0,
    /// The task is running.
    Running = 1,
    /// The task exited successfully.
    Finished = 2,
    /// The task exited with an error.
    Failed = 3,
    /// The task was killed on request.
    Killed = 4,
    /// The task is lost. Only reported to frameworks that do not support the more precise states.
    Lost = 5,
    /// The master has sent the task to its agent.
    Staging = 6,
    /// The task description is invalid. The task was never started.
    Error = 7,
    /// The executor is killing the task.
    Killing = 8,
    /// The task never reached its agent.
    Dropped = 9,
    /// The agent is unreachable. The task may still be running.
    Unreachable = 10,
    /// The agent of the task is gone.
    Gone = 11,
    /// An operator marked the agent of the task as gone.
    GoneByOperator = 12,
    /// The cluster does not know the task.
    Unknown = 13,
}

/// All states, ordered by their numbers.
const ALL: [TaskState; 14] = [
    TaskState::Starting,
    TaskState::Running,
    TaskState::Finished,
    TaskState::Failed,
    TaskState::Killed,
    TaskState::Lost,
    TaskState::Staging,
    TaskState::Error,
    TaskState::Killing,
    TaskState::Dropped,
    TaskState::Unreachable,
    TaskState::Gone,
    TaskState::GoneByOperator,
    TaskState::Unknown,
];

impl TaskState {
    /// Returns all states, ordered by their numbers.
    pub const fn all() -> [TaskState; 14] {
        ALL
    }

    /// Returns the number of the state in the API of Mesos.
    pub const fn number(self) -> u8 {
        self as u8
    }

    /// Returns the state with this number.
    pub fn from_number(number: u8) -> Option<Self> {
        ALL.get(usize::from(number)).copied()
    }

    /// Returns whether the state is final, so that the task uses no resources any more.
    ///
    /// Unreachable and unknown tasks may reappear, so these states are not final.
    pub const fn is_terminal(self) -> bool {
        match self {
            TaskState::Finished
            | TaskState::Failed
            | TaskState::Killed
            | TaskState::Error
            | TaskState::Lost
            | TaskState::Dropped
            | TaskState::Gone
            | TaskState::GoneByOperator => true,
            TaskState::Staging
            | TaskState::Starting
            | TaskState::Running
            | TaskState::Killing
            | TaskState::Unreachable
            | TaskState::Unknown => false,
        }
    }

    /// Returns whether a task in this state may change to `next`.
    ///
    /// The state of a task on its agent never goes back, but may be reported repeatedly.
    /// Unreachable and unknown tasks may reappear in any state. Final states never change, and
    /// known tasks never become unknown.
    pub const fn may_become(self, next: TaskState) -> bool {
        if self.is_terminal() || matches!(next, TaskState::Unknown) {
            return false;
        }
        match (self.stage(), next.stage()) {
            (Some(ours), Some(theirs)) => ours <= theirs,
            (None, _) | (_, None) => true,
        }
    }

    /// Returns the state to be reported to a framework. Without the capability `PARTITION_AWARE`,
    /// the states of missing tasks are reported as `TASK_LOST`.
    pub const fn for_framework(self, partition_aware: bool) -> TaskState {
        if partition_aware {
            return self;
        }
        match self {
            TaskState::Dropped
            | TaskState::Unreachable
            | TaskState::Gone
            | TaskState::GoneByOperator
            | TaskState::Unknown => TaskState::Lost,
            TaskState::Staging
            | TaskState::Starting
            | TaskState::Running
            | TaskState::Killing
            | TaskState::Finished
            | TaskState::Failed
            | TaskState::Killed
            | TaskState::Error
            | TaskState::Lost => self,
        }
    }

    /// Returns the stage of a task that is on its agent. `None` for other states.
    const fn stage(self) -> Option<u8> {
        match self {
            TaskState::Staging => Some(0),
            TaskState::Starting => Some(1),
            TaskState::Running => Some(2),
            TaskState::Killing => Some(3),
            TaskState::Finished
            | TaskState::Failed
            | TaskState::Killed
            | TaskState::Error
            | TaskState::Lost
            | TaskState::Dropped
            | TaskState::Unreachable
            | TaskState::Gone
            | TaskState::GoneByOperator
            | TaskState::Unknown => None,
        }
    }

    const fn name(self) -> &'static str {
        match self {
            TaskState::Staging => "TASK_STAGING",
            TaskState::Starting => "TASK_STARTING",
            TaskState::Running => "TASK_RUNNING",
            TaskState::Killing => "TASK_KILLING",
            TaskState::Finished => "TASK_FINISHED",
            TaskState::Failed => "TASK_FAILED",
            TaskState::Killed => "TASK_KILLED",
            TaskState::Error => "TASK_ERROR",
            TaskState::Lost => "TASK_LOST",
            TaskState::Dropped => "TASK_DROPPED",
            TaskState::Unreachable => "TASK_UNREACHABLE",
            TaskState::Gone => "TASK_GONE",
            TaskState::GoneByOperator => "TASK_GONE_BY_OPERATOR",
            TaskState::Unknown => "TASK_UNKNOWN",
        }
    }
}

impl fmt::Display for TaskState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl FromStr for TaskState {
    type Err = ParseError;

    /// Parses a name such as `TASK_RUNNING`.
    fn from_str(text: &str) -> Result<Self, ParseError> {
        let found = ALL.into_iter().find(|state| state.name() == text);
        found.ok_or_else(|| ParseError::expected("the name of a task state", text))
    }
}

#[cfg(test)]
mod tests {
    use super::TaskState::*;
    use super::*;

    #[test]
    fn states_have_their_numbers_and_names() {
        for (number, state) in ALL.into_iter().enumerate() {
            assert_eq!(usize::from(state.number()), number);
            assert_eq!(TaskState::from_number(state.number()), Some(state));
            assert_eq!(state.to_string().parse(), Ok(state));
        }
        assert_eq!(TaskState::from_number(14), None);
        assert_eq!(Staging.number(), 6);
        assert_eq!(GoneByOperator.to_string(), "TASK_GONE_BY_OPERATOR");
    }

    #[test]
    fn task_state_never_goes_back() {
        assert!(Staging.may_become(Running));
        assert!(Running.may_become(Running));
        assert!(Killing.may_become(Killed));
        assert!(Running.may_become(Unreachable));
        assert!(!Running.may_become(Staging));
        assert!(!Killing.may_become(Running));
        assert!(!Running.may_become(Unknown));
        for state in ALL {
            assert!(ALL.into_iter().all(|next| !(state.is_terminal() && state.may_become(next))));
        }
    }

    #[test]
    fn unreachable_task_may_reappear_in_any_state() {
        for state in ALL.into_iter().filter(|state| *state != Unknown) {
            assert!(Unreachable.may_become(state), "{state}");
        }
        assert!(!Unreachable.is_terminal() && !Unknown.is_terminal());
    }

    #[test]
    fn frameworks_without_partition_awareness_see_lost_tasks() {
        for state in [Dropped, Unreachable, Gone, GoneByOperator, Unknown] {
            assert_eq!(state.for_framework(false), Lost);
            assert_eq!(state.for_framework(true), state);
        }
        assert_eq!(Running.for_framework(false), Running);
    }
}
