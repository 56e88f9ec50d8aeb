//! The encoded message or reply of a call. It consists of parts, so that large blobs in it are not copied.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::{Buf as _, Bytes};

use crate::ask::AskError;

/// Maximum size of a value in a call, in bytes: 1 GiB, and some room for the names and small fields beside it.
pub const VALUE_MAX: usize = (1 << 30) + (4 << 10);
/// Maximum length of such a value after encoding, which can double the size of a number.
pub(crate) const ENCODED_MAX: usize = 2 * VALUE_MAX;

thread_local! {
    /// Address of the buffer that [`Payload::encode`] has passed to its codec. Only compared.
    static BUFFER: Cell<usize> = const { Cell::new(0) };
    /// The parts that this codec has returned, and the size of their value.
    static PARTS: RefCell<Option<(Vec<Bytes>, usize)>> = const { RefCell::new(None) };
    static IS_MEASURING: Cell<bool> = const { Cell::new(false) };
}

/// An encoded value. Its clones share the bytes.
#[derive(Clone, Default)]
pub struct Payload {
    parts: VecDeque<Bytes>,
    length: usize,
}

impl Payload {
    /// Encodes the value that `write` appends, and returns it with its size in bytes.
    ///
    /// # Errors
    /// [`AskError::TooLarge`] if the value exceeds [`VALUE_MAX`], and [`AskError::Undecodable`] if `write` fails.
    pub fn encode(write: &dyn Fn(&mut Vec<u8>) -> bool) -> Result<(Payload, usize), AskError> {
        let mut buffer = Vec::new();
        let outer = BUFFER.replace((&raw const buffer).addr());
        let is_written = catch_unwind(AssertUnwindSafe(|| write(&mut buffer))).unwrap_or(false);
        BUFFER.set(outer);
        let length = buffer.len();
        let (parts, size) = PARTS.take().unwrap_or_else(|| (vec![buffer.into()], length));
        let length = parts.iter().map(Bytes::len).sum();
        match is_written {
            false => Err(AskError::Undecodable),
            true if size > VALUE_MAX || length > ENCODED_MAX => Err(AskError::TooLarge),
            true => Ok((Payload { parts: parts.into(), length }, size)),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.length
    }

    pub(crate) fn copy_to(&self, to: &mut Vec<u8>) {
        self.parts.iter().for_each(|part| to.extend_from_slice(part));
    }

    /// Moves the first `count` bytes to `to`.
    pub(crate) fn move_to(&mut self, to: &mut Vec<u8>, mut count: usize) {
        self.length -= count;
        while let Some(part) = self.parts.front_mut() {
            if part.len() > count {
                to.extend_from_slice(&part[..count]);
                return part.advance(count);
            }
            to.extend_from_slice(part);
            count -= part.len();
            self.parts.pop_front();
        }
    }
}

/// Appends the parts of a whole message or reply, whose `size` counts towards [`VALUE_MAX`]. For a call, they are not
/// copied.
pub fn append_parts(to: &mut Vec<u8>, parts: Vec<Bytes>, size: usize) {
    match to.is_empty() && BUFFER.get() == std::ptr::from_mut(to).addr() {
        true => PARTS.set(Some((parts, size))),
        false => parts.iter().for_each(|part| to.extend_from_slice(part)),
    }
}

/// Runs a function that serializes a value only to learn its size. `None`: it has panicked.
pub fn measuring(measure: &dyn Fn() -> usize) -> Option<usize> {
    let outer = IS_MEASURING.replace(true);
    let size = catch_unwind(AssertUnwindSafe(measure));
    IS_MEASURING.set(outer);
    size.ok()
}

/// Returns true if the value that is being serialized does not leave this node.
#[must_use]
pub fn is_measuring() -> bool {
    IS_MEASURING.get()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_have_the_bytes_of_all_parts() {
        let write = |to: &mut Vec<u8>| {
            append_parts(to, ["ab", "", "cdefg", "h"].map(Bytes::from).to_vec(), 8);
            true
        };
        for step in 1..=8 {
            let (mut payload, _) = Payload::encode(&write).expect("it is small");
            assert_eq!(payload.parts.len(), 4);
            let mut joined = Vec::new();
            while payload.len() > 0 {
                payload.move_to(&mut joined, step.min(payload.len()));
            }
            assert_eq!(joined, b"abcdefgh");
        }
        let mut ordinary = Vec::new();
        assert!(write(&mut ordinary) && ordinary == b"abcdefgh");
    }
}
