//! Finds the message whose changes the store refuses, for example because of a unique index, and fails only that one.
//!
//! While the store has [constraints](Constraints), an entity *isolates* its messages: each one has a write of its own,
//! and is undone if that is refused. Otherwise messages share writes. If a shared write is refused, for example because
//! a constraint is new, the instance ends, and the next one isolates the repeated messages. Constraints apply to JSON
//! copies, so kinds without [`Entity::SQL`] skip this at compile time.
//!
//! Work waits in the same queue while the lease of the node is suspended, the next write is already large, or the host
//! has no room for [further writes](crate::node::copies).

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use libproc::prelude::*;
use state::{Change, StorageError};
use tokio::time::Instant;

use crate::forms::post::{self, StoredPost};
use crate::instance::activity::Waits;
use crate::instance::calls::Stashed;
use crate::instance::entity::Entity;
use crate::instance::life;
use crate::instance::origin::Origin;
use crate::instance::shell::{Inner, Shell};
use crate::instance::site::Report;
use crate::instance::transaction::{checkpoint, restore};
use crate::instance::writing::fail_held;
use crate::node::background::run_in_background;
use crate::storage::commit::refusal;
use crate::storage::constraints::{Constraints, require_none};
use crate::storage::journal::{Journal, Write};

/// Time after a refusal for which messages are isolated. Callers and hosts repeat their messages within it.
const ISOLATED: Duration = Duration::from_secs(10);

/// The state of an instance whose writes can be refused.
pub(crate) struct Isolation<A: Entity> {
    /// `None`: the store does not report constraints.
    constraints: Option<Arc<Constraints>>,
    /// Time of the last refusal. `None`: no write was refused.
    refused: Option<Instant>,
    /// Number of handlers that have changed the state during the current write, and so share the next one.
    unwritten: usize,
    /// The message that is being written. `None`: no write has a single message as its cause.
    trial: Option<Box<Trial>>,
    /// Calls, posts, timers and continuations that wait for the current write.
    waiting: VecDeque<Stashed<A>>,
    /// True while they wait for the lease. Unlike the lease itself, this does not change between two checks in a row.
    awaits_lease: bool,
    turn: Turn,
}

/// The permission of an entity to run methods. It is needed while the host's memory for writes is in use.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Turn {
    NotRequested,
    Awaited,
    Granted,
}

/// The data for undoing a message.
pub(crate) struct Trial {
    /// `None`: the message is a call.
    origin: Option<Origin>,
    /// The journal, the encoded state and the waits before its handler.
    journal: Journal,
    state: Vec<u8>,
    waits: Waits,
    /// The length of the journal and the number of held actions after its handler.
    length: u64,
    held: usize,
}

impl<A: Entity> Isolation<A> {
    pub(crate) fn new(
        constraints: Option<Arc<Constraints>>,
        was_refused: bool,
    ) -> Option<Box<Self>> {
        (constraints.is_some() || was_refused).then(|| Self::boxed(constraints, was_refused))
    }

    fn boxed(constraints: Option<Arc<Constraints>>, was_refused: bool) -> Box<Self> {
        let (refused, waiting) = (was_refused.then(Instant::now), VecDeque::new());
        Box::new(Isolation {
            constraints,
            refused,
            unwritten: 0,
            trial: None,
            waiting,
            awaits_lease: false,
            turn: Turn::NotRequested,
        })
    }

    fn follows_refusal(&self) -> bool {
        self.refused.is_some_and(|at| at.elapsed() < ISOLATED)
    }

    fn is_active(&self) -> bool {
        self.constraints.as_deref().is_some_and(Constraints::exist) || self.follows_refusal()
    }
}

impl<A: Entity> Inner<A> {
    fn is_isolating(&self) -> bool {
        self.isolation.as_ref().is_some_and(|isolation| isolation.is_active())
    }

    /// Returns true if the next handler must [wait](Inner::await_write), because it would share a write, the lease
    /// is suspended, the journal is congested, or the host has no room for further writes.
    #[inline]
    pub(crate) fn must_await_write(&mut self, ctx: &mut Context<Shell<A>>) -> bool {
        if self.site.lease().is_suspended() {
            self.await_lease(ctx);
        }
        if A::METHODS.is_some() && self.journal.is_congested() {
            self.isolation.get_or_insert_with(|| Isolation::boxed(None, false));
            return true;
        }
        if A::METHODS.is_some() && self.site.store().residents.writes.is_busy() {
            self.await_turn(ctx);
        }
        self.isolation.as_ref().is_some_and(|it| it.awaits_lease || it.turn == Turn::Awaited)
            || A::SQL
                && self.is_isolating()
                && (!self.journal.is_settled() || self.handler.is_async())
    }

    #[cold]
    fn await_lease(&mut self, ctx: &mut Context<Shell<A>>) {
        let isolation = self.isolation.get_or_insert_with(|| Isolation::boxed(None, false));
        if !std::mem::replace(&mut isolation.awaits_lease, true) {
            let lease = self.site.lease().clone();
            ctx.defer_movable(async move { lease.resumed().await }, |shell, (), ctx| {
                if let Some(isolation) = &mut shell.inner.isolation {
                    isolation.awaits_lease = false;
                }
                shell.run_isolated(ctx);
            });
        }
    }

    #[cold]
    fn await_turn(&mut self, ctx: &mut Context<Shell<A>>) {
        if *self.turn() != Turn::NotRequested {
            return;
        }
        *self.turn() = Turn::Awaited;
        let writes = self.site.store().residents.writes.clone();
        ctx.defer_movable(writes.turn(self.priority()), |shell, turn, ctx| {
            drop(turn); // a slow method must not delay the entities of other threads
            *shell.inner.turn() = Turn::Granted;
            shell.run_isolated(ctx);
            *shell.inner.turn() = Turn::NotRequested;
        });
    }

    fn turn(&mut self) -> &mut Turn {
        &mut self.isolation.get_or_insert_with(|| Isolation::boxed(None, false)).turn
    }

    /// Runs `work` when the current write and the work that already waits for it are complete.
    pub(crate) fn await_write(
        &mut self,
        work: impl FnOnce(&mut Shell<A>, &mut Context<Shell<A>>) + Send + 'static,
    ) {
        if let Some(isolation) = &mut self.isolation {
            isolation.waiting.push_back(Box::new(work));
        }
    }

    #[inline]
    pub(crate) fn has_isolated_work(&self) -> bool {
        self.isolation.as_ref().is_some_and(|isolation| !isolation.waiting.is_empty())
    }

    /// Returns the queue in which a call must wait for a write of its own. `None`: it can run now.
    #[inline]
    pub(crate) fn isolated_calls(
        &mut self,
        ctx: &mut Context<Shell<A>>,
    ) -> Option<&mut VecDeque<Stashed<A>>> {
        let waits = self.must_await_write(ctx) || self.has_isolated_work();
        self.isolation.as_mut().filter(|_| waits).map(|isolation| &mut isolation.waiting)
    }

    /// Called after each handler, which may have seen or replaced a state that the store has not accepted yet.
    pub(crate) fn share_write(&mut self, has_succeeded: bool) {
        let Some(isolation) = &mut self.isolation else { return };
        // Timers in memory and continuations of `entity!` do not wait, and would be refused at each attempt.
        if !self.journal.is_writing() || A::METHODS.is_none() && isolation.is_active() {
            return;
        }
        isolation.trial = None;
        if has_succeeded && isolation.constraints.is_some() && self.journal.has_changed_state() {
            isolation.unwritten += 1;
            if isolation.unwritten == 2 {
                self.journal.attach(require_none());
            }
        }
    }

    /// Called after the handler of a trial. `has_reply`: the caller holds back its reply next.
    pub(crate) fn await_verdict(&mut self, mut trial: Box<Trial>, has_reply: bool) {
        if let Some(isolation) = &mut self.isolation
            && self.journal.is_writing()
        {
            trial.length = self.journal.length();
            trial.held = self.backlog.held_count() + usize::from(has_reply);
            isolation.trial = Some(trial);
        }
    }

    /// Prepares the end of the instance after the refusal of a write that cannot be undone.
    #[cold]
    pub(crate) fn give_up(&mut self, write: &Write, reason: String, ctx: &Context<Shell<A>>) {
        self.site.store().note_refusal(A::KIND, self.site.key());
        let is_repeat = self.isolation.as_deref().is_some_and(Isolation::follows_refusal);
        let error = if is_repeat || self.handler.is_async() {
            self.fail_only_post(write, reason.clone(), ctx);
            AskError::InvalidValue(Box::new(reason))
        } else {
            self.site.report(Report::LeavesTimer(self.site.store().now_ms()));
            // A request whose answer was promised may have stored something earlier.
            if self.activity.has_promised_answer() { AskError::Lost } else { AskError::NoProcess }
        };
        fail_held(self.backlog.take_held(), error);
    }

    /// Fails the post that a refused write would have removed, unless there are several. A handler of `entity!` that
    /// waits completes its post outside of a trial.
    fn fail_only_post(&self, write: &Write, reason: String, ctx: &Context<Shell<A>>) {
        let mut removals = write
            .changes
            .iter()
            .filter(|change| matches!(change, Change::Expunge { name, .. } if post::is_post(name)));
        let (Some(removal), None) = (removals.next(), removals.next()) else { return };
        let (storage, name) = (self.site.store().storage.clone(), removal.name().to_owned());
        run_in_background(ctx.node(), async move {
            // After an error, the post is handled and refused again.
            if let Ok(Some(entry)) = storage.get(&name).await
                && let Some(stored) = StoredPost::of(&entry)
            {
                drop(storage.commit(stored.failed(&reason).into()).await);
            }
        });
    }
}

impl<A: Entity> Shell<A> {
    /// Called before the handler of this message, or of a reminder. Returns `None` if it will not be undone alone.
    #[inline]
    pub(crate) fn begin_trial(&mut self, message: Option<&str>) -> Option<Box<Trial>> {
        let inner = &mut self.inner;
        if !A::SQL || inner.isolation.is_none() || inner.journal.is_writing() {
            return None;
        }
        // A method has a trial without isolation too, so that a new constraint need not end the instance.
        let is_needless = match A::METHODS {
            Some(methods) => methods.iter().any(|it| it.is_read && Some(it.message) == message),
            None => !inner.is_isolating(),
        };
        if is_needless {
            return None;
        }
        Some(Box::new(Trial {
            origin: inner.handler.origin().cloned(),
            journal: inner.journal.checkpoint(),
            state: checkpoint(self.state.as_ref()?),
            waits: inner.activity.waits(),
            length: 0,
            held: 0,
        }))
    }

    /// Called with the outcome of each write. Returns true if it was refused, and its message is now undone.
    pub(crate) fn end_trial(
        &mut self,
        outcome: &Result<bool, StorageError>,
        ctx: &mut Context<Self>,
    ) -> bool {
        let Some(isolation) = &mut self.inner.isolation else { return false };
        isolation.unwritten = 0;
        let reason = outcome.as_ref().err().and_then(refusal);
        let Some((trial, reason)) = isolation.trial.take().zip(reason) else {
            self.inner.journal.release_checkpoint();
            return false;
        };
        isolation.refused = Some(Instant::now());
        self.undo_trial(*trial, reason, ctx);
        true
    }

    fn undo_trial(&mut self, trial: Trial, reason: String, ctx: &mut Context<Self>) {
        let inner = &mut self.inner;
        // Handlers of `entity!` also have effects outside the journal, such as timers in memory.
        let can_continue = A::METHODS.is_some()
            && inner.journal.length() == trial.length
            && !inner.life.is_closing()
            && self.state.as_mut().is_some_and(|state| restore(state, Some(&trial.state[..])));
        let mut held = inner.backlog.take_held();
        let later = held.split_off(trial.held.min(held.len()));
        inner.journal.roll_back(trial.journal);
        if trial.origin.is_none() {
            tracing::warn!(upid = %ctx.upid(), reason, "a call has failed");
        }
        inner.handler.set_origin(trial.origin);
        inner.record_failure(&reason, ctx);
        fail_held(held, AskError::InvalidValue(Box::new(reason)));
        if can_continue {
            inner.activity.restore_waits(trial.waits);
            for (_, act) in later {
                inner.hold(ctx, act);
            }
            self.set_alarm(ctx);
        } else {
            self.state = None;
            inner.site.store().note_refusal(A::KIND, inner.site.key());
            inner.life.advance(life::Event::Close);
            ctx.pause();
        }
    }

    /// Handles a call that has waited for something else, unless it must now wait for a write.
    pub(crate) fn unstash(&mut self, call: Stashed<A>, ctx: &mut Context<Self>) {
        match self.inner.isolated_calls(ctx) {
            Some(calls) => calls.push_back(call),
            None => call(self, ctx),
        }
    }

    /// Runs waiting work until it begins a write. An entity that closes leaves it to its next instance.
    pub(crate) fn run_isolated(&mut self, ctx: &mut Context<Self>) {
        while !self.inner.must_await_write(ctx)
            && !self.inner.life.is_closing()
            && !self.inner.handler.is_async()
            && self.inner.backlog.queued().is_empty()
            && let Some(isolation) = &mut self.inner.isolation
            && let Some(work) = isolation.waiting.pop_front()
        {
            work(self, ctx);
        }
    }
}
