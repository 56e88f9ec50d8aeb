//! Encodes frames.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};

use serde::Serialize;

use super::frame::{FRAME_MAX, Kind, LENGTH};
use crate::ask::AskError;
use crate::body;

/// Maximum capacity, in bytes, that a buffer keeps after a frame was rejected as too large.
const KEEP: usize = 128 << 10;

/// Why a frame was not added.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Unfit {
    /// The frame would exceed the size limit.
    TooLarge,
    /// The `Serialize` implementation of its content has failed or panicked.
    Unencodable,
}

/// Starts a frame of unknown length.
pub(super) fn begin(bytes: &mut Vec<u8>, kind: Kind) {
    bytes.extend_from_slice(&[0, 0, 0, 0, kind as u8]);
}

/// Appends a body to a frame. Returns false if it cannot be encoded.
///
/// A function pointer, so that the transport is compiled once and not per message type.
pub(crate) type Write<'a> = &'a dyn Fn(&mut Vec<u8>) -> bool;

/// Completes the frame that starts at `start` with the output of `write`. Returns its length, or
/// removes the frame if that fails. A panic in `write` must not leave a part of the frame, which would make
/// all following ones unreadable.
#[cfg_attr(not(debug_assertions), inline(always))]
pub(super) fn finish(bytes: &mut Vec<u8>, start: usize, write: Write<'_>) -> Result<usize, Unfit> {
    let encoded = catch_unwind(AssertUnwindSafe(|| write(bytes))).unwrap_or(false);
    let length = bytes.len() - start - LENGTH;
    if !encoded || length > FRAME_MAX {
        discard(bytes, start);
        return Err(match encoded {
            true => Unfit::TooLarge,
            false => Unfit::Unencodable,
        });
    }
    bytes[start..start + LENGTH].copy_from_slice(&(length as u32).to_le_bytes());
    Ok(LENGTH + length)
}

/// Removes the frame that starts at `start`.
#[cold]
#[inline(never)]
fn discard(bytes: &mut Vec<u8>, start: usize) {
    bytes.truncate(start);
    bytes.shrink_to(KEEP);
}

/// Returns true if a message with `parts` as fields, plus `rest` further bytes, is small enough to
/// be sent to another node. The limit is 16 MiB.
///
/// Messages beyond it are dropped by the sending node as dead letters. Use this function to reject
/// them earlier.
#[must_use]
pub fn fits_in_a_message(parts: &impl Serialize, rest: usize) -> bool {
    let mut room = ByteLimit(FRAME_MAX.saturating_sub(rest));
    rmp_serde::encode::write_named(&mut room, parts).is_ok()
}

/// Counts the bytes written to it, up to a limit.
struct ByteLimit(usize);

impl io::Write for ByteLimit {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let full = || io::Error::from(io::ErrorKind::StorageFull);
        self.0 = self.0.checked_sub(bytes.len()).ok_or_else(full)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Appends a complete frame with a short body.
pub(super) fn plain(bytes: &mut Vec<u8>, kind: Kind, body: &[u8]) {
    bytes.extend_from_slice(&(1 + body.len() as u32).to_le_bytes());
    bytes.push(kind as u8);
    bytes.extend_from_slice(body);
}

/// Appends the error of an ask. Returns the size of the frame.
///
/// Errors that nodes of earlier releases do not know follow an [`AskError::Lost`]. These nodes read only
/// the first value.
pub(super) fn failure(bytes: &mut Vec<u8>, kind: Kind, number: u64, error: &AskError) -> usize {
    let start = bytes.len();
    begin(bytes, kind);
    bytes.extend_from_slice(&number.to_le_bytes());
    finish(bytes, start, &|bytes| match error {
        AskError::Panicked
        | AskError::Interrupted
        | AskError::Expired
        | AskError::StoreFull
        | AskError::IdReused
        | AskError::InvalidReceiver
        | AskError::StateTooLarge
        | AskError::PostsTooLarge
        | AskError::RepliesFull
        | AskError::InvalidValue(_)
        | AskError::LimitExceeded(_)
        | AskError::Pending
        | AskError::Overloaded
        | AskError::Erased
        | AskError::NoParcel => body::encode(&AskError::Lost, bytes) && body::encode(error, bytes),
        error => body::encode(error, bytes),
    })
    .unwrap_or_else(|_| failure(bytes, kind, number, &AskError::TooLarge))
}

/// Decodes the error of an ask, as encoded by [`failure`].
pub(super) fn read_failure(body: &[u8]) -> AskError {
    let error = body::decode(body).unwrap_or(AskError::Undecodable);
    let mut first = Vec::new();
    body::encode(&error, &mut first);
    let second = body.get(first.len()..).unwrap_or_default();
    body::decode(second).unwrap_or(error)
}

#[cfg(test)]
mod tests {
    use serde_bytes::ByteBuf;

    use super::super::frame::HEAD;
    use super::*;

    #[test]
    fn earlier_releases_take_a_panic_for_a_lost_request() {
        let later = [
            AskError::Panicked,
            AskError::Interrupted,
            AskError::Expired,
            AskError::StoreFull,
            AskError::IdReused,
            AskError::NoParcel,
            AskError::InvalidReceiver,
            AskError::StateTooLarge,
            AskError::PostsTooLarge,
            AskError::RepliesFull,
            AskError::InvalidValue(Box::new("the reason".to_owned())),
            AskError::Erased,
            AskError::LimitExceeded(Box::new("the limit".to_owned())),
            AskError::Pending,
            AskError::Overloaded,
        ];
        for error in later.into_iter().chain([AskError::Lost, AskError::Busy]) {
            let mut frame = Vec::new();
            failure(&mut frame, Kind::Failed, 7, &error);
            let body = &frame[HEAD + size_of::<u64>()..];
            assert_eq!(read_failure(body), error);
            let earlier = match error {
                AskError::Busy => AskError::Busy,
                _ => AskError::Lost,
            };
            assert_eq!(body::decode::<AskError>(body).ok(), Some(earlier));
        }
        assert_eq!(read_failure(&[]), AskError::Undecodable);
    }

    #[test]
    fn message_size_is_checked_exactly() {
        let fits = |length: usize, rest| {
            let parts = ("name", ByteBuf::from(vec![0; length]));
            fits_in_a_message(&parts, rest)
        };
        assert!(fits(0, 0) && fits(FRAME_MAX - 100, 50));
        assert!(!fits(FRAME_MAX - 100, 100) && !fits(FRAME_MAX, 0) && !fits(0, FRAME_MAX + 1));
    }
}
