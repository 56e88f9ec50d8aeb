//! Starts and stops actors on the threads of a host, and abandons those that a method keeps from stopping.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use libproc::__private::{abandon_worker, add_dedicated_worker};
use libproc::Local;
use libproc::prelude::*;
use small_code::SortedMap;

use super::Host;
use super::threads::{ThreadNumber, Threads};
use crate::fleet::ActorNumber;
use crate::kinds::Kinds;
use crate::os_thread::OsThread;
use crate::protocol::{Recipe, ReportAbandoned, Stop, id_of};
use crate::worker::Worker;

/// Time for a stopped actor to return from its method. It does not limit `fn stopped`.
const RETURN: Duration = Duration::from_secs(1);
/// The thread of actors if the node cannot add one, as in a simulation. Other processes use it too.
const COMMON: ThreadNumber = 1;
/// Interval at which the processes are killed that an abandoned method has started since.
const SWEEP: Duration = Duration::from_millis(200);

/// The workers of a host.
#[derive(Default)]
pub(super) struct Workers {
    kinds: Kinds,
    threads: Threads,
    by_thread: SortedMap<ThreadNumber, (Local<Worker>, Arc<OnceLock<OsThread>>)>,
    ids: SortedMap<ActorNumber, String>,
    /// Actors that were stopped more than [`RETURN`] ago. The flag is set when their thread has received the request.
    late: SortedMap<ActorNumber, Arc<AtomicBool>>,
    /// The threads of abandoned actors, until their methods return.
    abandoned: SortedMap<ActorNumber, OsThread>,
}

impl Workers {
    pub(super) fn new(kinds: Kinds, cpus: usize) -> Workers {
        Workers { kinds, threads: Threads::new(cpus), ..Workers::default() }
    }

    /// Distributes actors over the threads, which report the results to the host.
    pub(super) fn start(&mut self, actors: Vec<Recipe>, ctx: &mut Context<Host>) {
        let is_shared = self.threads.must_share(actors.len());
        let mut parts: SortedMap<ThreadNumber, Vec<Recipe>> = SortedMap::new();
        for recipe in actors {
            let Some(thread) = self.threads.choose(is_shared).or_else(|| self.add_thread(ctx))
            else {
                return; // the program restarts the actors when this host has ended
            };
            self.threads.enter(recipe.number, thread, is_shared);
            self.ids.insert(recipe.number, id_of(&recipe.kind, recipe.number));
            parts.entry(thread).or_default().push(recipe);
        }
        for (thread, part) in parts {
            self.by_thread[&thread].0.run(move |worker, ctx| worker.start(part, ctx));
        }
    }

    /// Returns a new thread, or else the common one. `None`: the node is shutting down.
    fn add_thread(&mut self, ctx: &mut Context<Host>) -> Option<ThreadNumber> {
        let thread = add_dedicated_worker(ctx.node()).unwrap_or(COMMON);
        if self.by_thread.contains_key(&thread) {
            return Some(thread);
        }
        let worker = Worker::spawn(ctx.node(), thread, self.kinds.clone(), ctx.local()).ok()?;
        let os_thread = Arc::new(OnceLock::new());
        if thread != COMMON {
            let shared = os_thread.clone();
            worker.run(move |worker, _| {
                worker.os_thread =
                    OsThread::current().map(|own| *shared.get_or_init(|| own.guarded()));
            });
        }
        self.by_thread.insert(thread, (worker, os_thread));
        Some(thread)
    }

    /// Gives up the threads whose actors are all stopped, and returns these actors. Without `takes_all`, they must also
    /// be late, and not be in `fn stopped`.
    fn abandon(&mut self, takes_all: bool, node: &Node) -> Vec<ActorNumber> {
        let is_overdue = |actor: &ActorNumber| {
            takes_all || self.late.get(actor).is_some_and(|it| !it.load(Ordering::SeqCst))
        };
        let mut abandoned = Vec::new();
        for (thread, actors) in self.threads.take_blocked(is_overdue) {
            let Some((worker, os_thread)) = self.by_thread.remove(&thread) else { continue };
            abandon_worker(node, thread);
            worker.run(Worker::retire);
            if let Some(os_thread) = os_thread.get() {
                os_thread.lower_priority();
                self.abandoned.extend(actors.iter().map(|actor| (*actor, *os_thread)));
            }
            abandoned.extend(actors);
        }
        abandoned
    }
}

impl Host {
    /// Forgets an actor that has ended, or has failed to start.
    pub(super) fn forget(&mut self, actor: ActorNumber, ctx: &mut Context<Self>) {
        self.workers.threads.leave(actor);
        self.workers.ids.remove(&actor);
        self.workers.late.remove(&actor);
        self.workers.abandoned.remove(&actor);
        self.abandon_overdue(ctx);
    }

    /// Gives up the actors that have not stopped at the end of a run without a cluster.
    pub(crate) fn abandon_remaining(&mut self, ctx: &mut Context<Self>) {
        self.workers.abandon(true, ctx.node());
        self.sweep(ctx);
    }

    fn sweep(&mut self, ctx: &mut Context<Self>) {
        self.workers.abandoned.values().for_each(|thread| drop(thread.kill_children()));
        if !self.workers.abandoned.is_empty() {
            ctx.after(SWEEP, Host::sweep);
        }
    }

    fn abandon_overdue(&mut self, ctx: &mut Context<Self>) {
        let is_sweeping = !self.workers.abandoned.is_empty();
        let actors = self.workers.abandon(false, ctx.node());
        if !is_sweeping {
            self.sweep(ctx);
        }
        if !actors.is_empty() {
            self.request(ReportAbandoned { host: self.number, actors }, ctx, |_, _, _| {});
        }
    }
}

impl Handler<Stop> for Host {
    type Result = ();
    fn handle(&mut self, Stop { actor, may_abandon }: Stop, ctx: &mut Context<Self>) {
        let Some(thread) = self.workers.threads.stop(actor) else { return };
        let is_received = Arc::new(AtomicBool::new(false));
        let flag = is_received.clone();
        self.workers.by_thread[&thread].0.run(move |worker, ctx| {
            flag.store(true, Ordering::SeqCst);
            worker.stop(actor, ctx.node());
        });
        if may_abandon && thread != COMMON {
            ctx.after(RETURN, move |host, ctx| {
                if let Some(id) = host.workers.ids.get(&actor)
                    && let Ok(upid) = Upid::new(id, ctx.node().address())
                {
                    ctx.node().terminate(&upid); // queued calls must not run when the thread continues
                    host.workers.late.insert(actor, is_received);
                    host.abandon_overdue(ctx);
                }
            });
        }
    }
}
