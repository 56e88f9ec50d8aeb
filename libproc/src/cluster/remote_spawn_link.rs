//! Links a process to one that it has spawned on another node, from the first turn of the new
//! process.
//!
//! An ordinary link, created after the spawn, could miss the exit reason, or refer to a successor
//! with the same id. Therefore the remote node watches the process from its start and reports to
//! this process, which in turn watches the remote node.

use std::net::SocketAddr;
use std::time::Duration;

use actix::{Actor, ActorContext, Handler};
use tokio::sync::oneshot::{self, error::TryRecvError};

use crate::ask::AskError;
use crate::cluster::spawn_on::SpawnOnError;
use crate::cluster::system::{self, SYSTEM, Spawn, Stop, Systemic};
use crate::context::Context;
use crate::envelope::System;
use crate::link::{ExitReason, Exited, Watcher};
use crate::local::Local;
use crate::node::Node;
use crate::pid::{Pid, Upid};
use crate::process::Process;
use crate::table::Handle;

crate::protocol! {
    /// Messages to the link of a spawned process.
    pub(crate) protocol Tying {
        /// The spawned process has exited.
        message Ended { reason: ExitReason } -> ();
    }
}

type Report = Box<dyn FnOnce(Result<Upid, SpawnOnError>) + Send>;

/// The process that requested the spawn.
pub(crate) struct Owner {
    pub(crate) at: Handle,
    pub(crate) upid: Upid,
    /// Reports the result of the spawn. Taken after use.
    pub(crate) report: Option<Report>,
    /// Closed when the owner expects the exit of the process. `None`: it does once it has the report.
    pub(crate) accepted: Option<oneshot::Receiver<()>>,
}

impl Owner {
    /// Reports that there is no node for the process.
    pub(crate) fn fail(self, error: SpawnOnError) {
        if let Some(report) = self.report {
            report(Err(error));
        }
    }
}

/// Represents the link to one spawned process.
pub(crate) struct RemoteSpawnLink {
    owner: Owner,
    system: Pid<Systemic>,
    spawn: Option<Spawn>,
    within: Option<Duration>,
    child: Option<Upid>,
    /// True once the owner no longer needs the process.
    unwanted: bool,
}

impl RemoteSpawnLink {
    /// Spawns a process at `address` and links it to `owner`.
    pub(crate) fn start(
        node: &Node,
        owner: Owner,
        address: SocketAddr,
        spawn: Spawn,
        within: Option<Duration>,
    ) -> TieHandle {
        let at = owner.at;
        let upid = owner.upid.clone();
        let tie = RemoteSpawnLink {
            owner,
            system: system::at(address),
            spawn: Some(spawn),
            within,
            child: None,
            unwanted: false,
        };
        let pid = node.spawn_anonymous(tie);
        let handle = pid.upid().handle().expect("the address of a new process has a handle");
        node.watch(at, &upid, Watcher::Process(handle));
        TieHandle(Local::of(node.clone(), handle))
    }

    fn request_spawn(&mut self, spawn: Spawn, ctx: &mut Context<Self>) {
        let system = self.system.upid().clone();
        ctx.link(&system);
        let asked = ctx.ask(&self.system, spawn.clone());
        ctx.defer(asked, move |tie, answer, ctx| {
            if system.id() == SYSTEM && system::is_another(&answer) {
                ctx.unlink(&system);
                tie.system = system::hidden_at(system.address());
                return tie.request_spawn(spawn, ctx);
            }
            let spawned = answer.map_err(SpawnOnError::Node);
            tie.spawned(spawned.and_then(|spawned| spawned), ctx);
        });
    }

    fn spawned(&mut self, spawned: Result<Upid, SpawnOnError>, ctx: &mut Context<Self>) {
        match &spawned {
            Ok(child) => self.child = Some(child.clone()),
            Err(_) => ctx.terminate(),
        }
        if self.unwanted && self.child.is_some() {
            return ctx.terminate(); // `stopped` stops the process if it was started
        }
        if let Some(report) = self.owner.report.take() {
            report(spawned);
        }
    }

    /// Delivers the exit to the owner, after the messages of the process, and ends the link.
    fn over(&mut self, reason: ExitReason, ctx: &mut Context<Self>) {
        let Some(upid) = self.child.take().filter(|_| !self.unwanted) else {
            return ctx.terminate();
        };
        let deliver = |tie: &mut Self, ctx: &mut Context<Self>| {
            let exited = System::Exited(Box::new(Exited { upid, reason }));
            let from = tie.system.upid().address();
            ctx.node().send_behind_held(from, tie.owner.at, exited);
            ctx.terminate();
        };
        if let Some(mut accepted) = self.owner.accepted.take()
            && accepted.try_recv() == Err(TryRecvError::Empty)
        {
            return ctx.defer(accepted, |tie, _, ctx| deliver(tie, ctx));
        }
        deliver(self, ctx);
    }
}

impl Actor for RemoteSpawnLink {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.adopt(&self.owner.upid.clone());
        let Some(mut spawn) = self.spawn.take() else {
            return;
        };
        spawn.tie = Some(ctx.pid());
        self.request_spawn(spawn, ctx);
        if let Some(within) = self.within {
            ctx.after(within, |tie, _| {
                if let Some(report) = tie.owner.report.take() {
                    tie.unwanted = true;
                    report(Err(SpawnOnError::Node(AskError::Timeout)));
                }
            });
        }
    }

    fn stopped(&mut self, ctx: &mut Context<Self>) {
        if self.unwanted && self.child.is_some() {
            ctx.tell(&self.system, Stop { at_once: true });
        }
    }
}

impl Process for RemoteSpawnLink {
    type Protocol = Tying;
    const STARTS_TRACES: bool = false;
}

impl Handler<Ended> for RemoteSpawnLink {
    type Result = ();
    fn handle(&mut self, Ended { reason }: Ended, ctx: &mut Context<Self>) {
        // Compare nodes, because the remote node may have several addresses, and its `system`
        // process may have another id.
        let node = |upid: &Upid| ctx.node().own_address(upid.address());
        if self.child.is_some() && ctx.sender().map(node) == Some(node(self.system.upid())) {
            self.over(reason, ctx);
        }
    }
}

impl Handler<Exited> for RemoteSpawnLink {
    type Result = ();
    fn handle(&mut self, Exited { upid, reason }: Exited, ctx: &mut Context<Self>) {
        if upid == self.owner.upid {
            ctx.terminate();
        } else if self.child.is_some() {
            // The remote node or the connection to it was lost.
            self.over(reason, ctx);
        }
        // Otherwise the pending spawn fails for the same reason.
    }
}

/// The owner's handle to a spawn link.
#[derive(Clone)]
pub(crate) struct TieHandle(Local<RemoteSpawnLink>);

impl TieHandle {
    /// Asks the process to stop, or stops it immediately if `at_once`. Its `Exited` is still
    /// delivered.
    pub(crate) fn end(&self, at_once: bool) {
        self.0.run(move |tie, ctx| ctx.tell(&tie.system, Stop { at_once }));
    }
}
