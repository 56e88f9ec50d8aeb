//! Waits for a promise without the arguments of its call, which may be large.
//!
//! A large call is sent with the room [`UNTIL_STORED`](crate::node::reply_sizes::UNTIL_STORED). The entity answers with
//! [`AskError::NeedsRoom`] once the promise is stored. The caller then drops the message, and asks by the request id.
//! Hosts of 0.1.7 ignore that room and answer with [`AskError::Pending`], so their callers keep the message.
//! A small call asks by its id only after it has learned that its outcome is large.

use delivery::RequestId;
use futures_util::future::BoxFuture;
use libproc::__private::{Request, Tags};
use libproc::{AskError, Node, Upid};

use crate::client::asking::{Ask, Sending};
use crate::forms::key::escape;
use crate::routing::error::EntityError;
use crate::routing::protocol::AwaitOutcome;
use crate::routing::router::Router;

/// A call whose reply can arrive without its message.
#[doc(hidden)]
pub trait Detachable: Ask {
    /// Frees the message. Further attempts to send it fail.
    fn drop_message(&mut self);
    /// Decodes the reply, and keeps it.
    fn set_reply(&mut self, encoded: &[u8]) -> Result<(), AskError>;
}

/// Asks for the outcome in place of a call.
struct ById<'a> {
    router: &'a Router,
    key: &'a str,
    request: RequestId,
    call: &'a mut dyn Detachable,
}

impl Ask for ById<'_> {
    fn name(&self) -> &'static str {
        self.call.name()
    }

    fn attempt(
        &mut self,
        node: &Node,
        to: &Upid,
        terms: Request<'_>,
    ) -> BoxFuture<'_, Result<(), AskError>> {
        let (key, room) = (escape(self.key).into_owned(), terms.tags.reply_room);
        let awaited = AwaitOutcome { key, request: self.request, room };
        let ask = |host| node.request(&host, awaited, Request { tags: Tags::NONE, ..terms });
        let asked = self.router.host(to.address()).map(ask);
        Box::pin(async move {
            match asked?.await {
                // The entity has moved to a host of 0.1.7. It moves again when an upgrade replaces that host.
                Err(AskError::NotAccepted) => Err(AskError::Lost),
                outcome => self.call.set_reply(&outcome?),
            }
        })
    }

    fn keep_panicked(&self, _: &Node, _: &Upid) {} // no method runs
}

/// Gives a call the outcome of the stored promise that it has created in the entity with this unescaped key.
pub(crate) fn await_outcome<'a>(
    sending: Sending<'a>,
    router: &'a Router,
    (key, request): (&'a str, RequestId),
    call: &'a mut dyn Detachable,
) -> BoxFuture<'a, Result<(), EntityError>> {
    Box::pin(
        async move { sending.send(router, key, &mut ById { router, key, request, call }).await },
    )
}
