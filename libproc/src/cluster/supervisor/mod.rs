//! Supervision: starts processes in order, monitors them, and restarts them when they end.
//!
//! A supervisor is an ordinary process, so supervisors can form trees. Its children run on the same
//! node or on others. They keep their ids, so their addresses remain valid after a restart.

mod adding;
mod instances;
mod process;
mod spec;
pub(crate) mod stopper;
mod tree;
#[cfg(test)]
mod tree_tests;

use std::time::Duration;

use rand10::rngs::StdRng;
use serde::{Deserialize, Serialize};
use small_code::SortedMap;

pub(crate) use instances::Orphans;
pub use spec::{Backoff, ChildSpec, Restart};

use crate::cluster;
use crate::cluster::spawn_on::SpawnOnError;
use crate::link::ExitReason;
use crate::pid::{Pid, Upid};
use crate::reply::Answer;
use adding::Recipe;
use process::SupervisedChild;
use tree::{Limit, Strategy, Tree};

/// Maximum number of children per supervisor.
pub const CHILDREN_MAX: usize = 4096;
/// Default limit: restarts within [`WITHIN`] that are still acceptable.
const RESTARTS: u32 = 10;
const WITHIN: Duration = Duration::from_secs(60);

crate::protocol! {
    /// Messages to a [`Supervisor`].
    pub protocol Supervising {
        /// Returns the children in start order.
        message Children {} -> Vec<ChildStatus>;
        /// Returns the children as soon as all of them are running, except those that have ended
        /// permanently. Fails if the supervisor ends first.
        message AwaitChildren {} -> Vec<ChildStatus>;
        /// Stops a child until it is started with [`StartChild`]. Returns false if there is no such
        /// child. The child may still be stopping when the answer arrives.
        message StopChild { id: String } -> bool;
        /// Starts a child that was stopped with [`StopChild`] or has ended permanently. Returns
        /// false if there is no such child.
        message StartChild { id: String } -> bool;
        /// Adds and starts a child of a kind that the supervisor [accepts](Supervisor::adds).
        /// Returns its address, or why it could not be started. In that case it is not added.
        message AddChild {
            kind: String,
            id: String,
            #[serde(with = "serde_bytes")]
            args: Vec<u8>,
        } -> Result<Upid, SpawnOnError>;
        /// Stops all children in reverse order, then the supervisor. Answered after that.
        message Shutdown {} -> ();
    }
}

/// State of a child, as reported by its supervisor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChildStatus {
    /// Process id.
    pub id: String,
    /// Address of the process. `None` while it is not running.
    pub upid: Option<Upid>,
    /// Current state.
    pub state: ChildState,
    /// Number of restarts.
    pub restarts: u64,
    /// Reason of the last exit.
    pub last_exit: Option<ExitReason>,
    /// Why the last attempt to start it failed.
    pub last_error: Option<String>,
}

impl ChildStatus {
    /// Returns the address of the process, assuming that its protocol is `P`. `None` while it is not running.
    #[must_use]
    pub fn pid<P>(&self) -> Option<Pid<P>> {
        self.upid.clone().map(Pid::assume)
    }
}

/// Lifecycle state of a child.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChildState {
    /// Will be started after a delay, or after the children before it.
    Waiting,
    /// Is being started.
    Starting,
    /// Is running.
    Running,
    /// Was asked to stop.
    Stopping,
    /// Has ended and will not be restarted automatically.
    Stopped,
}

/// A process that starts other processes and restarts them when they end.
///
/// Children start in the order in which they were added, each after the previous one has started,
/// and stop in reverse order. A child that panics, [fails](crate::Context::fail) or is lost with
/// its node is restarted after an increasing [delay](Backoff). If there are too many restarts
/// within a period, the supervisor stops its children and exits with
/// [`Failed`](ExitReason::Failed), which its own links receive.
///
/// A child on another node stops itself when that node loses contact with the supervisor's node. If
/// its placement allows another node, a replacement is started after twice the [silence
/// limit](crate::NodeBuilder::silence) of this node. By then the lost child has stopped, provided
/// that its node has the same limit and none of its handlers blocks. A supervisor that is restarted on
/// the same node waits in the same way. An unreachable node does not count as a restart.
///
/// When stopped by [`stop`](actix::ActorContext::stop) or [`Shutdown`], a supervisor first stops
/// its children, each within its grace period. When terminated, it stops all of them immediately.
///
/// ```
/// use libproc::prelude::*;
/// use libproc::{AwaitChildren, ChildSpec, Restart, Supervisor};
/// # protocol! { /// Works, or does not.
/// # pub protocol Working { message Fail {}; } }
/// # #[derive(Default)] struct Worker;
/// # impl Actor for Worker { type Context = Context<Self>; }
/// # impl Process for Worker { type Protocol = Working; }
/// # impl Handler<Fail> for Worker {
/// #     type Result = ();
/// #     fn handle(&mut self, _: Fail, ctx: &mut Context<Self>) { ctx.fail("as told") }
/// # }
/// # fn main() -> std::io::Result<()> { libproc::run_alone(async {
/// let node = Node::bind("127.0.0.1:0").await?;
/// let supervisor = Supervisor::rest_for_one()
///     .child(ChildSpec::local("store", Worker::default))
///     .child(ChildSpec::local("worker", Worker::default).restart(Restart::Transient));
/// let supervisor = node.spawn("supervisor", supervisor);
/// // They are started in order; a failure of `store` takes `worker` along.
/// let children = node.ask(&supervisor, AwaitChildren {}).await?;
/// let store = children[0].pid::<Working>().expect("the child is running");
/// node.tell(&store, Fail {});
/// # node.ask(&supervisor, libproc::Shutdown {}).await.expect("the supervisor stops");
/// # node.shutdown().await;
/// # Ok(()) }) }
/// ```
pub struct Supervisor {
    tree: Tree,
    /// By their number in the tree.
    children: SortedMap<usize, SupervisedChild>,
    /// Creates children that are added at run time, by kind.
    recipes: SortedMap<String, Recipe>,
    waiting: Vec<Answer<()>>,
    /// Pending answers to [`AwaitChildren`].
    awaiting_children: Vec<Answer<Vec<ChildStatus>>>,
    chance: StdRng,
}

impl Supervisor {
    fn new(strategy: Strategy) -> Supervisor {
        let limit = Limit { restarts: RESTARTS, within: WITHIN };
        Supervisor {
            tree: Tree::new(strategy, limit),
            children: SortedMap::new(),
            recipes: SortedMap::new(),
            waiting: Vec::new(),
            awaiting_children: Vec::new(),
            chance: cluster::rng(),
        }
    }

    /// Restarts only the child that has ended.
    #[must_use]
    pub fn one_for_one() -> Supervisor {
        Supervisor::new(Strategy::One)
    }

    /// Restarts all children when one has ended.
    #[must_use]
    pub fn one_for_all() -> Supervisor {
        Supervisor::new(Strategy::All)
    }

    /// Restarts the child that has ended and those that were added after it.
    #[must_use]
    pub fn rest_for_one() -> Supervisor {
        Supervisor::new(Strategy::Rest)
    }

    /// Maximum number of restarts `within` a period (default: 10 per minute). Beyond it, the
    /// supervisor gives up. Children that ran together on another node, and are lost or stopped, count as one restart.
    ///
    /// Each child that is lost with its node counts, so set the limit above the number of children on one node.
    /// Children that are restarted together with another one do not count. With the default backoff, a single failing
    /// child may stay below the default limit for ever.
    #[must_use]
    pub fn limit(mut self, restarts: u32, within: Duration) -> Supervisor {
        self.tree.set_limit(Limit { restarts, within });
        self
    }

    /// Adds a child, which starts after those added before.
    ///
    /// # Panics
    /// If there is already a child with this id, or the number of children exceeds
    /// [`CHILDREN_MAX`].
    #[must_use]
    pub fn child(mut self, spec: ChildSpec) -> Supervisor {
        assert!(
            self.children.len() < CHILDREN_MAX,
            "a supervisor can have at most {CHILDREN_MAX} children"
        );
        assert!(
            self.children.values().all(|child| child.spec.id != spec.id),
            "there are two children with the id `{}`",
            spec.id
        );
        let number = self.tree.add(spec.restart, spec.backoff);
        self.children.insert(number, SupervisedChild::new(spec));
        self
    }
}
