//! Processes bursts of small frames in loops of their own. The first frame of a burst has passed all checks of
//! [`process_frames`](Reader::process_frames), and the following ones cannot change their results.

use super::{Reader, SLICE, SLICE_BYTES};
use crate::envelope::Sender;
use crate::spare_senders::copy_of;
use crate::transport::frame::{ADDRESS, HEAD, Kind, LENGTH};
use crate::transport::sending::FLAGS;

/// Size of the number of an ask, in bytes.
const NUMBER: usize = 8;

impl Reader<'_> {
    /// Decodes the tells from `start` on that have the header of the last message, until the slice is full. Stops in
    /// front of one that cannot be decoded. Returns the position of the next frame.
    #[inline(never)]
    pub(super) fn decode_tells(&mut self, bytes: &[u8], start: usize) -> usize {
        let (Some(last), Some(run)) = (&self.last, &mut self.run) else {
            return start;
        };
        let mut rest = &bytes[start..];
        self.position = start;
        self.is_decoding = true;
        while self.slice < SLICE
            && let Some((header, body, after)) = split_small::<ADDRESS>(rest, Kind::Tell)
            && *header == last.header
        {
            // Counted first, because decoding may panic.
            self.slice += 1;
            self.frames += 1;
            let from = Sender::Remote(copy_of(&last.from));
            if let Err(_reported_by_caller) = (last.decode)(body, from, None, &mut **run) {
                self.frames -= 1;
                break;
            }
            let length = HEAD + ADDRESS + body.len();
            self.run_bytes += body.len();
            self.taken += length as u64;
            self.position += length;
            rest = after;
        }
        self.is_decoding = false;
        self.position
    }

    /// Delivers the answers from `start` on, until the slice is full. Locks the peer once for all of them. Returns the
    /// position of the next frame.
    #[inline(never)]
    pub(super) fn deliver_answers(&mut self, bytes: &[u8], start: usize) -> usize {
        let (mut state, mut rest) = (self.peer.lock(), &bytes[start..]);
        if !state.is_epoch(self.epoch) {
            return start;
        }
        while self.slice < SLICE
            && let Some((&number, body, after)) = split_small::<NUMBER>(rest, Kind::Reply)
            && let number = u64::from_le_bytes(number)
            && !self.is_call(number)
            && let Some(ask) = state.asks.remove(&(number & !FLAGS))
        {
            self.answered.push_back((ask, body.len()));
            self.slice += 1;
            rest = after;
        }
        drop(state); // decoding runs code of the user, which may send messages
        self.frames += self.answered.len() as u64;
        self.position = start;
        while let Some((ask, length)) = self.answered.pop_front() {
            let body = &bytes[self.position + HEAD + NUMBER..][..length];
            self.deliver_answer(Some(self.peer.decode_answer(ask, body)));
            self.position += HEAD + NUMBER + length;
        }
        self.taken += (self.position - start) as u64;
        self.position
    }
}

/// Returns true if `bytes` begin with a small answer.
#[inline]
pub(super) fn begins_with_answer(bytes: &[u8]) -> bool {
    split_small::<NUMBER>(bytes, Kind::Reply).is_some()
}

/// Returns the header of the first frame, its content and the following bytes, if the frame is complete, small and of
/// this `kind`.
#[inline]
fn split_small<const HEADER: usize>(
    bytes: &[u8],
    kind: Kind,
) -> Option<(&[u8; HEADER], &[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk::<LENGTH>()?;
    let (frame, after) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    let (&found, body) = frame.split_first()?;
    let (header, content) = body.split_first_chunk()?;
    (found == kind as u8 && LENGTH + frame.len() < SLICE_BYTES).then_some((header, content, after))
}
