//! The frames of a connection: a length, a kind, and a body that depends on the kind.
//!
//! Integers are little-endian. Process ids and message names are sent once per connection: a frame
//! assigns a number to them, and later frames use the number. See `WIRE.md` for the protocol.

use std::fmt;
use std::str;

use crate::pid::ID_MAX;

/// Maximum size of a frame, in bytes. Larger messages are rejected by the sending node.
pub(crate) const FRAME_MAX: usize = 16 << 20;
/// Maximum process ids per direction that a connection has numbers for. Then the sender starts
/// over.
pub(crate) const TABLE_MAX: usize = 1 << 16;
/// Maximum message names that a connection has numbers for. Programs have some hundreds.
pub(crate) const NAMES_MAX: usize = 1 << 12;
/// Size of the length field, in bytes.
pub(crate) const LENGTH: usize = 4;
/// Size of length and kind, in bytes.
pub(crate) const HEAD: usize = LENGTH + 1;
/// Size of the header of a tell or an ask, in bytes.
pub(crate) const ADDRESS: usize = 10;
/// Sender number of messages from outside any process.
pub(crate) const NO_SENDER: u32 = u32::MAX;
/// Maximum bytes of ordered frames in flight before the receiver acknowledges them. The last frame
/// may exceed it.
pub(crate) const WINDOW: usize = 8 << 20;
/// Bytes after which the receiver sends an acknowledgement.
pub(crate) const WINDOW_STEP: usize = WINDOW / 8;
/// Maximum bytes of a value in one frame `Piece`: 5 ms at 100 Mbit/s.
pub(crate) const PIECE: usize = 64 << 10;
/// Size of the header of a piece, in bytes.
pub(crate) const PIECE_HEADER: usize = 24;

/// Frame kinds, with their numbers on the wire.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub(crate) enum Kind {
    /// Assigns the next number to a process of the receiver.
    To = 1,
    /// Assigns the next number to a process of the sender.
    From = 2,
    /// Assigns the next number to a message name.
    Name = 3,
    Tell = 4,
    Ask = 5,
    Reply = 6,
    /// An ask that failed. Ordered with the other messages of its process.
    Failed = 7,
    Link = 8,
    Unlink = 9,
    Exited = 10,
    Ping = 11,
    Pong = 12,
    /// Discards all numbers that the sender has assigned.
    Forget = 13,
    /// An ask that reached no process, or was not passed on. Overtakes ordered frames.
    Refused = 14,
    /// Acknowledges the bytes of ordered frames processed so far.
    Consumed = 15,
    /// The trace of the message in the next frame.
    Trace = 16,
    /// Asks the peer to send no messages to a process for now. Sent only to peers that support it.
    Pause = 17,
    /// Ends a pause.
    Resume = 18,
    /// One message for several processes. Sent only to peers that support it.
    Many = 19,
    /// A part of the message or the reply of a call. Sent only to peers that accept calls.
    Piece = 20,
    /// The large message of a call has left its mailbox.
    Begun = 21,
    /// The handler of a call has returned, and its process will reply later.
    Deferred = 22,
}

impl Kind {
    /// Returns true for control frames. They overtake ordered frames, never wait for a mailbox, and
    /// do not count towards [`WINDOW`].
    pub(crate) fn is_control(self) -> bool {
        match self {
            Kind::Link
            | Kind::Unlink
            | Kind::Ping
            | Kind::Pong
            | Kind::Refused
            | Kind::Consumed
            | Kind::Pause
            | Kind::Resume
            | Kind::Begun
            | Kind::Deferred => true,
            Kind::To
            | Kind::From
            | Kind::Name
            | Kind::Tell
            | Kind::Ask
            | Kind::Reply
            | Kind::Failed
            | Kind::Exited
            | Kind::Forget
            | Kind::Trace
            | Kind::Many
            | Kind::Piece => false,
        }
    }

    fn of(number: u8) -> Result<Kind, BadFrame> {
        Ok(match number {
            1 => Kind::To,
            2 => Kind::From,
            3 => Kind::Name,
            4 => Kind::Tell,
            5 => Kind::Ask,
            6 => Kind::Reply,
            7 => Kind::Failed,
            8 => Kind::Link,
            9 => Kind::Unlink,
            10 => Kind::Exited,
            11 => Kind::Ping,
            12 => Kind::Pong,
            13 => Kind::Forget,
            14 => Kind::Refused,
            15 => Kind::Consumed,
            16 => Kind::Trace,
            17 => Kind::Pause,
            18 => Kind::Resume,
            19 => Kind::Many,
            20 => Kind::Piece,
            21 => Kind::Begun,
            22 => Kind::Deferred,
            kind => return Err(BadFrame::Kind(kind)),
        })
    }
}

/// A received frame. Borrows from the read buffer.
#[derive(Debug, PartialEq, Clone, Copy)]
pub(crate) struct Frame<'a> {
    pub(crate) kind: Kind,
    pub(crate) body: &'a [u8],
}

impl Frame<'_> {
    /// Returns the length on the wire, in bytes.
    pub(crate) fn length(&self) -> usize {
        HEAD + self.body.len()
    }
}

/// Header of a tell or an ask.
#[derive(Debug, PartialEq, Clone, Copy)]
pub(crate) struct Address {
    pub(crate) to: u32,
    pub(crate) from: u32,
    pub(crate) name: u16,
}

/// Why received bytes are not a valid frame. The connection is closed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum BadFrame {
    TooLong(usize),
    Short,
    Kind(u8),
    Text,
    Undefined,
    TooMany,
    Unread,
    Window,
    /// A frame `Many` has unknown flags, no receivers, or too many.
    Receivers,
    /// A frame `Piece` does not fit its value, or this node accepts no calls.
    Piece,
    /// This node has panicked while it processed a valid frame.
    Panicked,
}

impl fmt::Display for BadFrame {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            BadFrame::TooLong(length) => {
                write!(f, "a frame of {length} bytes exceeds the maximum")
            }
            BadFrame::Short => f.write_str("a frame is too short for its fields"),
            BadFrame::Kind(kind) => write!(f, "a frame has the unknown kind {kind}"),
            BadFrame::Text => f.write_str("a frame contains an invalid name"),
            BadFrame::Undefined => f.write_str("a frame uses an undefined number"),
            BadFrame::TooMany => f.write_str("too many names were defined"),
            BadFrame::Unread => f.write_str("the peer does not read its answers"),
            BadFrame::Window => f.write_str("the peer exceeded the flow control window"),
            BadFrame::Receivers => f.write_str("a frame has an invalid list of receivers"),
            BadFrame::Piece => f.write_str("a piece of a value is invalid or unexpected"),
            BadFrame::Panicked => f.write_str("processing a frame panicked"),
        }
    }
}

impl std::error::Error for BadFrame {}

/// Returns the first complete frame of `bytes`, if any.
#[inline]
pub(crate) fn split(bytes: &[u8]) -> Result<Option<Frame<'_>>, BadFrame> {
    let Some((length, rest)) = bytes.split_first_chunk::<LENGTH>() else {
        return Ok(None);
    };
    let length = u32::from_le_bytes(*length) as usize;
    if length > FRAME_MAX {
        return Err(BadFrame::TooLong(length));
    }
    let Some(frame) = rest.get(..length) else {
        return Ok(None);
    };
    let (&kind, body) = frame.split_first().ok_or(BadFrame::Short)?;
    let kind = Kind::of(kind)?;
    Ok(Some(Frame { kind, body }))
}

/// Returns the complete frames at the start of `bytes`.
pub(super) fn all(mut bytes: &[u8]) -> impl Iterator<Item = Frame<'_>> {
    std::iter::from_fn(move || {
        let frame = split(bytes).ok()??;
        bytes = &bytes[frame.length()..];
        Some(frame)
    })
}

/// Splits the header off the body of a tell or an ask.
#[inline]
pub(crate) fn address(body: &[u8]) -> Result<(Address, &[u8]), BadFrame> {
    let ([a, b, c, d, e, f, g, h, i, j], rest) =
        body.split_first_chunk::<ADDRESS>().ok_or(BadFrame::Short)?;
    let address = Address {
        to: u32::from_le_bytes([*a, *b, *c, *d]),
        from: u32::from_le_bytes([*e, *f, *g, *h]),
        name: u16::from_le_bytes([*i, *j]),
    };
    Ok((address, rest))
}

/// Splits an ask number off a body.
#[inline]
pub(crate) fn number(body: &[u8]) -> Result<(u64, &[u8]), BadFrame> {
    let (number, rest) = body.split_first_chunk::<8>().ok_or(BadFrame::Short)?;
    Ok((u64::from_le_bytes(*number), rest))
}

/// Decodes a body that is a process id or a name.
pub(crate) fn text(body: &[u8]) -> Result<&str, BadFrame> {
    if body.len() > ID_MAX {
        return Err(BadFrame::Text);
    }
    str::from_utf8(body).map_err(|_| BadFrame::Text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn framed(body: &[u8]) -> Vec<u8> {
        let mut bytes = (body.len() as u32).to_le_bytes().to_vec();
        bytes.extend_from_slice(body);
        bytes
    }

    #[test]
    fn incomplete_frame_waits_for_more_bytes() {
        let whole = framed(&[8, b'a']);
        for end in 0..whole.len() {
            assert_eq!(split(&whole[..end]), Ok(None));
        }
        let link = Frame { kind: Kind::Link, body: b"a" };
        assert_eq!(split(&whole), Ok(Some(link)));
        assert_eq!(link.length(), whole.len());
    }

    #[test]
    fn invalid_frame_is_rejected() {
        let longest = [255, 255, 255, 255];
        assert_eq!(split(&longest), Err(BadFrame::TooLong(u32::MAX as usize)));
        assert_eq!(split(&framed(&[])), Err(BadFrame::Short));
        assert_eq!(split(&framed(&[0])), Err(BadFrame::Kind(0)));
        assert_eq!(split(&framed(&[99])), Err(BadFrame::Kind(99)));
        assert_eq!(address(&[1, 2]), Err(BadFrame::Short));
        assert_eq!(number(&[1; 7]), Err(BadFrame::Short));
        assert_eq!(text(&[0xff, 0xfe]), Err(BadFrame::Text));
        assert_eq!(text(&[b'x'; ID_MAX + 1]), Err(BadFrame::Text));
    }

    #[test]
    fn frame_kinds_keep_their_wire_numbers() {
        let kinds = (0..=u8::MAX).filter_map(|number| Some((number, Kind::of(number).ok()?)));
        assert!(kinds.clone().all(|(number, kind)| kind as u8 == number));
        assert_eq!(kinds.count(), 22);
    }
}
