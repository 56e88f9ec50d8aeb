//! Disk space that is set aside for checkpoints. It is released when the disk is full, so that the
//! agent can still report its tasks and refuse new ones.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use nix::fcntl::posix_fallocate;
use nix::sys::statvfs::statvfs;

use super::StoreError;
use crate::disks::is_full;

/// Maximum size of the reserve in bytes.
const SIZE_MAX: u64 = 8 << 20;
/// The reserve takes at most this fraction of the disk.
const DISK_PART: u64 = 16;
/// The reserve is only filled if this multiple of its size is free.
const FREE_MIN: u64 = 4;

/// A file that occupies disk space.
pub(super) struct Reserve {
    path: PathBuf,
    is_filled: bool,
}

impl Reserve {
    /// Sets space aside on the disk with the file `store`, if there is enough.
    pub(super) fn beside(store: &Path) -> Reserve {
        let mut reserve = Reserve::left(store);
        reserve.fill();
        reserve
    }

    /// Returns the space that the previous agent has set aside.
    pub(super) fn left(store: &Path) -> Reserve {
        let path = store.with_extension("reserve");
        let is_filled = path.exists();
        Reserve { path, is_filled }
    }

    /// Sets space aside, unless that has been done or the disk is too full.
    pub(super) fn fill(&mut self) {
        if self.is_filled {
            return;
        }
        self.is_filled = self.try_fill().unwrap_or(false);
        if !self.is_filled {
            // Left if only a part of the space was available.
            let _ = fs::remove_file(&self.path);
        }
    }

    fn try_fill(&self) -> io::Result<bool> {
        let disk = statvfs(self.path.parent().unwrap_or(&self.path))?;
        let bytes = |blocks: u64| blocks.saturating_mul(disk.fragment_size());
        let size = SIZE_MAX.min(bytes(disk.blocks()) / DISK_PART);
        if size == 0 || bytes(disk.blocks_available()) < size * FREE_MIN {
            return Ok(false);
        }
        let length = i64::try_from(size).map_err(io::Error::other)?;
        posix_fallocate(File::create(&self.path)?, 0, length)?;
        Ok(true)
    }

    /// Runs `attempt`. If the disk is full, frees the space and runs `attempt` again.
    pub(super) fn use_for<T>(
        mut self,
        attempt: impl Fn() -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        match attempt() {
            Err(StoreError::Io(_, error)) if is_full(error.kind()) && self.release() => attempt(),
            other => other,
        }
    }

    /// Frees the space. Returns false if there is none.
    pub(super) fn release(&mut self) -> bool {
        std::mem::take(&mut self.is_filled) && fs::remove_file(&self.path).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserve_is_used_to_open_the_store_on_a_full_disk() {
        let directory = tempfile::tempdir().unwrap();
        let store = directory.path().join("store");
        let open = || match store.with_extension("reserve").exists() {
            true => Err(StoreError::Io(store.clone(), io::ErrorKind::StorageFull.into())),
            false => Ok(()),
        };
        drop(Reserve::beside(&store));
        assert!(open().is_err());
        Reserve::left(&store).use_for(open).unwrap();
        let denied = || {
            let error = io::ErrorKind::PermissionDenied.into();
            Err::<(), _>(StoreError::Io(store.clone(), error))
        };
        drop(Reserve::beside(&store));
        assert!(Reserve::left(&store).use_for(denied).is_err());
        assert!(store.with_extension("reserve").exists());
    }

    #[test]
    fn reserve_can_be_released_once() {
        let directory = tempfile::tempdir().unwrap();
        let store = directory.path().join("store");
        let size = || fs::metadata(store.with_extension("reserve")).map(|file| file.len());
        let mut reserve = Reserve::beside(&store);
        assert!(size().is_ok_and(|size| (1..=SIZE_MAX).contains(&size)));
        assert!(reserve.release());
        assert!(size().is_err() && !reserve.release());
        reserve.fill();
        assert!(size().is_ok() && Reserve::beside(&store).release());
    }
}
