//! The process of the master, and functions that all its message handlers use.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::Arc;

use allocator::Command;
use api::authority::Requester;
use api::master::Mastering;
use api::scheduler;
use libproc::env::{Instant, unix_ms};
use libproc::prelude::*;
use small_code::SortedMap;
use types::{AgentId, FrameworkId, MasterInfo, TaskStatus};

use crate::Options;
use crate::agents::awaited::AwaitedAgents;
use crate::agents::leaving::Leaving;
use crate::agents::recall::Recall;
use crate::agents::reregistration::Reregistration;
use crate::agents::transitions::Transitions;
use crate::audit::{Done, History, MachineEvents};
use crate::claims::VolumeReports;
use crate::cluster::{Agent, ClusterState, Framework, SnapshotMap};
use crate::http;
use crate::ids::Ids;
use crate::monitoring::framework_metrics::EventCounts;
use crate::monitoring::metrics::Metrics;
use crate::offers::allocator_client::AllocatorClient;
use crate::offers::allocator_process::AllocatorProcess;
use crate::offers::held_offers::HeldOffers;
use crate::operators::change_error::ChangeError;
use crate::operators::snapshot::{ClientSnapshot, Snapshot};
use crate::registrar::{Recovered, Registrar};
use crate::registry::{AgentRecord, Machines, Operation, RegistryLimits};
use crate::reservations::operations::Operations;
use crate::roles::quota::Quotas;
use crate::roles::usage::UsageMeter;
use crate::routing::Routing;
use crate::secrets::Recipients;
use crate::tasks::preemption::Preemptions;
use crate::uploads::{Files, Masters, Uploading};

/// Id of the allocator's process, unless it is taken.
const ALLOCATOR: &str = "allocator";

/// Average number of entries to verify per change (debug builds).
const CHECK_EVERY: usize = 128;
/// Maximum number of entries to verify. With more, a check would take so long that another master is elected.
const CHECKED_MAX: usize = 20_000;

/// The process of a master.
pub(crate) struct MasterProcess {
    pub(crate) options: Options,
    pub(crate) info: MasterInfo,
    pub(crate) started_ms: u64,
    pub(crate) started: Instant,
    pub(crate) ids: Ids,
    pub(crate) cluster: ClusterState,
    pub(crate) registrar: Registrar,
    pub(crate) history: History,
    /// Machines that have come or gone, but are not in the history yet.
    pub(crate) machine_events: MachineEvents,
    pub(crate) allocator_client: AllocatorClient,
    pub(crate) metrics: Metrics,
    /// Events that frameworks were sent. They are counted while the state of the cluster is borrowed.
    pub(crate) events_sent: RefCell<EventCounts>,
    pub(crate) allocator: Option<Upid>,
    /// Open offers and their age.
    pub(crate) held_offers: HeldOffers,
    /// Agents that register, return, leave or are marked gone.
    pub(crate) transitions: Transitions<Box<Reregistration>>,
    /// Responses and WebSockets that end when their clients lose their access.
    pub(crate) connections: crate::access::Connections,
    /// Event streams of schedulers.
    pub(crate) streams: http::Streams,
    /// Event streams of operators.
    pub(crate) watchers: http::Watchers,
    /// Open consoles.
    pub(crate) pages: http::Pages,
    /// The last answers of schedulers and other masters, for consoles and metrics.
    pub(crate) shared_survey: crate::monitoring::problems::SharedSurvey,
    /// Use of the cluster during the last day.
    pub(crate) usage_history: http::UsageHistory,
    /// Writes long pages in the background.
    pub(crate) page_writer: http::PageWriter,
    /// Changes of reservations and volumes that agents have not confirmed.
    pub(crate) operations: Operations,
    /// Agents of an earlier master that have not reregistered yet.
    pub(crate) recovered: SnapshotMap<AgentId, AgentRecord>,
    /// Decides when these are given up.
    pub(crate) awaited: AwaitedAgents,
    /// Queries to agents, and answers that wait for them.
    pub(crate) recall: Recall,
    /// Frameworks that are being sent the states of all their tasks. True: they have requested them again since.
    pub(crate) reconciling: SortedMap<FrameworkId, bool>,
    /// Stored quotas of roles.
    pub(crate) quotas: Quotas,
    /// Usage of roles that is not stored yet.
    pub(crate) usage_meter: UsageMeter,
    /// True while the periodic work for the rules of roles is scheduled.
    pub(crate) applies_role_rules: bool,
    /// Number of missing agents at which offers begin. `None`: offers are made.
    pub(crate) offers_wait_for: Option<usize>,
    /// Stored maintenance schedule.
    pub(crate) machines: Arc<Machines>,
    /// Inverse offers.
    pub(crate) leaving: Arc<Leaving>,
    /// True while a survey for inverse offers is scheduled.
    pub(crate) surveying: bool,
    /// Private keys for secrets that clients are about to send.
    pub(crate) recipients: Recipients,
    /// Tickets for secrets with which agents look up images.
    pub(crate) loans: crate::secrets::loans::Loans,
    /// Tasks that are stopped to make room for others.
    pub(crate) preemptions: Preemptions,
    /// Users as which agents run all their tasks.
    pub(crate) only_users: BTreeSet<String>,
    /// Names of tasks in the constraints of requests.
    pub(crate) task_names: BTreeSet<String>,
    /// Services with published ports.
    pub(crate) routing: Routing,
    /// States of named volumes, and the clients that wait for a change.
    pub(crate) volumes: VolumeReports,
    /// Transfers of uploads, and the files of all masters.
    pub(crate) uploading: Uploading,
    pub(crate) relays: crate::programs::runs::Relays,
    /// Limits the snapshots that clients download at once.
    pub(crate) snapshot_downloads: http::SnapshotDownloads,
    /// Agents that are refused because of their release.
    pub(crate) too_old: crate::agents::too_old::TooOldAgents,
    /// Number of agent registrations so far.
    pub(crate) sessions: u64,
    /// Number of reports of returning agents.
    pub(crate) reports: u64,
    /// Changes since the last consistency check (debug builds).
    unchecked: usize,
}

impl MasterProcess {
    /// Creates a master whose registry is lost when it ends.
    pub(crate) fn new(node: &Node, options: Options) -> Self {
        let ids = Ids::new(options.seed);
        let registrar = Registrar::in_memory(RegistryLimits::from(&options));
        Self::with(node, options, ids, registrar)
    }

    /// Creates a master with a recovered registry.
    pub(crate) fn following(node: &Node, options: Options, ids: Ids, recovered: Recovered) -> Self {
        let mut master = Self::with(node, options, ids, recovered.into_registrar());
        master.take_over_registry();
        master
    }

    fn with(node: &Node, options: Options, ids: Ids, registrar: Registrar) -> Self {
        let options = Options { grants: options.grants.with_own_rules(), ..options };
        Self {
            info: info_of(node, &options, &ids),
            started_ms: unix_ms(),
            started: Instant::now(),
            ids,
            cluster: ClusterState::new((&options).into()),
            registrar,
            history: History::default(),
            machine_events: MachineEvents::default(),
            allocator_client: AllocatorClient::default(),
            metrics: Metrics::default(),
            events_sent: RefCell::default(),
            allocator: None,
            held_offers: HeldOffers::default(),
            connections: Default::default(),
            streams: http::Streams::default(),
            watchers: http::Watchers::default(),
            pages: http::Pages::default(),
            shared_survey: Default::default(),
            usage_history: http::UsageHistory::default(),
            page_writer: http::PageWriter::default(),
            transitions: Transitions::new(),
            operations: Operations::new(unix_ms()),
            recovered: SnapshotMap::new(),
            awaited: AwaitedAgents::default(),
            recall: Recall::default(),
            reconciling: SortedMap::new(),
            quotas: Quotas::new(),
            usage_meter: UsageMeter::new(unix_ms()),
            applies_role_rules: false,
            offers_wait_for: None,
            machines: Arc::default(),
            leaving: Arc::default(),
            surveying: false,
            recipients: Recipients::default(),
            loans: crate::secrets::loans::Loans::default(),
            preemptions: Preemptions::default(),
            only_users: BTreeSet::new(),
            task_names: BTreeSet::new(),
            routing: Routing::default(),
            volumes: VolumeReports::default(),
            relays: crate::programs::runs::Relays::default(),
            uploading: Uploading::new(Files::open(None), Masters::Listed(1), None),
            snapshot_downloads: http::SnapshotDownloads::default(),
            sessions: 0,
            reports: 0,
            too_old: Default::default(),
            unchecked: 0,
            options,
        }
    }

    /// Sets the files that this master shares with its keeper.
    pub(crate) fn store_uploads_in(&mut self, files: Files, masters: Masters) {
        self.uploading = Uploading::new(files, masters, self.options.uploads_size);
    }

    /// Returns the sender of the current message.
    pub(crate) fn requester(&self, ctx: &Context<Self>) -> Requester {
        Requester::of_message(ctx, &self.options.grants)
    }

    /// Stores an operation in the registry, lets `apply` change the state of the master when that has succeeded, and
    /// reports the result to `done`.
    pub(crate) fn store(
        &mut self,
        operation: Operation,
        done: Done,
        ctx: &mut Context<Self>,
        apply: impl FnOnce(&mut Self, &mut Context<Self>) -> Result<(), ChangeError> + Send + 'static,
    ) {
        ctx.defer(self.registrar.apply(operation), |this, stored, ctx| {
            let stored = stored.map_err(ChangeError::from);
            let outcome = stored.and_then(|()| apply(this, ctx));
            this.debug_check_invariants();
            done.finish(outcome);
        });
    }

    /// Returns the state at this time for a client.
    pub(crate) fn snapshot_for(&self, viewer: Requester) -> ClientSnapshot {
        ClientSnapshot::new(self.whole_snapshot(), viewer)
    }

    /// Returns the state at this time, for the master itself.
    pub(crate) fn whole_snapshot(&self) -> Snapshot {
        let options = &self.options;
        Snapshot {
            cluster: self.cluster.clone(),
            recovered: self.recovered.clone(),
            machines: self.machines.clone(),
            leaving: self.leaving.clone(),
            info: self.info.clone(),
            cluster_name: options.cluster.clone(),
            started_ms: self.started_ms,
            roles: options.roles.clone(),
            weights: options.weights.clone(),
            quotas: self.quotas.clone(),
        }
    }

    /// Returns the time since the start in milliseconds, for pauses. Setting the system's clock
    /// does not change it.
    pub(crate) fn steady_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Returns whether agents of an earlier master may still return. Without a stored registry, that is possible until
    /// their time to return is over.
    pub(crate) fn is_learning(&self) -> bool {
        let has_time = self.started.elapsed() < self.options.agent_reregister_timeout;
        let follows_unstored = self.options.may_follow_unstored && self.registrar.is_new();
        let lacks_agents = !self.registrar.is_stored() || follows_unstored;
        !self.recovered.is_empty() || lacks_agents && has_time
    }

    /// Counts and logs a message that has no effect.
    pub(crate) fn drop_message(
        &mut self,
        message: &'static str,
        why: &'static str,
        ctx: &Context<Self>,
    ) {
        self.metrics.dropped(message);
        tracing::debug!(message, why, from = ?ctx.sender(), "message dropped");
    }

    /// Returns the framework that a request names, if the caller is its scheduler.
    pub(crate) fn authorize_framework(
        &mut self,
        id: &FrameworkId,
        message: &'static str,
        caller: Option<&Upid>,
        ctx: &Context<Self>,
    ) -> Option<&Framework> {
        self.metrics.received(message);
        let framework = self.cluster.framework(id);
        if let Some(principal) = framework.and_then(|framework| framework.info.principal.as_deref())
        {
            self.metrics.received_of(principal);
        }
        let authorized = framework.is_some_and(|framework| {
            let pid = framework.pid.as_ref().map(Pid::upid);
            framework.is_active() && pid.is_some() && pid == caller
        });
        if !authorized {
            self.drop_message(message, "the sender is not the scheduler of the framework", ctx);
            return None;
        }
        self.metrics.frameworks.of(id).called(message);
        self.cluster.framework(id)
    }

    /// Returns whether an agent is connected, and is not being removed.
    pub(crate) fn is_present(&self, agent: &Agent) -> bool {
        agent.connected && !self.transitions.is_leaving(&agent.id)
    }

    /// Returns whether a message comes from this registered agent.
    ///
    /// Otherwise it tells an agent that believes to be registered to register again.
    pub(crate) fn authorize_agent(
        &mut self,
        id: &AgentId,
        message: &'static str,
        ctx: &Context<Self>,
    ) -> bool {
        self.metrics.received(message);
        let agent = self.cluster.agent(id);
        let known_here = agent.is_some_and(|agent| Some(agent.pid.upid()) == ctx.sender());
        if known_here && agent.is_some_and(|agent| self.is_present(agent)) {
            self.agent_is_alive(id);
            return true;
        }
        if known_here || agent.is_none() {
            ctx.reply::<api::agent::Agenting, _>(api::agent::Ping { registered: false });
        }
        self.drop_message(message, "the sender is not a registered agent", ctx);
        false
    }

    /// Sends a status update to a framework, with a state that it knows. Does nothing if the
    /// framework is disconnected.
    pub(crate) fn update(
        &self,
        framework_id: &FrameworkId,
        mut status: TaskStatus,
        ctx: &Context<Self>,
    ) {
        let Some(framework) = self.cluster.framework(framework_id) else {
            return;
        };
        status.state = status.state.for_framework(framework.is_partition_aware());
        self.send_to(framework, scheduler::Update { status }, ctx);
    }

    /// Sends a message to a framework, if it is connected.
    pub(crate) fn send_to<M: Wire>(&self, framework: &Framework, message: M, ctx: &Context<Self>)
    where
        scheduler::Scheduling: Accepts<M>,
    {
        if let Some(pid) = framework.pid.as_ref().filter(|_| framework.is_active()) {
            self.events_sent.borrow_mut().sent(&framework.id, M::NAME);
            ctx.tell(pid, message);
        }
    }

    /// Stops watching a scheduler that was replaced or removed.
    pub(crate) fn unlink_scheduler(&mut self, upid: &Upid, ctx: &mut Context<Self>) {
        ctx.unlink(upid);
        self.streams.close(upid);
    }

    /// Checks that the state of the cluster is consistent (debug builds): after every change in
    /// small clusters, less often in large ones, where a check takes longer, and never in very large ones.
    pub(crate) fn debug_check_invariants(&mut self) {
        if cfg!(debug_assertions) {
            self.unchecked += 1;
            let size = self.cluster.size();
            // The check adds up the resources of tasks, which takes quadratic time on agents with many reservations.
            let sums = || self.cluster.agents().map(|it| (it.info.resources.len() / 8).pow(2));
            let saved = self.unchecked * CHECK_EVERY;
            if saved > size && size <= CHECKED_MAX && saved > size + sums().sum::<usize>() {
                self.unchecked = 0;
                self.cluster.check();
            }
        }
    }
}

/// Returns the description of the master on a node.
pub(crate) fn info_of(node: &Node, options: &Options, ids: &Ids) -> MasterInfo {
    let address = node.address();
    let hostname = options.hostname.clone();
    MasterInfo {
        id: ids.master().to_owned(),
        hostname: hostname.unwrap_or_else(|| address.ip().to_string()),
        address: address.to_string(),
        version: api::VERSION.to_owned(),
        takes_requests: true,
    }
}

impl Actor for MasterProcess {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        self.history = History::of(ctx);
        self.begin_history();
        let make = || AllocatorProcess::new(ctx.local(), ctx.upid().clone(), &self.options);
        // The allocator of an earlier master may still have the id.
        let allocator = ctx.node().try_spawn(ALLOCATOR, make());
        let allocator = allocator.unwrap_or_else(|_| ctx.node().spawn_anonymous(make()));
        ctx.link(allocator.upid());
        self.allocator = Some(allocator.upid().clone());
        self.allocator_client.send(Command::SetQuotas(self.quotas.clone()));
        self.await_returns(ctx);
        self.begin_access(ctx);
        ctx.after(self.options.agent_reregister_timeout, |this, ctx| this.answer_all_asked(ctx));
        self.start_sampling(ctx);
        self.watch_offers(ctx);
        Self::expose_cluster(ctx);
        self.survey_again(ctx);
        self.begin_routing(ctx);
        self.begin_uploads(ctx);
        self.begin_volumes(ctx);
        self.watch_role_rules(ctx);
        tracing::info!(master = %self.info.id, address = %self.info.address, "master started");
    }

    fn stopped(&mut self, ctx: &mut Context<Self>) {
        if let Some(allocator) = &self.allocator {
            ctx.node().terminate(allocator);
        }
    }
}

impl Process for MasterProcess {
    type Protocol = Mastering;

    fn routes(routes: &mut Routes<Self>) {
        http::routes(routes);
    }
}

impl Handler<Exited> for MasterProcess {
    type Result = ();
    fn handle(&mut self, Exited { upid, reason }: Exited, ctx: &mut Context<Self>) {
        if Some(&upid) == self.allocator.as_ref() {
            // The allocations of the old allocator are unknown, so another master has to start.
            tracing::error!(%reason, "allocator ended, shutting down");
            return ctx.terminate();
        }
        self.streams.close(&upid);
        if let Some(id) = self.cluster.agent_at(&upid).map(|agent| agent.id.clone()) {
            self.agent_disconnected(&id, &reason, ctx);
        }
        if let Some(id) = self.cluster.framework_at(&upid).map(|f| f.id.clone()) {
            self.framework_disconnected(&id, ctx);
            self.end_with_process(id, &upid, &reason, ctx);
        }
        self.debug_check_invariants();
    }
}
