//! The superblock: the state of the store that is not contained in its records.
//!
//! It has two copies that are written alternately, so that one is always intact. The format after
//! byte 64, which [`Family`] describes:
//!
//! | bytes | content |
//! | --- | --- |
//! | 64..72 | watermark |
//! | 72..80 | number of the first segment; older ones were deleted |
//! | 80..88 | slots below it are truncated |
//! | 88..96 | position below which the replica has handled all damage |
//! | 96..104 | 1 if a previous superblock was lost, and the damage has not been handled since |

use small_code::SortIndirect as _;

use super::StoreError;
use super::disk::DiskFile;
use super::frame::u64_at;
use super::segment::{FAMILY, Family};

/// Name of the file.
pub const NAME: &str = "superblock";
/// Size of a copy in bytes. A multiple of the unit that disks write, so that a failed write damages
/// only one copy.
pub const SLOT: usize = 4096;
/// Size of the file in bytes.
pub const BYTES: usize = 2 * SLOT;

/// Content of the superblock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Superblock {
    /// Identity and properties of the store.
    pub family: Family,
    /// Number of writes. The copy with the higher number is valid.
    pub sequence: u64,
    /// All data below this position is durable.
    pub watermark: u64,
    /// Number of the first segment. Older ones were deleted.
    pub first: u64,
    /// Slots below this one are truncated.
    pub begin: u64,
    /// Damage below this position has been handled by the replica.
    pub noted: u64,
    /// 1 if a previous superblock was lost, and the possible data loss has not been handled yet;
    /// otherwise 0.
    pub doubt: u64,
}

impl Superblock {
    /// Returns the superblock of an empty store.
    pub(super) fn new(family: Family) -> Superblock {
        Superblock { family, sequence: 0, watermark: 0, first: 0, begin: 0, noted: 0, doubt: 0 }
    }

    /// Returns the content of the file, with both copies.
    pub(super) fn file(&self) -> Vec<u8> {
        let next = Superblock { sequence: self.sequence + 1, ..*self };
        let mut slots = [*self, next];
        slots.sort_indirect_by_key(|slot| slot.sequence % 2);
        slots.iter().flat_map(Superblock::slot).collect()
    }

    fn slot(&self) -> Vec<u8> {
        let mut page = vec![0; SLOT];
        let Superblock { watermark, first, begin, noted, doubt, .. } = *self;
        let numbers = [watermark, first, begin, noted, doubt];
        for (number, place) in numbers.iter().zip(page[FAMILY..].as_chunks_mut().0) {
            *place = number.to_le_bytes();
        }
        self.family.write(&mut page, self.sequence);
        page
    }

    /// Overwrites the older copy durably.
    ///
    /// # Errors
    /// When writing fails.
    pub(super) fn write(&mut self, file: &dyn DiskFile) -> Result<(), StoreError> {
        self.sequence += 1;
        let offset = (self.sequence % 2) * SLOT as u64;
        let written = file.write_at(offset, &self.slot());
        written.and_then(|()| file.sync()).map_err(StoreError::io("write", NAME))
    }

    /// Decodes the file. Returns the latest valid copy, and the number of valid copies.
    ///
    /// # Errors
    /// When a copy has another format version.
    pub(super) fn read(bytes: &[u8]) -> Result<(Option<Superblock>, usize), StoreError> {
        let mut found = Vec::new();
        for page in bytes.as_chunks::<SLOT>().0.iter().take(2) {
            if let Some((family, sequence)) = Family::read(page, NAME)? {
                found.push(Superblock {
                    family,
                    sequence,
                    watermark: u64_at(page, FAMILY),
                    first: u64_at(page, FAMILY + 8),
                    begin: u64_at(page, FAMILY + 16),
                    noted: u64_at(page, FAMILY + 24),
                    doubt: u64_at(page, FAMILY + 32),
                });
            }
        }
        let whole = found.len();
        Ok((found.into_iter().max_by_key(|slot| slot.sequence), whole))
    }
}
