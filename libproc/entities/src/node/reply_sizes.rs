//! Predicts the size of a method's next reply.
//!
//! A caller reserves memory by its own prediction, and sends that with the call. The entity's host sees larger replies
//! first, so it returns the calls that have reserved less than it predicts. Their callers reserve more and repeat them.
//! The same happens to a call that only reads, if its own reply is [huge](HUGE) and exceeds its reservation.
//! A stored reply and the outcome of a promise need no prediction, because their size is known.

use std::num::NonZeroU8;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use libproc::AskError;

/// Size in bytes up to which a reply needs no reservation.
pub(crate) const SMALL: usize = 32 << 10;
/// Size in bytes from which the reply of a reading method is dropped if its caller has reserved less.
pub(crate) const HUGE: usize = 1 << 20;
/// Number of copies of a large reply for which a host unloads entities. It may create one reply and receive another at
/// the same time, with four copies each.
pub const REPLY_HEADROOM: usize = 8;
/// The [`room`] of a call that only creates its promise, and then [waits by its id](crate::client::outcomes).
pub(crate) const UNTIL_STORED: Option<NonZeroU8> = Some(NonZeroU8::MIN);

/// Returns the size in bytes with which a message or a reply counts: the average of its copies, of which one in four is
/// decoded.
#[must_use]
pub fn average_size(value: &dyn values::Value) -> usize {
    let (size, overhead) = values::size_and_overhead_of(value);
    size + overhead / 4
}

/// Like [`average_size`], for a reply whose encoding has this length. Skips the work if the result would be [`SMALL`].
pub(crate) fn size_of_encoded(reply: &dyn values::Value, length: usize) -> usize {
    if length < SMALL / 64 { length } else { length.max(average_size(reply)) }
}

/// The recent replies of one method.
#[derive(Debug, Default)]
pub struct ReplySizes(AtomicUsize);

impl ReplySizes {
    /// Returns the predicted size in bytes, which rises at once and falls slowly.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.0.load(Relaxed)
    }

    /// Records the size of a reply.
    #[inline]
    pub fn record(&self, bytes: usize) {
        let next = |before: usize| Some(bytes.max(before - before / 8)).filter(|it| *it != before);
        let _ = self.0.try_update(Relaxed, Relaxed, next); // fails if nothing changes
    }

    /// Fails if the predicted reply exceeds the [`room`] of a call.
    #[inline]
    pub(crate) fn check(&self, room: NonZeroU8) -> Result<(), AskError> {
        check(self.bytes(), Some(room))
    }
}

/// Fails if a reply of this size exceeds the [`room`] of a call. `None`: the caller takes any reply.
#[inline]
pub(crate) fn check(bytes: usize, room: Option<NonZeroU8>) -> Result<(), AskError> {
    let bytes = bytes.min(1 << 31);
    match room {
        Some(room) if bytes > SMALL.max(1 << room.get()) => Err(AskError::NeedsRoom(bytes as u32)),
        _ => Ok(()),
    }
}

/// Returns the size in bytes for which a call has reserved this [`room`]. `None`: the call is small.
#[inline]
pub(crate) fn reserved(room: Option<NonZeroU8>) -> Option<usize> {
    let room = u32::from(room?.get());
    (room > SMALL.ilog2()).then(|| 2_usize.saturating_pow(room))
}

/// Returns the tag of a call that expects a reply of this size: the binary logarithm, rounded up.
pub(crate) fn room(bytes: usize) -> Option<NonZeroU8> {
    NonZeroU8::new(bytes.clamp(SMALL, 1 << 31).next_power_of_two().ilog2() as u8)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn document_counts_with_its_size_in_memory() {
        let rows = serde_json::json!(vec![serde_json::json!({"x": 1}); 1000]);
        assert_eq!(size_of_encoded(&rows, 4003), 204_003);
        assert_eq!(size_of_encoded(&"x".repeat(4000), 4003), 4003);
    }

    #[test]
    fn call_must_expect_as_much_as_recent_replies_needed() {
        let sizes = ReplySizes::default();
        let check = |expected| sizes.check(room(expected).unwrap());
        sizes.record(SMALL);
        assert_eq!(check(0), Ok(()));
        sizes.record(8_000_000);
        assert_eq!(check(4_000_000), Err(AskError::NeedsRoom(8_000_000)));
        assert_eq!(check(8_000_000), Ok(()));
        (0..50).for_each(|_| sizes.record(100));
        assert_eq!(check(0), Ok(()));
    }
}
