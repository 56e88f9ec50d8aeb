//! Sends [calls](crate::calls) and their replies.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::MutexGuard;

use super::{CALL, Connection, FLAGS, FOLLOWS, HAS_TERMS, PeerReply, Pending, flags_of};
use crate::ask::AskError;
use crate::asker::{Asker, Outcome, ReplyTo, answer};
use crate::blob;
use crate::calls::{CallEvent, CallTerms, Callee, EncodedReply, Payload};
use crate::envelope::{Callback, System};
use crate::node::Node;
use crate::table::Handle;
use crate::transport::batch;
use crate::transport::encode::Write;
use crate::transport::frame::{Kind, PIECE};
use crate::transport::peer::{Peer, State};
use crate::transport::transfers::{Effects, Purpose};

/// Queues a call for processes of one peer, and returns the numbers of their asks.
pub(crate) fn send_calls(
    node: &Node,
    terms: &CallTerms,
    (callees, replies): (&[Callee], Vec<ReplyTo>),
    message: &Payload,
) -> Vec<u64> {
    let Some(first) = callees.first().filter(|_| !node.is_over()) else {
        return Vec::new(); // dropping the replies fails the calls
    };
    batch::end();
    loop {
        let peer = node.peer(first.to.address());
        let mut state = peer.lock();
        if state.is_retired() {
            continue;
        }
        let mut asks = Vec::with_capacity(callees.len());
        for (callee, reply) in callees.iter().zip(replies) {
            state.next_ask += 1;
            let (number, follows) = (state.next_ask, if callee.follows { FOLLOWS } else { 0 });
            asks.push((callee.to.clone(), number | flags_of(&reply) | CALL | HAS_TERMS | follows));
            state.asks.insert(number, Pending { reply, decode: keep_encoded });
        }
        let numbers = asks.iter().map(|(_, ask)| *ask).collect();
        state.transfers.push(Purpose::Call(terms.clone(), asks), message.clone());
        peer.send_transfers(state);
        return numbers;
    }
}

/// Keeps a reply for its caller to decode. A small one is copied, so that it does not hold a read buffer.
fn keep_encoded(body: &[u8]) -> Outcome {
    Ok(answer(EncodedReply(match body.len() > PIECE {
        true => blob::part(body).into(),
        false => Bytes::copy_from_slice(body),
    })))
}

impl Peer {
    /// Sends waiting calls and replies as far as there is room. Connects first if necessary.
    pub(in crate::transport) fn send_transfers(self: &Arc<Self>, mut state: MutexGuard<'_, State>) {
        let accepts_pieces = state.features().map(|features| features.calls);
        let State { transfers, outbox, asks, .. } = &mut *state;
        let Effects { resumed, too_large } = transfers.send(outbox, accepts_pieces);
        let failed =
            Vec::from_iter(too_large.iter().filter_map(|ask| asks.remove(&(ask & !FLAGS))));
        self.sent(state);
        self.resume(resumed);
        for pending in failed {
            pending.reply.fail(AskError::TooLarge, self.node());
        }
    }

    pub(in crate::transport) fn resume(&self, paused: Vec<(Handle, Box<dyn Callback>)>) {
        for (at, resume) in paused {
            self.node().send_system(at, System::Callback(resume));
        }
    }

    /// Passes an event to the listener of the call with this number, unless it has ended.
    pub(in crate::transport) fn call_progressed(&self, ask: u64, event: CallEvent) {
        let listener = match self.lock().asks.get(&(ask & !FLAGS)) {
            Some(Pending { reply: ReplyTo(Asker::Call(call)), .. }) => call.listener.clone(),
            _ => None,
        };
        if let Some(listener) = listener {
            listener.on_event(event);
        }
    }

    pub(crate) fn accepts_calls(&self) -> bool {
        self.lock().features().is_some_and(|features| features.calls)
    }

    pub(crate) fn has_transfers(&self) -> bool {
        !self.lock().transfers.is_empty()
    }
}

impl PeerReply {
    /// Queues the reply of the process `callee`. It is encoded before the peer is locked, because that can take long.
    pub(super) fn send_to_caller(self, callee: Handle, write: Write<'_>) {
        let reply = match Payload::encode(write) {
            Ok((reply, _)) => reply,
            Err(error) => return self.send(Err(&error)),
        };
        let Connection { peer, epoch, .. } = &*self.connection;
        let mut state = peer.lock();
        if state.is_epoch(*epoch) {
            state.handler_asks.remove(&self.number);
            state.transfers.push(Purpose::Reply(callee, self.number), reply);
            peer.send_transfers(state);
        }
    }

    /// See [`IncomingCall::wait_for_room`](crate::calls::IncomingCall::wait_for_room).
    pub(crate) fn wait_for_room(&self, resume: fn() -> Box<dyn Callback>) -> bool {
        let Connection { peer, callee, .. } = &*self.connection;
        let Some(callee) = callee.filter(|_| !self.is_receipt()) else { return false };
        let transfers = &mut peer.lock().transfers;
        let is_full = transfers.is_full_for(callee);
        if is_full {
            transfers.paused.push((callee, resume()));
        }
        is_full
    }

    pub(crate) fn report_begun(&self) {
        let Connection { peer, epoch, .. } = &*self.connection;
        peer.on_connection(*epoch, |state| state.outbox.progress(Kind::Begun, self.number));
    }
}
