//! Requests that an entity handles once, however often they are sent.

use delivery::RequestId;
use libproc::__private::refuse;
use libproc::Soon;
use libproc::prelude::*;
use serde::Serialize;
use serde::de::DeserializeOwned;
use values::{Purpose, decode};

use crate::async_scope::AsyncScope;
use crate::entity::Entity;
use crate::fingerprint::Fingerprint;

use crate::origin::Origin;
use crate::replies::Recalled;
use crate::scope::Scope;
use crate::shell::{Inner, Shell};
use crate::value::{self, Encoded};

/// Sends an encoded reply to one of the askers of a request.
pub(crate) type Asker = Box<dyn FnOnce(&Encoded) + Send>;

impl<A: Entity> Inner<A> {
    /// Returns the reply to a request that was handled before, or `None` if it is new.
    fn recall<R>(
        &mut self,
        request: RequestId,
        decode: fn(&[u8]) -> Result<R, values::Error>,
    ) -> Result<Option<R>, AskError> {
        match self.journal.recall(request, self.site.now_ms()) {
            Recalled::New => Ok(None),
            Recalled::Begun if self.handler.has_begun(request) => Ok(None),
            Recalled::Begun => Err(AskError::Interrupted),
            Recalled::Replied(reply) => decode(reply).map(Some).map_err(|_| AskError::Undecodable),
            Recalled::Erased => Err(AskError::Erased),
            Recalled::Expired => Err(AskError::Expired),
            Recalled::Full if A::METHODS.is_some() => Err(AskError::RepliesFull),
            Recalled::Full => Err(AskError::Busy),
        }
    }

    /// Like [`recall`](Inner::recall), and ends the handler if the request must not be handled.
    fn replied<R: Serialize + DeserializeOwned>(&mut self, request: RequestId) -> Option<R> {
        self.recall(request, decode).unwrap_or_else(|error| refuse(error))
    }

    /// Encodes a reply for the store. Ends the handler if it would not come back.
    pub(crate) fn reply_to_store<R: Serialize + DeserializeOwned>(&self, reply: &R) -> Vec<u8> {
        self.site.store().level().encode_reply(reply).unwrap_or_else(|error| refuse(error))
    }

    /// Encodes the reply of the current handler, also for a caller on this node, so that the result of a call does not
    /// depend on the host. Empty if nothing needs to be verified.
    pub(crate) fn encode_reply<M: Wire>(&self, reply: &M::Result) -> Encoded {
        match self.handler.origin() {
            Some(Origin::Post(stored)) if stored.post.then.is_none() => Ok(Vec::new()),
            Some(Origin::Timer(post)) if post.then.is_none() => Ok(Vec::new()),
            Some(_) => self.site.store().level().encode_reply(reply),
            None if M::IS_VERIFIED => value::encode(&"the reply", reply, Purpose::Reply),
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
    ) -> Option<Soon<R>>
    where
        R: Serialize + DeserializeOwned + Send + 'static,
    {
        let now_ms = self.site.now_ms();
        if self.journal.is_reused(request, message, now_ms) {
            refuse(AskError::IdReused);
        }
        match self.backlog.has_askers(request) {
            true => Some(Soon::Later(self.await_promised(request))),
            false => self.replied(request).map(Soon::Now),
        }
    }

    fn await_promised<R: Serialize + DeserializeOwned + Send + 'static>(
        &mut self,
        request: RequestId,
    ) -> Later<R> {
        let (answer, later) = Later::new();
        let asker = move |reply: &Encoded| match reply.as_deref().map(decode::<R>) {
            Ok(Ok(reply)) => answer.send(reply),
            Ok(Err(_)) => answer.fail(AskError::Undecodable),
            Err(error) => answer.fail(error.clone()),
        };
        self.backlog.add_asker(request, Box::new(asker));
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
        let reply = async move { level.encode_reply(&later.await.ok_or(AskError::Interrupted)?) };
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
            askers.into_iter().for_each(|asker| asker(&reply));
        });
    }
}

/// # Repeated requests
/// Handle a request once, although its sender repeats it.
impl<A: Entity> Scope<'_, A> {
    /// Calls `handle`, unless this request was handled before: then returns the same reply again. The
    /// reply is stored together with the events, so this also works after a restart on another node.
    ///
    /// [`Entities::ask_once`](crate::Entities::ask_once) does this for any message. Use this method if the
    /// [`RequestId`] is a field of the message, and send that with
    /// [`ask_at_least_once`](crate::Entities::ask_at_least_once):
    ///
    /// ```
    /// use entities::{Entity, RequestId, Store, entity};
    /// # use libproc::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Default, Serialize, Deserialize)]
    /// # struct Account { total: u64 }
    /// # impl Entity for Account {
    /// #     const KIND: &'static str = "account";
    /// #     type Protocol = Banking;
    /// #     type Event = u64;
    /// #     fn apply(&mut self, amount: u64) { self.total += amount }
    /// # }
    ///
    /// entity! {
    ///     pub protocol Banking for Account with scope {
    ///         fn Deposit(&mut self, request: RequestId, amount: u64) -> u64 {
    ///             scope.once(self, request, |account, scope| {
    ///                 scope.keep(account, amount);
    ///                 account.total
    ///             })
    ///         }
    ///     }
    /// }
    /// # libproc::run_alone(async {
    /// # let node = Node::bind("127.0.0.1:0").await?;
    /// # let accounts = Store::with(&node, state::MemoryStorage::default()).host::<Account>()?;
    /// let deposit = Deposit { request: RequestId::new(), amount: 5 };
    /// assert_eq!(accounts.ask_at_least_once("ada", deposit.clone()).await?, 5);
    /// assert_eq!(accounts.ask_at_least_once("ada", deposit).await?, 5);
    /// # node.shutdown().await;
    /// # Ok(()) }).unwrap();
    /// ```
    ///
    /// The limits are those of `ask_once`. Beyond them, the handler ends here and stores nothing, and the ask fails
    /// with [`Expired`](AskError::Expired) or [`Busy`](AskError::Busy). Call this before the handler changes the state:
    /// otherwise the entity must be started again, as after a panic. Unlike `ask_once`, this does not see the message:
    /// any request with the same id counts as a repeat.
    pub fn once<R: Serialize + DeserializeOwned>(
        &mut self,
        state: &mut A,
        request: RequestId,
        handle: impl FnOnce(&mut A, &mut Scope<'_, A>) -> R,
    ) -> R {
        if let Some(reply) = self.inner.replied(request) {
            return reply;
        }
        let reply = handle(state, self);
        let encoded = self.inner.reply_to_store(&reply);
        self.inner.remember(request, encoded);
        reply
    }
}

/// # Repeated requests
/// Handle a request once, although its sender repeats it.
impl<A: Entity> AsyncScope<'_, A> {
    /// Like [`Scope::once`], for work that waits. If it is cut off after it has stored something, repeats fail with
    /// [`Interrupted`](AskError::Interrupted).
    pub async fn once<R: Serialize + DeserializeOwned>(
        &mut self,
        state: &mut A,
        request: RequestId,
        handle: impl AsyncFnOnce(&mut A, &mut AsyncScope<'_, A>) -> R,
    ) -> R {
        if let Some(reply) = self.replied(request) {
            return reply;
        }
        self.inner.get_mut().remember(request, Vec::new());
        let reply = handle(state, self).await;
        let inner = self.inner.get_mut();
        inner.remember(request, inner.reply_to_store(&reply));
        reply
    }

    /// Returns the reply to a request that was handled before. Ends the handler beyond the limits of [`Scope::once`].
    ///
    /// # Panics
    /// Beyond these limits, if the handler has stored something. Its ask then fails with
    /// [`Interrupted`](AskError::Interrupted).
    #[must_use]
    pub fn replied<R: DeserializeOwned>(&self, request: RequestId) -> Option<R> {
        let recalled = self.inner.lock().recall(request, values::decode_unrepaired);
        recalled.unwrap_or_else(|error| {
            assert!(!self.has_stored(), "the handler cannot continue with its request: {error}");
            refuse(error)
        })
    }

    /// Remembers the reply to a request, together with all events since the last `await`. Unlike
    /// [`once`](AsyncScope::once), it cannot verify that the reply can be decoded.
    pub fn remember(&mut self, request: RequestId, reply: &impl Serialize) {
        self.inner.get_mut().remember(request, crate::record::encode(reply));
    }
}
