//! Calls: the asks that the crate `actors` sends to spawned actors.
//!
//! Unlike an ordinary ask, a call is not refused when the queue to a node is full, and its message and its reply can
//! exceed the size of a frame. The calls to one process keep their order. In return, the caller has to limit the
//! calls that wait for a process, for which it receives [`CallEvent`]s.
//!
//! Threads that serve connections run no code of the user for a call, because a large value would delay heartbeats.
//! The receiver decodes the message in its own turn, and the caller decodes the reply.

mod copying;
mod incoming;
mod payload;
mod wait;

use std::any::Any;
use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use crate::ask::{AskError, unbox};
use crate::asker::{Asker, Outcome, ReplyTo};
use crate::async_handler::polled_on;
use crate::envelope::{Envelope, Sender};
use crate::message_queue::{self, AnyQueue};
use crate::node::Node;
use crate::pid::Upid;
use crate::protocol::{Accepts, Wire};
use crate::raw::cast_mut;
use crate::terms::Tags;
use crate::trace::{self, TraceContext};
use crate::waits::{WaitId, WaitsFor};
use crate::{blob, task, transport};

pub use copying::copy_as_sent;
pub(crate) use copying::{handle_of_number, number_of_handle};
pub(crate) use incoming::IncomingCall;
pub(crate) use payload::ENCODED_MAX;
pub use payload::{Payload, VALUE_MAX, append_parts, is_measuring, measuring};
pub use wait::CallWait;

/// The progress of a call.
pub enum CallEvent {
    /// The call of an `async` handler was sent. This event can follow the others.
    Sent(CallWait),
    /// A large message has left the mailbox of a process on another node.
    Begun,
    /// The handler has returned, and the process will reply later.
    Deferred,
    /// The call has a reply, or has failed.
    Ended(Result<CallReply, AskError>),
}

/// Receives the events of a call, on any thread, and possibly before the function that sends it returns.
pub trait CallListener: Send + Sync {
    /// Handles an event without blocking.
    fn on_event(&self, event: CallEvent);
}

/// A receiver of a call.
pub struct Callee {
    /// Its address, which is not redirected.
    pub to: Upid,
    /// True if earlier calls to it are unanswered. If the process is replaced meanwhile, this call then fails with
    /// [`AskError::NoProcess`] like them, instead of overtaking them.
    pub follows: bool,
    /// Receives the events of its call.
    pub listener: Arc<dyn CallListener>,
}

/// The properties of a call that apply to all its receivers and attempts.
#[derive(Clone)]
pub struct CallTerms {
    /// Name of the message.
    pub name: &'static str,
    /// Time after which the call is not begun. `None`: no deadline.
    pub until: Option<Instant>,
    /// True if the caller only waits until the message is handled.
    pub is_receipt: bool,
    /// The process whose `async` handler may await the call. `None`: no handler does.
    pub handler: Option<Upid>,
    pub(crate) trace: Option<TraceContext>,
}

/// The reply to a call, which may still be encoded.
pub struct CallReply(Outcome);

/// A reply from another node.
pub(crate) struct EncodedReply(pub(crate) Bytes);

impl CallReply {
    /// Returns true if the reply comes from another node.
    pub fn is_encoded(&mut self) -> bool {
        self.encoded().is_some()
    }

    fn encoded(&mut self) -> Option<Bytes> {
        let encoded = cast_mut::<Option<EncodedReply>, _>(&mut **self.0.as_mut().ok()?)?;
        encoded.as_ref().map(|EncodedReply(body)| body.clone())
    }

    /// Returns the reply to the message `M`.
    ///
    /// # Errors
    /// [`AskError::Undecodable`] if it has another type.
    pub fn open<M: Wire>(self) -> Result<M::Result, AskError> {
        unbox(&mut self.decode(transport::read_answer::<M>))
    }

    fn decode(mut self, decode: fn(&[u8]) -> Outcome) -> Outcome {
        let Some(body) = self.encoded() else { return self.0 };
        let _shared = blob::share(&body);
        std::panic::catch_unwind(|| decode(&body)).unwrap_or(Err(AskError::Undecodable))
    }
}

/// The sender of a call. If it is dropped without an outcome, the call fails with [`AskError::Lost`].
pub(crate) struct CallAsker {
    /// `None` after the outcome.
    pub(crate) listener: Option<Arc<dyn CallListener>>,
    pub(crate) wait: Option<WaitId>,
    pub(crate) is_receipt: bool,
}

impl CallAsker {
    pub(crate) fn end(&mut self, outcome: Outcome) {
        if let Some(listener) = self.listener.take() {
            listener.on_event(CallEvent::Ended(outcome.map(|answer| CallReply(Ok(answer)))));
        }
    }
}

impl Drop for CallAsker {
    fn drop(&mut self) {
        self.end(Err(AskError::Lost));
    }
}

/// The methods of a node for the crate `actors`.
#[derive(Clone, Copy)]
pub struct Calls<'a>(pub &'a Node);

impl Calls<'_> {
    /// Returns the terms of a call that the current handler or task makes now.
    #[must_use]
    pub fn terms(self, name: &'static str, within: Option<Duration>) -> CallTerms {
        self.0.asks_within(within.unwrap_or_default());
        CallTerms {
            name,
            until: within.and_then(|within| Instant::now().checked_add(within)),
            is_receipt: false,
            handler: polled_on(self.0).map(|at| self.0.upid_at(at)),
            trace: trace::outgoing(),
        }
    }

    /// Calls a process of this node. `message` runs in the turn of that process, and the call fails if it returns
    /// `None`.
    pub fn send_here<P: Accepts<M>, M: Wire>(
        self,
        terms: &CallTerms,
        callee: &Callee,
        message: impl FnOnce() -> Option<M> + Send + 'static,
    ) {
        let content = Box::new(move |queue: &mut dyn AnyQueue| {
            if let Some(queue) = message_queue::typed::<P>(queue)
                && let Some(message) = message().map(P::wrap)
            {
                queue.envelopes.push_back(Envelope::Tell { from: Sender::None, message });
            }
        });
        let (reply, waits) = self.asker(terms, callee);
        let call = IncomingCall {
            name: terms.name,
            from: Sender::None,
            reply: reply.until(terms.until, Tags::NONE),
            trace: terms.trace,
            is_large: false,
            content,
        };
        self.0.post_call::<P>(&callee.to, Box::new(call));
        sent(callee, waits, 0);
    }

    /// Calls processes that are all on the same other node. The message crosses the network once.
    pub fn send_away(self, terms: &CallTerms, callees: &[Callee], message: &Payload) {
        let (replies, waits): (Vec<_>, Vec<_>) =
            callees.iter().map(|callee| self.asker(terms, callee)).unzip();
        let asks = transport::send_calls(self.0, terms, (callees, replies), message);
        for ((callee, waits), ask) in callees.iter().zip(waits).zip(asks) {
            sent(callee, waits, ask);
        }
    }

    fn asker(self, terms: &CallTerms, callee: &Callee) -> (ReplyTo, Option<WaitsFor>) {
        let waits = |handler| WaitsFor::new(self.0, handler, &callee.to, terms.name);
        let waits = terms.handler.as_ref().map(waits);
        let asker = CallAsker {
            listener: Some(callee.listener.clone()),
            wait: waits.as_ref().and_then(WaitsFor::id),
            is_receipt: terms.is_receipt,
        };
        (ReplyTo(Asker::Call(Box::new(asker))), waits)
    }

    /// Returns true if the node at `address` is this one, or is connected and accepts values in pieces.
    #[must_use]
    pub fn are_accepted_by(self, address: SocketAddr) -> bool {
        address == self.0.address() || self.0.peer(address).accepts_calls()
    }

    /// Returns true while calls or replies of this node wait for the network.
    #[must_use]
    pub fn wait_for_network(self) -> bool {
        self.0.all_peers().iter().any(|peer| peer.has_transfers())
    }

    /// Returns the first address of a process that was [redirected](crate::Daemon::redirect), and otherwise `upid`.
    #[must_use]
    pub fn origin_of(self, upid: &Upid) -> Upid {
        self.0.origin_of(upid).unwrap_or_else(|| upid.clone())
    }

    /// Returns the state that the callers of this node share. It must not keep the node alive.
    ///
    /// # Panics
    /// If it was requested with another type before.
    #[must_use]
    pub fn state<T: Any + Default + Send + Sync>(self) -> Arc<T> {
        let state = self.0.inner().callers.get_or_init(|| Arc::new(T::default()));
        state.clone().downcast().expect("only the crate `actors` makes calls")
    }

    /// Runs a task on a thread that no handler blocks. Drops the task if the node has shut down.
    pub fn spawn(self, task: Pin<Box<dyn Future<Output = ()> + Send>>) {
        self.0.on_reserved_worker(move || task::spawn(task));
    }

    /// Completes after this time, also on a thread without a runtime.
    pub fn sleep(self, time: Duration) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let never = self.0.within(time, std::future::pending::<()>());
        Box::pin(async { _ = never.await })
    }
}

fn sent(callee: &Callee, waits: Option<WaitsFor>, ask: u64) {
    if let Some(waits) = waits {
        callee.listener.on_event(CallEvent::Sent(CallWait::new(waits, ask)));
    }
}
