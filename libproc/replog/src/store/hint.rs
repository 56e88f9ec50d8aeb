//! Hint files: the index of a sealed segment, so that it need not be read at startup.
//!
//! A hint contains no information that is not in its segment. If it is missing, damaged, or does
//! not match the segment, it is ignored and the segment is read. It is written in the background
//! after the segment was sealed.
//!
//! The format after byte 64, which [`Family`] describes:
//!
//! | bytes | content |
//! | --- | --- |
//! | 64..72 | offset after the seal |
//! | 72..80 | number of records |
//! | 80.. | 16 bytes per record: number, offset of its frame, size of its body; the highest bit of the size marks metadata |
//! | last 4 | CRC-32 of everything before |

use small_code::SortedMap;

use super::Key;
use super::disk::{Disk, read_all};
use super::frame::{self, Kind, u32_at, u64_at};
use super::segment::{self, FAMILY, Family, HEAD};

const PREFIX: &str = "hint-";
/// Size in bytes of everything before the records.
const HEADER: usize = FAMILY + 16;
/// Size of a record in bytes.
const RECORD: usize = 16;
/// Flag in the length of a record: it contains metadata. The length of a body never uses this bit.
const META: u32 = 1 << 31;

/// A record in a segment: its key, the offset of its frame, and the size of its body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Held {
    pub(super) key: Key,
    pub(super) offset: u32,
    pub(super) length: u32,
}

/// Index of a sealed segment.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Hint {
    /// Offset after the seal.
    pub(super) end: u64,
    /// The records in order of their offsets. Of each kind of metadata, only the last one.
    pub(super) records: Vec<Held>,
}

impl Hint {
    pub(super) fn new(end: u64, mut records: Vec<Held>) -> Hint {
        let mut last = SortedMap::new();
        for held in &records {
            if let Key::Meta(number) = held.key {
                last.insert(number, held.offset);
            }
        }
        records.retain(|held| match held.key {
            Key::Meta(number) => last.get(&number) == Some(&held.offset),
            Key::Slot(_) => true,
        });
        Hint { end, records }
    }

    /// Returns the content of the hint file for segment `number`.
    pub(super) fn file(&self, family: &Family, number: u64) -> Vec<u8> {
        let mut bytes = vec![0; FAMILY];
        bytes.extend(self.end.to_le_bytes());
        bytes.extend((self.records.len() as u64).to_le_bytes());
        for Held { key, offset, length } in &self.records {
            let (about, length) = match key {
                Key::Meta(about) => (about, length | META),
                Key::Slot(about) => (about, *length),
            };
            bytes.extend(about.to_le_bytes());
            bytes.extend(offset.to_le_bytes());
            bytes.extend(length.to_le_bytes());
        }
        bytes.extend([0; 4]);
        family.write(&mut bytes, number);
        bytes
    }

    /// Decodes the content of a hint [`file`](Hint::file). Returns `None` if it is damaged or
    /// belongs to another segment.
    fn read(bytes: &[u8], family: &Family, number: u64) -> Option<Hint> {
        let records = bytes.get(HEADER..bytes.len().checked_sub(4)?)?;
        if Family::read(bytes, "").ok()? != Some((*family, number)) {
            return None;
        }
        let (end, count) = (u64_at(bytes, FAMILY), u64_at(bytes, FAMILY + 8));
        let fits = end <= family.segment_bytes && end >= (HEAD + frame::HEADER) as u64;
        if !fits
            || !records.len().is_multiple_of(RECORD)
            || count != (records.len() / RECORD) as u64
        {
            return None;
        }
        let held = records.as_chunks::<RECORD>().0.iter().map(|record| {
            let (about, length) = (u64_at(record, 0), u32_at(record, 12));
            let key = match length & META {
                0 => Key::Slot(about),
                _ => Key::Meta(about),
            };
            let (offset, length) = (u32_at(record, 8), length & !META);
            let after = u64::from(offset) + frame::size(length as usize) as u64;
            (after <= end).then_some(Held { key, offset, length })
        });
        let records: Vec<Held> = held.collect::<Option<_>>()?;
        Some(Hint { end, records })
    }

    /// Reads the hint of a segment. Returns `None` unless the hint is valid, and the segment has
    /// its full length, a valid beginning and the expected seal.
    pub(super) fn of(disk: &dyn Disk, family: &Family, number: u64) -> Option<Hint> {
        let bytes = read_all(&*disk.open(&name(number)).ok()?).ok()?;
        let hint = Hint::read(&bytes, family, number)?;
        let file = disk.open(&segment::name(number)).ok()?;
        if file.length().ok()? < family.segment_bytes {
            return None;
        }
        let mut head = vec![0; HEAD];
        file.read_at(0, &mut head).ok()?;
        if Family::read(&head, "").ok()? != Some((*family, number)) {
            return None;
        }
        let at = hint.end - frame::HEADER as u64;
        let mut seal = [0; frame::HEADER];
        file.read_at(at, &mut seal).ok()?;
        let seal = frame::read_header(&seal, family.base(number) + at, family.salt)?;
        (seal.kind == Kind::Seal).then_some(hint)
    }
}

/// Returns the name of the hint file of a segment.
pub(super) fn name(number: u64) -> String {
    format!("{PREFIX}{number:016x}")
}

/// Returns the segment number for the name of a hint file, or `None` for other files.
pub(super) fn number(name: &str) -> Option<u64> {
    let number = u64::from_str_radix(name.strip_prefix(PREFIX)?, 16).ok()?;
    (self::name(number) == name).then_some(number)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::Identity;

    fn family() -> Family {
        Family { identity: Identity { cluster: 5, node: 3 }, segment_bytes: 1 << 20, salt: 77 }
    }

    fn held(key: Key, offset: u32) -> Held {
        Held { key, offset, length: 9 }
    }

    #[test]
    fn hint_contains_last_metadata_of_each_kind() {
        let records = vec![
            held(Key::Meta(1), 4096),
            held(Key::Slot(1 << 60), 4144),
            held(Key::Meta(1), 4192),
        ];
        let hint = Hint::new(5_000, records.clone());
        assert_eq!(hint.records, records[1..]);
        let bytes = hint.file(&family(), 7);
        assert_eq!(Hint::read(&bytes, &family(), 7), Some(hint));
        assert_eq!(number(&name(7)), Some(7));
    }

    #[test]
    fn damaged_or_misplaced_hint_is_ignored() {
        let bytes = Hint::new(5_000, vec![held(Key::Slot(3), 4096)]).file(&family(), 7);
        assert_eq!(Hint::read(&bytes, &family(), 8), None);
        for at in 0..bytes.len() {
            let mut spoilt = bytes.clone();
            spoilt[at] ^= 0x40;
            assert_eq!(Hint::read(&spoilt, &family(), 7), None, "byte {at}");
            assert_eq!(Hint::read(&bytes[..at], &family(), 7), None, "{at} bytes");
        }
    }
}
