//! Messages from executors.

use api::agent::{ExecutorUpdate, RegisterExecutor, TaskOf, ToFramework};
use api::executor::{Acknowledged, Executing, Launch, Registered, Shutdown};
use libproc::prelude::*;
use libproc::security::Shown;
use small_code::SortedMap;
use types::{ContainerId, TaskStatus};
use types::{ExecutorId, ExecutorKind, FrameworkId, Reason, Source, TaskId, TaskState};

use crate::agent::Agent;
use crate::agent_state::{Batch, Executor, Phase};
use crate::status_updates::Taken;

impl Agent {
    /// Returns the executor that sent the current message. `None`: the sender is not the executor
    /// that it claims to be.
    fn authorized_executor(
        &self,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
        ctx: &Context<Self>,
    ) -> Option<&Executor> {
        let executor = self.state.executor(framework_id, executor_id)?;
        let process = executor.process.as_ref()?;
        let authorized = ctx.sender().is_none_or(|sender| sender == process.upid());
        (authorized && is_sent_by_container(&executor.container_id, ctx)).then_some(executor)
    }

    fn executor_registered(&mut self, message: RegisterExecutor, ctx: &mut Context<Self>) {
        let RegisterExecutor { framework_id, executor_id, container_id, executor, tasks: known } =
            message;
        let registered =
            self.state.register(&framework_id, &executor_id, &container_id, executor.clone());
        let queued = match registered {
            Ok(queued) => queued,
            Err(reason) => {
                tracing::warn!(
                    framework = %framework_id, executor = %executor_id, %reason,
                    "refusing the registration of an executor"
                );
                return ctx.tell(&executor, Shutdown {});
            }
        };
        tracing::info!(framework = %framework_id, executor = %executor_id, "executor registered");
        if let Some(executor) = self.state.in_container(&container_id) {
            let caller = ctx.caller();
            executor.delegated =
                caller.is_some_and(|caller| matches!(caller.shown(), Shown::Delegated(_)));
        }
        self.adjust(&framework_id, &executor_id);
        self.welcome(&framework_id, &executor_id, &executor, ctx);
        let awaited = self.stop_timeout(&container_id, ctx);
        match queued {
            Some(queued) => {
                let whose = (framework_id, executor_id);
                self.hand_over_once_written(whose, executor, queued, known, ctx);
            }
            None if awaited => {
                self.drop_tasks_that_never_arrived(&framework_id, &executor_id, known, ctx);
            }
            None => {}
        }
    }

    /// Gives an executor its waiting tasks, except for those that it already has from the previous
    /// agent.
    pub(crate) fn hand_over_once_written(
        &mut self,
        (framework_id, executor_id): (FrameworkId, ExecutorId),
        process: Pid<Executing>,
        mut queued: Vec<Batch>,
        known: Vec<TaskId>,
        ctx: &mut Context<Self>,
    ) {
        queued.retain(|batch| !known.iter().any(|task_id| batch.has(task_id)));
        self.once_written(ctx, move |agent, ctx| {
            agent.hand_over(&framework_id, &executor_id, &process, queued, ctx);
        });
    }

    /// Reports tasks as dropped that the executor never received, because the connection or the
    /// previous agent failed.
    pub(crate) fn drop_tasks_that_never_arrived(
        &mut self,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
        known: Vec<TaskId>,
        ctx: &mut Context<Self>,
    ) {
        let Some(executor) = self.state.executor(framework_id, executor_id) else {
            return;
        };
        let staging = executor.tasks.values().filter(|task| task.state == TaskState::Staging);
        let waits = |id: &TaskId| executor.queued.iter().any(|(_, batch)| batch.has(id));
        let lost: Vec<TaskId> = staging
            .map(|task| task.task_id.clone())
            .filter(|task_id| !known.contains(task_id) && !waits(task_id))
            .collect();
        for task_id in lost {
            let of = TaskOf::new(framework_id, &task_id);
            let message = "Task launched while its executor was not connected";
            let (state, reason) = (TaskState::Dropped, Reason::AgentRestarted);
            self.own_update(&of, state, reason, message, ctx);
        }
    }

    /// Gives an executor its waiting tasks after the registration.
    fn hand_over(
        &mut self,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
        process: &Pid<Executing>,
        queued: Vec<Batch>,
        ctx: &mut Context<Self>,
    ) {
        let Some(executor) = self.state.executor(framework_id, executor_id) else {
            return;
        };
        let container_id = executor.container_id.clone();
        // All of its tasks may have been killed meanwhile.
        let idle = executor.info.kind != ExecutorKind::Command
            && executor.tasks.values().all(|task| task.state.is_terminal());
        let roles = executor.tasks.iter();
        let roles = roles.map(|(id, task)| (id.clone(), task.role.clone()));
        let roles = roles.collect::<SortedMap<_, _>>();
        self.stop_timeout(&container_id, ctx);
        for batch in queued {
            let first = batch.tasks().first();
            let role = first.and_then(|task| roles.get(&task.task_id));
            let role = role.cloned().unwrap_or_default();
            match batch {
                Batch::Task(task) => ctx.tell(process, Launch { task, role }),
                Batch::Group(tasks) => {
                    self.give_group((framework_id, executor_id), process, (tasks, role), ctx);
                }
            }
        }
        if idle {
            self.shut_down(&container_id, ctx);
        }
    }

    /// Confirms the registration of an executor.
    pub(crate) fn welcome(
        &self,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
        process: &Pid<Executing>,
        ctx: &Context<Self>,
    ) {
        let (Some(framework), Some(executor)) =
            (self.state.framework(framework_id), self.state.executor(framework_id, executor_id))
        else {
            return;
        };
        let registered = Registered {
            executor: executor.info.clone(),
            framework: framework.info.clone(),
            agent: self.info.clone(),
            container_id: executor.container_id.clone(),
            role: executor.role(),
        };
        ctx.tell(process, registered);
    }

    /// Processes and acknowledges a status update of an executor. Returns false if the executor has
    /// to resend it.
    pub(crate) fn executor_update(
        &mut self,
        message: ExecutorUpdate,
        ctx: &mut Context<Self>,
    ) -> bool {
        let ExecutorUpdate { framework_id, executor_id, status } = message;
        let (task_id, update_id) = (status.task_id.clone(), status.update_id);
        let executor = self.state.executor(&framework_id, &executor_id);
        let process = executor.and_then(|executor| executor.process.clone());
        let of = TaskOf::new(&framework_id, &task_id);
        let taken = self.take_executor_update(&of, &executor_id, status, ctx);
        if let (true, Some(update_id), Some(process)) = (taken, update_id, process) {
            let word = Acknowledged { task_id, update_id };
            self.once_written(ctx, move |_, ctx| ctx.tell(&process, word));
        }
        taken
    }

    /// Forwards a message of an executor to its framework, if the master is connected.
    pub(crate) fn pass_to_framework(&mut self, message: ToFramework, ctx: &Context<Self>) {
        let registered = self.registration.is_registered();
        self.counters.framework_message(registered);
        let ToFramework { framework_id, executor_id, data } = message;
        match self.info.id.clone() {
            Some(agent_id) if registered => {
                let message =
                    api::master::ToFramework { agent_id, framework_id, executor_id, data };
                ctx.tell(&self.options.master, message);
            }
            Some(_) | None => {
                tracing::debug!(executor = %executor_id, "dropping a message for a framework: no master is connected");
            }
        }
    }

    /// Processes a status update of an executor. Returns false if the executor has to resend it.
    fn take_executor_update(
        &mut self,
        of: &TaskOf,
        executor_id: &ExecutorId,
        mut status: TaskStatus,
        ctx: &mut Context<Self>,
    ) -> bool {
        let dropped = |why| {
            tracing::warn!(
                framework = %of.framework_id, executor = %executor_id, task = %of.task_id,
                state = %status.state, why, "update dropped"
            );
            true
        };
        if self.state.framework(&of.framework_id).is_none_or(|framework| framework.ending) {
            self.counters.status_update(false);
            return dropped("the framework has ended");
        }
        if status.update_id.is_some_and(|id| self.updates.is_known(of, id)) {
            return true;
        }
        if self.state.executor_of(of).is_none_or(|(id, _)| id != executor_id) {
            self.counters.status_update(false);
            return dropped("the executor has no such task");
        }
        if !can_be_sent_by_executor(status.state) {
            self.counters.status_update(false);
            return dropped("executors cannot report this state");
        }
        status.source = Source::Executor;
        status.shorten();
        if let (Some(usage), Some((_, executor))) = (&mut status.usage, self.state.executor_of(of))
        {
            let container_id = executor.container_id.clone();
            let nested = self.state.activity(&container_id).and_then(|it| it.nested_usage);
            *usage = ::executor::usage_with_other(*usage, nested);
            if let Some(cgroup) = self.options.containerizer.usage(container_id.as_str()) {
                *usage = ::executor::usage_with_cgroup(*usage, &cgroup);
            }
        }
        self.counters.status_update(true);
        match self.take_update(of, status, ctx) {
            Taken::Fresh | Taken::Duplicate => true,
            Taken::AfterEnd => {
                tracing::debug!(task = %of.task_id, "dropping an update that arrived after the end of the task");
                true
            }
            Taken::Full => {
                tracing::warn!(task = %of.task_id, "too many pending updates of a task");
                false
            }
        }
    }
}

/// Returns whether the sender may act for the executor in a container. Credentials of an executor
/// are only valid for its own container.
fn is_sent_by_container(container_id: &ContainerId, ctx: &Context<Agent>) -> bool {
    ctx.caller().is_none_or(|caller| match caller.shown() {
        Shown::Delegated(label) => **label == *container_id.as_str(),
        Shown::Nothing | Shown::Secret | Shown::Certificate(_) => true,
    })
}

/// Returns whether executors may report this state.
fn can_be_sent_by_executor(state: TaskState) -> bool {
    match state {
        TaskState::Starting
        | TaskState::Running
        | TaskState::Killing
        | TaskState::Finished
        | TaskState::Failed
        | TaskState::Killed
        | TaskState::Lost
        | TaskState::Error => true,
        TaskState::Staging
        | TaskState::Dropped
        | TaskState::Unreachable
        | TaskState::Gone
        | TaskState::GoneByOperator
        | TaskState::Unknown => false,
    }
}

impl Handler<RegisterExecutor> for Agent {
    type Result = ();
    fn handle(&mut self, message: RegisterExecutor, ctx: &mut Context<Self>) {
        let claimed = message.executor.upid();
        let authorized = is_sent_by_container(&message.container_id, ctx);
        if !authorized || ctx.sender().is_some_and(|sender| sender != claimed) {
            return tracing::warn!(%claimed, "ignoring a registration in the name of another executor");
        }
        self.executor_registered(message, ctx);
    }
}

impl Handler<ExecutorUpdate> for Agent {
    type Result = ();
    fn handle(&mut self, message: ExecutorUpdate, ctx: &mut Context<Self>) {
        let (framework_id, executor_id) = (&message.framework_id, &message.executor_id);
        if self.authorized_executor(framework_id, executor_id, ctx).is_none() {
            tracing::debug!(
                framework = %framework_id, executor = %executor_id,
                "dropping an update of an executor that is not registered"
            );
            return ctx.reply::<Executing, _>(Shutdown {});
        }
        self.executor_update(message, ctx);
    }
}

impl Handler<ToFramework> for Agent {
    type Result = ();
    fn handle(&mut self, message: ToFramework, ctx: &mut Context<Self>) {
        let authorized_executor =
            self.authorized_executor(&message.framework_id, &message.executor_id, ctx);
        if authorized_executor.is_none_or(|executor| executor.phase() == Phase::Gone) {
            let executor = &message.executor_id;
            return tracing::debug!(%executor, "dropping a message from an unknown executor");
        }
        self.pass_to_framework(message, ctx);
    }
}
