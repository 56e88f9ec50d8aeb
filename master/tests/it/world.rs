//! Simulated agents, schedulers and operators. They send what a test needs, and record the messages
//! that they receive.

use std::any::Any;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use ::master::Options;
use api::agent::{self, Agenting};
use api::master::{self, Mastering};
use api::scheduler::{self, Scheduling};
use libproc::prelude::*;
use tokio::sync::mpsc;
use tokio::time::error::Elapsed;
use types::{
    AgentId, AgentInfo, CommandInfo, Filters, FrameworkId, FrameworkInfo, Offer, OfferId,
    Operation, Resources, TaskInfo, TaskState, TaskStatus,
};

type Heard = (&'static str, Box<dyn Any + Send>);

/// A simulated participant with a process of type `A`.
pub(crate) struct Stand<A: Process> {
    pub(crate) pid: Pid<A::Protocol>,
    node: Node,
    local: Local<A>,
    heard: mpsc::UnboundedReceiver<Heard>,
    /// Messages that [`pick`](Stand::pick) has skipped.
    skipped: VecDeque<Heard>,
}

impl<A: Process> Stand<A> {
    /// Returns the next message, or `None` if the process has ended.
    async fn next(&mut self, within: Duration) -> Result<Option<Heard>, Elapsed> {
        match self.skipped.pop_front() {
            Some(heard) => Ok(Some(heard)),
            None => tokio::time::timeout(within, self.heard.recv()).await,
        }
    }

    /// Returns the next message, which must be of this type.
    pub(crate) async fn expect<M: Wire>(&mut self) -> M {
        let next = self.next(Duration::from_secs(3600)).await;
        let next = next.unwrap_or_else(|_| panic!("{}: no {} came", self.pid, M::NAME));
        let (name, message) = next.expect("the simulated process runs");
        let message = message.downcast::<M>();
        *message.unwrap_or_else(|_| panic!("{}: expected {}, got {name}", self.pid, M::NAME))
    }

    /// Returns the next message of this type, and skips those before it.
    pub(crate) async fn skip_to<M: Wire>(&mut self) -> M {
        loop {
            let next = self.next(Duration::from_secs(36_000)).await;
            let next = next.unwrap_or_else(|_| panic!("{}: no {} came", self.pid, M::NAME));
            if let Ok(message) = next.expect("the simulated process runs").1.downcast::<M>() {
                return *message;
            }
        }
    }

    /// Returns the next message of this type. Later calls return the messages before it.
    pub(crate) async fn pick<M: Wire>(&mut self) -> M {
        let mut before = VecDeque::new();
        loop {
            let next = self.next(Duration::from_secs(3600)).await;
            let next = next.unwrap_or_else(|_| panic!("{}: no {} came", self.pid, M::NAME));
            let (name, message) = next.expect("the simulated process runs");
            match message.downcast::<M>() {
                Ok(message) => {
                    before.append(&mut self.skipped);
                    self.skipped = before;
                    return *message;
                }
                Err(message) => before.push_back((name, message)),
            }
        }
    }

    pub(crate) async fn expect_nothing(&mut self, within: Duration) {
        if let Ok(Some((name, _))) = self.next(within).await {
            panic!("{}: an unexpected {name}", self.pid);
        }
    }

    /// Returns the received messages.
    pub(crate) fn take(&mut self) -> Vec<Box<dyn Any + Send>> {
        let skipped = self.skipped.drain(..);
        let heard = skipped.chain(std::iter::from_fn(|| self.heard.try_recv().ok()));
        heard.map(|(_, message)| message).collect()
    }

    /// Sends a message to the master.
    pub(crate) fn say<M: Wire>(&self, to: &Pid<Mastering>, message: M)
    where
        Mastering: Accepts<M>,
    {
        let to = to.clone();
        self.local.run(move |_, ctx| ctx.tell(&to, message));
    }

    /// Sends a request to the master, and returns its answer.
    pub(crate) async fn ask<M: Wire>(&self, to: &Pid<Mastering>, message: M) -> M::Result
    where
        Mastering: Accepts<M>,
    {
        let (done, answer) = tokio::sync::oneshot::channel();
        let to = to.clone();
        self.local.run(move |_, ctx| {
            let asked = ctx.ask(&to, message);
            ctx.defer(asked, move |_, answer, _| drop(done.send(answer)));
        });
        let answer = answer.await.expect("the simulated process runs");
        answer.unwrap_or_else(|error| panic!("{}: {error}", M::NAME))
    }

    /// Waits until the master's mailbox has all sent messages.
    pub(crate) async fn said(&self) {
        let (done, said) = tokio::sync::oneshot::channel();
        self.local.run(move |_, _| done.send(()).expect("the process answers"));
        said.await.expect("the simulated process runs");
    }

    /// Ends the process, which breaks its connections.
    pub(crate) async fn end(self) {
        let exit = self.node.exit_of(self.pid.upid());
        self.node.terminate(self.pid.upid());
        exit.await;
    }
}

/// Whether a simulated process leaves pings unanswered.
pub(crate) enum Mute {
    No,
    Yes(Vec<Answer<()>>),
    /// Answers pings, but not the first query for ended tasks.
    FirstQuery(Option<Answer<Vec<types::Task>>>),
    /// Answers pings, and queries about the agent with this report.
    Reporting(Box<agent::AgentReport>),
    /// Answers pings, but no queries about the agent.
    Reports(Vec<Answer<agent::AgentReport>>),
}

macro_rules! stand_in {
    ($process:ident speaks $protocol:ident, hears $($message:path),*) => {
        pub(crate) struct $process {
            tape: mpsc::UnboundedSender<Heard>,
            ready: Option<mpsc::UnboundedSender<Local<$process>>>,
            #[allow(dead_code, reason = "schedulers are never asked")]
            mute: Mute,
            #[allow(dead_code, reason = "schedulers are never asked")]
            ended: Vec<types::Task>,
        }
        impl $process {
            pub(crate) async fn start(node: &Node, id: &str, mute: Mute) -> Stand<$process> {
                Self::start_with(node, id, mute, Vec::new()).await
            }

            /// Starts an agent that reports these tasks.
            pub(crate) async fn start_with(
                node: &Node,
                id: &str,
                mute: Mute,
                ended: Vec<types::Task>,
            ) -> Stand<$process> {
                let (tape, heard) = mpsc::unbounded_channel();
                let (ready, mut started) = mpsc::unbounded_channel();
                let process =
                    $process { tape, ready: Some(ready), mute, ended };
                let pid = node.spawn(id, process);
                let local = started.recv().await.expect("it starts");
                Stand { pid, node: node.clone(), local, heard, skipped: VecDeque::new() }
            }
        }
        impl Actor for $process {
            type Context = Context<Self>;
            fn started(&mut self, ctx: &mut Context<Self>) {
                if let Some(ready) = self.ready.take() {
                    let _ = ready.send(ctx.local());
                }
            }
        }
        impl Process for $process {
            type Protocol = $protocol;
        }
        $(impl Handler<$message> for $process {
            type Result = ();
            fn handle(&mut self, message: $message, _: &mut Context<Self>) {
                let _ = self.tape.send((<$message as Wire>::NAME, Box::new(message)));
            }
        })*
    };
}

stand_in!(SchedulerStand speaks Scheduling, hears
    scheduler::Subscribed, scheduler::Offers, scheduler::Rescind, scheduler::InverseOffers,
    scheduler::RescindInverseOffer, scheduler::Update,
    scheduler::Failure, scheduler::FromExecutor, scheduler::Rejected, scheduler::UpdateOperation, scheduler::SetAccess);

stand_in!(AgentStand speaks Agenting, hears
    agent::Registered, agent::Reregistered, agent::Refused, agent::RunTask, agent::RunGroup,
    agent::Drain, agent::KillTask, agent::Convert, agent::LabelVolume,
    agent::AcknowledgeUpdate, agent::ShutdownFramework, agent::ShutdownExecutor,
    agent::TellAgain, agent::SetAccess, agent::SetRoutes, agent::ChangeRoutes, agent::ToExecutor, agent::Stop, agent::RegisterExecutor, agent::ExecutorUpdate, agent::ToFramework);

impl Handler<agent::Ping> for AgentStand {
    type Result = Later<()>;
    fn handle(&mut self, _: agent::Ping, _: &mut Context<Self>) -> Later<()> {
        let (answer, later) = Later::new();
        match &mut self.mute {
            Mute::Yes(unanswered) => unanswered.push(answer),
            Mute::No | Mute::FirstQuery(_) | Mute::Reporting(_) | Mute::Reports(_) => {
                answer.send(())
            }
        }
        later
    }
}

impl Handler<agent::SetTimeLimit> for AgentStand {
    type Result = Reply<Result<(), String>>;
    fn handle(&mut self, message: agent::SetTimeLimit, _: &mut Context<Self>) -> Self::Result {
        let _ = self.tape.send((<agent::SetTimeLimit as Wire>::NAME, Box::new(message)));
        Reply(Ok(()))
    }
}

impl Handler<agent::GetEnded> for AgentStand {
    type Result = Later<Vec<types::Task>>;
    fn handle(&mut self, _: agent::GetEnded, _: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        match &mut self.mute {
            Mute::FirstQuery(unanswered @ None) => *unanswered = Some(answer),
            Mute::FirstQuery(Some(_))
            | Mute::Yes(_)
            | Mute::No
            | Mute::Reporting(_)
            | Mute::Reports(_) => {
                answer.send(self.ended.clone());
            }
        }
        later
    }
}

impl Handler<agent::InspectImage> for AgentStand {
    type Result = Later<Result<api::images::ImageFacts, api::images::ImageProblem>>;
    fn handle(&mut self, _: agent::InspectImage, _: &mut Context<Self>) -> Self::Result {
        Later::new().1
    }
}

impl Handler<agent::CheckTasks> for AgentStand {
    type Result = Later<Vec<api::images::Verdict>>;
    fn handle(&mut self, _: agent::CheckTasks, _: &mut Context<Self>) -> Self::Result {
        Later::new().1
    }
}

impl Handler<agent::RenewSessions> for AgentStand {
    type Result = ();
    fn handle(&mut self, _: agent::RenewSessions, _: &mut Context<Self>) {}
}

impl Handler<agent::GetAgent> for AgentStand {
    type Result = Later<agent::AgentReport>;
    fn handle(&mut self, _: agent::GetAgent, _: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        if let Mute::Reporting(report) = &self.mute {
            answer.send(agent::AgentReport::clone(report));
        } else if let Mute::Reports(unanswered) = &mut self.mute {
            unanswered.push(answer);
        }
        later
    }
}

impl Handler<agent::ReadFile> for AgentStand {
    type Result = Reply<Result<agent::Chunk, agent::FileError>>;
    fn handle(&mut self, _: agent::ReadFile, _: &mut Context<Self>) -> Self::Result {
        Reply(Err(agent::FileError::NotFound))
    }
}

impl Handler<agent::ListFiles> for AgentStand {
    type Result = Reply<Result<Vec<agent::FileEntry>, agent::FileError>>;
    fn handle(&mut self, _: agent::ListFiles, _: &mut Context<Self>) -> Self::Result {
        Reply(Err(agent::FileError::NotFound))
    }
}

impl Handler<agent::WriteFile> for AgentStand {
    type Result = Reply<Result<(), agent::FileError>>;
    fn handle(&mut self, _: agent::WriteFile, _: &mut Context<Self>) -> Self::Result {
        Reply(Err(agent::FileError::NotFound))
    }
}

impl Handler<agent::MakeDirectory> for AgentStand {
    type Result = Reply<Result<(), agent::FileError>>;
    fn handle(&mut self, _: agent::MakeDirectory, _: &mut Context<Self>) -> Self::Result {
        Reply(Err(agent::FileError::NotFound))
    }
}

impl Handler<agent::Exec> for AgentStand {
    type Result = Later<Result<Pid<api::session::Sessioning>, api::session::SessionError>>;
    fn handle(&mut self, _: agent::Exec, _: &mut Context<Self>) -> Self::Result {
        Later::new().1
    }
}

impl Handler<agent::Attach> for AgentStand {
    type Result = Later<Result<api::session::Attached, api::session::SessionError>>;
    fn handle(&mut self, _: agent::Attach, _: &mut Context<Self>) -> Self::Result {
        Later::new().1
    }
}

pub(crate) type Agent = Stand<AgentStand>;
pub(crate) type Scheduler = Stand<SchedulerStand>;

/// A master with simulated agents and frameworks.
pub(crate) struct World {
    pub(crate) node: Node,
    pub(crate) master: Pid<Mastering>,
}

/// Runs a test on this thread in virtual time, with a master.
pub(crate) fn world<F: Future<Output = ()>>(test: impl FnOnce(World) -> F) {
    world_with(options(), test);
}

pub(crate) fn world_with<F: Future<Output = ()>>(options: Options, test: impl FnOnce(World) -> F) {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().start_paused(true).build().expect("a runtime starts");
    tokio::task::LocalSet::new().block_on(&runtime, async {
        let node = Node::bind("127.0.0.1:0").await.expect("a free port");
        let master = ::master::start(&node, options);
        let over = node.clone();
        test(World { node, master }).await;
        let master_lives = over.exit_of(&format!("master@{}", over.address()).parse().unwrap());
        let lives = tokio::time::timeout(Duration::from_millis(1), master_lives).await;
        assert!(lives.is_err(), "the master ended: {lives:?}");
        over.shutdown().await;
    });
}

pub(crate) fn options() -> Options {
    Options { seed: Some(1), ..Options::default() }
}

/// Returns a framework whose tasks continue while their agent is disconnected.
pub(crate) fn framework_info(name: &str) -> FrameworkInfo {
    FrameworkInfo { checkpoint: true, ..FrameworkInfo::new(name) }
}

pub(crate) fn agent_info() -> AgentInfo {
    AgentInfo::new("host", 5051, Resources::new().cpus(4.0).mem_mib(1024))
}

pub(crate) fn task(id: &str, offer: &Offer) -> TaskInfo {
    TaskInfo::command(
        id.parse().unwrap(),
        offer.agent_id.clone(),
        CommandInfo::shell("sleep 60"),
        Resources::new().cpus(1.0).mem_mib(128),
    )
}

impl World {
    /// Stops the master, and starts another one without a registry.
    pub(crate) async fn another_master(&mut self) {
        let exit = self.node.exit_of(self.master.upid());
        self.node.terminate(self.master.upid());
        exit.await;
        let options = Options { seed: Some(2), ..Options::default() };
        self.master = ::master::start(&self.node, options);
    }

    /// Stops the master, and starts another one with a registry.
    pub(crate) async fn master_from(&mut self, state: &state::State, options: Options) {
        let exit = self.node.exit_of(self.master.upid());
        self.node.terminate(self.master.upid());
        exit.await;
        let started = ::master::start_from(&self.node, options, state).await;
        self.master = started.expect("the registry can be recovered");
    }

    pub(crate) async fn agent(&self, id: &str) -> (Agent, AgentId) {
        self.agent_of(id, agent_info()).await
    }

    pub(crate) async fn agent_of(&self, id: &str, info: AgentInfo) -> (Agent, AgentId) {
        let mut agent = AgentStand::start(&self.node, id, Mute::No).await;
        self.register(&agent, info);
        let registered = agent.expect::<agent::Registered>().await;
        (agent, registered.agent_id)
    }

    pub(crate) fn register(&self, agent: &Agent, info: AgentInfo) {
        let register =
            master::Register { info, agent: agent.pid.clone(), version: api::VERSION.into() };
        agent.say(&self.master, register);
    }

    /// Starts an agent at the usual address, and sends its request to register again.
    pub(crate) async fn returning_agent(&self, id: &AgentId, report: Report) -> Agent {
        let agent = AgentStand::start(&self.node, "agent", Mute::No).await;
        self.reregister(&agent, id, report);
        agent
    }

    pub(crate) fn reregister(&self, agent: &Agent, id: &AgentId, report: Report) {
        self.reregister_with(agent, id, report, None);
    }

    pub(crate) fn reregister_with(
        &self,
        agent: &Agent,
        id: &AgentId,
        report: Report,
        claim: Option<master::IdentityClaim>,
    ) {
        let reregister = master::Reregister {
            info: AgentInfo { id: Some(id.clone()), ..agent_info() },
            agent: agent.pid.clone(),
            version: api::VERSION.into(),
            frameworks: report.frameworks,
            executors: report.executors,
            tasks: report.tasks,
            claim,
            conversions: vec![],
        };
        agent.say(&self.master, reregister);
    }

    pub(crate) async fn scheduler(&self, id: &str) -> (Scheduler, FrameworkId) {
        self.scheduler_of(id, framework_info(id)).await
    }

    pub(crate) async fn scheduler_of(
        &self,
        id: &str,
        info: FrameworkInfo,
    ) -> (Scheduler, FrameworkId) {
        self.suppressed_scheduler(id, info, Vec::new()).await
    }

    /// Subscribes a framework that gets no offers for some of its roles.
    pub(crate) async fn suppressed_scheduler(
        &self,
        id: &str,
        info: FrameworkInfo,
        suppressed: Vec<types::Role>,
    ) -> (Scheduler, FrameworkId) {
        let mut scheduler = SchedulerStand::start(&self.node, id, Mute::No).await;
        let subscribe = master::Subscribe { info, suppressed, scheduler: scheduler.pid.clone() };
        scheduler.say(&self.master, subscribe);
        let subscribed = scheduler.expect::<scheduler::Subscribed>().await;
        (scheduler, subscribed.framework_id)
    }

    pub(crate) fn subscribe(&self, scheduler: &Scheduler, info: FrameworkInfo) {
        let subscribe =
            master::Subscribe { info, suppressed: Vec::new(), scheduler: scheduler.pid.clone() };
        scheduler.say(&self.master, subscribe);
    }

    pub(crate) fn accept(
        &self,
        scheduler: &Scheduler,
        framework_id: &FrameworkId,
        offers: &[&Offer],
        tasks: Vec<TaskInfo>,
    ) {
        let offer_ids: Vec<OfferId> = offers.iter().map(|offer| offer.id.clone()).collect();
        let accept = master::Accept {
            framework_id: framework_id.clone(),
            offer_ids,
            operations: vec![Operation::Launch { tasks }],
            operation_ids: vec![],
            filters: Filters::default(),
        };
        scheduler.say(&self.master, accept);
    }

    pub(crate) fn update(
        &self,
        agent: &Agent,
        agent_id: &AgentId,
        of: (&FrameworkId, &str),
        state: TaskState,
    ) -> types::UpdateId {
        let update_id = types::UpdateId::random();
        let source = types::Source::Executor;
        let status = TaskStatus::new(of.1.parse().unwrap(), state, source, 1);
        let update = master::UpdateStatus {
            agent_id: agent_id.clone(),
            framework_id: of.0.clone(),
            status: status.acknowledged_as(update_id),
            latest: state,
        };
        agent.say(&self.master, update);
        update_id
    }

    pub(crate) fn acknowledge(
        &self,
        scheduler: &Scheduler,
        framework_id: &FrameworkId,
        status: &TaskStatus,
    ) {
        let acknowledge = master::Acknowledge {
            framework_id: framework_id.clone(),
            agent_id: status.agent_id.clone().unwrap(),
            task_id: status.task_id.clone(),
            update_id: status.update_id.unwrap(),
        };
        scheduler.say(&self.master, acknowledge);
    }

    /// Returns the names and states of running tasks.
    pub(crate) async fn tasks(&self) -> BTreeMap<String, TaskState> {
        let tasks = self.get_tasks(false).await;
        let name = |task: &master::TaskSummary| (task.task.task_id.to_string(), task.task.state);
        tasks.iter().map(name).collect()
    }

    /// Returns all tasks.
    pub(crate) async fn get_tasks(&self, ended: bool) -> Vec<master::TaskSummary> {
        let framework_id = None;
        let get =
            master::GetTasks { framework_id, ended, select: master::TaskSelection::default() };
        self.node.ask(&self.master, get).await.unwrap()
    }

    pub(crate) async fn get_agents(&self) -> Vec<master::AgentSummary> {
        self.node.ask(&self.master, master::GetAgents {}).await.unwrap()
    }

    pub(crate) async fn get_frameworks(&self) -> Vec<master::FrameworkSummary> {
        self.node.ask(&self.master, master::GetFrameworks {}).await.unwrap()
    }

    pub(crate) async fn get_master(&self) -> master::MasterSummary {
        self.node.ask(&self.master, master::GetMaster {}).await.unwrap()
    }
}

/// The tasks, executors and frameworks that an agent reports when it registers again.
#[derive(Debug, Default, Clone)]
pub(crate) struct Report {
    pub(crate) frameworks: Vec<FrameworkInfo>,
    pub(crate) executors: Vec<types::ExecutorInfo>,
    pub(crate) tasks: Vec<types::Task>,
}

/// An agent and a framework with one running task.
pub(crate) struct Running {
    pub(crate) agent: Agent,
    pub(crate) agent_id: AgentId,
    pub(crate) scheduler: Scheduler,
    pub(crate) framework_id: FrameworkId,
    /// The task as the agent received it.
    pub(crate) task: TaskInfo,
}

impl Running {
    /// Ends the agent. Returns its id, the scheduler, and the id of the framework.
    pub(crate) async fn end_agent(self) -> (AgentId, Scheduler, FrameworkId) {
        self.agent.end().await;
        (self.agent_id, self.scheduler, self.framework_id)
    }

    pub(crate) async fn new(world: &World) -> Running {
        Running::of(world, framework_info("framework")).await
    }

    pub(crate) async fn of(world: &World, info: FrameworkInfo) -> Running {
        let (mut agent, agent_id) = world.agent("agent").await;
        let (mut scheduler, framework_id) = world.scheduler_of("framework", info).await;
        let offers = scheduler.expect::<scheduler::Offers>().await.offers;
        let tasks = vec![task("t", &offers[0])];
        world.accept(&scheduler, &framework_id, &[&offers[0]], tasks);
        let task = agent.expect::<agent::RunTask>().await.task;
        let of = (&framework_id, "t");
        world.update(&agent, &agent_id, of, TaskState::Running);
        // On a slow machine, the rest of the offer may be offered again before.
        let status = scheduler.pick::<scheduler::Update>().await.status;
        world.acknowledge(&scheduler, &framework_id, &status);
        agent.expect::<agent::AcknowledgeUpdate>().await;
        Running { agent, agent_id, scheduler, framework_id, task }
    }

    /// Returns the agent's report with this task.
    pub(crate) fn report(&self, info: FrameworkInfo, state: TaskState) -> Report {
        let role = types::Role::any();
        let framework_id = self.framework_id.clone();
        let mut task = types::Task::staging(&self.task, framework_id, role, None);
        task.state = state;
        Report {
            frameworks: vec![FrameworkInfo { id: Some(self.framework_id.clone()), ..info }],
            executors: Vec::new(),
            tasks: vec![task],
        }
    }
}

pub(crate) const SECOND: Duration = Duration::from_secs(1);
