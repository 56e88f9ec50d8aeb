//! The process `system` of every node. Starts processes for other nodes and answers look-ups.
//!
//! Started on first use. If the program has its own process with this id, a second id is used that
//! programs cannot take.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::Duration;

use actix::{Actor, Handler};

use crate::ask::AskError;
use crate::cluster::remote_spawn_link::{Ended, Tying};
use crate::cluster::spawn_on::SpawnOnError;
use crate::cluster::supervisor::stopper::Stopper;
use crate::context::Context;
use crate::envelope;
use crate::link::{ExitReason, Exited, Watcher};
use crate::node::Node;
use crate::pid::{Pid, Upid};
use crate::process::Process;
use crate::protocol::{Accepts, Wire};
use crate::table::Handle;

/// Id of the process, and its alternative if the program uses the first one.
pub(crate) const SYSTEM: &str = "system";
const HIDDEN: &str = "~system";

/// Delay before a spawn link with a full mailbox is notified again.
const TELL_AGAIN: Duration = Duration::from_millis(100);

crate::protocol! {
    /// Messages to the process `system` of a node.
    pub(crate) protocol Systemic {
        /// Spawns a process of this kind and id, and notifies `tie` when it exits. If `bound`, the
        /// process is stopped when `tie` exits.
        message Spawn {
            kind: String,
            id: String,
            #[serde(with = "serde_bytes")]
            args: Vec<u8>,
            #[serde(default)]
            tie: Option<Pid<Tying>>,
            #[serde(default)]
            bound: bool,
        } -> Result<Upid, SpawnOnError>;
        /// Asks the process that was spawned for the sender to stop, or stops it immediately.
        message Stop { at_once: bool };
        /// Returns the names of the messages that the process `id` accepts, or `None` if there is
        /// no such process.
        message Find { id: String } -> Option<Vec<String>>;
        /// Returns the number of processes on the node. `None` if it does not offer the kind or is
        /// shutting down.
        message Load { kind: String } -> Option<u64>;
    }
}

/// Returns the address of the `system` process of a node.
pub(crate) fn at(address: SocketAddr) -> Pid<Systemic> {
    Pid::assume(Upid::elsewhere(SYSTEM, address))
}

/// Returns its address on nodes where the program uses the id `system` itself.
pub(crate) fn hidden_at(address: SocketAddr) -> Pid<Systemic> {
    Pid::assume(Upid::elsewhere(HIDDEN, address))
}

/// Returns true if the answer shows that the program has its own process named `system`.
pub(crate) fn is_another<T>(answer: &Result<T, AskError>) -> bool {
    matches!(answer, Err(AskError::NotAccepted | AskError::Undecodable))
}

impl Node {
    /// Sends an ask to the `system` process of the node at `address`.
    pub(crate) fn ask_system<M: Wire + Clone>(
        &self,
        address: SocketAddr,
        message: M,
    ) -> impl Future<Output = Result<M::Result, AskError>> + Send + 'static + use<M>
    where
        Systemic: Accepts<M>,
    {
        let (node, again) = (self.clone(), message.clone());
        let asked = self.ask(&at(address), message);
        async move {
            match asked.await {
                answer if is_another(&answer) => node.ask(&hidden_at(address), again).await,
                answer => answer,
            }
        }
    }
}

/// Returns the process `id` if it is one that is started on first use.
pub(crate) fn start_on_demand(node: &Node, id: &str) -> Option<Handle> {
    if node.is_over() || ![SYSTEM, HIDDEN].contains(&id) {
        return None;
    }
    if id == HIDDEN {
        let mut hidden = node.cluster_state().system();
        let living = hidden.as_ref().and_then(|upid| node.locate(upid));
        return living.or_else(|| {
            let pid = node.spawn_anonymous(System::default());
            hidden.insert(pid.upid().clone()).handle()
        });
    }
    match node.try_spawn(SYSTEM, System::default()) {
        Ok(pid) => pid.upid().handle(),
        // Another thread has just started it.
        Err(_) => node.named(SYSTEM),
    }
}

/// Spawns processes and answers look-ups for other nodes.
#[derive(Default)]
struct System {
    /// Spawned processes by the spawn link to notify of their exit.
    tied: HashMap<Upid, Tied>,
    /// Spawn links by process.
    ties: HashMap<Upid, Pid<Tying>>,
}

struct Tied {
    child: Upid,
    at: Handle,
    stopper: Stopper,
    bound: bool,
}

impl Actor for System {
    type Context = Context<Self>;
}

impl Process for System {
    type Protocol = Systemic;
}

impl Handler<Spawn> for System {
    type Result = Result<Upid, SpawnOnError>;
    fn handle(&mut self, message: Spawn, ctx: &mut Context<Self>) -> Self::Result {
        let Spawn { kind, id, args, tie, bound } = message;
        if ctx.node().cluster_state().refuses_spawns() {
            return Err(SpawnOnError::Draining);
        }
        // The sender must be the spawn link itself, and a link has only one process.
        let tie = tie
            .filter(|tie| ctx.sender() == Some(tie.upid()) && !self.tied.contains_key(tie.upid()));
        let factory = ctx.node().kinds().lock().get(kind.as_str()).copied();
        let factory = factory.ok_or(SpawnOnError::UnknownKind(kind))?;
        let Some(tie) = tie else {
            return Ok(factory(ctx.node(), &id, &args, None)?.0);
        };
        let before = Upid::elsewhere(&id, ctx.node().address());
        if ctx.expects(&before) {
            // The exit of the previous process has not been delivered yet.
            return Err(SpawnOnError::IdTaken(id));
        }
        let watcher = Some(Watcher::Process(ctx.own_handle()));
        let (child, stopper) = factory(ctx.node(), &id, &args, watcher)?;
        ctx.adopt(&child);
        ctx.link(tie.upid());
        let tied = Tied {
            child: child.clone(),
            at: child.handle().expect("the address of a new process has a handle"),
            stopper,
            bound,
        };
        self.tied.insert(tie.upid().clone(), tied);
        self.ties.insert(child.clone(), tie);
        Ok(child)
    }
}

impl Handler<Stop> for System {
    type Result = ();
    fn handle(&mut self, Stop { at_once }: Stop, ctx: &mut Context<Self>) {
        let Some(tied) = ctx.sender().and_then(|tie| self.tied.get(tie)) else {
            return; // it has exited in the meantime
        };
        if at_once {
            let stop = envelope::System::Stop(Box::new(ExitReason::Stopped));
            ctx.node().send_system(tied.at, stop);
        } else {
            (tied.stopper)(ctx.node(), tied.at);
        }
    }
}

impl Handler<Exited> for System {
    type Result = ();
    fn handle(&mut self, Exited { upid, reason }: Exited, ctx: &mut Context<Self>) {
        if let Some(tied) = self.tied.remove(&upid) {
            // The spawn link has exited: nobody needs to be notified.
            if tied.bound {
                let stop = envelope::System::Stop(Box::new(ExitReason::Stopped));
                ctx.node().send_system(tied.at, stop);
            }
            self.ties.remove(&tied.child);
            return;
        }
        let Some(tie) = self.ties.remove(&upid) else {
            return;
        };
        self.tied.remove(tie.upid());
        ctx.unlink(tie.upid());
        tell(tie, reason, ctx);
    }
}

/// Notifies a spawn link that its process has exited. Repeats this until it is delivered.
fn tell(tie: Pid<Tying>, reason: ExitReason, ctx: &mut Context<System>) {
    let ended = Ended { reason: reason.clone() };
    let told = ctx.ask(&tie, ended);
    ctx.defer(told, move |_, told, ctx| {
        // Any other error means that the link has exited, or that it knows that this node was lost.
        // The link ignores a repeat.
        if matches!(told, Err(AskError::Busy | AskError::Overloaded)) {
            ctx.after(TELL_AGAIN, |_, ctx| tell(tie, reason, ctx));
        }
    });
}

impl Handler<Find> for System {
    type Result = Option<Vec<String>>;
    fn handle(&mut self, Find { id }: Find, ctx: &mut Context<Self>) -> Self::Result {
        ctx.node().message_names(&id)
    }
}

impl Handler<Load> for System {
    type Result = Option<u64>;
    fn handle(&mut self, Load { kind }: Load, ctx: &mut Context<Self>) -> Self::Result {
        let node = ctx.node();
        let takes = !node.cluster_state().refuses_spawns()
            && node.kinds().lock().contains_key(kind.as_str());
        takes.then(|| node.process_count())
    }
}
