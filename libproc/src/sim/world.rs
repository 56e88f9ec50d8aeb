//! The world of a simulation: its hosts, its clock and its log of events.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Display;
use std::future::{Future, pending};
use std::net::SocketAddr;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::bind::NodeBuilder;
use crate::node::Node;
use crate::pid::{Pid, Upid};

/// Host on which the script runs.
pub(super) const SCRIPT: &str = "script";
/// Port of the node on each host.
const PORT: u16 = 5050;
/// Interval at which [`World::eventually`] checks its condition.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Starts the program of a host. Called again for each restart.
type Software = Box<dyn Fn() -> Pin<Box<dyn Future<Output = turmoil::Result>>>>;

/// An action that only the simulation's driver can carry out.
pub(super) enum Order {
    Start(String, Software),
    Crash(String),
    Bounce(String),
    Latency(String, String, Duration),
    Loss(String, String, f64),
}

/// The simulated world, as seen by the script. Clones refer to the same world.
///
/// Hosts are identified by name. The link between two hosts is either normal,
/// [partitioned](World::partition) in one or both directions, or [held](World::hold). The latest
/// call applies. Both hosts must have been started.
#[derive(Clone)]
pub struct World(pub(super) Rc<Inner>);

pub(super) struct Inner {
    seed: u64,
    step: Duration,
    orders: RefCell<VecDeque<(Order, oneshot::Sender<()>)>>,
    hosts: RefCell<BTreeMap<String, Host>>,
    /// The node of the script.
    here: RefCell<Option<Node>>,
    /// Links with changed latency or packet loss.
    pub(super) bad: RefCell<BTreeSet<(String, String)>>,
    actions: RefCell<Vec<String>>,
    failures: RefCell<Vec<String>>,
}

#[derive(Default)]
struct Host {
    crashed: bool,
    node: Option<Node>,
}

/// Methods for the driver.
impl World {
    pub(super) fn new(seed: u64, step: Duration) -> World {
        World(Rc::new(Inner {
            seed,
            step,
            orders: RefCell::default(),
            hosts: RefCell::default(),
            here: RefCell::default(),
            bad: RefCell::default(),
            actions: RefCell::default(),
            failures: RefCell::default(),
        }))
    }

    pub(super) fn take_orders(&self) -> VecDeque<(Order, oneshot::Sender<()>)> {
        self.0.orders.take()
    }

    pub(super) fn failures(&self) -> Vec<String> {
        self.0.failures.borrow().clone()
    }

    pub(super) fn actions(&self) -> Vec<String> {
        self.0.actions.borrow().clone()
    }

    /// Releases the nodes, so that they end together with their hosts.
    pub(super) fn end(&self) {
        self.0.hosts.take();
        self.0.here.take();
        self.0.orders.take();
    }

    pub(super) async fn order(&self, order: Order) {
        let (sender, done) = oneshot::channel();
        self.0.orders.borrow_mut().push_back((order, sender));
        // The driver ends only together with the script.
        let _ = done.await;
    }
}

/// Hosts.
impl World {
    /// Returns a node that belongs to the script. It runs on its own host, which has no faults.
    ///
    /// # Panics
    /// If called from outside the script and the port of the node is already in use there.
    pub async fn here(&self) -> Node {
        let here = self.0.here.borrow().clone();
        if let Some(here) = here {
            return here;
        }
        let bound = Node::bind(&self.address(SCRIPT).to_string()).await;
        let node =
            bound.unwrap_or_else(|error| panic!("could not start the script's node: {error}"));
        self.0.here.replace(Some(node.clone()));
        node
    }

    /// Starts a host with a node on port 5050 and no other software. Returns the node.
    ///
    /// The script can use the node directly. Its actions still take place on its host.
    ///
    /// # Panics
    /// If there is already a host with this name.
    pub async fn start(&self, host: &str) -> Node {
        self.host(host, |_| pending());
        self.node(host).await
    }

    /// Starts a host that runs `software` with a node on port 5050, again after each
    /// [restart](World::bounce). The node keeps running after the software has returned.
    ///
    /// # Panics
    /// If there is already a host with this name.
    pub fn host<Fut>(&self, host: &str, software: impl Fn(Node) -> Fut + 'static)
    where
        Fut: Future<Output = ()> + 'static,
    {
        self.host_with(host, Node::builder(), software);
    }

    /// Like [`host`](World::host), with custom settings for the node.
    ///
    /// # Panics
    /// If there is already a host with this name.
    pub fn host_with<Fut>(
        &self,
        host: &str,
        builder: NodeBuilder,
        software: impl Fn(Node) -> Fut + 'static,
    ) where
        Fut: Future<Output = ()> + 'static,
    {
        let (world, name, software) = (self.clone(), host.to_owned(), Rc::new(software));
        self.machine(host, move || {
            let (world, name, software) = (world.clone(), name.clone(), software.clone());
            let builder = builder.clone();
            async move {
                let node = builder.bind(&world.address(&name).to_string()).await?;
                world.is_up(&name, &node);
                software(node).await;
                pending().await
            }
        });
    }

    /// Starts a host whose `software` creates its own nodes. It can [register](World::is_up) one of
    /// them for the script. The simulation fails if the software panics or returns an error.
    ///
    /// # Panics
    /// If there is already a host with this name.
    pub fn machine<Fut>(&self, host: &str, software: impl Fn() -> Fut + 'static)
    where
        Fut: Future<Output = turmoil::Result> + 'static,
    {
        let before = self.0.hosts.borrow_mut().insert(host.to_owned(), Host::default());
        assert!(before.is_none(), "there is already a host {host}");
        self.log(format_args!("start {host}"));
        let software: Software = Box::new(move || Box::pin(software()));
        let order = Order::Start(host.to_owned(), software);
        // Nobody waits for the host to start.
        let (sender, _) = oneshot::channel();
        self.0.orders.borrow_mut().push_back((order, sender));
    }

    /// Registers the node of a host.
    pub fn is_up(&self, host: &str, node: &Node) {
        if let Some(host) = self.0.hosts.borrow_mut().get_mut(host) {
            host.node = Some(node.clone());
        }
    }

    /// Returns the node of a host. Waits until it is running.
    ///
    /// After a crash, the old node no longer works. Call this method again to get the new one.
    ///
    /// # Panics
    /// If there is no such host.
    pub async fn node(&self, host: &str) -> Node {
        loop {
            if let Some(node) = self.node_if_up(host) {
                return node;
            }
            let known = self.0.hosts.borrow().contains_key(host);
            assert!(known, "there is no host {host}");
            tokio::time::sleep(self.0.step).await;
        }
    }

    /// Returns the node of a host if it is running.
    #[must_use]
    pub fn node_if_up(&self, host: &str) -> Option<Node> {
        self.0.hosts.borrow().get(host)?.node.clone()
    }

    /// Returns true if a host has crashed and was not restarted.
    #[must_use]
    pub fn is_crashed(&self, host: &str) -> bool {
        let hosts = self.0.hosts.borrow();
        hosts.get(host).is_some_and(|host| host.crashed)
    }

    /// Returns the names of all hosts, except that of the script.
    #[must_use]
    pub fn hosts(&self) -> Vec<String> {
        self.0.hosts.borrow().keys().cloned().collect()
    }

    /// Returns the address of the node on a host, which need not be running.
    #[must_use]
    pub fn address(&self, host: &str) -> SocketAddr {
        (turmoil::lookup(host), PORT).into()
    }

    /// Returns the address of the process `id` on a host, assuming that it accepts protocol `P`.
    ///
    /// # Panics
    /// If `id` is not a valid process id.
    #[must_use]
    pub fn pid<P>(&self, id: &str, host: &str) -> Pid<P> {
        let upid = Upid::new(id, self.address(host));
        Pid::assume(upid.unwrap_or_else(|error| panic!("{error}")))
    }

    /// Crashes a host. Everything on it ends immediately, without notifying anyone.
    ///
    /// # Panics
    /// If there is no such host.
    pub async fn crash(&self, host: &str) {
        if self.change(host, true) {
            self.log(format_args!("crash {host}"));
            self.order(Order::Crash(host.to_owned())).await;
        }
    }

    /// Restarts a crashed host at its old address. Everything that was in its memory is lost.
    ///
    /// # Panics
    /// If there is no such host.
    pub async fn bounce(&self, host: &str) {
        if self.change(host, false) {
            self.log(format_args!("bounce {host}"));
            self.order(Order::Bounce(host.to_owned())).await;
        }
    }

    /// Marks a host as crashed or running. Returns false if nothing has changed.
    fn change(&self, host: &str, crashed: bool) -> bool {
        let mut hosts = self.0.hosts.borrow_mut();
        let known = hosts.get_mut(host);
        let known = known.unwrap_or_else(|| panic!("there is no host {host}"));
        if known.crashed == crashed {
            return false;
        }
        *known = Host { crashed, node: None };
        true
    }
}

/// Time and reports.
impl World {
    /// Returns the seed of the simulation.
    #[must_use]
    pub fn seed(&self) -> u64 {
        self.0.seed
    }

    /// Returns the simulated time since the start.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        turmoil::sim_elapsed().unwrap_or_default()
    }

    /// Waits for this amount of simulated time.
    pub async fn sleep(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }

    /// Waits until `is_so` returns true.
    ///
    /// # Panics
    /// If that does not happen `within` this time.
    pub async fn eventually(&self, what: &str, within: Duration, is_so: impl Fn() -> bool) {
        let until = Instant::now() + within;
        while !is_so() {
            assert!(Instant::now() < until, "{what}: not within {within:?}");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Reports a violated condition and ends the simulation.
    pub fn fail(&self, what: impl Display) {
        self.0.failures.borrow_mut().push(what.to_string());
    }

    /// Adds an action to the log that is printed if the simulation fails. Network faults and
    /// crashes are logged automatically.
    pub fn log(&self, what: impl Display) {
        let at = self.elapsed().as_secs_f64();
        tracing::info!(%what, "simulated action");
        let line = format!("{at:>11.6} s  {what}");
        self.0.actions.borrow_mut().push(line);
    }

    /// Use [`log`](World::log).
    #[deprecated(note = "use `log`")]
    pub fn deed(&self, what: impl Display) {
        self.log(what);
    }
}
