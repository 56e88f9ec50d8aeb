//! The actor behind every executor: registers with the agent and delivers status updates.

mod contact;
mod observer;
mod tasks;

use std::pin::Pin;
use std::time::Duration;

use api::agent::{Agenting, ExecutorUpdate};
use api::executor::{Acknowledged, Executing, FromFramework, Kill, Launch, LaunchGroup};
use api::executor::{Registered, SetTimeLimit, Shutdown, TaskInput, TaskWindow};
use libproc::env;
use libproc::prelude::*;
use libproc::security::{Caller, LocalUser};
use rand::Rng as _;
use rand::rngs::StdRng;
use types::{ContainerId, ExecutorId, FrameworkId, TaskInfo, TaskStatus, UpdateId};

use self::contact::Contact;
use self::observer::Observer;
use self::tasks::Tasks;
use crate::programs::Programs;
use crate::threads::Threads;
use crate::unacknowledged::Unacknowledged;
use crate::{Calls, Executor, Registration};

pub use self::observer::Observed;

/// Interval at which unacknowledged updates are resent.
const UPDATE_AGAIN: Duration = Duration::from_secs(10);
/// Maximum time that a stopping executor waits for its updates to be acknowledged.
const STOP_PATIENCE: Duration = Duration::from_secs(60);

/// The ids of an executor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// Id of its framework.
    pub framework_id: FrameworkId,
    /// Id of the executor, unique within its framework and agent.
    pub executor_id: ExecutorId,
    /// Id of its container.
    pub container_id: ContainerId,
}

/// Runs an [`Executor`] as an actor.
pub struct ExecutorProcess<E: Executor> {
    executor: E,
    pub(crate) session: AgentSession,
    /// Task that is launched during the registration, without waiting for the agent.
    first: Option<TaskInfo>,
    /// Maximum duration of a shutdown, unless the kill policy of a task allows more.
    grace: Duration,
    /// Completes when the system asks the executor to end.
    asked: Option<Asked>,
}

type Asked = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The session between an executor and its agent.
pub(crate) struct AgentSession {
    pub(crate) agent: Pid<Agenting>,
    pub(crate) identity: Identity,
    pub(crate) registration: Option<Registration>,
    pub(crate) unacknowledged: Unacknowledged,
    rng: StdRng,
    life: Life,
    resending: bool,
    contact: Contact,
    /// Repeats the registration unless the agent replies.
    again: Option<Timer>,
    /// Maximum time to wait for a new agent. `None`: the executor ends with its agent.
    recovery: Option<Duration>,
    /// Runs while the executor waits for a new agent, and ends it.
    patience: Option<Timer>,
    pub(crate) tasks: Tasks,
    pub(crate) programs: Programs,
    pub(crate) threads: Threads,
    /// Set in simulations.
    pub(crate) observer: Option<Observer>,
}

/// The state of an executor.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Life {
    Working,
    /// Exits when the agent has acknowledged all updates.
    Stopping,
    /// The agent is gone and no new one is expected. The executor is shutting down.
    Orphaned,
    /// An orphaned executor that exits when its programs have ended.
    Leaving,
}

impl<E: Executor> ExecutorProcess<E> {
    /// Creates an executor for the agent at `agent`. `grace` is the maximum duration of a shutdown.
    pub fn new(
        executor: E,
        identity: Identity,
        agent: Pid<Agenting>,
        grace: Duration,
    ) -> ExecutorProcess<E> {
        let session = AgentSession {
            agent,
            identity,
            registration: None,
            unacknowledged: Unacknowledged::default(),
            rng: env::rng(),
            life: Life::Working,
            resending: false,
            contact: Contact::None,
            again: None,
            recovery: None,
            patience: None,
            tasks: Tasks::default(),
            programs: Programs::default(),
            threads: Threads::default(),
            observer: None,
        };
        ExecutorProcess { executor, session, first: None, grace, asked: None }
    }

    /// Sets how long the executor continues without an agent and waits for a new one. `None`: it
    /// ends with its agent.
    #[must_use]
    pub fn recovering(mut self, timeout: Option<Duration>) -> ExecutorProcess<E> {
        self.session.recovery = timeout;
        self
    }

    /// Shuts down when `asked` completes, for example on SIGTERM: the machine may be about to stop.
    #[must_use]
    pub fn ending_when(
        mut self,
        asked: impl Future<Output = ()> + Send + 'static,
    ) -> ExecutorProcess<E> {
        self.asked = Some(Box::pin(asked));
        self
    }

    /// Launches `task` during the registration.
    #[must_use]
    pub fn with_task(mut self, task: TaskInfo) -> ExecutorProcess<E> {
        self.first = Some(task);
        self
    }

    /// Returns the executor with the functions that it can call.
    pub(crate) fn turn<'a>(&'a mut self, ctx: &'a mut Context<Self>) -> (&'a mut E, Calls<'a, E>) {
        let calls = Calls { session: &mut self.session, ctx };
        (&mut self.executor, calls)
    }

    fn take_up(&mut self, task: TaskInfo, ctx: &mut Context<Self>) {
        self.session.take(&task);
        let (executor, mut calls) = self.turn(ctx);
        executor.launch(task, &mut calls);
    }

    /// Shuts down the executor. The process exits after the grace period at the latest.
    fn end(&mut self, ctx: &mut Context<Self>) {
        let grace = self.grace.max(self.session.tasks.longest_end());
        ctx.after(grace, |_, ctx| ctx.terminate());
        let (executor, mut calls) = self.turn(ctx);
        executor.shutdown(&mut calls);
    }
}

impl AgentSession {
    fn take(&mut self, task: &TaskInfo) {
        self.tasks.insert(task);
        self.observe(Observed::Launched(task));
    }

    pub(crate) fn update_id(&mut self) -> UpdateId {
        let bytes = uuid::Builder::from_random_bytes(self.rng.random());
        UpdateId::from_uuid(bytes.into_uuid())
    }

    pub(crate) fn tell_update<E: Executor>(
        &mut self,
        status: TaskStatus,
        ctx: &mut Context<ExecutorProcess<E>>,
    ) {
        let Identity { framework_id, executor_id, .. } = self.identity.clone();
        // While there is no agent, updates are kept and sent with the next registration.
        if !matches!(self.contact, Contact::Lost { .. }) {
            ctx.tell(&self.agent, ExecutorUpdate { framework_id, executor_id, status });
        }
        if !self.resending {
            self.resending = true;
            ctx.after(UPDATE_AGAIN, |process, ctx| process.session.resend(ctx));
        }
    }

    fn resend<E: Executor>(&mut self, ctx: &mut Context<ExecutorProcess<E>>) {
        self.resending = false;
        if matches!(self.life, Life::Orphaned | Life::Leaving) {
            return;
        }
        self.tell_all(ctx);
    }

    fn tell_all<E: Executor>(&mut self, ctx: &mut Context<ExecutorProcess<E>>) {
        let waiting: Vec<_> = self.unacknowledged.iter().cloned().collect();
        for status in waiting {
            self.tell_update(status, ctx);
        }
    }

    pub(crate) fn stop<E: Executor>(&mut self, ctx: &mut Context<ExecutorProcess<E>>) {
        match self.life {
            Life::Working => {
                self.life = Life::Stopping;
                ctx.after(STOP_PATIENCE, |process, ctx| process.session.patience_over(ctx));
            }
            Life::Orphaned => self.life = Life::Leaving,
            Life::Stopping | Life::Leaving => {}
        }
        for task_id in self.programs.ids() {
            let policy = self.tasks.kill_policy(&task_id, None);
            self.programs.kill(&task_id, policy);
        }
        self.leave_when_done(ctx);
    }

    /// Exits if a connected agent does not acknowledge updates. While there is no agent, keeps
    /// waiting for one.
    fn patience_over<E: Executor>(&mut self, ctx: &mut Context<ExecutorProcess<E>>) {
        match self.contact {
            Contact::Lost { .. } => {
                ctx.after(STOP_PATIENCE, |process, ctx| process.session.patience_over(ctx));
            }
            Contact::None | Contact::Registered => ctx.terminate(),
        }
    }

    pub(crate) fn leave_when_done<E: Executor>(&mut self, ctx: &mut Context<ExecutorProcess<E>>) {
        let is_done = match self.life {
            Life::Working | Life::Orphaned => false,
            Life::Stopping => self.unacknowledged.is_empty(),
            Life::Leaving => true,
        };
        if is_done && self.programs.is_empty() {
            ctx.terminate();
        }
    }
}

impl<E: Executor> Actor for ExecutorProcess<E> {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        let agent = self.session.agent.upid().clone();
        self.register(ctx);
        ctx.link(&agent);
        if let Some(task) = self.first.take() {
            self.take_up(task, ctx);
        }
        if let Some(asked) = self.asked.take() {
            ctx.defer(asked, |process, (), ctx| process.asked_to_end(ctx));
        }
    }
}

impl<E: Executor> Process for ExecutorProcess<E> {
    type Protocol = Executing;

    /// Accepts messages from its agent only, since it runs commands for it. If the agent has
    /// exited, another user of the machine may listen at the same address, so the user is checked
    /// too. The next agent may have another address.
    fn accepts(&self, ctx: &Context<Self>) -> bool {
        let agent = self.session.agent.upid().address();
        let is_lost = matches!(self.session.contact, Contact::Lost { .. });
        match ctx.caller().map(Caller::local_user) {
            Some(user) if is_lost && user.is_own() => true,
            Some(user) if user != LocalUser::Unknown && !user.is_own() => false,
            Some(_) | None => ctx.sender().is_none_or(|sender| sender.address() == agent),
        }
    }
}

impl<E: Executor> Handler<Registered> for ExecutorProcess<E> {
    type Result = ();
    fn handle(&mut self, message: Registered, ctx: &mut Context<Self>) {
        if message.container_id != self.session.identity.container_id {
            return tracing::warn!("ignoring the registration of another container");
        }
        if let Some(timer) = self.session.again.take() {
            ctx.cancel(timer);
        }
        let before = std::mem::replace(&mut self.session.contact, Contact::Registered);
        if let Some(timer) = self.session.patience.take() {
            ctx.cancel(timer);
        }
        let is_back = matches!(before, Contact::Lost { .. });
        if is_back {
            // The link may have failed while the new agent was starting.
            ctx.link(&self.session.agent.upid().clone());
            self.session.tell_all(ctx);
        }
        if self.session.registration.is_some() {
            if is_back {
                let (executor, mut calls) = self.turn(ctx);
                executor.reconnected(&mut calls);
            }
            return; // a repeated registration, or one with a new agent
        }
        let Registered { executor, framework, agent, .. } = message;
        let registration = Registration { executor, framework, agent };
        self.session.registration = Some(registration.clone());
        let (executor, mut calls) = self.turn(ctx);
        executor.registered(&registration, &mut calls);
    }
}

impl<E: Executor> Handler<Launch> for ExecutorProcess<E> {
    type Result = ();
    fn handle(&mut self, Launch { task, .. }: Launch, ctx: &mut Context<Self>) {
        if self.session.life != Life::Working {
            return tracing::debug!(task = %task.task_id, "ignoring a launch during the shutdown");
        }
        self.take_up(task, ctx);
    }
}

impl<E: Executor> Handler<LaunchGroup> for ExecutorProcess<E> {
    type Result = ();
    fn handle(&mut self, message: LaunchGroup, ctx: &mut Context<Self>) {
        let LaunchGroup { tasks, role: _, containers } = message;
        if self.session.life != Life::Working {
            let tasks = tasks.len();
            return tracing::debug!(tasks, "ignoring the launch of a group during the shutdown");
        }
        for task in &tasks {
            self.session.take(task);
        }
        let (executor, mut calls) = self.turn(ctx);
        executor.contain(&containers);
        executor.launch_group(tasks, &mut calls);
    }
}

impl<E: Executor> Handler<Kill> for ExecutorProcess<E> {
    type Result = ();
    fn handle(&mut self, Kill { task_id, kill_policy }: Kill, ctx: &mut Context<Self>) {
        let policy = self.session.tasks.kill_policy(&task_id, kill_policy);
        let (executor, mut calls) = self.turn(ctx);
        executor.kill(task_id, policy, &mut calls);
    }
}

impl<E: Executor> Handler<SetTimeLimit> for ExecutorProcess<E> {
    type Result = Reply<bool>;
    fn handle(&mut self, message: SetTimeLimit, ctx: &mut Context<Self>) -> Self::Result {
        let (executor, mut calls) = self.turn(ctx);
        Reply(executor.set_time_limit(&message.task_id, message.limit, &mut calls))
    }
}

impl<E: Executor> Handler<Acknowledged> for ExecutorProcess<E> {
    type Result = ();
    fn handle(&mut self, message: Acknowledged, ctx: &mut Context<Self>) {
        let Acknowledged { task_id, update_id } = message;
        let ended = self.session.unacknowledged.acknowledge(&task_id, update_id);
        if ended {
            self.session.tasks.remove(&task_id);
        }
        self.session.leave_when_done(ctx);
    }
}

impl<E: Executor> Handler<FromFramework> for ExecutorProcess<E> {
    type Result = ();
    fn handle(&mut self, FromFramework { data }: FromFramework, ctx: &mut Context<Self>) {
        let (executor, mut calls) = self.turn(ctx);
        executor.message(data, &mut calls);
    }
}

impl<E: Executor> Handler<TaskInput> for ExecutorProcess<E> {
    type Result = Later<()>;
    fn handle(&mut self, message: TaskInput, ctx: &mut Context<Self>) -> Self::Result {
        let TaskInput { task_id, data } = message;
        let (answer, later) = Later::new();
        match self.executor.input(&task_id) {
            Some(input) => {
                // Fails if the task has closed its input.
                let written = async move { drop(input.write(&data).await) };
                ctx.defer(written, |_, (), _| answer.send(()));
            }
            None => answer.send(()),
        }
        later
    }
}

impl<E: Executor> Handler<TaskWindow> for ExecutorProcess<E> {
    type Result = ();
    fn handle(&mut self, TaskWindow { task_id, window }: TaskWindow, _: &mut Context<Self>) {
        if let Some(input) = self.executor.input(&task_id) {
            input.resize(window);
        }
    }
}

impl<E: Executor> Handler<Shutdown> for ExecutorProcess<E> {
    type Result = ();
    fn handle(&mut self, _: Shutdown, ctx: &mut Context<Self>) {
        self.end(ctx);
    }
}
