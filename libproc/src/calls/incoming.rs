//! A call in a mailbox. Its message is decoded when its turn has come.

use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::ask::AskError;
use crate::asker::{Asker, ReplyTo};
use crate::envelope::{Callback, Envelope, Sender, System};
use crate::message_queue::{AnyQueue, MessageQueue};
use crate::node::Node;
use crate::protocol::MessageTable;
use crate::table::Handle;
use crate::trace::{self, TraceContext};
use crate::transport::PeerReply;

/// Adds the message of a call to a queue of its protocol. Adds nothing if it cannot be decoded.
type Content = Box<dyn FnOnce(&mut dyn AnyQueue) + Send>;

pub(crate) struct IncomingCall {
    pub(crate) name: &'static str,
    pub(crate) from: Sender,
    pub(crate) reply: ReplyTo,
    pub(crate) trace: Option<TraceContext>,
    /// True if the caller is notified when the call begins, so that it can send the next one meanwhile.
    pub(crate) is_large: bool,
    pub(crate) content: Content,
}

impl IncomingCall {
    fn peer(&self) -> Option<&PeerReply> {
        match &self.reply.terms().map_or(&self.reply, |terms| &terms.reply).0 {
            Asker::Peer(peer) => Some(peer),
            _ => None,
        }
    }

    /// Returns true if the process must not handle the call yet, because too many of its replies wait for the network.
    /// The callback from `resume` then runs in the process when one of them was sent.
    pub(crate) fn wait_for_room(&self, resume: fn() -> Box<dyn Callback>) -> bool {
        self.peer().is_some_and(|peer| peer.wait_for_room(resume))
    }

    /// Returns the call as an ordinary ask to the process `at`. `None`: it has failed.
    pub(crate) fn open<P: MessageTable>(
        self,
        node: &Node,
        at: Option<Handle>,
    ) -> Option<Envelope<P>> {
        let (trace, mut queue) = (self.trace, MessageQueue::<P>::for_one());
        let (from, reply) = self.decode(node, at, &mut queue)?;
        let (_, message, _) = queue.envelopes.pop_front()?.open().ok()?;
        let _entered = trace::resume_if(trace);
        Some(Envelope::new(from, message, Some(reply)))
    }

    fn decode(
        self,
        node: &Node,
        at: Option<Handle>,
        queue: &mut dyn AnyQueue,
    ) -> Option<(Sender, ReplyTo)> {
        if let Some(peer) = self.peer() {
            // A connection passes held-back messages on to a restarted process. They would overtake the calls that have
            // failed with its predecessor.
            if at.is_some() && peer.connection.callee != at {
                self.reply.fail(AskError::NoProcess, node);
                return None;
            }
            if self.is_large {
                peer.report_begun();
            }
        }
        let IncomingCall { from, reply, content, .. } = self;
        if catch_unwind(AssertUnwindSafe(|| content(queue))).is_err() || queue.len() == 0 {
            reply.fail(AskError::Undecodable, node);
            return None;
        }
        Some((from, reply))
    }
}

impl<P: MessageTable> Envelope<P> {
    /// Turns a call into an ordinary ask, and returns other envelopes unchanged. `None`: the call has failed.
    pub(crate) fn decoded(self, node: &Node) -> Option<Envelope<P>> {
        match self {
            Envelope::System(System::Call(call)) => call.open(node, None),
            other => Some(other),
        }
    }
}
