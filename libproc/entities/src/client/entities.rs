//! Client access to the entities of one kind, by key.

use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use delivery::RequestId;
use futures_util::future::BoxFuture;
use libproc::{Accepts, AskError, Node, Pid, Upid, Wire};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::client::asking::{Asked, Sending, as_sent, is_panic, is_unhandled};
use crate::client::outcomes::{Detachable, await_outcome};
use crate::forms::key::{escape, unescape};
use crate::instance::entity::Entity;
use crate::routing::error::EntityError;
use crate::routing::router::Router;

/// Default timeout of an ask.
const WITHIN: Duration = Duration::from_secs(30);

/// The entities of one kind, addressed by key. Works on any node of the cluster, and is cheap to
/// clone.
pub struct Entities<A: Entity> {
    router: Arc<Router>,
    of: PhantomData<fn() -> A>,
}

impl<A: Entity> Clone for Entities<A> {
    fn clone(&self) -> Self {
        Entities { router: self.router.clone(), of: PhantomData }
    }
}

impl<A: Entity> Entities<A> {
    /// Returns access to entities hosted by other nodes, for a node that does not host any.
    #[must_use]
    pub fn of(node: &Node) -> Entities<A> {
        Entities::with(Arc::new(Router::new(node.clone(), A::KIND, None)))
    }

    pub(crate) fn with(router: Arc<Router>) -> Entities<A> {
        let of = PhantomData;
        Entities { router, of }
    }

    /// Sends a message to the entity with this key and returns its reply. Starts the entity if it
    /// is not running. Times out after 30 seconds, and is not handled if it has not begun by then.
    ///
    /// # Errors
    /// [`EntityError`], which tells whether the message may have been handled.
    pub async fn ask<M: Wire + Clone>(
        &self,
        key: &str,
        message: M,
    ) -> Result<M::Result, EntityError>
    where
        A::Protocol: Accepts<M>,
    {
        self.ask_within(key, message, WITHIN).await
    }

    /// Like [`ask`](Entities::ask), with another timeout.
    ///
    /// # Errors
    /// [`EntityError`], which tells whether the message may have been handled.
    pub async fn ask_within<M: Wire + Clone>(
        &self,
        key: &str,
        message: M,
        within: Duration,
    ) -> Result<M::Result, EntityError>
    where
        A::Protocol: Accepts<M>,
    {
        self.send(key, message, Sending::within(within)).await
    }

    /// Like [`ask`](Entities::ask), with a sender.
    pub(crate) async fn ask_from<M: Wire + Clone>(
        &self,
        from: &Upid,
        key: &str,
        message: M,
    ) -> Result<M::Result, EntityError>
    where
        A::Protocol: Accepts<M>,
    {
        self.send(key, message, Sending::within(WITHIN).sent_by(from)).await
    }

    async fn send<M: Wire + Clone>(
        &self,
        key: &str,
        message: M,
        sending: Sending<'_>,
    ) -> Result<M::Result, EntityError>
    where
        A::Protocol: Accepts<M>,
    {
        let mut asked = Asked::<A::Protocol, M>::new(message, None)?;
        sending.send(&self.router, key, &mut asked).await?;
        asked.into_reply()
    }

    /// Like [`ask_within`](Entities::ask_within), but blocks the thread until there is a reply. For
    /// synchronous code, such as [`blocking`](libproc::blocking) work or a thread of your own.
    ///
    /// # Errors
    /// [`EntityError`], which tells whether the message may have been handled.
    ///
    /// # Panics
    /// On a thread that runs processes, like [`Node::ask_blocking`].
    pub fn ask_blocking<M: Wire + Clone>(
        &self,
        key: &str,
        message: M,
        within: Duration,
    ) -> Result<M::Result, EntityError>
    where
        A::Protocol: Accepts<M>,
    {
        let (entities, key) = (self.clone(), key.to_owned());
        let asked = async move { entities.ask_within(&key, message, within).await };
        let answered = self.router.node().block_on(asked);
        answered.unwrap_or(Err(EntityError::Ask(AskError::Lost)))
    }

    /// Repeats a message until there is a reply, for up to a minute. The message is handled at
    /// least once, possibly several times. It is sent again only after an attempt has failed or the entity
    /// was taken over, however long its handler takes.
    ///
    /// # Errors
    /// [`EntityError`] when there was no reply in time, or retrying is pointless.
    pub async fn ask_at_least_once<M: Wire + Clone>(
        &self,
        key: &str,
        message: M,
    ) -> Result<M::Result, EntityError>
    where
        A::Protocol: Accepts<M>,
    {
        self.send(key, message, Sending::repeated(None, A::METHODS.is_some())).await
    }

    /// Like [`ask_at_least_once`](Entities::ask_at_least_once), but the entity handles the message once, however
    /// often it is sent with this id. Its reply is stored with its events, and repeats get the same reply: also
    /// after the entity has moved or was deleted. After an error, call this again with the same id.
    ///
    /// The id is a [`RequestId`], or a name such as `"invoice-17"`. A name is recognized for
    /// [`Entity::NAMED_REPLIES`], and may count as new afterwards. Each type of message has its own names.
    ///
    /// Repeats also fail with `Interrupted` if a handler with `as answer` drops its answer, deletes or stops the entity
    /// before it answers, or answers from a timer or `run_async` while the entity moves. The clocks of hosts may differ
    /// by a minute.
    ///
    /// # Errors
    /// Like `ask_at_least_once`, and these errors in [`EntityError::Ask`]:
    /// - [`IdReused`](AskError::IdReused): the entity has handled a different message with this id. The order of maps
    ///   and sets does not count, nor does a field that an upgrade has added or removed.
    /// - [`Expired`](AskError::Expired): the id is older than [`Entity::REPLIES`].
    /// - [`Interrupted`](AskError::Interrupted): a handler that waits for others was cut off after it had stored
    ///   something or sent an ask. It is not begun again.
    /// - [`Busy`](AskError::Busy): the entity has 64 MiB of replies that have not expired.
    /// - [`Undecodable`](AskError::Undecodable): its host runs a release without this method.
    pub async fn ask_once<M: Wire + Clone>(
        &self,
        key: &str,
        request: impl Into<RequestId>,
        message: M,
    ) -> Result<M::Result, EntityError>
    where
        A::Protocol: Accepts<M>,
    {
        let request = of_message(request.into(), M::NAME);
        self.send(key, message, Sending::once::<A>(request, M::NAME)).await
    }

    /// Sends a message without waiting for a reply. Starts the entity if it is not running. Returns
    /// when the entity has handled the message, which it does at most once.
    ///
    /// The events of the message may not be stored yet, and are lost if the node fails at this moment.
    /// Use [`ask`](Entities::ask) to wait for that too. To send many messages, do not wait for each one,
    /// but for all together.
    ///
    /// # Errors
    /// [`EntityError`], which tells whether the message may have been handled.
    pub async fn tell<M: Wire>(&self, key: &str, message: M) -> Result<(), EntityError>
    where
        A::Protocol: Accepts<M>,
    {
        let (message, _) = as_sent(message)?;
        let (key, sending, mut next) = (escape(key), Sending::within(WITHIN), Some(message));
        let mut misses = 0;
        loop {
            let located = self.router.locate_after(misses, &key, sending.until).await?;
            misses += 1;
            let Some(message) = next.take() else {
                return Err(EntityError::Ask(AskError::Undecodable)); // it cannot be sent twice
            };
            next = message.wire_copy();
            let entity = Pid::<A::Protocol>::assume(located.upid.clone());
            let attempt = sending.attempt(&self.router, &entity);
            let delivered = self.router.node().request_receipt(&entity, message, attempt);
            drop(located);
            match delivered.await {
                Ok(()) => return Ok(()),
                Err(error) => {
                    self.router.forget(&key);
                    if is_panic(&error)
                        && let Some(message) = &next
                    {
                        self.router.node().keep_panicked(entity.upid(), message);
                    }
                    if !is_unhandled(&error) || Instant::now() >= sending.until {
                        return Err(EntityError::Ask(error));
                    }
                }
            }
        }
    }

    /// Returns the keys of all entities that have stored something, and of those that are running, in
    /// their order: up to `most` keys after `after`, and at most 10,000. Begin with an empty text, and
    /// continue after the last key until the list is empty. Characters that are
    /// [escaped](EntityError::InvalidKey) sort like `@`, and the empty key is not listed.
    ///
    /// # Errors
    /// [`EntityError`] when no host could list them.
    pub async fn keys(&self, after: &str, most: u32) -> Result<Vec<String>, EntityError> {
        let keys = self.router.keys(&escape(after), most).await?;
        Ok(keys.iter().map(|key| unescape(key)).collect())
    }

    /// Returns the current address of an entity. It can be linked to and passed on like that of any
    /// process, and becomes invalid when the entity moves.
    ///
    /// # Errors
    /// [`EntityError`] when the entity could not be started.
    pub async fn whereis(&self, key: &str) -> Result<Pid<A::Protocol>, EntityError> {
        let key = escape(key);
        self.router.forget(&key);
        let located = self.router.locate(&key, Instant::now() + WITHIN).await?;
        Ok(Pid::assume(located.upid.clone()))
    }
}

/// Gives each type of message its own names.
fn of_message(request: RequestId, message: &str) -> RequestId {
    match request.is_named() {
        true => RequestId::named(&format!("{message}/{}", request.to_bits())),
        false => request,
    }
}

/// How the crate `durable` sends a call. It is repeated if it only reads, or has an id.
#[doc(hidden)]
#[derive(Clone, Copy)]
pub struct CallTerms<'a> {
    pub request: Option<RequestId>,
    pub is_read: bool,
    /// Notified while the promise of the call is open.
    pub on_pending: Option<&'a Notify>,
}

/// The part of a call that is sent. A call of a promise with large arguments has two parts.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum CallPart {
    Whole,
    /// Fails with `NeedsRoom` once the promise is stored, unless it has a small outcome already.
    Arguments,
    /// Waits for the stored promise, and needs no message.
    Outcome,
}

/// [`Entities`] of any kind.
#[doc(hidden)]
pub trait SendsCalls: Sync {
    /// With `reply_bytes`, the call fails with `NeedsRoom` if the entity expects a larger reply.
    fn send_call<'a>(
        &'a self,
        key: &'a str,
        ask: &'a mut dyn Detachable,
        terms: CallTerms<'a>,
        part: CallPart,
        reply_bytes: Option<usize>,
    ) -> BoxFuture<'a, Result<(), EntityError>>;
}

impl<A: Entity> SendsCalls for Entities<A> {
    fn send_call<'a>(
        &'a self,
        key: &'a str,
        ask: &'a mut dyn Detachable,
        terms: CallTerms<'a>,
        part: CallPart,
        reply_bytes: Option<usize>,
    ) -> BoxFuture<'a, Result<(), EntityError>> {
        let request = terms.request.map(|request| of_message(request, ask.name()));
        let sending = match request {
            _ if terms.is_read => Sending::repeated(None, A::METHODS.is_some()),
            None => Sending::within(WITHIN),
            Some(request) => Sending::once::<A>(request, ask.name()),
        };
        let sending = sending.notifying(terms.on_pending).expecting(reply_bytes);
        match (part, request) {
            (CallPart::Arguments, Some(_)) => sending.until_stored().send(&self.router, key, ask),
            (CallPart::Outcome, Some(request)) => {
                await_outcome(sending, &self.router, (key, request), ask)
            }
            (CallPart::Whole, _) | (_, None) => sending.send(&self.router, key, ask),
        }
    }
}
