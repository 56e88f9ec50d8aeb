//! A store in a file. A separate thread writes all pending commits in one transaction.

use std::fs::{self, File, Permissions};
use std::io::ErrorKind;
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use redb::backends::FileBackend;
use redb::{Database, ReadableDatabase as _, ReadableTable as _, TableDefinition, TableError};
use tokio::sync::mpsc::UnboundedSender;

use super::reserve::Reserve;
use super::{Change, Records, StoreError};

/// Table of records, by key.
const RECORDS: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("records");

/// Maximum number of commits in one transaction.
const BATCH_MAX: usize = 4096;

/// Size of the page cache in bytes. It is small because records are read only once.
const CACHE_BYTES: usize = 4 << 20;

/// Pause before a failed write is repeated, for example on a full disk.
const AGAIN: Duration = Duration::from_secs(1);

/// A store in a file. Dropping it waits for all pending writes.
#[derive(Debug)]
pub(super) struct FileStore {
    path: PathBuf,
    /// `None` while the file is reopened after an error.
    database: Arc<Mutex<Option<Database>>>,
    commits: Option<Sender<Commit>>,
    writer: Option<JoinHandle<()>>,
}

struct Commit {
    changes: Vec<Change>,
    number: u64,
    done: UnboundedSender<u64>,
}

impl FileStore {
    pub(super) fn open(path: &Path) -> Result<FileStore, StoreError> {
        let database = Reserve::left(path).use_for(|| guarded(path, || open_whole(path)))?;
        let database = Arc::new(Mutex::new(Some(database)));
        let (commits, waiting) = channel();
        let (ours, name) = (Arc::clone(&database), path.to_owned());
        let writer = thread::Builder::new()
            .name("checkpoints".to_owned())
            .spawn(move || write(&name, &ours, &waiting))
            .map_err(|error| StoreError::Io(path.to_owned(), error))?;
        Ok(FileStore {
            path: path.to_owned(),
            database,
            commits: Some(commits),
            writer: Some(writer),
        })
    }

    pub(super) fn is_deleted(&self) -> bool {
        !self.path.exists()
    }

    pub(super) fn load(&self) -> Result<Records, StoreError> {
        let database = lock(&self.database);
        match &*database {
            Some(database) => guarded(&self.path, || load(database)),
            None => Ok(Records::new()), // new, without any records
        }
    }

    pub(super) fn commit(&self, changes: Vec<Change>, number: u64, done: UnboundedSender<u64>) {
        let commit = Commit { changes, number, done };
        if let Some(commits) = &self.commits {
            let _ = commits.send(commit); // the writer runs as long as the store
        }
    }
}

impl Drop for FileStore {
    fn drop(&mut self) {
        self.commits = None;
        if let Some(writer) = self.writer.take() {
            let _ = writer.join(); // a panic has already been reported
        }
    }
}

fn lock(database: &Mutex<Option<Database>>) -> std::sync::MutexGuard<'_, Option<Database>> {
    database.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Main function of the writer thread. It ends after the last commit.
fn write(path: &Path, database: &Mutex<Option<Database>>, commits: &Receiver<Commit>) {
    let mut reserve = Reserve::beside(path);
    while let Ok(first) = commits.recv() {
        let mut batch = vec![first];
        batch.extend(commits.try_iter().take(BATCH_MAX - 1));
        let mut failed = false;
        while let Err(error) = try_write(path, database, &batch) {
            if reserve.release() {
                continue;
            }
            if !failed {
                tracing::error!(
                    path = %path.display(), %error,
                    "could not write checkpoints: no tasks are started or reported until this succeeds"
                );
            }
            failed = true;
            thread::sleep(AGAIN);
        }
        if failed {
            tracing::info!(path = %path.display(), "checkpoints can be written again");
        }
        reserve.fill();
        for Commit { number, done, .. } in batch {
            let _ = done.send(number); // the agent may have exited
        }
    }
}

fn try_write(
    path: &Path,
    database: &Mutex<Option<Database>>,
    batch: &[Commit],
) -> Result<(), redb::Error> {
    let mut database = lock(database);
    let open = match database.take() {
        Some(open) => open,
        // After an error, the database has to be reopened.
        None => open(path)?,
    };
    let write = open.begin_write()?;
    {
        let mut table = write.open_table(RECORDS)?;
        for (key, record) in batch.iter().flat_map(|commit| &commit.changes) {
            match record {
                Some(record) => drop(table.insert(key.as_str(), record.as_slice())?),
                None => drop(table.remove(key.as_str())?),
            }
        }
    }
    write.commit()?;
    *database = Some(open);
    Ok(())
}

/// Opens or creates the database, and verifies it.
fn open_whole(path: &Path) -> Result<Database, redb::Error> {
    if !path.exists() {
        // Renamed when it is complete: an existing file without records would mean that they were lost.
        let fresh = path.with_extension("new");
        let _ = fs::remove_file(&fresh);
        drop(open(&fresh)?);
        fs::rename(fresh, path)?;
    } else if fs::metadata(path)?.len() == 0 {
        return Err(redb::Error::Corrupted("it is empty".to_owned()));
    }
    let mut database = open(path)?;
    // Opening the database does not verify checksums.
    match database.check_integrity()? {
        true => Ok(database),
        false => Err(redb::Error::Corrupted("a part of the file is missing".to_owned())),
    }
}

fn open(path: &Path) -> Result<Database, redb::Error> {
    // Readable only by its owner, since it contains environment variables of tasks.
    let mut options = File::options();
    options.read(true).write(true).create(true).truncate(false);
    let file = options.mode(0o600).open(path)?;
    file.set_permissions(Permissions::from_mode(0o600))?; // earlier versions used other permissions
    let database = Database::builder()
        .set_cache_size(CACHE_BYTES)
        .create_with_backend(FileBackend::new(file))?;
    Ok(database)
}

fn load(database: &Database) -> Result<Records, redb::Error> {
    let read = database.begin_read()?;
    let table = match read.open_table(RECORDS) {
        Ok(table) => table,
        Err(TableError::TableDoesNotExist(_)) => return Ok(Records::new()),
        Err(error) => return Err(error.into()),
    };
    let mut records = Records::new();
    for entry in table.iter()? {
        let (key, record) = entry?;
        records.insert(key.value().to_owned(), record.value().to_owned());
    }
    Ok(records)
}

/// Runs code that reads a possibly damaged file, since the library panics on some kinds of damage.
fn guarded<T>(path: &Path, read: impl FnOnce() -> Result<T, redb::Error>) -> Result<T, StoreError> {
    let path = path.to_owned();
    match catch_unwind(AssertUnwindSafe(read)) {
        Ok(Ok(read)) => Ok(read),
        Ok(Err(redb::Error::DatabaseAlreadyOpen)) => Err(StoreError::InUse(path)),
        Ok(Err(redb::Error::Io(error))) if !is_damage(error.kind()) => {
            Err(StoreError::Io(path, error))
        }
        Ok(Err(redb::Error::UpgradeRequired(_))) => Err(StoreError::OtherFormat(path)),
        // redb reports a later format as corruption.
        Ok(Err(redb::Error::Corrupted(why))) if why.contains("file format version") => {
            Err(StoreError::OtherFormat(path))
        }
        Ok(Err(error)) => Err(StoreError::Damaged(path, error.into())),
        Err(_) => Err(StoreError::Damaged(path, "its pages are inconsistent".into())),
    }
}

/// True if an error is about the content of the file, and not about access to it.
fn is_damage(kind: ErrorKind) -> bool {
    use ErrorKind::{InvalidData, InvalidInput, UnexpectedEof};
    matches!(kind, InvalidData | InvalidInput | UnexpectedEof)
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc::unbounded_channel;

    use super::*;

    fn change(key: &str, record: &str) -> Change {
        (key.to_owned(), Some(record.as_bytes().to_vec()))
    }

    #[test]
    fn committed_state_survives_a_restart_and_is_locked() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("store");
        let store = FileStore::open(&path).unwrap();
        let busy = FileStore::open(&path).unwrap_err();
        assert!(matches!(busy, StoreError::InUse(_)), "{busy}");
        let (done, mut said) = unbounded_channel();
        store.commit(vec![change("a", "1"), change("b", "2")], 1, done.clone());
        store.commit(vec![("a".to_owned(), None), change("c", "3")], 2, done);
        assert_eq!(said.blocking_recv(), Some(1));
        assert_eq!(said.blocking_recv(), Some(2));
        drop(store);
        let records = FileStore::open(&path).unwrap().load().unwrap();
        let expected = [("b", "2"), ("c", "3")];
        let expected = expected.map(|(key, record)| (key.to_owned(), record.as_bytes().to_vec()));
        assert_eq!(records, Records::from(expected));
    }

    #[test]
    fn power_loss_leaves_the_last_commit_or_the_one_before() {
        const SECTOR: usize = 512;
        let directory = tempfile::tempdir().unwrap();
        let [path, copy] = ["store", "copy"].map(|name| directory.path().join(name));
        let store = FileStore::open(&path).unwrap();
        let (done, mut said) = unbounded_channel();
        let mut before = Vec::new();
        for number in 0..3_u64 {
            let changes = [
                change("last", &number.to_string()),
                change(&number.to_string(), &"x".repeat(9_000)),
            ];
            store.commit(changes.into(), number, done.clone());
            said.blocking_recv().unwrap();
            let after = fs::read(&path).unwrap();
            // The disk writes the sectors of a commit in any order. 1: all are written, 2: every second one.
            for part in [1, 2].into_iter().filter(|part| number > 0 || *part == 1) {
                let mut torn = after.clone();
                let sectors = torn.chunks_mut(SECTOR).zip(before.chunks(SECTOR));
                for (index, (new, old)) in sectors.enumerate() {
                    let is_written = (index + number as usize).is_multiple_of(part);
                    if new.len() == old.len() && !is_written {
                        new.copy_from_slice(old);
                    }
                }
                fs::write(&copy, torn).unwrap();
                let records = FileStore::open(&copy).unwrap().load().unwrap();
                let last = String::from_utf8(records["last"].clone()).unwrap();
                let last: u64 = last.parse().unwrap();
                assert!(last == number || last + 1 == number && part > 1);
                assert_eq!(records.len() as u64, last + 2);
            }
            before = after;
        }
    }

    #[test]
    fn other_database_format_is_not_reported_as_damage() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("store");
        drop(FileStore::open(&path).unwrap());
        let mut bytes = fs::read(&path).unwrap();
        for format in [2, 4] {
            (bytes[64], bytes[192]) = (format, format); // the two commit slots
            fs::write(&path, &bytes).unwrap();
            let error = FileStore::open(&path).unwrap_err();
            assert!(matches!(error, StoreError::OtherFormat(_)), "{error}");
        }
    }

    #[test]
    fn damaged_state_file_error_names_the_remedy() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("store");
        let (done, _said) = unbounded_channel();
        let store = FileStore::open(&path).unwrap();
        for number in 0..200 {
            let record = "x".repeat(1_000);
            store.commit(vec![change(&number.to_string(), &record)], number, done.clone());
        }
        drop(store);
        let whole = std::fs::read(&path).unwrap();
        for cut in [0, 1, 100, 5_000, whole.len() / 2, whole.len() - 1] {
            let mut bytes = whole.clone();
            bytes.truncate(cut);
            std::fs::write(&path, &bytes).unwrap();
            let read = FileStore::open(&path).and_then(|store| store.load());
            match read {
                Ok(_) => panic!("cut at {cut}, it is believed"),
                Err(error) => assert!(error.to_string().contains("--recover=cleanup"), "{error}"),
            }
        }
        for flipped in (0..whole.len()).step_by(whole.len() / 30 + 1) {
            let mut bytes = whole.clone();
            bytes[flipped] ^= 0x55;
            std::fs::write(&path, &bytes).unwrap();
            // Damage in unused parts of the file is not detected, but every record that can be read
            // is correct.
            if let Ok(records) = FileStore::open(&path).and_then(|store| store.load()) {
                assert!(records.values().all(|record| record.iter().all(|byte| *byte == b'x')));
            }
        }
    }
}
