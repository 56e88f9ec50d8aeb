//! Checks the free space of a disk before something is stored.

use std::error::Error as _;
use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::sync::Arc;

use rustix::fs::{FallocateFlags, OFlags, fallocate, statvfs};
use rustix::io::Errno;

use crate::{Change, StorageError};

/// Bytes that a commit needs in addition to its values, because it also rewrites index pages.
const PAGES: usize = 64 << 10;
/// Number of copies of a value to reserve: the old one is kept until the new one is complete.
const COPIES: usize = 2;
/// Size of the page that each change rewrites, in bytes.
const LEAF: usize = 4 << 10;
/// Bytes that [`fits`] leaves for index pages, for removals, and for closing the file.
const RESERVE: usize = 1 << 20;

/// Checks that values of this size can be stored in a file. Respects quotas and read-only disks.
pub(super) fn check(path: &Path, bytes: usize) -> Result<(), StorageError> {
    let length = PAGES + bytes.saturating_mul(COPIES);
    take(path, length).map_err(|error| {
        let file = path.to_owned();
        let (kind, source) = (error.kind(), Arc::new(error));
        StorageError::Disk { file, kind, source }
    })
}

/// Returns false if the disk of a file reports too little free space for these changes. Quicker than [`check`], but
/// does not notice quotas. Removals always fit, because they reuse pages of the file.
pub(super) fn fits(path: &Path, changes: &[Change]) -> bool {
    let stored = changes.iter().filter(|change| matches!(change, Change::Set { .. }));
    let needed: usize = stored.map(|change| LEAF + COPIES * change.size()).sum();
    // Some file systems report no size.
    let disk = statvfs(path).ok().filter(|disk| disk.f_blocks > 0 && needed > 0);
    disk.is_none_or(|disk| disk.f_bavail.saturating_mul(disk.f_frsize) >= (RESERVE + needed) as u64)
}

/// Logs that changes are rejected because of an error, or that they are accepted again.
pub(super) fn log(path: &Path, error: Option<&StorageError>) {
    let path = path.display();
    match error {
        Some(error) => {
            let cause = error.source().unwrap_or(error).to_string();
            tracing::error!(%path, error = cause, "rejecting changes: free some space if the disk is full");
        }
        None => tracing::info!(%path, "the disk has room again, accepting changes"),
    }
}

/// Allocates this many bytes in the directory of a file, and frees them again.
fn take(path: &Path, length: usize) -> io::Result<()> {
    let directory = path.parent().filter(|path| !path.as_os_str().is_empty());
    let directory = directory.unwrap_or(Path::new("."));
    let length = length as u64;
    let allocate = |file: File| Ok(fallocate(&file, FallocateFlags::empty(), 0, length)?);
    match unnamed(directory).and_then(allocate) {
        Err(error) if is_unsupported(&error) => {
            let disk = statvfs(directory)?;
            match disk.f_bavail.saturating_mul(disk.f_frsize) >= length {
                true => Ok(()),
                false => Err(Errno::NOSPC.into()),
            }
        }
        allocated => allocated,
    }
}

/// Creates a file without a name, which is deleted when it is closed.
fn unnamed(directory: &Path) -> io::Result<File> {
    let flags = OFlags::TMPFILE.bits().cast_signed();
    let mut options = OpenOptions::new();
    options.write(true).mode(0o600).custom_flags(flags).open(directory)
}

/// Returns true if the file system does not support unnamed files or allocation. Its free space
/// is compared instead.
fn is_unsupported(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::Unsupported | ErrorKind::IsADirectory)
}

/// Returns the error to report while a commit waits for the disk.
pub(super) fn trouble(path: &Path, error: redb::Error) -> StorageError {
    StorageError::Disk {
        file: path.to_owned(),
        kind: match &error {
            redb::Error::Io(error) => error.kind(),
            _ => ErrorKind::Other,
        },
        source: Arc::new(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_exceeding_free_space_is_rejected() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("state");
        check(&file, 1 << 20).unwrap();
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
        let error = check(&file, 1 << 60).unwrap_err();
        assert!(matches!(error, StorageError::Disk { .. }), "{error:?}");
    }

    #[test]
    fn commit_fits_unless_it_exceeds_the_free_space() {
        let directory = tempfile::tempdir().unwrap();
        let value = vec![0; 1 << 30].into(); // shared by all changes, and never touched
        let entry = crate::Entry { name: "a".to_owned(), version: crate::Version::fresh(), value };
        let small = crate::Entry { value: vec![0].into(), ..entry.clone() };
        let set = |entry| Change::Set { entry, expected: None };
        assert!(fits(directory.path(), &[set(small)]));
        assert!(!fits(directory.path(), &vec![set(entry); 100_000]));
    }
}
