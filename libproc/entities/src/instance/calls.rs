//! Takes a message from its arrival to its reply.

use std::sync::atomic::Ordering;

use delivery::RequestId;
use libproc::__private::{current_deadline, refuse, take_tags};
use libproc::Soon;
use libproc::prelude::*;
use tokio::time::Instant;

use crate::forms::fingerprint::Fingerprint;
use crate::instance::entity::{Entity, On};
use crate::instance::origin::Origin;
use crate::instance::scope::Scope;
use crate::instance::shell::Shell;
use crate::instance::transaction::Returned;
use crate::instance::writing::HELD_MAX;

/// Handles a stashed request.
pub(crate) type Stashed<A> = Box<dyn FnOnce(&mut Shell<A>, &mut Context<Shell<A>>) + Send>;

/// The answer to a message that is not being handled yet. If it is dropped, the ask fails with
/// [`NoProcess`](AskError::NoProcess), so that its sender can safely send it again.
pub(crate) struct Unhandled<T>(Option<Answer<T>>);

impl<T> Unhandled<T> {
    pub(crate) fn new() -> (Unhandled<T>, Later<T>) {
        let (answer, later) = Later::new();
        (Unhandled(Some(answer)), later.handling())
    }

    /// Returns the answer, because the handler begins.
    pub(crate) fn begin(mut self) -> Answer<T> {
        self.0.take().expect("taken only here and on drop")
    }
}

impl<T> Drop for Unhandled<T> {
    fn drop(&mut self) {
        if let Some(answer) = self.0.take() {
            answer.fail(AskError::NoProcess);
        }
    }
}

impl<A: On<M>, M: Wire> Handler<M> for Shell<A> {
    type Result = Soon<M::Result>;

    fn handle(&mut self, message: M, ctx: &mut Context<Self>) -> Soon<M::Result> {
        let tags = take_tags();
        let request = tags.request.map(RequestId::from_bits);
        match self.inner.handler.origin() {
            Some(_) => self.respond(message, request, ctx), // a post or a timer
            None => self.respond_in_turn(message, request, tags.continues, ctx),
        }
    }
}

impl<A: Entity> Shell<A> {
    /// Handles a request, unless it must wait for due timers, a write or the next instance. `continues`: work in
    /// progress depends on it.
    fn respond_in_turn<M: Wire>(
        &mut self,
        message: M,
        request: Option<RequestId>,
        continues: bool,
        ctx: &mut Context<Self>,
    ) -> Soon<M::Result>
    where
        A: On<M>,
    {
        let stash = match self.inner.life.stash() {
            Some(stash) if !continues => stash,
            _ => match self.inner.calls_behind_timers(ctx) {
                Some(calls) => calls,
                None => match self.inner.isolated_calls(ctx) {
                    Some(calls) => calls,
                    None if continues => return self.respond(message, request, ctx),
                    None => return self.respond_to_new(message, request, ctx),
                },
            },
        };
        if stash.len() >= HELD_MAX {
            return Soon::Later(Later::failed(AskError::Busy));
        }
        let ((answer, later), deadline) = (Unhandled::new(), current_deadline());
        let respond = move |shell: &mut Self, ctx: &mut Context<Self>| {
            let answer = answer.begin();
            if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                return answer.fail(AskError::Timeout);
            }
            match shell.respond_to_new(message, request, ctx) {
                Soon::Now(value) => answer.send(value),
                Soon::Later(later) => later.forward(answer),
            }
        };
        stash.push_back(Box::new(ctx.postponed(respond)));
        Soon::Later(later)
    }

    /// Handles a request on which no work in progress depends.
    fn respond_to_new<M: Wire>(
        &mut self,
        message: M,
        request: Option<RequestId>,
        ctx: &mut Context<Self>,
    ) -> Soon<M::Result>
    where
        A: On<M>,
    {
        self.inner.handler.set_late(self.inner.site.last_start().has_passed());
        let reply = self.respond(message, request, ctx);
        self.inner.handler.set_late(false);
        reply
    }

    /// Handles a message. With a `request`, only if it was not handled before.
    fn respond<M: Wire>(
        &mut self,
        message: M,
        request: Option<RequestId>,
        ctx: &mut Context<Self>,
    ) -> Soon<M::Result>
    where
        A: On<M>,
    {
        self.inner.activity.note_use();
        let changes = self.inner.activity.changes().load(Ordering::Relaxed);
        let meter = self.inner.meter_of(M::NAME, ctx.node());
        let (began, mut has_failed) = (Instant::now(), false);
        let respond = |state: &mut A, scope: &mut Scope<'_, A>| {
            if let Some(request) = request {
                let fingerprint = Fingerprint::of(&message);
                if let Some(reply) = scope.inner.repeated(request, &fingerprint) {
                    return reply;
                }
                scope.inner.handler.set_origin(Some(Origin::Request(request, fingerprint)));
            }
            let queued = scope.inner.backlog.queued().len();
            let reply = state.respond(message, scope);
            let Returned { error, reply: encoded } =
                match (scope.inner.handler.take_returned(), &reply) {
                    (Some(returned), _) => returned,
                    (None, Soon::Now(value)) => Returned {
                        error: None,
                        reply: scope
                            .inner
                            .encode_reply::<M>(value)
                            .unwrap_or_else(|error| refuse(error)),
                    },
                    (None, Soon::Later(_)) => Returned::default(),
                };
            has_failed = error.is_some();
            // An `async` handler has taken its origin.
            match scope.inner.handler.take_origin() {
                Some(Origin::Request(request, message)) => {
                    return scope.inner.store_reply(request, message, (reply, encoded), scope.ctx);
                }
                // Nobody would see this error otherwise.
                Some(Origin::Post(stored)) if has_failed && stored.post.then.is_none() => {
                    scope.inner.handler.set_origin(Some(Origin::Post(stored)));
                    scope.inner.record_failure(&error.unwrap_or_default(), scope.ctx);
                }
                Some(Origin::Post(stored)) => {
                    if let (Some(then), Soon::Now(_)) = (&stored.post.then, &reply) {
                        scope.inner.send_reply(then, &encoded);
                    }
                    let runs_async = scope.inner.backlog.queued().len() > queued;
                    return scope.inner.handled_post(stored, reply, runs_async, scope.ctx);
                }
                Some(Origin::Timer(post)) => match (&post.then, &reply, error) {
                    (Some(then), Soon::Now(_), _) => scope.inner.send_reply(then, &encoded),
                    (None, _, Some(error)) => {
                        scope.inner.handler.set_origin(Some(Origin::Timer(post)));
                        scope.inner.record_failure(&error, scope.ctx);
                    }
                    _ => {}
                },
                Some(Origin::Reminder { .. }) | None => {}
            }
            reply
        };
        let trial = self.begin_trial(Some(M::NAME));
        let entered = {
            let _counts = crate::node::meters::CountsUnwinding(meter.as_deref());
            self.enter(ctx, respond)
        };
        if let Some(trial) = trial {
            self.inner.await_verdict(trial, matches!(entered, Ok(Soon::Now(_))));
        }
        if let Some(meter) = meter.as_ref().filter(|_| !matches!(entered, Err(AskError::NoProcess)))
        {
            meter.calls.add(1);
            meter.failures.add(u64::from(has_failed || entered.is_err()));
        }
        let timed = move || meter.inspect(|meter| meter.duration.record(began.elapsed()));
        let value = match entered {
            Ok(Soon::Now(value)) => value,
            Ok(Soon::Later(later)) => {
                return Soon::Later(later.guarded(self.inner.activity.changes().clone(), changes));
            }
            Err(error) => return Soon::Later(Later::failed(error)),
        };
        if self.inner.journal.is_settled() {
            timed();
            return Soon::Now(value);
        }
        let (answer, later) = Later::new();
        self.inner.hold(ctx, move |_, _| {
            timed();
            answer.send(value);
        });
        Soon::Later(later)
    }
}
