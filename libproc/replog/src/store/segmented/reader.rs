//! Reading records while others are written.

use std::sync::Arc;

use parking_lot::RwLock;
use small_code::SortedMap;

use crate::store::disk::{self, DiskFile};
use crate::store::frame::{self, Kind};
use crate::store::index::{Index, Location};
use crate::store::scan::{Item, scan};
use crate::store::segment::{Family, HEAD};
use crate::store::{Damage, Key, StoreError};

/// State shared by the store and its readers.
pub(super) struct Shared {
    pub(super) family: Family,
    pub(super) contents: RwLock<Contents>,
}

pub(super) struct Contents {
    pub(super) index: Index,
    pub(super) files: SortedMap<u64, (String, Arc<dyn DiskFile>)>,
}

/// Reads records while others are written. Cheap to clone.
#[derive(Clone)]
pub struct StoreReader(pub(super) Arc<Shared>);

impl StoreReader {
    /// Returns the body of the valid record of a key.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] when the record is damaged, [`StoreError::Io`] when its file cannot
    /// be read.
    pub fn read(&self, key: Key) -> Result<Option<Vec<u8>>, StoreError> {
        let location = self.0.contents.read().index.get(key);
        location.map_or(Ok(None), |location| self.read_at(key, location))
    }

    pub(super) fn read_at(
        &self,
        key: Key,
        location: Location,
    ) -> Result<Option<Vec<u8>>, StoreError> {
        let (segment, offset) = self.0.family.place(location.position);
        let file = self.0.contents.read().files.get(&segment).cloned();
        // The segment was truncated during this call.
        let Some((name, file)) = file else {
            return Ok(None);
        };
        let mut bytes = vec![0; frame::HEADER + location.length as usize];
        let read = file.read_at(offset, &mut bytes);
        read.map_err(StoreError::io("read", name.clone()))?;
        match self.open(&bytes, location.position, key) {
            true => Ok(Some(bytes.split_off(frame::HEADER))),
            false => {
                let bytes = offset..offset + bytes.len() as u64;
                let key = Some(key);
                let file = name;
                Err(StoreError::Damaged(Damage { file, bytes, key }))
            }
        }
    }

    /// Returns true if `bytes` are a valid frame of `key`.
    fn open(&self, bytes: &[u8], position: u64, key: Key) -> bool {
        let header = frame::read_header(bytes, position, self.0.family.salt);
        header.is_some_and(|header| {
            header.kind == Kind::Of(key) && frame::is_whole(&header, &bytes[frame::HEADER..])
        })
    }

    /// Verifies a segment that was not read at startup. Returns damage that affects valid records.
    /// Returns no damage if the segment was truncated meanwhile.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub fn verify(&self, segment: u64) -> Result<Vec<Damage>, StoreError> {
        let family = self.0.family;
        let file = self.0.contents.read().files.get(&segment).cloned();
        let Some((name, file)) = file else {
            return Ok(Vec::new());
        };
        let bytes = disk::read_all(&*file).map_err(StoreError::io("read", name.clone()))?;
        let base = family.base(segment);
        let most = bytes.len().min(family.segment_bytes as usize);
        let found = scan(&bytes[..most], HEAD, base, family.salt);
        let is_bad = |item: &Item| matches!(item, Item::Bad(_));
        if found.sealed && !found.items.iter().any(is_bad) {
            return Ok(Vec::new());
        }
        let within = base..base + family.segment_bytes;
        let here: Vec<(Key, Location)> = {
            let contents = self.0.contents.read();
            let all = contents.index.iter();
            all.filter(|(_, location)| within.contains(&location.position)).collect()
        };
        let damaged = here.into_iter().filter_map(|(key, location)| {
            let from = (location.position - base) as usize;
            let to = from + frame::HEADER + location.length as usize;
            let whole =
                bytes.get(from..to).is_some_and(|bytes| self.open(bytes, location.position, key));
            (!whole).then(|| Damage {
                file: name.clone(),
                bytes: from as u64..to as u64,
                key: Some(key),
            })
        });
        Ok(damaged.collect())
    }

    /// Returns the position of the valid record of a key; see
    /// [`Lost::position`](crate::store::Lost::position).
    #[must_use]
    pub fn position(&self, key: Key) -> Option<u64> {
        let location = self.0.contents.read().index.get(key);
        location.map(|location| location.position)
    }

    /// Returns the keys of all metadata.
    #[must_use]
    pub fn metas(&self) -> Vec<u64> {
        let contents = self.0.contents.read();
        contents.index.metas().keys().copied().collect()
    }

    /// Returns the slots from `first` on that have a record, in order.
    #[must_use]
    pub fn slots_from(&self, first: u64) -> Vec<u64> {
        self.0.contents.read().index.slots_from(first)
    }

    /// Returns the number of slots that have a record.
    #[must_use]
    pub fn slots(&self) -> usize {
        self.0.contents.read().index.slots()
    }
}
