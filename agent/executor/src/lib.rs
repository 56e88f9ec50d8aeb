//! Executors: the processes that run tasks and report on them to the agent.
//!
//! To write an executor, implement [`Executor`]; [`run`] turns it into a program.
//! [`ExecutorProcess`] handles the session with the agent: registration, status updates that are
//! resent until they are acknowledged, and shutdown.
//!
//! ```no_run
//! use executor::prelude::*;
//!
//! /// Counts the words in the data of each task.
//! struct WordCount;
//!
//! impl Executor for WordCount {
//!     fn launch(&mut self, task: TaskInfo, calls: &mut Calls<'_, Self>) {
//!         calls.run(task, |task| {
//!             let words = String::from_utf8_lossy(&task.data).split_whitespace().count();
//!             Ok(words.to_string())
//!         });
//!     }
//! }
//!
//! fn main() -> Result<(), ExecutorError> {
//!     executor::run(WordCount)
//! }
//! ```
//!
//! [`testing`] runs an executor without an agent.
//!
//! # Coming from Apache Mesos
//! | `Executor` and `ExecutorDriver` of Mesos | here |
//! | --- | --- |
//! | `registered`, `reregistered`, `disconnected` | [`registered`](Executor::registered), [`reconnected`](Executor::reconnected), [`disconnected`](Executor::disconnected) |
//! | `launchTask`, `killTask`, `frameworkMessage`, `shutdown` | [`launch`](Executor::launch), [`kill`](Executor::kill), [`message`](Executor::message), [`shutdown`](Executor::shutdown) |
//! | `sendStatusUpdate` | [`Calls::running`], [`Calls::finished`], [`Calls::failed`], [`Calls::killed`], [`Calls::update`]. Updates are resent until the agent acknowledges them |
//! | `sendFrameworkMessage` | [`Calls::message`] |
//! | a thread or process per task | [`Calls::run`], [`Calls::run_program`], [`Calls::defer`] |
//! | `stop`, `abort` | [`Calls::stop`], [`Calls::vanish`] |
//!
//! Commands and groups of commands need no executor of a framework: the agent runs [`run_builtin`]
//! for them.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

mod calls;
mod checks;
mod command;
pub mod ends;
pub mod environment;
mod group;
mod own_container;
mod placement;
mod process;
mod programs;
mod run;
mod running;
mod start;
mod task_command;
mod task_process;
pub mod testing;
mod threads;
mod unacknowledged;
mod usage;

use std::sync::Arc;
use std::time::Duration;

use types::{AgentInfo, ExecutorInfo, FrameworkInfo, KillPolicy, TaskId, TaskInfo};

pub use calls::Calls;
pub use command::{CommandExecutor, KILL_GRACE, Killed, KillingState, tell_end};
pub use group::{GroupExecutor, TASKS};
pub use own_container::{OwnContainer, OwnContainers, surround};
pub use process::{ExecutorProcess, Identity, Observed};
pub use run::{ExecutorError, run, run_async};
pub use start::{BuiltinTasks, Start, run_builtin};
pub use task_command::{TaskCommand, TaskOutput};
pub use task_process::{Ended, TaskProcess};
pub use threads::is_killed;
pub use usage::{usage_of_process, usage_with_cgroup, usage_with_other};

/// Former name of [`BuiltinTasks`].
pub use BuiltinTasks as Work;

/// Common imports for executors.
pub mod prelude {
    pub use crate::{Calls, Executor, ExecutorError, Registration};
    pub use types::{KillPolicy, TaskId, TaskInfo, TaskState, TaskStatus};
}

/// Runs tasks. Implemented by the author of an executor.
///
/// Functions are called one at a time and must not block. Use [`Calls::defer`], [`Calls::after`] or
/// threads for work that takes time.
pub trait Executor: Sized + Send + Unpin + 'static {
    /// Called when the agent has accepted the registration. This happens before any launch, except
    /// for a task that the executor was started with.
    fn registered(&mut self, _registration: &Registration, _calls: &mut Calls<'_, Self>) {}

    /// Called when the agent has exited, for example for an upgrade. Tasks continue, and their updates
    /// are kept for the next agent. If there is none in time, [`shutdown`](Executor::shutdown) follows.
    fn disconnected(&mut self, _calls: &mut Calls<'_, Self>) {}

    /// Called when the executor has registered with the next agent.
    fn reconnected(&mut self, _calls: &mut Calls<'_, Self>) {}

    /// Runs a task. The executor must eventually send a terminal update for it.
    fn launch(&mut self, task: TaskInfo, calls: &mut Calls<'_, Self>);

    /// Passes the containers of the tasks in the next group. Only the agent's own executor uses
    /// them.
    fn contain(&mut self, _containers: &[u8]) {}

    /// Runs a group of tasks. By default, launches each task in order.
    fn launch_group(&mut self, tasks: Vec<TaskInfo>, calls: &mut Calls<'_, Self>) {
        for task in tasks {
            self.launch(task, calls);
        }
    }

    /// Kills a task. `policy` has the time until it must have ended, from the request or else from the
    /// task. `None`: neither sets one. The task may have ended already.
    ///
    /// By default, calls [`Calls::kill`]: it ends the program of the task, or reports the task as
    /// killed at once. Implement this to interrupt other work that takes long.
    fn kill(&mut self, task_id: TaskId, policy: Option<KillPolicy>, calls: &mut Calls<'_, Self>) {
        calls.kill(&task_id, policy);
    }

    /// Replaces the time limit of a running task, counted from its start. Returns false if it is not changed, which is
    /// the default.
    fn set_time_limit(&mut self, _: &TaskId, _limit: Duration, _: &mut Calls<'_, Self>) -> bool {
        false
    }

    /// Returns the input of a task. `None`: the task has no terminal.
    fn input(&self, _task_id: &TaskId) -> Option<Arc<ends::Input>> {
        None
    }

    /// Receives a message from the framework.
    fn message(&mut self, _data: Vec<u8>, _calls: &mut Calls<'_, Self>) {}

    /// Ends all tasks, then calls [`Calls::stop`]. Processes that remain after the executor's grace
    /// period are killed. By default, only calls `stop`, which also ends the programs of tasks.
    fn shutdown(&mut self, calls: &mut Calls<'_, Self>) {
        calls.stop();
    }
}

/// The agent's reply to the registration of an executor.
#[derive(Debug, Clone, PartialEq)]
pub struct Registration {
    /// This executor, as described by its framework.
    pub executor: ExecutorInfo,
    /// Framework of the executor.
    pub framework: FrameworkInfo,
    /// Agent that runs the executor.
    pub agent: AgentInfo,
}
