//! A directory in the file system, used by one process at a time.

use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{Disk, DiskFile};
use crate::store::StoreError;

/// Locked while the directory is open.
const LOCK: &str = "LOCK";
/// Suffix of a file while it is being created.
const HALF: &str = ".half";
/// Size in bytes of the writes that fill a file with zeros.
const ZEROS: usize = 1 << 20;

/// An open directory, locked against other processes. Dropping it releases the lock.
#[derive(Debug)]
pub struct Directory {
    path: PathBuf,
    _lock: File,
}

impl Directory {
    /// Opens a directory, and creates it if it is missing.
    ///
    /// # Errors
    /// [`StoreError::InUse`] when another process has opened it, [`StoreError::Io`] when it cannot
    /// be accessed.
    pub fn make(path: &Path) -> Result<Directory, StoreError> {
        let shown = || path.display().to_string();
        if !path.is_dir() {
            // Only the directory itself is private: other programs may share its parents.
            let made = path.parent().map_or(Ok(()), fs::create_dir_all);
            let made =
                made.and_then(|()| DirBuilder::new().recursive(true).mode(0o700).create(path));
            made.map_err(StoreError::io("make", shown()))?;
            let parent = path.parent().filter(|parent| *parent != Path::new(""));
            let synced = sync_directory(parent.unwrap_or(Path::new(".")));
            synced.map_err(StoreError::io("make", shown()))?;
        }
        Directory::open(path)
    }

    /// Opens an existing directory.
    ///
    /// # Errors
    /// Like [`make`](Directory::make), and [`StoreError::Missing`] when it does not exist.
    pub fn open(path: &Path) -> Result<Directory, StoreError> {
        let shown = || path.display().to_string();
        if !path.is_dir() {
            return Err(StoreError::Missing { directory: shown() });
        }
        let lock_path = path.join(LOCK);
        let lock = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .mode(0o600)
            .open(&lock_path);
        let lock = lock.map_err(StoreError::io("open", lock_path.display().to_string()))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                return Err(StoreError::InUse { directory: shown() });
            }
            Err(TryLockError::Error(error)) => {
                return Err(StoreError::io("lock", shown())(error));
            }
        }
        let directory = Directory { path: path.to_owned(), _lock: lock };
        directory.remove_incomplete().map_err(StoreError::io("clean", shown()))?;
        Ok(directory)
    }

    /// Removes files whose creation was interrupted by a crash.
    fn remove_incomplete(&self) -> io::Result<()> {
        for entry in fs::read_dir(&self.path)? {
            let path = entry?.path();
            if path.to_str().is_some_and(|path| path.ends_with(HALF)) {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }
}

impl Disk for Directory {
    fn names(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            if name != LOCK && !name.ends_with(HALF) {
                names.push(name);
            }
        }
        names.sort();
        Ok(names)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let file = OpenOptions::new().read(true).write(true).open(self.path.join(name))?;
        Ok(Arc::new(file))
    }

    fn create(&self, name: &str, head: &[u8], length: u64) -> io::Result<Arc<dyn DiskFile>> {
        let half = self.path.join(format!("{name}{HALF}"));
        let made = create_zeroed(&half, head, length).and_then(|file| {
            fs::rename(&half, self.path.join(name))?;
            sync_directory(&self.path)?;
            Ok(file)
        });
        if made.is_err() {
            // Frees the disk space. If this fails, the next start does it.
            let _ = fs::remove_file(&half);
        }
        Ok(Arc::new(made?))
    }

    fn remove(&self, names: &[String]) -> io::Result<()> {
        for name in names {
            match fs::remove_file(self.path.join(name)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                Err(_) | Ok(()) => {}
            }
        }
        sync_directory(&self.path)
    }

    fn is_slow(&self) -> bool {
        true
    }

    fn path(&self, name: &str) -> String {
        self.path.join(name).display().to_string()
    }
}

/// Creates a file and fills it with zeros. Merely allocating the space is not enough: the file
/// system would then update its journal with each append.
fn create_zeroed(path: &Path, head: &[u8], length: u64) -> io::Result<File> {
    let file = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(path)?;
    file.write_all_at(head, 0)?;
    let zeros = vec![0; ZEROS];
    let mut at = head.len() as u64;
    while at < length {
        let count = (length - at).min(ZEROS as u64);
        file.write_all_at(&zeros[..count as usize], at)?;
        at += count;
    }
    file.sync_all()?;
    Ok(file)
}

fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

impl DiskFile for File {
    fn length(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.read_exact_at(buffer, offset)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.write_all_at(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        self.sync_data()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_is_locked_while_open() {
        let place = tempfile::tempdir().unwrap();
        let path = place.path().join("log");
        let owner = Directory::make(&path).unwrap();
        let refused = Directory::make(&path).unwrap_err();
        assert!(matches!(refused, StoreError::InUse { .. }), "{refused}");
        drop(owner);
        Directory::open(&path).unwrap();
    }

    #[test]
    fn incomplete_files_are_removed() {
        let place = tempfile::tempdir().unwrap();
        fs::write(place.path().join("superblock.half"), b"half of it").unwrap();
        let directory = Directory::open(place.path()).unwrap();
        assert_eq!(directory.names().unwrap(), [""; 0]);
        assert!(!place.path().join("superblock.half").exists());
    }

    #[test]
    fn new_file_has_its_head_and_zeros() {
        let place = tempfile::tempdir().unwrap();
        let directory = Directory::open(place.path()).unwrap();
        let file = directory.create("a", b"head", 3 << 20).unwrap();
        assert_eq!(file.length().unwrap(), 3 << 20);
        let bytes = super::super::read_all(&*file).unwrap();
        assert_eq!(&bytes[..4], b"head");
        assert!(bytes[4..].iter().all(|byte| *byte == 0));
    }
}
