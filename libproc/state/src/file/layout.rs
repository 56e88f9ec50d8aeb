//! A file of format 3 has a [log](super::wal) before its database. Both are in one file, so that a copy after a crash
//! is complete.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, fchown};
use std::path::Path;
use std::sync::Arc;

use redb::{BackendError, StorageBackend};

use super::wal::{self, Wal};
use super::{opening, room};

/// Offset of the database.
const DATABASE: u64 = wal::END as u64;
/// The signature begins like a database, with this text in place of the first transaction. redb takes the first letter
/// for a later format of its own, so earlier releases do not report damage.
const SIGNATURE: &[u8] = b"variables, file format version 3";
const SIGNATURE_OFFSET: usize = 64;

/// Returns true if a file has format 3.
pub(super) fn has_log(file: &File) -> bool {
    let mut found = [0; SIGNATURE.len()];
    file.read_exact_at(&mut found, SIGNATURE_OFFSET as u64).is_ok() && found == SIGNATURE
}

/// The part of a locked file that contains the database.
#[derive(Debug)]
pub(super) struct DatabasePart(File);

impl DatabasePart {
    pub(super) fn lock(file: File) -> Result<DatabasePart, redb::Error> {
        match file.try_lock() {
            Err(TryLockError::WouldBlock) => return Err(redb::Error::DatabaseAlreadyOpen),
            Err(TryLockError::Error(error)) => return Err(error.into()),
            Ok(()) => {}
        }
        match file.metadata()?.len() > DATABASE {
            true => Ok(DatabasePart(file)),
            // redb would create an empty database.
            false => Err(io::Error::from(ErrorKind::UnexpectedEof).into()),
        }
    }
}

impl StorageBackend for DatabasePart {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.metadata()?.len().saturating_sub(DATABASE))
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.0.read_exact_at(out, DATABASE + offset)?)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        Ok(self.0.set_len(DATABASE + len)?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.0.sync_data()?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        Ok(self.0.write_all_at(data, DATABASE + offset)?)
    }

    fn close(&self) -> Result<(), BackendError> {
        Ok(self.0.unlock()?) // a child process may briefly have a copy of the descriptor
    }
}

/// Replaces the open file `old`, which must not be written meanwhile, by a copy of format 3. Returns the locked copy,
/// whose directory is not flushed yet. After an error, nothing has changed.
pub(super) fn convert(path: &Path, old: &File) -> io::Result<File> {
    let (path, found) = (path.canonicalize()?, old.metadata()?);
    let identity = |file: &fs::Metadata| (file.dev(), file.ino());
    if identity(&path.metadata()?) != identity(&found) || found.nlink() != 1 {
        return Err(io::Error::other("the file was moved, or has several names"));
    }
    let beside = opening::beside(&path, "converted");
    let _ = fs::remove_file(&beside); // exists after a crash
    if room::free(&path) < DATABASE + found.len() {
        return Err(ErrorKind::StorageFull.into());
    }
    let copy = || {
        let mut new = opening::private().create_new(true).open(&beside)?;
        new.try_lock()?;
        fchown(&new, Some(found.uid()), None)?;
        // Page by page, because the kernel would otherwise cache the log in large units, which slow each flush.
        (0..wal::END / 4096).try_for_each(|_| new.write_all(&[0; 4096]))?;
        let mut signature = [&[0; SIGNATURE_OFFSET], SIGNATURE].concat();
        old.read_exact_at(&mut signature[..SIGNATURE_OFFSET], 0)?;
        new.write_all_at(&signature, 0)?;
        Wal::create(Arc::new(new.try_clone()?))?;
        io::copy(&mut File::open(&path)?, &mut new)?;
        new.sync_all()?;
        fs::rename(&beside, &path).map(|()| new)
    };
    copy().inspect_err(|_| drop(fs::remove_file(&beside)))
}
