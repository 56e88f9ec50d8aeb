//! Commits with a definite outcome, for storages that may report an unknown outcome or not respond.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use libproc::AskError;
use state::{Change, Storage, StorageError, Version};
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// Pause between attempts.
const AGAIN: Duration = Duration::from_millis(50);
/// Timeout for reading from a storage.
const ANSWER: Duration = Duration::from_secs(5);

/// Commits changes, one of which moves the variable `name` from one version to another. `None`: it
/// does not exist. Returns `false` if another client has changed one of the variables; then none of the
/// changes took effect.
///
/// Every attempt sends the same changes with the same versions, so an attempt that arrives late
/// cannot apply them twice.
///
/// # Errors
/// When the storage does not work for `patience`. The changes may still be applied later, except after
/// [`Full`](StorageError::Full) and a [`refusal`].
pub(crate) async fn commit(
    storage: &dyn Storage,
    changes: &Arc<[Change]>,
    name: &str,
    versions: (Option<Version>, Option<Version>),
    patience: Duration,
) -> Result<bool, StorageError> {
    Ok(decide(storage, changes, name, versions, patience).await? == Verdict::Applied)
}

/// The outcome of a commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    Applied,
    /// No attempt was applied.
    Conflict,
    /// Another client has changed the variable, possibly after an attempt whose answer was lost.
    Overtaken,
}

/// Like [`commit`], with the kind of a conflict.
pub(crate) async fn decide(
    storage: &dyn Storage,
    changes: &Arc<[Change]>,
    name: &str,
    (was, becomes): (Option<Version>, Option<Version>),
    patience: Duration,
) -> Result<Verdict, StorageError> {
    let until = Instant::now() + patience;
    let mut is_first = true;
    loop {
        let committed = timeout_at(until, storage.commit_shared(changes)).await;
        let committed = match committed.unwrap_or_else(|_| Err(timed_out(storage))) {
            Ok(true) => return Ok(Verdict::Applied),
            Err(StorageError::Full) if is_first => return Err(StorageError::Full),
            Err(error) if refusal(&error).is_some() => return Err(error),
            // An earlier attempt may still arrive.
            Err(full @ StorageError::Full) => Err(StorageError::Unknown(Arc::new(full))),
            other => other,
        };
        let conflict =
            if is_first && committed.is_ok() { Verdict::Conflict } else { Verdict::Overtaken };
        is_first = false;
        let found = timeout(ANSWER, storage.get(name)).await;
        let found = found.unwrap_or_else(|_| Err(timed_out(storage)));
        let error = match (found.map(|entry| entry.map(|entry| entry.version)), committed) {
            (Ok(version), _) if version == becomes => return Ok(Verdict::Applied),
            (Ok(version), _) if version != was => return Ok(conflict),
            (Ok(_), Ok(_)) => return Ok(conflict), // another variable has changed
            (Ok(_), Err(error)) | (Err(error), _) => error,
        };
        if Instant::now() >= until {
            return Err(error);
        }
        sleep(AGAIN).await;
    }
}

/// Returns the reason if the storage does not accept the data of a commit, for example because of a constraint in a
/// database. A storage reports this only if no earlier attempt of the commit was applied, or can still be.
pub(crate) fn refusal(error: &StorageError) -> Option<String> {
    let StorageError::Failed { source, .. } = error else { return None };
    let cause = source.downcast_ref::<io::Error>()?;
    (cause.kind() == io::ErrorKind::InvalidInput)
        .then(|| format!("the store refuses the change: {cause}"))
}

/// Returns the error for a timeout, with the last error of the storage as its cause.
fn timed_out(storage: &dyn Storage) -> StorageError {
    match storage.trouble() {
        Some(cause) => StorageError::failed("complete a commit in time", cause),
        None => StorageError::failed("reach the storage in time", AskError::Timeout),
    }
}
