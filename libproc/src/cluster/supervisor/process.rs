//! The process part of a supervisor. Starts and stops the children as decided by [`Tree`].

use std::time::Duration;

use actix::{Actor, ActorContext, Handler, Running};
use rand10::RngExt as _;
use tokio::time::Instant;

use super::instances::{Instance, predecessor_of};
use super::spec::{ChildSpec, Start};
use super::stopper::Stopper;
use super::tree::{Fault, Output, Phase};
use super::{
    AwaitChildren, ChildState, ChildStatus, Children, Shutdown, StartChild, StopChild, Supervising,
    Supervisor,
};
use crate::ask::AskError;
use crate::cluster;
use crate::cluster::remote_spawn_link::{Owner, RemoteSpawnLink, TieHandle};
use crate::cluster::spawn_on::SpawnOnError;
use crate::cluster::system::Spawn;
use crate::context::Context;
use crate::envelope::System;
#[cfg(feature = "http")]
use crate::http::{self, Respond, Routes};
use crate::link::{ExitReason, Exited, Watcher};
use crate::node::Node;
use crate::pid::Upid;
use crate::process::Process;
use crate::reply::{Answer, Later};
use crate::table::Handle;

/// Interval at which the immediate stop of a child is repeated.
const STOP_AGAIN: Duration = Duration::from_secs(1);

/// A child with the data that the process part needs.
pub(crate) struct SupervisedChild {
    pub(crate) spec: ChildSpec,
    upid: Option<Upid>,
    stop_handle: Option<StopHandle>,
    last_exit: Option<ExitReason>,
    last_error: Option<String>,
    /// `None` unless the child is starting or running on a node that its placement has selected.
    instance: Option<Instance>,
    /// True if it was added at run time. Such a child is removed when it has ended permanently.
    pub(super) is_added: bool,
    /// Answer to the request that added the child, sent once it has started.
    pub(super) adding: Option<Answer<Result<Upid, SpawnOnError>>>,
}

/// Means to stop a running child.
enum StopHandle {
    Local(Handle, Stopper),
    Remote(TieHandle),
}

impl StopHandle {
    fn stop(&self, node: &Node, at_once: bool) {
        match self {
            StopHandle::Local(at, _) if at_once => {
                node.send_system(*at, System::Stop(Box::new(ExitReason::Stopped)));
            }
            StopHandle::Local(at, stopper) => stopper(node, *at),
            StopHandle::Remote(tie) => tie.end(at_once),
        }
    }
}

impl SupervisedChild {
    pub(crate) fn new(spec: ChildSpec) -> SupervisedChild {
        SupervisedChild {
            spec,
            upid: None,
            stop_handle: None,
            last_exit: None,
            last_error: None,
            instance: None,
            is_added: false,
            adding: None,
        }
    }

    /// Releases the instance. If it `is_lost`, it may still be running, and delays the next start.
    fn release(&mut self, is_lost: bool) {
        if let Some(instance) = self.instance.take().filter(|_| !is_lost) {
            instance.ended();
        }
    }
}

impl Supervisor {
    fn apply(&mut self, outputs: Vec<Output>, ctx: &mut Context<Self>) {
        for output in outputs {
            match output {
                Output::Start(index) => self.start(index, ctx),
                Output::Stop(index) => self.stop(index, ctx),
                Output::Wait(index, wait) => {
                    ctx.after(wait, move |supervisor, ctx| {
                        let outputs = supervisor.tree.waited(index);
                        supervisor.apply(outputs, ctx);
                    });
                }
                Output::End(why) => self.end(why, ctx),
            }
        }
        self.answer_when_running();
    }

    /// Answers the requests that wait for the children, if all of them are running. They fail when the supervisor
    /// ends.
    fn answer_when_running(&mut self) {
        if self.awaiting_children.is_empty() || self.tree.is_ending() {
            return;
        }
        let children = self.status();
        let is_settled =
            |child: &ChildStatus| matches!(child.state, ChildState::Running | ChildState::Stopped);
        if children.iter().all(is_settled) {
            for answer in self.awaiting_children.drain(..) {
                answer.send(children.clone());
            }
        }
    }

    fn end(&mut self, why: Option<String>, ctx: &mut Context<Self>) {
        match why {
            Some(why) => {
                tracing::error!(upid = %ctx.upid(), why, "supervisor gave up");
                ctx.fail(why);
            }
            None => ctx.terminate(),
        }
        for answer in self.waiting.drain(..) {
            answer.send(());
        }
    }

    fn start(&mut self, index: usize, ctx: &mut Context<Self>) {
        let child = &self.children[&index];
        match &child.spec.start {
            Start::Local(_) => {
                if let Err(error) = self.start_here(index, ctx) {
                    self.not_started(index, &error, ctx);
                }
            }
            Start::Placed { kind, placement, .. } => {
                if let Some(ended) = predecessor_of(ctx.node(), ctx.upid(), &child.spec.id) {
                    ctx.defer(ended, move |supervisor, (), ctx| {
                        let outputs = supervisor.tree.waited(index);
                        supervisor.apply(outputs, ctx);
                    });
                    let outputs = self.tree.postponed(index);
                    return self.apply(outputs, ctx);
                }
                let (node, placement, kind) = (ctx.node().clone(), placement.clone(), *kind);
                let placed = async move { node.place(&placement, kind).await };
                ctx.defer(placed, move |supervisor, place, ctx| match place {
                    Some(address) => supervisor.start_at(index, address, ctx),
                    None => supervisor.not_started(index, &SpawnOnError::NoMember, ctx),
                });
            }
        }
    }

    fn start_here(&mut self, index: usize, ctx: &mut Context<Self>) -> Result<(), SpawnOnError> {
        let spec = &self.children[&index].spec;
        let Start::Local(make) = &spec.start else {
            return Ok(());
        };
        let upid = Upid::new(spec.id.as_str(), ctx.node().address());
        if upid.is_ok_and(|upid| ctx.expects(&upid)) {
            // The id stays reserved until the exit of its previous process has been delivered.
            return Err(SpawnOnError::IdTaken(spec.id.clone()));
        }
        let local = ctx.local();
        let ready = Box::new(move || {
            local.run(move |supervisor: &mut Supervisor, ctx| supervisor.started(index, ctx));
        });
        let (upid, stopper) =
            make(ctx.node(), &spec.id, Watcher::Process(ctx.own_handle()), ready)?;
        ctx.adopt(&upid);
        let at = upid.handle().expect("the address of a new process has a handle");
        // Stop the child whenever this supervisor exits, for whatever reason.
        ctx.node().watch(ctx.own_handle(), ctx.upid(), Watcher::Bound(at));
        self.keep(index, upid, StopHandle::Local(at, stopper));
        Ok(())
    }

    fn start_at(&mut self, index: usize, address: std::net::SocketAddr, ctx: &mut Context<Self>) {
        let spec = &self.children[&index].spec;
        let Start::Placed { kind, args, placement } = &spec.start else {
            return;
        };
        // A fixed node rejects a second instance, because an id can be used only once.
        let moving = Upid::new(&spec.id, address).ok().filter(|_| !placement.is_fixed());
        let instance = moving.map(|upid| Instance::new(ctx.node(), ctx.upid(), upid));
        let spawn = Spawn {
            kind: (*kind).to_owned(),
            id: spec.id.clone(),
            args: args.clone(),
            tie: None,
            bound: true,
        };
        let local = ctx.local();
        let report = move |spawned: Result<Upid, SpawnOnError>| {
            local.run(move |supervisor: &mut Supervisor, ctx| {
                supervisor.reported(index, spawned, ctx);
            });
        };
        let owner = Owner {
            at: ctx.own_handle(),
            upid: ctx.upid().clone(),
            report: Some(Box::new(report)),
            accepted: None,
        };
        // No timeout: there is either an answer or a lost connection.
        let tie = RemoteSpawnLink::start(ctx.node(), owner, address, spawn, None);
        let child = self.kept(index);
        (child.stop_handle, child.instance) = (Some(StopHandle::Remote(tie)), instance);
    }

    fn reported(
        &mut self,
        index: usize,
        spawned: Result<Upid, SpawnOnError>,
        ctx: &mut Context<Self>,
    ) {
        let stop_handle = self.kept(index).stop_handle.take();
        match (spawned, stop_handle) {
            (Ok(upid), Some(stop_handle)) => {
                ctx.adopt(&upid);
                self.keep(index, upid, stop_handle);
                self.started(index, ctx);
            }
            (Err(error), _) => self.not_started(index, &error, ctx),
            (Ok(_), None) => unreachable!("the link is kept until it reports"),
        }
    }

    fn keep(&mut self, index: usize, upid: Upid, stop_handle: StopHandle) {
        let child = self.kept(index);
        child.upid = Some(upid);
        child.stop_handle = Some(stop_handle);
        child.last_error = None;
    }

    fn started(&mut self, index: usize, ctx: &mut Context<Self>) {
        let child = self.kept(index);
        if let (Some(adding), Some(upid)) = (child.adding.take(), &child.upid) {
            adding.send(Ok(upid.clone()));
        }
        let outputs = self.tree.started(index, Instant::now());
        self.apply(outputs, ctx);
    }

    fn not_started(&mut self, index: usize, error: &SpawnOnError, ctx: &mut Context<Self>) {
        let child = self.kept(index);
        let placed = matches!(child.spec.start, Start::Placed { .. });
        let (fault, lost) = fault_of(error, placed);
        child.release(lost);
        let why = format!("`{}` could not be started: {error}", child.spec.id);
        tracing::warn!(child = child.spec.id, %error, "child failed to start");
        child.last_error = Some(error.to_string());
        if let Some(adding) = child.adding.take() {
            // The requester is notified and may retry.
            adding.send(Err(error.clone()));
            let outputs = self.tree.stop_child(index);
            self.apply(outputs, ctx);
        }
        let chance = (Instant::now(), self.chance.random());
        let outputs = self.tree.not_started(index, fault, &why, chance);
        self.apply(outputs, ctx);
        self.remove_if_over(index);
    }

    /// Asks a child to stop, and stops it immediately after its grace period.
    fn stop(&mut self, index: usize, ctx: &mut Context<Self>) {
        let child = &self.children[&index];
        if let (Some(upid), Some(stop_handle)) = (child.upid.clone(), &child.stop_handle) {
            stop_handle.stop(ctx.node(), false);
            ctx.after(child.spec.grace, move |supervisor, ctx| {
                supervisor.stop_at_once(index, &upid, ctx);
            });
        }
    }

    fn stop_at_once(&mut self, index: usize, upid: &Upid, ctx: &mut Context<Self>) {
        let Some(child) = self.children.get(&index) else {
            return; // it has been removed
        };
        let stopping = self.tree.children[&index].phase == Phase::Stopping;
        if !stopping || child.upid.as_ref() != Some(upid) {
            return; // it has stopped
        }
        if let Some(stop_handle) = &child.stop_handle {
            stop_handle.stop(ctx.node(), true);
        }
        let upid = upid.clone();
        ctx.after(STOP_AGAIN, move |supervisor, ctx| {
            supervisor.stop_at_once(index, &upid, ctx);
        });
    }

    fn kept(&mut self, index: usize) -> &mut SupervisedChild {
        let child = self.children.get_mut(&index);
        child.expect("a child is removed only when it is inactive")
    }

    /// Adds a child and starts it immediately. `adding` receives the result.
    pub(super) fn add(
        &mut self,
        spec: ChildSpec,
        adding: Answer<Result<Upid, SpawnOnError>>,
        ctx: &mut Context<Self>,
    ) {
        let index = self.tree.add_late(spec.restart, spec.backoff);
        let mut child = SupervisedChild::new(spec);
        (child.is_added, child.adding) = (true, Some(adding));
        self.children.insert(index, child);
        let outputs = self.tree.begin();
        self.apply(outputs, ctx);
    }

    /// Removes a child that was added at run time and will not be restarted.
    fn remove_if_over(&mut self, index: usize) {
        let child = self.children.get(&index);
        if child.is_some_and(|child| child.is_added) && self.tree.remove(index) {
            self.children.remove(&index);
        }
    }

    fn status(&self) -> Vec<ChildStatus> {
        let status = |(kept, child): (&SupervisedChild, &super::tree::Child)| ChildStatus {
            id: kept.spec.id.clone(),
            upid: kept.upid.clone(),
            state: match child.phase {
                Phase::Ready | Phase::Waiting => ChildState::Waiting,
                Phase::Starting => ChildState::Starting,
                Phase::Running(_) => ChildState::Running,
                Phase::Stopping => ChildState::Stopping,
                Phase::Stopped => ChildState::Stopped,
            },
            restarts: child.restarts,
            last_exit: kept.last_exit.clone(),
            last_error: kept.last_error.clone(),
        };
        let children = self.children.values().zip(self.tree.children.values());
        children.map(status).collect()
    }

    pub(super) fn index_of(&self, id: &str) -> Option<usize> {
        let mut children = self.children.iter();
        let (index, _) = children.find(|(_, child)| child.spec.id == id)?;
        Some(*index)
    }
}

/// Returns the cause of a failed start, and whether the process may have been started anyway.
fn fault_of(error: &SpawnOnError, placed: bool) -> (Fault, bool) {
    match error {
        // The process was certainly not started.
        SpawnOnError::Node(AskError::Refused | AskError::NoProcess | AskError::Busy) => {
            (Fault::Node, false)
        }
        SpawnOnError::Node(_) => (Fault::Node, true),
        SpawnOnError::NoMember | SpawnOnError::Draining | SpawnOnError::TooMany => {
            (Fault::Node, false)
        }
        SpawnOnError::IdTaken(_) if placed => (Fault::Node, false),
        SpawnOnError::IdTaken(_)
        | SpawnOnError::UnknownKind(_)
        | SpawnOnError::InvalidId(_)
        | SpawnOnError::BadArgs(_)
        | SpawnOnError::Crashed(_)
        | SpawnOnError::Ended(_) => (Fault::Own, false),
    }
}

impl Actor for Supervisor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        self.chance = cluster::rng();
        let outputs = self.tree.begin();
        self.apply(outputs, ctx);
    }

    /// Stops the children first, in reverse order.
    fn stopping(&mut self, ctx: &mut Context<Self>) -> Running {
        ctx.local().run(|supervisor, ctx| {
            let outputs = supervisor.tree.shut_down();
            supervisor.apply(outputs, ctx);
        });
        Running::Continue
    }

    /// After an immediate stop, stops all children immediately, too.
    fn stopped(&mut self, ctx: &mut Context<Self>) {
        for child in self.children.values().rev() {
            if let Some(stop_handle) = &child.stop_handle {
                stop_handle.stop(ctx.node(), true);
            }
        }
    }
}

impl Process for Supervisor {
    type Protocol = Supervising;

    #[cfg(feature = "http")]
    fn routes(routes: &mut Routes<Self>) {
        routes.get("children", |supervisor, _, _| http::Response::json(&supervisor.status()));
    }
}

impl Handler<Exited> for Supervisor {
    type Result = ();
    fn handle(&mut self, Exited { upid, reason }: Exited, ctx: &mut Context<Self>) {
        let mut children = self.children.iter();
        let found = children.find(|(_, child)| child.upid.as_ref() == Some(&upid));
        let Some((&index, _)) = found else {
            return;
        };
        let child = self.kept(index);
        tracing::debug!(%upid, %reason, "child exited");
        child.upid = None;
        if let Some(StopHandle::Local(gone, _)) = child.stop_handle.take() {
            let bound = |other: &Watcher| matches!(other, Watcher::Bound(at) if *at == gone);
            ctx.node().unwatch(ctx.own_handle(), bound);
        }
        let lost = matches!(
            reason,
            ExitReason::Disconnected | ExitReason::Unreachable | ExitReason::NoProcess
        );
        child.release(lost);
        let fault = match reason {
            ExitReason::Stopped => Fault::None,
            _ => Fault::Own,
        };
        let why = format!("`{}` {reason}", child.spec.id);
        if let Some(adding) = child.adding.take() {
            // The child has ended before it was ready. It is not added.
            adding.send(Err(SpawnOnError::Ended(reason.clone())));
            let outputs = self.tree.stop_child(index);
            self.apply(outputs, ctx);
        }
        // A node that shuts down stops its processes first.
        if upid.address() != ctx.node().address() && (lost || reason == ExitReason::Stopped) {
            self.tree.lost_with(index, upid.address());
        }
        self.kept(index).last_exit = Some(reason);
        let chance = (Instant::now(), self.chance.random());
        let outputs = self.tree.exited(index, fault, &why, chance);
        self.apply(outputs, ctx);
        self.remove_if_over(index);
    }
}

impl Handler<Children> for Supervisor {
    type Result = Vec<ChildStatus>;
    fn handle(&mut self, _: Children, _: &mut Context<Self>) -> Vec<ChildStatus> {
        self.status()
    }
}

impl Handler<AwaitChildren> for Supervisor {
    type Result = Later<Vec<ChildStatus>>;
    fn handle(&mut self, _: AwaitChildren, _: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        self.awaiting_children.push(answer);
        self.answer_when_running();
        later
    }
}

impl Handler<StopChild> for Supervisor {
    type Result = bool;
    fn handle(&mut self, StopChild { id }: StopChild, ctx: &mut Context<Self>) -> bool {
        let Some(index) = self.index_of(&id) else {
            return false;
        };
        let outputs = self.tree.stop_child(index);
        self.apply(outputs, ctx);
        self.remove_if_over(index);
        true
    }
}

impl Handler<StartChild> for Supervisor {
    type Result = bool;
    fn handle(&mut self, StartChild { id }: StartChild, ctx: &mut Context<Self>) -> bool {
        let Some(index) = self.index_of(&id).filter(|_| !self.tree.is_ending()) else {
            return false;
        };
        let outputs = self.tree.start_child(index);
        self.apply(outputs, ctx);
        true
    }
}

impl Handler<Shutdown> for Supervisor {
    type Result = Later<()>;
    fn handle(&mut self, _: Shutdown, ctx: &mut Context<Self>) -> Later<()> {
        let (answer, later) = Later::new();
        self.waiting.push(answer);
        let outputs = self.tree.shut_down();
        self.apply(outputs, ctx);
        later
    }
}
