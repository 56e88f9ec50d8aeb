//! Requests that an entity handles once, however often they are sent.

use std::num::NonZeroU8;
use std::sync::Arc;

use delivery::RequestId;
use libproc::__private::{refuse, require_value};
use libproc::prelude::*;
use libproc::{Node, Soon};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_bytes::ByteBuf;
use values::{Purpose, decode};

use crate::forms::fingerprint::Fingerprint;
use crate::forms::value::{self, Encoded};
use crate::instance::entity::Entity;
use crate::instance::origin::Origin;
use crate::instance::scope::Scope;
use crate::instance::shell::{Inner, Shell};
use crate::node::background::spawn_worker;
use crate::node::reply_sizes;
use crate::storage::entity_store::EntityStore;
use crate::storage::replies::Recalled;
use crate::storage::unloaded_replies::Unloaded;

/// Sends an encoded reply to one of the askers of a request.
pub(crate) struct Asker {
    send: Box<dyn FnOnce(&Encoded) + Send>,
    /// The [room](reply_sizes::room) that it has reserved. `None`: it takes any reply.
    pub(crate) room: Option<NonZeroU8>,
}

impl Asker {
    /// Returns an asker that decodes the reply itself.
    pub(crate) fn of_bytes(answer: Answer<ByteBuf>, room: Option<NonZeroU8>) -> Asker {
        let send = |reply: &Encoded| match reply.clone() {
            Ok(reply) => answer.send(reply.into()),
            Err(error) => answer.fail(error),
        };
        Asker { send: Box::new(send), room }
    }

    pub(crate) fn send(self, reply: &Encoded) {
        (self.send)(reply);
    }

    pub(crate) fn load(self, node: &Node, store: Arc<EntityStore>, reply: Unloaded) {
        match reply_sizes::check(reply.bytes, self.room) {
            Ok(()) => drop(spawn_worker(
                node,
                Box::pin(async move {
                    let reply = store.load_reply(reply).await;
                    self.send(&reply);
                }),
            )),
            Err(error) => self.send(&Err(error)),
        }
    }
}

fn value_in(reply: &Encoded, needs_json: bool) -> Result<&[u8], AskError> {
    value::decodable(reply.as_deref().map_err(AskError::clone)?, needs_json)
}

/// `needs_json`: see [`value::decodable`].
pub(crate) fn asker<R: Serialize + DeserializeOwned + Send + 'static>(
    needs_json: bool,
    room: Option<NonZeroU8>,
) -> (Asker, Later<R>) {
    let (answer, later) = Later::new();
    let send = move |reply: &Encoded| match value_in(reply, needs_json).map(decode::<R>) {
        Ok(Ok(reply)) => answer.send(reply),
        Ok(Err(_)) => answer.fail(AskError::Undecodable),
        Err(error) => answer.fail(error),
    };
    (Asker { send: Box::new(send), room }, later)
}

impl<A: Entity> Inner<A> {
    /// Returns the reply to a request that was handled before, or `None` if it is new.
    pub(crate) fn recall<R>(
        &mut self,
        request: RequestId,
        decode: fn(&[u8]) -> Result<R, values::Error>,
    ) -> Result<Option<R>, AskError> {
        match self.journal.recall(request, self.site.now_ms()) {
            Recalled::New => Ok(None),
            Recalled::Begun if self.handler.has_begun(request) => Ok(None),
            Recalled::Begun => Err(AskError::Interrupted),
            Recalled::Replied(reply) if require_value(reply).is_err() => Err(AskError::Undecodable),
            Recalled::Replied(reply) => decode(reply).map(Some).map_err(|_| AskError::Undecodable),
            // Happens only if `Scope::once` gets the request id of an earlier call of a method.
            Recalled::Unloaded(_) => Err(AskError::IdReused),
            Recalled::Erased => Err(AskError::Erased),
            Recalled::Expired => Err(AskError::Expired),
            Recalled::Full if A::METHODS.is_some() => Err(AskError::RepliesFull),
            Recalled::Full => Err(AskError::Busy),
        }
    }

    /// Like [`recall`](Inner::recall), and ends the handler if the request must not be handled.
    pub(crate) fn replied<R: Serialize + DeserializeOwned>(
        &mut self,
        request: RequestId,
    ) -> Option<R> {
        self.recall(request, decode).unwrap_or_else(|error| refuse(error))
    }

    /// Encodes a reply for repeats of its request. Ends the handler if that fails.
    pub(crate) fn reply_to_remember<R: Serialize + DeserializeOwned>(&self, reply: &R) -> Vec<u8> {
        self.site
            .store()
            .level()
            .encode_for_repeats(reply, true)
            .unwrap_or_else(|error| refuse(error))
    }

    /// Encodes a reply for a post. Ends the handler if it would not come back.
    pub(crate) fn reply_to_post<R: Serialize + DeserializeOwned>(&self, reply: &R) -> Vec<u8> {
        self.site.store().level().encode_reply(reply).unwrap_or_else(|error| refuse(error))
    }

    /// Encodes the reply of the current handler, also for a caller on this node, so that the result of a call does not
    /// depend on the host. Empty if nothing needs to be verified. `needs_value`: its JSON is not enough for an HTTP
    /// response.
    pub(crate) fn encode_reply<M: Wire>(&self, reply: &M::Result, needs_value: bool) -> Encoded {
        match self.handler.origin() {
            Some(Origin::Post(stored)) if stored.post.then.is_none() => Ok(Vec::new()),
            Some(Origin::Timer(post)) if post.then.is_none() => Ok(Vec::new()),
            Some(Origin::Request(request, _)) if !needs_value => {
                let for_json = self.handler.needs_json() || request.is_named();
                self.site.store().level().encode_for_repeats(reply, for_json)
            }
            Some(_) => self.site.store().level().encode_reply(reply),
            None if needs_value => value::encode(&"the reply", reply, Purpose::Reply),
            None if M::IS_VERIFIED => value::encode_for_caller(reply),
            None => Ok(Vec::new()),
        }
    }

    pub(crate) fn remember(&mut self, request: RequestId, reply: Vec<u8>) {
        let now_ms = self.site.now_ms();
        self.journal.remember((request, None), reply, now_ms);
    }

    /// Like [`remember`](Inner::remember), for the first entry of a request of `ask_once`.
    pub(crate) fn remember_first(
        &mut self,
        request: RequestId,
        message: Fingerprint,
        reply: Vec<u8>,
    ) {
        let now_ms = self.site.now_ms();
        self.journal.remember((request, Some(message)), reply, now_ms);
    }

    /// Returns the reply to a request with an id, if it is a repeat. Ends the handler if the id belongs to another
    /// message.
    pub(crate) fn repeated<R>(
        &mut self,
        request: RequestId,
        message: &Fingerprint,
        ctx: &mut Context<Shell<A>>,
    ) -> Option<Soon<R>>
    where
        R: Serialize + DeserializeOwned + Send + 'static,
    {
        let now_ms = self.site.now_ms();
        if self.journal.is_reused(request, message, now_ms) {
            refuse(AskError::IdReused);
        }
        if self.backlog.has_askers(request) {
            return Some(Soon::Later(self.await_promised(request)));
        }
        let instead = match self.journal.recall(request, now_ms) {
            Recalled::New => return None,
            Recalled::Unloaded(reply) if const { A::METHODS.is_some() } => {
                let (asker, later) = asker(self.handler.needs_json(), self.handler.reply_room());
                let reply = reply.clone();
                self.load_for(asker, reply, ctx);
                return Some(Soon::Later(later));
            }
            Recalled::Replied(reply) => reply_sizes::check(reply.len(), self.handler.reply_room())
                .and_then(|()| value::decodable(reply, self.handler.needs_json()))
                .err(),
            _ => None,
        };
        match instead {
            Some(error) => Some(self.fail_after_write(error, ctx)),
            None => self.replied(request).map(Soon::Now),
        }
    }

    /// Gives an asker a stored reply that is not in memory.
    fn load_for(&mut self, asker: Asker, reply: Unloaded, ctx: &mut Context<Shell<A>>) {
        // The batch may still be on its way to the store.
        self.hold(ctx, move |inner, ctx| asker.load(ctx.node(), inner.site.store().clone(), reply));
    }

    /// Returns an answer that fails when all changes so far are stored.
    pub(super) fn fail_after_write<R: Send + 'static>(
        &mut self,
        error: AskError,
        ctx: &mut Context<Shell<A>>,
    ) -> Soon<R> {
        let (answer, later) = Later::new();
        self.hold(ctx, move |_, _| answer.fail(error));
        Soon::Later(later)
    }

    fn await_promised<R: Serialize + DeserializeOwned + Send + 'static>(
        &mut self,
        request: RequestId,
    ) -> Later<R> {
        let (asker, later) = asker(self.handler.needs_json(), self.handler.reply_room());
        self.backlog.add_asker(request, asker);
        later
    }

    /// Stores the reply to a request with an id, now or when it is available. `encoded` is empty for a later one.
    pub(crate) fn store_reply<R>(
        &mut self,
        request: RequestId,
        message: Fingerprint,
        (reply, encoded): (Soon<R>, Vec<u8>),
        ctx: &mut Context<Shell<A>>,
    ) -> Soon<R>
    where
        R: Serialize + DeserializeOwned + Send + 'static,
    {
        self.remember_first(request, message, encoded);
        let Soon::Later(later) = reply else { return reply };
        let level = self.site.store().level();
        let reply = async move {
            level.encode_for_repeats(&later.await.ok_or(AskError::Interrupted)?, true)
        };
        ctx.defer_movable(reply, move |shell, reply, ctx| {
            // An error means that the entity stops.
            let _ = shell.enter(ctx, |_, scope| scope.reply_as_promised(request, reply));
        });
        Soon::Later(self.await_promised(request))
    }
}

impl<A: Entity> Scope<'_, A> {
    fn reply_as_promised(&mut self, request: RequestId, reply: Encoded) {
        if let Ok(reply) = &reply {
            self.inner.remember(request, reply.clone());
        }
        let askers = self.inner.backlog.take_askers(request);
        self.inner.hold(self.ctx, move |_, _| {
            askers.into_iter().for_each(|asker| asker.send(&reply));
        });
    }
}
