//! Reading the entries that other writers appended, up to the end of the log at the time of the
//! call.

use std::time::Duration;

use replog::{Entries, LogError, Position, Refused};
use tokio::time::Instant;

use super::Shared;
use super::view::View;
use crate::StorageError;

/// Pause before retrying when the log has no leader.
const AGAIN: Duration = Duration::from_millis(50);

impl Shared {
    /// Applies all entries that were in the log when this was called.
    ///
    /// # Errors
    /// When the log does not respond within [`patience`](super::LogStorageOptions::patience), or
    /// contains an entry that no [`LogStorage`](super::LogStorage) wrote.
    pub(super) async fn catch_up(&self) -> Result<(), StorageError> {
        let deadline = Instant::now() + self.options.patience;
        loop {
            let error = match tokio::time::timeout_at(deadline, self.try_catch_up()).await {
                Ok(Ok(true)) => return Ok(()),
                Ok(Ok(false)) => None,
                Ok(Err(Problem::Storage(error))) => return Err(error),
                Ok(Err(Problem::Log(error))) => Some(error),
                Err(_) => Some(LogError::Ask(libproc::AskError::Timeout)),
            };
            if Instant::now() + AGAIN >= deadline {
                let error = error.unwrap_or(LogError::Ask(libproc::AskError::Timeout));
                return Err(StorageError::failed("read the log", error));
            }
            tokio::time::sleep(AGAIN).await;
        }
    }

    /// Makes one attempt. Returns `false` if the log contains more entries than were known at its
    /// start.
    async fn try_catch_up(&self) -> Result<bool, Problem> {
        let bounds = self.log.bounds().await?;
        {
            let mut inner = self.inner.lock();
            if let Some(damage) = &inner.damage {
                return Err(StorageError::Damaged(damage.to_string()).into());
            }
            if !inner.opened {
                inner.view = View::new(bounds.begin);
                inner.opened = true;
            }
            if inner.view.is_known() && inner.view.applied() >= bounds.end {
                return Ok(true);
            }
        }
        let _one = self.reading.lock().await;
        let reader = self.log.reader();
        loop {
            let from = self.inner.lock().view.applied().next();
            if from > bounds.end {
                return self.is_known();
            }
            match reader.read_some(from, bounds.end).await {
                Ok(entries) if entries.next == from => return Ok(false),
                Ok(entries) => self.take(entries)?,
                Err(LogError::Refused(Refused::Truncated { begin })) => {
                    self.begin_anew(begin);
                    return Ok(false);
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Returns `false` if the variables become known only at a later position of the log.
    fn is_known(&self) -> Result<bool, Problem> {
        Ok(self.inner.lock().view.is_known())
    }

    fn take(&self, entries: Entries) -> Result<(), StorageError> {
        let mut inner = self.inner.lock();
        for appended in entries.appended {
            let applied = inner.apply(appended.position, &appended.data, None);
            applied.map_err(|damage| StorageError::Damaged(damage.to_string()))?;
        }
        inner.view.advance(entries.next.previous());
        Ok(())
    }

    /// The next entries were truncated. Continues at the new beginning of the log, where a later
    /// checkpoint contains all variables.
    fn begin_anew(&self, begin: Position) {
        let mut inner = self.inner.lock();
        if inner.view.applied().next() < begin {
            inner.skip_to(begin);
        }
    }
}

/// Reason why reading the log failed.
enum Problem {
    /// May succeed when retried.
    Log(LogError),
    Storage(StorageError),
}

impl From<LogError> for Problem {
    fn from(error: LogError) -> Problem {
        Problem::Log(error)
    }
}

impl From<StorageError> for Problem {
    fn from(error: StorageError) -> Problem {
        Problem::Storage(error)
    }
}
