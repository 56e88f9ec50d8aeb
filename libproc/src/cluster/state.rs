//! A node's view of its cluster: members, groups, and the local processes subscribed to their
//! changes.
//!
//! A single lock protects all of it, so that notifications match the state. It is taken before the
//! lock of a mailbox, never while one is held.

use std::collections::HashSet;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use parking_lot::{Mutex, MutexGuard};
use small_code::SortedMap;
use tokio::sync::watch;

use crate::bind::NodeBuilder;
use crate::cluster::groups::{GROUPS, Groups};
use crate::cluster::members::view::View;
use crate::cluster::members::{CLUSTER, ClusterOptions, MEMBERS, MemberInfo};
use crate::cluster::spawn_on::Factory;
use crate::cluster::supervisor::Orphans;
use crate::cluster::system;
use crate::extension::Extension;
use crate::link::Watcher;
use crate::node::Node;
use crate::pid::Upid;
use crate::table::Handle;

/// The cluster-related state of a node.
pub(crate) struct Cluster {
    refuses_spawns: AtomicBool,
    /// Creates processes of the kinds that other nodes may spawn here.
    kinds: Mutex<SortedMap<&'static str, Factory>>,
    state: Mutex<ClusterState>,
    /// Incremented with each change of the members.
    changes: watch::Sender<u64>,
    /// Replaces the process `system` if the program has a process with that id.
    system: Mutex<Option<Upid>>,
    pub(super) orphans: Orphans,
}

#[derive(Default)]
pub(crate) struct ClusterState {
    pub(crate) view: View,
    pub(crate) groups: Groups,
    /// The latest information about this node for other members.
    pub(crate) own_info: Option<MemberInfo>,
    /// Member on which the last process was placed by round robin.
    pub(crate) placed: Option<SocketAddr>,
    /// Local processes that are in groups or subscribed to changes. Their exit is watched, to
    /// remove the entries.
    kept: HashSet<Handle>,
}

impl Default for Cluster {
    fn default() -> Cluster {
        Cluster {
            refuses_spawns: AtomicBool::new(false),
            kinds: Mutex::default(),
            state: Mutex::default(),
            changes: watch::Sender::new(0),
            system: Mutex::default(),
            orphans: Orphans::default(),
        }
    }
}

impl Cluster {
    pub(crate) fn lock(&self) -> MutexGuard<'_, ClusterState> {
        self.state.lock()
    }

    pub(crate) fn system(&self) -> MutexGuard<'_, Option<Upid>> {
        self.system.lock()
    }

    pub(crate) fn refuse_spawns(&self) {
        self.refuses_spawns.store(true, Relaxed);
    }

    pub(crate) fn refuses_spawns(&self) -> bool {
        self.refuses_spawns.load(Relaxed)
    }

    pub(crate) fn changed(&self) {
        self.changes.send_modify(|count| *count += 1);
    }

    pub(crate) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }
}

impl ClusterState {
    /// Removes the entries of the process at `at` when it exits. Returns false if it already has.
    pub(crate) fn keep(&mut self, node: &Node, at: Handle) -> bool {
        if self.kept.contains(&at) {
            return true;
        }
        let lives = node.watch_living(at, Watcher::Extension(at)).is_ok();
        if lives {
            self.kept.insert(at);
        }
        lives
    }

    /// Stops watching a process without entries.
    pub(crate) fn release(&mut self, node: &Node, at: Handle) {
        if !self.groups.knows(at) && !self.view.knows(at) && self.kept.remove(&at) {
            node.unwatch(at, |watcher| matches!(watcher, Watcher::Extension(_)));
        }
    }
}

impl Extension for Cluster {
    /// How to join a cluster. `None`: not when the node is started.
    type Options = Option<ClusterOptions>;

    const RESERVED_IDS: &'static [&'static str] = &[CLUSTER, MEMBERS, GROUPS];

    fn bound(node: &Node, options: Option<ClusterOptions>) -> io::Result<()> {
        match options {
            Some(options) => Ok(node.cluster_with(options)?),
            None => Ok(()),
        }
    }

    fn start_on_demand(node: &Node, id: &str) -> Option<Handle> {
        system::start_on_demand(node, id)
    }

    /// Removes the entries of the process.
    fn exited(node: &Node, at: Handle) {
        let mut state = node.cluster_state().lock();
        state.kept.remove(&at);
        state.view.unsubscribe(at);
        state.groups.forget(at, node.address());
    }

    fn ending(&self) {
        self.refuse_spawns();
    }
}

impl Node {
    pub(crate) fn cluster_state(&self) -> &Cluster {
        self.extension()
    }

    pub(crate) fn kinds(&self) -> &Mutex<SortedMap<&'static str, Factory>> {
        &self.cluster_state().kinds
    }
}

impl NodeBuilder {
    /// Addresses of nodes through which this node joins its cluster. See [`Node::cluster`].
    #[must_use]
    pub fn seeds(mut self, seeds: impl IntoIterator<Item = SocketAddr>) -> NodeBuilder {
        self.extension = Some(self.extension.unwrap_or_default().seeds(seeds));
        self
    }

    /// Seeds given as `host:port`. The names are resolved again while no other member is known, see
    /// [`ClusterOptions::seeds_at`].
    #[must_use]
    pub fn seeds_at<T: Into<String>>(mut self, names: impl IntoIterator<Item = T>) -> NodeBuilder {
        self.extension = Some(self.extension.unwrap_or_default().seeds_at(names));
        self
    }

    /// Information about this node for the other members.
    #[must_use]
    pub fn member(mut self, info: MemberInfo) -> NodeBuilder {
        self.extension = Some(self.extension.unwrap_or_default().info(info));
        self
    }

    /// Sets all options for joining a cluster.
    #[must_use]
    pub fn cluster(mut self, options: ClusterOptions) -> NodeBuilder {
        self.extension = Some(options);
        self
    }
}
