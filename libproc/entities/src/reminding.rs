//! Runs the reminders of a running entity. [`reminders`](crate::reminders) has the index by which hosts start the others.

use std::time::Duration;

use libproc::prelude::*;

use crate::entity::Entity;
use crate::open_letters::WorkToken;
use crate::origin::Origin;
use crate::shell::Shell;

impl<A: Entity> Shell<A> {
    /// Sets a timer for the next reminder. If the entity is stopped before, its host starts it again
    /// in time.
    pub(crate) fn await_reminder(&mut self, ctx: &mut Context<Self>) {
        let next = self
            .inner
            .journal
            .next_reminder()
            .filter(|_| !self.inner.is_over() && !self.inner.has_queued_reminder());
        let awaited = self.inner.awaited.as_ref().map(|(due, _)| *due);
        if next == awaited {
            return;
        }
        if let Some((_, timer)) = self.inner.awaited.take() {
            ctx.cancel(timer);
        }
        if let Some(due) = next {
            let after = Duration::from_millis(due.saturating_sub(self.inner.entity_store.now_ms()));
            self.inner.awaited = Some((due, ctx.after(after, Self::run_due_reminders)));
        }
    }

    fn run_due_reminders(&mut self, ctx: &mut Context<Self>) {
        self.inner.awaited = None;
        self.inner.was_asked = true;
        // Reminders that these handlers set are later than this, and wait for another turn.
        let now_ms = self.inner.entity_store.now_ms();
        while !self.inner.is_over() && !self.inner.has_queued_reminder() {
            self.inner.journal.begin();
            let Some((name, panics)) = self.inner.journal.take_due(now_ms) else {
                break;
            };
            let reminded = self.run(ctx, |state, scope| {
                let inner = &mut *scope.inner;
                if inner.reminders.extend((&name, panics), &mut inner.journal, now_ms) {
                    return;
                }
                inner.origin = Some(Origin::Reminder { name: name.clone(), panics });
                inner.inbox.work = Some(WorkToken::default());
                let length = inner.journal.length();
                state.reminded(&name, scope);
                let inner = &mut *scope.inner;
                let work = inner.inbox.work.take().unwrap_or_default();
                if inner.journal.length() == length && !inner.is_closing {
                    inner.reminders.open((name, panics), work, &mut inner.journal, now_ms);
                }
            });
            if reminded.is_err() {
                return;
            }
        }
        self.await_reminder(ctx);
    }
}
