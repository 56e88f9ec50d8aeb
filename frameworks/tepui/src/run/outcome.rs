//! The exit code of a task, and the reason for its end.

use types::{Reason, TaskState, TaskStatus};

use crate::exit;

/// `run`: the command has reached its time limit. The same code as `timeout` uses.
pub(crate) const TIME_UP: u8 = 124;

/// The end of a task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Outcome {
    /// The exit code for `tepui run`.
    pub(crate) code: u8,
    /// The reason, if the exit code does not explain the end.
    pub(crate) words: Option<String>,
}

impl Outcome {
    /// The end of a task whose agent did not come back.
    pub(crate) fn unreachable() -> Outcome {
        Outcome {
            code: exit::NOT_RUN,
            words: Some("unreachable: its agent did not come back".to_owned()),
        }
    }

    /// Returns the outcome for a terminal status.
    pub(crate) fn of(status: &TaskStatus) -> Outcome {
        let ended = status.signal.map(|signal| exit::SIGNAL.saturating_add(signal as u8));
        let ended = ended.or(status.exit_code.map(|code| code as u8));
        let told = || {
            let message = status.message.as_deref().unwrap_or("no reason was given");
            Some(format!("{}: {message}", plain(status.state)))
        };
        if status.reason == Some(Reason::MaxCompletionTimeReached) {
            return Outcome { code: TIME_UP, words: Some("it reached its time limit".to_owned()) };
        }
        match status.state {
            // The disk was full, so output may be missing.
            TaskState::Finished => Outcome {
                code: ended.unwrap_or(0),
                words: status.reason.filter(is_limit).and_then(|_| told()),
            },
            TaskState::Failed => match ended {
                // The exit code of a command needs no explanation, unless a limit ended it.
                Some(code) if code != 0 => {
                    let words = status.reason.filter(is_limit).and_then(|_| told());
                    Outcome { code, words }
                }
                Some(_) | None => Outcome { code: exit::NOT_RUN, words: told() },
            },
            TaskState::Killed => {
                Outcome { code: ended.filter(|code| *code != 0).unwrap_or(143), words: told() }
            }
            TaskState::Lost
            | TaskState::Error
            | TaskState::Dropped
            | TaskState::Gone
            | TaskState::GoneByOperator
            | TaskState::Staging
            | TaskState::Starting
            | TaskState::Running
            | TaskState::Killing
            | TaskState::Unreachable
            | TaskState::Unknown => Outcome { code: exit::NOT_RUN, words: told() },
        }
    }
}

fn is_limit(reason: &Reason) -> bool {
    matches!(
        reason,
        Reason::ContainerLimitation
            | Reason::ContainerLimitationDisk
            | Reason::ContainerLimitationMemory
            | Reason::ContainerPreempted
    )
}

fn plain(state: TaskState) -> String {
    crate::format::state(state)
}

#[cfg(test)]
mod tests {
    use types::{Source, TaskId};

    use super::*;

    fn status(state: TaskState) -> TaskStatus {
        TaskStatus::new(TaskId::new("t").unwrap(), state, Source::Executor, 0)
    }

    fn code(status: &TaskStatus) -> u8 {
        Outcome::of(status).code
    }

    #[test]
    fn exit_code_of_command_is_passed_on() {
        let finished = status(TaskState::Finished);
        assert_eq!(Outcome::of(&finished), Outcome { code: 0, words: None });
        let lossy = finished.because(Reason::ContainerLimitationDisk, "the disk was full");
        let words = Some("finished: the disk was full".to_owned());
        assert_eq!(Outcome::of(&lossy), Outcome { code: 0, words });
        let failed = TaskStatus { exit_code: Some(3), ..status(TaskState::Failed) };
        assert_eq!(Outcome::of(&failed), Outcome { code: 3, words: None });
        let segfault = TaskStatus { signal: Some(11), ..status(TaskState::Failed) };
        assert_eq!(code(&segfault), 139);
    }

    #[test]
    fn task_that_never_ran_has_its_own_exit_code_and_a_reason() {
        let lost = status(TaskState::Lost).because(Reason::AgentRemoved, "the agent is gone");
        let outcome = Outcome::of(&lost);
        assert_eq!(outcome.code, exit::NOT_RUN);
        assert_eq!(outcome.words.as_deref(), Some("lost: the agent is gone"));
        assert_eq!(code(&status(TaskState::Failed)), exit::NOT_RUN);
        assert_eq!(code(&status(TaskState::Dropped)), exit::NOT_RUN);
    }

    #[test]
    fn killed_task_is_reported_as_killed() {
        let killed = TaskStatus { signal: Some(9), ..status(TaskState::Killed) };
        assert_eq!(code(&killed), 137);
        assert_eq!(code(&status(TaskState::Killed)), 143);
        let late = status(TaskState::Failed).because(Reason::MaxCompletionTimeReached, "late");
        assert_eq!(code(&late), TIME_UP);
        let memory = TaskStatus { signal: Some(9), ..status(TaskState::Failed) };
        let memory = memory.because(Reason::ContainerLimitationMemory, "memory limit exceeded");
        assert_eq!(Outcome::of(&memory).words.as_deref(), Some("failed: memory limit exceeded"));
    }
}
