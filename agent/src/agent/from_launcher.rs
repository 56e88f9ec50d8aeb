//! Messages from the launcher: exits of containers, and of the launcher itself.

use api::agent::TaskOf;
use api::executor::Exit;
use api::master::ExecutorExited;
use libproc::Context;
use types::{ContainerId, ExecutorKind, Reason, TaskState, TaskUsage};

use crate::agent::Agent;
use crate::agent::stopping::{Leaving, Stopping};
use crate::agent_state::{Activity, Ended, Outcome, Phase};
use crate::helper::{Helper, JobId};
use crate::launcher::{ExitStatus, LauncherEvent};
use crate::nested::Name;

impl Agent {
    /// Forwards events of the launcher to [`handle_launcher_event`](Agent::handle_launcher_event).
    pub(crate) fn receive_launcher_events(&mut self, ctx: &mut Context<Self>) {
        let Some(mut events) = self.events.take() else {
            return;
        };
        let local = ctx.local();
        tokio::task::spawn_local(async move {
            while let Some(event) = events.recv().await {
                local.run(move |agent, ctx| agent.handle_launcher_event(event, ctx));
            }
        });
    }

    fn handle_launcher_event(&mut self, event: LauncherEvent, ctx: &mut Context<Self>) {
        match event {
            LauncherEvent::Exited { container_id, status, usage, .. } => {
                let name = Name::launched(&container_id);
                if self.nested_beside(&name).ended(name, status) {
                    self.count_nested(&container_id, usage);
                    return self.nested_ended(&container_id);
                }
                match Helper::of(&container_id) {
                    Some(Helper::Fetcher(id)) => return self.fetched(id, status, ctx),
                    Some(Helper::Provisioner { container_id }) => {
                        return self.image_brought(&container_id, status, ctx);
                    }
                    None => {}
                }
                let Ok(container_id) = ContainerId::new(container_id) else {
                    return; // the agent has no container with such an id
                };
                self.container_ended(&container_id, Some((status, usage)), ctx);
            }
            LauncherEvent::ZygoteDied => {
                // If the agent continued, it would attract tasks from the whole cluster and fail
                // all of them.
                tracing::error!("launcher exited, shutting down");
                self.begin_to_stop(Leaving::ForNow, ctx);
            }
        }
    }

    /// Adds the usage of a process that ran beside a task to that of its container, unless a control group counts it.
    fn count_nested(&mut self, name: &str, usage: Option<TaskUsage>) {
        let outermost = ContainerId::new(Name::launched(name).outermost()).ok();
        let outermost =
            outermost.filter(|it| self.options.containerizer.usage(it.as_str()).is_none());
        if let (Some(activity), Some(usage)) =
            (outermost.and_then(|it| self.state.activity(&it)), usage)
        {
            activity.nested_usage =
                Some(::executor::usage_with_other(usage, activity.nested_usage));
        }
    }

    /// Handles the exit of a container. `exited` is `None` if it was never started.
    pub(crate) fn container_ended(
        &mut self,
        container_id: &ContainerId,
        exited: Option<(ExitStatus, Option<TaskUsage>)>,
        ctx: &mut Context<Self>,
    ) {
        if let Err(error) = self.options.containerizer.clean(container_id.as_str()) {
            tracing::warn!(container = %container_id, %error, "could not remove the control group of a container");
            self.counters.container_destroy_errors += 1;
        }
        if let Some((status, usage)) = exited {
            self.command_ended(container_id, status, usage, ctx);
        }
        let status = exited.map(|(status, _)| status);
        let executor = self.state.executor_in(container_id);
        if executor.is_some_and(|executor| !executor.earlier_keys.is_empty()) {
            let none: [&[u8]; 0] = [];
            // Cannot fail without keys.
            let _ = ctx.node().daemon().accept_delegate(container_id.as_str(), &none);
        }
        let network = executor.and_then(|executor| executor.network.clone());
        let is_ending = executor.is_some_and(|executor| executor.phase() == Phase::Ending);
        let with_agent = self.stopping.filter(|_| is_ending).map(Stopping::outcome);
        let Some(ended) = self.state.ended(container_id) else {
            return self.launch.settled(container_id.as_str());
        };
        self.disconnect(network, ctx);
        self.names.remove_hosts_file(container_id);
        self.counters.executors_terminated += 1;
        let how = status.map_or_else(|| "was not launched".to_owned(), |how| how.to_string());
        tracing::info!(
            framework = %ended.framework_id, executor = %ended.executor_id, how, "executor ended"
        );
        let Ended { framework_id, executor_id, kind, outcome, tasks, sandbox, stream, activity } =
            ended;
        if let Some(stream) = stream {
            ctx.node().terminate(stream.upid());
        }
        self.end_activity(container_id, activity, status, ctx);
        self.leave_image(container_id, kind, ctx);
        let ends_with_agent = outcome.is_none() && with_agent.is_some();
        let outcome = outcome.or(with_agent);
        let outcome = outcome.unwrap_or_else(|| natural_outcome(kind, status, &how));
        for task_id in tasks {
            let of = TaskOf::new(&framework_id, &task_id);
            let state = match ends_with_agent && self.state.was_killed(&of) {
                true => TaskState::Killed,
                false => outcome.state,
            };
            self.own_update(&of, state, outcome.reason, outcome.message.clone(), ctx);
        }
        // The master only knows the executors of frameworks. A new master gets their list with the
        // registration.
        if let (ExecutorKind::Custom | ExecutorKind::Default, Some(agent_id), true) =
            (kind, self.info.id.clone(), self.registration.is_registered())
        {
            let (framework_id, executor_id) = (framework_id.clone(), executor_id.clone());
            let exit = status.map_or(Exit::Unknown, exit);
            let message = ExecutorExited { agent_id, framework_id, executor_id, exit };
            ctx.tell(&self.options.master, message);
        }
        let written = container_id.to_string();
        self.once_written(ctx, move |agent, _| agent.launch.settled(&written));
        self.discard(&sandbox, kind);
        self.state.remove_if_done(&framework_id, &executor_id);
        self.write_down();
        self.stop_when_empty(ctx);
    }

    /// Ends everything that the agent was still doing for a container.
    fn end_activity(
        &mut self,
        container_id: &ContainerId,
        activity: Activity,
        status: Option<ExitStatus>,
        ctx: &mut Context<Self>,
    ) {
        let Activity {
            launch: _,
            timeout,
            fetches,
            images,
            nested,
            nested_usage: _,
            disk_used: _,
            secrets: _,
        } = activity;
        if let Some(timer) = timeout {
            ctx.cancel(timer);
        }
        for (number, job) in fetches {
            let container_id = container_id.clone();
            let id = JobId { number, container_id };
            self.discard_fetch(id, job, ctx);
        }
        for own_id in images.keys() {
            self.end_provisioner(own_id);
        }
        for (name, record) in nested.outer_ended(status) {
            self.end_beside(&name);
            self.standalone.add(name, record); // until it has exited
        }
    }
}

/// Signal that the kernel sends if memory runs out.
const SIGKILL: i32 = 9;

/// Returns the final state of tasks whose executor exited without being asked to.
fn natural_outcome(kind: ExecutorKind, status: Option<ExitStatus>, how: &str) -> Outcome {
    if status == Some(ExitStatus::Unknown) {
        return Outcome::lost_with_launcher(TaskState::Gone);
    }
    let reason = match kind {
        _ if matches!(status, Some(ExitStatus::OutOfMemory(_))) => {
            Reason::ContainerLimitationMemory
        }
        ExecutorKind::Command => Reason::CommandExecutorFailed,
        ExecutorKind::Custom | ExecutorKind::Default => Reason::ExecutorTerminated,
    };
    Outcome { state: TaskState::Failed, reason, message: format!("Executor {how}") }
}

fn exit(status: ExitStatus) -> Exit {
    match status {
        ExitStatus::Exited(code) => Exit::Code(code),
        ExitStatus::Signaled(signal) => Exit::Signal(signal),
        ExitStatus::OutOfMemory(_) => Exit::Signal(SIGKILL),
        ExitStatus::Unknown => Exit::Unknown,
    }
}
