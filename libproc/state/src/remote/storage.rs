//! Client for variables held by a process on another machine.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt as _};
use libproc::{Accepts, AskError, Blob, Node, Pid, Wire, blocking};
use rand::Rng as _;
use tokio::time::{Instant, sleep, timeout};

use super::parts::PART;
use super::{
    Commit, CommitParts, CopyEntries, Names, REMOTE_COMMIT_MAX, Read, ReadCopy, RejectReason,
    SendPart, StateAccess,
};
use crate::log::COMMIT_MAX;
use crate::storage::read_each;
use crate::{Change, Entry, Storage, StorageError};

/// Timeout of one request. A leader that is cut off from its peers does not respond.
const ANSWER: Duration = Duration::from_secs(5);
/// Timeout for copying all variables.
const COPY: Duration = Duration::from_secs(30);
/// Pause between attempts. The process may have moved meanwhile.
const AGAIN: Duration = Duration::from_millis(100);

/// Returns the process that holds the variables, if it is known.
type Find = dyn Fn() -> Option<Pid<StateAccess>> + Send + Sync;

/// Uses the variables that a process on another machine holds: see [`serve`](super::serve). Cheap
/// to clone.
#[derive(Clone)]
pub struct RemoteStorage(Arc<Shared>);

struct Shared {
    node: Node,
    find: Box<Find>,
    missed: Box<dyn Fn() + Send + Sync>,
    /// Prepended to all names, to separate these variables from others in the same process.
    prefix: String,
    patience: Duration,
}

/// Result of one attempt: that of the request, or the reason to repeat it.
type Attempt<T> = Result<Result<T, StorageError>, FailedAttempt>;

/// A failed attempt.
struct FailedAttempt {
    /// True if a change may have been applied nevertheless.
    is_open: bool,
    why: String,
}

impl RemoteStorage {
    /// Creates a client for the variables whose names start with `prefix`; names are used without
    /// it. `find` returns the address of the process and is called before each attempt. Failed
    /// requests are retried for `patience`.
    pub fn new(
        node: &Node,
        find: impl Fn() -> Option<Pid<StateAccess>> + Send + Sync + 'static,
        prefix: &str,
        patience: Duration,
    ) -> RemoteStorage {
        RemoteStorage::reporting_misses(node, find, || (), prefix, patience)
    }

    /// Like [`new`](RemoteStorage::new). Calls `missed` when the process does not respond, so that
    /// the caller can search for its new address at once.
    pub fn reporting_misses(
        node: &Node,
        find: impl Fn() -> Option<Pid<StateAccess>> + Send + Sync + 'static,
        missed: impl Fn() + Send + Sync + 'static,
        prefix: &str,
        patience: Duration,
    ) -> RemoteStorage {
        RemoteStorage(Arc::new(Shared {
            node: node.clone(),
            find: Box::new(find),
            missed: Box::new(missed),
            prefix: prefix.to_owned(),
            patience,
        }))
    }
}

impl Shared {
    /// Makes one attempt.
    async fn ask<T, M>(&self, message: M) -> Attempt<T>
    where
        M: Wire<Result = Result<T, RejectReason>>,
        StateAccess: Accepts<M>,
        T: Send + 'static,
    {
        self.ask_within(message, ANSWER).await
    }

    async fn ask_within<T, M>(&self, message: M, within: Duration) -> Attempt<T>
    where
        M: Wire<Result = Result<T, RejectReason>>,
        StateAccess: Accepts<M>,
        T: Send + 'static,
    {
        let miss = |is_open, why: String| FailedAttempt { is_open, why };
        let Some(pid) = (self.find)() else {
            return Err(miss(false, "no process serves the state".to_owned()));
        };
        let asked = timeout(within, self.node.ask(&pid, message)).await;
        let asked = asked.unwrap_or(Err(AskError::Timeout));
        match asked.inspect_err(|_| (self.missed)()) {
            Ok(Ok(answer)) => Ok(Ok(answer)),
            Ok(Err(RejectReason::Again(why))) => Err(miss(false, why)),
            Ok(Err(RejectReason::Unknown(why))) => Err(miss(true, why)),
            Ok(Err(RejectReason::TooLarge { bytes, limit })) => {
                Ok(Err(StorageError::TooLarge { bytes, limit }))
            }
            Ok(Err(
                refusal @ (RejectReason::Denied
                | RejectReason::Damaged(_)
                | RejectReason::Unsupported(_)),
            )) => Ok(Err(StorageError::failed("use the state", refusal))),
            Err(error @ (AskError::Denied(_) | AskError::NotAccepted | AskError::TooLarge)) => {
                Ok(Err(StorageError::failed("use the state", error)))
            }
            Err(error @ (AskError::Busy | AskError::Refused | AskError::NoProcess)) => {
                Err(miss(false, error.to_string()))
            }
            Err(error) => Err(miss(true, error.to_string())),
        }
    }

    /// Sends a request that changes nothing, and retries it.
    async fn read<T, M>(&self, message: M) -> Result<T, StorageError>
    where
        M: Wire<Result = Result<T, RejectReason>> + Clone,
        StateAccess: Accepts<M>,
        T: Send + 'static,
    {
        self.retry(|| self.ask(message.clone())).await
    }

    /// Repeats an attempt that changes nothing.
    async fn retry<T, F>(&self, attempt: impl Fn() -> F) -> Result<T, StorageError>
    where
        F: Future<Output = Attempt<T>>,
    {
        let deadline = Instant::now() + self.patience;
        loop {
            match attempt().await {
                Ok(answer) => return answer,
                Err(miss) if Instant::now() >= deadline => {
                    let error = io::Error::other(miss.why);
                    return Err(StorageError::failed("read the state", error));
                }
                Err(_) => sleep(AGAIN).await,
            }
        }
    }

    /// Commits, and repeats the request if the response was lost. Repeating is safe: if the first
    /// attempt took effect, the versions no longer match, and the stored versions are those of this
    /// commit.
    async fn commit(&self, changes: Vec<Change>) -> Result<bool, StorageError> {
        let bytes = changes.iter().map(weight).sum();
        if bytes > COMMIT_MAX {
            let limit = COMMIT_MAX;
            return Err(StorageError::TooLarge { bytes, limit });
        }
        let changes = Arc::new(changes);
        let in_parts = match bytes > REMOTE_COMMIT_MAX {
            true => Some(encode(changes.clone()).await),
            false => None,
        };
        let deadline = Instant::now() + self.patience;
        let mut may_be_made = false;
        loop {
            let attempt = match &in_parts {
                Some(encoded) => self.commit_in_parts(encoded).await,
                None => {
                    let changes = (*changes).clone();
                    self.ask(Commit { changes }).await
                }
            };
            match attempt {
                Ok(Ok(false)) if may_be_made => return self.is_applied(&changes).await,
                Ok(answer) => return answer,
                Err(miss) => {
                    may_be_made |= miss.is_open;
                    if Instant::now() >= deadline {
                        let error = io::Error::other(miss.why);
                        return Err(match may_be_made {
                            true => StorageError::Unknown(Arc::new(error)),
                            false => StorageError::failed("write the state", error),
                        });
                    }
                    sleep(AGAIN).await;
                }
            }
        }
    }

    /// Tries once to commit changes that do not fit into a single message.
    async fn commit_in_parts(&self, encoded: &[u8]) -> Attempt<bool> {
        let id = libproc::env::rng().random();
        for (number, part) in encoded.chunks(PART).enumerate() {
            let from = (number * PART) as u64;
            let data = Blob::from(part.to_vec());
            match self.ask(SendPart { id, from, data }).await {
                Ok(Ok(())) => {}
                // The process is of an earlier version.
                Ok(Err(error)) if is_caused_by(&error, &AskError::NotAccepted) => {
                    let (bytes, limit) = (encoded.len(), REMOTE_COMMIT_MAX);
                    return Ok(Err(StorageError::TooLarge { bytes, limit }));
                }
                Ok(Err(error)) => return Ok(Err(error)),
                // Nothing changes before all parts have arrived.
                Err(miss) => {
                    return Err(FailedAttempt { is_open: false, ..miss });
                }
            }
        }
        let bytes = encoded.len() as u64;
        self.ask_within(CommitParts { id, bytes }, answer_time(encoded.len())).await
    }

    /// Makes one attempt at reading all entries whose names start with `prefix`.
    async fn copy_entries(&self, prefix: &str) -> Attempt<Vec<Entry>> {
        let prefix = prefix.to_owned();
        let copied = match self.ask_within(CopyEntries { prefix }, COPY).await? {
            Ok(copied) => copied,
            Err(error) => return Ok(Err(error)),
        };
        let mut encoded = Vec::new();
        while (encoded.len() as u64) < copied.bytes {
            let (id, from) = (copied.id, encoded.len() as u64);
            match self.ask(ReadCopy { id, from }).await? {
                Ok(part) if part.is_empty() => {
                    let why = "a part of the state is missing".to_owned();
                    return Err(FailedAttempt { is_open: false, why });
                }
                Ok(part) => encoded.extend_from_slice(&part),
                Err(error) => return Ok(Err(error)),
            }
        }
        let decoded = blocking(move || libproc::decode::<Vec<Entry>>(&encoded)).await;
        Ok(decoded.map_err(|error| StorageError::failed("decode the state", error)))
    }

    /// Returns all entries whose names start with `prefix`. `None`: the process is of an earlier version,
    /// which only returns single entries.
    async fn entries_of(&self, prefix: &str) -> Result<Option<Vec<Entry>>, StorageError> {
        match self.retry(|| self.copy_entries(prefix)).await {
            Ok(entries) => Ok(Some(entries)),
            Err(error) if is_caused_by(&error, &AskError::NotAccepted) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns an entry. `name` includes the prefix.
    async fn get(&self, name: String) -> Result<Option<Entry>, StorageError> {
        match self.read(Read { name: name.clone() }).await {
            Err(error) if is_caused_by(&error, &AskError::TooLarge) => {
                let mut entries = self.entries_of(&name).await?.ok_or(error)?;
                entries.retain(|entry| entry.name == name);
                Ok(entries.pop())
            }
            read => read,
        }
    }

    /// Returns the names of all entries, with the prefix.
    async fn names(&self) -> Result<Vec<String>, StorageError> {
        let prefix = self.prefix.clone();
        match self.read(Names { prefix }).await {
            Err(error) if is_caused_by(&error, &AskError::TooLarge) => {
                let entries = self.entries_of(&self.prefix).await?.ok_or(error)?;
                Ok(entries.into_iter().map(|entry| entry.name).collect())
            }
            read => read,
        }
    }

    /// Returns true if the stored variables are the result of these changes.
    ///
    /// Fails if others have changed all of them since, because the outcome is then unknown.
    async fn is_applied(&self, changes: &[Change]) -> Result<bool, StorageError> {
        for change in changes {
            let name = change.name().to_owned();
            let own = match change {
                Change::Set { entry, .. } => Some(entry.version),
                Change::Expunge { .. } => None,
                Change::Check { .. } => continue,
            };
            let found = self.get(name).await?.map(|entry| entry.version);
            if found == own || found == change.expected() {
                return Ok(found == own);
            }
        }
        let error = io::Error::other("other clients have changed the same variables since");
        Err(StorageError::Unknown(Arc::new(error)))
    }
}

/// Returns whether a request failed with this error.
fn is_caused_by(error: &StorageError, cause: &AskError) -> bool {
    let StorageError::Failed { source, .. } = error else {
        return false;
    };
    source.downcast_ref::<AskError>() == Some(cause)
}

async fn encode(changes: Arc<Vec<Change>>) -> Vec<u8> {
    let encode = move || rmp_serde::to_vec_named(&*changes);
    let encoded = blocking(encode).await;
    encoded.expect("plain data can be written to memory")
}

/// Returns the timeout for storing this many bytes, on slow disks too.
fn answer_time(bytes: usize) -> Duration {
    ANSWER + Duration::from_secs((bytes / PART) as u64)
}

/// Returns the approximate size of a change in a message, in bytes.
fn weight(change: &Change) -> usize {
    let value = match change {
        Change::Set { entry, .. } => entry.value.len(),
        Change::Expunge { .. } | Change::Check { .. } => 0,
    };
    change.name().len() + value + 64
}

impl Storage for RemoteStorage {
    fn get(&self, name: &str) -> BoxFuture<'static, Result<Option<Entry>, StorageError>> {
        let (shared, short) = (self.0.clone(), name.to_owned());
        async move {
            let found = shared.get(format!("{}{short}", shared.prefix)).await?;
            Ok(found.map(|entry| Entry { name: short, ..entry }))
        }
        .boxed()
    }

    fn names(&self) -> BoxFuture<'static, Result<Vec<String>, StorageError>> {
        let shared = self.0.clone();
        async move {
            let names = shared.names().await?;
            let short = |mut name: String| name.split_off(shared.prefix.len());
            Ok(names.into_iter().map(short).collect())
        }
        .boxed()
    }

    fn entries_of(&self, prefix: &str) -> BoxFuture<'_, Result<Vec<Entry>, StorageError>> {
        let (shared, prefix) = (self.0.clone(), prefix.to_owned());
        async move {
            let whole = format!("{}{prefix}", shared.prefix);
            let Some(mut entries) = shared.entries_of(&whole).await? else {
                return read_each(self, &prefix).await;
            };
            for Entry { name, .. } in &mut entries {
                *name = name.split_off(shared.prefix.len());
            }
            Ok(entries)
        }
        .boxed()
    }

    fn commit(&self, mut changes: Vec<Change>) -> BoxFuture<'static, Result<bool, StorageError>> {
        let shared = self.0.clone();
        for change in &mut changes {
            change.name_mut().insert_str(0, &shared.prefix);
        }
        async move { shared.commit(changes).await }.boxed()
    }

    fn limits_commits(&self) -> bool {
        true // masters of earlier versions do
    }
}
