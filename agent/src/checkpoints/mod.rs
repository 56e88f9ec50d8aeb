//! Records that an agent stores for the next one. Changes are written in transactions.
//!
//! Apache Mesos uses a tree of files (`src/slave/paths.hpp`), which are written one after the
//! other. After a crash in between, some were empty, and agents could not start. Here, related
//! records are written in one transaction, in a single file with checksums.

mod file;
mod records;
mod reserve;
mod slow;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::mpsc::UnboundedSender;

use self::file::FileStore;
use self::slow::SlowStore;

pub(crate) use self::records::{
    AgentRecord, ExecutorRecord, FORMAT, FORMAT_WITH_DEVICES, FORMAT_WITH_HOLDINGS,
    FORMAT_WITHOUT_DEVICES, FrameworkRecord, Key, Snapshot, StreamRecord, TaskRecord, Waiting,
    encode,
};

/// Name of the store in the work directory.
pub const FILE: &str = "checkpoints";

/// A change: a key with its new record. `None`: the record is deleted.
pub(crate) type Change = (String, Option<Vec<u8>>);

/// All records of a store, by key.
pub(crate) type Records = BTreeMap<String, Vec<u8>>;

/// A store of records for the next agent. Clones refer to the same store. Only one agent can use it
/// at a time.
#[derive(Debug, Clone)]
pub struct Store {
    inner: Inner,
    /// True if a damaged store was replaced.
    anew: bool,
}

#[derive(Debug, Clone)]
enum Inner {
    File(Arc<FileStore>),
    Memory(Arc<Mutex<Records>>),
    Slow(Arc<SlowStore>),
}

/// Reason why a store cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// Another agent uses the store.
    #[error(
        "could not open {}: another agent uses this work directory; stop that one, or give this one \
         another --work-dir",
        .0.display()
    )]
    InUse(PathBuf),
    /// The file is damaged, or is not a store.
    #[error(
        "could not read the checkpoints in {}, which are damaged: start once with --recover=cleanup \
         to end what runs and begin anew, or with --strict=false to begin anew and keep the file \
         under another name",
        .0.display()
    )]
    Damaged(PathBuf, #[source] Box<dyn std::error::Error + Send + Sync>),
    /// The file has the format of another version of redb.
    #[error(
        "could not read the checkpoints in {}: this release does not support their database format. Start the \
         release that has written them, or delete the file after all tasks have ended",
        .0.display()
    )]
    OtherFormat(PathBuf),
    /// The file cannot be read or written.
    #[error("could not use the checkpoints in {}", .0.display())]
    Io(PathBuf, #[source] io::Error),
}

impl Store {
    /// Opens or creates the store in a work directory. Blocks on disk I/O.
    ///
    /// # Errors
    /// Another agent uses the store, it is damaged, or it cannot be written.
    pub fn open(work_dir: &Path) -> Result<Store, StoreError> {
        let store = FileStore::open(&work_dir.join(FILE))?;
        Ok(Store { inner: Inner::File(Arc::new(store)), anew: false })
    }

    /// Opens or creates the store in a work directory. A damaged store is renamed and replaced.
    ///
    /// # Errors
    /// Another agent uses the store, or it cannot be written.
    pub fn open_or_begin(work_dir: &Path) -> Result<Store, StoreError> {
        match Store::open(work_dir) {
            Err(StoreError::Damaged(path, error)) => {
                let aside = path.with_extension("damaged");
                tracing::error!(
                    path = %path.display(), aside = %aside.display(), %error,
                    "renamed damaged checkpoints"
                );
                std::fs::rename(&path, aside).map_err(|error| StoreError::Io(path, error))?;
                let store = Store::open(work_dir)?;
                Ok(Store { anew: true, ..store })
            }
            opened => opened,
        }
    }

    /// Returns whether the file was deleted since it was opened.
    pub(crate) fn is_deleted(&self) -> bool {
        match &self.inner {
            Inner::File(store) => store.is_deleted(),
            Inner::Memory(_) | Inner::Slow(_) => false,
        }
    }

    /// Returns whether a damaged store was replaced.
    pub(crate) fn was_begun_anew(&self) -> bool {
        self.anew
    }

    /// Creates a store in memory, for simulations and for agents without checkpoints.
    #[must_use]
    pub fn memory() -> Store {
        Store { inner: Inner::Memory(Arc::default()), anew: false }
    }

    /// Creates a store in memory for simulations, whose changes are on disk after this time. A crash before that loses
    /// them. Can only be used within a `LocalSet`.
    #[must_use]
    pub fn slow(delay: Duration) -> Store {
        Store { inner: Inner::Slow(Arc::new(SlowStore::new(delay))), anew: false }
    }

    /// Returns a copy in memory, like that on a copied disk.
    ///
    /// # Errors
    /// The store cannot be read.
    pub fn copied(&self) -> Result<Store, StoreError> {
        let records = Arc::new(Mutex::new(self.load()?));
        Ok(Store { inner: Inner::Memory(records), anew: false })
    }

    /// Reads all records. Blocks on disk I/O.
    pub(crate) fn load(&self) -> Result<Records, StoreError> {
        match &self.inner {
            Inner::File(store) => store.load(),
            Inner::Memory(records) => Ok(lock(records).clone()),
            Inner::Slow(store) => Ok(store.load()),
        }
    }

    /// Deletes all records except for reservations and volumes, and waits until that is on disk.
    pub(crate) fn clear(&self) -> Result<(), StoreError> {
        let records = self.load()?;
        let kept = Snapshot::of(&records).agent.and_then(AgentRecord::for_new_id);
        let mut changes: Vec<Change> = records.into_keys().map(|key| (key, None)).collect();
        changes.extend(kept.map(|agent| (Key::Agent.stored(), Some(encode(&agent)))));
        let (done, mut said) = tokio::sync::mpsc::unbounded_channel();
        if !self.commit(changes, 0, &done) {
            // The writer repeats a failed write until it succeeds.
            while said.try_recv().is_err() {
                std::thread::sleep(std::time::Duration::from_millis(1));
            }
        }
        Ok(())
    }

    /// Applies changes in one transaction, after all earlier ones. Reports `number` when they are
    /// on disk. Returns true if they already are; then there is no report.
    pub(crate) fn commit(
        &self,
        changes: Vec<Change>,
        number: u64,
        done: &UnboundedSender<u64>,
    ) -> bool {
        match &self.inner {
            Inner::File(store) => {
                store.commit(changes, number, done.clone());
                false
            }
            Inner::Memory(records) => {
                apply(&mut lock(records), changes);
                true
            }
            Inner::Slow(store) => {
                store.commit(changes, number, done.clone());
                false
            }
        }
    }
}

fn apply(records: &mut Records, changes: Vec<Change>) {
    for (key, record) in changes {
        match record {
            Some(record) => drop(records.insert(key, record)),
            None => drop(records.remove(&key)),
        }
    }
}

fn lock<T>(value: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    value.lock().unwrap_or_else(PoisonError::into_inner)
}
