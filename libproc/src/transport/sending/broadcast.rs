//! Sends one message to many processes of other nodes: encoded once, and in one frame per node where possible.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::{Outgoing, Pending, RECEIPT, flags_of, refuse, try_send};
use crate::asker::{ReplyTo, answer};
use crate::node::Node;
use crate::pid::Upid;
use crate::transport::{batch, many};

/// Initial capacity for an encoded message, in bytes. Saves growing the buffer for each field of a small one.
const BODY_CAPACITY: usize = 512;

/// A receiver of a message.
pub(crate) struct Recipient<'a> {
    to: &'a Upid,
    /// Where to send the answer. `None`: the message is a tell, or is queued.
    reply: Option<ReplyTo>,
    /// Receives the number of the ask, as in [`Outgoing`]. `None`: it is not needed.
    ask: Option<&'a Cell<u64>>,
    is_queued: bool,
}

impl<'a> Recipient<'a> {
    /// Creates a receiver. `reply` must have no terms, because all receivers get the same bytes.
    pub(crate) fn new(
        to: &'a Upid,
        reply: Option<ReplyTo>,
        ask: Option<&'a Cell<u64>>,
    ) -> Recipient<'a> {
        debug_assert!(reply.as_ref().is_none_or(|it| it.terms().is_none()));
        Recipient { to, reply, ask, is_queued: false }
    }

    fn set_ask(&self, number: u64) {
        if let Some(ask) = self.ask {
            ask.set(number);
        }
    }
}

/// Sends a message to processes of other nodes: all as tells, or all as asks. Returns the number of those for which it
/// was queued. The others are reported as dead letters, and their asks fail.
pub(crate) fn send_many(
    node: &Node,
    from: Option<&Upid>,
    mut recipients: Vec<Recipient<'_>>,
    message: &Outgoing<'_>,
) -> usize {
    let Some(asks) = recipients.first().map(|first| first.reply.is_some()) else {
        return 0;
    };
    let mut body = Vec::with_capacity(BODY_CAPACITY);
    let is_encoded = catch_unwind(AssertUnwindSafe(|| (message.write)(&mut body))).unwrap_or(false);
    let write = |bytes: &mut Vec<u8>| {
        bytes.extend_from_slice(&body);
        is_encoded
    };
    let single = Outgoing {
        name: message.name,
        write: &write,
        decode: message.decode,
        can_wait: false,
        in_turn: message.in_turn,
        ask: Cell::default(),
    };
    let capacity = many::capacity(body.len(), asks).max(1);
    recipients.sort_by_key(|recipient| recipient.to.address());
    let nodes = recipients.chunk_by_mut(|one, next| one.to.address() == next.to.address());
    let mut queued = 0;
    for part in nodes.flat_map(|of_node| of_node.chunks_mut(capacity)) {
        if is_encoded && part.len() > 1 {
            put_many(node, from, part, &single, &body);
        }
        // The others are sent like any message, which also finds out why they are refused.
        for recipient in part {
            queued += usize::from(recipient.is_queued || put_one(node, from, recipient, &single));
        }
    }
    queued
}

/// Puts one frame for `recipients` into the outbox of their node, if that is possible. Leaves out those that are
/// paused.
fn put_many(
    node: &Node,
    from: Option<&Upid>,
    recipients: &mut [Recipient<'_>],
    message: &Outgoing<'_>,
    body: &[u8],
) {
    let Some(first) = recipients.first() else {
        return;
    };
    let peer = node.peer(first.to.address());
    batch::end();
    let mut state = peer.lock();
    if !state.admit_many(recipients.len(), body.len()) {
        return;
    }
    let mut receivers = Vec::with_capacity(recipients.len());
    for recipient in recipients {
        if peer.refuses(&state, recipient.to.id(), false) {
            continue;
        }
        let ask = recipient.reply.take().map(|reply| {
            let (number, flags) = (state.next_ask + 1, flags_of(&reply));
            let decode = match flags & RECEIPT {
                RECEIPT => |_: &[u8]| Ok(answer(())),
                _ => message.decode,
            };
            state.next_ask = number;
            state.asks.insert(number, Pending { reply, decode });
            recipient.set_ask(number | flags);
            number | flags
        });
        recipient.is_queued = true;
        receivers.push((recipient.to, ask));
    }
    if !receivers.is_empty() {
        state.outbox.many(&receivers, from, (message.name, body));
        peer.sent(state);
    }
}

/// Sends a single frame. Returns false if the message was refused.
fn put_one(
    node: &Node,
    from: Option<&Upid>,
    recipient: &mut Recipient<'_>,
    message: &Outgoing<'_>,
) -> bool {
    let Recipient { to, reply, .. } = recipient;
    let Err(refused) = try_send(node, from, to, message, reply) else {
        recipient.set_ask(message.ask.get());
        return true;
    };
    refuse(node, &refused, (from, to), message.name, reply.take());
    false
}
