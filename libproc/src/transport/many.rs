//! Format of the frame `Many`: one message for several processes of a peer. It has the same meaning as a `Tell` or
//! an `Ask` for each of them, in a row.

use super::encode::begin;
use super::frame::{ADDRESS, Address, BadFrame, FRAME_MAX, Frame, Kind, LENGTH};
use super::frame::{address, number};

/// Maximum receivers of one frame. Bounds how long a frame keeps the reader from other work.
pub(super) const RECEIVERS_MAX: usize = 1 << 10;
/// Maximum size of the message times the number of receivers, in bytes. Bounds the memory of the decoded copies.
pub(super) const COPIES_MAX: usize = 64 << 20;
/// Size of sender, name, flags and count, in bytes.
const HEADER: usize = 9;
/// Size of a receiver, and of the number of its ask, in bytes.
const RECEIVER: usize = 4;
const NUMBER: usize = 8;
/// Flag of a frame whose receivers have the numbers of asks.
const ASKS: u8 = 1;

/// The header of a message to one receiver, and the number of its ask. `None`: a tell.
pub(super) type Single = (Address, Option<u64>);

/// A valid frame `Many`.
pub(super) struct Many<'a> {
    from: u32,
    name: u16,
    entry_size: usize,
    entries: &'a [u8],
    pub(super) message: &'a [u8],
}

fn entry_size(asks: bool) -> usize {
    RECEIVER + if asks { NUMBER } else { 0 }
}

/// Returns the maximum number of receivers of a frame whose message has `length` bytes. May be 0.
pub(super) fn capacity(length: usize, asks: bool) -> usize {
    let by_frame = FRAME_MAX.saturating_sub(1 + HEADER + length) / entry_size(asks);
    RECEIVERS_MAX.min(COPIES_MAX / length.max(1)).min(by_frame)
}

impl<'a> Many<'a> {
    /// Decodes the body of a frame, and checks its limits.
    pub(super) fn read(body: &'a [u8]) -> Result<Many<'a>, BadFrame> {
        let (&[a, b, c, d, e, f, flags, g, h], rest) =
            body.split_first_chunk::<HEADER>().ok_or(BadFrame::Short)?;
        let count = usize::from(u16::from_le_bytes([g, h]));
        let entry_size = entry_size(flags == ASKS);
        let parts = rest.split_at_checked(count * entry_size);
        let (entries, message) = parts.ok_or(BadFrame::Short)?;
        if flags > ASKS || !(1..=capacity(message.len(), flags == ASKS)).contains(&count) {
            return Err(BadFrame::Receivers);
        }
        Ok(Many {
            from: u32::from_le_bytes([a, b, c, d]),
            name: u16::from_le_bytes([e, f]),
            entry_size,
            entries,
            message,
        })
    }

    /// Returns the messages that the frame stands for, in order.
    pub(super) fn singles(&self) -> impl Iterator<Item = Single> + use<'a> {
        let (from, name) = (self.from, self.name);
        let entries = self.entries.chunks_exact(self.entry_size);
        entries.filter_map(move |entry| {
            let (to, rest) = entry.split_first_chunk::<RECEIVER>()?;
            let to = u32::from_le_bytes(*to);
            let ask = number(rest).ok().map(|(ask, _)| ask);
            Some((Address { to, from, name }, ask))
        })
    }
}

/// Returns the headers of the messages in a frame of any kind.
pub(super) fn addresses(frame: Frame<'_>) -> impl Iterator<Item = Address> {
    let (one, many) = match frame.kind {
        Kind::Tell | Kind::Ask => (address(frame.body).ok(), None),
        Kind::Many => (None, Many::read(frame.body).ok()),
        _ => (None, None),
    };
    let singles = many.into_iter().flat_map(|many| many.singles());
    let one = one.map(|(address, _)| address);
    one.into_iter().chain(singles.map(|(address, _)| address))
}

/// Appends a frame `Many`. The receivers must have the same sender and name, be either all asks or all tells, and
/// not exceed the [`capacity`].
pub(super) fn write(bytes: &mut Vec<u8>, singles: &[([u8; ADDRESS], Option<u64>)], message: &[u8]) {
    let Some((first, ask)) = singles.first() else {
        return;
    };
    let start = bytes.len();
    begin(bytes, Kind::Many);
    bytes.extend_from_slice(&first[RECEIVER..]);
    bytes.push(if ask.is_some() { ASKS } else { 0 });
    bytes.extend_from_slice(&(singles.len() as u16).to_le_bytes());
    for (header, ask) in singles {
        bytes.extend_from_slice(&header[..RECEIVER]);
        bytes.extend(ask.iter().flat_map(|ask| ask.to_le_bytes()));
    }
    end(bytes, start, message);
}

/// Appends the `Tell` or `Ask` for one receiver.
pub(super) fn write_single(bytes: &mut Vec<u8>, (address, ask): Single, message: &[u8]) {
    let start = bytes.len();
    begin(bytes, if ask.is_some() { Kind::Ask } else { Kind::Tell });
    bytes.extend_from_slice(&address.to.to_le_bytes());
    bytes.extend_from_slice(&address.from.to_le_bytes());
    bytes.extend_from_slice(&address.name.to_le_bytes());
    bytes.extend(ask.iter().flat_map(|ask| ask.to_le_bytes()));
    end(bytes, start, message);
}

/// Completes the frame that begins at `start`.
fn end(bytes: &mut Vec<u8>, start: usize, message: &[u8]) {
    bytes.extend_from_slice(message);
    let length = (bytes.len() - start - LENGTH) as u32;
    bytes[start..start + LENGTH].copy_from_slice(&length.to_le_bytes());
}

#[cfg(test)]
mod tests {
    use super::super::frame::HEAD;
    use super::*;

    /// Returns the body of a frame with `count` tells.
    fn body(count: usize, length: usize) -> Vec<u8> {
        let (mut bytes, singles) = (Vec::new(), vec![([0; ADDRESS], None); count]);
        write(&mut bytes, &singles, &vec![0; length]);
        bytes.split_off(HEAD)
    }

    fn error(body: &[u8]) -> Option<BadFrame> {
        Many::read(body).err()
    }

    #[test]
    fn many_has_the_documented_layout() {
        let header = |to| [to, 0, 0, 0, 2, 0, 0, 0, 3, 0];
        let mut bytes = Vec::new();
        let singles = [(header(7), Some(5)), (header(8), Some(6))];
        write(&mut bytes, &singles, b"!");
        let expected = [
            &[35, 0, 0, 0, 19][..],
            &[2, 0, 0, 0, 3, 0, 1, 2, 0],
            &[7, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0],
            &[8, 0, 0, 0, 6, 0, 0, 0, 0, 0, 0, 0],
            b"!",
        ];
        assert_eq!(bytes, expected.concat());
        let many = Many::read(&bytes[HEAD..]).expect("a valid frame");
        let (from, name) = (2, 3);
        let single = |to, ask| (Address { to, from, name }, Some(ask));
        assert!(many.singles().eq([single(7, 5), single(8, 6)]));
        assert_eq!(many.message, b"!");
    }

    #[test]
    fn many_beyond_its_limits_is_rejected() {
        let largest = COPIES_MAX / RECEIVERS_MAX;
        assert_eq!(error(&body(RECEIVERS_MAX, largest)), None);
        let refused = Some(BadFrame::Receivers);
        assert_eq!(error(&body(RECEIVERS_MAX, largest + 1)), refused);
        assert_eq!(error(&body(RECEIVERS_MAX + 1, 1)), refused);
        assert_eq!(error(&[0; HEADER]), refused, "no receiver");
        let mut unknown_flag = body(2, 1);
        unknown_flag[6] = 2;
        assert_eq!(error(&unknown_flag), refused);
        let whole = body(2, 0);
        for end in 0..whole.len() {
            assert_eq!(error(&whole[..end]), Some(BadFrame::Short));
        }
    }

    #[test]
    fn many_at_its_capacity_fits_into_a_frame() {
        let length = FRAME_MAX - 1 - HEADER - 2 * RECEIVER;
        assert_eq!((capacity(length, false), capacity(length, true)), (2, 0));
        assert_eq!(1 + body(2, length).len(), FRAME_MAX);
        assert_eq!(capacity(length + 1, false), 1);
        assert_eq!(capacity(2 * FRAME_MAX, false), 0);
    }
}
