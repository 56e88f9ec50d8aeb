//! Receives [calls](crate::calls) and their replies, and joins the pieces of large ones.

use std::sync::Arc;

use bytes::Bytes;

use super::Reader;
use crate::blob;
use crate::by_number::ByNumber;
use crate::calls::{ENCODED_MAX, IncomingCall};
use crate::envelope::{Sender, System};
use crate::message_queue::AnyQueue;
use crate::transport::frame::{self, Address, BadFrame, PIECE, WINDOW_STEP};
use crate::transport::peer_numbers::Delivery;
use crate::transport::sending::{CALL, Connection, FOLLOWS, PeerReply};

/// Bytes after which a connection that carries calls sends an acknowledgement. Their window is small.
const CALLS_STEP: usize = WINDOW_STEP / 4;

/// The values that arrive in pieces.
#[derive(Default)]
pub(super) struct Pieces {
    incomplete: ByNumber<u64, Vec<u8>>,
    /// The last complete value, and the number of following frames that it belongs to.
    complete: Option<(Bytes, u64)>,
}

impl Pieces {
    /// Handles the body of a frame `Piece`.
    fn add(&mut self, body: &[u8]) -> Result<(), BadFrame> {
        let (number, rest) = frame::number(body)?;
        let (length, rest) = frame::number(rest)?;
        let (frames, piece) = frame::number(rest)?;
        let value = self.incomplete.entry(number).or_default();
        let is_valid = length <= ENCODED_MAX as u64
            && value.len() + piece.len() <= length as usize
            && frames > 0
            && self.complete.is_none();
        if !is_valid || value.try_reserve_exact(length as usize - value.len()).is_err() {
            return Err(BadFrame::Piece);
        }
        value.extend_from_slice(piece);
        if value.len() == length as usize {
            self.complete = self.incomplete.remove(&number).map(|value| (value.into(), frames));
        }
        Ok(())
    }

    /// Returns the value of the current frame. `None`: the frame contains it.
    fn take(&mut self) -> Option<Bytes> {
        let (value, frames) = self.complete.take()?;
        self.complete = (frames > 1).then(|| (value.clone(), frames - 1));
        Some(value)
    }
}

impl Reader<'_> {
    /// Returns true if the ask with this number is a call. A node that accepts none treats them like other asks.
    #[inline]
    pub(super) fn is_call(&self, ask: u64) -> bool {
        ask & CALL != 0 && self.node.limits().calls
    }

    #[inline(never)]
    pub(super) fn piece(&mut self, body: &[u8]) -> Result<(), BadFrame> {
        self.step = CALLS_STEP;
        match self.node.limits().calls {
            true => self.pieces.add(body),
            false => Err(BadFrame::Piece),
        }
    }

    /// Adds a call to the current run. It does not count as held-back bytes, because its sender limits them.
    #[inline(never)]
    pub(super) fn call(&mut self, address: Address, ask: u64, body: &[u8]) -> Result<(), BadFrame> {
        let (trace, joined) = (self.trace.take(), self.pieces.take());
        (self.step, self.last) = (CALLS_STEP, None);
        let callee = self.peer_numbers.callee(&self.node, address, ask & FOLLOWS != 0)?;
        let connection =
            Arc::new(Connection { peer: self.peer.clone(), epoch: self.epoch, callee });
        let reply = PeerReply { connection, number: ask };
        if reply.is_for_handler() {
            self.asked(address, ask);
        }
        let (reply, message) = reply.with_body(body);
        let delivery = match callee {
            Some(_) => self.peer_numbers.find(&self.node, address)?,
            None => Delivery::NoProcess,
        };
        let Delivery::Message(from, protocol, info) = delivery else {
            self.reject(address, &delivery, Some(reply));
            return Ok(());
        };
        let message = joined.unwrap_or_else(|| Bytes::copy_from_slice(message));
        let (name, is_large) = (info.name, message.len() > PIECE);
        let content = Box::new(move |queue: &mut dyn AnyQueue| {
            let _shared = blob::share(&message);
            if let Err((error, _)) = (info.decode)(&message, Sender::None, None, queue) {
                tracing::warn!(%name, %error, "undecodable message");
            }
        });
        let call =
            IncomingCall { name, from: Sender::Remote(from), reply, trace, is_large, content };
        self.run_for(address, protocol).system(System::Call(Box::new(call)));
        Ok(())
    }

    #[inline(never)]
    pub(super) fn reply_to_call(&mut self, ask: u64, body: &[u8]) {
        self.step = CALLS_STEP;
        let joined = self.pieces.take();
        let shared = joined.as_ref().map(blob::share);
        let answered = self.peer.answered(self.epoch, ask, joined.as_deref().unwrap_or(body));
        drop(shared);
        self.deliver_answer(answered);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn piece(header: [u64; 3], bytes: &str) -> Vec<u8> {
        [&header.map(u64::to_le_bytes).concat(), bytes.as_bytes()].concat()
    }

    #[test]
    fn interleaved_pieces_are_joined_for_their_frames() {
        let mut pieces = Pieces::default();
        for (header, bytes) in [([1, 4, 2], "ab"), ([2, 2, 1], "x"), ([1, 4, 2], "cd")] {
            assert_eq!(pieces.take(), None);
            assert_eq!(pieces.add(&piece(header, bytes)), Ok(()));
        }
        assert_eq!(
            [(); 3].map(|()| pieces.take()),
            [Some("abcd".into()), Some("abcd".into()), None]
        );
        for (header, bytes) in [([2, 2, 1], "yz"), ([3, u64::MAX, 1], "a"), ([4, 1, 0], "a")] {
            assert_eq!(pieces.add(&piece(header, bytes)), Err(BadFrame::Piece));
        }
    }
}
