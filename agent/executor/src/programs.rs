//! Programs that a custom executor runs for its tasks.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use types::{KillPolicy, Reason, TaskId, TaskInfo, TaskState};

use crate::command::{KILL_GRACE, Killed, tell_end};
use crate::running::watch;
use crate::task_command::TaskCommand;
use crate::task_process::TaskProcess;
use crate::{Calls, Executor};

/// Running programs, by task.
#[derive(Debug, Default)]
pub(crate) struct Programs(BTreeMap<TaskId, Program>);

#[derive(Debug)]
struct Program {
    /// Takes the grace periods of kill requests.
    kills: UnboundedSender<Duration>,
    killed: Option<Killed>,
}

impl Programs {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn ids(&self) -> Vec<TaskId> {
        self.0.keys().cloned().collect()
    }

    /// Asks a program to end. Returns false if the task has none.
    pub(crate) fn kill(&mut self, task_id: &TaskId, policy: Option<KillPolicy>) -> bool {
        let Some(program) = self.0.get_mut(task_id) else {
            return false;
        };
        program.killed = Some(Killed::OnRequest);
        let grace = policy.map_or(KILL_GRACE, |policy| policy.grace_period);
        // Fails if the program has just ended, which is about to be reported.
        let _ = program.kills.send(grace);
        true
    }
}

impl<E: Executor> Calls<'_, E> {
    /// Runs a program for a task, and reports the start and the end of the task. It has succeeded if
    /// the exit code is 0.
    ///
    /// [`kill`](Calls::kill) and [`stop`](Calls::stop) end the program with SIGTERM, and after the
    /// grace period with SIGKILL. If the executor ends before, the program is killed.
    ///
    /// ```
    /// # use executor::prelude::*;
    /// use executor::TaskCommand;
    ///
    /// struct Convert;
    ///
    /// impl Executor for Convert {
    ///     fn launch(&mut self, task: TaskInfo, calls: &mut Calls<'_, Self>) {
    ///         let image = String::from_utf8_lossy(&task.data).into_owned();
    ///         calls.run_program(&task, &TaskCommand::argv(["convert", &image, "out.png"]));
    ///     }
    /// }
    /// ```
    pub fn run_program(&mut self, task: &TaskInfo, command: &TaskCommand) {
        let task_id = task.task_id.clone();
        let process = match TaskProcess::start(command) {
            Ok(process) => process,
            Err(error) => {
                let program = &command.value;
                return self.failed(&task_id, format!("could not start {program}: {error}"));
            }
        };
        self.running(&task_id);
        let (kills, killed) = (unbounded_channel(), None);
        let program = Program { kills: kills.0, killed };
        self.session.programs.0.insert(task_id.clone(), program);
        self.defer(watch(process, kills.1), move |_, ended, calls| {
            let program = calls.session.programs.0.remove(&task_id);
            let killed = program.and_then(|program| program.killed);
            let status = calls.status(&task_id, TaskState::Failed);
            calls.update(match ended {
                Ok(ended) => tell_end(status, ended, killed),
                Err(error) => {
                    let why = format!("could not wait for the program: {error}");
                    status.because(Reason::CommandExecutorFailed, why)
                }
            });
            calls.session.leave_when_done(calls.ctx);
        });
    }

    /// Ends the [program](Calls::run_program) of a task within the time of `policy`, or 3 seconds.
    /// Reports other tasks as killed at once, and drops the results of their work. If [work](Calls::run) continues
    /// beyond that time, the executor exits as soon as it has no other tasks.
    pub fn kill(&mut self, task_id: &TaskId, policy: Option<KillPolicy>) {
        if !self.session.programs.kill(task_id, policy) {
            self.killed(task_id);
            self.kill_work(task_id, policy.map_or(KILL_GRACE, |policy| policy.grace_period));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{self, TestAgent, task};

    /// Runs the data of each task with `sh`.
    struct Shell;

    impl Executor for Shell {
        fn launch(&mut self, task: TaskInfo, calls: &mut Calls<'_, Self>) {
            let script = String::from_utf8_lossy(&task.data).into_owned();
            calls.run_program(&task, &TaskCommand::shell(script));
        }
    }

    async fn launch(agent: &mut TestAgent, script: &str) {
        agent.launch(task("t", script));
        assert_eq!(agent.update().await.state, TaskState::Running);
    }

    #[test]
    fn exit_code_decides_how_the_task_ends() {
        testing::run(Shell, async |agent| {
            for (script, state, code) in
                [("true", TaskState::Finished, 0), ("exit 3", TaskState::Failed, 3)]
            {
                launch(agent, script).await;
                let ended = agent.update().await;
                assert_eq!((ended.state, ended.exit_code), (state, Some(code)));
            }
        });
    }

    #[test]
    fn killed_program_has_its_grace_period() {
        testing::run(Shell, async |agent| {
            for (script, grace, signal) in [
                ("exec sleep 1000", Duration::from_secs(1000), 15),
                ("trap '' TERM; sleep 1000", Duration::ZERO, 9),
            ] {
                launch(agent, script).await;
                agent.kill_with_grace("t", grace);
                let killed = agent.update().await;
                assert_eq!(killed.state, TaskState::Killed);
                // The second program may not have reached its `trap` yet.
                assert!(killed.signal == Some(signal) || signal == 9, "{killed:?}");
            }
        });
    }

    #[test]
    fn stopping_executor_ends_its_programs() {
        testing::run(Shell, async |agent| {
            launch(agent, "exec sleep 1000").await;
            let updates = agent.shut_down().await;
            let states: Vec<_> = updates.iter().map(|update| update.state).collect();
            assert_eq!(states, [TaskState::Killed]);
        });
    }
}
