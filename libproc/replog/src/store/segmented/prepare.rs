//! Prepares the files of a store for writing: [`Opening::open`] lists the steps.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use parking_lot::RwLock;
use small_code::{SortedMap, SortedSet};

use super::reader::{Contents, Shared};
use super::{SegmentedStore, Spare, create};
use crate::store::disk::{Disk, DiskFile};
use crate::store::error::{StoreError, is_full};
use crate::store::frame::{self, Kind};
use crate::store::hint::{self, Held, Hint};
use crate::store::index::{Index, Location};
use crate::store::options::Identity;
use crate::store::recovery::{Damage, Found, Lost, Part, Pass, Recovered, Shape, Walk};
use crate::store::segment::{self, Family, HEAD};
use crate::store::superblock::{self, Superblock};
use crate::store::{Key, LogStore as _, Record};

/// Paths and handles of the segments, by number.
type Files = SortedMap<u64, (String, Arc<dyn DiskFile>)>;

/// A store whose files were read, but not changed yet.
pub(super) struct Opening {
    superblock: Superblock,
    watermark: u64,
    /// Condition of each segment.
    shapes: SortedMap<u64, Shape>,
    /// Numbers of the segments that have hints.
    hints: SortedSet<u64>,
    index: Index,
    /// For each segment, its highest slot plus one.
    tops: SortedMap<u64, u64>,
    /// Records of each segment.
    held: SortedMap<u64, Vec<Held>>,
    damage: Vec<FoundDamage>,
    torn: Vec<TornWrite>,
}

/// Damage, and what was read before it.
struct FoundDamage {
    segment: u64,
    position: u64,
    damage: Damage,
    /// The last metadata before the damage.
    metas: SortedMap<u64, Location>,
}

/// A write that was interrupted by a crash.
struct TornWrite {
    segment: u64,
    bytes: Range<u64>,
}

/// Where the next frame is written.
#[derive(Clone, Copy)]
struct End {
    segment: u64,
    offset: u64,
}

impl Opening {
    /// Reads the files of a store.
    pub(super) fn read(
        disk: &dyn Disk,
        identity: Identity,
        pass: Pass,
    ) -> Result<Opening, StoreError> {
        let Found::Store(mut walk) = Walk::begin(disk, Some(identity))? else {
            let directory = disk.path("");
            return Err(StoreError::Missing { directory });
        };
        let mut opening = Opening {
            superblock: walk.superblock,
            watermark: walk.watermark,
            shapes: SortedMap::new(),
            hints: walk.hints.clone(),
            index: Index::default(),
            tops: SortedMap::new(),
            held: SortedMap::new(),
            damage: Vec::new(),
            torn: Vec::new(),
        };
        opening.shapes = walk.each(pass, |segment, part| opening.add(segment, part))?;
        Ok(opening)
    }

    pub(super) fn is_damaged(&self) -> bool {
        !self.damage.is_empty()
    }

    fn add(&mut self, segment: u64, part: Part) {
        let Superblock { family, begin, noted, .. } = self.superblock;
        let base = family.base(segment);
        match part {
            Part::Record(offset, key, length) => {
                self.held.entry(segment).or_default().push(Held {
                    key,
                    offset: offset as u32,
                    length,
                });
                if let Key::Slot(slot) = key {
                    let top = self.tops.entry(segment).or_default();
                    *top = slot.saturating_add(1).max(*top);
                    if slot < begin {
                        return;
                    }
                }
                let position = base + offset;
                self.index.set(key, Location { position, length });
            }
            Part::Damage(damage) => {
                let truncated = matches!(damage.key, Some(Key::Slot(slot)) if slot < begin);
                let position = base + damage.bytes.start;
                if position >= noted && !truncated {
                    self.damage.push(FoundDamage {
                        segment,
                        position,
                        damage,
                        metas: self.index.metas().clone(),
                    });
                }
            }
            Part::Torn(bytes) => self.torn.push(TornWrite { segment, bytes }),
        }
    }

    /// Prepares the files for writing.
    pub(super) fn open(mut self, disk: Arc<dyn Disk>) -> Result<Recovered, StoreError> {
        self.ignore_replaced_records();
        let mut files = self.open_segments(&*disk)?;
        let torn = self.erase_torn_writes(&files)?;
        let end = self.end();
        self.seal_previous_segment(&files, end)?;
        // Later segments contain no durable data, or were created in advance.
        files.retain(|number, _| *number <= end.segment);
        let superblock_file = self.open_superblock(&*disk)?;
        let mut store = self.store(disk, files, superblock_file, end);
        let lost = self.losses(&store);
        store.owes_metas = lost.iter().any(|lost| !lost.metas_are_whole);
        store.take_over(self.watermark)?;
        self.remove_stray_hints(&store)?;
        self.write_missing_hints(&mut store);
        let unread = self.shapes.iter().filter(|(_, shape)| shape.hinted);
        Ok(Recovered {
            unread: unread.map(|(number, _)| *number).collect(),
            store,
            is_new: false,
            damage: lost.iter().map(|lost| lost.damage.clone()).collect(),
            lost,
            torn,
        })
    }

    /// Forgets damage to records that were written again later: they are not lost.
    fn ignore_replaced_records(&mut self) {
        let index = &self.index;
        self.damage.retain(|found| {
            let later = found.damage.key.and_then(|key| index.get(key));
            later.is_none_or(|later| later.position < found.position)
        });
    }

    /// Opens all segments. Writes their heads again where these are damaged.
    fn open_segments(&self, disk: &dyn Disk) -> Result<Files, StoreError> {
        let mut files = SortedMap::new();
        for (number, shape) in &self.shapes {
            let name = segment::name(*number);
            let path = disk.path(&name);
            let file = disk.open(&name).map_err(StoreError::io("open", path.clone()))?;
            if !shape.headed {
                file.write_at(0, &self.superblock.family.head(*number))
                    .and_then(|()| file.sync())
                    .map_err(StoreError::io("write", path.clone()))?;
            }
            files.insert(*number, (path, file));
        }
        Ok(files)
    }

    /// Overwrites torn writes with zeros, so that they cannot be mistaken for valid frames later.
    /// Returns their size in bytes.
    fn erase_torn_writes(&self, files: &Files) -> Result<u64, StoreError> {
        let mut erased = 0;
        for TornWrite { segment, bytes } in &self.torn {
            let Some((path, file)) = files.get(segment) else {
                continue;
            };
            let count = bytes.end - bytes.start;
            file.write_at(bytes.start, &vec![0; count as usize])
                .and_then(|()| file.sync())
                .map_err(StoreError::io("write", path.clone()))?;
            erased += count;
        }
        Ok(erased)
    }

    /// Returns where the next frame is written: after the last frame, or in a new segment if the
    /// last one is damaged.
    fn end(&self) -> End {
        let family = self.superblock.family;
        let durable = self.watermark.checked_sub(1);
        let durable = durable.map(|position| family.place(position).0);
        let last = self.last_used().max(durable);
        let last = last.map_or(self.superblock.first, |last| last.max(self.superblock.first));
        match self.shapes.get(&last) {
            Some(shape) if shape.sound && !shape.sealed => End { segment: last, offset: shape.end },
            _ => End { segment: last + 1, offset: HEAD as u64 },
        }
    }

    /// Returns the number of the last segment that contains frames.
    fn last_used(&self) -> Option<u64> {
        let mut shapes = self.shapes.iter().rev();
        let used = shapes.find(|(_, shape)| !shape.empty);
        used.map(|(number, _)| *number)
    }

    /// Seals the segment before a new one, unless it is sealed already.
    fn seal_previous_segment(&self, files: &Files, end: End) -> Result<(), StoreError> {
        if end.offset == HEAD as u64
            && let Some(previous) = end.segment.checked_sub(1)
            && let Some(shape) = self.shapes.get(&previous)
            && let Some((path, file)) = files.get(&previous)
            && !shape.sealed
        {
            let family = self.superblock.family;
            let durable = self.watermark.saturating_sub(family.base(previous));
            let end = shape.end.max(durable);
            seal(&**file, family, previous, end, self.watermark)
                .map_err(StoreError::io("write", path.clone()))?;
        }
        Ok(())
    }

    /// Opens the superblock, and creates it again if it is damaged.
    fn open_superblock(&mut self, disk: &dyn Disk) -> Result<Arc<dyn DiskFile>, StoreError> {
        let mut damage = self.damage.iter();
        let file = if damage.any(|found| is_superblock(&found.damage)) {
            self.superblock.doubt = 1;
            let bytes = self.superblock.file();
            disk.create(superblock::NAME, &bytes, bytes.len() as u64)
        } else {
            disk.open(superblock::NAME)
        };
        file.map_err(|error| {
            if is_full(&error) {
                let directory = disk.path("");
                return StoreError::Full { directory };
            }
            StoreError::io("open", disk.path(superblock::NAME))(error)
        })
    }

    /// Returns the store. Moves the index there.
    fn store(
        &mut self,
        disk: Arc<dyn Disk>,
        files: Files,
        superblock_file: Arc<dyn DiskFile>,
        end: End,
    ) -> SegmentedStore {
        let index = std::mem::take(&mut self.index);
        SegmentedStore {
            disk,
            shared: Arc::new(Shared {
                family: self.superblock.family,
                contents: RwLock::new(Contents { index, files }),
            }),
            superblock: self.superblock,
            superblock_file,
            current: end.segment,
            offset: end.offset,
            spare: Spare::None,
            hinting: None,
            held: self.held.remove(&end.segment).unwrap_or_default(),
            metas: BTreeMap::new(),
            tops: std::mem::take(&mut self.tops),
            damaged: self.damage.iter().map(|found| found.segment).collect(),
            owes_metas: false,
            poisoned: false,
        }
    }

    /// Returns the damage, with the metadata that was written before it.
    fn losses(&mut self, store: &SegmentedStore) -> Vec<Lost> {
        let last_used = self.last_used().unwrap_or(0);
        let reader = store.reader();
        let metas = reader.0.contents.read().index.metas().clone();
        let describe = |found: FoundDamage| {
            let later = |location: &Location| location.position > found.position;
            let mut before = BTreeMap::new();
            for (meta, location) in found.metas {
                if let Ok(Some(body)) = reader.read_at(Key::Meta(meta), location) {
                    before.insert(meta, body);
                }
            }
            Lost {
                // The superblock is updated in place, so there are no later records that replace
                // it.
                metas_are_whole: found.segment < last_used
                    && metas.values().all(later)
                    && !is_superblock(&found.damage),
                damage: found.damage,
                position: found.position,
                before,
            }
        };
        self.damage.drain(..).map(describe).collect()
    }

    /// Removes the hints of segments that were never sealed. They belong to earlier segments with
    /// the same number.
    fn remove_stray_hints(&self, store: &SegmentedStore) -> Result<(), StoreError> {
        let stray = self
            .hints
            .iter()
            .filter(|number| **number >= store.current || !self.shapes.contains_key(number));
        let stray: Vec<String> = stray.map(|number| hint::name(*number)).collect();
        if stray.is_empty() {
            return Ok(());
        }
        let removed = store.disk.remove(&stray);
        removed.map_err(StoreError::io("remove hints from", store.disk.path("")))
    }

    /// Writes the hints of sealed segments that have none.
    fn write_missing_hints(&mut self, store: &mut SegmentedStore) {
        let mut missing = Vec::new();
        for (number, shape) in &self.shapes {
            if *number < store.current
                && shape.sealed
                && shape.sound
                && !shape.hinted
                && let Some(held) = self.held.remove(number)
            {
                missing.push((*number, Hint::new(shape.end, held)));
            }
        }
        store.write_hints(missing);
    }
}

impl SegmentedStore {
    /// Reads the metadata, makes all recovered data durable, and updates the superblock.
    fn take_over(&mut self, watermark: u64) -> Result<(), StoreError> {
        let reader = self.reader();
        for key in reader.metas() {
            if let Some(body) = reader.read(Key::Meta(key))? {
                self.metas.insert(key, body);
            }
        }
        // Data written by a killed process may still be in the page cache only.
        let (from, _) = self.shared.family.place(watermark);
        let files: Vec<_> = {
            let contents = self.shared.contents.read();
            contents.files.range(from..).map(|(_, file)| file.clone()).collect()
        };
        for (name, file) in files {
            file.sync().map_err(StoreError::io("sync", name))?;
        }
        if !self.shared.contents.read().files.contains_key(&self.current) {
            let made = create(&*self.disk, &self.shared.family, self.current);
            let file = made.map_err(|error| self.not_created(error))?;
            let name = self.disk.path(&segment::name(self.current));
            let mut contents = self.shared.contents.write();
            contents.files.insert(self.current, (name, file));
        }
        self.write_superblock()?;
        if self.offset == HEAD as u64 && !self.owes_metas {
            self.write_metas()?;
        }
        Ok(())
    }

    /// Writes all metadata again, as at the beginning of each segment.
    pub(super) fn write_metas(&mut self) -> Result<(), StoreError> {
        let again = self
            .metas
            .iter()
            .map(|(number, body)| Record { key: Key::Meta(*number), body: body.clone() });
        let again: Vec<Record> = again.collect();
        self.append(&again)
    }
}

/// Seals a segment that will not be continued, after its last frame or at the end of its durable
/// data. Unreadable data before the seal is reported as damage by later starts, and data after it
/// is ignored.
fn seal(
    file: &dyn DiskFile,
    family: Family,
    number: u64,
    end: u64,
    watermark: u64,
) -> io::Result<()> {
    let end = end.next_multiple_of(frame::ALIGN as u64);
    if end + frame::HEADER as u64 > family.segment_bytes {
        return Ok(());
    }
    let length = file.length()?;
    if length < family.segment_bytes {
        file.write_at(length, &vec![0; (family.segment_bytes - length) as usize])?;
    }
    let mut bytes = Vec::new();
    let position = family.base(number) + end;
    frame::write(&mut bytes, Kind::Seal, &[], position, watermark, family.salt);
    file.write_at(end, &bytes)?;
    file.sync()
}

fn is_superblock(damage: &Damage) -> bool {
    damage.file.ends_with(superblock::NAME)
}
