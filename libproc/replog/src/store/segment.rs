//! Segments: the files that contain the records. Each begins with a page that identifies it.

use super::StoreError;
use super::frame::{u32_at, u64_at};
use super::options::Identity;

/// Format version. No other version can be read.
pub const VERSION: u32 = 1;
/// Default size of a segment in bytes.
pub const BYTES: u64 = 16 << 20;
/// Size of the head of a segment in bytes. The frames follow it.
pub const HEAD: usize = 4096;
/// Minimum size of a segment in bytes: the head and some frames.
pub const BYTES_MIN: u64 = 2 * HEAD as u64;
/// Maximum size of a segment in bytes.
pub const BYTES_MAX: u64 = 1 << 30;

const MAGIC: &[u8; 8] = b"TEPUILOG";
const PREFIX: &str = "segment-";

/// Properties shared by all files of a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Family {
    /// The replica that owns the store.
    pub identity: Identity,
    /// Size of a segment in bytes.
    pub segment_bytes: u64,
    /// Random number chosen when the store was created. Part of every checksum.
    pub salt: u64,
}

/// Size in bytes of the data that identifies a file: see [`Family::write`].
pub(super) const FAMILY: usize = 64;

impl Family {
    /// Writes magic number, version and properties to the beginning of `page`, and a checksum of
    /// the whole page to its last four bytes.
    ///
    /// | bytes | content |
    /// | --- | --- |
    /// | 0..8 | `TEPUILOG` |
    /// | 8..12 | format version |
    /// | 12..16 | zeros |
    /// | 16..24 | id of the log |
    /// | 24..32 | zeros |
    /// | 32..40 | id of the replica |
    /// | 40..48 | size of a segment in bytes |
    /// | 48..56 | salt |
    /// | 56..64 | number of the segment, or sequence number of the superblock |
    pub(super) fn write(&self, page: &mut [u8], own: u64) {
        page[..8].copy_from_slice(MAGIC);
        page[8..12].copy_from_slice(&VERSION.to_le_bytes());
        page[16..24].copy_from_slice(&self.identity.cluster.to_le_bytes());
        page[32..40].copy_from_slice(&self.identity.node.to_le_bytes());
        page[40..48].copy_from_slice(&self.segment_bytes.to_le_bytes());
        page[48..56].copy_from_slice(&self.salt.to_le_bytes());
        page[56..64].copy_from_slice(&own.to_le_bytes());
        let body = page.len() - 4;
        let crc = crc32fast::hash(&page[..body]);
        page[body..].copy_from_slice(&crc.to_le_bytes());
    }

    /// Decodes a page written by [`write`](Family::write). Returns `None` if it is damaged.
    ///
    /// # Errors
    /// When the page has another format version.
    pub(super) fn read(page: &[u8], file: &str) -> Result<Option<(Family, u64)>, StoreError> {
        let body = page.len().saturating_sub(4);
        if body < FAMILY
            || &page[..8] != MAGIC
            || u32_at(page, body) != crc32fast::hash(&page[..body])
        {
            return Ok(None);
        }
        let found = u32_at(page, 8);
        if found != VERSION {
            return Err(StoreError::Version { file: file.to_owned(), found, known: VERSION });
        }
        let cluster = u64_at(page, 16);
        let node = u64_at(page, 32);
        let segment_bytes = u64_at(page, 40);
        if !is_size(segment_bytes) {
            return Ok(None);
        }
        let family =
            Family { identity: Identity { cluster, node }, segment_bytes, salt: u64_at(page, 48) };
        Ok(Some((family, u64_at(page, 56))))
    }

    /// Returns the head of a segment.
    pub(super) fn head(&self, number: u64) -> Vec<u8> {
        let mut page = vec![0; HEAD];
        self.write(&mut page, number);
        page
    }

    /// Returns the position at which a segment begins.
    pub(super) fn base(&self, number: u64) -> u64 {
        number.saturating_mul(self.segment_bytes)
    }

    /// Returns the number of the segment that contains a position, and the offset in it.
    pub(super) fn place(&self, position: u64) -> (u64, u64) {
        (position / self.segment_bytes, position % self.segment_bytes)
    }
}

/// Returns true if this is a valid size for segments.
pub(super) fn is_size(bytes: u64) -> bool {
    (BYTES_MIN..=BYTES_MAX).contains(&bytes) && bytes.is_multiple_of(HEAD as u64)
}

/// Returns the file name of a segment.
#[must_use]
pub fn name(number: u64) -> String {
    format!("{PREFIX}{number:016x}.log")
}

/// Returns the segment number for a file name, or `None` for other files.
#[must_use]
pub fn number(name: &str) -> Option<u64> {
    let digits = name.strip_prefix(PREFIX)?.strip_suffix(".log")?;
    let number = u64::from_str_radix(digits, 16).ok()?;
    (self::name(number) == name).then_some(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_round_trip() {
        assert_eq!(name(10), "segment-000000000000000a.log");
        assert_eq!(number(&name(u64::MAX)), Some(u64::MAX));
        for wrong in ["segment-a.log", "segment-000000000000000A.log", "LOCK"] {
            assert_eq!(number(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn changed_head_is_detected() {
        let identity = Identity { cluster: 5, node: 3 };
        let family = Family { identity, segment_bytes: BYTES, salt: 77 };
        let head = family.head(9);
        let read = |head: &[u8]| Family::read(head, "x").expect("the version is known");
        assert_eq!(read(&head), Some((family, 9)));
        for at in (0..HEAD).step_by(17) {
            let mut head = head.clone();
            head[at] ^= 0x10;
            assert_eq!(read(&head), None, "byte {at}");
        }
    }
}
