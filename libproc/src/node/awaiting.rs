//! Waits that count for the detection of deadlocks if an `async` handler of this node awaits them, although
//! they are not made through its context.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::Either;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use super::Node;
use crate::ask::{AskError, unbox};
use crate::asker::{Asker, Outcome, ReplyTo};
use crate::async_handler::polled_on;
use crate::context::due_after;
use crate::pid::{Pid, Upid};
use crate::protocol::{Accepts, Wire};
use crate::task::{boxed, either};
use crate::terms::Tags;
use crate::waits::{ROOM, WaitsFor};

/// Time after which a `send` looks for a deadlock. Later than asks do, because an ask that fails makes room.
const SEARCH_AFTER: Duration = Duration::from_millis(20);

/// How a library sends an ask.
#[doc(hidden)]
#[derive(Clone, Copy)]
pub struct Request<'a> {
    /// The sender that the receiver sees. `None`: no process.
    pub from: Option<&'a Upid>,
    /// Timeout of the ask.
    pub within: Duration,
    /// Tags for the receiver.
    pub tags: Tags,
    /// The encoded message, for a receiver on another node. `None`: it is encoded when it is sent.
    pub body: Option<&'a [u8]>,
}

impl Node {
    /// Like [`ask_within`](Node::ask_within), but fails with [`AskError::Deadlock`] like the asks of the
    /// `async` handler that calls it, if any.
    #[doc(hidden)]
    pub fn request<P: Accepts<M>, M: Wire>(
        &self,
        to: &Pid<P>,
        message: M,
        request: Request<'_>,
    ) -> impl Future<Output = Result<M::Result, AskError>> + Send + 'static + use<P, M> {
        let outcome = self.send_awaited(to, message, Some(request), false);
        async move { unbox(&mut outcome.await) }
    }

    /// Like [`request`](Node::request), but only waits until the message is handled.
    #[doc(hidden)]
    pub fn request_receipt<P: Accepts<M>, M: Wire>(
        &self,
        to: &Pid<P>,
        message: M,
        request: Request<'_>,
    ) -> impl Future<Output = Result<(), AskError>> + Send + 'static + use<P, M> {
        let outcome = self.send_awaited(to, message, Some(request), true);
        async move { outcome.await.map(drop) }
    }

    /// Sends an ask, and returns its outcome. Without a `request`, it has no sender and no timeout.
    pub(super) fn send_awaited<P: Accepts<M>, M: Wire>(
        &self,
        to: &Pid<P>,
        message: M,
        request: Option<Request<'_>>,
        is_receipt: bool,
    ) -> impl Future<Output = Outcome> + Send + 'static + use<P, M> {
        let successor = self.successor(to);
        let to = successor.as_ref().unwrap_or(to);
        let (sender, answer) = oneshot::channel();
        let waits = polled_on(self).map(|at| WaitsFor::new(self, &self.upid_at(at), to, M::NAME));
        let mut reply = ReplyTo(match &waits {
            Some(waits) => waits.asker(sender, is_receipt),
            None if is_receipt => Asker::Receipt(sender),
            None => Asker::Task(sender),
        });
        let (from, within) = (request.and_then(|it| it.from), request.map(|it| it.within));
        if let Some(Request { within, tags, .. }) = request {
            self.asks_within(within);
            reply = reply.with_terms(within, tags);
        }
        let ask = self.post_from_handler(from, to, message, request.and_then(|it| it.body), reply);
        let limit = within.unwrap_or(Duration::MAX);
        let outcome = match waits {
            Some(waits) => {
                let until = due_after(Instant::now(), limit);
                Either::Left(boxed(waits.outcome(ask, answer, until)))
            }
            None => Either::Right(async move { answer.await.unwrap_or(Err(AskError::Lost)) }),
        };
        match (within, outcome) {
            (Some(within), Either::Right(outcome)) => {
                let outcome = self.within(within, outcome);
                Either::Left(async move { outcome.await.unwrap_or(Err(AskError::Timeout)) })
            }
            (_, outcome) => Either::Right(outcome),
        }
    }

    /// Waits for `room` for a message to the process `to`.
    ///
    /// # Errors
    /// [`AskError::Deadlock`] if this process waits for the handler that sends the message.
    pub(crate) async fn wait_for_room(
        &self,
        (to, name): (&Upid, &'static str),
        room: impl Future<Output = ()>,
    ) -> Result<(), AskError> {
        let Some(deadlock) = self.deadlock_of_send(to, name) else {
            room.await;
            return Ok(());
        };
        match either(room, deadlock).await {
            Either::Left(()) => Ok(()),
            Either::Right(()) => Err(AskError::Deadlock),
        }
    }

    /// Returns a future that completes if the current handler's wait for room closes a circle. `None` outside
    /// a handler.
    fn deadlock_of_send(
        &self,
        to: &Upid,
        name: &'static str,
    ) -> Option<impl Future<Output = ()> + use<>> {
        let waits = WaitsFor::new(self, &self.upid_at(polled_on(self)?), to, name);
        let found = Arc::new(Notify::new());
        waits.begin(ROOM, Some(found.clone()));
        Some(boxed(async move {
            tokio::time::sleep(SEARCH_AFTER).await;
            waits.searching(found.notified(), None).await;
        }))
    }
}
