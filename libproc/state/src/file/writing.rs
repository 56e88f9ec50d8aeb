//! Group commit: all commits that wait for the writer are stored together.
//!
//! Each commit is checked against the result of the earlier ones, and is answered after the flush. After an error, the
//! writer first determines whether the file contains the group. If not, each commit is repeated alone, so that one that
//! exceeds the free space does not block the others.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use super::database::View;
use super::{Database, Shared, opening, room, run_blocking};
use crate::{Change, StorageError, Version};

/// Maximum size of a value in bytes. A fetched value is held in memory.
const VALUE_MAX: usize = 1 << 30;
/// Pause before a failed write to disk is retried.
const AGAIN: Duration = Duration::from_secs(1);
/// Maximum time from a commit until the flush of its [watermark](super::wal) begins.
const WATERMARK_DELAY: Duration = Duration::from_millis(20);

/// The result of [`Storage::commit`](crate::Storage::commit).
type Outcome = Result<bool, StorageError>;

/// Changes that are applied atomically.
pub(super) struct Commit {
    changes: Arc<[Change]>,
    refuses_when_full: bool,
    /// Set once everything that the outcome depends on is on disk.
    outcome: OnceLock<Outcome>,
}

/// Applies the changes if all expected versions match. Waits while the disk rejects writes.
pub(super) async fn commit(
    shared: Arc<Shared>,
    changes: Arc<[Change]>,
    refuses_when_full: bool,
) -> Outcome {
    let values = changes.iter().filter_map(|change| match change {
        Change::Set { entry, .. } => Some(entry.value.len()),
        Change::Expunge { .. } | Change::Check { .. } => None,
    });
    if let Some(bytes) = values.max().filter(|bytes| *bytes > VALUE_MAX) {
        return Err(StorageError::TooLarge { bytes, limit: VALUE_MAX });
    }
    let commit = Arc::new(Commit { changes, refuses_when_full, outcome: OnceLock::new() });
    let file = Arc::clone(&shared);
    let written = shared.commits.add(Arc::clone(&commit)).run(move |batch| {
        let mut writer = file.writer.lock(); // the batch grows while the previous one is written
        let group = batch.close();
        if let Err(error) = file.with(|database| writer.write(&file, database, &group)) {
            let path = file.path.display();
            tracing::warn!(%path, %error, "cannot write a group of commits, repeating each alone");
        }
    });
    written.await.map_err(|error| StorageError::Unknown(error))?;
    loop {
        match commit.outcome.get() {
            Some(outcome) => return outcome.clone(),
            None => write_alone(&shared, &commit).await?,
        }
    }
}

/// Writes a commit in a transaction of its own, and repeats that after disk errors.
async fn write_alone(shared: &Arc<Shared>, commit: &Arc<Commit>) -> Result<(), StorageError> {
    let (path, mut has_waited) = (shared.path.display(), false);
    loop {
        let (file, group) = (Arc::clone(shared), [Arc::clone(commit)]);
        let work = move || {
            let mut writer = file.writer.lock();
            Ok(file.with(|database| writer.write(&file, database, &group)))
        };
        match run_blocking(work).await? {
            Ok(()) => {
                let is_of_the_disk =
                    |it: &mut StorageError| matches!(it, StorageError::Disk { .. });
                if has_waited && shared.trouble.lock().take_if(is_of_the_disk).is_some() {
                    tracing::info!(%path, "the disk accepts writes again");
                }
                return Ok(());
            }
            Err(error) if opening::is_of_the_disk(&error) => {
                if !has_waited {
                    tracing::error!(%path, %error, "cannot write to disk: free some space if it is full, retrying");
                }
                *shared.trouble.lock() = Some(room::trouble(&shared.path, error));
                has_waited = true;
            }
            Err(error) => {
                *shared.trouble.lock() = None;
                return Err(shared.error("write", error));
            }
        }
        tokio::time::sleep(AGAIN).await;
    }
}

/// Writes one group of commits at a time.
#[derive(Default)]
pub(super) struct Writer {
    /// The last group with its outcomes, while it is unknown whether the file contains it.
    unconfirmed: Vec<(Arc<Commit>, Outcome)>,
    /// Alive while a task waits to flush the watermark of the log.
    planned_flush: Weak<()>,
}

impl Writer {
    /// Writes commits in one transaction, and sets their outcomes. Skips a commit that fits on the disk only alone.
    fn write(
        &mut self,
        shared: &Shared,
        database: &Database,
        group: &[Arc<Commit>],
    ) -> Result<(), redb::Error> {
        let mut view = database.view();
        if self.is_applied(&mut view)? {
            self.confirm();
        }
        self.unconfirmed.clear();

        let is_deleted = database.is_deleted();
        let (free, mut used) = (room::free(&shared.path), 0);
        let mut outcomes = Vec::with_capacity(group.len());
        let mut changed = HashMap::with_capacity(2 * group.len());
        for commit in group.iter().filter(|commit| commit.outcome.get().is_none()) {
            let mut outcome = match is_deleted {
                true => Err(shared.note_deleted()),
                false => check(&mut view, &changed, &commit.changes)?,
            };
            let needed = room::needed(&commit.changes);
            if commit.refuses_when_full && matches!(outcome, Ok(true)) {
                if needed > free {
                    outcome = Err(StorageError::Full);
                } else if used + needed > free {
                    continue;
                }
                shared.note_room(outcome.as_ref().err());
            }
            if matches!(outcome, Ok(true)) {
                changed.extend(commit.changes.iter().map(|it| (it.name(), version_after(it))));
                used += needed;
            }
            outcomes.push((Arc::clone(commit), outcome));
        }
        drop(view);

        self.unconfirmed = outcomes;
        if self.accepted().next().is_some() {
            database.write(self.accepted().flat_map(|it| it.changes.iter()), (used, free))?;
            self.plan_flush(database);
        }
        self.confirm();
        Ok(())
    }

    /// Flushes the watermark of the log soon, in case that no commit follows.
    fn plan_flush(&mut self, database: &Database) {
        if !database.has_log() || self.planned_flush.strong_count() > 0 {
            return;
        }
        let (planned, file) = (Arc::new(()), Arc::clone(&database.handle));
        self.planned_flush = Arc::downgrade(&planned);
        tokio::spawn(async move {
            tokio::time::sleep(WATERMARK_DELAY).await;
            drop(planned);
            tokio::task::spawn_blocking(move || file.sync_data()); // the next commit gets the error too
        });
    }

    fn confirm(&mut self) {
        for (commit, outcome) in self.unconfirmed.drain(..) {
            commit.outcome.get_or_init(|| outcome);
        }
    }

    /// Returns the unconfirmed commits that were not refused.
    fn accepted(&self) -> impl DoubleEndedIterator<Item = &Arc<Commit>> + Clone {
        let accepted = self.unconfirmed.iter().filter(|(_, outcome)| matches!(outcome, Ok(true)));
        accepted.map(|(commit, _)| commit)
    }

    /// Returns true if the file has the result of the unconfirmed group: its last change of each variable.
    fn is_applied(&self, view: &mut View<'_>) -> Result<bool, redb::Error> {
        let mut seen = HashSet::new();
        for change in self.accepted().flat_map(|commit| commit.changes.iter()).rev() {
            let record = match change {
                Change::Set { entry, .. } => Some(entry.to_record()),
                Change::Expunge { .. } => None,
                Change::Check { .. } => continue,
            };
            let found = view.get(change.name(), <[u8]>::to_vec)?;
            if seen.insert(change.name()) && found != record {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Returns whether all variables are at their expected versions. Earlier commits of the group have `changed` some.
fn check(
    view: &mut View<'_>,
    changed: &HashMap<&str, Option<Version>>,
    changes: &[Change],
) -> Result<Outcome, redb::Error> {
    for change in changes {
        let version = match changed.get(change.name()) {
            Some(version) => version.map(Some),
            None => {
                view.get(change.name(), |it| it.first_chunk().copied().map(Version::from_bytes))?
            }
        };
        if version == Some(None) {
            return Ok(Err(StorageError::Damaged(change.name().to_owned())));
        }
        if version.flatten() != change.expected() {
            return Ok(Ok(false));
        }
    }
    Ok(Ok(true))
}

/// Returns `None` if the variable does not exist after the change.
fn version_after(change: &Change) -> Option<Version> {
    match change {
        Change::Set { entry, .. } => Some(entry.version),
        Change::Expunge { .. } => None,
        Change::Check { expected, .. } => *expected,
    }
}
