//! Handlers of entities that `await`.

use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use libproc::__private::{refusal_of, refuse};
use libproc::AsyncContext;
use libproc::prelude::*;
use parking_lot::Mutex;
use state::StorageError;

use crate::client::entities::Entities;
use crate::instance::entity::{Entity, On};
use crate::instance::scope::Scope;
use crate::instance::shell::{Inner, Shell};
use crate::instance::site::LEASE_EXPIRED;
use crate::instance::writing::Written;
use crate::routing::error::EntityError;

/// Handles messages of type `M` with an `async fn`. The macro [`entity!`](crate::entity!) implements
/// it for each `async fn`.
///
/// Other messages wait until the handler completes. The reply is sent when all events are stored. If the
/// entity is stopped before, events that were stored before the last `await` remain, and the ask fails
/// with [`Lost`](AskError::Lost), or after a panic with [`Interrupted`](AskError::Interrupted). The entity is
/// then started again, and can continue in [`Entity::started`].
///
/// Without the macro, let [`On::respond`] return [`Scope::on_async`].
pub trait AsyncOn<M: Wire>: On<M> {
    /// Handles a message and returns the reply.
    fn on_async(
        &mut self,
        message: M,
        scope: &mut AsyncScope<'_, Self>,
    ) -> impl Future<Output = M::Result> + Send;
}

/// Stores events of an entity in an [`async` handler](AsyncOn), and lets it wait for others.
///
/// Before an ask is sent, all events so far are stored. If that fails, or another node may have taken
/// over the entity meanwhile, the handler ends at this `await`. Several asks can be awaited together, for
/// example with `tokio::join!`.
pub struct AsyncScope<'a, A: Entity> {
    /// Shared by futures that are awaited together. Never locked across an `await`.
    pub(crate) inner: Mutex<&'a mut Inner<A>>,
    /// The write in progress. Kept here, so that it is completed even if the future that began it is dropped.
    writing: tokio::sync::Mutex<Option<BoxFuture<'static, Written>>>,
    /// True once the handler has waited for its events. It may have sent asks since.
    has_waited: AtomicBool,
    /// Number of the entity's changes before this handler.
    changes_before: u64,
    key: Arc<str>,
    ctx: &'a AsyncContext<Shell<A>>,
}

impl<'a, A: Entity> AsyncScope<'a, A> {
    pub(super) fn new(inner: &'a mut Inner<A>, ctx: &'a AsyncContext<Shell<A>>) -> Self {
        AsyncScope {
            key: inner.site.unescaped_key().clone(),
            changes_before: inner.activity.changes().load(Ordering::Relaxed),
            inner: Mutex::new(inner),
            writing: tokio::sync::Mutex::new(None),
            has_waited: AtomicBool::new(false),
            ctx,
        }
    }
}

impl<A: Entity> AsyncScope<'_, A> {
    /// Applies an event to the state and stores it, before anything that the entity sends later.
    pub fn keep(&mut self, state: &mut A, event: A::Event) {
        self.inner.get_mut().keep(state, event);
    }

    /// Returns the key of this entity.
    #[must_use]
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Returns the fencing token, as [`Scope::token`].
    #[must_use]
    pub fn token(&self) -> u64 {
        self.inner.lock().journal.epoch()
    }

    /// Returns the node that currently runs the entity.
    #[must_use]
    pub fn node(&self) -> &Node {
        self.ctx.node()
    }

    /// Returns the sender of the message being handled, as in [`Context::sender`].
    #[must_use]
    pub fn sender(&self) -> Option<Upid> {
        self.ctx.sender()
    }

    /// Waits until all events so far are stored. Call it before you change anything outside of the
    /// cluster, such as a file or a database. Other methods that wait do so themselves.
    pub async fn stored(&self) {
        self.store(None).await;
    }

    /// Sends `message` once all events so far are stored.
    pub fn tell<P: Accepts<M>, M: Wire>(&mut self, to: &Pid<P>, message: M) {
        self.with(|scope| scope.tell(to, message));
    }

    /// Stores all events so far, sends `message`, and returns the answer.
    ///
    /// # Errors
    /// [`AskError`] if there is no answer `within` this time. [`Deadlock`](AskError::Deadlock) if the
    /// receiver waits in an `async` handler for this entity, directly or through others.
    pub async fn ask<P: Accepts<M>, M: Wire>(
        &self,
        to: &Pid<P>,
        message: M,
        within: Duration,
    ) -> Result<M::Result, AskError> {
        self.store(None).await;
        let answer = self.ctx.ask_within(to, message, within).await;
        self.check_lease().await;
        answer
    }

    /// Stores all events so far, sends a message to the entity of type `B` with this key, and returns
    /// the reply. Times out after 30 seconds.
    ///
    /// # Errors
    /// Like [`Entities::ask`], and [`Deadlock`](AskError::Deadlock) as for [`ask`](AsyncScope::ask).
    pub async fn ask_entity<B: Entity, M: Wire + Clone>(
        &self,
        key: &str,
        message: M,
    ) -> Result<M::Result, EntityError>
    where
        B::Protocol: Accepts<M>,
    {
        let entities = self.entities::<B>().await;
        let answer = entities.ask_from(self.ctx.upid(), key, message).await;
        self.check_lease().await;
        answer
    }

    /// Stores all events so far, and sends a message to the entity of type `B` with this key. Returns
    /// when that entity has handled it, like [`Entities::tell`].
    ///
    /// # Errors
    /// Like [`Entities::tell`], and [`Deadlock`](AskError::Deadlock) as for [`ask`](AsyncScope::ask).
    pub async fn tell_entity<B: Entity, M: Wire>(
        &self,
        key: &str,
        message: M,
    ) -> Result<(), EntityError>
    where
        B::Protocol: Accepts<M>,
    {
        let told = self.entities::<B>().await.tell(key, message).await;
        self.check_lease().await;
        told
    }

    /// Returns access to the entities of a kind, once all events so far are stored.
    pub async fn entities<B: Entity>(&self) -> Entities<B> {
        self.store(None).await;
        Entities::with(self.inner.lock().site.store().router(self.ctx.node(), B::KIND))
    }

    /// Sets a reminder, like [`Scope::remind`].
    pub fn remind(&mut self, name: &str, after: Duration) {
        self.with(|scope| scope.remind(name, after));
    }

    /// Removes a reminder.
    pub fn forget(&mut self, name: &str) {
        self.with(|scope| scope.forget(name));
    }

    /// Deletes the entity when the handler completes, like [`Scope::delete`].
    pub fn delete(&mut self) {
        self.with(|scope| scope.delete());
    }

    /// Stops the entity when the handler completes. The next message starts it again.
    pub fn stop(&mut self) {
        self.with(|scope| scope.stop());
    }

    /// Calls `run` with the [`Scope`], for example to set a timer. What it starts continues after this
    /// handler.
    pub fn with<R>(&mut self, run: impl FnOnce(&mut Scope<'_, A>) -> R) -> R {
        let has_stored = self.has_stored();
        let (inner, ctx) = (&mut **self.inner.get_mut(), &self.ctx);
        let run = AssertUnwindSafe(|| ctx.with(|ctx| run(&mut Scope { inner, ctx })));
        catch_unwind(run).unwrap_or_else(|panic| {
            // The error of a refusal would claim that the message was not handled.
            let Some(error) = refusal_of(&*panic).filter(|_| has_stored) else {
                resume_unwind(panic)
            };
            drop(panic);
            panic!("the handler cannot continue with its request: {error}")
        })
    }

    /// Returns true if the handler has begun a write.
    pub(super) fn has_stored(&self) -> bool {
        self.inner.lock().activity.changes().load(Ordering::Relaxed) != self.changes_before
    }

    /// Deletes the entity if the handler, which has completed, has requested this.
    pub(super) fn delete_if_requested(&mut self) {
        if self.inner.get_mut().handler.complete_async() {
            self.with(|scope| scope.delete_now());
        }
    }

    /// Stores the rest of a handler that has completed. `pending` is its part of the entity's pending work.
    pub(super) async fn complete(&mut self, state: &mut A, pending: u32) {
        self.finish_write().await;
        self.delete_if_requested();
        let inner = self.inner.get_mut();
        inner.activity.end_waits(pending);
        inner.journal.require_attached();
        inner.note_unfinished();
        self.store(Some(state)).await;
    }

    /// Waits until all events so far are stored. If that fails, the entity stops, and the handler
    /// ends here. `state` is passed when the handler has completed.
    async fn store(&self, mut state: Option<&mut A>) {
        let mut writing = self.writing.lock().await;
        loop {
            self.await_write(&mut writing, state.is_none()).await;
            *writing = self.next_write(state.as_deref_mut());
            if writing.is_none() {
                break;
            }
        }
        self.has_waited.store(true, Ordering::Relaxed);
        self.check_lease().await;
    }

    fn next_write(&self, state: Option<&mut A>) -> Option<BoxFuture<'static, Written>> {
        let mut inner = self.inner.lock();
        inner.update_json(state.as_deref());
        let level = inner.site.store().level();
        let state = state.as_deref().map(|state| move || level.encode_snapshot(A::KIND, state));
        let write = inner
            .journal
            .write_with(state.as_ref().map(|state| state as &dyn Fn() -> Option<Vec<u8>>))?;
        inner.activity.changes().fetch_add(1, Ordering::Relaxed);
        Some(inner.store(write))
    }

    /// Completes the write in progress, if there is one.
    pub(super) async fn finish_write(&self) {
        let mut writing = self.writing.lock().await;
        self.await_write(&mut writing, false).await;
    }

    /// `is_handler` is true if the code of the handler waits for the write.
    async fn await_write(
        &self,
        writing: &mut Option<BoxFuture<'static, Written>>,
        is_handler: bool,
    ) {
        let Some(write) = writing else { return };
        let written = write.await;
        *writing = None;
        let is_full = matches!(written.0, Err(StorageError::Full));
        let is_unhandled = is_full && !self.has_waited.load(Ordering::Relaxed);
        if is_unhandled {
            self.inner.lock().activity.changes().fetch_sub(1, Ordering::Relaxed);
        }
        if let Err(why) = self.ctx.with(|ctx| self.inner.lock().written(written, ctx)) {
            // A post stays in the store, and has no asker.
            if is_full && is_handler && !self.inner.lock().inbox.awaits_handler() {
                self.ctx.with(|ctx| ctx.fail(&why));
                refuse(match is_unhandled {
                    true => AskError::StoreFull,
                    false => AskError::Interrupted,
                });
            }
            self.end(&why).await;
        }
    }

    pub(super) async fn check_lease(&self) {
        let is_valid = self.inner.lock().site.may_act();
        if !is_valid {
            self.end(LEASE_EXPIRED).await;
        }
    }

    async fn end(&self, why: &str) {
        self.ctx.with(|ctx| ctx.fail(why));
        std::future::pending().await // cancelled here
    }
}
