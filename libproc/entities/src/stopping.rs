//! How an entity stops: when it is idle, when it moves, when memory is short, and when its host stops.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use delivery::RequestId;
use libproc::__private::current_deadline;
use libproc::Soon;
use libproc::prelude::*;
use tokio::time::Instant;

use crate::async_handlers::Unhandled;
use crate::entity::{Entity, On};
use crate::host::CloseReason;
use crate::shell::Shell;
use crate::writing::HELD_MAX;

/// Interval at which a closing entity checks whether all requests are answered.
const CHECK: Duration = Duration::from_millis(5);
/// Time for which a closing entity waits for asks and futures that no request depends on.
const BACKGROUND: Duration = Duration::from_secs(2);
/// Time after a takeover for which an entity does not move, in milliseconds. Its next instance would not know that its
/// mail may have ended a host, and would not [count the attempts](crate::attempts). Hosts find the mail within this
/// time.
const COUNTING_MS: u64 = 6000;

/// Handles a stashed request.
pub(crate) type Stashed<A> = Box<dyn FnOnce(&mut Shell<A>, &mut Context<Shell<A>>) + Send>;

/// State of an entity that stops once its requests are answered.
pub(crate) struct Finishing<A: Entity> {
    since: Instant,
    /// Time at which the entity stops in any case.
    until: Instant,
    /// True while the entity waits for messages from other entities that are finishing.
    lingers: bool,
    /// New requests, which are for its next instance. They are handled in the second half of the time, because an
    /// answer may depend on them. `None`: new requests no longer wait.
    stash: Option<VecDeque<Stashed<A>>>,
}

/// Returns the time from which no `async` handler of a new request begins on a host that stops at `until`. The last
/// quarter of the time is left for the handler that is running then.
pub(crate) fn last_start_before(until: Instant) -> Instant {
    until - until.saturating_duration_since(Instant::now()) / 4
}

impl<A: Entity> Shell<A> {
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
        let last_start = self.inner.last_start.get();
        self.inner.is_late = last_start.is_some_and(|last| Instant::now() >= *last);
        let reply = self.respond(message, request, ctx);
        self.inner.is_late = false;
        reply
    }

    pub(crate) fn close_if_idle(&mut self, ctx: &mut Context<Self>) {
        if !std::mem::take(&mut self.inner.was_asked) && self.inner.pending == 0 {
            self.close(ctx);
        }
        ctx.after(A::IDLE, Self::close_if_idle);
    }

    /// Stops the entity to save memory, unless it has work.
    pub(crate) fn make_room(&mut self, ctx: &mut Context<Self>) {
        let has_work =
            self.inner.pending > 0 || self.owes_answer() || self.inner.inbox.is_reading();
        match &self.inner.seat {
            Some(seat) if has_work || !self.inner.journal.is_settled() => seat.stay(),
            Some(_) | None => self.close(ctx),
        }
    }

    /// Stops the entity at the request of its host. It moves only when no timer, ask or answer is
    /// pending, because these are lost, except for timers that it sets at each start.
    pub(crate) fn close_for(&mut self, why: CloseReason, ctx: &mut Context<Self>) {
        match why {
            CloseReason::Moves => {
                // A request that has waited for longer than the idle time is probably given up.
                let is_awaited = self.owes_answer() && self.inner.was_asked;
                let now_ms = self.inner.entity_store.now_ms();
                let may_count = self
                    .inner
                    .taken_over_ms
                    .is_some_and(|at_ms| now_ms.abs_diff(at_ms) < COUNTING_MS);
                if self.inner.pending == self.inner.timers.repeated && !is_awaited && !may_count {
                    self.close(ctx);
                }
            }
            CloseReason::HostCloses { until, lingers } => match &mut self.inner.finishing {
                Some(finishing) => finishing.lingers &= lingers,
                None => {
                    self.inner.finishing = Some(Box::new(Finishing {
                        since: Instant::now(),
                        until,
                        lingers,
                        stash: Some(VecDeque::new()),
                    }));
                    self.finish(ctx);
                }
            },
        }
    }

    /// Handles a request, unless it must wait for due timers or for the next instance. `continues`: work in progress
    /// depends on it.
    pub(crate) fn respond_in_turn<M: Wire>(
        &mut self,
        message: M,
        request: Option<RequestId>,
        continues: bool,
        ctx: &mut Context<Self>,
    ) -> Soon<M::Result>
    where
        A: On<M>,
    {
        let stash = match self.inner.finishing.as_deref_mut() {
            Some(Finishing { stash: Some(stash), .. }) if !continues => stash,
            _ => match self.inner.calls_behind_timers(ctx) {
                Some(calls) => calls,
                None if continues => return self.respond(message, request, ctx),
                None => return self.respond_to_new(message, request, ctx),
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

    /// Handles the stashed requests, until one of them has an `async` handler.
    fn unstash(&mut self, ctx: &mut Context<Self>) {
        while !self.inner.is_handling
            && self.inner.queued.is_empty()
            && let Some(finishing) = &mut self.inner.finishing
        {
            let Some(respond) = finishing.stash.as_mut().and_then(VecDeque::pop_front) else {
                finishing.stash = None;
                return;
            };
            match self.inner.calls_behind_timers(ctx) {
                Some(calls) => calls.push_back(respond),
                None => respond(self, ctx),
            }
        }
    }

    /// Returns true if the entity has promised an answer that it has not sent yet.
    fn owes_answer(&self) -> bool {
        Arc::strong_count(&self.inner.changes) > 1
            || !self.inner.queued.is_empty()
            || self.inner.alarm.has_calls()
    }

    /// Stops the entity if all its requests are answered or the time is over, and checks again later
    /// otherwise.
    fn finish(&mut self, ctx: &mut Context<Self>) {
        let owes_answer = self.owes_answer();
        let Some(finishing) = self.inner.finishing.as_deref() else {
            return;
        };
        let (now, &Finishing { since, until, lingers, .. }) = (Instant::now(), finishing);
        let works = self.inner.pending > self.inner.timers.count && now < since + BACKGROUND;
        if now < until && (owes_answer || works || lingers) {
            ctx.after(CHECK, Self::finish);
            if now >= since + (until - since) / 2 {
                self.unstash(ctx);
            }
            return;
        }
        // Stashed requests fail with `NoProcess`, like those that remain in the mailbox.
        let finishing = self.inner.finishing.as_mut();
        let unhandled = finishing.and_then(|finishing| finishing.stash.take());
        if let Some(messages @ 1..) = unhandled.map(|unhandled| unhandled.len()) {
            tracing::info!(upid = %ctx.upid(), messages, "messages not delivered: the entity stops");
        }
        ctx.pause();
        let key = self.inner.key.clone();
        self.inner.host.run(move |host, _| host.answered(&key));
        self.close(ctx);
    }

    fn close(&mut self, ctx: &mut Context<Self>) {
        self.inner.is_closing = true;
        self.write(ctx);
    }
}
