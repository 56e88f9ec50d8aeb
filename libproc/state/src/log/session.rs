//! Sessions: a session is a period in which this storage is the writer. It tracks the entries that
//! were sent and their outcome.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use replog::{LogError, Position, Refused, Writer};
use small_code::SortedMap;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Shared;
use super::record::{Kind, Message, Piece, SessionId};
use super::view::{Completed, Damage, Outcome, View};
use crate::StorageError;

/// Timeout of one attempt to become the writer. Longer than an election.
const ONE_TRY: Duration = Duration::from_secs(2);
/// Pause between attempts.
const AGAIN: Duration = Duration::from_millis(50);

/// Mutable state shared by all clones.
pub(super) struct Inner {
    pub(super) view: View,
    /// True once `view` starts at the beginning of the log.
    pub(super) opened: bool,
    /// Damage found in the log. No further entry is applied.
    pub(super) damage: Option<Damage>,
    session: Option<WriterSession>,
    /// True if this storage was the writer and has been replaced by another one, or lost the leader
    /// of the log.
    pub(super) superseded: bool,
    awaited: SortedMap<(SessionId, u64), Awaited>,
}

/// A period in which this storage is the writer.
pub(super) struct WriterSession {
    pub(super) id: SessionId,
    pub(super) writer: Writer,
    messages: u64,
    /// Sent entries, from the first whose outcome is unknown. `settled` counts the entries before
    /// it.
    sent: VecDeque<Sent>,
    settled: u64,
    /// True while a checkpoint is being written.
    pub(super) saving: bool,
    /// Additional growth of the log in bytes before a failed checkpoint is retried.
    pub(super) put_off: u64,
}

struct Sent {
    data: Bytes,
    /// The message that this entry completes. `None`: there is none, or it must be decoded.
    message: Option<Message>,
    fate: Fate,
}

#[derive(Clone, Copy)]
enum Fate {
    Open,
    At(Position),
    /// Not written.
    Refused,
}

/// A message whose outcome is being waited for.
#[derive(Default)]
struct Awaited {
    wake: Option<oneshot::Sender<()>>,
    outcome: Option<Outcome>,
    /// True if entries were truncated before this storage read them. The message may have been
    /// among them.
    skipped: bool,
}

/// Reason why an entry is not known to be written.
#[derive(Debug, Clone)]
pub(super) enum Unsent {
    /// It was not written. The session continues.
    Refused(Arc<LogError>),
    /// It was not written. The session is over.
    Over(Arc<LogError>),
    /// It may have been written. The session is over.
    Unknown(Arc<LogError>),
}

impl Inner {
    pub(super) fn new() -> Inner {
        Inner {
            view: View::new(Position::FIRST),
            opened: false,
            damage: None,
            session: None,
            superseded: false,
            awaited: SortedMap::new(),
        }
    }

    pub(super) fn session(&self) -> Option<&WriterSession> {
        self.session.as_ref()
    }

    pub(super) fn session_mut(&mut self, id: SessionId) -> Option<&mut WriterSession> {
        self.session.as_mut().filter(|session| session.id == id)
    }

    /// Starts a session. All entries of other writers must have been applied.
    pub(super) fn begin(&mut self, writer: Writer) -> SessionId {
        let id = SessionId::after(self.view.session());
        self.superseded = false;
        self.session = Some(WriterSession {
            id,
            writer,
            messages: 0,
            sent: VecDeque::new(),
            settled: 0,
            saving: false,
            put_off: 0,
        });
        id
    }

    /// Ends the session. Entries whose outcome is unknown are read from the log instead.
    pub(super) fn end(&mut self, id: SessionId) {
        if self.session_mut(id).is_none() {
            return;
        }
        self.session = None;
        self.superseded = true;
        for awaited in self.awaited.values_mut() {
            if let Some(wake) = awaited.wake.take() {
                // Fails if the caller no longer waits.
                let _ = wake.send(());
            }
        }
    }

    /// Applies the next entry. `known`: see [`View::apply_known`].
    ///
    /// # Errors
    /// When no writer can have written this entry. The variables are unusable from then on.
    pub(super) fn apply(
        &mut self,
        position: Position,
        data: &Bytes,
        known: Option<Message>,
    ) -> Result<(), Damage> {
        if position <= self.view.applied() {
            return Ok(());
        }
        let completed = self.view.apply_known(position, data, known).inspect_err(|damage| {
            tracing::error!(%damage, "the replicated log of variables is damaged");
            self.damage = Some(damage.clone());
        })?;
        for completed in completed {
            self.tell(completed);
        }
        if let Some(id) = self.session.as_ref().map(|session| session.id)
            && self.view.session() > Some(id)
        {
            self.end(id);
        }
        Ok(())
    }

    fn tell(&mut self, (id, outcome): Completed) {
        if let Some(awaited) = self.awaited.get_mut(&id) {
            awaited.outcome = Some(outcome);
            if let Some(wake) = awaited.wake.take() {
                let _ = wake.send(());
            }
        }
    }

    /// Records the outcome of a sent entry, and applies the entries that are next in the log.
    fn record_outcome(&mut self, id: SessionId, number: u64, fate: Fate) {
        let Some(session) = self.session.as_mut().filter(|session| session.id == id) else {
            return;
        };
        let place = number.checked_sub(session.settled);
        let place = place.and_then(|place| usize::try_from(place).ok());
        if let Some(sent) = place.and_then(|place| session.sent.get_mut(place)) {
            sent.fate = fate;
        }
        let mut ready = Vec::new();
        while let Some(sent) = session.sent.pop_front_if(|sent| !matches!(sent.fate, Fate::Open)) {
            if let Fate::At(position) = sent.fate {
                ready.push((position, sent));
            }
            session.settled += 1;
        }
        for (position, sent) in ready {
            if self.apply(position, &sent.data, sent.message).is_err() {
                self.end(id);
                return;
            }
        }
    }

    /// Returns the number of the next message in the session, and starts tracking its outcome.
    pub(super) fn number(&mut self, id: SessionId) -> Option<u64> {
        let session = self.session_mut(id)?;
        let message = session.messages;
        session.messages += 1;
        self.awaited.insert((id, message), Awaited::default());
        Some(message)
    }

    /// Returns the outcome of a message if it is known, and stops tracking it.
    pub(super) fn take_outcome(&mut self, id: (SessionId, u64)) -> Option<Outcome> {
        let outcome = self.awaited.get(&id)?.outcome?;
        self.awaited.remove(&id);
        Some(outcome)
    }

    /// Stops tracking a message. Returns `false` if it may have been in truncated entries that were
    /// never read.
    pub(super) fn forget(&mut self, id: (SessionId, u64)) -> bool {
        let awaited = self.awaited.remove(&id);
        awaited.is_none_or(|awaited| !awaited.skipped)
    }

    /// Continues at the new beginning of a truncated log, where a later checkpoint contains the
    /// variables.
    pub(super) fn skip_to(&mut self, begin: Position) {
        if let Some(id) = self.session().map(|session| session.id) {
            self.end(id);
        }
        for awaited in self.awaited.values_mut() {
            awaited.skipped = true;
        }
        self.view = View::new(begin);
    }

    /// Abandons a message that was written only in part.
    pub(super) fn give_up(&mut self, id: (SessionId, u64)) {
        self.forget(id);
        if self.session_mut(id.0).is_some() {
            self.view.give_up(id.1);
        }
    }

    /// Returns a channel that is notified when the outcome of a message is known, or when the
    /// session ends. `None` if there is nothing to wait for.
    pub(super) fn outcome_channel(
        &mut self,
        id: (SessionId, u64),
    ) -> Option<oneshot::Receiver<()>> {
        let lives = self.session.as_ref().is_some_and(|session| session.id == id.0);
        let awaited = self.awaited.get_mut(&id)?;
        if !lives || awaited.outcome.is_some() {
            return None;
        }
        let (sender, receiver) = oneshot::channel();
        awaited.wake = Some(sender);
        Some(receiver)
    }
}

impl Shared {
    /// Becomes the writer, if it is not already.
    pub(super) async fn start(&self) -> Result<SessionId, StorageError> {
        let _one = self.starting.lock().await;
        if let Some(session) = self.inner.lock().session() {
            return Ok(session.id);
        }
        if !self.options.here {
            // Ensures that the log has a leader, so that the current writer is not replaced by one
            // that cannot write.
            self.catch_up().await?;
        }
        let writer = self
            .take_over()
            .await
            .map_err(|error| StorageError::failed("become the writer of the log", error))?;
        // The previous writer can no longer write, and its entries are final.
        self.catch_up().await?;
        let id = self.inner.lock().begin(writer);
        let begin = Piece {
            kind: Kind::Begin,
            session: id,
            message: u64::MAX,
            index: 0,
            data: Bytes::new(),
        };
        let Ok(sending) = self.send(begin, None) else {
            return Err(StorageError::Superseded);
        };
        match sending.await {
            Ok(_) => Ok(id),
            Err(unsent) => {
                self.inner.lock().end(id);
                let (Unsent::Refused(error) | Unsent::Over(error) | Unsent::Unknown(error)) =
                    unsent;
                Err(StorageError::Failed {
                    doing: "become the writer of the log".to_owned(),
                    source: error,
                })
            }
        }
    }

    /// Replaces the current writer of the log. Retries until the timeout: while a log is starting,
    /// a replica may learn late that another one leads.
    async fn take_over(&self) -> Result<Writer, LogError> {
        let deadline = Instant::now() + self.options.patience;
        loop {
            let mut writer = self.log.writer();
            let starting = async {
                match self.options.here {
                    true => writer.start_here().await,
                    false => writer.start().await,
                }
            };
            let until = deadline.min(Instant::now() + ONE_TRY);
            let started = tokio::time::timeout_at(until, starting).await;
            match started.unwrap_or(Err(LogError::Ask(libproc::AskError::Timeout))) {
                Ok(_) => return Ok(writer),
                // Another replica leads, so retrying is pointless.
                Err(error @ LogError::Refused(Refused::NotLeader { .. })) if self.options.here => {
                    return Err(error);
                }
                Err(error) if Instant::now() >= deadline => return Err(error),
                Err(_) => tokio::time::sleep(AGAIN).await,
            }
        }
    }

    /// Sends an entry, with the `message` that it completes. The entries are written in the order of the calls.
    ///
    /// # Errors
    /// When the session is over.
    pub(super) fn send(
        &self,
        piece: Piece,
        message: Option<Message>,
    ) -> Result<impl Future<Output = Result<Position, Unsent>> + Send + '_, SessionOver> {
        let id = piece.session;
        let data = piece.encode();
        let mut inner = self.inner.lock();
        let session = inner.session_mut(id).ok_or(SessionOver)?;
        let appending = session.writer.append(data.clone());
        let number = session.settled + session.sent.len() as u64;
        let fate = Fate::Open;
        session.sent.push_back(Sent { data, message, fate });
        drop(inner);
        Ok(async move {
            let appended = tokio::time::timeout(self.options.patience, appending).await;
            let appended = appended.unwrap_or(Err(LogError::Ask(libproc::AskError::Timeout)));
            let mut inner = self.inner.lock();
            match appended {
                Ok(position) => {
                    inner.record_outcome(id, number, Fate::At(position));
                    Ok(position)
                }
                Err(error) => {
                    let unsent = unsent(error);
                    match unsent {
                        Unsent::Refused(_) => inner.record_outcome(id, number, Fate::Refused),
                        Unsent::Over(_) | Unsent::Unknown(_) => inner.end(id),
                    }
                    Err(unsent)
                }
            }
        })
    }
}

/// Error: the session has ended.
#[derive(Debug)]
pub(super) struct SessionOver;

/// Classifies an error by what it means for the entry and for the session.
fn unsent(error: LogError) -> Unsent {
    use libproc::AskError;
    let make = match &error {
        LogError::Refused(Refused::Busy | Refused::Full | Refused::TooLarge { .. }) => {
            Unsent::Refused
        }
        LogError::Refused(Refused::Unknown) => Unsent::Unknown,
        LogError::Refused(_) => Unsent::Over,
        // The request was not delivered.
        LogError::Ask(AskError::NoProcess | AskError::Refused | AskError::NotAccepted) => {
            Unsent::Over
        }
        _ => Unsent::Unknown,
    };
    make(Arc::new(error))
}
