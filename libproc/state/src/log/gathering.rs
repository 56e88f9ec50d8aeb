//! Reassembles messages from their pieces.

use bytes::{Bytes, BytesMut};
use replog::Position;
use small_code::SortedMap;

use super::COMMIT_MAX;
use super::record::{Kind, Piece};

/// Maximum size in bytes of all incomplete messages. No writer has more in progress, so further
/// pieces are ignored.
const GATHERED_MAX: usize = 2 * COMMIT_MAX;

/// Incomplete messages of a session, by message number.
#[derive(Default)]
pub(super) struct Gathering {
    messages: SortedMap<u64, Pieces>,
    bytes: usize,
}

/// The first pieces of a message.
struct Pieces {
    /// Log position of the first piece.
    first: Position,
    data: Vec<Bytes>,
}

impl Gathering {
    /// Adds a piece. Returns the message if it is complete.
    pub(super) fn add(&mut self, position: Position, piece: Piece) -> Option<Bytes> {
        let Piece { kind, message, index, data, .. } = piece;
        match (kind, index) {
            (Kind::Begin, _) => return None,
            (Kind::Last, 0) => return Some(data),
            (Kind::More | Kind::Last, _) => {}
        }
        let mut pieces = match index {
            0 => {
                self.give_up(message); // a second first piece replaces the message
                Pieces { first: position, data: Vec::new() }
            }
            _ => self.messages.remove(&message)?,
        };
        if pieces.data.len() != index as usize || self.bytes + data.len() > GATHERED_MAX {
            self.bytes -= pieces.bytes();
            return None;
        }
        self.bytes += data.len();
        pieces.data.push(data);
        match kind {
            Kind::Last => {
                self.bytes -= pieces.bytes();
                Some(pieces.join())
            }
            Kind::Begin | Kind::More => {
                self.messages.insert(message, pieces);
                None
            }
        }
    }

    /// Returns the position of the first piece of all incomplete messages.
    pub(super) fn first(&self) -> Option<Position> {
        self.messages.values().map(|pieces| pieces.first).min()
    }

    /// Drops the pieces of a message.
    pub(super) fn give_up(&mut self, message: u64) {
        if let Some(pieces) = self.messages.remove(&message) {
            self.bytes -= pieces.bytes();
        }
    }

    /// Drops messages that have pieces before `begin`.
    pub(super) fn forget_before(&mut self, begin: Position) {
        self.messages.retain(|_, pieces| pieces.first >= begin);
        self.bytes = self.messages.values().map(Pieces::bytes).sum();
    }
}

impl Pieces {
    fn bytes(&self) -> usize {
        self.data.iter().map(Bytes::len).sum()
    }

    fn join(self) -> Bytes {
        let mut joined = BytesMut::with_capacity(self.bytes());
        for piece in &self.data {
            joined.extend_from_slice(piece);
        }
        joined.freeze()
    }
}
