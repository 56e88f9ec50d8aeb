//! Simulated agents that register with running tasks, and report new ones as running; and a
//! framework that launches one task after another on the first agent.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::mpsc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow};
use api::agent::{self, Agenting};
use api::master::{self, Mastering};
use api::scheduler::{self, Scheduling};
use api::session::{Attached, SessionError, Sessioning};
use libproc::env::unix_ms;
use libproc::prelude::*;
use types::{
    AgentId, AgentInfo, CommandInfo, Filters, FrameworkId, FrameworkInfo, Labels, Offer, Operation,
    Resources, Role, Source, Task, TaskId, TaskInfo, TaskState, TaskStatus, UpdateId,
};

use super::encoded::Encoded;

/// A timeout that never expires during a benchmark.
const LONG: Duration = Duration::from_secs(24 * 60 * 60);
/// Maximum time for each operation.
const PATIENCE: Duration = Duration::from_secs(60);

/// Size of the send buffer in bytes. The agents of a machine share its connection to the master, and report
/// about 1 KB per task at the same time.
const PEER_BUFFER: usize = 1 << 30;

/// Time until an agent repeats a report that the master has processed but not confirmed. It doubles each time, up to
/// the maximum.
const REPEAT: Duration = Duration::from_secs(1);
const REPEAT_MAX: Duration = Duration::from_secs(60);

/// Number of ended tasks that each agent remembers.
const ENDED: usize = 10;

/// Number of agents and tasks.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Size {
    pub(crate) agents: usize,
    pub(crate) tasks: usize,
    /// Number of simulated machines, among which the agents are distributed. Each has one connection to the master.
    pub(crate) machines: usize,
    /// Number of frameworks that the tasks belong to.
    pub(crate) frameworks: usize,
}

impl Size {
    /// Returns a size with one machine and ten frameworks.
    pub(crate) fn new(agents: usize, tasks: usize) -> Size {
        Size { agents, tasks, machines: 1, frameworks: 10 }
    }
}

/// Simulated agents on a thread of their own. They end when this is dropped.
pub(crate) struct Crowd {
    /// Addresses of the machines.
    pub(crate) addresses: Vec<SocketAddr>,
    /// Time from the first registration until the master has confirmed all agents.
    pub(crate) took: Duration,
    cycles: mpsc::Receiver<Duration>,
    over: Option<tokio::sync::oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Crowd {
    /// Starts simulated agents, and waits until the master has confirmed all of them. With
    /// `cycling`, a framework also launches tasks continuously.
    pub(crate) fn gather(to: &Upid, size: Size, cycling: bool) -> anyhow::Result<Crowd> {
        let any = SocketAddr::from(([127, 0, 0, 1], 0));
        Crowd::gather_at(vec![any; size.machines.max(1)], to, size, cycling, || {})
    }

    /// Starts simulated agents on machines with given addresses, so that the registry recognizes them. Calls
    /// `registered` for each agent that the master has confirmed.
    pub(crate) fn gather_at(
        addresses: Vec<SocketAddr>,
        to: &Upid,
        size: Size,
        cycling: bool,
        registered: impl Fn(),
    ) -> anyhow::Result<Crowd> {
        let (over, end) = tokio::sync::oneshot::channel();
        let (cycled, cycles) = mpsc::channel();
        let (came, coming) = mpsc::channel();
        let (began, beginning) = mpsc::channel();
        let to = Pid::<Mastering>::assume(to.clone());
        let thread = std::thread::spawn(move || {
            let ran = libproc::run_alone(async {
                let mut nodes = Vec::new();
                for address in addresses {
                    let builder = Node::builder().peer_buffer(PEER_BUFFER);
                    nodes.push(builder.bind(address).await?);
                }
                let machine = |number: usize| &nodes[number % nodes.len()];
                // Encode all messages beforehand, so that this takes no CPU time from the master.
                let agents: Vec<_> = (0..size.agents)
                    .map(|number| {
                        let about = Report { number, size };
                        PretendedAgent {
                            master: to.clone(),
                            report: Some(Encoded::of(&about.words(machine(number)))),
                            attempts: 0,
                            about,
                            came: came.clone(),
                        }
                    })
                    .collect();
                let addresses: Vec<_> = nodes.iter().map(Node::address).collect();
                let _ = began.send((addresses, Instant::now()));
                for (number, agent) in agents.into_iter().enumerate() {
                    machine(number).spawn(&name(number), agent);
                }
                if cycling {
                    let cycler = Cycler::new(to.clone(), cycled);
                    machine(0).spawn("cycler", cycler);
                }
                let _ = end.await;
                for node in nodes {
                    node.shutdown().await;
                }
                Ok(())
            });
            if let Err(error) = ran {
                eprintln!("the simulated agents ended: {error}");
            }
        });
        // Encoding millions of tasks takes long, and does not count towards the time limit.
        let (addresses, began) = beginning.recv().context("the simulated agents did not start")?;
        for _ in 0..size.agents {
            let came = coming.recv_timeout(PATIENCE);
            came.context(
                "an agent was not registered in time: if another master leads now, this machine is too \
                 busy for the measurement",
            )?;
            registered();
        }
        Ok(Crowd {
            addresses,
            took: began.elapsed(),
            cycles,
            over: Some(over),
            thread: Some(thread),
        })
    }

    /// Measures launch cycles for this time, and at least one. A cycle lasts from one offer to the
    /// next, after its task was accepted and reported as running. Returns milliseconds.
    pub(crate) fn cycles(&self, time: Duration) -> anyhow::Result<Vec<f64>> {
        while self.cycles.try_recv().is_ok() {}
        let (began, mut cycles) = (Instant::now(), Vec::new());
        while cycles.is_empty() || began.elapsed() < time {
            let cycle = self.cycles.recv_timeout(PATIENCE);
            let cycle = cycle.map_err(|_| anyhow!("no launch cycle was completed in time"))?;
            cycles.push(cycle.as_secs_f64() * 1e3);
        }
        Ok(cycles)
    }
}

impl Drop for Crowd {
    fn drop(&mut self) {
        drop(self.over.take());
        drop(self.thread.take().map(JoinHandle::join));
    }
}

/// Registration of one agent.
#[derive(Clone, Copy)]
struct Report {
    number: usize,
    size: Size,
}

fn name(number: usize) -> String {
    format!("agent{number}")
}

pub(crate) fn framework_id(number: usize) -> FrameworkId {
    FrameworkId::new(format!("framework-{number:04}")).expect("a valid id")
}

impl Report {
    fn agent_id(&self) -> AgentId {
        let number = self.number;
        AgentId::new(format!("9b1e4cb2-6f27-4d0c-8c3a-7d0f6f3c1a55-S{number}")).expect("a valid id")
    }

    /// Returns the registration message.
    fn words(&self, node: &Node) -> master::Reregister {
        let resources = Resources::new().cpus(64.0).mem_mib(64 << 10).disk_mib(1 << 20);
        let upid = Upid::new(name(self.number), node.address()).expect("a valid id");
        master::Reregister {
            info: AgentInfo {
                id: Some(self.agent_id()),
                ..AgentInfo::new("node.example.org", 5051, resources)
            },
            agent: Pid::assume(upid),
            version: api::VERSION.to_owned(),
            frameworks: self.frameworks(),
            executors: Vec::new(),
            tasks: self.tasks(),
            claim: None,
            conversions: Vec::new(),
        }
    }

    fn frameworks(&self) -> Vec<FrameworkInfo> {
        let info = |number| FrameworkInfo {
            id: Some(framework_id(number)),
            failover_timeout: LONG,
            checkpoint: true,
            ..FrameworkInfo::new(format!("framework {number}"))
        };
        (0..self.size.frameworks).map(info).collect()
    }

    fn tasks(&self) -> Vec<Task> {
        let Size { agents, tasks, .. } = self.size;
        let mine = (self.number..tasks).step_by(agents.max(1));
        mine.map(|number| self.task(number)).collect()
    }

    /// Returns tasks that have ended on the agent.
    fn ended(&self) -> Vec<Task> {
        let first = self.size.tasks + self.number * ENDED;
        let ended = (first..first + ENDED).map(|number| {
            let mut task = self.task(number);
            let status = TaskStatus { state: TaskState::Finished, ..running(&task.task_id) };
            task.remember(&status);
            task.state = status.state;
            task
        });
        ended.collect()
    }

    fn task(&self, number: usize) -> Task {
        let framework_id = framework_id(number % self.size.frameworks);
        let task_id = format!("web.instance-7f3c1a55-6f27-11f0-8c3a-{number:012}");
        let info = TaskInfo {
            labels: Labels::new().with("team", "search").with("stage", "live"),
            ..TaskInfo::command(
                TaskId::new(task_id).expect("a valid id"),
                self.agent_id(),
                CommandInfo::shell("sleep 3600"),
                Resources::new().cpus(0.1).mem_mib(32).ports(31000..=31000),
            )
        };
        let mut task = Task::staging(&info, framework_id, Role::any(), Some("nobody".into()));
        task.resources = Resources::new().cpus(0.1).mem_mib(32);
        let status = running(&task.task_id).acknowledged_as(UpdateId::random());
        task.remember(&status);
        task.state = TaskState::Running;
        task
    }
}

fn running(task_id: &TaskId) -> TaskStatus {
    let task_id = task_id.clone();
    TaskStatus::new(task_id, TaskState::Running, Source::Executor, unix_ms())
}

/// A simulated agent.
struct PretendedAgent {
    master: Pid<Mastering>,
    /// The encoded registration, until the master has confirmed it.
    report: Option<Encoded>,
    /// Number of times that the report was sent.
    attempts: u32,
    about: Report,
    came: mpsc::Sender<()>,
}

impl PretendedAgent {
    /// Sends the report, and repeats it like a real agent until it is confirmed.
    fn register(&mut self, ctx: &mut Context<Self>) {
        let Some(report) = self.report.clone() else {
            return;
        };
        let asked = ctx.ask(&Pid::<Encoded>::assume(self.master.upid().clone()), report);
        ctx.defer(asked, |this, _, ctx| {
            let longest = REPEAT.saturating_mul(1 << this.attempts.min(6));
            this.attempts += 1;
            // Pauses differ, so that the agents do not repeat their reports at the same moment.
            let percent = 50 + (this.about.number % 51) as u32;
            ctx.after(longest.min(REPEAT_MAX) * percent / 100, Self::register);
        });
    }
}

impl Actor for PretendedAgent {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.link(self.master.upid());
        self.register(ctx);
    }
}

impl Process for PretendedAgent {
    type Protocol = Agenting;
}

impl Handler<agent::Reregistered> for PretendedAgent {
    type Result = ();
    fn handle(&mut self, _: agent::Reregistered, _: &mut Context<Self>) {
        if self.report.take().is_some() {
            let _ = self.came.send(());
        }
    }
}

impl Handler<agent::RunTask> for PretendedAgent {
    type Result = ();
    fn handle(&mut self, message: agent::RunTask, ctx: &mut Context<Self>) {
        let Some(framework_id) = message.framework.id else {
            return;
        };
        let status = running(&message.task.task_id).acknowledged_as(UpdateId::random());
        let update = master::UpdateStatus {
            agent_id: message.task.agent_id,
            framework_id,
            status,
            latest: TaskState::Running,
        };
        ctx.tell(&self.master, update);
    }
}

impl Handler<Exited> for PretendedAgent {
    type Result = ();
    fn handle(&mut self, _: Exited, _: &mut Context<Self>) {}
}

impl Handler<agent::Ping> for PretendedAgent {
    type Result = ();
    fn handle(&mut self, _: agent::Ping, _: &mut Context<Self>) {}
}

macro_rules! deaf {
    ($process:ident to $($message:path),*) => { $(
        impl Handler<$message> for $process {
            type Result = ();
            fn handle(&mut self, _: $message, _: &mut Context<Self>) {}
        }
    )* };
}

deaf!(PretendedAgent to agent::Convert, agent::Registered, agent::Refused, agent::RunGroup, agent::Drain, agent::KillTask,
    agent::AcknowledgeUpdate, agent::TellAgain, agent::SetAccess, agent::SetRoutes, agent::ChangeRoutes, agent::ShutdownFramework,
    agent::ShutdownExecutor, agent::ToExecutor, agent::LabelVolume, agent::RenewSessions,
    agent::Stop, agent::RegisterExecutor, agent::ExecutorUpdate, agent::ToFramework);

impl Handler<agent::SetTimeLimit> for PretendedAgent {
    type Result = Later<Result<(), String>>;
    fn handle(&mut self, _: agent::SetTimeLimit, _: &mut Context<Self>) -> Self::Result {
        Later::new().1
    }
}

impl Handler<agent::GetEnded> for PretendedAgent {
    type Result = Reply<Vec<types::Task>>;
    fn handle(&mut self, _: agent::GetEnded, _: &mut Context<Self>) -> Self::Result {
        Reply(self.about.ended())
    }
}

impl Handler<agent::InspectImage> for PretendedAgent {
    type Result = Later<Result<api::images::ImageFacts, api::images::ImageProblem>>;
    fn handle(&mut self, _: agent::InspectImage, _: &mut Context<Self>) -> Self::Result {
        Later::new().1
    }
}

impl Handler<agent::CheckTasks> for PretendedAgent {
    type Result = Later<Vec<api::images::Verdict>>;
    fn handle(&mut self, _: agent::CheckTasks, _: &mut Context<Self>) -> Self::Result {
        Later::new().1
    }
}

impl Handler<agent::GetAgent> for PretendedAgent {
    type Result = Later<agent::AgentReport>;
    fn handle(&mut self, _: agent::GetAgent, _: &mut Context<Self>) -> Self::Result {
        Later::new().1
    }
}

impl Handler<agent::ReadFile> for PretendedAgent {
    type Result = Reply<Result<agent::Chunk, agent::FileError>>;
    fn handle(&mut self, _: agent::ReadFile, _: &mut Context<Self>) -> Self::Result {
        Reply(Err(agent::FileError::NotFound))
    }
}

impl Handler<agent::ListFiles> for PretendedAgent {
    type Result = Reply<Result<Vec<agent::FileEntry>, agent::FileError>>;
    fn handle(&mut self, _: agent::ListFiles, _: &mut Context<Self>) -> Self::Result {
        Reply(Err(agent::FileError::NotFound))
    }
}

impl Handler<agent::WriteFile> for PretendedAgent {
    type Result = Reply<Result<(), agent::FileError>>;
    fn handle(&mut self, _: agent::WriteFile, _: &mut Context<Self>) -> Self::Result {
        Reply(Err(agent::FileError::NotFound))
    }
}

impl Handler<agent::MakeDirectory> for PretendedAgent {
    type Result = Reply<Result<(), agent::FileError>>;
    fn handle(&mut self, _: agent::MakeDirectory, _: &mut Context<Self>) -> Self::Result {
        Reply(Err(agent::FileError::NotFound))
    }
}

impl Handler<agent::Exec> for PretendedAgent {
    type Result = Reply<Result<Pid<Sessioning>, SessionError>>;
    fn handle(&mut self, _: agent::Exec, _: &mut Context<Self>) -> Self::Result {
        Reply(Err(SessionError::UnknownTask))
    }
}

impl Handler<agent::Attach> for PretendedAgent {
    type Result = Reply<Result<Attached, SessionError>>;
    fn handle(&mut self, _: agent::Attach, _: &mut Context<Self>) -> Self::Result {
        Reply(Err(SessionError::UnknownTask))
    }
}

/// A framework that launches one task after another, all on one agent.
struct Cycler {
    master: Pid<Mastering>,
    cycled: mpsc::Sender<Duration>,
    framework_id: Option<FrameworkId>,
    home: Option<AgentId>,
    launched: u64,
    /// When the last offer was accepted, and whether its task is running.
    accepted: Option<(Instant, bool)>,
    /// The next offer, while the last task is not running yet.
    next: Option<Offer>,
}

impl Cycler {
    fn new(master: Pid<Mastering>, cycled: mpsc::Sender<Duration>) -> Self {
        Self {
            master,
            cycled,
            framework_id: None,
            home: None,
            launched: 0,
            accepted: None,
            next: None,
        }
    }

    /// Launches the next task if the last one is running and there is an offer.
    fn go_on(&mut self, ctx: &mut Context<Self>) {
        if self.accepted.is_some_and(|(_, runs)| !runs) {
            return;
        }
        let (Some(offer), Some(framework_id)) = (self.next.take(), self.framework_id.clone())
        else {
            return;
        };
        let now = Instant::now();
        if let Some((before, _)) = self.accepted.replace((now, false)) {
            let _ = self.cycled.send(now - before);
        }
        self.launched += 1;
        let task = TaskInfo::command(
            TaskId::new(format!("cycle-{}", self.launched)).expect("a valid id"),
            offer.agent_id.clone(),
            CommandInfo::shell("true"),
            Resources::new().cpus(0.001).mem_mib(1),
        );
        let accept = master::Accept {
            framework_id,
            offer_ids: vec![offer.id],
            operations: vec![Operation::Launch { tasks: vec![task] }],
            operation_ids: Vec::new(),
            filters: Filters { refuse: Duration::ZERO },
        };
        ctx.tell(&self.master, accept);
    }
}

impl Actor for Cycler {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        let subscribe = master::Subscribe {
            info: FrameworkInfo::new("cycler"),
            suppressed: Vec::new(),
            scheduler: ctx.pid(),
        };
        ctx.tell(&self.master, subscribe);
    }
}

impl Process for Cycler {
    type Protocol = Scheduling;
}

impl Handler<scheduler::Subscribed> for Cycler {
    type Result = ();
    fn handle(&mut self, message: scheduler::Subscribed, _: &mut Context<Self>) {
        self.framework_id = Some(message.framework_id);
    }
}

impl Handler<scheduler::Offers> for Cycler {
    type Result = ();
    fn handle(&mut self, message: scheduler::Offers, ctx: &mut Context<Self>) {
        let Some(framework_id) = self.framework_id.clone() else {
            return;
        };
        let mut others = BTreeMap::new();
        for offer in message.offers {
            let home = self.home.get_or_insert_with(|| offer.agent_id.clone());
            if offer.agent_id == *home {
                self.next = Some(offer);
            } else {
                others.insert(offer.id.clone(), offer);
            }
        }
        if !others.is_empty() {
            let decline = master::Decline {
                framework_id,
                offer_ids: others.into_keys().collect(),
                filters: Filters { refuse: LONG },
            };
            ctx.tell(&self.master, decline);
        }
        self.go_on(ctx);
    }
}

impl Handler<scheduler::Update> for Cycler {
    type Result = ();
    fn handle(&mut self, scheduler::Update { status }: scheduler::Update, ctx: &mut Context<Self>) {
        let (Some(framework_id), Some(agent_id)) = (self.framework_id.clone(), status.agent_id)
        else {
            return;
        };
        if let Some(update_id) = status.update_id {
            let acknowledge =
                master::Acknowledge { framework_id, agent_id, task_id: status.task_id, update_id };
            ctx.tell(&self.master, acknowledge);
        }
        if let Some((_, runs)) = &mut self.accepted {
            *runs = true;
        }
        self.go_on(ctx);
    }
}

deaf!(Cycler to scheduler::UpdateOperation, scheduler::Rescind, scheduler::InverseOffers, scheduler::RescindInverseOffer,
    scheduler::Failure, scheduler::FromExecutor, scheduler::Rejected, scheduler::SetAccess);
