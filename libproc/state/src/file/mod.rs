//! Storage in a local file: a transactional database with checksums.
//!
//! Only one process can have the file open. A commit returns once it is on disk. If the disk
//! rejects writes, for example because it is full, commits wait until it accepts them again, and
//! [`Storage::trouble`] returns the error. [`Storage::check_room`] avoids that wait. Once the
//! file has been deleted or replaced, commits fail, and reads still work.

mod opening;
mod room;

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt as _};
use parking_lot::{MappedRwLockReadGuard, Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};
use redb::{
    Durability, ReadableDatabase as _, ReadableTable as _, TableDefinition, TableHandle as _,
};

use crate::{Change, Entry, Page, Storage, StorageError};

/// Maps names to encoded entries.
type Entries = TableDefinition<'static, &'static str, &'static [u8]>;
/// The name of the table shows the format of the file. Releases up to 0.1.6 recognize the words "file format version",
/// and report a later format instead of damage.
const FORMAT_1: Entries = TableDefinition::new("entries");
const FORMAT_2: Entries = TableDefinition::new("entries, file format version 2");

/// Maximum size of a value in bytes. A fetched value is held in memory.
const VALUE_MAX: usize = 1 << 30;
/// Pause before a failed write to disk is retried.
const AGAIN: Duration = Duration::from_secs(1);

/// Keeps variables in a local file. Clones share the open file.
#[derive(Clone)]
pub struct FileStorage {
    shared: Arc<Shared>,
    /// True if commits fail on a full disk, and do not wait.
    refuses_when_full: bool,
}

/// An open file.
struct Database {
    file: redb::Database,
    entries: Entries,
    /// The same file, for its metadata.
    handle: File,
}

impl Database {
    fn raise_format(&mut self) -> Result<(), redb::Error> {
        if self.entries.name() != FORMAT_2.name() {
            let write = self.begin_write()?;
            write.rename_table(self.entries, FORMAT_2)?;
            write.commit()?;
            self.entries = FORMAT_2;
        }
        Ok(())
    }

    fn begin_write(&self) -> Result<redb::WriteTransaction, redb::Error> {
        let mut write = self.file.begin_write()?;
        write.set_durability(Durability::Immediate)?;
        // A two-phase commit distinguishes later damage from a write cut off by a crash, so committed
        // data is never silently rolled back.
        write.set_two_phase_commit(true);
        Ok(write)
    }
}

struct Shared {
    path: PathBuf,
    /// `None` after a disk error: redb rejects all further use of a database after an I/O error, so
    /// the next operation reopens it.
    database: RwLock<Option<Database>>,
    /// The reason for which commits wait or fail.
    trouble: Mutex<Option<StorageError>>,
    /// True if the last request was rejected because it did not fit on the disk.
    lacks_room: AtomicBool,
}

impl Shared {
    /// Returns the error for commits to a deleted file, and logs it once.
    fn note_deleted(&self) -> StorageError {
        let why = "the open file was deleted or replaced. A backup of the running process still has its data";
        let error =
            StorageError::failed(format!("write {}", self.path.display()), io::Error::other(why));
        if self.trouble.lock().replace(error.clone()).is_none() {
            tracing::error!("{error}: {why}");
        }
        error
    }

    /// Logs when requests begin to be rejected with `error`, and when that ends.
    fn note_room(&self, error: Option<&StorageError>) {
        if self.lacks_room.swap(error.is_some(), Relaxed) != error.is_some() {
            room::log(&self.path, error);
        }
    }
}

impl std::fmt::Debug for FileStorage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("FileStorage").field(&self.shared.path).finish()
    }
}

impl FileStorage {
    /// Opens the file, or creates it with access for its owner only. Verifies the whole file.
    ///
    /// Blocks the thread during disk access.
    ///
    /// # Errors
    /// [`StorageError::DamagedFile`] if the file is damaged or empty; another error if another
    /// process has it open or if it cannot be opened.
    pub fn open(path: impl AsRef<Path>) -> Result<FileStorage, StorageError> {
        let path = path.as_ref();
        let database = opening::open(path).map_err(|error| error_of(path, "open", error))?;
        let shared = Shared {
            path: path.to_owned(),
            database: RwLock::new(Some(database)),
            trouble: Mutex::default(),
            lacks_room: AtomicBool::default(),
        };
        Ok(FileStorage { shared: Arc::new(shared), refuses_when_full: false })
    }

    /// Makes commits fail with [`StorageError::Full`] if they would leave less than 1 MiB on the disk. By default, they
    /// wait until the disk has room.
    #[must_use]
    pub fn refusing_when_full(self) -> FileStorage {
        FileStorage { refuses_when_full: true, ..self }
    }

    /// Returns false if a new commit must be refused.
    fn admits(&self, changes: &[Change]) -> bool {
        if !self.refuses_when_full {
            return true;
        }
        let fits = room::fits(&self.shared.path, changes);
        self.shared.note_room((!fits).then_some(&StorageError::Full));
        fits
    }

    /// Runs `work` on the open database. Closes the database after a disk error.
    fn with<T>(
        &self,
        work: impl FnOnce(&Database) -> Result<T, redb::Error>,
    ) -> Result<T, redb::Error> {
        let done = self.opened().and_then(|database| work(&database));
        if done.as_ref().is_err_and(opening::is_of_the_disk) {
            *self.shared.database.write() = None;
        }
        done
    }

    fn opened(&self) -> Result<MappedRwLockReadGuard<'_, Database>, redb::Error> {
        let open = self.shared.database.read();
        if let Ok(database) = RwLockReadGuard::try_map(open, Option::as_ref) {
            return Ok(database);
        }
        let mut closed = self.shared.database.write();
        if closed.is_none() {
            *closed = Some(opening::open(&self.shared.path)?);
        }
        let open = RwLockWriteGuard::downgrade(closed);
        let opened = RwLockReadGuard::try_map(open, Option::as_ref);
        Ok(opened.unwrap_or_else(|_| unreachable!("it was opened above")))
    }

    fn entries_after(
        &self,
        prefix: &str,
        after: &str,
        most: usize,
    ) -> impl Future<Output = Result<Vec<Entry>, StorageError>> + use<> {
        let (this, prefix, after) = (self.clone(), prefix.to_owned(), after.to_owned());
        run_blocking(move || {
            let read = this.with(|database| entries(database, &prefix, &after, most));
            read.map_err(|error| this.error("read", error))?.map_err(StorageError::Damaged)
        })
    }

    fn error(&self, doing: &str, error: redb::Error) -> StorageError {
        error_of(&self.shared.path, doing, error)
    }
}

fn error_of(path: &Path, doing: &str, error: redb::Error) -> StorageError {
    match error {
        redb::Error::DatabaseAlreadyOpen => StorageError::failed(
            format!("{doing} {}: it is in use by another process", path.display()),
            error,
        ),
        error if opening::is_other_format(&error) => StorageError::failed(
            format!(
                "{doing} {}: this release does not support its database format. Start the release that has written it",
                path.display()
            ),
            error,
        ),
        error if opening::is_damage(&error) => {
            StorageError::DamagedFile { file: path.to_owned(), source: Arc::new(error) }
        }
        error => StorageError::failed(format!("{doing} {}", path.display()), error),
    }
}

fn read(database: &Database, name: &str) -> Result<Option<Vec<u8>>, redb::Error> {
    let table = database.file.begin_read()?.open_table(database.entries)?;
    let record = table.get(name)?;
    Ok(record.map(|record| record.value().to_owned()))
}

fn names(database: &Database) -> Result<Vec<String>, redb::Error> {
    let table = database.file.begin_read()?.open_table(database.entries)?;
    let names = table.iter()?.map(|entry| Ok(entry?.0.value().to_owned()));
    names.collect()
}

fn names_after(
    database: &Database,
    prefix: &str,
    after: &str,
    most: usize,
) -> Result<Vec<String>, redb::Error> {
    let table = database.file.begin_read()?.open_table(database.entries)?;
    let range = (crate::storage::first_name(prefix, after), std::ops::Bound::Unbounded);
    let mut names = Vec::new();
    for found in table.range::<&str>(range)?.take(most) {
        let (name, _) = found?;
        if !name.value().starts_with(prefix) {
            break;
        }
        names.push(name.value().to_owned());
    }
    Ok(names)
}

/// Returns the entries that [`names_after`] lists, as of one moment, or the name of one that cannot be decoded.
fn entries(
    database: &Database,
    prefix: &str,
    after: &str,
    most: usize,
) -> Result<Result<Vec<Entry>, String>, redb::Error> {
    let table = database.file.begin_read()?.open_table(database.entries)?;
    let mut entries = Vec::new();
    let range = (crate::storage::first_name(prefix, after), std::ops::Bound::Unbounded);
    for found in table.range::<&str>(range)?.take(most) {
        let (name, record) = found?;
        if !name.value().starts_with(prefix) {
            break;
        }
        match Entry::from_record(name.value(), record.value()) {
            Some(entry) => entries.push(entry),
            None => return Ok(Err(name.value().to_owned())),
        }
    }
    Ok(Ok(entries))
}

/// Outcome of a write transaction.
enum Attempt {
    Made,
    /// A variable is not at its expected version.
    Refused,
    /// The disk has no room.
    Full,
    /// The file has no name any more, so its content ends with this process.
    Deleted,
    /// The stored entry with this name cannot be decoded.
    Damaged(String),
}

/// Applies the changes if all expected versions match. With `again`, first checks whether the
/// previous attempt, which ended with an error, was committed after all.
fn write(
    storage: &FileStorage,
    database: &Database,
    changes: &[Change],
    again: bool,
) -> Result<Attempt, redb::Error> {
    let write = database.begin_write()?;
    if database.handle.metadata()?.nlink() == 0 {
        return Ok(Attempt::Deleted);
    }
    {
        let mut table = write.open_table(database.entries)?;
        if again && are_applied(&table, changes)? {
            return Ok(Attempt::Made);
        }
        for change in changes {
            let name = change.name();
            let record = table.get(name)?.map(|record| record.value().to_owned());
            let entry = record.map(|record| Entry::from_record(name, &record).ok_or(()));
            let Ok(entry) = entry.transpose() else {
                return Ok(Attempt::Damaged(name.to_owned()));
            };
            if entry.map(|entry| entry.version) != change.expected() {
                return Ok(Attempt::Refused);
            }
        }
        if !again && !storage.admits(changes) {
            return Ok(Attempt::Full);
        }
        for change in changes {
            match change {
                Change::Set { entry, .. } => {
                    table.insert(entry.name.as_str(), entry.to_record().as_slice())?;
                }
                Change::Expunge { name, .. } => drop(table.remove(name.as_str())?),
                Change::Check { .. } => {}
            }
        }
    }
    write.commit()?;
    Ok(Attempt::Made)
}

/// Returns true if the file already contains the result of these changes. Versions are unique, so a
/// matching version proves that this commit wrote it.
fn are_applied(
    table: &redb::Table<'_, &'static str, &'static [u8]>,
    changes: &[Change],
) -> Result<bool, redb::Error> {
    for change in changes {
        let record = table.get(change.name())?;
        let made = match (change, &record) {
            (Change::Set { entry, .. }, Some(record)) => entry.to_record() == record.value(),
            (Change::Set { .. }, None) | (Change::Expunge { .. }, Some(_)) => false,
            (Change::Expunge { .. }, None) | (Change::Check { .. }, _) => true,
        };
        if !made {
            return Ok(false);
        }
    }
    Ok(changes.iter().any(|change| !matches!(change, Change::Check { .. })))
}

/// Runs blocking work on a thread for blocking tasks.
async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, StorageError> + Send + 'static,
) -> Result<T, StorageError> {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|error| Err(StorageError::failed("use the file", error)))
}

impl Storage for FileStorage {
    fn get(&self, name: &str) -> BoxFuture<'static, Result<Option<Entry>, StorageError>> {
        let (this, name) = (self.clone(), name.to_owned());
        let work = move || {
            let record = this.with(|database| read(database, &name));
            let record = record.map_err(|error| this.error("read", error))?;
            let entry = record.map(|record| Entry::from_record(&name, &record).ok_or(()));
            entry.transpose().map_err(|()| StorageError::Damaged(name))
        };
        run_blocking(work).boxed()
    }

    fn names(&self) -> BoxFuture<'static, Result<Vec<String>, StorageError>> {
        let this = self.clone();
        let work = move || this.with(names).map_err(|error| this.error("read", error));
        run_blocking(work).boxed()
    }

    fn names_after(
        &self,
        prefix: &str,
        after: &str,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<String>, StorageError>> {
        let (this, prefix, after) = (self.clone(), prefix.to_owned(), after.to_owned());
        let work = move || {
            let names = this.with(|database| names_after(database, &prefix, &after, most));
            names.map_err(|error| this.error("read", error))
        };
        run_blocking(work).boxed()
    }

    fn entries(&self) -> BoxFuture<'_, Result<Vec<Entry>, StorageError>> {
        self.entries_of("")
    }

    fn entries_of(&self, prefix: &str) -> BoxFuture<'_, Result<Vec<Entry>, StorageError>> {
        self.entries_after(prefix, "", usize::MAX).boxed()
    }

    fn page<'a>(
        &'a self,
        prefix: &'a str,
        after: &'a str,
        most: usize,
    ) -> BoxFuture<'a, Result<Page, StorageError>> {
        self.entries_after(prefix, after, most).map(move |read| Ok(Page::new(read?, most))).boxed()
    }

    fn commit(&self, changes: Vec<Change>) -> BoxFuture<'static, Result<bool, StorageError>> {
        let this = self.clone();
        async move {
            let values = changes.iter().filter_map(|change| match change {
                Change::Set { entry, .. } => Some(entry.value.len()),
                Change::Expunge { .. } | Change::Check { .. } => None,
            });
            if let Some(bytes) = values.max().filter(|bytes| *bytes > VALUE_MAX) {
                let limit = VALUE_MAX;
                return Err(StorageError::TooLarge { bytes, limit });
            }
            let (changes, mut again) = (Arc::new(changes), false);
            loop {
                let (storage, wanted) = (this.clone(), Arc::clone(&changes));
                let work = move || Ok(storage.with(|database| write(&storage, database, &wanted, again)));
                let path = this.shared.path.display();
                match run_blocking(work).await? {
                    Ok(attempt) => {
                        if again {
                            *this.shared.trouble.lock() = None;
                            tracing::info!(%path, "the disk accepts writes again");
                        }
                        return match attempt {
                            Attempt::Made => Ok(true),
                            Attempt::Refused => Ok(false),
                            Attempt::Full => Err(StorageError::Full),
                            Attempt::Deleted => Err(this.shared.note_deleted()),
                            Attempt::Damaged(name) => Err(StorageError::Damaged(name)),
                        };
                    }
                    Err(error) if opening::is_of_the_disk(&error) => {
                        if !again {
                            tracing::error!(%path, %error, "cannot write to disk: free some space if it is full, retrying");
                            let trouble = room::trouble(&this.shared.path, error);
                            *this.shared.trouble.lock() = Some(trouble);
                        }
                        again = true;
                    }
                    Err(error) => {
                        *this.shared.trouble.lock() = None;
                        return Err(this.error("write", error));
                    }
                }
                tokio::time::sleep(AGAIN).await;
            }
        }
        .boxed()
    }

    fn raise_format(&self) -> BoxFuture<'static, Result<(), StorageError>> {
        let this = self.clone();
        let work = move || {
            // After an error the file stays closed, so the next operation reads its format again.
            let mut open = this.shared.database.write();
            let database = open.take().map_or_else(|| opening::open(&this.shared.path), Ok);
            let mut database = database.map_err(|error| this.error("open", error))?;
            database.raise_format().map_err(|error| this.error("write", error))?;
            *open = Some(database);
            Ok(())
        };
        run_blocking(work).boxed()
    }

    fn check_room(&self, bytes: usize) -> BoxFuture<'static, Result<(), StorageError>> {
        let shared = Arc::clone(&self.shared);
        async move {
            let path = shared.path.clone();
            let checked = run_blocking(move || room::check(&path, bytes)).await;
            shared.note_room(checked.as_ref().err());
            checked
        }
        .boxed()
    }

    fn trouble(&self) -> Option<StorageError> {
        self.shared.trouble.lock().clone()
    }
}
