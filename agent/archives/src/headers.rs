//! Reads tar archives with a limit for the headers of each entry. The crate `tar` would keep a name or an extended
//! header of any size in memory.

use std::cell::Cell;
use std::io::{self, Read, Seek, SeekFrom};
use std::rc::Rc;

use tar::{Archive, Entries, Entry};

/// Maximum size of the headers of one entry in MiB, with its name, its attributes and the map of a sparse file.
const HEADERS_MIB_MAX: u64 = 16;

/// A tar archive.
pub struct Tar<R: Read> {
    archive: Archive<Limited<R>>,
    end: Rc<Cell<u64>>,
}

/// The reader of a [`Tar`].
#[derive(Debug)]
pub struct Limited<R> {
    inner: R,
    position: u64,
    /// The position at which the headers of the next entry must have ended.
    end: Rc<Cell<u64>>,
}

impl<R: Read> Tar<R> {
    /// Prepares to read an archive that is not compressed.
    pub fn new(inner: R) -> Tar<R> {
        let end = Rc::new(Cell::new(HEADERS_MIB_MAX << 20));
        Tar { archive: Archive::new(Limited { inner, position: 0, end: end.clone() }), end }
    }

    /// Returns the entries.
    ///
    /// # Errors
    /// Entries were read before.
    pub fn entries(
        &mut self,
    ) -> io::Result<impl Iterator<Item = io::Result<Entry<'_, Limited<R>>>>> {
        Ok(moving(self.archive.entries()?, &self.end))
    }

    /// Like [`entries`](Tar::entries), but skips contents that are not read.
    ///
    /// # Errors
    /// Entries were read before.
    pub fn entries_with_seek(
        &mut self,
    ) -> io::Result<impl Iterator<Item = io::Result<Entry<'_, Limited<R>>>>>
    where
        R: Seek,
    {
        Ok(moving(self.archive.entries_with_seek()?, &self.end))
    }

    /// Returns the reader.
    pub fn into_inner(self) -> R {
        self.archive.into_inner().inner
    }
}

impl<R: Read> std::fmt::Debug for Tar<R> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tar").finish_non_exhaustive()
    }
}

/// Moves the limit behind each entry that is returned.
fn moving<'a, R: Read>(
    entries: Entries<'a, R>,
    end: &'a Cell<u64>,
) -> impl Iterator<Item = io::Result<Entry<'a, R>>> {
    entries.map(|entry| {
        let entry = entry?;
        let header = entry.header();
        // The size of a sparse entry includes its holes.
        let stored =
            if header.entry_type().is_gnu_sparse() { header.entry_size()? } else { entry.size() };
        end.set(
            entry.raw_file_position().saturating_add(stored).saturating_add(HEADERS_MIB_MAX << 20),
        );
        Ok(entry)
    })
}

impl<R: Read> Read for Limited<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.position > self.end.get() {
            let why =
                format!("the name or the headers of an entry have more than {HEADERS_MIB_MAX} MiB");
            return Err(io::Error::new(io::ErrorKind::InvalidData, why));
        }
        let length = self.inner.read(buffer)?;
        self.position += length as u64;
        Ok(length)
    }
}

impl<R: Seek> Seek for Limited<R> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.position = self.inner.seek(to)?;
        Ok(self.position)
    }
}

#[cfg(test)]
mod tests {
    use tar::{EntryType, Header};

    use super::*;

    /// Returns an entry that is filled with letters.
    fn entry(kind: EntryType, size: u64) -> impl Read {
        let mut header = Header::new_gnu();
        header.set_entry_type(kind);
        header.set_size(size);
        header.set_cksum();
        io::Cursor::new(*header.as_bytes()).chain(io::repeat(b'a').take(size))
    }

    #[test]
    fn large_header_is_refused_after_a_larger_file() {
        for kind in [EntryType::GNULongName, EntryType::GNULongLink, EntryType::XHeader] {
            let mut archive =
                Tar::new(entry(EntryType::Regular, 40 << 20).chain(entry(kind, 1 << 32)));
            let mut entries = archive.entries().unwrap();
            assert_eq!(
                io::copy(&mut entries.next().unwrap().unwrap(), &mut io::sink()).unwrap(),
                40 << 20
            );
            let error = entries.next().unwrap().err().unwrap();
            assert!(error.to_string().contains("more than 16 MiB"), "{error}");
        }
    }
}
