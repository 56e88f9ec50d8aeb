//! Sends the calls of one node to spawned actors, in order and as far as there is room.
//!
//! `queues` decides, and this module carries out its actions on the thread that has caused them. No process is
//! involved, so a call leaves at once, also if its caller then blocks.

mod pending;
mod queues;
mod request;
mod returned_error;
#[cfg(test)]
mod simulation;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use libproc::__private::{CallEvent, CallListener, Callee, Calls};
use libproc::{AskError, Node, Upid};
use parking_lot::{Mutex, ReentrantMutex};
use tokio::time::Instant;

use crate::directory::Directory;
use crate::error::SpawnError;
use crate::protocol::Move;
use pending::Caller;
pub(crate) use pending::{Pending, open_reply};
use queues::{Action, Queues, Sending, State};
pub(crate) use queues::{Attempt, Repeat, Route, Search};
pub(crate) use request::{Message, Request};

/// Default for the bytes of waiting calls at which a node refuses told and started ones.
pub(crate) const QUEUE_BYTES: usize = 256 << 20;

thread_local! {
    /// The last call that this thread has started beyond the limit, for each of its receivers.
    static EXCESS: RefCell<Vec<Weak<Caller>>> = const { RefCell::new(Vec::new()) };
}

/// The receivers of a call.
#[derive(Clone, Copy)]
pub(crate) enum Receivers<'a> {
    All(&'a [Route]),
    Any(&'a Pool),
}

/// The members of a team, of which one handles a call.
pub(crate) struct Pool {
    id: u64,
    pub(crate) members: Vec<Upid>,
}

impl Pool {
    pub(crate) fn new(members: Vec<Upid>) -> Pool {
        Pool { id: BuildHasherDefault::<DefaultHasher>::new().hash_one(&members), members }
    }
}

/// Decides what happens to a call that has to wait while the queue is full.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Manner {
    /// It waits, and so does its caller.
    Awaited,
    /// It fails, unless it is awaited before its thread starts the next one. `.await` begins like `into_future`, so the
    /// two cannot be told apart earlier.
    Started,
    /// It fails.
    Told,
}

/// The calls of a node.
pub(crate) struct Dispatcher {
    queues: Mutex<Queues<Call>>,
    /// Held while actions are carried out, which keeps their order. An action can cause further ones.
    acting: ReentrantMutex<RefCell<()>>,
    limit: AtomicUsize,
    /// See [`Limits::certainty`](crate::Limits::certainty). Unset: hosts cannot be lost.
    certainty: OnceLock<Duration>,
    /// The kinds with `#[spawn(restart)]`. Unset: there are none.
    restarting_kinds: OnceLock<Vec<&'static str>>,
    /// Numbers of the calls whose futures were dropped without ever being awaited: unfinished ones, and failed ones.
    unclaimed: AtomicUsize,
    unclaimed_failures: AtomicUsize,
}

/// A call to one actor.
#[derive(Clone)]
struct Call {
    request: Arc<Request>,
    caller: Arc<Caller>,
}

impl Default for Dispatcher {
    fn default() -> Dispatcher {
        Dispatcher {
            queues: Mutex::default(),
            acting: ReentrantMutex::default(),
            limit: QUEUE_BYTES.into(),
            certainty: OnceLock::new(),
            restarting_kinds: OnceLock::new(),
            unclaimed: 0.into(),
            unclaimed_failures: 0.into(),
        }
    }
}

impl Dispatcher {
    pub(crate) fn of(node: &Node) -> Arc<Dispatcher> {
        Calls(node).state()
    }

    pub(crate) fn has_unclaimed_calls(&self) -> bool {
        self.unclaimed.load(Relaxed) > 0
    }

    pub(crate) fn set_certainty(&self, certainty: Duration) {
        self.certainty.get_or_init(|| certainty);
    }

    pub(crate) fn set_restarting_kinds(&self, kinds: Vec<&'static str>) {
        self.restarting_kinds.get_or_init(|| kinds);
    }

    pub(crate) fn restarts_kind(&self, kind: &str) -> bool {
        self.restarting_kinds.get().is_some_and(|kinds| kinds.contains(&kind))
    }

    /// Returns true if the actor at this address restarts after a loss, so that its calls may be repeated.
    pub(crate) fn restarts(&self, actor: &Upid) -> bool {
        actor.id().rsplit_once('-').is_some_and(|(kind, _)| self.restarts_kind(kind))
    }

    /// See [`Program::call_queue`](crate::Program::call_queue).
    pub(crate) fn set_limit(&self, bytes: usize) {
        self.limit.store(bytes, Relaxed);
    }
}

impl Directory {
    /// Queues a call for each receiver, and sends what has room.
    pub(crate) fn queue_calls(
        &self,
        request: Request,
        to: Receivers<'_>,
        manner: Manner,
        repeat: Repeat,
    ) -> Vec<Pending> {
        let (request, limit) = (Arc::new(request), self.calls.limit.load(Relaxed));
        let (node, properties) =
            (&self.node, (request.size, repeat, self.parent.map(|it| it.actor)));
        let needs_reply = manner != Manner::Told && !request.terms.is_receipt;
        let make = |ticket| Call {
            request: request.clone(),
            caller: Arc::new(Caller::new(&request, ticket, needs_reply)),
        };
        let mut excess = Vec::new();
        let calls = self.change_calls(|queues| {
            let is_full = queues.waiting_bytes() >= limit;
            let calls = match to {
                Receivers::All(routes) => queues.add(routes, properties, make),
                Receivers::Any(Pool { id, members }) => {
                    let members = || members.iter().map(|member| self.route(member)).collect();
                    vec![queues.add_for_any(
                        (*id, &members, node.address().port().into()),
                        properties,
                        make,
                    )]
                }
            };
            for (rank, Call { caller, .. }) in calls.iter().enumerate() {
                if !queues.is_waiting(caller.ticket) {
                    continue;
                }
                if let Receivers::All(routes) = to {
                    caller.set_wait(Calls(node).queued(&request.terms, &routes[rank].address));
                }
                match manner {
                    Manner::Told if is_full => {
                        queues.withdraw(caller.ticket, SpawnError::QueueFull(limit))
                    }
                    Manner::Started if is_full => excess.push(Arc::downgrade(caller)),
                    Manner::Awaited | Manner::Started | Manner::Told => {}
                }
            }
            calls
        });
        if !excess.is_empty() {
            let earlier = EXCESS.replace(excess);
            for caller in earlier.iter().filter_map(Weak::upgrade).filter(|it| !it.was_awaited()) {
                caller.withdraw(SpawnError::QueueFull(limit));
            }
        }
        calls.into_iter().map(|call| Pending::new(call.caller)).collect()
    }

    /// Redirects the former addresses of actors that were restarted on another host.
    pub(crate) fn redirect(&self, moves: &[Move]) {
        let daemon = self.node.daemon();
        moves.iter().for_each(|moved| daemon.redirect(&moved.former, &moved.successor));
        self.change_calls(|queues| queues.redirect(|address| daemon.successor_of(address)));
    }

    /// See [`Queues::set_abandoned`].
    pub(crate) fn set_abandoned(&self, ids: BTreeSet<String>) {
        self.change_calls(|queues| queues.set_abandoned(ids));
    }

    /// Changes the queues, and carries out the resulting actions.
    fn change_calls<R>(&self, change: impl FnOnce(&mut Queues<Call>) -> R) -> R {
        let mut queues = self.calls.queues.lock();
        let result = change(&mut queues);
        if queues.actions.is_empty() {
            return result;
        }
        drop(queues);
        let acting = self.calls.acting.lock();
        let Ok(_outermost) = acting.try_borrow_mut() else { return result };
        for action in std::iter::from_fn(|| self.calls.queues.lock().actions.pop_front()) {
            match action {
                Action::Send(sendings) => send(&sendings),
                Action::Locate(search) => locate(self, search),
                Action::Fail(Call { request, caller }, error) => {
                    if let (SpawnError::Answer(AskError::Panicked), Some(attempt)) =
                        (&error, caller.attempt())
                    {
                        request.report_panic(&attempt.to);
                    }
                    caller.finish(Err(error));
                }
            }
        }
        result
    }
}

fn send(sendings: &[Sending<Call>]) {
    let sent = Instant::now();
    let callee = |Sending { call, to, follows }: &Sending<Call>| {
        call.caller.begin(Attempt { to: to.clone(), sent });
        Callee { to: to.clone(), follows: *follows, listener: call.caller.clone() }
    };
    let callees = Vec::from_iter(sendings.iter().map(callee));
    if let Some(Err(error)) = sendings.first().map(|first| first.call.request.send(&callees)) {
        callees
            .iter()
            .for_each(|callee| callee.listener.on_event(CallEvent::Ended(Err(error.clone()))));
    }
}

fn locate(directory: &Directory, search: Search) {
    /// Reports the result when it is dropped, so that the calls also fail if the node drops the task.
    struct Located(Directory, Upid, Result<Upid, SpawnError>);
    impl Drop for Located {
        fn drop(&mut self) {
            self.0.change_calls(|queues| queues.located(&self.1, self.2.clone()));
        }
    }
    let mut located = Located(directory.clone(), search.route.key.clone(), Err(SpawnError::Ending));
    Calls(&directory.node).spawn(Box::pin(async move {
        let Located(directory, key, result) = &mut located;
        // After one such time, the search only continues if the host counts as lost. After another, the host has ended.
        let waits_for_room = async {
            if let Some(certainty) = directory.calls.certainty.get() {
                tokio::time::sleep(2 * *certainty).await;
                directory.change_calls(|queues| queues.return_to_pools(key));
            }
            std::future::pending().await
        };
        *result = tokio::select! {
            biased;
            address = directory.search(search) => address,
            never = waits_for_room => never,
        };
        drop(located);
    }));
}

impl CallListener for Caller {
    fn on_event(&self, event: CallEvent) {
        let (directory, ticket) = (&self.directory, self.ticket);
        match event {
            CallEvent::Sent(wait) => self.set_wait(Some(wait)),
            CallEvent::Begun => {
                directory.change_calls(|queues| queues.progressed(ticket, State::Begun))
            }
            CallEvent::Deferred if !self.needs_reply && !self.can_fail() => {
                self.on_event(CallEvent::Ended(Err(AskError::Pending)));
            }
            CallEvent::Deferred => {
                directory.change_calls(|queues| queues.progressed(ticket, State::Deferred));
                if !self.needs_reply {
                    self.finish(Err(SpawnError::Answer(AskError::Pending)));
                }
            }
            CallEvent::Ended(Ok(reply)) => {
                if directory.change_calls(|queues| queues.answered(ticket)).is_some() {
                    self.finish(Ok(reply));
                }
            }
            CallEvent::Ended(Err(error)) => {
                let attempt = self.attempt().expect("only a call that was sent can end");
                directory.change_calls(|queues| queues.failed(ticket, &attempt, error));
            }
        }
    }
}
