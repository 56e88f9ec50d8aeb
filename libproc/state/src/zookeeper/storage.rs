//! Storage in ZooKeeper: one znode per variable, below a common parent.
//!
//! A commit succeeds only if each znode still has the version at which its entry was read. A znode
//! that is deleted and created again starts at version zero, so every removal also changes the
//! parent, and every commit checks the version of the parent.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt as _};
use futures_util::stream::{StreamExt as _, TryStreamExt as _};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::{Ensemble, Keeper, KeeperError, Mode, Op};
use crate::{Change, Entry, Storage, StorageError};

/// Characters that are not escaped in the name of a znode.
const PLAIN: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'@');
/// Maximum size of a request in bytes. Servers accept 1 MiB including the protocol overhead.
const REQUEST_MAX: usize = 1_000_000;
/// Size in bytes of an operation in a request, without its path and data.
const OP_BYTES: usize = 64;
/// Maximum number of attempts when other clients change the same variables.
const TRIES: u32 = 1_000;
/// Maximum number of znodes that are read in parallel for a commit.
const READS_AT_ONCE: usize = 64;
/// How long to wait for a lost connection.
const PATIENCE: Duration = Duration::from_secs(10);
/// How long to try to determine the outcome of a commit whose response was lost.
const SEARCH: Duration = Duration::from_secs(10 * 60);
/// Pause between attempts.
const PAUSE: Duration = Duration::from_millis(100);

/// Error: all attempts conflicted with changes of other clients.
#[derive(Debug, thiserror::Error)]
#[error("other clients changed the same variables during each of {TRIES} attempts")]
struct Contended;

/// Keeps variables in ZooKeeper. Cheap to clone.
#[derive(Clone)]
pub struct ZooKeeperStorage {
    ensemble: Arc<dyn Ensemble>,
    session: Arc<Mutex<Option<Arc<dyn Keeper>>>>,
    path: Arc<str>,
}

impl std::fmt::Debug for ZooKeeperStorage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("ZooKeeperStorage").field(&self.path).finish()
    }
}

impl ZooKeeperStorage {
    /// Creates a storage below `path`, which is created if missing. Sessions are started when
    /// needed.
    pub fn new(ensemble: impl Ensemble, path: &str) -> ZooKeeperStorage {
        ZooKeeperStorage {
            ensemble: Arc::new(ensemble),
            session: Arc::default(),
            path: path.into(),
        }
    }

    fn node(&self, name: &str) -> String {
        format!("{}/{}", self.path, utf8_percent_encode(name, PLAIN))
    }

    async fn session(&self) -> Result<Arc<dyn Keeper>, KeeperError> {
        let mut session = self.session.lock().await;
        if let Some(session) = &*session {
            return Ok(session.clone());
        }
        let fresh = self.ensemble.connect().await?;
        fresh.create(&self.path, Vec::new(), Mode::Persistent).await?;
        *session = Some(fresh.clone());
        Ok(fresh)
    }

    /// Returns true if the operation may succeed when retried. Drops a session that has expired, so
    /// that the next operation starts another one.
    async fn recover_for_retry(&self, error: &KeeperError) -> bool {
        match error {
            KeeperError::Lost => true,
            KeeperError::Expired => {
                *self.session.lock().await = None;
                true
            }
            KeeperError::NoNode(_)
            | KeeperError::Denied
            | KeeperError::TooOld
            | KeeperError::Other(_) => false,
        }
    }

    async fn read(&self, name: &str) -> Result<Option<(Entry, i32)>, ReadError> {
        let session = self.session().await?;
        self.read_in(&session, name).await
    }

    async fn read_in(
        &self,
        session: &Arc<dyn Keeper>,
        name: &str,
    ) -> Result<Option<(Entry, i32)>, ReadError> {
        let Some(node) = session.get(&self.node(name)).await? else {
            return Ok(None);
        };
        let entry = Entry::from_record(name, &node.data);
        let entry = entry.ok_or_else(|| ReadError::Damaged(name.to_owned()))?;
        Ok(Some((entry, node.version)))
    }

    async fn all_names(&self) -> Result<Vec<String>, ReadError> {
        let session = self.session().await?;
        let listed = session.list(&self.path).await?;
        let decode = |child: String| percent_decode_str(&child).decode_utf8().map(String::from);
        // Other programs may have created znodes whose names are not valid here.
        let names = listed.children.into_iter().map(decode);
        let mut names: Vec<String> = names.filter_map(Result::ok).collect();
        names.sort_unstable();
        Ok(names)
    }

    /// Makes one attempt. Returns `None` if it conflicted with another client and must be retried.
    ///
    /// `was_sent`: an earlier attempt got no response, so it may have been executed.
    async fn commit_once(
        &self,
        changes: &[Change],
        was_sent: bool,
    ) -> Result<Option<bool>, CommitError> {
        let session = self.session().await?;
        // Read before the entries: if one is removed after it was read, this version has changed.
        let above = session.get(&self.path).await?;
        let missing = || KeeperError::NoNode(self.path.to_string());
        let above = above.ok_or_else(missing)?.version;
        let path = self.path.to_string();
        let mut ops = vec![match changes.iter().any(is_removal) {
            true => Op::Set { path, data: Vec::new(), version: above },
            false => Op::Check { path, version: above },
        }];
        let reads = changes.iter();
        let reads: Vec<_> = reads.map(|change| self.read_in(&session, change.name())).collect();
        let reads = futures_util::stream::iter(reads).buffered(READS_AT_ONCE);
        let reads: Vec<Option<(Entry, i32)>> = reads.try_collect().await?;
        for (change, read) in changes.iter().zip(reads) {
            let found = read.as_ref().map(|(entry, _)| entry.version);
            if found != change.expected() {
                return match was_sent {
                    false => Ok(Some(false)),
                    true if self.is_done(&session, changes).await? => Ok(Some(true)),
                    true => Err(CommitError::Unknown),
                };
            }
            self.push_ops(change, read.map(|(_, version)| version), &mut ops);
        }
        let bytes = ops.iter().map(size).sum();
        if bytes > REQUEST_MAX {
            let limit = REQUEST_MAX;
            return Err(CommitError::TooLarge { bytes, limit });
        }
        let done = session.multi(ops).await.map_err(CommitError::Sent)?;
        Ok(done.then_some(true))
    }

    /// Returns true if one of the changes is visible, which proves that all were applied.
    async fn is_done(
        &self,
        session: &Arc<dyn Keeper>,
        changes: &[Change],
    ) -> Result<bool, ReadError> {
        for change in changes {
            if let Change::Set { entry, .. } = change {
                let found = self.read_in(session, &entry.name).await?;
                return Ok(found.is_some_and(|(found, _)| found.version == entry.version));
            }
        }
        Ok(false)
    }

    /// Adds the operations for a change. `version`: version of the znode, or `None` if it does not
    /// exist.
    fn push_ops(&self, change: &Change, version: Option<i32>, ops: &mut Vec<Op>) {
        let path = self.node(change.name());
        match (change, version) {
            (Change::Set { entry, .. }, None) => {
                let data = entry.to_record();
                ops.push(Op::Create { path, data });
            }
            (Change::Set { entry, .. }, Some(version)) => {
                let data = entry.to_record();
                ops.push(Op::Set { path, data, version });
            }
            (Change::Check { .. }, Some(version)) => ops.push(Op::Check { path, version }),
            // Creating and deleting the znode succeeds only if it does not exist.
            (Change::Check { .. }, None) => {
                let (made, data) = (path.clone(), Vec::new());
                ops.push(Op::Create { path: made, data });
                ops.push(Op::Delete { path, version: 0 });
            }
            (Change::Expunge { .. }, version) => {
                let version = version.expect("an entry that is expected was read");
                ops.push(Op::Delete { path, version });
            }
        }
    }

    async fn commit_all(&self, changes: &[Change]) -> Result<bool, StorageError> {
        let since = Instant::now();
        let (mut was_sent, mut contended) = (false, 0);
        while contended < TRIES {
            let (error, sent) = match self.commit_once(changes, was_sent).await {
                Ok(Some(done)) => return Ok(done),
                Ok(None) => {
                    contended += 1;
                    continue;
                }
                Err(CommitError::TooLarge { bytes, limit }) => {
                    return Err(StorageError::TooLarge { bytes, limit });
                }
                Err(CommitError::Unknown) => break,
                Err(CommitError::Read(ReadError::Damaged(name))) => {
                    return Err(StorageError::Damaged(name));
                }
                Err(CommitError::Read(ReadError::Keeper(error))) => (error, false),
                Err(CommitError::Sent(error)) => (error, true),
            };
            // After this, the changes may have been applied, even if a later attempt fails.
            was_sent |= sent && !is_refusal(&error);
            let may_pass = self.recover_for_retry(&error).await || (sent && was_sent);
            let patience = if was_sent { SEARCH } else { PATIENCE };
            if !may_pass || since.elapsed() > patience {
                return Err(match was_sent {
                    true => StorageError::Unknown(Arc::new(error)),
                    false => StorageError::failed("write to ZooKeeper", error),
                });
            }
            tokio::time::sleep(PAUSE).await;
        }
        match was_sent {
            true => Err(StorageError::Unknown(Arc::new(Contended))),
            false => Err(StorageError::failed("write to ZooKeeper", Contended)),
        }
    }

    /// Runs a read, and retries it while the connection is lost.
    async fn reading<T, F: Future<Output = Result<T, ReadError>>>(
        &self,
        read: impl Fn() -> F,
    ) -> Result<T, StorageError> {
        let until = Instant::now() + PATIENCE;
        loop {
            match read().await {
                Ok(read) => return Ok(read),
                Err(ReadError::Damaged(name)) => return Err(StorageError::Damaged(name)),
                Err(ReadError::Keeper(error)) => {
                    if !self.recover_for_retry(&error).await || Instant::now() > until {
                        return Err(StorageError::failed("read from ZooKeeper", error));
                    }
                }
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// Returns true if an error proves that nothing has changed.
fn is_refusal(error: &KeeperError) -> bool {
    matches!(error, KeeperError::NoNode(_) | KeeperError::Denied | KeeperError::TooOld)
}

fn is_removal(change: &Change) -> bool {
    matches!(change, Change::Expunge { .. })
}

/// Returns the approximate size of an operation in a request, in bytes.
fn size(op: &Op) -> usize {
    OP_BYTES
        + match op {
            Op::Check { path, .. } | Op::Delete { path, .. } => path.len(),
            Op::Create { path, data } | Op::Set { path, data, .. } => path.len() + data.len(),
        }
}

enum ReadError {
    Keeper(KeeperError),
    Damaged(String),
}

impl From<KeeperError> for ReadError {
    fn from(error: KeeperError) -> ReadError {
        ReadError::Keeper(error)
    }
}

enum CommitError {
    Read(ReadError),
    TooLarge {
        bytes: usize,
        limit: usize,
    },
    /// The request was sent, and failed.
    Sent(KeeperError),
    /// An earlier attempt may have been executed, and another client has changed the variables
    /// since.
    Unknown,
}

impl From<KeeperError> for CommitError {
    fn from(error: KeeperError) -> CommitError {
        CommitError::Read(ReadError::Keeper(error))
    }
}

impl From<ReadError> for CommitError {
    fn from(error: ReadError) -> CommitError {
        CommitError::Read(error)
    }
}

impl Storage for ZooKeeperStorage {
    fn get(&self, name: &str) -> BoxFuture<'static, Result<Option<Entry>, StorageError>> {
        let (this, name) = (self.clone(), name.to_owned());
        async move {
            let read = this.reading(|| this.read(&name)).await?;
            Ok(read.map(|(entry, _)| entry))
        }
        .boxed()
    }

    fn names(&self) -> BoxFuture<'static, Result<Vec<String>, StorageError>> {
        let this = self.clone();
        async move { this.reading(|| this.all_names()).await }.boxed()
    }

    fn commit(&self, changes: Vec<Change>) -> BoxFuture<'static, Result<bool, StorageError>> {
        let this = self.clone();
        async move { this.commit_all(&changes).await }.boxed()
    }

    fn limits_commits(&self) -> bool {
        true
    }
}
