//! Scans the data of a segment for frames.

use std::ops::Range;

use super::frame::{self, Header, Kind};

/// Result of scanning a segment.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Scan {
    /// Frames and unreadable ranges, in order.
    pub(super) items: Vec<Item>,
    /// Offset after the last frame or the last unreadable range.
    pub(super) end: usize,
    /// True if the segment ends with a seal.
    pub(super) sealed: bool,
}

/// A frame or an unreadable range.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Item {
    /// A valid frame at this offset.
    Frame(usize, Header),
    /// An unreadable range.
    Bad(Bad),
}

/// An unreadable range of bytes.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Bad {
    /// Offsets of the range.
    pub(super) range: Range<usize>,
    /// Kind of the frame. `None` if its header is unreadable too.
    pub(super) kind: Option<Kind>,
}

fn without_final_zeros(mut bytes: &[u8]) -> &[u8] {
    // Whole blocks first: a segment can end with megabytes of zeros.
    while let Some(rest) = bytes.strip_suffix(&[0; 512]) {
        bytes = rest;
    }
    let last = bytes.iter().rposition(|byte| *byte != 0);
    &bytes[..last.map_or(0, |last| last + 1)]
}

/// Scans `bytes` from the offset `start`. `base`: position of the first byte.
pub(super) fn scan(bytes: &[u8], start: usize, base: u64, salt: u64) -> Scan {
    let header = |at: usize| frame::read_header(bytes.get(at..)?, base + at as u64, salt);
    let mut scan = Scan { end: start, ..Scan::default() };
    // The rest of a segment is zero until it is written.
    let written = without_final_zeros(bytes).len();
    let mut at = start;
    while at < written {
        let Some(found) = header(at) else {
            let mut steps = (at + frame::ALIGN..written).step_by(frame::ALIGN);
            let next = steps.find(|at| header(*at).is_some()).unwrap_or(written);
            scan.bad(at..next, None);
            at = next.next_multiple_of(frame::ALIGN);
            continue;
        };
        let body = at + frame::HEADER;
        let end = body + found.length as usize;
        let next = at + frame::size(found.length as usize);
        match bytes.get(body..end) {
            Some(body) if frame::is_whole(&found, body) => {
                scan.items.push(Item::Frame(at, found));
                scan.end = next;
                scan.sealed = found.kind == Kind::Seal;
            }
            Some(_) => scan.bad(at..next, Some(found.kind)),
            None => scan.bad(at..bytes.len(), Some(found.kind)),
        }
        if scan.sealed {
            break;
        }
        at = next;
    }
    scan
}

impl Scan {
    fn bad(&mut self, range: Range<usize>, kind: Option<Kind>) {
        self.end = range.end;
        self.items.push(Item::Bad(Bad { range, kind }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::Key;

    const SALT: u64 = 5;

    /// Returns three frames at position 1000, followed by zeros, and their offsets.
    fn three() -> (Vec<u8>, Vec<usize>) {
        let (mut bytes, mut offsets) = (Vec::new(), Vec::new());
        for slot in 0..3 {
            offsets.push(bytes.len());
            let position = 1000 + bytes.len() as u64;
            let kind = Kind::Of(Key::Slot(slot));
            frame::write(&mut bytes, kind, b"some bytes", position, 0, SALT);
        }
        bytes.resize(512, 0);
        (bytes, offsets)
    }

    fn frames(scan: &Scan) -> Vec<usize> {
        let offset = |item: &Item| match item {
            Item::Frame(at, _) => Some(*at),
            Item::Bad(_) => None,
        };
        scan.items.iter().filter_map(offset).collect()
    }

    #[test]
    fn scan_finds_all_frames() {
        let (bytes, offsets) = three();
        let scan = scan(&bytes, 0, 1000, SALT);
        assert_eq!(frames(&scan), offsets);
        assert_eq!((scan.end, scan.sealed), (3 * 48, false));
    }

    #[test]
    fn damaged_body_is_reported_with_its_key() {
        let (mut bytes, offsets) = three();
        bytes[offsets[1] + frame::HEADER] ^= 1;
        let scan = scan(&bytes, 0, 1000, SALT);
        assert_eq!(frames(&scan), [offsets[0], offsets[2]]);
        let bad = Bad { range: offsets[1]..offsets[2], kind: Some(Kind::Of(Key::Slot(1))) };
        assert!(scan.items.contains(&Item::Bad(bad)));
    }

    #[test]
    fn scan_continues_after_damaged_header() {
        let (mut bytes, offsets) = three();
        bytes[offsets[1] + 9] ^= 1;
        let scan = scan(&bytes, 0, 1000, SALT);
        assert_eq!(frames(&scan), [offsets[0], offsets[2]]);
        let bad = Bad { range: offsets[1]..offsets[2], kind: None };
        assert!(scan.items.contains(&Item::Bad(bad)));
    }

    /// Takes minutes if the zeros after the frames are read again for each damaged one.
    #[test]
    fn many_damaged_headers_are_found_in_a_large_segment() {
        let mut bytes = Vec::new();
        for slot in 0..4_000 {
            let (at, kind) = (bytes.len(), Kind::Of(Key::Slot(slot)));
            frame::write(&mut bytes, kind, b"some bytes", at as u64, 0, SALT);
            bytes[at + 9] ^= (slot % 2) as u8;
        }
        bytes.resize(16 << 20, 0);
        let scan = scan(&bytes, 0, 0, SALT);
        assert_eq!((frames(&scan).len(), scan.items.len()), (2_000, 4_000));
    }

    #[test]
    fn scan_stops_at_seal() {
        let mut bytes = Vec::new();
        frame::write(&mut bytes, Kind::Seal, b"", 0, 0, SALT);
        bytes.extend([7; 64]);
        let scan = scan(&bytes, 0, 0, SALT);
        assert_eq!((scan.items.len(), scan.end, scan.sealed), (1, 32, true));
    }
}
