//! Sends an ask to an entity, and again if it was not handled or may be repeated.
//!
//! Only [`Asked`] depends on the type of the message, so the rest is not compiled again for each method of a program.

use std::future::ready;
use std::marker::PhantomData;
use std::net::SocketAddr;
use std::num::NonZeroU8;
use std::time::Duration;

use bytes::Bytes;
use delivery::RequestId;
use futures_util::future::{BoxFuture, FutureExt as _};
use libproc::__private::{Request, Tags};
use libproc::{Accepts, AskError, Node, Pid, Upid, Wire};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};
use values::Purpose;

use crate::client::outcomes::Detachable;
use crate::forms::fingerprint::Fingerprint;
use crate::forms::key::escape;
use crate::forms::value;
use crate::instance::entity::Entity;
use crate::instance::kind::has_promises;
use crate::node::reply_sizes;
use crate::routing::error::EntityError;
use crate::routing::protocol::NotStarted;
use crate::routing::router::{Reason, Router};

/// Longest time limit. Longer ones, such as `Duration::MAX`, would overflow the clock.
const LONGEST: Duration = Duration::from_secs(30 * 365 * 24 * 3600);
/// Total time for which a message is retried.
const AT_LEAST_ONCE: Duration = Duration::from_secs(60);
/// Half the time for which a request with an open promise is retried without any answer. It has two halves, because a
/// clock that jumps forward, as in tests, ends only one.
const ATTACHING: Duration = Duration::from_secs(30);
/// Time before its limit at which a search for an entity may end.
const SEARCH_END: Duration = Duration::from_secs(1);
/// Pause before a message that may have been handled is sent again.
const AGAIN: Duration = Duration::from_millis(50);
/// Number of hosts that may fail during the call of a method before it is no longer repeated. The method may be the
/// cause, for example with a stack overflow, and would end one host after the other.
const LOST_HOSTS_MAX: usize = 2;

/// A message of any type, with a place for its reply.
#[doc(hidden)]
pub trait Ask: Send {
    fn name(&self) -> &'static str;
    /// Sends a copy of the message at once. The future keeps the reply.
    fn attempt(
        &mut self,
        node: &Node,
        to: &Upid,
        request: Request<'_>,
    ) -> BoxFuture<'_, Result<(), AskError>>;
    fn keep_panicked(&self, node: &Node, to: &Upid);
}

/// A message of the protocol `P`.
#[doc(hidden)]
pub struct Asked<P, M: Wire> {
    /// `None`: its promise is stored, so it is not sent again.
    message: Option<M>,
    /// The JSON from which the message was decoded. `None`: it was created in Rust.
    json: Option<Bytes>,
    /// The message for other nodes. `None`: it was not needed yet.
    body: Option<Vec<u8>>,
    /// `None`: no attempt has succeeded.
    reply: Option<M::Result>,
    of: PhantomData<fn() -> P>,
}

impl<P, M: Wire> Asked<P, M> {
    /// Fails if the message cannot be sent to another node, also if the entity runs on this one.
    pub fn new(message: M, json: Option<Bytes>) -> Result<Self, EntityError> {
        let (message, body) = if json.is_none() { as_sent(message)? } else { (message, None) };
        Ok(Asked { message: Some(message), json, body, reply: None, of: PhantomData })
    }

    /// Encodes a message from JSON. The receiver decodes that too, because `Serialize` may omit a part of it.
    fn body_with(message: &M, json: &[u8], is_repeated: bool) -> Option<Vec<u8>> {
        let encoded = values::encode(message, Purpose::Arguments).ok();
        if !M::IS_VERIFIED {
            return encoded.filter(|body| !values::is_extended(body));
        }
        // With a random default, a repeat would be refused as another request with the same id.
        let differs = |again: M| Fingerprint::of(&again).differs_from(&Fingerprint::of(message));
        if encoded.is_some() && is_repeated && serde_json::from_slice(json).is_ok_and(differs) {
            return encoded;
        }
        let mut body = encoded.unwrap_or_default();
        values::attach_json(&mut body, json);
        Some(body)
    }

    pub fn into_reply(self) -> Result<M::Result, EntityError> {
        self.reply.ok_or(EntityError::Ask(AskError::Lost))
    }
}

/// Returns a message as another node would receive it, and its encoding. `None`: `protocol!` has declared it, so it has
/// the encoding of processes.
pub(crate) fn as_sent<M: Wire>(message: M) -> Result<(M, Option<Vec<u8>>), EntityError> {
    if !M::IS_VERIFIED {
        return Ok((message, None));
    }
    let subject = format_args!("an argument of `{}`", M::NAME);
    let (copy, body) = value::copy(&subject, &message).map_err(EntityError::Ask)?;
    Ok((copy, Some(body)))
}

impl<P: Accepts<M>, M: Wire + Clone> Ask for Asked<P, M> {
    fn name(&self) -> &'static str {
        M::NAME
    }

    fn attempt(
        &mut self,
        node: &Node,
        to: &Upid,
        request: Request<'_>,
    ) -> BoxFuture<'_, Result<(), AskError>> {
        let Some(message) = &self.message else { return Box::pin(ready(Err(AskError::Expired))) };
        if let (Some(json), None) = (&self.json, &self.body)
            && to.address() != node.address()
        {
            self.body = Self::body_with(message, json, request.tags.request.is_some());
        }
        // The entity passes the original reply to a caller on its node, unless it is a stored one.
        let is_copied = request.tags.request.is_some() || to.address() != node.address();
        let tags = Tags { needs_json: self.json.is_some() && is_copied, ..request.tags };
        let request = Request { body: self.body.as_deref(), tags, ..request };
        let asked = node.request(&Pid::<P>::assume(to.clone()), message.clone(), request);
        // A caller that writes JSON gets that of the original from every node.
        let needs_copy = M::IS_VERIFIED && self.json.is_none() && to.address() == node.address();
        let place = &mut self.reply;
        Box::pin(asked.map(move |reply| {
            *place = Some(if needs_copy { value::reply_as_sent(&reply?)? } else { reply? });
            Ok(())
        }))
    }

    fn keep_panicked(&self, node: &Node, to: &Upid) {
        if let Some(message) = &self.message {
            node.keep_panicked(to, message);
        }
    }
}

impl<P: Accepts<M>, M: Wire + Clone> Detachable for Asked<P, M> {
    fn drop_message(&mut self) {
        (self.message, self.json, self.body) = (None, None, None);
    }

    fn set_reply(&mut self, encoded: &[u8]) -> Result<(), AskError> {
        let Ok(reply) = values::decode(value::decodable(encoded, false)?) else {
            return Err(AskError::Undecodable);
        };
        self.reply = Some(reply);
        Ok(())
    }
}

/// How a message is sent.
#[derive(Clone, Copy)]
pub(crate) struct Sending<'a> {
    /// The sender that the entity sees.
    from: Option<&'a Upid>,
    pub(crate) until: Instant,
    /// `None`: the entity handles the message each time it arrives.
    request: Option<RequestId>,
    /// True if the message is sent again after a loss.
    is_repeated: bool,
    /// True if [`LOST_HOSTS_MAX`] applies. Released programs rely on repeats for a whole minute, and have no methods.
    is_method: bool,
    /// True if another period of [`ATTACHING`] follows `until`.
    has_second_half: bool,
    /// Notified whenever the entity reports that the promise of the request is open.
    on_pending: Option<&'a Notify>,
    /// See [`Tags::reply_room`].
    reply_room: Option<NonZeroU8>,
}

impl<'a> Sending<'a> {
    pub(crate) fn within(within: Duration) -> Sending<'a> {
        Sending {
            from: None,
            until: Instant::now() + within.min(LONGEST),
            request: None,
            is_repeated: false,
            is_method: false,
            has_second_half: false,
            on_pending: None,
            reply_room: None,
        }
    }

    pub(crate) fn repeated(request: Option<RequestId>, is_method: bool) -> Sending<'a> {
        Sending { request, is_repeated: true, is_method, ..Sending::within(AT_LEAST_ONCE) }
    }

    /// Like [`repeated`](Sending::repeated), for the message with this name to an entity of the type `A`.
    pub(crate) fn once<A: Entity>(request: RequestId, message: &str) -> Sending<'a> {
        let sending = Sending::repeated(Some(request), A::METHODS.is_some());
        let mut methods = A::METHODS.unwrap_or_default().iter();
        match const { has_promises::<A>() }
            && methods.any(|it| it.promised.is_some() && it.message == message)
        {
            true => Sending { until: Instant::now() + ATTACHING, has_second_half: true, ..sending },
            false => sending,
        }
    }

    pub(crate) fn sent_by(self, from: &'a Upid) -> Sending<'a> {
        Sending { from: Some(from), ..self }
    }

    pub(crate) fn notifying(self, on_pending: Option<&'a Notify>) -> Sending<'a> {
        Sending { on_pending, ..self }
    }

    pub(crate) fn expecting(self, reply_bytes: Option<usize>) -> Sending<'a> {
        Sending { reply_room: reply_bytes.and_then(reply_sizes::room), ..self }
    }

    pub(crate) fn until_stored(self) -> Sending<'a> {
        Sending { reply_room: reply_sizes::UNTIL_STORED, ..self }
    }

    /// Returns the terms of the next attempt.
    pub(crate) fn attempt(&self, router: &Router, to: &Upid) -> Request<'a> {
        Request {
            from: self.from,
            body: None,
            within: self.until.saturating_duration_since(Instant::now()),
            tags: Tags {
                request: self.request.map(RequestId::to_bits),
                continues: router.continues(to),
                reply_room: self.reply_room,
                ..Tags::NONE
            },
        }
    }

    /// Sends an ask to the entity with this unescaped key, until it has its reply or has failed for good.
    pub(crate) fn send(
        mut self,
        router: &'a Router,
        key: &'a str,
        ask: &'a mut dyn Ask,
    ) -> BoxFuture<'a, Result<(), EntityError>> {
        Box::pin(async move {
            let (escaped, mut last, mut lost_hosts) =
                (escape(key), None::<EntityError>, Vec::new());
            let awaits_promise = self.has_second_half;
            loop {
                let error =
                    match self.until_handled(router, &escaped, &mut *ask, &mut lost_hosts).await {
                        Err(error) if self.is_repeated => error,
                        outcome => return outcome,
                    };
                if error == EntityError::Ask(AskError::Pending) {
                    (self.until, self.has_second_half) = (Instant::now() + ATTACHING, true);
                    lost_hosts.clear();
                    if let Some(on_pending) = self.on_pending {
                        on_pending.notify_one();
                    }
                    last = Some(EntityError::Ask(AskError::Timeout)); // the method has run
                    continue;
                }
                if self.has_second_half && Instant::now() + SEARCH_END >= self.until {
                    (self.until, self.has_second_half) = (Instant::now() + ATTACHING, false);
                }
                let ends_hosts = self.is_method && lost_hosts.len() >= LOST_HOSTS_MAX;
                if ends_hosts {
                    tracing::warn!(
                        kind = router.kind(),
                        key,
                        method = ask.name(),
                        ?lost_hosts,
                        "hosts have failed during a call: it is not repeated"
                    );
                }
                let is_unreadable = self.is_method
                    && matches!(error, EntityError::NotStarted(NotStarted::Unreadable(_)));
                let is_final = ends_hosts
                    || is_unreadable
                    || !may_ask_again(&error)
                    || Instant::now() + AGAIN >= self.until;
                // The result must not claim that the message was not handled if an earlier attempt may have been.
                let earlier = last.filter(|last| error.is_unhandled() && !last.is_unhandled());
                let error = earlier.unwrap_or(error);
                if is_final {
                    return Err(error);
                }
                // The message may have been handled. `NeedsRoom` could end in status 503, which says that it was not.
                if self.request.is_some() && !awaits_promise && !error.is_unhandled() {
                    self.reply_room = None;
                }
                last = Some(error);
                sleep(AGAIN).await;
            }
        })
    }

    /// Sends an ask, again if it was not handled.
    async fn until_handled(
        &self,
        router: &Router,
        key: &str,
        ask: &mut dyn Ask,
        lost_hosts: &mut Vec<SocketAddr>,
    ) -> Result<(), EntityError> {
        let mut misses = 0;
        loop {
            let located = router.locate_for(Reason::Call, misses, key, self.until).await?;
            misses += 1;
            let asked =
                ask.attempt(router.node(), &located.upid, self.attempt(router, &located.upid));
            let to = located.into_upid();
            let answer = match self.is_repeated {
                false => asked.await,
                true => tokio::select! {
                    biased; // the same order in each run of a simulation
                    answer = asked => answer,
                    () = router.taken_over(key, &to) => {
                        add_lost_host(lost_hosts, &to);
                        return Err(EntityError::Ask(AskError::Lost)); // the router has the new address
                    }
                },
            };
            let Err(error) = answer else { return Ok(()) };
            if !matches!(error, AskError::Pending | AskError::JsonReply(_) | AskError::NeedsRoom(_))
            {
                router.forget(key);
            }
            if error == AskError::Unreachable {
                add_lost_host(lost_hosts, &to);
            }
            // With an id, `Interrupted` can also refer to an earlier attempt.
            if is_panic(&error) && (self.request.is_none() || error == AskError::Panicked) {
                ask.keep_panicked(router.node(), &to);
            }
            if !is_unhandled(&error) || Instant::now() >= self.until {
                return Err(EntityError::Ask(error));
            }
        }
    }
}

fn add_lost_host(lost_hosts: &mut Vec<SocketAddr>, entity: &Upid) {
    if !lost_hosts.contains(&entity.address()) {
        lost_hosts.push(entity.address());
    }
}

/// Returns true if the message was certainly not handled.
pub(crate) fn is_unhandled(error: &AskError) -> bool {
    matches!(error, AskError::NoProcess | AskError::Refused)
}

/// Returns true if the handler of the message has panicked.
pub(crate) fn is_panic(error: &AskError) -> bool {
    matches!(error, AskError::Panicked | AskError::Interrupted)
}

/// Returns true if sending the same message again may succeed.
pub(crate) fn may_ask_again(error: &EntityError) -> bool {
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
                | AskError::PostsTooLarge
                | AskError::Erased
                | AskError::StoreFull
                | AskError::RepliesFull
                | AskError::InvalidValue(_)
                | AskError::JsonReply(_)
                | AskError::NeedsRoom(_)
                | AskError::LimitExceeded(_)
                | AskError::Deadlock
                | AskError::Denied(_)
        ),
    }
}
