//! The frames that only calls use.

use super::Outbox;
use crate::calls::Payload;
use crate::transport::encode::plain;
use crate::transport::frame::{HEAD, Kind, LENGTH, PIECE, PIECE_HEADER};

impl Outbox {
    /// Returns the bytes of all ordered frames that were ever added.
    pub(in crate::transport) fn end(&self) -> u64 {
        self.sent + (self.queued - self.writing) as u64
    }

    /// Returns true if the peer has acknowledged the ordered frames up to this [`end`](Outbox::end).
    pub(in crate::transport) fn is_read(&self, end: u64) -> bool {
        end <= self.consumed
    }

    /// Moves the next piece of a value here. The value has a `number` and a total `length`, and belongs to this number
    /// of `frames` after its last piece.
    pub(in crate::transport) fn piece(
        &mut self,
        (number, length, frames): (u64, usize, usize),
        unsent: &mut Payload,
    ) {
        let count = unsent.len().min(PIECE);
        let size = HEAD + PIECE_HEADER + count;
        let bytes = &mut self.chunk().bytes;
        bytes.reserve_exact(size);
        bytes.extend_from_slice(&((size - LENGTH) as u32).to_le_bytes());
        bytes.push(Kind::Piece as u8);
        for field in [number, length as u64, frames as u64] {
            bytes.extend_from_slice(&field.to_le_bytes());
        }
        unsent.move_to(bytes, count);
        self.queued += size;
    }

    /// Adds a frame `Begun` or `Deferred`.
    pub(in crate::transport) fn progress(&mut self, kind: Kind, ask: u64) {
        plain(&mut self.control, kind, &ask.to_le_bytes());
    }
}
