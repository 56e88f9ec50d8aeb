//! Runs the actors of one thread of a host.
//!
//! Actors are pinned to threads other than the first one, which serves the connections. So a constructor or handler
//! that blocks delays the actors of its thread, but not the heartbeats of the host.

use std::sync::Arc;

use libproc::prelude::*;
use libproc::{Local, SpawnError};
use small_code::SortedMap;

use crate::context;
use crate::fleet::{ActorNumber, Parent};
use crate::host::Host;
use crate::kinds::Kinds;
use crate::os_thread::OsThread;
use crate::output::turns;
use crate::panics::Panic;
use crate::protocol::{Recipe, id_of};

protocol! {
    /// A worker only receives local messages.
    pub(crate) protocol Working {}
}

/// Creates actors on its own thread, and reports their starts and ends to the host.
pub(crate) struct Worker {
    thread: usize,
    kinds: Arc<Kinds>,
    host: Local<Host>,
    actors: SortedMap<Upid, ActorNumber>,
    addresses: SortedMap<ActorNumber, Upid>,
    /// `None`: other code runs on this thread too, so its child processes may not belong to actors.
    pub(crate) os_thread: Option<OsThread>,
    /// True if the host has given up this thread.
    is_retired: bool,
}

impl Worker {
    /// Starts the worker of a thread of the node.
    pub(crate) fn spawn(
        node: &Node,
        thread: usize,
        kinds: Kinds,
        host: Local<Host>,
    ) -> Result<Local<Worker>, SpawnError> {
        let make = move || Worker {
            thread,
            kinds: Arc::new(kinds),
            host,
            actors: SortedMap::new(),
            addresses: SortedMap::new(),
            os_thread: None,
            is_retired: false,
        };
        let pid = node.spawn_pinned(&format!("host.worker{thread}"), thread, make)?;
        node.local::<Worker>(&pid).ok_or(SpawnError::Draining)
    }

    /// Starts actors, and reports the results to the host.
    pub(crate) fn start(&mut self, actors: Vec<Recipe>, ctx: &mut Context<Self>) {
        let mut results = Vec::with_capacity(actors.len());
        for Recipe { number, kind, args, long, restarts } in actors {
            let id = id_of(&kind, number);
            match turns::track(&id, || {
                self.kinds.spawn(ctx.node(), &kind, &id, (&args, long), self.thread)
            }) {
                Ok(upid) => {
                    // The first turn of the actor follows on this thread, so its exit cannot be missed.
                    ctx.link(&upid);
                    context::register(&upid, Parent { actor: number, restarts }, &self.kinds);
                    self.actors.insert(upid.clone(), number);
                    self.addresses.insert(number, upid);
                    results.push((number, None));
                }
                Err(error) => results.push((number, Some(error.to_string()))),
            }
        }
        self.clean_up(ctx);
        self.host.run(|host, ctx| host.actors_started(results, ctx));
    }

    /// Ends this worker with its last actor.
    pub(crate) fn retire(&mut self, ctx: &mut Context<Self>) {
        self.is_retired = true;
        self.clean_up(ctx);
    }

    /// Ends the child processes of this thread, if it has no actor left.
    fn clean_up(&self, ctx: &mut Context<Self>) {
        if self.actors.is_empty() {
            self.os_thread.into_iter().for_each(OsThread::end_children);
            if self.is_retired {
                ctx.stop();
            }
        }
    }

    pub(crate) fn stop(&self, number: ActorNumber, node: &Node) {
        if let Some(upid) = self.addresses.get(&number) {
            node.terminate(upid);
        }
    }
}

impl Actor for Worker {
    type Context = Context<Self>;
}

impl Process for Worker {
    type Protocol = Working;
}

impl Handler<Exited> for Worker {
    type Result = ();
    fn handle(&mut self, Exited { upid, reason }: Exited, ctx: &mut Context<Self>) {
        if let Some(number) = self.actors.remove(&upid) {
            context::forget(&upid);
            self.clean_up(ctx);
            if let Some(spawned) = self.addresses.remove(&number) {
                turns::forget(&spawned);
            }
            if let ExitReason::Panicked(text) = &reason {
                let panic = Panic::of(upid.id(), text);
                return self.host.run(move |host, ctx| host.actor_panicked(number, panic, ctx));
            }
            self.host.run(move |host, ctx| host.actor_ended(number, reason, ctx));
        }
    }
}
