//! Requests whose id is a field of their message.

use delivery::RequestId;
use libproc::__private::refuse;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::entity_macro::async_scope::AsyncScope;
use crate::instance::entity::Entity;
use crate::instance::scope::Scope;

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
    /// with [`Expired`](libproc::AskError::Expired) or [`Busy`](libproc::AskError::Busy). Call this before the handler
    /// changes the state: otherwise the entity must be started again, as after a panic. Unlike `ask_once`, this does
    /// not see the message: any request with the same id counts as a repeat.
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
        let encoded = self.inner.reply_to_remember(&reply);
        self.inner.remember(request, encoded);
        reply
    }
}

/// # Repeated requests
/// Handle a request once, although its sender repeats it.
impl<A: Entity> AsyncScope<'_, A> {
    /// Like [`Scope::once`], for work that waits. If it is cut off after it has stored something, repeats fail with
    /// [`Interrupted`](libproc::AskError::Interrupted).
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
        inner.remember(request, inner.reply_to_remember(&reply));
        reply
    }

    /// Returns the reply to a request that was handled before. Ends the handler beyond the limits of [`Scope::once`].
    ///
    /// # Panics
    /// Beyond these limits, if the handler has stored something. Its ask then fails with
    /// [`Interrupted`](libproc::AskError::Interrupted).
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
        self.inner.get_mut().remember(request, crate::forms::record::encode(reply));
    }
}
