//! Takes a message from its arrival to its reply.

use std::collections::VecDeque;
use std::sync::Arc;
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
use crate::instance::shell::{Inner, Shell};
use crate::instance::transaction::Returned;
use crate::instance::writing::HELD_MAX;
use crate::node::history::{Cause, Happened};
use crate::node::meters::Meter;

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

/// A handler that has returned, for the metrics and the history.
struct Ended {
    meter: Option<Arc<Meter>>,
    began: Instant,
    /// Its message and its cause. `None`: it has neither changed anything nor failed.
    noted: Option<(&'static str, Cause)>,
    failure: Option<Box<str>>,
}

impl Ended {
    fn record<A: Entity>(self, inner: &Inner<A>) {
        let duration = self.began.elapsed();
        self.meter.inspect(|meter| meter.duration.record(duration));
        if let Some(noted) = self.noted.filter(|_| A::METHODS.is_some()) {
            inner.site.store().note(
                (A::KIND, inner.site.unescaped_key().clone()),
                noted,
                duration,
                self.failure,
            );
        }
    }
}

impl<A: On<M>, M: Wire> Handler<M> for Shell<A> {
    type Result = Soon<M::Result>;

    fn handle(&mut self, message: M, ctx: &mut Context<Self>) -> Soon<M::Result> {
        let tags = take_tags();
        let request = tags.request.map(RequestId::from_bits);
        match self.inner.handler.origin() {
            Some(_) => self.respond(message, request, ctx), // a post, a timer or a direct call
            None => self.respond_in_turn(message, request, tags.continues, ctx),
        }
    }
}

impl<A: Entity> Inner<A> {
    /// Returns the queue in which a new call must wait. `None`: it can run now.
    #[inline]
    pub(crate) fn waiting_calls(
        &mut self,
        continues: bool,
        ctx: &mut Context<Shell<A>>,
    ) -> Option<&mut VecDeque<Stashed<A>>> {
        if !continues && self.life.stash().is_some() {
            self.life.stash()
        } else if self.calls_behind_timers(ctx).is_some() {
            self.calls_behind_timers(ctx)
        } else {
            self.isolated_calls(ctx)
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
        let stash = match self.inner.waiting_calls(continues, ctx) {
            Some(calls) => calls,
            None if continues => return self.respond(message, request, ctx),
            None => return self.respond_to_new(message, request, ctx),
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
        if A::RETURNS_PROMISE
            && let Some(later) =
                request.and_then(|request| self.inner.attach(request, &message, ctx))
        {
            return Soon::Later(later);
        }
        let changes = self.inner.activity.changes().load(Ordering::Relaxed);
        let meter = self.inner.meter_of(M::NAME, ctx.node());
        let (began, cause, mut failure, mut has_acted) =
            (Instant::now(), self.inner.handler.cause(), None, false);
        let respond = |state: &mut A, scope: &mut Scope<'_, A>| {
            if let Some(request) = request {
                let fingerprint = Fingerprint::of(&message);
                if let Some(reply) = scope.inner.repeated(request, &fingerprint, scope.ctx) {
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
                            .encode_reply::<M>(value, false)
                            .unwrap_or_else(|error| refuse(error)),
                    },
                    (None, Soon::Later(_)) => Returned::default(),
                };
            let has_failed = error.is_some();
            (failure, has_acted) =
                (error.as_deref().map(Happened::shortened), scope.inner.journal.has_changed());
            // An `async` handler has taken its origin.
            match scope.inner.handler.take_origin() {
                origin if A::RETURNS_PROMISE && !has_failed => {
                    return scope.inner.promised(origin, scope.ctx);
                }
                Some(Origin::Direct) => {
                    scope.inner.end_direct(Returned { error, reply: encoded }, scope.ctx)
                }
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
            meter.failures.add(u64::from(failure.is_some() || entered.is_err()));
        }
        let cause =
            if has_acted && self.inner.journal.is_deleted() { Cause::Deletion } else { cause };
        let noted =
            (has_acted || failure.is_some() || entered.is_err()).then_some((M::NAME, cause));
        let ended = Ended { meter, began, noted, failure };
        let value = match entered {
            Ok(Soon::Now(value)) => value,
            // Callers repeat their request, so the entity need not stay for them.
            Ok(Soon::Later(later)) if A::RETURNS_PROMISE => {
                self.inner.hold(ctx, |inner, _| ended.record(inner));
                return Soon::Later(later);
            }
            Ok(Soon::Later(later)) => {
                Ended { meter: None, ..ended }.record(&self.inner);
                return Soon::Later(later.guarded(self.inner.activity.changes().clone(), changes));
            }
            Err(error) => {
                if error != AskError::NoProcess {
                    let failure = Some(Happened::shortened(&error.to_string()));
                    Ended { meter: None, failure, ..ended }.record(&self.inner);
                }
                self.inner
                    .handler
                    .take_direct()
                    .into_iter()
                    .for_each(|direct| direct.fail(error.clone()));
                return Soon::Later(Later::failed(error));
            }
        };
        if self.inner.journal.is_settled() {
            ended.record(&self.inner);
            return Soon::Now(value);
        }
        let (answer, later) = Later::new();
        self.inner.hold(ctx, move |inner, _| {
            ended.record(inner);
            answer.send(value);
        });
        Soon::Later(later)
    }
}
