//! The write-ahead log of a file of format 3. A group of commits costs one flush, and reaches the database later.
//!
//! | bytes | content |
//! | --- | --- |
//! | 0..512 | the [signature](super::layout) of the format |
//! | 512..544 | the header of a [frame] with the salt and the *watermark*: the end of the confirmed frames |
//! | 4096..[`END`] | a frame for each group |
//!
//! The position of a frame is its offset plus the *base*, which the database stores. A checkpoint copies all changes to
//! the database and raises the base in one transaction, which makes the earlier frames invalid.
//!
//! The watermark is written after the flush of a frame, and before its commits are confirmed. So an invalid frame below
//! it is damage, and one above it is a torn write. The watermark reaches the disk with the next flush. It lies in one
//! sector, which a disk writes atomically.

use std::io;
use std::sync::Arc;

use bytes::{Buf as _, Bytes};
use replog::store::frame::{self, Kind};
use replog::store::{DiskFile, Key};
use small_code::SortedMap;

use crate::{Change, Version};

/// Offsets of the watermark and of the first frame.
const WATERMARK: usize = 512;
const BEGIN: usize = 4096;
/// Offset after the log. Bounds the memory of the logged changes, and the pause for a checkpoint.
pub(super) const END: usize = 1 << 20;
/// Maximum size of a group in bytes. A larger one would be written twice, and would save few flushes.
const GROUP_MAX: usize = END / 2;

/// The version and the value of each variable that has changed since the last checkpoint. `None`: it was removed.
pub(super) type Recent = SortedMap<String, Option<Bytes>>;

/// The writing end of the log.
pub(super) struct Wal {
    file: Arc<dyn DiskFile>,
    salt: u64,
    base: u64,
    /// Offset of the next frame.
    offset: usize,
    /// True until the first append: the disk may have a part of a discarded frame at `offset`.
    may_be_torn: bool,
}

/// Encodes each change as its name and its record, both after their lengths. A removal has an empty record. Returns
/// `None` if the changes are too large for the log.
pub(super) fn encode<'a>(changes: impl Iterator<Item = &'a Change> + Clone) -> Option<Bytes> {
    let bytes = changes.clone().map(|change| 8 + Version::LEN + change.size()).sum();
    let mut body = (bytes <= GROUP_MAX).then(|| Vec::with_capacity(bytes))?;
    for change in changes.filter(|change| !matches!(change, Change::Check { .. })) {
        body.extend((change.name().len() as u32).to_le_bytes());
        body.extend(change.name().as_bytes());
        if let Change::Set { entry, .. } = change {
            body.extend(((Version::LEN + entry.value.len()) as u32).to_le_bytes());
            body.extend(entry.version.to_bytes());
            body.extend_from_slice(&entry.value);
        } else {
            body.extend([0; 4]);
        }
    }
    Some(body.into())
}

/// Applies the result of [`encode`].
pub(super) fn apply(mut body: Bytes, recent: &mut Recent) -> Result<(), redb::Error> {
    let field = |body: &mut Bytes| {
        let length = body.try_get_u32_le().ok()? as usize;
        (length <= body.len()).then(|| body.split_to(length))
    };
    while !body.is_empty() {
        let name = field(&mut body).and_then(|name| String::from_utf8(name.to_vec()).ok());
        let (name, record) = name.zip(field(&mut body)).ok_or_else(|| damaged("a change"))?;
        recent.insert(name, Some(record).filter(|record| !record.is_empty()));
    }
    Ok(())
}

fn damaged(part: &str) -> redb::Error {
    redb::Error::Corrupted(format!("{part} in its log cannot be read"))
}

impl Wal {
    /// Begins a log in a file that has zeros up to [`END`]. Does not flush it.
    pub(super) fn create(file: Arc<dyn DiskFile>) -> io::Result<()> {
        let salt = rand::random();
        Wal { file, salt, base: 0, offset: BEGIN, may_be_torn: false }.write_watermark()
    }

    /// Reads the changes that follow the checkpoint with this base.
    pub(super) fn open(file: Arc<dyn DiskFile>, base: u64) -> Result<(Wal, Recent), redb::Error> {
        let mut bytes = vec![0; END];
        file.read_at(0, &mut bytes)?;
        let Some(frame::Header { kind: Kind::Of(Key::Meta(salt)), watermark, .. }) =
            frame::read_header(&bytes[WATERMARK..], 0, 0)
        else {
            return Err(damaged("the header"));
        };
        let mut wal = Wal { file, salt, base, offset: BEGIN, may_be_torn: true };
        let mut recent = Recent::new();
        while let Some(header) = frame::read_header(&bytes[wal.offset..], wal.position(), salt) {
            let body = bytes[wal.offset + frame::HEADER..].get(..header.length as usize);
            let Some(body) = body.filter(|body| frame::is_whole(&header, body)) else {
                if wal.position() >= watermark {
                    tracing::warn!("the last change was written incompletely and is discarded");
                }
                break;
            };
            apply(Bytes::copy_from_slice(body), &mut recent)?;
            wal.offset += frame::size(body.len());
        }
        if wal.position() < watermark {
            return Err(damaged(&format!("the confirmed commit at offset {}", wal.offset)));
        }
        // The last frame may exist only in the kernel's cache, which does not write it again after a failed flush.
        let flushed = BEGIN.max(watermark.saturating_sub(base) as usize);
        if flushed < wal.offset {
            wal.file.write_at(flushed as u64, &bytes[flushed..wal.offset])?;
            wal.file.sync()?;
            wal.write_watermark()?;
        }
        Ok((wal, recent))
    }

    fn position(&self) -> u64 {
        self.base + self.offset as u64
    }

    fn write_watermark(&self) -> io::Result<()> {
        let mut bytes = Vec::new();
        frame::write(&mut bytes, Kind::Of(Key::Meta(self.salt)), &[], 0, self.position(), 0);
        self.file.write_at(WATERMARK as u64, &bytes)
    }

    /// Returns the size of the frames in bytes.
    pub(super) fn used(&self) -> usize {
        self.offset - BEGIN
    }

    pub(super) fn has_room_for(&self, body: &[u8]) -> bool {
        self.offset + frame::size(body.len()) <= END
    }

    /// Stores a group durably. After an error, the log must be opened again.
    pub(super) fn append(&mut self, body: &[u8]) -> io::Result<()> {
        assert!(self.has_room_for(body), "the frame would overwrite the database");
        // If this write is torn too, its sectors could complete the discarded frame. So that frame's header is erased.
        if std::mem::take(&mut self.may_be_torn) {
            self.file.write_at(self.offset as u64, &[0; frame::HEADER])?;
            self.file.sync()?;
        }
        let (mut bytes, position) = (Vec::with_capacity(frame::size(body.len())), self.position());
        frame::write(&mut bytes, Kind::Of(Key::Slot(0)), body, position, position, self.salt);
        self.file.write_at(self.offset as u64, &bytes)?;
        self.file.sync()?;
        self.offset += bytes.len();
        self.write_watermark()
    }

    /// Empties the log. `checkpoint` must store all its changes durably, together with the new base.
    pub(super) fn restart(
        &mut self,
        checkpoint: impl FnOnce(u64) -> Result<(), redb::Error>,
    ) -> Result<(), redb::Error> {
        checkpoint(self.base + END as u64)?;
        (self.base, self.offset) = (self.base + END as u64, BEGIN);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
