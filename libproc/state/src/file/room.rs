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
/// Bytes that [`free`] leaves for index pages, for removals, and for closing the file.
const RESERVE: u64 = 1 << 20;

/// Checks that values of this size can be stored in a file. Respects quotas and read-only disks.
pub(super) fn check(path: &Path, bytes: usize) -> Result<(), StorageError> {
    let length = PAGES + bytes.saturating_mul(COPIES);
    take(path, length).map_err(|error| {
        let file = path.to_owned();
        let (kind, source) = (error.kind(), Arc::new(error));
        StorageError::Disk { file, kind, source }
    })
}

/// Returns the bytes that commits may use on the disk of a file. Quicker than [`check`], but does not notice quotas.
pub(super) fn free(path: &Path) -> u64 {
    // Some file systems report no size.
    let disk = statvfs(path).ok().filter(|disk| disk.f_blocks > 0);
    let free = disk.map_or(u64::MAX, |disk| disk.f_bavail.saturating_mul(disk.f_frsize));
    free.saturating_sub(RESERVE)
}

/// Returns an error if the disk is so full that ordinary commits are refused.
pub(super) fn shortage(path: &Path) -> Option<StorageError> {
    let error = || trouble(path, io::Error::from(Errno::NOSPC).into());
    (free(path) < PAGES as u64).then(error)
}

/// Returns the free bytes that changes need. Removals need none, because they reuse pages of the file.
pub(super) fn needed(changes: &[Change]) -> u64 {
    let stored = changes.iter().filter(|change| matches!(change, Change::Set { .. }));
    stored.map(|change| needed_for(1, change.size())).sum()
}

/// Returns the free bytes that this number of variables needs, with this total size.
pub(super) fn needed_for(count: usize, bytes: usize) -> u64 {
    (count * LEAF + COPIES * bytes) as u64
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
}
