//! Messages of one connection that are held back because their receiver is busy.
//!
//! The mailbox accepts a limited share of them at a time. So all senders get a share of a busy
//! process, however much one of them sends. Messages for other processes on the same connection are
//! not delayed: when many messages are held back, the peer is asked to pause those processes.

use super::peer_numbers::PeerNumbers;
use crate::by_number::ByNumber;
use crate::dead::DeadReason;
use crate::message_queue::AnyQueue;
use crate::node::{Delivered, Node, Share};
use crate::table::Handle;

/// Bytes held back per connection, as received, from which the peer is asked to pause the processes
/// concerned.
const PAUSE_BYTES: usize = 24 << 20;
/// Bytes held back for a process at which its pause ends, so that it does not run out of messages.
const RESUME_BYTES: usize = 1 << 20;
/// Maximum bytes held back per connection by a node that sheds load. Beyond that, the connection stops reading ordered
/// frames. Leaves room for what a peer has queued when it is asked to pause.
const SHEDDING_BYTES_MAX: usize = 2 * PAUSE_BYTES;

#[derive(Default)]
pub(super) struct HeldMessages {
    /// By the number of the process on this connection.
    queues: ByNumber<usize, Queue>,
    /// Ids of the paused processes, by the same number.
    paused: ByNumber<usize, Box<str>>,
    /// True if no more bytes may be held back.
    full: bool,
}

struct Queue {
    messages: Box<dyn AnyQueue>,
    bytes: usize,
}

impl HeldMessages {
    pub(super) fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    /// Returns true while the connection must not deliver further ordered frames.
    pub(super) fn is_full(&self) -> bool {
        self.full
    }

    /// Returns true if messages for process `to` are held back.
    pub(super) fn has(&self, to: usize) -> bool {
        self.queues.contains_key(&to)
    }

    /// Returns the processes for which the peer should pause (`true`) or resume.
    pub(super) fn pauses(&mut self, peer_numbers: &mut PeerNumbers) -> Vec<(Box<str>, bool)> {
        let mut changes = Vec::new();
        if self.queues.is_empty() && self.paused.is_empty() {
            return changes;
        }
        let queues = &self.queues;
        self.paused.retain(|to, id| {
            let waits = queues.get(to).map_or(0, |queue| queue.bytes) > RESUME_BYTES;
            if !waits {
                changes.push((std::mem::take(id), false));
            }
            waits
        });
        if self.bytes() > PAUSE_BYTES {
            for (to, queue) in &self.queues {
                if queue.bytes > RESUME_BYTES
                    && !self.paused.contains_key(to)
                    && let Some(target) = peer_numbers.target(*to)
                {
                    self.paused.insert(*to, target.id.clone());
                    changes.push((target.id.clone(), true));
                }
            }
        }
        changes
    }

    /// Returns the number of bytes held back, as received.
    pub(super) fn bytes(&self) -> usize {
        self.queues.values().map(|queue| queue.bytes).sum()
    }

    /// Delivers messages for process `to`, after those that are already held back. `bytes` is their
    /// size as received. Returns the queue they were in if it is empty.
    pub(super) fn put(
        &mut self,
        (node, peer_numbers): (&Node, &mut PeerNumbers),
        to: usize,
        mut messages: Box<dyn AnyQueue>,
        bytes: usize,
    ) -> Option<Box<dyn AnyQueue>> {
        let target = peer_numbers.target(to)?;
        if let Some(queue) = self.queues.get_mut(&to) {
            if queue.messages.protocol() == messages.protocol() {
                queue.messages.append(&mut *messages, usize::MAX);
                queue.bytes += bytes;
                return Some(messages);
            }
            // The process was replaced by one with another protocol, which cannot take the old
            // messages.
            node.refuse_all(DeadReason::NoProcess, &target.id, &mut *queue.messages);
            self.queues.remove(&to);
        }
        if node.deliver_all(target, &mut *messages, Share::Portion) == Delivered::All {
            return Some(messages);
        }
        self.queues.insert(to, Queue { messages, bytes });
        None
    }

    /// Delivers the next share of held-back messages to each process.
    pub(super) fn deliver_next(&mut self, node: &Node, peer_numbers: &mut PeerNumbers) {
        if self.queues.is_empty() {
            return;
        }
        self.queues.retain(|to, queue| {
            let Some(target) = peer_numbers.target(*to) else {
                return false;
            };
            let before = queue.messages.len();
            let delivered = node.deliver_all(target, &mut *queue.messages, Share::Portion);
            queue.bytes = queue.bytes / before.max(1) * queue.messages.len();
            delivered != Delivered::All
        });
        self.full = self.bytes() > SHEDDING_BYTES_MAX.max(node.limits().burst_bytes());
    }

    /// Returns the messages held back for the process at `at`, so that an answer or exit can be
    /// queued behind them.
    pub(super) fn of(
        &mut self,
        peer_numbers: &mut PeerNumbers,
        at: Handle,
    ) -> Option<&mut dyn AnyQueue> {
        let mut queues = self.queues.iter_mut(); // almost always empty
        let (_, queue) = queues.find(|(to, _)| {
            let target = peer_numbers.target(**to);
            target.is_some_and(|target| target.at == Some(at))
        })?;
        Some(&mut *queue.messages)
    }

    /// Called when the connection ends. Delivers the held-back messages as far as mailboxes have
    /// room. Asks are dropped, because their answers cannot be sent. Messages of a replaced
    /// connection are dropped as late.
    pub(super) fn end(&mut self, node: &Node, peer_numbers: &mut PeerNumbers, replaced: bool) {
        let reason = DeadReason::Disconnected;
        for (to, mut queue) in std::mem::take(&mut self.queues) {
            let Some(target) = peer_numbers.target(to) else {
                continue;
            };
            if !replaced {
                node.refuse_asks(reason, &target.id, &mut *queue.messages);
                node.deliver_all(target, &mut *queue.messages, Share::Whole);
            }
            node.refuse_all(reason, &target.id, &mut *queue.messages);
            // Nothing can be held back any more.
            node.deliver_all(target, &mut *queue.messages, Share::Whole);
        }
    }
}
