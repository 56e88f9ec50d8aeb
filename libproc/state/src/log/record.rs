//! Format of the log entries.
//!
//! An entry is a piece of a message: `magic, format, kind, session (8 + 16 bytes), message (8),
//! index (4)`, numbers in little endian, followed by data. The pieces of a message are numbered
//! from zero, and the message takes effect with the last one. Messages are encoded as MessagePack.

use bytes::{BufMut as _, Bytes, BytesMut};
use rand::Rng as _;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::Version;

const MAGIC: u8 = b'S';
const FORMAT: u8 = 1;

/// Length of a piece in bytes, without its data.
pub(super) const HEADER: usize = 3 + 8 + 16 + 8 + 4;

/// Maximum size of an encoded change without its name and value, in bytes.
const CHANGE_BYTES: usize = 80;

/// Identifies a session: a period in which one writer writes. Later sessions compare greater.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct SessionId {
    number: u64,
    salt: Uuid,
}

impl SessionId {
    /// Returns the id of a session that follows `before`.
    pub(super) fn after(before: Option<SessionId>) -> SessionId {
        SessionId {
            number: before.map_or(0, |before| before.number) + 1,
            salt: Uuid::from_u128(libproc::env::rng().random()),
        }
    }
}

/// Kind of a piece.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// Starts a session. Later entries of previous sessions are ignored.
    Begin,
    /// The message continues.
    More,
    /// Last piece of the message.
    Last,
}

/// A log entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Piece {
    pub(super) kind: Kind,
    pub(super) session: SessionId,
    /// Number of the message within its session.
    pub(super) message: u64,
    /// Number of the piece within its message.
    pub(super) index: u32,
    pub(super) data: Bytes,
}

impl Piece {
    pub(super) fn encode(&self) -> Bytes {
        let mut bytes = BytesMut::with_capacity(HEADER + self.data.len());
        bytes.put_u8(MAGIC);
        bytes.put_u8(FORMAT);
        bytes.put_u8(match self.kind {
            Kind::Begin => 0,
            Kind::More => 1,
            Kind::Last => 2,
        });
        bytes.put_u64_le(self.session.number);
        bytes.put_slice(self.session.salt.as_bytes());
        bytes.put_u64_le(self.message);
        bytes.put_u32_le(self.index);
        bytes.put_slice(&self.data);
        bytes.freeze()
    }

    /// Decodes an entry written by [`encode`](Piece::encode).
    pub(super) fn decode(bytes: &Bytes) -> Result<Piece, String> {
        let header: &[u8; HEADER] = bytes.first_chunk().ok_or("it is too short")?;
        let [magic, format, kind, rest @ ..] = header;
        if *magic != MAGIC {
            return Err("it was not written by this program".to_owned());
        }
        if *format != FORMAT {
            return Err(format!("its format is {format}, but only {FORMAT} is supported"));
        }
        let kind = match kind {
            0 => Kind::Begin,
            1 => Kind::More,
            2 => Kind::Last,
            other => return Err(format!("unknown kind {other}")),
        };
        let [n0, n1, n2, n3, n4, n5, n6, n7, rest @ ..] = rest;
        let (salt, rest) = rest.split_first_chunk::<16>().ok_or("it is too short")?;
        let (message, index) = rest.split_first_chunk::<8>().ok_or("it is too short")?;
        let index = index.first_chunk::<4>().ok_or("it is too short")?;
        let number = u64::from_le_bytes([*n0, *n1, *n2, *n3, *n4, *n5, *n6, *n7]);
        let salt = Uuid::from_bytes(*salt);
        Ok(Piece {
            kind,
            session: SessionId { number, salt },
            message: u64::from_le_bytes(*message),
            index: u32::from_le_bytes(*index),
            data: bytes.slice(HEADER..),
        })
    }
}

/// A complete message.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) enum Message {
    /// A commit. Takes effect only if all changes find the version they expect.
    Changes(Vec<Logged>),
    /// Part of a checkpoint: some variables as of position `at`.
    Saved { at: u64, entries: Vec<Saved> },
    /// End of a checkpoint.
    Checkpoint {
        at: u64,
        /// First position still needed by a reader that starts from this checkpoint.
        begin: u64,
        /// Number of variables.
        count: u64,
        /// Last session that had started by position `at`.
        session: Option<SessionId>,
    },
}

/// A logged change.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) enum Logged {
    Set { name: String, expected: Option<Version>, version: Version, value: Value },
    Expunge { name: String, expected: Version },
    Check { name: String, expected: Option<Version> },
}

impl Logged {
    /// Returns an upper bound of the encoded size, in bytes.
    pub(super) fn size(&self) -> usize {
        let value = match self {
            Logged::Set {
                value: Value::Whole(bytes) | Value::Delta { edits: bytes, .. }, ..
            } => bytes.len(),
            Logged::Expunge { .. } | Logged::Check { .. } => 0,
        };
        CHANGE_BYTES + self.expects().0.len() + value
    }

    /// Returns the name of the variable and its expected version.
    pub(super) fn expects(&self) -> (&str, Option<Version>) {
        match self {
            Logged::Set { name, expected, .. } | Logged::Check { name, expected } => {
                (name, *expected)
            }
            Logged::Expunge { name, expected } => (name, Some(*expected)),
        }
    }
}

/// A new value.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) enum Value {
    Whole(Bytes),
    /// Difference to the value at the expected version.
    Delta {
        edits: Bytes,
        /// CRC-32 of the resulting value.
        crc: u32,
    },
}

/// A variable in a checkpoint.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Saved {
    pub(super) name: String,
    pub(super) version: Version,
    pub(super) value: Bytes,
}

impl Message {
    pub(super) fn encode(&self) -> Bytes {
        self.encode_with(0)
    }

    /// Like [`encode`](Message::encode), into a buffer that begins with this capacity in bytes.
    pub(super) fn encode_with(&self, capacity: usize) -> Bytes {
        let mut bytes = Vec::with_capacity(capacity);
        rmp_serde::encode::write(&mut bytes, self).expect("plain data can be written to memory");
        bytes.into()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Message, String> {
        libproc::decode(bytes).map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn piece_round_trips() {
        let piece = Piece {
            kind: Kind::More,
            session: SessionId::after(None),
            message: 7,
            index: 3,
            data: Bytes::from_static(b"data"),
        };
        let encoded = piece.encode();
        assert_eq!(encoded.len(), HEADER + 4);
        assert_eq!(Piece::decode(&encoded).unwrap(), piece);
        for short in 0..HEADER {
            assert!(Piece::decode(&encoded.slice(..short)).is_err());
        }
    }

    #[test]
    fn message_round_trips() {
        let set = Logged::Set {
            name: "a".to_owned(),
            expected: Some(Version::fresh()),
            version: Version::fresh(),
            value: Value::Whole(Bytes::from_static(b"value")),
        };
        let message = Message::Changes(vec![set]);
        assert_eq!(Message::decode(&message.encode()).unwrap(), message);
    }

    proptest! {
        #[test]
        fn random_bytes_do_not_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let bytes = Bytes::from(bytes);
            // Neither function panics. Random bytes may happen to be valid.
            drop(Piece::decode(&bytes));
            drop(Message::decode(&bytes));
        }
    }
}
