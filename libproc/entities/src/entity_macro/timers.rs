//! Timers of `entity!` that exist only in memory.

use std::any::TypeId;
use std::time::Duration;

use libproc::prelude::*;

use crate::instance::entity::Entity;
use crate::instance::scope::Scope;
use crate::instance::waits::memory_timers::Running;
use crate::instance::waits::open_posts::{TimerToken, WorkToken};

/// Identifies a timer of an entity, for [`Scope::cancel`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EntityTimer {
    timer: Timer,
    /// `None`: the entity does not wait for this timer. Otherwise, true if [`Entity::started`] sets it
    /// again after a move.
    is_repeated: Option<bool>,
}

/// # Timers
/// Do something later, in memory. [`remind`](Scope::remind) also works after the entity was stopped.
impl<A: Entity> Scope<'_, A> {
    /// Calls `then` after a delay. The entity keeps running until then, however long it receives no
    /// message. The timer is lost with the node: see [`remind`](Scope::remind).
    ///
    /// An entity with such a timer does not move to another node, unless [`Entity::started`] has set the
    /// timer, or its function has kept setting it again since then: `started` restarts such timers on the
    /// new node.
    pub fn after(
        &mut self,
        after: Duration,
        then: impl FnOnce(&mut A, &mut Scope<'_, A>) + Send + 'static,
    ) {
        self.start_timer(after, then);
    }

    /// Like [`after`](Scope::after), but returns the timer, so that it can be
    /// [cancelled](Scope::cancel).
    pub fn start_timer(
        &mut self,
        after: Duration,
        then: impl FnOnce(&mut A, &mut Scope<'_, A>) + Send + 'static,
    ) -> EntityTimer {
        let (timers, function) = (self.inner.activity.timers(), type_of(&then));
        let is_repeated = timers.begin(function);
        let running = match timers.running() {
            Running::Message => Running::Message,
            Running::Start | Running::Timer(_) => Running::Timer(function),
        };
        let work = self.inner.handler.work().as_ref().map(WorkToken::for_timer);
        let timer = self.ctx.after(after, move |shell, ctx| {
            shell.inner.activity.timers().end(is_repeated);
            shell.inner.activity.timers().set_running(running);
            shell.resume(work.and_then(TimerToken::begin), ctx, then);
            shell.inner.activity.timers().set_running(Running::Message);
        });
        EntityTimer { timer, is_repeated: Some(is_repeated) }
    }

    /// Calls `then` each time `period` has elapsed, until the timer is [cancelled](Scope::cancel) or the
    /// entity stops or moves. It does not keep an idle entity running. So set it in
    /// [`Entity::started`], for example to delete what has expired.
    pub fn every(
        &mut self,
        period: Duration,
        mut then: impl FnMut(&mut A, &mut Scope<'_, A>) + Send + 'static,
    ) -> EntityTimer {
        let timer = self.ctx.every(period, move |shell, ctx| {
            // An error means that the entity stops.
            let _ = shell.enter(ctx, |state, scope| then(state, scope));
        });
        EntityTimer { timer, is_repeated: None }
    }

    /// Cancels a timer. Returns false if it has already fired or was cancelled before.
    pub fn cancel(&mut self, timer: EntityTimer) -> bool {
        let is_cancelled = self.ctx.cancel(timer.timer);
        if let Some(is_repeated) = timer.is_repeated.filter(|_| is_cancelled) {
            self.inner.activity.timers().end(is_repeated);
        }
        is_cancelled
    }
}

fn type_of<F: 'static>(_: &F) -> TypeId {
    TypeId::of::<F>()
}
