//! What happens when a mailbox is full: overflow policies, and senders that wait for room.

use std::sync::Arc;

use tokio::sync::Notify;

/// What happens to messages for a process whose mailbox already holds [`CAPACITY`] messages.
///
/// System messages (exits, answers, stops, HTTP requests, local messages) are always accepted. An
/// awaited [`send`](crate::Node::send) waits for room under every policy except `Grow`.
///
/// [`CAPACITY`]: crate::Process::CAPACITY
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Overflow {
    /// Rejects the new message, which becomes a dead letter. An ask fails with
    /// [`Busy`](crate::AskError::Busy).
    Reject,
    /// Drops the oldest message to make room. It becomes a dead letter; if it is an ask, it fails
    /// with [`Busy`](crate::AskError::Busy).
    DropOldest,
    /// Queues the message, and slows down the senders that can wait. Other processes are not delayed.
    ///
    /// Messages of the same node are queued up to 256 MiB, each with the size of its protocol's largest type. If the
    /// process has lowered its capacity, an ask of the same node fails with [`Busy`](crate::AskError::Busy) at that
    /// capacity.
    ///
    /// Messages of other nodes are held back. From 24 MiB per connection, an awaited [`send`](crate::Node::send) waits
    /// on the other node. Beyond 256 MiB, all messages, answers and exits of the connection wait.
    ///
    /// [Full queues](crate::guide::semantics#full-queues) describes what happens beyond these limits.
    #[default]
    Block,
    /// Accepts the message. The mailbox has no limit.
    Grow,
}

/// Notifies senders that wait for room in a mailbox.
#[derive(Default, Clone)]
pub(crate) struct Room(Option<Arc<Notify>>);

impl Room {
    /// Returns the signal for "there is room".
    pub(crate) fn wait(&mut self) -> Arc<Notify> {
        self.0.get_or_insert_default().clone()
    }

    #[inline]
    pub(crate) fn made(&self) {
        if let Some(waiting) = &self.0 {
            waiting.notify_waiters();
        }
    }
}
