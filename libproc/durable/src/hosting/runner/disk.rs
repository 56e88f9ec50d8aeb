//! The directories of tasks without a cluster, their volumes and their kept files. Most functions block.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Read, Seek as _, SeekFrom, Write};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use parking_lot::Mutex;
use ring::digest::{Context, SHA256};
use small_code::SortedSet;
use tempfile::{NamedTempFile, TempDir};

use crate::methods::tasks::{Task, files};
use crate::operations::place::Place;

/// Time after its last use for which a file lasts that no entity holds, like an upload of a cluster.
const UNUSED_MAX: Duration = Duration::from_secs(7 * 24 * 3600);
/// Minimum time between two searches for expired files.
const SWEEP: Duration = Duration::from_secs(3600);

/// Creates the directory of an attempt.
pub(super) fn new_directory() -> io::Result<TempDir> {
    tempfile::Builder::new().prefix("tepui-task-").tempdir().map_err(|error| {
        io::Error::other(format!(
            "cannot create the directory of the task: {error}: set TMPDIR to a writable directory"
        ))
    })
}

/// A directory with the folders `volumes` and `files`. It is created at its first use.
pub struct Disk {
    /// The file of the store. `None`: the store is in memory, and the directory is temporary.
    store: Option<PathBuf>,
    temporary: Mutex<Option<TempDir>>,
    /// Time of the last search for expired files. `None`: there was none.
    swept: Mutex<Option<Instant>>,
}

impl Disk {
    /// `None`: hosts on several machines can share this store.
    pub fn beside(place: &Place) -> Option<Disk> {
        let store = match place {
            Place::File(path) => Some(path.canonicalize().unwrap_or_else(|_| path.clone())),
            Place::Memory => None,
            Place::Database(_) | Place::Replicas => return None,
        };
        Some(Disk { store, temporary: Mutex::default(), swept: Mutex::default() })
    }

    /// Removes the directory if it is temporary.
    pub(super) fn close(&self) {
        self.temporary.lock().take();
    }

    fn folder(&self, name: &str) -> io::Result<PathBuf> {
        let folder = match (&self.store, &mut *self.temporary.lock()) {
            (Some(store), _) => store.with_added_extension("tasks").join(name),
            (None, Some(root)) => root.path().join(name),
            (None, root) => root.insert(new_directory()?).path().join(name),
        };
        DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
        Ok(folder)
    }

    fn open(&self, address: &str) -> io::Result<File> {
        let digest = files::digest(address).ok_or(io::ErrorKind::NotFound)?;
        let file = File::open(self.folder("files")?.join(digest))?;
        file.set_modified(SystemTime::now())?;
        Ok(file)
    }

    /// Links the volumes of a task into its directory, and copies its files there, read-only as on a cluster.
    pub(super) fn prepare(&self, task: &Task, directory: &Path) -> io::Result<()> {
        for (name, path) in &task.options.volumes {
            let link = directory.join(path.trim_end_matches('/'));
            fs::create_dir_all(link.parent().unwrap_or(directory))
                .and_then(|()| symlink(self.folder(&format!("volumes/{name}"))?, &link))
                .map_err(|error| {
                    io::Error::other(format!("cannot mount the volume {name}: {error}"))
                })?;
        }
        for address in SortedSet::from_iter(&task.files) {
            let copy = directory.join(address.rsplit('/').next().unwrap_or_default());
            self.open(address)
                .and_then(|mut file| io::copy(&mut file, &mut File::create(&copy)?))
                .and_then(|_| fs::set_permissions(&copy, Permissions::from_mode(0o444)))
                .map_err(|error| io::Error::other(format!("cannot fetch {address}: {error}")))?;
        }
        Ok(())
    }

    /// Stores a file of the directory of a task, and returns its address.
    pub(super) fn keep(&self, directory: &Path, path: &str) -> io::Result<String> {
        let source = directory.join(path);
        if !source.metadata()?.is_file() {
            return Err(io::Error::other("it is not a regular file"));
        }
        self.store(&mut File::open(source)?, path)
    }

    /// Stores a file with this content and this name, and returns its address.
    pub fn store(&self, content: &mut dyn Read, name: &str) -> io::Result<String> {
        let folder = self.folder("files")?;
        let (mut draft, mut hash) = (NamedTempFile::new_in(&folder)?, Context::new(&SHA256));
        let mut piece = vec![0; files::PIECE_BYTES];
        while let length @ 1.. = content.read(&mut piece)? {
            hash.update(&piece[..length]);
            draft.write_all(&piece[..length])?;
        }
        let address = files::address(hash.finish().as_ref(), name);
        draft.as_file().sync_all()?;
        draft.persist(folder.join(files::digest(&address).unwrap_or_default()))?;
        File::open(folder)?.sync_all()?;
        Ok(address)
    }

    /// Copies a kept file. Returns false if it does not exist.
    pub fn copy(&self, address: &str, to: &mut dyn Write) -> io::Result<bool> {
        match self.open(address) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            opened => io::copy(&mut opened?, to).map(|_| true),
        }
    }

    /// Returns true once for each [`SWEEP`].
    pub(super) fn is_sweep_due(&self) -> bool {
        let mut swept = self.swept.lock();
        let is_due = swept.is_none_or(|time| time.elapsed() >= SWEEP);
        if is_due {
            *swept = Some(Instant::now());
        }
        is_due
    }

    /// Removes the files that have not been used for a week, except those with the `held` addresses.
    pub(super) fn sweep(&self, held: &BTreeSet<String>) -> io::Result<()> {
        let held = BTreeSet::from_iter(held.iter().filter_map(|address| files::digest(address)));
        for entry in fs::read_dir(self.folder("files")?)?.flatten() {
            let is_held = entry.file_name().to_str().is_some_and(|name| held.contains(name));
            let used = entry.metadata().and_then(|it| it.modified());
            if !is_held && used.is_ok_and(|used| used + UNUSED_MAX < SystemTime::now()) {
                let _ = fs::remove_file(entry.path()); // the next search tries again
            }
        }
        Ok(())
    }

    /// Reads a piece of a kept file.
    pub(super) fn piece(&self, address: &str, offset: u64) -> io::Result<Vec<u8>> {
        let (mut file, mut piece) = (self.open(address)?, Vec::new());
        file.seek(SeekFrom::Start(offset))?;
        file.take(files::PIECE_BYTES as u64).read_to_end(&mut piece)?;
        Ok(piece)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_lasts_while_it_is_held_or_was_used_within_a_week() {
        let home = new_directory().unwrap();
        let disk = || Disk::beside(&Place::File(home.path().join("a.data"))).unwrap();
        let keep = |text| {
            fs::write(home.path().join("out"), text).unwrap();
            disk().keep(home.path(), "out").unwrap()
        };
        let [used, unused, held] = ["used", "unused", "held"].map(keep);
        for address in [&used, &unused, &held] {
            disk().open(address).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        }
        disk().piece(&used, 0).unwrap();
        disk().sweep(&[held.clone()].into()).unwrap();
        assert_eq!(disk().piece(&held, 0).unwrap(), b"held");
        assert_eq!(disk().piece(&used, 1).unwrap(), b"sed");
        assert_eq!(disk().piece(&unused, 0).unwrap_err().kind(), io::ErrorKind::NotFound);
        let of_folder = disk().keep(home.path(), "a.data.tasks").unwrap_err();
        assert!(of_folder.to_string().contains("regular file"));
    }
}
