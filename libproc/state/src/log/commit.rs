//! Committing: writes a message to the log in pieces and waits for its outcome. The message takes
//! effect with its last piece.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{FuturesOrdered, StreamExt as _};
use replog::{LogError, Refused};
use tokio::time::Instant;

use super::delta;
use super::record::{HEADER, Kind, Logged, Message, Piece, SessionId, Value};
use super::session::{SessionOver, Unsent};
use super::view::{Entries, Outcome};
use super::{COMMIT_MAX, Shared, Writing};
use crate::{Change, Entry, StorageError, Version};

/// Maximum number of pieces of a message that are being written at the same time.
const WINDOW: usize = 16;

/// Size in bytes above which a message is encoded on another thread, because encoding would block
/// this one for too long.
const LONG: usize = 256 << 10;

/// Pause before retrying when the log is busy, or when another writer took over before the commit
/// was written.
const AGAIN: Duration = Duration::from_millis(20);

/// Commits that are written as one.
pub(super) type Group = Arc<[Arc<[Change]>]>;

/// Reason why a message has no known outcome.
pub(super) enum Unwritten {
    /// The log rejected it, and the session continues.
    Refused(Arc<LogError>),
    /// It was not written, and the session is over.
    Over,
    /// The session is over. The message may have been written, or may still be.
    Open((SessionId, u64), Option<Arc<LogError>>),
}

impl Shared {
    /// Applies all changes, or none of them.
    pub(super) async fn commit(self: &Arc<Self>, group: Group) -> Result<bool, StorageError> {
        let bytes: usize = changes(&group).map(Change::size).sum();
        if bytes > COMMIT_MAX {
            let limit = COMMIT_MAX;
            return Err(StorageError::TooLarge { bytes, limit });
        }
        let deadline = Instant::now() + self.options.patience;
        for turn in 1.. {
            let session = self.writing().await?;
            let mut entries = self.inner.lock().view.entries().clone();
            // The versions are compared when the entry is applied. This only keeps a failing commit out of the log,
            // which is too rare in a group to pay for a second search of all its variables.
            if group.len() == 1 && !hold(&entries, &group) {
                self.catch_up().await?;
                entries = self.inner.lock().view.entries().clone();
                if !hold(&entries, &group) {
                    return Ok(false);
                }
            }
            let (body, message) = encode(entries, group.clone(), bytes).await;
            match self.write(session, body, message).await {
                Ok(Outcome::Changed(changed)) => {
                    self.save_if_grown(session);
                    return Ok(changed);
                }
                Ok(Outcome::Void | Outcome::Noted) | Err(Unwritten::Over) => {}
                Err(Unwritten::Refused(source)) => {
                    let doing = "write the log".to_owned();
                    return Err(StorageError::Failed { doing, source });
                }
                Err(Unwritten::Open(id, error)) => {
                    if let Some(changed) = self.determine_outcome(id, error).await? {
                        return Ok(changed);
                    }
                }
            }
            if self.options.writing == Writing::Exclusive || Instant::now() >= deadline {
                break;
            }
            tokio::time::sleep(AGAIN * turn.min(10)).await;
        }
        Err(StorageError::Superseded)
    }

    /// Returns the current session, or starts one.
    async fn writing(&self) -> Result<SessionId, StorageError> {
        {
            let inner = self.inner.lock();
            if let Some(session) = inner.session() {
                return Ok(session.id);
            }
            if inner.superseded && self.options.writing == Writing::Exclusive {
                return Err(StorageError::Superseded);
            }
        }
        self.start().await
    }

    /// Determines the outcome of a commit whose session ended before it was known. Returns `None`
    /// if the commit had no effect and never will.
    async fn determine_outcome(
        &self,
        id: (SessionId, u64),
        error: Option<Arc<LogError>>,
    ) -> Result<Option<bool>, StorageError> {
        let found = match self.options.writing {
            Writing::Exclusive => self.catch_up().await,
            // Starting a session ends the previous one, and reads all entries that it wrote.
            Writing::InTurns => self.start().await.map(drop),
        };
        let mut inner = self.inner.lock();
        let outcome = inner.take_outcome(id);
        let is_all_read = inner.forget(id);
        match outcome {
            Some(Outcome::Changed(changed)) => return Ok(Some(changed)),
            Some(Outcome::Void | Outcome::Noted) => return Ok(None),
            None => {}
        }
        match found {
            Ok(()) if is_all_read && inner.view.session() > Some(id.0) => Ok(None),
            Ok(()) => Err(StorageError::Unknown(match error {
                Some(error) => error,
                None => Arc::new(StorageError::Superseded),
            })),
            Err(error) => Err(StorageError::Unknown(Arc::new(error))),
        }
    }

    /// Writes a message, which is encoded in `body`, and waits for its outcome.
    pub(super) async fn write(
        &self,
        session: SessionId,
        body: Bytes,
        message: Message,
    ) -> Result<Outcome, Unwritten> {
        let mut known = Some(message);
        let deadline = Instant::now() + self.options.patience;
        loop {
            let message = self.inner.lock().number(session);
            let id = (session, message.ok_or(Unwritten::Over)?);
            match self.write_pieces(id, &body, known.take()).await {
                Ok(()) => {}
                Err(Unsent::Unknown(error)) => return Err(Unwritten::Open(id, Some(error))),
                Err(Unsent::Over(_)) => {
                    self.inner.lock().forget(id);
                    return Err(Unwritten::Over);
                }
                Err(Unsent::Refused(error)) => {
                    self.inner.lock().give_up(id);
                    if !self.can_be_tried_again(&error) || Instant::now() >= deadline {
                        return Err(Unwritten::Refused(error));
                    }
                    tokio::time::sleep(AGAIN).await;
                    continue;
                }
            }
            let outcome_channel = self.inner.lock().outcome_channel(id);
            if let Some(outcome_channel) = outcome_channel {
                // An error means that the session is over: the outcome below is then missing.
                let _ = outcome_channel.await;
            }
            let outcome = self.inner.lock().take_outcome(id);
            return outcome.ok_or(Unwritten::Open(id, None));
        }
    }

    /// Returns true if writing a rejected message again may succeed.
    fn can_be_tried_again(&self, error: &LogError) -> bool {
        match error {
            LogError::Refused(Refused::Busy) => true,
            LogError::Refused(Refused::TooLarge { max }) => {
                let max = usize::try_from(*max).unwrap_or(usize::MAX);
                max > HEADER && self.piece_bytes.fetch_min(max, Ordering::Relaxed) > max
            }
            _ => false,
        }
    }

    /// Writes all pieces of a message. The last one is sent when the others are written.
    async fn write_pieces(
        &self,
        id: (SessionId, u64),
        body: &Bytes,
        known: Option<Message>,
    ) -> Result<(), Unsent> {
        let most = self.piece_bytes.load(Ordering::Relaxed).max(HEADER + 1) - HEADER;
        let count = body.len().div_ceil(most).max(1);
        let piece = |index: usize| Piece {
            kind: match index + 1 == count {
                true => Kind::Last,
                false => Kind::More,
            },
            session: id.0,
            message: id.1,
            index: u32::try_from(index).unwrap_or(u32::MAX),
            data: body.slice(index * most..body.len().min((index + 1) * most)),
        };
        let over = |SessionOver| Unsent::Over(Arc::new(LogError::Refused(Refused::Superseded)));
        // Waits for every piece, even after one has failed: an unknown outcome of a piece must be
        // noticed.
        let mut under_way = FuturesOrdered::new();
        let mut problem = None;
        for index in 0..count - 1 {
            if under_way.len() >= WINDOW
                && let Some(Err(unsent)) = under_way.next().await
            {
                problem = problem.or(Some(unsent));
            }
            if problem.is_some() {
                break;
            }
            match self.send(piece(index), None) {
                Ok(sending) => under_way.push_back(sending),
                Err(gone) => problem = Some(over(gone)),
            }
        }
        while let Some(sent) = under_way.next().await {
            problem = problem.or(sent.err());
        }
        match problem {
            None => {}
            // The message has no effect without its last piece, which was not sent.
            Some(Unsent::Unknown(error)) => return Err(Unsent::Over(error)),
            Some(unsent) => return Err(unsent),
        }
        self.send(piece(count - 1), known).map_err(over)?.await.map(drop)
    }
}

fn changes(group: &Group) -> impl Iterator<Item = &Change> {
    group.iter().flat_map(|commit| commit.iter())
}

/// Returns true if all changes find the version they expect.
fn hold(entries: &Entries, group: &Group) -> bool {
    changes(group)
        .all(|change| entries.get(change.name()).map(|entry| entry.version) == change.expected())
}

async fn encode(entries: Entries, group: Group, bytes: usize) -> (Bytes, Message) {
    let encode = move || {
        let logged = logged(&entries, &group);
        let capacity = logged.iter().map(Logged::size).sum();
        let message = Message::Changes(logged);
        (message.encode_with(capacity), message)
    };
    match bytes > LONG {
        true => libproc::blocking(encode).await,
        false => encode(),
    }
}

/// Returns the changes as they are logged: with differences for large values.
fn logged(entries: &Entries, group: &Group) -> Vec<Logged> {
    let logged = changes(group).map(|change| match change {
        Change::Set { entry, expected } => Logged::Set {
            name: entry.name.clone(),
            expected: *expected,
            version: entry.version,
            value: value_of(entries, entry, *expected),
        },
        Change::Expunge { name, expected } => {
            Logged::Expunge { name: name.clone(), expected: *expected }
        }
        Change::Check { name, expected } => {
            Logged::Check { name: name.clone(), expected: *expected }
        }
    });
    logged.collect()
}

/// Returns a value as the difference to the previous one, if that is known and the difference is
/// small.
fn value_of(entries: &Entries, entry: &Entry, expected: Option<Version>) -> Value {
    let is_large = entry.value.len() >= delta::VALUE_MIN;
    let before = is_large.then(|| entries.get(&entry.name)).flatten();
    let before = before.filter(|before| Some(before.version) == expected);
    let edits = before.and_then(|before| delta::diff(&before.value, &entry.value));
    match edits {
        Some(edits) => Value::Delta { edits, crc: crc32fast::hash(&entry.value) },
        // The variable keeps this copy. The original may be part of a much larger buffer.
        None => Value::Whole(Bytes::copy_from_slice(&entry.value)),
    }
}
