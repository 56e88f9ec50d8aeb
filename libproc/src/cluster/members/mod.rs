//! Cluster membership, maintained by a gossip protocol.
//!
//! A node joins through any seed and then learns about all members. Each member regularly probes
//! another one, asks others to probe it if there is no answer, and spreads the result (SWIM with
//! suspicion). An unreachable member is [lost](MemberEvent::Lost) after five to ten periods. When
//! it is reachable again, the nodes reconnect through the seeds or by retrying lost members.
//!
//! Membership is eventually consistent: two nodes may temporarily see different members. Use a
//! replicated log for decisions that need agreement.

mod codec;
#[cfg(test)]
mod codec_tests;
mod identity;
mod info;
mod process;
pub(crate) mod view;

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use actix::Handler;

pub use info::{ENTRIES_MAX, INFO_MAX, MemberInfo, WORD_MAX};
pub use view::{Member, MemberEvent};

pub(crate) use codec::MEMBERS_MAX;
pub(crate) use process::MEMBERS;

use crate::cluster::groups::{GROUPS, GroupsProcess};
use crate::cluster::supervisor::{ChildSpec, Shutdown, Supervising, Supervisor};
use crate::context::Context;
use crate::local::Local;
use crate::node::{Node, SpawnError};
use crate::pid::{Pid, Upid};
use crate::process::Process;
use crate::task::boxed;
use process::MembersProcess;

/// Id of the supervisor of `members` and `groups`. These three ids must not be used by the program.
pub(crate) const CLUSTER: &str = "cluster";
/// Maximum number of seeds.
pub const SEEDS_MAX: usize = 64;
/// Maximum number of local processes subscribed to the members, and to each group.
pub const SUBSCRIBERS_MAX: usize = 4096;
/// Default interval between two probes of a member.
const PERIOD: Duration = Duration::from_secs(1);
/// Minimum probe interval.
const PERIOD_MIN: Duration = Duration::from_millis(50);

/// Why a node could not join a cluster, or a process could not subscribe to its members.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClusterError {
    /// The node is already in a cluster.
    InCluster,
    /// The program uses a process id that is reserved on nodes in a cluster: `cluster`, `members`
    /// or `groups`.
    IdTaken(&'static str),
    /// The node is not in a cluster.
    NotInCluster,
    /// The name, the role or an entry exceeds a limit or contains control characters.
    InvalidInfo,
    /// There are more than [`SEEDS_MAX`] seeds.
    TooManySeeds,
    /// There are more than [`SUBSCRIBERS_MAX`] subscribers.
    TooManySubscribers,
    /// The node is shutting down, or has shut down.
    Draining,
}

impl fmt::Display for ClusterError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ClusterError::InCluster => f.write_str("the node is already in a cluster"),
            ClusterError::IdTaken(id) => write!(
                f,
                "the process id `{id}` is reserved on nodes in a cluster: use another id for that \
                process"
            ),
            ClusterError::NotInCluster => f.write_str("the node is not in a cluster"),
            ClusterError::InvalidInfo => {
                f.write_str("the member information of this node exceeds a limit")
            }
            ClusterError::TooManySeeds => write!(f, "at most {SEEDS_MAX} seeds are allowed"),
            ClusterError::TooManySubscribers => {
                write!(f, "at most {SUBSCRIBERS_MAX} processes can subscribe to changes")
            }
            ClusterError::Draining => f.write_str("the node is shutting down"),
        }
    }
}

impl std::error::Error for ClusterError {}

/// Options for joining a cluster, for [`Node::cluster_with`].
#[derive(Debug, Clone)]
pub struct ClusterOptions {
    seeds: Vec<SocketAddr>,
    names: Vec<String>,
    info: MemberInfo,
    period: Duration,
}

impl Default for ClusterOptions {
    fn default() -> ClusterOptions {
        ClusterOptions {
            seeds: Vec::new(),
            names: Vec::new(),
            info: MemberInfo::new(),
            period: PERIOD,
        }
    }
}

impl ClusterOptions {
    /// Creates the default options: no seeds, no information about the node, a period of one
    /// second.
    #[must_use]
    pub fn new() -> ClusterOptions {
        ClusterOptions::default()
    }

    /// Sets the nodes through which to join, by any address at which they are reachable. May
    /// include this node. At most [`SEEDS_MAX`].
    #[must_use]
    pub fn seeds(mut self, seeds: impl IntoIterator<Item = SocketAddr>) -> ClusterOptions {
        self.seeds = seeds.into_iter().take(SEEDS_MAX + 1).collect();
        self
    }

    /// Sets seeds as `host:port`. A service name such as `kv.default.svc:5050` may stand for
    /// several nodes. Names are resolved again while no other member is known. At most
    /// [`SEEDS_MAX`].
    #[must_use]
    pub fn seeds_at<T: Into<String>>(
        mut self,
        names: impl IntoIterator<Item = T>,
    ) -> ClusterOptions {
        let names = names.into_iter().map(Into::into);
        self.names = names.take(SEEDS_MAX + 1).collect();
        self
    }

    /// Sets the information about this node.
    #[must_use]
    pub fn info(mut self, info: MemberInfo) -> ClusterOptions {
        self.info = info;
        self
    }

    /// Sets the probe interval (default: 1 s, minimum: 50 ms). Must be the same on all nodes. An
    /// unreachable member is lost after five to ten intervals.
    #[must_use]
    pub fn period(mut self, period: Duration) -> ClusterOptions {
        self.period = period.max(PERIOD_MIN);
        self
    }
}

/// # Clusters
/// Join a cluster, and list its members.
impl Node {
    /// Joins a cluster through any of `seeds`. They are tried until one answers, and again whenever
    /// this node is alone. Without seeds, the node waits for others to join through it.
    ///
    /// Each member regularly probes another one, asks others to probe it if there is no answer, and
    /// spreads the result (SWIM with suspicion). An unreachable member is lost after five to ten
    /// seconds, and rejoins when it is reachable again. Membership is eventually consistent; use a
    /// replicated log for decisions that need agreement.
    ///
    /// ```
    /// use libproc::prelude::*;
    /// # fn main() -> std::io::Result<()> { libproc::run_alone(async {
    /// let first = Node::bind("127.0.0.1:0").await?;
    /// first.cluster([])?;
    /// let second = Node::builder()
    ///     .seeds([first.address()])
    ///     .member(libproc::MemberInfo::new().role("worker"))
    ///     .bind("127.0.0.1:0")
    ///     .await?;
    /// let members = first.members_when(|members| members.len() == 2).await;
    /// assert!(members.iter().any(|member| member.info.get_role() == "worker"));
    /// second.shutdown().await; // it leaves, and says so
    /// first.members_when(|members| members.len() == 1).await;
    /// first.shutdown().await;
    /// # Ok(()) }) }
    /// ```
    ///
    /// # Errors
    /// [`ClusterError`] if the node is already in a cluster, or there are too many seeds.
    pub fn cluster(&self, seeds: impl IntoIterator<Item = SocketAddr>) -> Result<(), ClusterError> {
        self.cluster_with(ClusterOptions::new().seeds(seeds))
    }

    /// Like [`cluster`](Node::cluster), with all options.
    ///
    /// # Errors
    /// [`ClusterError`] if the node is already in a cluster or is shutting down, or an option exceeds
    /// a limit.
    pub fn cluster_with(&self, options: ClusterOptions) -> Result<(), ClusterError> {
        if options.seeds.len().max(options.names.len()) > SEEDS_MAX {
            return Err(ClusterError::TooManySeeds);
        }
        if !options.info.is_valid() {
            return Err(ClusterError::InvalidInfo);
        }
        let supervisor = self.named(CLUSTER);
        let taken = match supervisor.map(|at| self.speaks::<Supervising>(at)) {
            Some(true) => return Err(ClusterError::InCluster),
            Some(false) => Some(CLUSTER),
            None => [MEMBERS, GROUPS].into_iter().find(|id| self.named(id).is_some()),
        };
        if let Some(id) = taken {
            return Err(ClusterError::IdTaken(id));
        }
        let node = self.clone();
        let members = move || MembersProcess::new(&node, options.clone());
        let supervisor = Supervisor::one_for_all()
            .child(ChildSpec::local(MEMBERS, members))
            .child(ChildSpec::local(GROUPS, GroupsProcess::new));
        match self.try_spawn(CLUSTER, supervisor) {
            Ok(_) => Ok(()),
            Err(SpawnError::Draining) => Err(ClusterError::Draining),
            // Another thread has just done the same.
            Err(_) => Err(ClusterError::InCluster),
        }
    }

    /// Leaves the cluster. The other members are notified and remove this node's processes from
    /// their groups. [`shutdown`](Node::shutdown) does this automatically.
    pub fn leave_cluster(&self) -> impl Future<Output = ()> + Send {
        boxed(self.leave_all())
    }

    async fn leave_all(&self) {
        let cluster = Upid::elsewhere(CLUSTER, self.address());
        // Fails if the node is not in a cluster.
        let _ = self.ask(&Pid::<Supervising>::assume(cluster.clone()), Shutdown {}).await;
        self.exit_of(&cluster).await;
        self.cluster_state().lock().own_info = None;
    }

    /// Returns the cluster members as known to this node, including itself, sorted by address.
    /// Empty if the node is not in a cluster.
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        self.cluster_state().lock().view.members().cloned().collect()
    }

    /// Waits until `wanted` returns true for the members, and returns them.
    pub async fn members_when(&self, wanted: impl Fn(&[Member]) -> bool) -> Vec<Member> {
        let mut changes = self.cluster_state().changes();
        loop {
            changes.mark_unchanged();
            let members = self.members();
            // `changed` cannot fail, because the node owns the sender.
            if wanted(&members) || changes.changed().await.is_err() {
                return members;
            }
        }
    }

    /// Makes one attempt to reach each of these nodes that is not a member. Their clusters then merge with that of this
    /// node. For programs that learn of other nodes while they run, for example from a database.
    ///
    /// # Errors
    /// [`ClusterError`] if the node is not in a cluster.
    pub fn meet(&self, nodes: Vec<SocketAddr>) -> Result<(), ClusterError> {
        let at = self.named(MEMBERS).ok_or(ClusterError::NotInCluster)?;
        Local::<MembersProcess>::of(self.clone(), at).run(|members, ctx| members.meet(nodes, ctx));
        Ok(())
    }

    /// Publishes new information about this node.
    ///
    /// # Errors
    /// [`ClusterError`] if the node is not in a cluster, or `info` exceeds a limit.
    pub fn set_member_info(&self, info: MemberInfo) -> Result<(), ClusterError> {
        if !info.is_valid() {
            return Err(ClusterError::InvalidInfo);
        }
        let at = self.named(MEMBERS).ok_or(ClusterError::NotInCluster)?;
        Local::<MembersProcess>::of(self.clone(), at)
            .run(|members, ctx| members.publish(info, ctx));
        Ok(())
    }
}

impl<A: Process + Handler<MemberEvent>> Context<A> {
    /// Subscribes this process to cluster members until it exits. It first receives a
    /// [`MemberEvent::Joined`] for each current member, including this node.
    ///
    /// # Errors
    /// [`ClusterError::TooManySubscribers`].
    pub fn watch_members(&mut self) -> Result<(), ClusterError> {
        let (at, local) = (self.own_handle(), self.local());
        let mut state = self.node().cluster_state().lock();
        if !state.view.knows(at) && state.view.subscriber_count() >= SUBSCRIBERS_MAX {
            return Err(ClusterError::TooManySubscribers);
        }
        if state.keep(self.node(), at) {
            let notify = move |event| local.tell(event);
            state.view.subscribe(at, Box::new(notify));
        }
        Ok(())
    }

    /// Ends a subscription made with [`watch_members`](Context::watch_members).
    pub fn unwatch_members(&mut self) {
        let at = self.own_handle();
        let mut state = self.node().cluster_state().lock();
        state.view.unsubscribe(at);
        state.release(self.node(), at);
    }
}
