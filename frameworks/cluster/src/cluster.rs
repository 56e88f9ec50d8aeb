//! The handle with which a test script controls a simulated cluster.

mod harm;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::future::{Future, pending};
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use agent::checkpoints::Store;
use api::agent::{AgentReport, Agenting, GetAgent};
use api::master::Mastering;
use election::Detector;
use libproc::sim::{World, turmoil};
use libproc::{Accepts, AskError, ExitReason, Node, Pid, Wire};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use replog::store::MemoryDisk;
use sdk::{Calls, Framework, Remote, Starting};
use state::{MemoryStorage, State};
use types::FrameworkInfo;

use crate::hosts::{Shape, Way, start_agent};
use crate::record::Record;
use crate::simulation::node_at;
use crate::tape::{Tape, Taped};
use crate::truth::Truth;

/// Port of a framework's node.
const FRAMEWORK_PORT: u16 = 5052;
/// Interval at which [`Cluster::eventually`] checks its condition.
const LOOK: Duration = Duration::from_millis(250);

/// A simulated cluster. Cloning returns another handle to the same cluster.
#[derive(Clone)]
pub struct Cluster(Rc<Inner>);

struct Inner {
    world: World,
    shape: Shape,
    /// How to reach the master.
    way: Way,
    /// Detects the leading master on behalf of the script.
    leader: Detector,
    /// Disks of the masters, if there are several.
    disks: BTreeMap<String, MemoryDisk>,
    /// Checkpoints of the agents, if they outlive crashes.
    checkpoints: BTreeMap<String, Store>,
    /// Random numbers that decide what is left on a disk after a power failure.
    chance: RefCell<StdRng>,
    record: Record,
    work_dir: tempfile::TempDir,
    node: Node,
    hosts: RefCell<BTreeMap<String, Host>>,
}

/// The intended state of a host.
#[derive(Default)]
struct Host {
    /// True if its process is allowed to end by itself.
    may_end: bool,
    /// True if [`Cluster::settle`] must not restart it.
    retired: bool,
}

/// Internal accessors.
impl Cluster {
    pub(crate) fn new(world: World, node: Node, shape: Shape, way: Way) -> Cluster {
        let work_dir = tempfile::tempdir().expect("temporary directories can be created");
        let disk = |host: String| (host, MemoryDisk::new());
        let keeping = shape.agent_hosts().into_iter().filter(|_| shape.checkpoints);
        let store = || match shape.checkpoint_delay {
            Duration::ZERO => Store::memory(),
            delay => Store::slow(delay),
        };
        let cluster = Cluster(Rc::new(Inner {
            chance: RefCell::new(StdRng::seed_from_u64(world.seed())),
            disks: shape.master_hosts().into_iter().map(disk).collect(),
            checkpoints: keeping.map(|host| (host, store())).collect(),
            leader: way.from(&node),
            world,
            shape,
            way,
            record: Record::default(),
            work_dir,
            node,
            hosts: RefCell::default(),
        }));
        for host in cluster.fixed_hosts() {
            cluster.0.hosts.borrow_mut().insert(host, Host::default());
        }
        cluster
    }

    pub(crate) fn fixed_hosts(&self) -> Vec<String> {
        let mut hosts = self.0.shape.master_hosts();
        hosts.extend(self.0.shape.agent_hosts());
        hosts
    }

    pub(crate) fn way(&self) -> &Way {
        &self.0.way
    }

    /// Returns the disk of one of several masters.
    pub(crate) fn disk(&self, host: &str) -> &MemoryDisk {
        &self.0.disks[host]
    }

    /// Returns the checkpoints of an agent, if they outlive crashes.
    pub(crate) fn checkpoints(&self, host: &str) -> Option<Store> {
        self.0.checkpoints.get(host).cloned()
    }

    pub(crate) fn record(&self) -> &Record {
        &self.0.record
    }

    pub(crate) fn work_dir(&self, host: &str) -> PathBuf {
        self.0.work_dir.path().join(host)
    }

    pub(crate) fn world(&self) -> &World {
        &self.0.world
    }

    pub(crate) fn may_end(&self, host: &str) -> bool {
        self.0.hosts.borrow().get(host).is_some_and(|host| host.may_end)
    }

    /// Returns the hosts that should be running and have not crashed.
    pub(crate) fn hosts_up(&self) -> Vec<String> {
        let hosts = self.0.hosts.borrow();
        let up =
            hosts.iter().filter(|(name, host)| !host.retired && !self.0.world.is_crashed(name));
        up.map(|(name, _)| name.clone()).collect()
    }
}

/// Reading the state of the simulation.
impl Cluster {
    /// Returns the seed that determines the simulation.
    pub fn seed(&self) -> u64 {
        self.0.world.seed()
    }

    /// Returns the shape of the cluster.
    pub fn shape(&self) -> &Shape {
        &self.0.shape
    }

    /// Returns the host of the leading master, or `None` if no master leads.
    pub fn leading_host(&self) -> Option<String> {
        match self.0.shape.masters {
            1 => self.0.shape.master_hosts().pop(),
            _ => self.0.record.pages().leads.first().cloned(),
        }
    }

    /// Returns all hosts: masters, agents and frameworks.
    pub fn hosts(&self) -> Vec<String> {
        self.0.hosts.borrow().keys().cloned().collect()
    }

    /// Returns the node of the script, which has a host of its own.
    pub fn node(&self) -> &Node {
        &self.0.node
    }

    /// Sends an operator's request to the leading master.
    ///
    /// # Errors
    /// Fails if there is no leading master.
    pub async fn ask<M: Wire>(&self, message: M) -> Result<M::Result, AskError>
    where
        Mastering: Accepts<M>,
    {
        let leader = self.0.leader.leader().ok_or(AskError::Unreachable)?;
        self.node().ask(&leader.pid, message).await
    }

    /// Returns the state of the agent on a host.
    ///
    /// # Errors
    /// Fails if the agent is not running.
    pub async fn agent_report(&self, host: &str) -> Result<AgentReport, AskError> {
        self.node().ask(&agent_at(host), GetAgent {}).await
    }

    /// Reads which tasks are actually running, and how others ended.
    pub fn truth<R>(&self, read: impl FnOnce(&Truth) -> R) -> R {
        read(&self.0.record.pages().truth)
    }

    /// Expects the framework to register under a new id, because it was disconnected for longer
    /// than its failover timeout and the master has removed it.
    pub fn expect_another_id(&self, name: &str) {
        self.0.record.tape_mut(name, |tape, _| {
            tape.forget_id();
            Ok(())
        });
    }

    /// Reads the events that a framework has received.
    pub fn tape<R>(&self, name: &str, read: impl FnOnce(&Tape) -> R) -> R {
        self.0.record.tape(name, read)
    }

    /// Returns the number of tasks that are actually running.
    pub fn running(&self) -> usize {
        self.truth(|truth| truth.running().len())
    }

    /// Reports a violated invariant, which fails the simulation.
    pub fn violation(&self, what: impl Into<String>) {
        self.0.record.violation(what);
    }
}

/// Time.
impl Cluster {
    /// Waits for this time on the virtual clock.
    pub async fn sleep(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }

    /// Waits until a condition is true.
    ///
    /// # Panics
    /// Panics if it is not true `within` that time.
    pub async fn eventually(&self, what: &str, within: Duration, is_so: impl Fn() -> bool) {
        let until = tokio::time::Instant::now() + within;
        while !is_so() {
            assert!(tokio::time::Instant::now() < until, "not true within {within:?}: {what}");
            tokio::time::sleep(LOOK).await;
        }
    }
}

/// Frameworks.
impl Cluster {
    /// Starts a framework on a new host called `name`. `make` is called each time the host starts:
    /// after a crash the framework registers with the same id, and the state that `make` returns.
    ///
    /// # Panics
    /// Panics if the host exists.
    pub fn start<F: Framework>(
        &self,
        name: &str,
        info: FrameworkInfo,
        make: impl Fn() -> F + 'static,
    ) -> Scheduler<F> {
        self.start_kept(name, info, None, make)
    }

    /// Like [`start`](Cluster::start), for a framework that stores its state. Crashes do not affect
    /// the store.
    ///
    /// # Panics
    /// Panics if the host exists.
    pub fn start_stored<F: Framework>(
        &self,
        name: &str,
        info: FrameworkInfo,
        make: impl Fn() -> F + 'static,
    ) -> Scheduler<F> {
        let state = State::new(MemoryStorage::default());
        self.start_kept(name, info, Some(state), make)
    }

    /// Like [`start`](Cluster::start), for a framework with persistent state. Its id is stored in
    /// `state` too, so a crash of its host only loses what was not stored.
    ///
    /// # Panics
    /// Panics if the host exists.
    pub fn start_kept<F: Framework>(
        &self,
        name: &str,
        info: FrameworkInfo,
        state: Option<State>,
        make: impl Fn() -> F + 'static,
    ) -> Scheduler<F> {
        let before = self.0.hosts.borrow_mut().insert(name.to_owned(), Host::default());
        assert!(before.is_none(), "the host {name} exists");
        let remote = Rc::new(RefCell::new(None));
        let scheduler = Scheduler { remote };
        let (cluster, slot, make) = (self.clone(), scheduler.remote.clone(), Rc::new(make));
        let host = name.to_owned();
        self.0.world.machine(name, move || {
            let framework = Taped {
                framework: make(),
                roles: info.roles.clone(),
                name: host.clone(),
                record: cluster.0.record.clone(),
                ended: BTreeSet::new(),
            };
            let (cluster, slot) = (cluster.clone(), slot.clone());
            cluster.run_framework(host.clone(), framework, info.clone(), state.clone(), slot)
        });
        scheduler
    }

    /// Starts a host called `name` that runs custom code. The code gets a node and the way to reach
    /// the master, and runs again each time the host starts.
    ///
    /// # Panics
    /// Panics if the host exists.
    pub fn machine<Fut: Future<Output = ()> + 'static>(
        &self,
        name: &str,
        software: impl Fn(Node, sdk::Master) -> Fut + 'static,
    ) {
        let host = Host::default();
        let before = self.0.hosts.borrow_mut().insert(name.to_owned(), host);
        assert!(before.is_none(), "the host {name} exists");
        let (cluster, host, software) = (self.clone(), name.to_owned(), Rc::new(software));
        self.0.world.machine(name, move || {
            let (cluster, host, software) = (cluster.clone(), host.clone(), software.clone());
            async move {
                let node = node_at(&host, FRAMEWORK_PORT).await?;
                cluster.0.world.is_up(&host, &node);
                let master = cluster.master_from(&node);
                software(node, master).await;
                pending().await
            }
        });
    }

    /// Starts a host called `name` with an agent that keeps its checkpoints in `store`, also when the host
    /// crashes.
    ///
    /// # Panics
    /// Panics if the host exists.
    pub fn start_agent(&self, name: &str, store: &Store) {
        let (cluster, host, store) = (self.clone(), name.to_owned(), store.clone());
        self.machine(name, move |node, _| {
            let (cluster, host, store) = (cluster.clone(), host.clone(), store.clone());
            async move {
                let (way, shape) = (cluster.way(), cluster.shape());
                let (work_dir, record) = (cluster.work_dir(&host), cluster.record());
                let agent = start_agent(&node, &host, way, shape, work_dir, Some(store), record);
                let reason = node.exit_of(agent.expect("the agent starts").upid()).await;
                cluster.violation(format!("the agent on {host} ended: {reason}"));
            }
        });
    }

    /// Returns how a framework on `node` reaches the master.
    fn master_from(&self, node: &Node) -> sdk::Master {
        match &self.0.way {
            Way::To(master) => master.clone().into(),
            Way::Among(_) => self.0.way.from(node).into(),
        }
    }

    async fn run_framework<F: Framework>(
        self,
        host: String,
        framework: Taped<F>,
        info: FrameworkInfo,
        state: Option<State>,
        slot: Rc<RefCell<Option<Remote<Taped<F>>>>>,
    ) -> turmoil::Result {
        let node = node_at(&host, FRAMEWORK_PORT).await?;
        self.0.world.is_up(&host, &node);
        let id = match &state {
            Some(_) => None, // the id is in `state`
            None => self.tape(&host, |tape| tape.id().cloned()),
        };
        let id = id.or(info.id.clone());
        let info = FrameworkInfo { id, ..info };
        let starting = Starting { state, ..Starting::default() };
        let master = self.master_from(&node);
        let mut handle = sdk::start_with(&node, master, framework, info, starting)?;
        slot.replace(Some(handle.remote()));
        let ended = handle.ended().await;
        if let Err(sdk::Error::Crashed(ExitReason::Panicked(text))) = &ended {
            self.violation(format!("{host} panicked: {text}"));
        }
        tracing::info!(host, ?ended, "framework ended");
        self.retire(&host);
        pending().await
    }

    /// Marks a host as finished: [`settle`](Cluster::settle) does not expect it to run.
    pub fn retire(&self, host: &str) {
        if let Some(host) = self.0.hosts.borrow_mut().get_mut(host) {
            host.retired = true;
            host.may_end = true;
        }
    }

    /// Returns whether a framework has ended, or its host was [retired](Cluster::retire).
    pub fn is_retired(&self, host: &str) -> bool {
        self.0.hosts.borrow().get(host).is_none_or(|host| host.retired)
    }
}

/// A handle to a framework started by the script.
pub struct Scheduler<F> {
    remote: Rc<RefCell<Option<Remote<Taped<F>>>>>,
}

impl<F> Clone for Scheduler<F> {
    fn clone(&self) -> Self {
        let remote = self.remote.clone();
        Scheduler { remote }
    }
}

impl<F: Framework> Scheduler<F> {
    /// Runs `visit` in a turn of the framework. Returns false if the framework is not running.
    pub fn visit(&self, visit: impl FnOnce(&mut F, &mut Calls) + Send + 'static) -> bool {
        let remote = self.remote.borrow();
        remote
            .as_ref()
            .is_some_and(|remote| remote.visit(move |taped, calls| taped.visited(calls, visit)))
    }

    /// Runs `visit` in a turn of the framework. Returns its result once everything stored so far is
    /// persistent, or `None` if the framework is not running or crashes before.
    pub async fn ask<R: Send + 'static>(
        &self,
        visit: impl FnOnce(&mut F, &mut Calls) -> R + Send + 'static,
    ) -> Option<R> {
        let remote = self.remote.borrow().clone()?;
        let asked = remote.ask(move |taped, calls| {
            let mut result = None;
            taped.visited(calls, |framework, calls| result = Some(visit(framework, calls)));
            result
        });
        asked.await.flatten()
    }
}

/// Returns the address of the agent on a host.
fn agent_at(host: &str) -> Pid<Agenting> {
    let address = turmoil::lookup(host);
    let agent = format!("{}@{address}:{}", api::AGENT, api::AGENT_PORT);
    agent.parse().expect("a valid address")
}
