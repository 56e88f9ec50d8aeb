//! Processes bursts of small frames in loops of their own. The first frame of a burst has passed all checks of
//! [`process_frames`](Reader::process_frames), and the following ones cannot change their results.

use super::{Reader, SLICE, SLICE_BYTES};
use crate::envelope::Sender;
use crate::spare_senders::copy_of;
use crate::transport::frame::{ADDRESS, HEAD, Kind, LENGTH};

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
