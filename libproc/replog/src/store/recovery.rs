//! Recovery: reads the files of a store, some of which may be damaged.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use small_code::{SortedMap, SortedSet};

use super::Key;
use super::disk::{Disk, read_all};
use super::error::StoreError;
use super::frame::Kind;
use super::hint::{self, Hint};
use super::options::Identity;
use super::scan::{Item, Scan, scan};
use super::segment::{self, Family, HEAD};
use super::segmented::SegmentedStore;
use super::superblock::{self, Superblock};

/// Data that was durable and can no longer be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Damage {
    /// Path of the file.
    pub file: String,
    /// Range of damaged bytes in the file.
    pub bytes: Range<u64>,
    /// Key of the lost record. `None`: unknown, so any records may have been lost.
    pub key: Option<Key>,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Range { start, end } = self.bytes;
        let count = end - start;
        write!(f, "{}: {count} bytes at offset {start} are damaged; ", self.file)?;
        match self.key {
            Some(Key::Slot(slot)) => write!(f, "they held slot {slot}"),
            Some(Key::Meta(number)) => write!(f, "they held metadata {number}"),
            None => f.write_str("their content is unknown"),
        }
    }
}

/// A loss, with information to determine its consequences.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lost {
    /// The damaged data.
    pub damage: Damage,
    /// Position of the damage. Records at higher positions were written later.
    pub position: u64,
    /// The last metadata written before the damage.
    pub before: BTreeMap<u64, Vec<u8>>,
    /// True if all metadata was written again after the damage, so that none is lost.
    pub metas_are_whole: bool,
}

/// A store after recovery.
pub struct Recovered {
    /// The store, ready for use.
    pub store: SegmentedStore,
    /// True if the store was created by this call.
    pub is_new: bool,
    /// Losses that the replica has not handled yet.
    pub damage: Vec<Damage>,
    /// The same losses, with more details.
    pub lost: Vec<Lost>,
    /// Size in bytes of the write that was interrupted by a crash, and has been removed.
    pub torn: u64,
    /// Segments of which only the hints were read. Verify them with
    /// [`StoreReader::verify`](super::StoreReader::verify).
    pub unread: Vec<u64>,
}

/// Part of a segment, as found when reading the files in order.
pub(super) enum Part {
    /// A record: offset of its frame, key, and size of its body.
    Record(u64, Key, u32),
    Damage(Damage),
    /// A write interrupted by a crash. Nothing from here on was durable.
    Torn(Range<u64>),
}

/// Condition of a segment.
#[derive(Debug, Clone, Copy)]
pub(super) struct Shape {
    /// Offset after the last frame.
    pub(super) end: u64,
    pub(super) sealed: bool,
    /// True if the segment has its full length and no damage.
    pub(super) sound: bool,
    /// True if the segment contains only its head and zeros.
    pub(super) empty: bool,
    /// True if its head is valid.
    pub(super) headed: bool,
    /// True if only its hint was read.
    pub(super) hinted: bool,
}

/// How thoroughly to read the files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Pass {
    /// Uses the hints of sealed segments that appear intact.
    Quick,
    /// Reads all data.
    Full,
}

/// The files of a store before their segments are read.
pub(super) struct Walk<'a> {
    disk: &'a dyn Disk,
    pub(super) superblock: Superblock,
    /// Number of valid copies of the superblock.
    pub(super) slots: usize,
    /// Numbers of the existing segments.
    pub(super) numbers: Vec<u64>,
    /// Numbers of the segments that have hints.
    pub(super) hints: SortedSet<u64>,
    pub(super) watermark: u64,
    /// The last segments, which were read to find the watermark.
    scans: SortedMap<u64, Loaded>,
}

struct Loaded {
    scan: Scan,
    length: u64,
    headed: bool,
}

/// What a directory contains.
pub(super) enum Found<'a> {
    Nothing,
    Store(Box<Walk<'a>>),
}

impl<'a> Walk<'a> {
    /// Examines the files on a disk. Fails if they belong to another replica than `identity`, if
    /// that is given.
    pub(super) fn begin(
        disk: &'a dyn Disk,
        identity: Option<Identity>,
    ) -> Result<Found<'a>, StoreError> {
        let names = disk.names();
        let names = names.map_err(StoreError::io("list", disk.path("")))?;
        let mut numbers: Vec<u64> = names.iter().filter_map(|name| segment::number(name)).collect();
        numbers.sort_unstable();
        let has_superblock = names.iter().any(|name| name == superblock::NAME);
        if numbers.is_empty() && !has_superblock {
            return match names.first() {
                None => Ok(Found::Nothing),
                Some(name) => Err(StoreError::Foreign {
                    file: disk.path(name),
                    why: "the directory contains other files, but no log".to_owned(),
                }),
            };
        }
        let (read, slots) = match has_superblock {
            true => Superblock::read(&load(disk, superblock::NAME)?)?,
            false => (None, 0),
        };
        let family = match &read {
            Some(superblock) => Some(superblock.family),
            None => family_of_heads(disk, &numbers)?,
        };
        let Some(family) = family else {
            return Err(StoreError::Foreign {
                file: disk.path(superblock::NAME),
                why: "neither the superblock nor any segment is readable: restore the directory from a backup, or empty it to recover from the other replicas".to_owned(),
            });
        };
        if let Some(identity) = identity
            && identity != family.identity
        {
            return Err(StoreError::Foreign {
                file: disk.path(superblock::NAME),
                why: identity_mismatch(family.identity, identity),
            });
        }
        let mut superblock = read.unwrap_or_else(|| Superblock::new(family));
        if read.is_none() {
            superblock.first = numbers.first().copied().unwrap_or(0);
        }
        // Older segments were truncated, but a crash prevented their deletion.
        numbers.retain(|number| *number >= superblock.first);
        let mut walk = Walk {
            disk,
            superblock,
            slots,
            numbers,
            hints: names.iter().filter_map(|name| hint::number(name)).collect(),
            watermark: superblock.watermark,
            scans: SortedMap::new(),
        };
        walk.find_watermark()?;
        walk.reject_impossible_numbers()?;
        if read.is_none() && walk.watermark == 0 && !walk.has_frames() {
            // The creation of the store was interrupted by a crash.
            return Ok(Found::Nothing);
        }
        Ok(Found::Store(Box::new(walk)))
    }

    /// Finds the highest watermark. Watermarks never decrease, so it is in the last valid frame.
    fn find_watermark(&mut self) -> Result<(), StoreError> {
        for number in self.numbers.clone().into_iter().rev() {
            let loaded = self.load(number)?;
            let marks = loaded.scan.items.iter().filter_map(|item| match item {
                Item::Frame(_, header) => Some(header.watermark),
                Item::Bad(_) => None,
            });
            let highest = marks.max();
            self.scans.insert(number, loaded);
            if let Some(highest) = highest {
                self.watermark = self.watermark.max(highest);
                break;
            }
        }
        Ok(())
    }

    /// Rejects segments whose number is too high to have been created by this store.
    fn reject_impossible_numbers(&self) -> Result<(), StoreError> {
        let (last, _) = self.superblock.family.place(self.watermark);
        let far = self.numbers.iter().find(|number| **number > last + 1);
        far.map_or(Ok(()), |number| {
            Err(StoreError::Foreign {
                file: self.disk.path(&segment::name(*number)),
                why: "its number is too high: the segments before it never existed".to_owned(),
            })
        })
    }

    fn has_frames(&self) -> bool {
        let mut scans = self.scans.values();
        scans.any(|loaded| !loaded.scan.items.is_empty())
    }

    fn load(&self, number: u64) -> Result<Loaded, StoreError> {
        let family = self.superblock.family;
        let name = segment::name(number);
        let bytes = load(self.disk, &name)?;
        let head = bytes.get(..HEAD);
        let head = head.map_or(Ok(None), |head| Family::read(head, &name))?;
        if let Some((theirs, own)) = head
            && (theirs, own) != (family, number)
        {
            let why = match theirs.identity == family.identity {
                true => "it is a copy of another segment".to_owned(),
                false => identity_mismatch(theirs.identity, family.identity),
            };
            let file = self.disk.path(&name);
            return Err(StoreError::Foreign { file, why });
        }
        let base = family.base(number);
        let most = bytes.len().min(family.segment_bytes as usize);
        Ok(Loaded {
            scan: scan(&bytes[..most], HEAD, base, family.salt),
            length: bytes.len() as u64,
            headed: head.is_some(),
        })
    }

    /// Calls `part` for everything in the files, in order. Returns the condition of each segment.
    pub(super) fn each(
        &mut self,
        pass: Pass,
        mut part: impl FnMut(u64, Part),
    ) -> Result<SortedMap<u64, Shape>, StoreError> {
        let family = self.superblock.family;
        if self.slots == 0 || self.superblock.doubt > 0 {
            // The superblock may have contained the only copy of the latest watermark, so any data
            // may be lost.
            part(0, self.damage(superblock::NAME, 0..superblock::BYTES as u64, None));
        }
        let last = self.numbers.last().copied();
        let durable = self.watermark.checked_sub(1);
        let durable = durable.map(|position| family.place(position).0);
        let Some(last) = last.max(durable) else {
            return Ok(SortedMap::new());
        };
        let mut shapes = SortedMap::new();
        let mut torn = false;
        for number in self.superblock.first..=last {
            if !self.numbers.contains(&number) {
                if family.base(number) < self.watermark {
                    let all = 0..family.segment_bytes;
                    part(number, self.damage(&segment::name(number), all, None));
                }
                continue;
            }
            let loaded = match self.scans.remove(&number) {
                Some(loaded) => loaded,
                None => {
                    if pass == Pass::Quick
                        && self.hints.contains(&number)
                        && let Some(hint) = Hint::of(self.disk, &family, number)
                    {
                        shapes.insert(number, hinted(number, hint, &mut part));
                        continue;
                    }
                    self.load(number)?
                }
            };
            let shape = self.segment(number, loaded, &mut torn, &mut part);
            shapes.insert(number, shape);
        }
        Ok(shapes)
    }

    /// Calls `part` for everything in one segment.
    fn segment(
        &self,
        number: u64,
        loaded: Loaded,
        torn: &mut bool,
        part: &mut impl FnMut(u64, Part),
    ) -> Shape {
        let family = self.superblock.family;
        let (base, name) = (family.base(number), segment::name(number));
        // Offset in this file below which all data was durable.
        let durable = self.watermark.saturating_sub(base).min(family.segment_bytes);
        let mut shape = Shape {
            end: HEAD as u64,
            sealed: false,
            sound: loaded.headed && loaded.length >= family.segment_bytes,
            empty: loaded.scan.items.is_empty(),
            headed: loaded.headed,
            hinted: false,
        };
        let dirty = loaded.scan.end as u64;
        for item in loaded.scan.items {
            if *torn {
                break;
            }
            match item {
                Item::Frame(at, header) => {
                    if let Kind::Of(key) = header.kind {
                        part(number, Part::Record(at as u64, key, header.length));
                    }
                    let size = super::frame::size(header.length as usize);
                    shape.end = (at + size) as u64;
                    shape.sealed = header.kind == Kind::Seal;
                }
                Item::Bad(bad) if (bad.range.start as u64) < durable => {
                    let bytes = bad.range.start as u64..bad.range.end as u64;
                    shape.end = bytes.end;
                    shape.sound = false;
                    let key = bad.kind.and_then(|kind| match kind {
                        Kind::Of(key) => Some(key),
                        Kind::Seal => None,
                    });
                    part(number, self.damage(&name, bytes, key));
                }
                Item::Bad(_) => *torn = true,
            }
        }
        if *torn && dirty > shape.end {
            part(number, Part::Torn(shape.end..dirty));
        }
        if !shape.sealed && shape.end < durable && (durable > HEAD as u64) {
            part(number, self.damage(&name, shape.end..durable, None));
            shape.sound = false;
        }
        shape
    }

    fn damage(&self, file: &str, bytes: Range<u64>, key: Option<Key>) -> Part {
        let file = self.disk.path(file);
        Part::Damage(Damage { file, bytes, key })
    }
}

/// Calls `part` for all records in the hint of a segment.
fn hinted(number: u64, hint: Hint, part: &mut impl FnMut(u64, Part)) -> Shape {
    for held in hint.records {
        part(number, Part::Record(u64::from(held.offset), held.key, held.length));
    }
    Shape { end: hint.end, sealed: true, sound: true, empty: false, headed: true, hinted: true }
}

fn load(disk: &dyn Disk, name: &str) -> Result<Vec<u8>, StoreError> {
    let bytes = disk.open(name).and_then(|file| read_all(&*file));
    bytes.map_err(StoreError::io("read", disk.path(name)))
}

/// Returns the identity in the first segment that has a valid head.
fn family_of_heads(disk: &dyn Disk, numbers: &[u64]) -> Result<Option<Family>, StoreError> {
    for number in numbers {
        let name = segment::name(*number);
        let bytes = load(disk, &name)?;
        let head = bytes.get(..HEAD);
        let head = head.map_or(Ok(None), |head| Family::read(head, &name))?;
        if let Some((family, _)) = head {
            return Ok(Some(family));
        }
    }
    Ok(None)
}

fn identity_mismatch(found: Identity, wanted: Identity) -> String {
    if found.cluster != wanted.cluster {
        return format!(
            "it belongs to the log {:016x}, not to {:016x}",
            found.cluster, wanted.cluster
        );
    }
    format!("it belongs to replica {} of the log, not to {}", found.node, wanted.node)
}
