//! Storage in a replicated log: for many machines, without an external service.
//!
//! A commit is one log entry, or several if it is large; it takes effect with the last one. It
//! contains the versions it expects. Every reader compares them when it applies the entry, so all
//! reach the same result: of two conflicting commits, the second one in the log finds another
//! version and fails. Correctness therefore does not depend on having a single writer. A single
//! writer ([`Writing`]) avoids failing commits in the log, and can apply its own entries without
//! reading them back.
//!
//! Every user holds all variables in memory. For a large value that changes little, only the
//! difference is logged. When the log has grown by the size of all variables, a checkpoint writes
//! all of them to the log again, while commits continue, and truncates the log before it. A log
//! therefore has at most about three times the size of its variables, which is also what must be
//! read to open it. Mesos stores snapshots and diffs of each variable instead, and writes a new
//! snapshot of a variable after a number of diffs ("Replicated Log" and `LogStorage` in its
//! documentation).

mod background;
mod catch_up;
mod checkpoint;
mod commit;
mod delta;
mod gathering;
mod record;
mod session;
mod stopped;
mod view;

use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt as _};
use futures_util::stream::iter;
use libproc::Node;
use parking_lot::Mutex;
use replog::Log;

use crate::{Change, Entry, Scan, Storage, StorageError};
use background::BackgroundTasks;
use session::Inner;

pub use stopped::variables_of_stopped_log;

/// Maximum size of a commit in bytes. While it is written, several copies are in memory.
pub const COMMIT_MAX: usize = 512 << 20;

/// Returns true if a log entry was written by a [`LogStorage`]. Other programs must not append to
/// such a log or truncate it.
#[must_use]
pub fn is_of_variables(entry: &bytes::Bytes) -> bool {
    record::Piece::decode(entry).is_ok()
}

/// What happens to a writer when another one starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Writing {
    /// Its commits fail with [`StorageError::Superseded`] until it is [started](LogStorage::start)
    /// again. For a leader that must notice when it is replaced.
    #[default]
    Exclusive,
    /// It becomes the writer again with its next commit. For clients that share variables as
    /// equals. Each change of the writer costs two round trips, so this is slow if many clients
    /// write often.
    InTurns,
}

/// Options of a [`LogStorage`].
#[derive(Debug, Clone)]
pub struct LogStorageOptions {
    /// What happens to a writer when another one starts.
    pub writing: Writing,
    /// Write only while the local replica leads the log: see [`replog::Writer::start_here`].
    pub here: bool,
    /// Maximum size of a log entry in bytes. Larger commits are split. If the log reports a lower
    /// limit, that one is used.
    pub piece_bytes: usize,
    /// Minimum growth of the log in bytes before a checkpoint is written. If the variables are
    /// larger than this, their size is used instead.
    pub checkpoint_bytes: u64,
    /// How long to retry when the log does not respond.
    pub patience: Duration,
}

impl Default for LogStorageOptions {
    fn default() -> Self {
        LogStorageOptions {
            writing: Writing::default(),
            here: false,
            piece_bytes: 256 << 10,
            checkpoint_bytes: 8 << 20,
            patience: Duration::from_secs(20),
        }
    }
}

/// Keeps variables in a replicated log. Clones share their memory and act as one writer.
///
/// Writes are done by a process of the node, reads by the calling task.
#[derive(Clone)]
pub struct LogStorage {
    shared: Arc<Shared>,
}

impl std::fmt::Debug for LogStorage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("LogStorage")
    }
}

/// The variables of a [`LogStorage`] in memory. See [`LogStorage::with_cached`].
#[derive(Clone, Copy)]
#[non_exhaustive]
pub struct Cached<'a>(&'a view::View);

impl<'a> Cached<'a> {
    /// Returns the variable with this name.
    #[must_use]
    pub fn get(self, name: &str) -> Option<&'a Entry> {
        self.0.get(name)
    }

    /// Returns the size of all variables in bytes.
    #[must_use]
    pub fn weight(self) -> u64 {
        self.0.weight()
    }
}

/// State shared by all clones.
struct Shared {
    log: Log,
    background: BackgroundTasks,
    options: LogStorageOptions,
    inner: Mutex<Inner>,
    /// Maximum size of a log entry in bytes: the configured one, or the limit of the log if that is
    /// lower.
    piece_bytes: AtomicUsize,
    /// Held while entries are read from the log.
    reading: tokio::sync::Mutex<()>,
    /// Held while becoming the writer.
    starting: tokio::sync::Mutex<()>,
}

impl LogStorage {
    /// Creates a storage in `log`, which must not contain anything else. `node` runs its background
    /// work. Neither reads nor writes yet: the first commit makes this storage the writer, unless
    /// [`start`](LogStorage::start) was called before.
    #[must_use]
    pub fn new(node: &Node, log: Log, options: LogStorageOptions) -> LogStorage {
        LogStorage {
            shared: Arc::new(Shared {
                log,
                background: BackgroundTasks::new(node),
                piece_bytes: AtomicUsize::new(options.piece_bytes),
                options,
                inner: Mutex::new(Inner::new()),
                reading: tokio::sync::Mutex::new(()),
                starting: tokio::sync::Mutex::new(()),
            }),
        }
    }

    /// Becomes the writer, replacing any other one, and reads all variables. After that, no pending
    /// change of a previous writer can take effect.
    ///
    /// # Errors
    /// [`StorageError::Failed`] when the log cannot be written.
    pub async fn start(&self) -> Result<(), StorageError> {
        let shared = self.shared.clone();
        let background = shared.background.clone();
        background.finish(async move { shared.start().await.map(drop) }).await
    }

    /// Stops being the writer. Further commits fail with [`StorageError::Superseded`] until it is
    /// [started](LogStorage::start) again. For a leader that learns by other means that it was
    /// replaced.
    pub fn stop(&self) {
        let mut inner = self.shared.inner.lock();
        if let Some(id) = inner.session().map(|session| session.id) {
            inner.end(id);
        }
    }

    /// Reads the entries that others have written, so that a later operation has less to read.
    ///
    /// # Errors
    /// When the log does not respond within [`patience`](LogStorageOptions::patience), or contains
    /// an entry that no [`LogStorage`] wrote.
    pub async fn follow(&self) -> Result<(), StorageError> {
        self.shared.catch_up().await
    }

    /// Returns true if this storage is the writer. Another writer may have replaced it unnoticed.
    #[must_use]
    pub fn is_writing(&self) -> bool {
        self.shared.inner.lock().session().is_some()
    }

    /// Returns how many bytes the log has grown since the last checkpoint.
    #[must_use]
    pub fn growth(&self) -> u64 {
        self.shared.inner.lock().view.growth()
    }

    /// Returns a variable as of the last entry read, which may be outdated. Does not access the log.
    #[must_use]
    pub fn cached(&self, name: &str) -> Option<Entry> {
        self.shared.inner.lock().view.get(name).cloned()
    }

    /// Passes the variables that [`Storage::names_after`] would list to `read`, as of the last entry read. Does not
    /// access the log.
    pub fn cached_after<T>(
        &self,
        prefix: &str,
        after: &str,
        most: usize,
        read: impl FnMut(&Entry) -> T,
    ) -> Vec<T> {
        let entries = self.shared.inner.lock().view.entries().clone();
        let range = (crate::storage::first_name(prefix, after), Bound::Unbounded);
        let from = entries.range::<_, str>(range).map(|(_, entry)| entry);
        from.take_while(|entry| entry.name.starts_with(prefix)).take(most).map(read).collect()
    }

    /// Calls `read` with all variables as of the last entry read. It must not use this storage, which is locked
    /// meanwhile.
    pub fn with_cached<T>(&self, read: impl FnOnce(Cached<'_>) -> T) -> T {
        read(Cached(&self.shared.inner.lock().view))
    }

    /// Like [`Storage::commit`] with the changes of all these commits: applies all of them, or none.
    pub fn commit_group(
        &self,
        group: Arc<[Arc<[Change]>]>,
    ) -> BoxFuture<'static, Result<bool, StorageError>> {
        let shared = self.shared.clone();
        let background = shared.background.clone();
        async move { background.finish(async move { shared.commit(group).await }).await }.boxed()
    }

    /// Returns the size of the variables in bytes, as of the last entry read.
    #[must_use]
    pub fn weight(&self) -> u64 {
        self.shared.inner.lock().view.weight()
    }
}

impl Storage for LogStorage {
    fn get(&self, name: &str) -> BoxFuture<'static, Result<Option<Entry>, StorageError>> {
        let (shared, name) = (self.shared.clone(), name.to_owned());
        async move {
            shared.catch_up().await?;
            Ok(shared.inner.lock().view.get(&name).cloned())
        }
        .boxed()
    }

    fn names(&self) -> BoxFuture<'static, Result<Vec<String>, StorageError>> {
        let shared = self.shared.clone();
        async move {
            shared.catch_up().await?;
            Ok(shared.inner.lock().view.names())
        }
        .boxed()
    }

    fn names_after(
        &self,
        prefix: &str,
        after: &str,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<String>, StorageError>> {
        let (this, prefix, after) = (self.clone(), prefix.to_owned(), after.to_owned());
        async move {
            this.follow().await?;
            Ok(this.cached_after(&prefix, &after, most, |entry| entry.name.clone()))
        }
        .boxed()
    }

    fn scan<'a>(&'a self, except: &'a [&'a str]) -> BoxFuture<'a, Result<Scan, StorageError>> {
        async move {
            self.shared.catch_up().await?;
            let mut entries = self.shared.inner.lock().view.entries().clone();
            for prefix in except {
                let names = entries.range((*prefix).to_owned()..).map(|(name, _)| name);
                let names: Vec<_> =
                    names.take_while(|it| it.starts_with(prefix)).cloned().collect();
                names.iter().for_each(|name| drop(entries.remove(name)));
            }
            let count = entries.len() as u64;
            Ok(Scan::new(count, iter(entries.into_iter().map(|(_, entry)| Ok(entry)))))
        }
        .boxed()
    }

    fn entries_of(&self, prefix: &str) -> BoxFuture<'_, Result<Vec<Entry>, StorageError>> {
        let prefix = prefix.to_owned();
        async move {
            self.shared.catch_up().await?;
            let entries = self.shared.inner.lock().view.entries().clone();
            let from = entries.range(prefix.clone()..);
            let found = from.take_while(|(name, _)| name.starts_with(&prefix));
            Ok(found.map(|(_, entry)| entry.clone()).collect())
        }
        .boxed()
    }

    fn entries(&self) -> BoxFuture<'_, Result<Vec<Entry>, StorageError>> {
        async move {
            self.shared.catch_up().await?;
            let entries = self.shared.inner.lock().view.entries().clone();
            Ok(entries.values().cloned().collect())
        }
        .boxed()
    }

    fn commit(&self, changes: Vec<Change>) -> BoxFuture<'static, Result<bool, StorageError>> {
        self.commit_group(Arc::new([Arc::<[Change]>::from(changes)]))
    }
}
