//! Accepts tasks from the master and passes them to executors.

use api::agent::{RunGroup, RunTask, TaskOf};
use api::executor::{Executing, Launch as LaunchTask};
use libproc::{Context, Pid};
use mesos_api::convert::TaskMount;
use types::{ExecutorInfo, FrameworkCapability, FrameworkId, FrameworkInfo, Reason};
use types::{Resource, TaskId, TaskInfo, TaskState};

use crate::agent::Agent;
use crate::agent_state::{Admission, RejectReason, user_of};
use crate::containerizer::{ContainerRequest, Demand, Requirement};
use crate::contract::{check_group, check_task};

impl Agent {
    pub(crate) fn run_task(&mut self, message: RunTask, ctx: &mut Context<Self>) {
        let RunTask { framework, task, role } = message;
        let Some(framework_id) = framework.id.clone() else {
            return tracing::warn!(task = %task.task_id, "ignoring a task of a framework without an id");
        };
        let of = TaskOf::new(&framework_id, &task.task_id);
        if let Some(refusal) = self.refuses_all() {
            return self.refuse_task(&framework, &of, &refusal, ctx);
        }
        let able = self.can_run(&framework, &framework_id, &task);
        let able =
            able.and_then(|()| self.has_room_for(&framework_id, std::slice::from_ref(&task), ctx));
        if let Err(refusal) = able {
            return self.refuse_task(&framework, &of, &refusal, ctx);
        }
        let container_id = self.container_id();
        let admission =
            self.state.admit(&framework, &framework_id, &task, role.clone(), &container_id);
        match admission {
            Ok(admission) => {
                self.note_use(&of);
                let ready = self.proceed(admission, &framework, &framework_id, &task, ctx);
                let Some(process) = ready else { return };
                self.once_written(ctx, move |agent, ctx| {
                    agent.adjust_for(&of);
                    ctx.tell(&process, LaunchTask { task, role })
                });
            }
            Err(refusal) => self.refuse_task(&framework, &of, &refusal, ctx),
        }
    }

    pub(crate) fn run_group(&mut self, message: RunGroup, ctx: &mut Context<Self>) {
        let RunGroup { framework, executor, tasks, role } = message;
        let (Some(framework_id), Some(first)) = (framework.id.clone(), tasks.first().cloned())
        else {
            return tracing::warn!(executor = %executor.executor_id, "ignoring a group without tasks or a framework id");
        };
        let names: Vec<TaskId> = tasks.iter().map(|task| task.task_id.clone()).collect();
        let container_id = self.container_id();
        let executor_id = executor.executor_id.clone();
        let able = self.can_run_group(&framework, &framework_id, (&executor, &tasks));
        let able = able.and_then(|()| self.has_room_for(&framework_id, &tasks, ctx));
        let group = (executor, tasks.clone());
        let admission = match (self.refuses_all(), able) {
            (Some(refusal), _) => Err(refusal),
            (None, Err(refusal)) => Err(refusal),
            (None, Ok(())) => {
                self.state.admit_group(&framework, &framework_id, group, &role, &container_id)
            }
        };
        match admission {
            Ok(admission) => {
                for task_id in &names {
                    self.note_use(&TaskOf::new(&framework_id, task_id));
                }
                let ready = self.proceed(admission, &framework, &framework_id, &first, ctx);
                let Some(process) = ready else { return };
                self.once_written(ctx, move |agent, ctx| {
                    agent.adjust(&framework_id, &executor_id);
                    let whose = (&framework_id, &executor_id);
                    agent.give_group(whose, &process, (tasks, role), ctx);
                });
            }
            Err(refusal) => {
                for task_id in names {
                    let of = TaskOf::new(&framework_id, &task_id);
                    self.refuse_task(&framework, &of, &refusal, ctx);
                }
            }
        }
    }

    /// Returns why the agent accepts no new tasks at all.
    fn refuses_all(&self) -> Option<RejectReason> {
        if self.stopping.is_some() {
            return Some(RejectReason::Stopping);
        }
        self.draining.as_ref().map(|_| RejectReason::Draining)
    }

    /// Checks whether the disks have room for new tasks.
    fn has_room_for(
        &mut self,
        framework_id: &FrameworkId,
        tasks: &[TaskInfo],
        ctx: &mut Context<Self>,
    ) -> Result<(), RejectReason> {
        if !self.state.are_new(framework_id, tasks) {
            return Ok(());
        }
        // The master offers nothing once it has the report of a full disk. A task with data that it has launched before
        // can run nowhere else, and its scheduler has usually ended its predecessor for it.
        let has_data = |task: &TaskInfo| {
            task.resources.iter().any(Resource::is_persistent_volume)
                || TaskMount::of_task(&task.opaque).is_ok_and(|mounts| !mounts.is_empty())
        };
        match self.full_disk(ctx) {
            Some(why) if !tasks.iter().any(has_data) => Err(RejectReason::DiskFull(why)),
            Some(_) | None => Ok(()),
        }
    }

    /// Checks whether the agent supports the settings of a task. A task that already exists is not
    /// refused, since the refusal would be taken for its end.
    fn can_run(
        &self,
        framework: &FrameworkInfo,
        framework_id: &FrameworkId,
        task: &TaskInfo,
    ) -> Result<(), RejectReason> {
        if !self.state.are_new(framework_id, std::slice::from_ref(task)) {
            return Ok(());
        }
        self.supports(task, user_of(framework, task.command.as_ref()))
    }

    /// Checks whether the agent supports the settings of a task that runs as `user`.
    pub(super) fn supports(&self, task: &TaskInfo, user: Option<&str>) -> Result<(), RejectReason> {
        let able = self.options.containerizer.abilities();
        check_task(task, user, able).map_err(|unmet| RejectReason::Invalid(unmet.to_string()))?;
        self.networks.check_request(match &task.executor {
            Some(executor) => ContainerRequest::of_executor(executor),
            None => ContainerRequest::of_task(&task.opaque),
        })
    }

    /// Checks whether the agent supports the settings of a group.
    fn can_run_group(
        &self,
        framework: &FrameworkInfo,
        framework_id: &FrameworkId,
        (executor, tasks): (&ExecutorInfo, &[TaskInfo]),
    ) -> Result<(), RejectReason> {
        if !self.state.are_new(framework_id, tasks) {
            return Ok(());
        }
        let first = tasks.first().and_then(|task| task.command.as_ref());
        let able = self.options.containerizer.abilities();
        let checked = check_group(executor, tasks, user_of(framework, first), able);
        checked.map_err(|unmet| RejectReason::Invalid(unmet.to_string()))?;
        self.networks.check_request(ContainerRequest::of_executor(executor))?;
        let running = self.state.executor(framework_id, &executor.executor_id);
        let has_volume =
            |task: &TaskInfo| task.resources.iter().any(Resource::is_persistent_volume);
        if !able.mounts && tasks.iter().any(has_volume) {
            let text = "persistent volumes of tasks in a group require an agent with --isolation=filesystem/linux";
            return Err(RejectReason::Invalid(text.to_owned()));
        }
        let (mut have_secrets, mut are_isolated) = (false, false);
        for task in tasks {
            let request = ContainerRequest::of_task(&task.opaque).unwrap_or_default();
            let required = Requirement::of([&request], &Demand::default());
            have_secrets |= !request.secrets.is_empty();
            are_isolated |= has_volume(task) || required == Requirement::Isolation;
        }
        if have_secrets && running.is_some_and(|running| !running.gives_secrets) {
            return Err(RejectReason::Invalid(format!(
                "the executor {} was started by an earlier version, which gives no secrets to tasks: launch \
                 them under another executor",
                executor.executor_id
            )));
        }
        match are_isolated && running.is_some_and(|running| !running.contains) {
            true => Err(RejectReason::Invalid(format!(
                "the executor {} runs outside of containers, because its first tasks required none: \
                 launch these tasks under another executor",
                executor.executor_id
            ))),
            false => Ok(()),
        }
    }

    /// Prepares the executor for an accepted task, or for the group that begins with `task`.
    /// Returns the executor if it can receive the task at once.
    fn proceed(
        &mut self,
        admission: Admission,
        framework: &FrameworkInfo,
        framework_id: &FrameworkId,
        task: &TaskInfo,
        ctx: &mut Context<Self>,
    ) -> Option<Pid<Executing>> {
        match admission {
            Admission::Start(executor_id) => {
                self.start_executor(framework, framework_id, &executor_id, task, ctx);
            }
            Admission::Wait => self.write_down(),
            Admission::Fetch(container_id, batch) => {
                self.write_down();
                self.hand_over_with(&container_id, batch, ctx);
            }
            Admission::Send(process) => return Some(process),
        }
        None
    }

    fn refuse_task(
        &mut self,
        framework: &FrameworkInfo,
        of: &TaskOf,
        refusal: &RejectReason,
        ctx: &mut Context<Self>,
    ) {
        tracing::warn!(
            framework = %of.framework_id, task = %of.task_id, %refusal, "task refused"
        );
        let (state, reason) = match refusal {
            // The update would be mistaken for that of the existing task, or its framework has
            // ended.
            RejectReason::Duplicate | RejectReason::FrameworkEnding => return,
            RejectReason::Invalid(_) => (TaskState::Error, Reason::TaskInvalid),
            RejectReason::Draining => (TaskState::Dropped, Reason::AgentDraining),
            RejectReason::Stopping => (TaskState::Dropped, Reason::AgentDisconnected),
            RejectReason::DiskFull(_) => (TaskState::Dropped, Reason::ContainerLimitationDisk),
            RejectReason::ExecutorEnding => (TaskState::Dropped, Reason::ExecutorTerminated),
            RejectReason::NotEnough { .. }
            | RejectReason::NoDevice(_)
            | RejectReason::VolumeInUse(_) => (TaskState::Dropped, Reason::ResourcesUnknown),
        };
        let aware = framework.has(FrameworkCapability::PartitionAware);
        self.own_update(of, state.for_framework(aware), reason, refusal.to_string(), ctx);
    }
}
