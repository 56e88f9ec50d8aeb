//! Commands without an executor. The launcher supervises the process, and the agent sends the
//! status updates.
//!
//! This applies to most tasks. Such a task only needs its own process and a small one that waits
//! for it, and does not have to reconnect to a restarted agent.

use std::time::Duration;

use api::agent::TaskOf;
use executor::{Ended, KILL_GRACE, Killed, tell_end};
use libproc::{Context, env};
use mesos_api::convert::{checks, terminal};
use types::{ContainerId, ExecutorKind, FrameworkCapability, Reason};
use types::{Source, TaskInfo, TaskState, TaskStatus, TaskUsage};

use crate::agent::Agent;
use crate::agent_state::{CommandOnly, Executor};
use crate::launcher::{Destroy, ExitStatus, LaunchError};

/// Signal that the kernel sends if memory runs out.
const SIGKILL: i32 = 9;

/// Returns whether a task needs no executor, because it has no health check, time limit or
/// terminal.
pub(crate) fn is_command_only(executor: &Executor, task: &TaskInfo) -> bool {
    let asked = checks(task);
    executor.info.kind == ExecutorKind::Command
        && executor.info.command.is_none()
        && task.command.is_some()
        && task.max_completion_time.is_none()
        && asked.health.is_none()
        && asked.check.is_none()
        && terminal(&task.opaque).is_none()
}

impl Agent {
    /// Reports that a command without an executor has been started.
    pub(crate) fn command_runs(&mut self, container_id: &ContainerId, ctx: &mut Context<Self>) {
        if self.state.command_runs(container_id) {
            self.update_command_only(container_id, TaskState::Running, |status| status, ctx);
        }
    }

    /// Reports that a command without an executor could not be started.
    pub(crate) fn command_not_started(
        &mut self,
        container_id: &ContainerId,
        error: &LaunchError,
        ctx: &mut Context<Self>,
    ) {
        let LaunchError::NotExecuted(why) = error else {
            return;
        };
        let text = format!("Failed to launch the command: {why}");
        let because = |status: TaskStatus| status.because(Reason::CommandExecutorFailed, text);
        self.update_command_only(container_id, TaskState::Failed, because, ctx);
    }

    /// Reports the exit status of a command without an executor, unless the agent has ended it for
    /// another reason.
    pub(crate) fn command_ended(
        &mut self,
        container_id: &ContainerId,
        status: ExitStatus,
        usage: Option<TaskUsage>,
        ctx: &mut Context<Self>,
    ) {
        self.command_runs(container_id, ctx); // if the command ended before its start was reported
        let Some(executor) = self.state.executor_in(container_id) else {
            return;
        };
        let (Some(command_only), None) = (executor.command_only, &executor.outcome) else {
            return;
        };
        let (exit_code, signal, out_of_memory) = match status {
            ExitStatus::Exited(code) => (Some(code), None, None),
            ExitStatus::Signaled(signal) => (None, Some(signal), None),
            ExitStatus::OutOfMemory(memory) => (None, Some(SIGKILL), Some(memory)),
            ExitStatus::Unknown => return,
        };
        let ended = Ended { exit_code, signal, out_of_memory };
        let killed = (command_only == CommandOnly::Killed).then_some(Killed::OnRequest);
        let nested = self.state.activity(container_id).and_then(|it| it.nested_usage);
        let usage = usage.map(|usage| ::executor::usage_with_other(usage, nested));
        let tell = |status| tell_end(TaskStatus { usage, ..status }, ended, killed);
        self.update_command_only(container_id, TaskState::Failed, tell, ctx);
    }

    /// Asks a command without an executor to end, and kills it after `grace`. Can be repeated with
    /// a shorter grace period.
    pub(crate) fn kill_command(
        &mut self,
        container_id: &ContainerId,
        grace: Option<Duration>,
        ctx: &mut Context<Self>,
    ) {
        let Some(executor) = self.state.in_container(container_id) else {
            return;
        };
        let first = executor.command_only.replace(CommandOnly::Killed) != Some(CommandOnly::Killed);
        let own = executor.tasks.values().next();
        let own = own.and_then(|task| task.kill_policy.map(|policy| policy.grace_period));
        let grace = grace.or(own).unwrap_or(KILL_GRACE);
        let framework = self.state.framework_info(container_id);
        let told = framework.is_some_and(|info| info.has(FrameworkCapability::TaskKillingState));
        if first && told {
            self.update_command_only(container_id, TaskState::Killing, |status| status, ctx);
        }
        // After a restart, the next agent must know that the task was killed on request.
        let container_id = container_id.to_string();
        self.once_written(ctx, move |agent, _| {
            agent.launch.destroy(&container_id, Destroy::After { grace });
        });
    }

    /// Reports the state of the task in a container, in place of an executor.
    fn update_command_only(
        &mut self,
        container_id: &ContainerId,
        state: TaskState,
        change: impl FnOnce(TaskStatus) -> TaskStatus,
        ctx: &mut Context<Self>,
    ) {
        if self.state.is_ending(container_id) {
            return; // no updates are sent for a framework that has ended
        }
        let executor = self.state.executor_in(container_id);
        let Some(task) = executor.and_then(|executor| executor.tasks.values().next()) else {
            return;
        };
        let of = TaskOf::from(&**task);
        let status = TaskStatus::new(of.task_id.clone(), state, Source::Executor, env::unix_ms());
        self.counters.status_update(true);
        self.take_update(&of, change(status), ctx);
    }
}
