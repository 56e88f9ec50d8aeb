//! Client access to the entities of one kind, by key.

use std::marker::PhantomData;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use delivery::RequestId;
use libproc::__private::{Request, Tags};
use libproc::{Accepts, AskError, Node, Pid, Upid, Wire};
use tokio::time::{Instant, sleep};

use crate::entity::Entity;
use crate::error::EntityError;
use crate::key::{escape, unescape};
use crate::router::Router;

/// Default timeout of an ask.
const WITHIN: Duration = Duration::from_secs(30);
/// Longest time limit. Longer ones, such as `Duration::MAX`, would overflow the clock.
const LONGEST: Duration = Duration::from_secs(30 * 365 * 24 * 3600);
/// Total time for which a message is retried.
const AT_LEAST_ONCE: Duration = Duration::from_secs(60);
/// Pause before a message that may have been handled is sent again.
const AGAIN: Duration = Duration::from_millis(50);
/// Number of hosts that may fail during the call of a method before it is no longer repeated. The method may be the cause, for
/// example with a stack overflow, and would end one host after the other.
const LOST_HOSTS_MAX: usize = 2;

/// How a message is sent.
#[derive(Clone, Copy)]
struct Sending<'a> {
    /// The sender that the entity sees.
    from: Option<&'a Upid>,
    until: Instant,
    /// `None`: the entity handles the message each time it arrives.
    request: Option<RequestId>,
    /// True if the message is sent again after a loss.
    is_repeated: bool,
}

impl<'a> Sending<'a> {
    fn within(within: Duration) -> Sending<'a> {
        Sending {
            from: None,
            until: Instant::now() + within.min(LONGEST),
            request: None,
            is_repeated: false,
        }
    }

    /// Returns the terms of the next attempt.
    fn attempt(&self, router: &Router, to: &Upid) -> Request<'a> {
        Request {
            from: self.from,
            within: self.until.saturating_duration_since(Instant::now()),
            tags: Tags {
                request: self.request.map(RequestId::to_bits),
                continues: router.continues(to),
            },
        }
    }
}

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
        self.send(key, message, Sending::within(within), &mut Vec::new()).await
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
        let sending = Sending { from: Some(from), ..Sending::within(WITHIN) };
        self.send(key, message, sending, &mut Vec::new()).await
    }

    /// Sends an ask, again if it was not handled.
    async fn send<M: Wire + Clone>(
        &self,
        key: &str,
        message: M,
        sending: Sending<'_>,
        lost_hosts: &mut Vec<SocketAddr>,
    ) -> Result<M::Result, EntityError>
    where
        A::Protocol: Accepts<M>,
    {
        let (key, node) = (escape(key), self.router.node());
        let mut misses = 0;
        loop {
            let located = self.router.locate_after(misses, &key, sending.until).await?;
            misses += 1;
            let to = Pid::<A::Protocol>::assume(located.upid.clone());
            let asked = node.request(&to, message.clone(), sending.attempt(&self.router, &to));
            drop(located);
            let answer = match sending.is_repeated {
                false => asked.await,
                true => tokio::select! {
                    biased; // the same order in each run of a simulation
                    answer = asked => answer,
                    () = self.router.taken_over(&key, &to) => {
                        add_lost_host(lost_hosts, to.upid());
                        return Err(EntityError::Ask(AskError::Lost)); // the router has the new address
                    }
                },
            };
            let error = match answer {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            self.router.forget(&key);
            if error == AskError::Unreachable {
                add_lost_host(lost_hosts, to.upid());
            }
            // With an id, `Interrupted` can also refer to an earlier attempt.
            if is_panic(&error) && (sending.request.is_none() || error == AskError::Panicked) {
                node.keep_panicked(&to, &message);
            }
            if !is_unhandled(&error) || Instant::now() >= sending.until {
                return Err(EntityError::Ask(error));
            }
        }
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
        self.repeat(key, None, message).await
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
    /// - [`IdReused`](AskError::IdReused): the entity has handled a different message with this id. The order of maps and
    ///   sets does not count, nor does a field that an upgrade has added or removed.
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
        let mut request: RequestId = request.into();
        if request.is_named() {
            request = RequestId::named(&format!("{}/{}", M::NAME, request.to_bits()));
        }
        self.repeat(key, Some(request), message).await
    }

    async fn repeat<M: Wire + Clone>(
        &self,
        key: &str,
        request: Option<RequestId>,
        message: M,
    ) -> Result<M::Result, EntityError>
    where
        A::Protocol: Accepts<M>,
    {
        let sending = Sending { request, is_repeated: true, ..Sending::within(AT_LEAST_ONCE) };
        let (mut last, mut lost_hosts) = (None::<EntityError>, Vec::new());
        loop {
            let error = match self.send(key, message.clone(), sending, &mut lost_hosts).await {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            // Released programs rely on repeats for a whole minute, and have no methods.
            let ends_hosts = A::METHODS.is_some() && lost_hosts.len() >= LOST_HOSTS_MAX;
            if ends_hosts {
                tracing::warn!(
                    kind = A::KIND,
                    key,
                    method = M::NAME,
                    ?lost_hosts,
                    "hosts have failed during a call: it is not repeated"
                );
            }
            let is_final =
                ends_hosts || !may_ask_again(&error) || Instant::now() + AGAIN >= sending.until;
            // The result must not claim that the message was not handled if an earlier attempt may have been.
            let earlier = last.filter(|last| error.is_unhandled() && !last.is_unhandled());
            let error = earlier.unwrap_or(error);
            if is_final {
                return Err(error);
            }
            last = Some(error);
            sleep(AGAIN).await;
        }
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

fn add_lost_host(lost_hosts: &mut Vec<SocketAddr>, entity: &Upid) {
    if !lost_hosts.contains(&entity.address()) {
        lost_hosts.push(entity.address());
    }
}

/// Returns true if the message was certainly not handled.
fn is_unhandled(error: &AskError) -> bool {
    matches!(error, AskError::NoProcess | AskError::Refused)
}

/// Returns true if the handler of the message has panicked.
fn is_panic(error: &AskError) -> bool {
    matches!(error, AskError::Panicked | AskError::Interrupted)
}

/// Returns true if sending the same message again may succeed.
fn may_ask_again(error: &EntityError) -> bool {
    match error {
        EntityError::InvalidKey(_) => false,
        EntityError::NoHost(_) | EntityError::NotStarted(_) => true,
        EntityError::Ask(error) => !matches!(
            error,
            AskError::NotAccepted
                | AskError::Undecodable
                | AskError::TooLarge
                | AskError::Panicked
                | AskError::Interrupted
                | AskError::Expired
                | AskError::IdReused
                | AskError::InvalidReceiver
                | AskError::StateTooLarge
                | AskError::Erased
                | AskError::StoreFull
                | AskError::Deadlock
                | AskError::Denied(_)
        ),
    }
}
