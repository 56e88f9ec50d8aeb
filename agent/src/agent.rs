//! The agent's actor: its state, its start, and how status updates reach the master.

mod attaching_devices;
pub(crate) mod checkpointing;
mod collecting;
pub(crate) mod command_only;
pub(crate) mod converting;
mod downloading;
mod draining;
pub(crate) mod fetching;
mod following;
mod forwarding;
mod from_executor;
mod from_launcher;
mod from_master;
mod from_operator;
mod from_scheduler;
pub(crate) mod launching;
pub(crate) mod limiting;
pub(crate) mod logs;
pub(crate) mod members;
mod networking;
mod preparing;
pub(crate) mod provisioning;
pub(crate) mod recovering;
mod reporting_health;
mod resolving_secrets;
mod separating;
pub(crate) mod stopping;
mod taking;
mod time_limits;
mod watching_disks;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use api::agent::TaskOf;
use api::audit::Unreported;
use api::master::{Register, Reregister, UpdateStatus};
use images::Store;
use libproc::env::{self, Instant};
use libproc::prelude::*;
use libproc::security::LocalUser;
use mesos_api::convert::add_address;
use networks::Network;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use small_code::SortedSet;
use tokio::sync::Semaphore;
use tokio::sync::mpsc::UnboundedReceiver;
use types::{AgentInfo, ContainerId, ContainerStatus, ExecutorKind, FrameworkCapability, Opaque};
use types::{Reason, Source, Task, TaskState, TaskStatus, UpdateId};

use crate::agent::checkpointing::Checkpoints;
use crate::agent::converting::Conversions;
use crate::agent::logs::LogChecks;
use crate::agent::recovering::UnresolvedExecutors;
use crate::agent::stopping::Stopping;
use crate::agent::watching_disks::DiskWatch;
use crate::agent_state::{AgentState, Phase};
use crate::checkpoints::{Key, Store as Records};
use crate::counters::Counters;
use crate::drain::Draining;
use crate::fetcher::jobs::Fetching;
use crate::garbage::Garbage;
use crate::identity::{AgentIdentity, Home};
use crate::launcher::{ExitStatus, Launch, LauncherEvent};
use crate::nested::Nested;
use crate::network::containers::ContainerNetworks;
use crate::network::forwarder::Forwarding;
use crate::network::names::ServiceNames;
use crate::recovery::Recovery;
use crate::registration::{Due, Registration};
use crate::sessions::session_access::SessionClients;
use crate::status_updates::{Forward, StatusUpdates, Taken};
use crate::token::{ExecutorKeys, TokenKey};
use crate::volumes::Volumes;
use crate::{AgentError, Options};

/// Number of registration attempts without a warning. Clusters whose machines start together need
/// that many in the first second.
const ATTEMPTS_USUAL: u32 = 8;
/// Maximum number of concurrent HTTP requests that read from disk or scan the process table.
const PAGES_AT_ONCE: usize = 16;
/// Time to read pending messages before the master counts as silent.
const MAIL_READ: Duration = Duration::from_millis(250);

/// The agent.
pub(crate) struct Agent {
    pub(crate) options: Options,
    pub(crate) info: AgentInfo,
    pub(crate) launch: Box<dyn Launch>,
    pub(crate) events: Option<UnboundedReceiver<LauncherEvent>>,
    pub(crate) registration: Registration,
    pub(crate) updates: StatusUpdates,
    pub(crate) session_clients: SessionClients,
    pub(crate) state: AgentState,
    pub(crate) checkpoints: Checkpoints,
    /// Executors of the previous agent that have not been handled yet.
    pub(crate) left: UnresolvedExecutors,
    /// Changes that the master has not stored yet.
    pub(crate) unreported: Unreported,
    pub(crate) garbage: Garbage,
    pub(crate) looks: LogChecks,
    pub(crate) disk_watch: DiskWatch,
    /// `None`: the machine still has the address of the agent.
    pub(crate) address_problem: Option<api::master::AgentProblem>,
    pub(crate) stopping: Option<Stopping>,
    pub(crate) draining: Option<Draining>,
    /// Outcomes of the latest changes of reservations and volumes.
    pub(crate) conversions: Conversions,
    /// Directories of persistent volumes.
    pub(crate) volumes: Volumes,
    /// Cache of the fetcher.
    pub(crate) fetching: Fetching,
    /// Images of containers.
    pub(crate) images: Store,
    /// Networks of containers.
    pub(crate) networks: ContainerNetworks,
    /// Published ports of services.
    pub(crate) forwarding: Forwarding,
    pub(crate) names: ServiceNames,
    /// Containers without an executor: those that clients have started outside of all others, and
    /// nested ones that are still ending after the container around them.
    pub(crate) standalone: Nested,
    pub(crate) started_ms: u64,
    /// Time from reading the checkpoints of the previous agent to taking over its containers.
    pub(crate) recovery_time: Duration,
    pub(crate) counters: Counters,
    /// Limits the number of HTTP requests that read from disk at once.
    pub(crate) page_turns: Arc<Semaphore>,
    /// Address of the master that has accepted the registration.
    pub(crate) leader: Option<Upid>,
    /// Host name of the master.
    pub(crate) master_name: String,
    /// Local user that runs the leading master, which forwards requests of its clients.
    pub(crate) master_user: Option<LocalUser>,
    /// Creates the tokens of executors.
    pub(crate) token_key: TokenKey,
    /// True if HTTP executors must present their token.
    pub(crate) requires_token: bool,
    /// Keys of this agent and the next one.
    pub(crate) keys: ExecutorKeys,
    /// Proves that the agent is not a copy of another one.
    pub(crate) identity: AgentIdentity,
    /// Address of the agent.
    pub(crate) at: SocketAddr,
    /// Address of containers, as reported in status updates.
    address: (IpAddr, Opaque),
    rng: StdRng,
    epoch: Instant,
    /// Next call of `wake`: its time in milliseconds, and its timer.
    alarm: Option<(u64, Timer)>,
}

/// Initial state of an agent: that of the previous agent, or an empty one.
pub(crate) struct InitialState {
    pub(crate) info: AgentInfo,
    pub(crate) recovery: Recovery,
    pub(crate) store: Option<Records>,
    pub(crate) stored: SortedSet<Key>,
    pub(crate) keys: ExecutorKeys,
    pub(crate) draining: Option<Draining>,
    pub(crate) conversions: Conversions,
    /// Address of the previous agent, if it was another one and tasks are running.
    pub(crate) moved_from: Option<SocketAddr>,
    /// Where the previous agent was registered.
    pub(crate) registered_at: Option<Home>,
    /// Number of checkpoint records that could not be read.
    pub(crate) errors: u64,
    /// When the agent started to read the checkpoints.
    pub(crate) begun: Instant,
}

impl Agent {
    pub(crate) fn new(
        address: SocketAddr,
        options: Options,
        (launch, events): (Box<dyn Launch>, UnboundedReceiver<LauncherEvent>),
        requires_token: bool,
        past: InitialState,
    ) -> Result<Agent, AgentError> {
        std::fs::create_dir_all(&options.work_dir)
            .map_err(|error| AgentError::WorkDirectory(options.work_dir.clone(), error))?;
        let mut rng = options.seed.map_or_else(env::rng, StdRng::seed_from_u64);
        let pauses = StdRng::seed_from_u64(rng.random());
        let mut said = Opaque::new();
        add_address(&mut said, address.ip());
        let InitialState {
            info,
            recovery,
            store,
            stored,
            keys,
            draining,
            conversions,
            moved_from,
            registered_at,
            errors: recovery_errors,
            begun,
        } = past;
        let here = Home { address, machine: options.machine.clone() };
        let identity = AgentIdentity::new(rng.random(), here, registered_at);
        let left = UnresolvedExecutors {
            awaited: recovery.awaited,
            ending: recovery.ending,
            gone: recovery.gone,
            nested: recovery.nested,
            strangers: recovery.strangers,
            orphans: recovery.orphans,
            moved_from,
        };
        Ok(Agent {
            identity,
            at: address,
            session_clients: SessionClients::default(),
            address: (address.ip(), said),
            left,
            checkpoints: Checkpoints::new(store, stored),
            registration: Registration::new(options.registration_backoff_factor, pauses),
            updates: recovery.updates,
            state: recovery.state,
            unreported: Unreported::default(),
            garbage: Garbage::new(options.gc_delay, options.gc_disk_headroom_ppm),
            looks: LogChecks::default(),
            disk_watch: DiskWatch::default(),
            address_problem: None,
            stopping: None,
            draining,
            conversions,
            volumes: Volumes::of(&options.work_dir),
            images: Store::new(options.images.store_directory(&options.work_dir)),
            networks: ContainerNetworks::new(&options),
            forwarding: Forwarding::default(),
            names: ServiceNames::new(&options, address.port()),
            fetching: Fetching::new(
                options.fetcher.cache_size,
                options.fetcher.cache_directory(&options.work_dir),
                &options.work_dir,
            ),
            standalone: Nested::default(),
            started_ms: env::unix_ms(),
            recovery_time: begun.elapsed(),
            counters: Counters { recovery_errors, ..Counters::default() },
            page_turns: Arc::new(Semaphore::new(PAGES_AT_ONCE)),
            leader: None,
            master_name: String::new(),
            master_user: None,
            token_key: TokenKey::new(&keys.token),
            requires_token,
            keys,
            epoch: Instant::now(),
            alarm: None,
            events: Some(events),
            rng,
            options,
            info,
            launch,
        })
    }

    /// Returns the time since the agent started. The pure parts use it as their clock.
    pub(crate) fn now(&self) -> Duration {
        self.epoch.elapsed()
    }

    pub(crate) fn now_ms(&self) -> u64 {
        u64::try_from(self.now().as_millis()).unwrap_or(u64::MAX)
    }

    pub(crate) fn update_id(&mut self) -> UpdateId {
        UpdateId::from_uuid(self.uuid())
    }

    pub(crate) fn container_id(&mut self) -> ContainerId {
        ContainerId::new(self.uuid().to_string()).expect("a uuid is an id")
    }

    fn uuid(&mut self) -> uuid::Uuid {
        uuid::Builder::from_random_bytes(self.rng.random()).into_uuid()
    }

    /// Schedules [`wake`](Agent::wake) for the next registration attempt or status update.
    pub(crate) fn set_alarm(&mut self, ctx: &mut Context<Self>) {
        let due = [self.registration.next_due_ms(), self.updates.next_due_ms()];
        let Some(due_ms) = due.into_iter().flatten().min() else {
            return;
        };
        if let Some((earlier_ms, timer)) = self.alarm.take() {
            if earlier_ms <= due_ms {
                self.alarm = Some((earlier_ms, timer));
                return;
            }
            ctx.cancel(timer);
        }
        let after = Duration::from_millis(due_ms).saturating_sub(self.now());
        self.alarm = Some((due_ms, ctx.after(after, Self::wake)));
    }

    pub(crate) fn wake(&mut self, ctx: &mut Context<Self>) {
        self.alarm = None;
        let now_ms = self.now_ms();
        match self.registration.due(now_ms) {
            Due::Nothing => {}
            Due::Attempt => self.register(ctx),
            Due::Doubt => {
                ctx.after(MAIL_READ, |_, ctx| {
                    // Runs after all messages that have arrived by now.
                    ctx.local().run(Self::give_up_silent_master);
                });
            }
        }
        let forwards = self.updates.due(now_ms);
        self.forward(forwards, ctx);
        self.set_alarm(ctx);
    }

    fn give_up_silent_master(&mut self, ctx: &mut Context<Self>) {
        if self.registration.is_silent(self.now_ms()) {
            tracing::warn!(master = %self.options.master, "master is silent");
            self.updates.pause();
        }
        self.set_alarm(ctx);
    }

    /// Sends a registration to the master.
    fn register(&mut self, ctx: &mut Context<Self>) {
        let master = self.options.master.clone();
        let attempts = self.registration.attempts();
        if attempts >= ATTEMPTS_USUAL && attempts.is_power_of_two() {
            tracing::warn!(%master, attempts, "could not register with the master: check that it is running and reachable");
        }
        ctx.link(master.upid());
        let (info, agent, version) = (self.info.clone(), ctx.pid(), api::VERSION.to_owned());
        if info.id.is_none() {
            tracing::debug!(%master, "registering");
            let message = Register { info, agent, version };
            let asked = ctx.ask(&master, message);
            return ctx.defer(asked, Self::registration_processed);
        }
        tracing::debug!(%master, "reregistering");
        let frameworks = self.state.frameworks().map(|(_, framework)| framework);
        let living = frameworks.clone().filter(|framework| !framework.ending);
        let executors = living.clone().flat_map(|framework| self.state.executors_of(framework));
        let running = executors.clone().filter(|executor| {
            executor.phase() != Phase::Gone && executor.info.kind != ExecutorKind::Command
        });
        let tasks = executors.flat_map(|executor| executor.tasks.values());
        let message = Reregister {
            info,
            agent,
            version,
            frameworks: living.map(|framework| framework.info.clone()).collect(),
            executors: running.map(|executor| executor.info.clone()).collect(),
            tasks: tasks.map(|task| self.report(task)).collect(),
            claim: Some(self.identity.claim()),
            conversions: self.conversions.all(),
        };
        let asked = ctx.ask(&master, message);
        ctx.defer(asked, Self::registration_processed);
    }

    /// Handles that the master has processed a registration, or cannot be reached. It confirms or refuses registrations
    /// in separate messages.
    fn registration_processed(&mut self, _: Result<(), AskError>, ctx: &mut Context<Self>) {
        self.registration.processed(self.now_ms());
        self.set_alarm(ctx);
    }

    /// Returns a task as reported to the master, with the update that its framework has to
    /// acknowledge next.
    pub(crate) fn report(&self, task: &Task) -> Task {
        let front = self.updates.front(&TaskOf::from(task));
        Task {
            status_update_state: front.map(|status| status.state),
            status_update_id: front.and_then(|status| status.update_id),
            ..task.clone()
        }
    }

    /// Handles a lost connection, or a master that does not know the agent.
    pub(crate) fn master_lost(&mut self, ctx: &mut Context<Self>) {
        if let Some(detector) = &self.options.detector {
            detector.miss();
        }
        let now_ms = self.now_ms();
        if self.registration.lost(now_ms) {
            tracing::info!(master = %self.options.master, "disconnected from master");
            self.updates.pause();
        }
        self.set_alarm(ctx);
    }

    /// Sends updates to the master once they are on disk.
    pub(crate) fn forward(
        &mut self,
        forwards: impl IntoIterator<Item = Forward>,
        ctx: &mut Context<Self>,
    ) {
        let forwards: Vec<Forward> = forwards.into_iter().collect();
        match forwards.is_empty() {
            true => self.write_down(),
            false => self.once_written(ctx, |agent, ctx| agent.forward_now(forwards, ctx)),
        }
    }

    pub(crate) fn forward_now(&mut self, forwards: Vec<Forward>, ctx: &mut Context<Self>) {
        let Some(agent_id) = &self.info.id else {
            return; // without an id, the agent has never run a task
        };
        for Forward { framework_id, status, latest } in forwards {
            let agent_id = agent_id.clone();
            let message = UpdateStatus { agent_id, framework_id, status, latest };
            ctx.tell(&self.options.master, message);
        }
    }

    /// Reports the state of a task on behalf of the agent.
    pub(crate) fn own_update(
        &mut self,
        of: &TaskOf,
        state: TaskState,
        reason: Reason,
        message: impl Into<String>,
        ctx: &mut Context<Self>,
    ) {
        let status = TaskStatus::new(of.task_id.clone(), state, Source::Agent, env::unix_ms())
            .because(reason, message)
            .acknowledged_as(self.update_id());
        self.take_update(of, status, ctx);
    }

    /// Processes a status update: records it, adds the agent's own fields, and forwards it.
    pub(crate) fn take_update(
        &mut self,
        of: &TaskOf,
        mut status: TaskStatus,
        ctx: &mut Context<Self>,
    ) -> Taken {
        self.explain_kill(of, &mut status);
        self.explain_full_disk(of, &mut status);
        let task = self.state.task(of);
        if task.is_some_and(|task| !task.state.may_become(status.state)) {
            return Taken::AfterEnd;
        }
        self.decorate(of, &mut status);
        let now_ms = self.now_ms();
        let (taken, forward) = self.updates.update(of, status.clone(), now_ms);
        if taken == Taken::Fresh {
            if status.state.is_terminal() {
                self.task_ended(of, exit_of(&status));
                if self.note_use(of) {
                    self.report_holdings(ctx);
                }
            }
            self.state.record(of, &status);
            if status.state.is_terminal() {
                self.adjust_for(of);
            }
            self.forwarding.update_instances(&self.state, self.at.ip());
            let executor = self.state.executor_of(of);
            let network = executor.and_then(|(_, executor)| executor.network.as_ref());
            if network.is_some_and(|network| network.sockets.is_some()) {
                self.update_ports(ctx); // its container exists now, or has ended
            }
            self.counters.task_is(status.state);
            tracing::debug!(
                framework = %of.framework_id, task = %of.task_id, state = %status.state,
                "task has news"
            );
        }
        self.forward(forward, ctx);
        self.set_alarm(ctx);
        taken
    }

    /// Records the time at which a task has started or ended, for the reservations and volumes that it uses. Returns
    /// whether there are any.
    pub(crate) fn note_use(&mut self, of: &TaskOf) -> bool {
        if self.state.holdings().is_empty() {
            return false;
        }
        let resources = self.state.task(of).map(|task| task.resources.clone());
        resources.is_some_and(|it| self.state.note_use(&it, env::unix_ms()))
    }

    /// Notifies clients that wait for the end of a task.
    fn task_ended(&mut self, of: &TaskOf, status: ExitStatus) {
        let executor = self.state.executor_of(of);
        if let Some(id) = executor.map(|(_, executor)| executor.container_id.clone())
            && let Some(activity) = self.state.activity(&id)
        {
            activity.nested.task_ended(&of.task_id, status);
        }
    }

    fn decorate(&mut self, of: &TaskOf, status: &mut TaskStatus) {
        status.agent_id = self.info.id.clone();
        if status.timestamp_ms == 0 {
            status.timestamp_ms = env::unix_ms();
        }
        if let Some((executor_id, executor)) = self.state.executor_of(of) {
            status.executor_id = Some(executor_id.clone());
            status.container = Some(ContainerStatus {
                container_id: Some(executor.container_id.clone()),
                pid: executor.os_pid,
            });
            let (address, said) = &self.address;
            let own = executor.network.as_ref().and_then(Network::address);
            match own {
                Some(own) => add_address(&mut status.opaque, own),
                None if status.opaque.is_empty() => status.opaque.clone_from(said),
                None => add_address(&mut status.opaque, *address),
            }
        }
        let framework = self.state.framework(&of.framework_id);
        let aware = |info: &types::FrameworkInfo| info.has(FrameworkCapability::PartitionAware);
        let aware = framework.is_none_or(|framework| aware(&framework.info));
        status.state = status.state.for_framework(aware);
        if status.update_id.is_none() {
            status.update_id = Some(self.update_id());
        }
    }
}

/// Returns the exit status of a task, if its executor has reported it.
fn exit_of(status: &TaskStatus) -> ExitStatus {
    match (status.exit_code, status.signal) {
        (Some(code), _) => ExitStatus::Exited(code),
        (None, Some(signal)) => ExitStatus::Signaled(signal),
        (None, None) => ExitStatus::Unknown,
    }
}

impl Actor for Agent {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        self.receive_checkpoint_events(ctx);
        let begun = Instant::now();
        self.adopt_images();
        self.take_over(ctx);
        self.recovery_time += begun.elapsed();
        self.receive_launcher_events(ctx);
        self.restore_routes(ctx);
        self.watch_disks(ctx);
        self.watch_free_space(ctx);
        self.watch_address(ctx);
        self.report_health_regularly(ctx);
        self.collect_garbage_later(ctx);
        self.prune_images_regularly(ctx);
        self.look_at_logs_later(ctx);
        Self::expose_metrics(ctx);
        self.find_master(ctx);
        // After the registration, which would otherwise wait for connections to all executors.
        self.await_executors(ctx);
    }

    fn stopped(&mut self, ctx: &mut Context<Self>) {
        self.abandon_executors(ctx);
    }
}

impl Handler<Exited> for Agent {
    type Result = ();
    fn handle(&mut self, Exited { upid, reason }: Exited, ctx: &mut Context<Self>) {
        if upid == *self.options.master.upid() {
            tracing::debug!(master = %upid, %reason, "master cannot be reached");
            self.master_lost(ctx);
        }
    }
}
