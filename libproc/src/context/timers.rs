//! Timers of a process.

use std::time::Duration;

use actix::dev::MessageResponse;
use actix::{Handler, Message};
use tokio::time::Instant;

use super::{Context, due_after};
use crate::callback::closure;
use crate::process::Process;
use crate::timer::Timer;

/// # Timers
/// Do something later.
impl<A: Process> Context<A> {
    /// Sends `message` to this process once `after` has elapsed.
    pub fn delay<M: Message + Send + 'static>(&mut self, after: Duration, message: M) -> Timer
    where
        A: Handler<M>,
    {
        self.after(after, move |actor: &mut A, ctx: &mut Context<A>| {
            actor.handle(message, ctx).handle(ctx, None);
        })
    }

    /// Runs `then` in a turn of this process once `after` has elapsed.
    pub fn after(
        &mut self,
        after: Duration,
        then: impl FnOnce(&mut A, &mut Context<A>) + Send + 'static,
    ) -> Timer {
        let due = due_after(Instant::now(), after);
        let (timer, tell_node) = self.extras().timers.add(due, closure(then));
        if tell_node {
            self.node().alarms().set(due, self.own_handle());
        }
        timer
    }

    /// Runs `then` in a turn of this process each time `period` has elapsed, until the timer is
    /// [cancelled](Context::cancel) or the process exits. The first run is after one `period`, of at
    /// least a millisecond. Runs for which the process was too busy are skipped.
    ///
    /// ```
    /// use std::time::Duration;
    /// use libproc::prelude::*;
    ///
    /// #[derive(Default)]
    /// struct Clock { ticks: u64 }
    ///
    /// process! {
    ///     pub protocol Ticking for Clock with ctx {
    ///         started(&mut self) { ctx.every(Duration::from_secs(1), |clock, _| clock.ticks += 1); }
    ///         fn Ticks(&mut self) -> u64 { self.ticks }
    ///     }
    /// }
    /// ```
    pub fn every(
        &mut self,
        period: Duration,
        then: impl FnMut(&mut A, &mut Context<A>) + Send + 'static,
    ) -> Timer {
        let period = period.max(Duration::from_millis(1));
        self.repeat(None, due_after(Instant::now(), period), period, then)
    }

    /// Schedules the next run of a repeating timer.
    fn repeat(
        &mut self,
        number: Option<u64>,
        due: Instant,
        period: Duration,
        mut then: impl FnMut(&mut A, &mut Context<A>) + Send + 'static,
    ) -> Timer {
        let number = number.unwrap_or_else(|| self.extras().timers.new_number());
        let run = closure(move |actor: &mut A, ctx: &mut Context<A>| {
            then(actor, ctx);
            if ctx.extras().timers.repeats(number) {
                let (next, now) = (due_after(due, period), Instant::now());
                let next = if next > now { next } else { due_after(now, period) };
                ctx.repeat(Some(number), next, period, then);
            }
        });
        let (timer, tell_node) = self.extras().timers.repeat(number, due, run);
        if tell_node {
            self.node().alarms().set(due, self.own_handle());
        }
        timer
    }

    /// Cancels a timer. Returns false if it has already fired or was cancelled before.
    pub fn cancel(&mut self, timer: Timer) -> bool {
        self.timers_mut().is_some_and(|timers| timers.cancel(timer))
    }
}
