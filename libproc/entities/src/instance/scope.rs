//! The access of a handler to its entity. The folder `entity_macro` adds the methods that only `entity!`
//! uses.

use libproc::prelude::*;

use crate::instance::entity::Entity;
use crate::instance::life;
use crate::instance::shell::{Inner, Shell};

/// Stores events of an entity, and lets it send messages and start timers.
///
/// Messages are held back until all events so far are stored. If storing fails, they are never
/// sent.
pub struct Scope<'a, A: Entity> {
    pub(crate) inner: &'a mut Inner<A>,
    pub(crate) ctx: &'a mut Context<Shell<A>>,
}

impl<A: Entity> Inner<A> {
    pub(crate) fn keep_encoded(&mut self, state: &mut A, event: A::Event, encoded: Vec<u8>) {
        self.handler.audit().check(state);
        self.journal.append(encoded);
        state.apply(event);
        self.handler.audit().accept(state);
    }
}

impl<A: Entity> Scope<'_, A> {
    /// Returns the key of this entity.
    #[must_use]
    pub fn key(&self) -> &str {
        self.inner.site.unescaped_key()
    }

    /// Waits for `what`, and then calls `then` with the result. The future starts once all events so
    /// far are stored.
    ///
    /// The entity handles other messages in the meantime, so its state may have changed, and two
    /// entities that ask each other do not block. Use a timeout for futures that may never complete:
    /// the entity keeps running until then.
    pub fn defer<F>(
        &mut self,
        what: F,
        then: impl FnOnce(&mut A, F::Output, &mut Scope<'_, A>) + Send + 'static,
    ) where
        F: Future<Output: Send> + Send + 'static,
    {
        self.inner.activity.begin_wait();
        let work = self.inner.handler.work();
        self.inner.hold(self.ctx, move |_, ctx| {
            ctx.defer_movable(what, |shell: &mut Shell<A>, output, ctx| {
                let resume = move |shell: &mut Shell<A>, ctx: &mut Context<Shell<A>>| {
                    shell.inner.activity.end_waits(1);
                    shell.resume(work, ctx, |state, scope| then(state, output, scope));
                };
                match shell.inner.must_await_write(ctx) {
                    true => shell.inner.await_write(resume),
                    false => resume(shell, ctx),
                }
            });
        });
    }

    /// Deletes the entity: its events, snapshot and reminders, including what this handler stores. The
    /// reply is sent once it is deleted. The next message starts a new entity with this key. Posts are
    /// still delivered.
    ///
    /// Repeats of requests that have changed something still get their stored replies, until these expire. Other
    /// repeats fail with [`Erased`](AskError::Erased).
    pub fn delete(&mut self) {
        self.inner.handler.audit().cancel();
        if self.inner.handler.postpone_deletion() {
            // The steps of an `async` handler are stored as usual until it completes.
            return;
        }
        self.delete_now();
    }

    /// Like [`delete`](Scope::delete), and erases the values of all earlier replies. Their repeats fail with
    /// [`Erased`](AskError::Erased).
    pub fn erase(&mut self) {
        self.inner.handler.erase_all();
        self.delete();
    }

    pub(crate) fn delete_now(&mut self) {
        self.inner.journal.delete(self.inner.handler.erases(), self.inner.site.now_ms());
        self.inner.life.advance(life::Event::Close);
        self.ctx.pause(); // messages that have arrived are for the new entity
    }

    /// Stops the entity once all events are stored. The next message starts it again.
    pub fn stop(&mut self) {
        self.inner.life.advance(life::Event::Stop);
    }
}
