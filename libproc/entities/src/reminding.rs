//! Runs the reminders of a running entity. [`reminders`](crate::reminders) has the index by which hosts start the
//! others.

use futures_util::future::{BoxFuture, OptionFuture};
use libproc::prelude::*;

use crate::entity::Entity;
use crate::journal::DueTimer;
use crate::mail::{OPERATOR, Post};
use crate::open_letters::WorkToken;
use crate::origin::Origin;
use crate::shell::{Inner, Shell};
use crate::stuck::{Stuck, Work};

/// A request of an operator about a reminder. It is sent as a post, because only the owner of an entity writes its
/// record.
#[derive(Clone, Copy)]
pub(crate) enum Order {
    Retry,
    Discard,
}

impl Order {
    /// Returns the name of the message. No protocol can have it.
    fn name(self) -> &'static str {
        match self {
            Order::Retry => "(retry a reminder)",
            Order::Discard => "(discard a reminder)",
        }
    }

    pub(crate) fn new_post(self, reminder: &str, now_ms: u64) -> Post {
        Post::new(OPERATOR.to_owned(), self.name(), reminder.into(), now_ms)
    }

    /// Returns the order in a post, and the name of its reminder. `None` for other posts.
    pub(crate) fn of(post: &Post) -> Option<(Order, String)> {
        let mut all = [Order::Retry, Order::Discard].into_iter();
        let order = all.find(|order| order.name() == post.message)?;
        Some((order, String::from_utf8_lossy(&post.body).into_owned()))
    }
}

impl<A: Entity> Inner<A> {
    /// Returns a future that records the failure of a reminder for operators.
    pub(crate) fn note_reminder(
        &self,
        name: &str,
        attempts: u32,
        error: &str,
    ) -> BoxFuture<'static, ()> {
        let stuck = Stuck::new(Work::Timer, name, error, attempts, self.journal.epoch());
        self.site.store().note_stuck(A::KIND, self.site.key(), stuck)
    }
}

impl<A: Entity> Shell<A> {
    /// Runs a due reminder, begins an attempt of a step, or posts a timer to another entity.
    pub(crate) fn run_due(
        &mut self,
        DueTimer { name, due_ms, .. }: DueTimer,
        ctx: &mut Context<Self>,
    ) -> Result<(), AskError> {
        let (now_ms, journal) = (self.inner.site.now_ms(), &mut self.inner.journal);
        let panics = journal.failures_of(&name);
        journal.begin();
        journal.set_timer(&name, None);
        if journal.action_of(&name).is_some() {
            return self.run(ctx, |_, scope| scope.run_action(&name, panics));
        }
        // The reminder may have ended the previous host.
        let is_suspect = |taken_over_ms| panics > 0 || due_ms <= taken_over_ms;
        if self.inner.site.taken_over_ms().is_some_and(is_suspect)
            && !self.inner.schedule.open_mut().has_name(&name)
        {
            self.count_reminder(name, panics, now_ms, ctx);
            return Ok(());
        }
        self.run_reminder(name, panics, now_ms, ctx)
    }

    /// Runs a reminder that was taken from the journal.
    fn run_reminder(
        &mut self,
        name: String,
        panics: u32,
        now_ms: u64,
        ctx: &mut Context<Self>,
    ) -> Result<(), AskError> {
        self.run(ctx, |state, scope| {
            let inner = &mut *scope.inner;
            if inner.schedule.open_mut().extend((&name, panics), &mut inner.journal, now_ms) {
                return;
            }
            inner.handler.set_origin(Some(Origin::Reminder { name: name.clone(), panics }));
            inner.handler.set_work(Some(WorkToken::default()));
            let length = inner.journal.length();
            state.reminded(&name, scope);
            let inner = &mut *scope.inner;
            let work = inner.handler.take_work().unwrap_or_default();
            if inner.journal.length() == length && !inner.life.is_closing() {
                inner.schedule.open_mut().open((name, panics), work, &mut inner.journal, now_ms);
            }
        })
    }

    /// Stores a reminder as if it had panicked, and then runs it. So one that ends its host runs ever less often, and
    /// is reported from its second counted attempt on.
    fn count_reminder(&mut self, name: String, panics: u32, now_ms: u64, ctx: &mut Context<Self>) {
        self.inner.journal.postpone(&name, panics, now_ms);
        self.inner.schedule.open_mut().set_counting(true);
        let error = "its host ended, or its last attempt has failed";
        let noted = (panics > 0).then(|| self.inner.note_reminder(&name, panics + 1, error));
        let run = move |shell: &mut Self, _, ctx: &mut Context<Self>| {
            let inner = &mut shell.inner;
            inner.schedule.open_mut().set_counting(false);
            // A handler may have set or removed it meanwhile.
            if !inner.is_over() && inner.journal.is_postponed(&name, panics) {
                inner.journal.begin();
                inner.journal.set_timer(&name, None);
                // An error means that the entity stops.
                let _ = shell.run_reminder(name, panics, now_ms, ctx);
            }
            shell.set_alarm(ctx);
        };
        self.inner.hold(ctx, |_, ctx| ctx.defer_movable(OptionFuture::from(noted), run));
        self.write(ctx);
    }

    /// Carries out the order of an operator, unless the reminder has succeeded or was set again.
    pub(crate) fn carry_out(&mut self, order: Order, name: &str, ctx: &mut Context<Self>) {
        let (now_ms, journal) = (self.inner.site.now_ms(), &mut self.inner.journal);
        match order {
            Order::Retry => journal.hasten(name, now_ms),
            Order::Discard if journal.is_waiting(name, now_ms) => {
                journal.set_action(name, None);
                journal.set_timer(name, None);
            }
            Order::Discard => {}
        }
        self.write(ctx);
        self.set_alarm(ctx);
    }
}
