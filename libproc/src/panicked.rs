//! Messages that made their receiver panic, kept for inspection.

use std::collections::VecDeque;

use crate::env;
use crate::node::Node;
use crate::pid::Upid;
use crate::protocol::Wire;

/// Maximum number of kept messages per node, and their maximum size in bytes.
const MESSAGES_MAX: usize = 100;
const BYTES_MAX: usize = 1 << 20;

/// A message that made its receiver panic. Returned by [`Node::panicked_messages`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PanickedMessage {
    /// Address of the receiver.
    pub to: Upid,
    /// Name of the message in its protocol.
    pub name: &'static str,
    /// When the sender learned about the panic, in milliseconds since 1970.
    pub at_ms: u64,
    body: Vec<u8>,
}

impl PanickedMessage {
    /// Returns the message, to find the fault with it or to send it again. `None` if it is not an `M`.
    #[must_use]
    pub fn message<M: Wire>(&self) -> Option<M> {
        let is_same = self.name == M::NAME;
        is_same.then(|| M::from_wire(&self.body).ok())?
    }

    /// Returns the content of the message as JSON. `None` if JSON has no form for it, as for bytes.
    #[cfg(feature = "http")]
    #[must_use]
    pub fn to_json(&self) -> Option<serde_json::Value> {
        rmp_serde::from_slice(&self.body).ok()
    }
}

/// The messages of a node that made their receivers panic, the oldest first.
#[derive(Default)]
pub(crate) struct PanickedMessages {
    latest: VecDeque<PanickedMessage>,
    bytes: usize,
}

impl PanickedMessages {
    fn push(&mut self, message: PanickedMessage) {
        self.bytes += message.body.len();
        self.latest.push_back(message);
        while self.latest.len() > MESSAGES_MAX || self.bytes > BYTES_MAX {
            let oldest = self.latest.pop_front();
            self.bytes -= oldest.map_or(0, |oldest| oldest.body.len());
        }
    }
}

/// # Messages that panic
impl Node {
    /// Returns the latest messages from this node that made their receiver panic, the oldest first: up
    /// to 100, with 1 MiB together.
    ///
    /// Contains requests of senders that keep a copy to send it again: those of the crates `entities` and
    /// `actors`, and of `delivery::at_least_once`. They send such a message only once.
    pub fn panicked_messages(&self) -> Vec<PanickedMessage> {
        self.panicked().lock().latest.iter().cloned().collect()
    }

    /// Keeps a message for [`panicked_messages`](Node::panicked_messages).
    #[doc(hidden)]
    pub fn keep_panicked<M: Wire>(&self, to: &Upid, message: &M) {
        let mut body = Vec::new();
        if !message.to_wire(&mut body) {
            return;
        }
        tracing::warn!(
            %to,
            message = M::NAME,
            "a message made its receiver panic: `Node::panicked_messages` returns its content"
        );
        self.panicked().lock().push(PanickedMessage {
            to: to.clone(),
            name: M::NAME,
            at_ms: env::unix_ms(),
            body,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latest_messages_are_kept() {
        let to = Upid::new("a", ([127, 0, 0, 1], 1).into()).expect("a valid id");
        let message = |at_ms, bytes| PanickedMessage {
            to: to.clone(),
            name: "Add",
            at_ms,
            body: vec![0; bytes],
        };
        let mut kept = PanickedMessages::default();
        (0..2 * MESSAGES_MAX as u64).for_each(|at_ms| kept.push(message(at_ms, 7)));
        assert_eq!((kept.latest.len(), kept.bytes), (MESSAGES_MAX, 7 * MESSAGES_MAX));
        assert_eq!(kept.latest[0].at_ms, MESSAGES_MAX as u64);
        kept.push(message(7, BYTES_MAX));
        assert_eq!(kept.latest.len(), 1);
    }
}
