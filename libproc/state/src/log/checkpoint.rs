//! Checkpoints: writes all variables to the log again, so that older entries can be truncated.
//!
//! A checkpoint contains all variables as of one position. The copy is cheap because the map is
//! shared. Commits continue meanwhile: they are in the log after that position, and the log is
//! truncated up to it.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use replog::Position;

use super::Shared;
use super::record::{Message, Saved, SessionId};
use super::view::{Entries, Outcome};

/// Maximum number of log entries written as one message of a checkpoint.
const PIECES: usize = 16;

/// All variables as of one position of the log.
struct Moment {
    /// Last position that has been applied.
    at: Position,
    /// First position that is still needed by a reader that has these variables.
    begin: Position,
    entries: Entries,
    session: Option<SessionId>,
}

impl Shared {
    /// Starts writing a checkpoint in the background, if the log has grown enough since the last
    /// one.
    pub(super) fn save_if_grown(self: &Arc<Self>, id: SessionId) {
        let mut inner = self.inner.lock();
        let view = &inner.view;
        let most = self.options.checkpoint_bytes.max(view.weight());
        let moment = Moment {
            at: view.applied(),
            begin: view.needed_from(),
            entries: view.entries().clone(),
            session: view.session(),
        };
        let growth = view.growth();
        let Some(session) = inner.session_mut(id) else {
            return;
        };
        if session.saving || growth < most + session.put_off {
            return;
        }
        session.saving = true;
        drop(inner);
        let this = self.clone();
        self.background.start(async move {
            let saved = this.save(id, moment).await;
            let mut inner = this.inner.lock();
            if let Some(session) = inner.session_mut(id) {
                session.saving = false;
                session.put_off = match saved {
                    Some(()) => 0,
                    // The checkpoint failed: wait for more growth before trying again.
                    None => growth - most + this.options.checkpoint_bytes,
                };
            }
        });
    }

    /// Writes a checkpoint and truncates the log. Returns `None` if it could not be completed.
    async fn save(&self, id: SessionId, moment: Moment) -> Option<()> {
        let at = moment.at.0;
        let most = self.piece_bytes.load(Ordering::Relaxed) * PIECES;
        let mut some = Vec::new();
        let mut bytes = 0;
        for entry in moment.entries.values() {
            bytes += entry.name.len() + entry.value.len();
            some.push(Saved {
                name: entry.name.clone(),
                version: entry.version,
                value: entry.value.clone(),
            });
            if bytes >= most {
                let entries = std::mem::take(&mut some);
                self.note(id, Message::Saved { at, entries }).await?;
                bytes = 0;
            }
        }
        if !some.is_empty() {
            let entries = some;
            self.note(id, Message::Saved { at, entries }).await?;
        }
        let checkpoint = Message::Checkpoint {
            at,
            begin: moment.begin.0,
            count: moment.entries.len() as u64,
            session: moment.session,
        };
        self.note(id, checkpoint).await?;
        let truncating = {
            let mut inner = self.inner.lock();
            let session = inner.session_mut(id)?;
            session.writer.truncate(moment.begin)
        };
        match tokio::time::timeout(self.options.patience, truncating).await {
            Ok(Ok(_)) => Some(()),
            Ok(Err(error)) => {
                tracing::warn!(%error, "cannot truncate the replicated log of variables");
                None
            }
            Err(_) => None,
        }
    }

    /// Writes a message that contains no commit.
    async fn note(&self, id: SessionId, message: Message) -> Option<()> {
        match self.write(id, message.encode(), message).await {
            Ok(Outcome::Noted) => Some(()),
            _ => None,
        }
    }
}
