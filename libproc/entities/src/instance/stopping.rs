//! How an entity stops: when it is idle, when it moves, when memory is short, and when its host stops.

use std::time::Duration;

use libproc::prelude::*;
use tokio::time::Instant;

use crate::instance::entity::Entity;
use crate::instance::life::{Action, Event};
use crate::instance::shell::Shell;
use crate::instance::site::{CloseReason, Report};
use crate::storage::opening::Ownership;

/// Interval at which a closing entity checks whether all requests are answered.
const CHECK: Duration = Duration::from_millis(5);
/// Time after a takeover for which an entity does not move, in milliseconds. Its next instance would not know that its
/// posts may have ended a host, and would not [count the attempts](crate::instance::posts::attempts). Hosts find them
/// within this time.
const COUNTING_MS: u64 = 6000;
/// Maximum time for which a host keeps the ownership of an entity that has made room.
const PARKED: Duration = Duration::from_secs(300);

impl<A: Entity> Shell<A> {
    pub(crate) fn close_if_idle(&mut self, ctx: &mut Context<Self>) {
        if self.inner.activity.check_idle()
            && !self.inner.has_imminent_timer()
            && !self.inner.journal.is_costly_to_open()
        {
            self.close(ctx);
        }
        ctx.after(A::IDLE, Self::close_if_idle);
    }

    /// Stops the entity if it has done nothing since it started, or only runs because it is costly to open.
    pub(crate) fn close_if_unused(&mut self, ctx: &mut Context<Self>) {
        let is_kept = self.inner.journal.is_costly_to_open() && self.inner.activity.is_still_idle();
        if (is_kept || self.inner.activity.is_unused()) && !self.owes_answer() {
            self.close(ctx);
        }
    }

    /// Stops the entity to save memory, unless it has work. An evicted entity stops even if it has subscribers or
    /// waiting calls. As a last resort, it also stops while it runs steps.
    pub(crate) fn make_room(&mut self, ctx: &mut Context<Self>) {
        let inner = &mut self.inner;
        // An entity that was started ahead of its timer is started again in time.
        let awaits_request = inner.activity.awaits_first_use() && !inner.has_imminent_timer();
        let eviction = inner.activity.seat().filter(|seat| seat.is_evicted());
        let has_work = match eviction.map(|seat| seat.is_last_resort()) {
            Some(true) => false,
            Some(false) => !inner.activity.can_move(inner.activity.has_promised_answer()),
            None => {
                inner.activity.pending() > 0
                    || inner.inbox.is_reading()
                    || inner.has_due_timer() // the host would start it again at once
                    || !inner.journal.is_settled()
                    || self.owes_answer()
            }
        };
        match self.inner.activity.seat() {
            Some(seat) if has_work || awaits_request => seat.stay(),
            Some(_) | None => self.close(ctx),
        }
    }

    /// Stops the entity at the request of its host. It moves only when no timer, ask or answer is
    /// pending, because these are lost, except for timers that it sets at each start.
    pub(crate) fn close_for(&mut self, why: CloseReason, ctx: &mut Context<Self>) {
        match why {
            CloseReason::Moves => {
                let now_ms = self.inner.site.now_ms();
                let may_count = self
                    .inner
                    .site
                    .taken_over_ms()
                    .is_some_and(|at_ms| now_ms.abs_diff(at_ms) < COUNTING_MS);
                if self.inner.activity.can_move(self.owes_answer()) && !may_count {
                    self.close(ctx);
                }
            }
            // The host asks again.
            CloseReason::HostStops { .. }
                if self.inner.activity.has_attempts()
                    && self.inner.site.store().attempts.has_grace() => {}
            CloseReason::HostStops { until, lingers } => {
                self.advance_life(Event::HostStops { now: Instant::now(), until, lingers }, ctx);
            }
        }
    }

    /// Returns true if the entity has promised an answer that it has not sent yet.
    fn owes_answer(&self) -> bool {
        self.inner.activity.has_promised_answer()
            || !self.inner.backlog.queued().is_empty()
            || self.inner.schedule.has_calls()
            || self.inner.has_isolated_work()
    }

    /// Passes an event to the [`Life`](crate::instance::life::Life) of the entity, and carries out the resulting
    /// action.
    pub(crate) fn advance_life(&mut self, event: Event, ctx: &mut Context<Self>) {
        let Some(action) = self.inner.life.advance(event) else { return };
        match action {
            Action::Check => self.check_answers(ctx),
            Action::CheckLater { unstashes } => {
                ctx.after(CHECK, Self::check_answers);
                while unstashes
                    && self.inner.life.stash().is_some()
                    && !self.inner.handler.is_async()
                    && self.inner.backlog.queued().is_empty()
                {
                    self.advance_life(Event::Ready, ctx);
                }
            }
            Action::Begin(respond) => match self.inner.calls_behind_timers(ctx) {
                Some(calls) => calls.push_back(respond),
                None => self.unstash(respond, ctx),
            },
            Action::Finish(unhandled) => {
                if let messages @ 1.. = unhandled.len() {
                    tracing::info!(upid = %ctx.upid(), messages, "messages not delivered: the entity stops");
                }
                drop(unhandled); // they fail with `NoProcess`, like those that remain in the mailbox
                ctx.pause();
                self.inner.site.report(Report::Answered);
                self.write(ctx);
            }
            Action::Exit(panic) => {
                self.inner.report_next_timer();
                match panic {
                    Some(panic) => std::panic::resume_unwind(panic),
                    None => {
                        self.offer_parking();
                        ctx.terminate();
                    }
                }
            }
        }
    }

    /// Lets the host keep the ownership of an entity that exits to make room. Not for `entity!`, whose token must grow
    /// with each start, not for a blank entity, whose record is removed when it is released, and not for one that
    /// abandons attempts of steps.
    fn offer_parking(&mut self) {
        let makes_room = self.inner.activity.seat().is_some_and(|seat| seat.is_asked());
        let journal = &self.inner.journal;
        if makes_room
            && A::METHODS.is_some()
            && !self.inner.activity.has_waits()
            && !journal.is_deleted()
            && !journal.record().is_blank()
        {
            let ownership = Ownership { epoch: journal.epoch(), length: journal.length() };
            self.inner
                .site
                .report(Report::MakesRoom(ownership, Instant::now() + A::IDLE.min(PARKED)));
        }
    }

    fn check_answers(&mut self, ctx: &mut Context<Self>) {
        let (owes_answer, has_waits) = (self.owes_answer(), self.inner.activity.has_waits());
        self.advance_life(Event::Checked { now: Instant::now(), owes_answer, has_waits }, ctx);
    }

    fn close(&mut self, ctx: &mut Context<Self>) {
        self.inner.life.advance(Event::Close);
        self.write(ctx);
    }
}
