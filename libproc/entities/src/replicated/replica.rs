//! A replica of the store that runs as a member of a cluster, at any address.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use libproc::{ClusterError, Member, Node, Pid};
use replog::{Log, LogOptions, NodeId, Place, Status, UNKNOWN_ADDRESS};
use small_code::SortedMap;
use state::LogStorage;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::node::background::run_in_background;
use crate::replicated::members;
use crate::replicated::served::{self, LOG, Serving};
use crate::routing::error::StoreError;

/// Time for a node that was just bound to become a member of its own cluster.
const JOINED: Duration = Duration::from_secs(5);
/// Timeout of a readiness check, and of handing over the leadership.
const ANSWER: Duration = Duration::from_secs(2);
/// Maximum number of log entries in progress. Each commit is an entry, so this limits how many share a flush.
const WINDOW: u64 = 1024;

/// Options of a [`Replica`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ReplicaOptions {
    /// Number of this replica, from 1 to `replicas`.
    pub instance: u32,
    /// Number of replicas, usually 3. Cannot change after the first start.
    pub replicas: u32,
    /// A number that is higher for each new process of this instance.
    pub task: u64,
    /// Where the replica keeps its files. Created if missing.
    pub directory: PathBuf,
    /// Size limit of the store in bytes. That of the leading replica applies.
    pub size: u64,
}

impl ReplicaOptions {
    /// Default of [`size`](ReplicaOptions::size): 256 MiB.
    pub const SIZE: u64 = 256 << 20;
    /// Minimum size: 64 KiB.
    pub const SIZE_MIN: u64 = 64 << 10;
    /// Maximum size: 4 GiB. Each replica has all variables in memory.
    pub const SIZE_MAX: u64 = 4 << 30;

    /// Returns the options for a store of the default size.
    #[must_use]
    pub fn new(
        instance: u32,
        replicas: u32,
        task: u64,
        directory: impl Into<PathBuf>,
    ) -> ReplicaOptions {
        ReplicaOptions {
            instance,
            replicas,
            task,
            directory: directory.into(),
            size: ReplicaOptions::SIZE,
        }
    }

    fn check(&self) -> Result<(), StoreError> {
        let (instance, replicas) = (self.instance, self.replicas);
        if !(1..=replicas).contains(&instance) {
            return Err(StoreError::InvalidInstance { instance, replicas });
        }
        if !(Self::SIZE_MIN..=Self::SIZE_MAX).contains(&self.size) {
            return Err(StoreError::InvalidSize(self.size));
        }
        Ok(())
    }
}

/// The reason why a replica is not ready.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NotReady {
    /// The replica has no data, and has not reached all others.
    #[error("the replica is empty, and waits for the other replicas")]
    Waiting,
    /// The replica has lost data, and copies it from the others.
    #[error(
        "the replica copies the store from the others, which needs a majority of them with data"
    )]
    Copying,
    /// The replica has not read the log to its end, or there is no leader.
    #[error("the replica is behind, or cannot reach a majority of the replicas")]
    Behind,
    /// The replica does not respond.
    #[error("the replica has stopped")]
    Stopped,
}

/// The reason why a replica no longer runs.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReplicaEnd {
    /// A process with a higher task runs the same instance.
    #[error("task {task} at {address} has replaced this replica")]
    Replaced {
        /// Task of that process.
        task: u64,
        /// Address of its node.
        address: SocketAddr,
    },
    /// The replica or its node was stopped, or has failed, for this reason.
    #[error("the replica {0}")]
    Stopped(String),
}

/// A replica of the store that other nodes find with [`Store::of_members`](crate::Store::of_members). Cheap to clone.
///
/// A replica can restart at another address. With an empty directory, it copies the store from the others. If all
/// replicas are empty, they start a new log, but serve no entities until the store is [created](crate::Store::create)
/// or [restored](crate::Store::restore): they cannot tell a first start from the loss of all disks.
///
/// ```
/// use entities::{Condition, Replica, ReplicaOptions, Store};
/// use libproc::prelude::*;
///
/// # let directory = tempfile::tempdir().unwrap();
/// # libproc::run_alone(async {
/// let node = Node::bind("127.0.0.1:0").await?;
/// node.cluster([])?;
/// let (instance, replicas, task) = (1, 1, 1);
/// let replica = Replica::start(&node, ReplicaOptions::new(instance, replicas, task, directory.path())).await?;
///
/// let store = Store::of_members(&node);                     // on any member
/// store.create().await.map_err(std::io::Error::other)?;     // once
/// assert!(matches!(store.condition().await, Condition::Serving(_)));
///
/// replica.stop().await;
/// node.shutdown().await;
/// # Ok(()) }).unwrap();
/// ```
#[derive(Clone)]
pub struct Replica {
    node: Node,
    log: Log,
    server: Pid<Serving>,
    storage: LogStorage,
    end: watch::Receiver<Option<ReplicaEnd>>,
}

impl Replica {
    /// Starts a replica on a node that is in a [cluster](Node::cluster), and adds two entries to the node's
    /// [`MemberInfo`](libproc::MemberInfo). Does not wait for other members.
    ///
    /// # Errors
    /// [`StoreError`] if the options are invalid, the files cannot be used, or the node is not in a cluster.
    pub async fn start(node: &Node, options: ReplicaOptions) -> Result<Replica, StoreError> {
        Replica::start_with(node, options, |_| {}).await
    }

    /// Like [`start`](Replica::start), with further options for the log.
    ///
    /// # Errors
    /// Like [`start`](Replica::start).
    pub async fn start_with(
        node: &Node,
        options: ReplicaOptions,
        log_options: impl FnOnce(&mut LogOptions),
    ) -> Result<Replica, StoreError> {
        options.check()?;
        let is_own = |member: &Member| member.address == node.address();
        let joined = timeout(JOINED, node.members_when(|members| members.iter().any(is_own)));
        let own = joined.await.unwrap_or_default().into_iter().find(is_own);
        let own = own.ok_or(ClusterError::NotInCluster)?;

        let ReplicaOptions { instance, task, .. } = options;
        let all = (1..=options.replicas).map(|instance| (id_of(instance), UNKNOWN_ADDRESS));
        let all = all.chain([(id_of(instance), node.address())]).collect();
        let mut chosen =
            LogOptions::new(LOG, id_of(instance), all, Place::Directory(options.directory));
        LOG.clone_into(&mut chosen.name);
        let protocol = &mut chosen.protocol;
        (protocol.window, protocol.ahead, protocol.keep) = (WINDOW, 4 * WINDOW, 16 * WINDOW);
        log_options(&mut chosen);
        let log = Log::open(node, chosen).await?;
        let (server, storage) = served::serve(node, log.clone(), Some(options.size))?;
        node.set_member_info(members::announce(own.info, instance, task))?;

        let (tell, end) = watch::channel(None);
        let replica = Replica { node: node.clone(), log, server, storage, end };
        let running = replica.clone();
        run_in_background(node, async move {
            let end = tokio::select! {
                biased; // the same order in each run of a simulation
                reason = running.node.exit_of(running.log.replica().upid()) => ReplicaEnd::Stopped(reason.to_string()),
                replaced = running.follow_members(instance, task) => replaced,
            };
            running.close().await;
            tell.send_replace(Some(end));
        });
        Ok(replica)
    }

    /// Passes the addresses of the other replicas to the log, until another process replaces this one.
    async fn follow_members(&self, instance: u32, task: u64) -> ReplicaEnd {
        let mut known = SortedMap::new();
        loop {
            let changed = self.node.members_when(|all| members::replicas(all) != known);
            let all = changed.await;
            known = members::replicas(&all);
            if let Some(latest) = known.get(&instance).filter(|latest| latest.task > task) {
                let (task, address) = (latest.task, latest.address);
                return ReplicaEnd::Replaced { task, address };
            }
            for (instance, replica) in &known {
                // An error means that the log has stopped, which the caller notices.
                drop(self.log.pin_address(id_of(*instance), replica.address).await);
            }
        }
    }

    /// Checks that this replica votes and has read the whole log, so that another one can be restarted. Returns within
    /// two seconds. A replica that is not ready needs the others, and a restart does not help it.
    ///
    /// # Errors
    /// [`NotReady`] with the reason.
    pub async fn readiness(&self) -> Result<(), NotReady> {
        let checked = async {
            match self.log.status().await.map_err(|_| NotReady::Stopped)?.status {
                Status::Empty | Status::Starting => Err(NotReady::Waiting),
                Status::Recovering | Status::Repairing => Err(NotReady::Copying),
                Status::Voting => self.storage.follow().await.map_err(|_| NotReady::Behind),
            }
        };
        timeout(ANSWER, checked).await.unwrap_or(Err(NotReady::Behind))
    }

    /// Waits until the replica no longer runs.
    pub async fn ended(&self) -> ReplicaEnd {
        let mut end = self.end.clone();
        let end = end.wait_for(Option::is_some).await.ok().and_then(|end| end.clone());
        end.unwrap_or_else(|| ReplicaEnd::Stopped("has ended with its node".to_owned()))
    }

    /// Stops the replica. A leader first hands over to another replica, so that the store pauses only briefly.
    pub async fn stop(self) {
        if let Ok(Err(error)) = timeout(ANSWER, self.hand_over()).await {
            tracing::debug!(%error, "cannot hand over the leadership of the store");
        }
        self.close().await;
    }

    async fn hand_over(&self) -> Result<(), replog::LogError> {
        let status = self.log.status().await?;
        let mut leadership = status.leadership;
        if leadership.leading.is_none() || status.members.len() == 1 {
            return Ok(());
        }
        self.log.resign().await?;
        while leadership.leader.is_none_or(|leader| leader == status.member.node) {
            leadership = self.log.leadership(Some(leadership)).await?;
        }
        Ok(())
    }

    async fn close(&self) {
        self.log.clone().close().await;
        self.node.terminate(self.server.upid());
    }
}

fn id_of(instance: u32) -> NodeId {
    NodeId(instance.into())
}
