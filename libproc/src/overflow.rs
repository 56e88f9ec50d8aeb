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
    /// Holds back messages from other nodes until there is room, and asks those nodes to pause when
    /// there are many. An awaited [`send`](crate::Node::send) then waits there, and a `tell` becomes
    /// a dead letter. Other processes are not delayed. Messages from local processes, which must not
    /// block, are rejected as under `Reject`.
    ///
    /// A peer pauses when 24 MiB of its messages are held back, and continues below 1 MiB. Beyond 48 MiB, all messages,
    /// answers and exits of the connection wait. If the connection breaks, messages that do not fit into the mailbox
    /// become dead letters.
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
