//! The senders that wait for the answer to an ask, and how the answer is sent to them.

use smallbox::space::S2;
use smallbox::{SmallBox, smallbox};
use tokio::sync::oneshot;

use crate::answer_cell::AnswerSender;
use crate::ask::AskError;
use crate::calls::{CallAsker, CallEvent};
use crate::node::Node;
use crate::raw::HasType;
use crate::table::Handle;
use crate::terms::Terms;
use crate::transport::{PeerReply, Write};
use crate::waits::WaitId;
use crate::worker::LocalWorker;

/// Result of an ask. Small answers are stored inline.
pub(crate) type Outcome = Result<SmallBox<dyn Answer, S2>, AskError>;

/// An answer of any type `T`, as an `Option<T>`, so that it can be taken out.
pub(crate) trait Answer: HasType + Send {}
impl<T: Send + 'static> Answer for Option<T> {}

/// Wraps an answer for an [`Outcome`].
#[inline]
pub(crate) fn answer<T: Send + 'static>(value: T) -> SmallBox<dyn Answer, S2> {
    smallbox!(Some(value))
}

/// Encodes an answer for another node. Returns false if it cannot be encoded.
///
/// This is [`Wire::answer_to_wire`](crate::Wire) of the message. Passed as a function pointer, so
/// that the code that sends answers is compiled once per answer type, not per message.
pub(crate) type Encode<T> = fn(&T, &mut Vec<u8>) -> bool;

/// Where to send the answer to an ask.
#[doc(hidden)]
pub struct ReplyTo(pub(crate) Asker);

pub(crate) enum Asker {
    /// A process of the same node, and the number of its continuation.
    Process { at: Handle, number: u64 },
    /// A task outside any process.
    Task(oneshot::Sender<Outcome>),
    /// Such a task in [`Node::ask`], which has no time limit.
    Cell(AnswerSender),
    /// A task that waits until the message is handled, but not for an answer that is sent later: see
    /// [`Node::deliver`].
    Receipt(oneshot::Sender<Outcome>),
    /// An `async` handler. Its process handles nothing else until there is an answer.
    Handler { sender: oneshot::Sender<Outcome>, wait: WaitId },
    /// An `async` handler that only waits until the message is handled.
    HandlerReceipt { sender: oneshot::Sender<Outcome>, wait: WaitId },
    /// The sender of a [call](crate::calls).
    Call(Box<CallAsker>),
    /// A process or task on another node.
    Peer(PeerReply),
    /// A process of the same node that was compiled with another version of the protocol.
    OtherVersion(Box<OtherVersion>),
    /// Wraps another asker while its ask has a deadline or tags, and has not reached its handler yet.
    Terms(Box<Terms>),
}

/// An asker that uses another version of the protocol than the process that answers.
pub(crate) struct OtherVersion {
    pub(crate) reply: ReplyTo,
    /// Decodes the answer in the asker's version.
    pub(crate) read: fn(&[u8]) -> Outcome,
}

impl OtherVersion {
    fn send(self, outcome: Result<Write<'_>, &AskError>, node: &Node) {
        let outcome = match outcome {
            Ok(_) if self.reply.is_receipt() => Ok(answer(())),
            Ok(write) => {
                let mut body = Vec::new();
                match write(&mut body) {
                    true => (self.read)(&body),
                    false => Err(AskError::Undecodable),
                }
            }
            Err(error) => Err(error.clone()),
        };
        self.reply.pass(outcome, node, None);
    }
}

impl ReplyTo {
    /// Returns true if the sender only waits until the message is handled.
    pub(crate) fn is_receipt(&self) -> bool {
        match &self.0 {
            Asker::Receipt(_) | Asker::HandlerReceipt { .. } => true,
            Asker::Terms(terms) => terms.reply.is_receipt(),
            Asker::Call(call) => call.is_receipt,
            Asker::Peer(peer) => peer.is_receipt(),
            Asker::OtherVersion(asker) => asker.reply.is_receipt(),
            Asker::Process { .. } | Asker::Task(_) | Asker::Cell(_) | Asker::Handler { .. } => {
                false
            }
        }
    }

    /// Returns true if the sender handles nothing else until there is an answer.
    pub(crate) fn is_for_handler(&self) -> bool {
        match &self.0 {
            Asker::Peer(peer) => peer.is_for_handler(),
            Asker::Terms(terms) => terms.reply.is_for_handler(),
            _ => self.wait().is_some(),
        }
    }

    /// Returns the wait of the sender, if it is an `async` handler of this node.
    pub(crate) fn wait(&self) -> Option<WaitId> {
        match &self.0 {
            Asker::Handler { wait, .. } | Asker::HandlerReceipt { wait, .. } => Some(*wait),
            Asker::Call(call) => call.wait,
            Asker::Terms(terms) => terms.reply.wait(),
            Asker::OtherVersion(asker) => asker.reply.wait(),
            _ => None,
        }
    }

    /// Records that a task or another process may answer, so that the sender does not wait for this process alone.
    pub(crate) fn leave_open(&self, node: &Node) {
        if let Some(wait) = self.wait() {
            node.waits().end(wait);
        }
        match &self.0 {
            Asker::Peer(peer) => peer.leave_open(),
            Asker::Call(call) => {
                call.listener.iter().for_each(|it| it.on_event(CallEvent::Deferred))
            }
            Asker::OtherVersion(asker) => asker.reply.leave_open(node),
            _ => {}
        }
    }

    /// Reports that a message was handled, to a sender that does not wait for the answer. Returns
    /// `self` if it does.
    pub(crate) fn confirm(self, node: &Node) -> Option<ReplyTo> {
        if !self.is_receipt() {
            return Some(self);
        }
        self.send(Ok(()), |(), _| true, node, None);
        None
    }

    /// Sends the answer. `worker` is the current worker, if known.
    pub(crate) fn send<T: Send + 'static>(
        self,
        outcome: Result<T, AskError>,
        encode: Encode<T>,
        node: &Node,
        worker: Option<&LocalWorker>,
    ) {
        match self.0 {
            asker @ (Asker::Peer(_) | Asker::OtherVersion(_)) => match &outcome {
                Ok(value) => asker.send_encoded(Ok(&|body| encode(value, body)), node),
                Err(error) => asker.send_encoded(Err(error), node),
            },
            Asker::Terms(terms) => terms.reply.send(outcome, encode, node, worker),
            _ => {
                let boxed = outcome.map(answer);
                self.pass(boxed, node, worker);
            }
        }
    }

    pub(crate) fn fail(self, error: AskError, node: &Node) {
        match self.0 {
            asker @ (Asker::Peer(_) | Asker::OtherVersion(_)) => {
                asker.send_encoded(Err(&error), node);
            }
            Asker::Terms(terms) => terms.reply.fail(error, node),
            _ => self.pass(Err(error), node, None),
        }
    }

    /// Sends an answer that is already boxed. Must not be used for askers that need it encoded.
    pub(crate) fn pass(self, outcome: Outcome, node: &Node, worker: Option<&LocalWorker>) {
        match self.0 {
            Asker::Process { at, number } => {
                node.answer(at, number, outcome, worker);
            }
            // The task may have stopped waiting.
            Asker::Task(sender) | Asker::Receipt(sender) => drop(sender.send(outcome)),
            Asker::Call(mut call) => {
                if let Some(wait) = call.wait {
                    node.waits().end(wait);
                }
                call.end(outcome);
            }
            Asker::Cell(mut sender) => sender.send(outcome),
            Asker::Terms(terms) => terms.reply.pass(outcome, node, worker),
            Asker::Handler { sender, wait } | Asker::HandlerReceipt { sender, wait } => {
                node.waits().end(wait);
                drop(sender.send(outcome));
            }
            asker @ (Asker::Peer(_) | Asker::OtherVersion(_)) => {
                asker.send_encoded(Err(&AskError::Lost), node);
            }
        }
    }
}

impl Asker {
    /// Sends an answer to an asker that needs it encoded.
    fn send_encoded(self, outcome: Result<Write<'_>, &AskError>, node: &Node) {
        match self {
            Asker::Peer(peer) => peer.send(outcome),
            Asker::OtherVersion(asker) => asker.send(outcome, node),
            _ => {}
        }
    }
}

/// Returns why an answer is dropped unsent.
#[cold]
pub(crate) fn dropped() -> AskError {
    match std::thread::panicking() {
        true => crate::refusal::unwinding(),
        false => AskError::Lost,
    }
}

/// A pending answer. If dropped unsent, the ask fails with [`AskError::Lost`].
#[doc(hidden)]
pub struct Owed {
    node: Node,
    reply: Option<ReplyTo>,
    /// True if a draining node waits for this answer.
    is_awaited: bool,
}

impl Owed {
    pub(crate) fn new(node: Node, reply: ReplyTo) -> Owed {
        Owed { node, reply: Some(reply), is_awaited: false }
    }

    /// Like [`new`](Owed::new), for an answer that a draining node waits for.
    pub(crate) fn awaited(node: Node, reply: ReplyTo) -> Owed {
        node.begin_request();
        let mut owed = Owed::new(node, reply);
        owed.is_awaited = true;
        owed
    }

    /// Creates an answer that is sent after the turn. A draining node waits for it if `is_awaited`.
    pub(crate) fn later(node: Node, reply: ReplyTo, is_awaited: bool) -> Owed {
        match is_awaited {
            true => Owed::awaited(node, reply),
            false => Owed::new(node, reply),
        }
    }

    pub(crate) fn send<T: Send + 'static>(
        mut self,
        outcome: Result<T, AskError>,
        encode: Encode<T>,
    ) {
        if let Some(reply) = self.reply.take() {
            reply.send(outcome, encode, &self.node, None);
        }
    }

    pub(crate) fn fail(mut self, error: AskError) {
        if let Some(reply) = self.reply.take() {
            reply.fail(error, &self.node);
        }
    }

    /// Takes the reply out, for code that answers within the turn of a process.
    #[cfg(feature = "sim")]
    pub(crate) fn release(mut self) -> Option<ReplyTo> {
        self.reply.take()
    }
}

impl Drop for Owed {
    fn drop(&mut self) {
        if let Some(reply) = self.reply.take() {
            reply.fail(dropped(), &self.node);
        }
        if self.is_awaited {
            self.node.end_request();
        }
    }
}
