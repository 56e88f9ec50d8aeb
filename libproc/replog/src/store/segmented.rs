//! The implementation of the store: appends records to segments, and deletes segments that are no
//! longer needed.

mod opening;
mod plan;
mod prepare;
mod reader;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;

use small_code::{SortedMap, SortedSet};

use super::disk::{Disk, DiskFile};
use super::error::{StoreError, is_full};
use super::frame;
use super::hint::{self, Held, Hint};
use super::index::Location;
use super::segment::{self, Family, HEAD};
use super::superblock::Superblock;
use super::{Key, LogStore, Record};
use plan::{Plan, Stretch};
use reader::Shared;

pub use reader::StoreReader;

/// A store that consists of segments; see the [module](super).
pub struct SegmentedStore {
    disk: Arc<dyn Disk>,
    shared: Arc<Shared>,
    superblock: Superblock,
    superblock_file: Arc<dyn DiskFile>,
    /// The segment being written, and the offset of the next frame.
    current: u64,
    offset: u64,
    spare: Spare,
    /// Thread that writes the hints of sealed segments.
    hinting: Option<JoinHandle<()>>,
    /// Records in the current segment, for its hint.
    held: Vec<Held>,
    /// Current metadata, written again at the beginning of each segment.
    metas: BTreeMap<u64, Vec<u8>>,
    /// For each segment, its highest slot plus one.
    tops: SortedMap<u64, u64>,
    /// Segments that contain damage not yet handled by the replica. They are not deleted.
    damaged: SortedSet<u64>,
    /// True if the metadata may be older than the lost data. It is then written again only after
    /// the replica has handled the damage, because writing it would make it look up to date.
    owes_metas: bool,
    poisoned: bool,
}

/// The next segment, created in advance.
enum Spare {
    None,
    /// Being created by a thread, because filling it with zeros takes longer than a commit.
    Making(JoinHandle<io::Result<Arc<dyn DiskFile>>>),
}

impl SegmentedStore {
    fn position(&self) -> u64 {
        self.shared.family.base(self.current) + self.offset
    }

    /// Returns the maximum size in bytes of a body, so that it fits into one segment together with
    /// all metadata, including that in `records`.
    fn body_max(&self, records: &[Record]) -> usize {
        let kept = self.metas.iter().map(|(number, body)| (*number, body.len()));
        let added = records.iter().filter_map(|record| match record.key {
            Key::Meta(number) => Some((number, record.body.len())),
            Key::Slot(_) => None,
        });
        let mut metas = SortedMap::new();
        for (number, length) in kept.chain(added) {
            let longest = metas.entry(number).or_insert(length);
            *longest = length.max(*longest);
        }
        let metas: usize = metas.values().map(|length| frame::size(*length)).sum();
        let used = HEAD + 2 * frame::HEADER + metas + frame::ALIGN;
        let room = (self.shared.family.segment_bytes as usize).saturating_sub(used);
        room.min(frame::BODY_MAX)
    }

    /// Determines where records will be written, starting at the current offset.
    fn plan(&self, records: &[Record]) -> Plan {
        let family = self.shared.family;
        let mut plan = Plan {
            family,
            durable: self.position(),
            metas: self.metas.clone(),
            stretches: vec![Stretch {
                segment: self.current,
                offset: self.offset,
                bytes: Vec::with_capacity(records.iter().map(|r| frame::size(r.body.len())).sum()),
            }],
            locations: Vec::with_capacity(records.len()),
        };
        for record in records {
            plan.add(record);
        }
        plan
    }

    /// Creates all segments needed by a plan before anything is written.
    fn create_missing_segments(&mut self, plan: &Plan) -> Result<(), StoreError> {
        for stretch in &plan.stretches[1..] {
            if self.shared.contents.read().files.contains_key(&stretch.segment) {
                continue;
            }
            let made = match std::mem::replace(&mut self.spare, Spare::None) {
                Spare::Making(thread) => thread.join().unwrap_or_else(|_| {
                    Err(io::Error::other("the thread that creates it has panicked"))
                }),
                Spare::None => create(&*self.disk, &self.shared.family, stretch.segment),
            };
            let file = made.map_err(|error| self.not_created(error))?;
            let name = self.disk.path(&segment::name(stretch.segment));
            let mut contents = self.shared.contents.write();
            contents.files.insert(stretch.segment, (name, file));
        }
        Ok(())
    }

    fn not_created(&mut self, error: io::Error) -> StoreError {
        let directory = self.disk.path("");
        if is_full(&error) {
            return StoreError::Full { directory };
        }
        self.poisoned = true;
        StoreError::io("create a segment in", directory)(error)
    }

    /// Starts creating the next segment when the current one is half full.
    fn prepare_next_segment(&mut self) {
        let family = self.shared.family;
        let next = self.current + 1;
        if self.offset < family.segment_bytes / 2
            || !matches!(self.spare, Spare::None)
            || self.shared.contents.read().files.contains_key(&next)
            || !self.disk.is_slow()
        {
            return;
        }
        let disk = self.disk.clone();
        let make = move || create(&*disk, &family, next);
        let thread = std::thread::Builder::new().name("log-segment".to_owned());
        if let Ok(thread) = thread.spawn(make) {
            self.spare = Spare::Making(thread);
        }
    }

    fn write(&mut self, stretch: &Stretch) -> Result<(), StoreError> {
        let file = self.shared.contents.read().files.get(&stretch.segment).cloned();
        let (name, file) = file.expect("a file was made for each stretch");
        let written = file.write_at(stretch.offset, &stretch.bytes);
        written
            .map_err(StoreError::io("write", name.clone()))
            .and_then(|()| file.sync().map_err(StoreError::io("sync", name)))
            .inspect_err(|_| self.poisoned = true)
    }

    /// Records the content of segments for their hints. `ends`: number and end of each segment that
    /// was sealed.
    fn hold(&mut self, locations: &[(Key, Location)], ends: &[(u64, u64)]) {
        let family = self.shared.family;
        let mut sealed = Vec::new();
        let mut ends = ends.iter().copied().peekable();
        for (key, location) in locations {
            let (segment, offset) = family.place(location.position);
            while let Some((number, end)) = ends.next_if(|(number, _)| *number < segment) {
                sealed.push((number, Hint::new(end, std::mem::take(&mut self.held))));
            }
            self.held.push(Held { key: *key, offset: offset as u32, length: location.length });
        }
        self.write_hints(sealed);
    }

    /// Writes hints in the background. If this fails, the segment is read at the next start.
    fn write_hints(&mut self, hints: Vec<(u64, Hint)>) {
        if hints.is_empty() {
            return;
        }
        let (disk, family) = (self.disk.clone(), self.shared.family);
        let write = move || {
            for (number, hint) in hints {
                let bytes = hint.file(&family, number);
                let name = hint::name(number);
                if let Err(error) = disk.create(&name, &bytes, bytes.len() as u64) {
                    tracing::debug!(%error, name, "cannot write the hint of a segment: the next start will read the segment");
                }
            }
        };
        if !self.disk.is_slow() {
            return write();
        }
        self.join_hinting();
        let thread = std::thread::Builder::new().name("log-hint".to_owned());
        self.hinting = thread.spawn(write).ok();
    }

    fn join_hinting(&mut self) {
        if let Some(thread) = self.hinting.take() {
            let _ = thread.join();
        }
    }

    fn write_superblock(&mut self) -> Result<(), StoreError> {
        self.superblock.watermark = self.position();
        let file = self.superblock_file.clone();
        self.superblock.write(&*file).inspect_err(|_| self.poisoned = true)
    }

    /// Returns the segments before the current one that contain no slot from `begin` on.
    fn droppable(&self, begin: u64) -> Vec<u64> {
        let contents = self.shared.contents.read();
        let numbers = contents.files.keys().copied();
        let before = numbers.take_while(|number| *number < self.current);
        let useless = |number: &u64| {
            self.tops.get(number).is_none_or(|top| *top <= begin) && !self.damaged.contains(number)
        };
        before.take_while(useless).collect()
    }
}

impl Drop for SegmentedStore {
    fn drop(&mut self) {
        // The directory remains in use until the thread has finished.
        if let Spare::Making(thread) = std::mem::replace(&mut self.spare, Spare::None) {
            let _ = thread.join();
        }
        self.join_hinting();
    }
}

impl LogStore for SegmentedStore {
    fn append(&mut self, records: &[Record]) -> Result<(), StoreError> {
        if self.poisoned {
            return Err(StoreError::Poisoned);
        }
        let max = self.body_max(records);
        if let Some(record) = records.iter().find(|record| record.body.len() > max) {
            let length = record.body.len();
            return Err(StoreError::TooLarge { length, max });
        }
        let plan = self.plan(records);
        self.create_missing_segments(&plan)?;
        let mut ends = Vec::new();
        for stretch in &plan.stretches {
            if !stretch.bytes.is_empty() {
                self.write(stretch)?;
            }
            if stretch.segment != self.current {
                ends.push((self.current, self.offset));
            }
            self.current = stretch.segment;
            self.offset = stretch.offset + stretch.bytes.len() as u64;
        }
        self.metas = plan.metas;
        self.hold(&plan.locations, &ends);
        {
            let mut contents = self.shared.contents.write();
            for (key, location) in plan.locations {
                contents.index.set(key, location);
                if let Key::Slot(slot) = key {
                    let (segment, _) = self.shared.family.place(location.position);
                    let top = self.tops.entry(segment).or_default();
                    *top = slot.saturating_add(1).max(*top);
                }
            }
        }
        self.prepare_next_segment();
        Ok(())
    }

    fn truncate(&mut self, begin: u64) -> Result<(), StoreError> {
        if self.poisoned {
            return Err(StoreError::Poisoned);
        }
        if begin <= self.superblock.begin {
            return Ok(());
        }
        self.superblock.begin = begin;
        self.shared.contents.write().index.truncate(begin);
        let dropped = self.droppable(begin);
        let Some(last) = dropped.last() else {
            return Ok(());
        };
        // The superblock is written first, so that a start after a crash ignores files that were
        // not deleted yet.
        self.superblock.first = last + 1;
        self.write_superblock()?;
        let names: Vec<String> = dropped
            .iter()
            .flat_map(|number| [segment::name(*number), hint::name(*number)])
            .collect();
        {
            let mut contents = self.shared.contents.write();
            for number in &dropped {
                contents.files.remove(number);
                self.tops.remove(number);
            }
        }
        let removed = self.disk.remove(&names);
        removed.map_err(StoreError::io("remove segments from", self.disk.path("")))
    }

    fn update_watermark(&mut self) -> Result<(), StoreError> {
        match self.poisoned {
            true => Err(StoreError::Poisoned),
            false if self.superblock.watermark == self.position() => Ok(()),
            false => self.write_superblock(),
        }
    }

    fn damage_noted(&mut self) -> Result<(), StoreError> {
        if self.poisoned {
            return Err(StoreError::Poisoned);
        }
        if std::mem::take(&mut self.owes_metas) {
            self.write_metas().inspect_err(|_| self.owes_metas = true)?;
        }
        self.superblock.noted = self.position();
        self.superblock.doubt = 0;
        self.damaged.clear();
        self.write_superblock()
    }

    fn reader(&self) -> StoreReader {
        StoreReader(self.shared.clone())
    }
}

fn create(disk: &dyn Disk, family: &Family, number: u64) -> io::Result<Arc<dyn DiskFile>> {
    disk.create(&segment::name(number), &family.head(number), family.segment_bytes)
}
