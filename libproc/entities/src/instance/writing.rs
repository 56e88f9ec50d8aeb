//! Writes the journal of a running entity to the store, and holds back its replies and messages until then.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use libproc::__private::refuse;
use libproc::prelude::*;
use libproc::text::Chain;
use libproc::trace;
use state::StorageError;

use crate::forms::task::{QUEUE, TASKS};
use crate::forms::trace::StoredTrace;
use crate::forms::{json, post};
use crate::instance::entity::Entity;
use crate::instance::life;
use crate::instance::shell::{Inner, Shell};
use crate::node::copies::Priority;
use crate::routing::{followers, router};
use crate::storage::commit::{Verdict, decide, refusal};
use crate::storage::entity_store::EntityStore;
use crate::storage::journal::Write;
use crate::storage::timer_index::earlier;

/// Minimum size of a large state, in bytes. While memory is short, the host drops the encoded form of such a state
/// between methods, and gives the reads and writes of its entity a high priority.
const LARGE_STATE: usize = 4 << 10;
/// Size in bytes from which changes count as a write while they wait for the previous one. The estimated memory of
/// each entity includes smaller ones.
const COUNTED_MIN: usize = 2 << 10;
/// Time that a write may take before the entity stops. Pending asks then fail.
const PATIENCE: Duration = Duration::from_secs(10);
/// Maximum number of replies and messages that are held back. If it is exceeded, the entity stops.
pub(crate) const HELD_MAX: usize = 65_536;

/// A reply or message that is held back until the events before it are stored.
pub(crate) type Held<A> = Box<dyn FnOnce(&mut Inner<A>, &mut Context<Shell<A>>) + Send>;

/// A write, and whether it has succeeded. After a conflict, it has [`Write::creates`] only if it was never applied.
pub(crate) type Written = (Result<bool, StorageError>, Write);

/// Drops held actions. The asks whose replies are among them fail with `error`.
pub(crate) fn fail_held<A: Entity>(held: VecDeque<(u64, Held<A>)>, error: AskError) {
    // An answer that is dropped while a refusal unwinds gets its error.
    drop(catch_unwind(AssertUnwindSafe(move || {
        let _held = held;
        refuse(error);
    })));
}

/// Makes an action continue the current trace when it is released.
#[inline]
fn in_current_trace<A: Entity>(act: Held<A>) -> Held<A> {
    let Some(context) = trace::current() else { return act };
    Box::new(move |inner, ctx| {
        let _trace = trace::resume(context);
        act(inner, ctx);
    })
}

impl<A: Entity> Inner<A> {
    /// Runs an action now, or once all events so far are stored.
    pub(crate) fn hold(
        &mut self,
        ctx: &mut Context<Shell<A>>,
        act: impl FnOnce(&mut Inner<A>, &mut Context<Shell<A>>) + Send + 'static,
    ) {
        if self.journal.is_settled() {
            return act(self, ctx);
        }
        self.backlog.hold(self.journal.length(), in_current_trace(Box::new(act)));
    }

    #[inline]
    fn holds_scarce_memory(&self) -> bool {
        self.journal.snapshot_bytes() >= LARGE_STATE && self.site.store().residents.is_crowded()
    }

    /// Returns the priority of the entity's reads and writes. It cannot be unloaded while it waits for one.
    pub(crate) fn priority(&self) -> Priority {
        if self.holds_scarce_memory() { Priority::High } else { Priority::Normal }
    }

    /// Adds the JSON copy of a state to the next write, if the kind has one.
    pub(crate) fn update_json(&mut self, state: Option<&A>) {
        if A::SQL
            && let Some(state) = state
        {
            self.journal.update_json(|| json::encode(A::KIND, self.site.unescaped_key(), state));
        }
    }

    /// Returns a future that stores a write.
    pub(crate) fn store(&self, write: Write) -> BoxFuture<'static, Written> {
        store(self.site.store().clone(), A::KIND, A::VERSION, write)
    }

    /// Runs the actions that were held for a write, and notifies read models. If the write has failed,
    /// returns the reason with which the entity must end.
    pub(crate) fn written(
        &mut self,
        (kept, write): Written,
        ctx: &mut Context<Shell<A>>,
    ) -> Result<(), String> {
        match &kept {
            Err(StorageError::Full) => fail_held(self.backlog.take_held(), AskError::StoreFull),
            Err(error) => {
                if let Some(reason) = refusal(error) {
                    self.give_up(&write, reason, ctx);
                }
            }
            Ok(_) => {}
        }
        if !kept.map_err(|error| format!("cannot store its events: {}", Chain(&error)))? {
            return Err("another node has taken it over".to_owned());
        }
        self.journal.written(&write);
        followers::report(ctx.node(), A::KIND, self.site.key());
        if self.journal.has_had_tasks()
            && write.changes.iter().any(|it| it.name().starts_with(TASKS))
        {
            followers::report(ctx.node(), QUEUE, "");
        }
        for (kind, key) in write.receivers {
            if kind == A::KIND {
                self.site.notify(key);
                continue;
            }
            let router = self.site.store().router(ctx.node(), kind);
            ctx.defer_movable(router::wake(router, key), |_, (), _| {});
        }
        while let Some(act) = self.backlog.release(self.journal.stored_length()) {
            act(self, ctx);
        }
        Ok(())
    }
}

impl<A: Entity> Shell<A> {
    /// Starts the write that creates the record, if that is missing.
    pub(crate) fn create_record(&mut self, ctx: &mut Context<Self>) {
        if self.inner.journal.is_tentative() {
            self.inner.journal.require_record();
            self.write(ctx);
        }
    }

    /// Starts the next write, if there are events to store. If everything is stored, stops the entity if that was
    /// requested, or begins the next `async` handler.
    pub(crate) fn write(&mut self, ctx: &mut Context<Self>) {
        if let (Some(seat), Some(state)) = (self.inner.activity.seat(), &self.state) {
            seat.measure(self.inner.journal.stored_bytes(), state);
        }
        self.inner.activity.update_seat(|| self.inner.journal.stored_bytes());
        if self.inner.handler.is_async() {
            return; // the handler writes, and calls this at its end
        }
        self.inner.note_unfinished();
        self.inner.update_json(self.state.as_ref());
        let level = self.inner.site.store().level();
        let state = || level.encode_snapshot(A::KIND, self.state.as_ref()?);
        if let Some(write) = self.inner.journal.write(state) {
            ctx.defer_movable(self.inner.store(write), |shell, written, ctx| {
                // The work that has waited for this write may belong to other requests.
                let _trace = StoredTrace::NONE.enter();
                if matches!(written.0, Ok(false)) && written.1.creates.is_some() {
                    fail_held(shell.inner.backlog.take_held(), AskError::NoProcess);
                    return ctx.terminate();
                }
                let is_undone = A::SQL && shell.end_trial(&written.0, ctx);
                if !is_undone && let Err(why) = shell.inner.written(written, ctx) {
                    return ctx.fail(why);
                }
                shell.write(ctx);
                if shell.inner.has_isolated_work() {
                    shell.run_isolated(ctx);
                }
            });
        }
        let bytes = self.inner.journal.next_write_bytes();
        self.inner.unwritten =
            (bytes >= COUNTED_MIN).then(|| self.inner.site.store().residents.writes.count(bytes));
        if self.inner.backlog.held_count() > HELD_MAX {
            ctx.fail("the store is too slow: too many replies are waiting for events to be stored");
        }
        self.inner.check_invariants(ctx);
        if self.inner.journal.is_settled() {
            if self.inner.holds_scarce_memory() {
                self.inner.journal.forget_current_state();
            }
            if self.inner.life.is_closing() {
                self.advance_life(life::Event::Settled, ctx);
            } else if let Some(queued) = self.inner.backlog.next_queued() {
                (queued.begin)(self, queued.work, ctx);
            }
        }
    }
}

/// Stores a write of an entity of this kind and version.
fn store(
    entity_store: Arc<EntityStore>,
    kind: &'static str,
    version: u32,
    mut write: Write,
) -> BoxFuture<'static, Written> {
    let bytes = write.changes.iter().map(state::Change::size).sum();
    let copy = entity_store.residents.writes.count(bytes);
    Box::pin(async move {
        let _copy = copy;
        let storage = &*entity_store.storage;
        // Rare steps are boxed, so that this future stays small.
        if let Some(Some(time_ms)) = write.earlier_index
            && let Err(error) = Box::pin(earlier::announce(storage, write.entity(), time_ms)).await
        {
            return (Err(error), write);
        }
        let stored = match write.removes.as_deref() {
            Some((names, record, erase)) => {
                if let Some(condition) = write.creates.as_deref() {
                    let created =
                        entity_store.create_blank((names, record), write.was, condition, PATIENCE);
                    let created = Box::pin(created).await;
                    if !matches!(created, Ok(true)) {
                        return (created, write);
                    }
                    write.creates = None;
                }
                let erase = (record.batches_until_ms > 0).then_some(*erase);
                Box::pin(entity_store.delete(names, record, write.was, &write.changes, erase)).await
            }
            None => {
                let versions = (write.creates.is_none().then_some(write.was), Some(write.becomes));
                let verdict =
                    decide(storage, &write.changes, write.record(), versions, PATIENCE).await;
                if let (Some(condition), Ok(Verdict::Conflict | Verdict::Overtaken)) =
                    (&write.creates, &verdict)
                {
                    entity_store.note_lost_creation(condition);
                }
                write.creates.take_if(|_| matches!(verdict, Ok(Verdict::Overtaken)));
                verdict.map(|verdict| verdict == Verdict::Applied)
            }
        };
        if let (Some(time_ms), Ok(true)) = (write.earlier_index, &stored) {
            // If this fails, the entity is started without need.
            let _ = Box::pin(earlier::update(storage, write.entity(), move |_| time_ms)).await;
        }
        if version > 0 && matches!(stored, Ok(true)) && write.removes.is_none() {
            Box::pin(entity_store.note_version(kind, version, post::key_of(write.record()))).await;
        }
        (stored, write)
    })
}
