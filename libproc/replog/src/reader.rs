//! Reading ranges of a log, and following it.

use std::collections::VecDeque;

use paxos::Position;

use crate::error::LogError;
use crate::log::Log;
use crate::protocol::{Appended, AwaitMore, Bounds, Entries, ReadEntries};

/// Reads chosen entries from one replica. The replica may lag behind the others: call
/// [`bounds`](Reader::bounds) first to read everything appended so far.
#[derive(Clone)]
pub struct Reader {
    log: Log,
}

impl Reader {
    pub(crate) fn new(log: Log) -> Reader {
        Reader { log }
    }

    /// Like [`Log::bounds`].
    ///
    /// # Errors
    /// Like [`Log::bounds`].
    pub async fn bounds(&self) -> Result<Bounds, LogError> {
        self.log.bounds().await
    }

    /// Returns all appended entries from `from` to `to` (inclusive) that this replica knows.
    ///
    /// # Errors
    /// [`Refused::Truncated`](crate::Refused::Truncated) when `from` was truncated,
    /// [`Refused::Damaged`](crate::Refused::Damaged) when this replica has lost an entry of the
    /// range.
    pub async fn read(&self, from: Position, to: Position) -> Result<Vec<Appended>, LogError> {
        let mut appended = Vec::new();
        let mut from = from;
        while from <= to {
            let entries = self.read_some(from, to).await?;
            if entries.next == from {
                break;
            }
            from = entries.next;
            appended.extend(entries.appended);
        }
        Ok(appended)
    }

    /// Returns the first entries of a range, as many as fit into one message. Continue at
    /// [`Entries::next`]. Returns no entries if the replica knows none from `from` on.
    ///
    /// # Errors
    /// Like [`read`](Reader::read).
    pub async fn read_some(&self, from: Position, to: Position) -> Result<Entries, LogError> {
        Ok(self.log.ask(ReadEntries { from, to }).await??)
    }

    /// Reads all entries starting at `from`, and waits for new ones at the end of the log.
    #[must_use]
    pub fn follow(&self, from: Position) -> Follower {
        Follower { log: self.log.clone(), next: from, read: VecDeque::new() }
    }
}

/// Reads existing entries first, and then new ones as they are appended.
pub struct Follower {
    log: Log,
    next: Position,
    read: VecDeque<Appended>,
}

impl Follower {
    /// Returns the next appended entry, waiting for it if necessary.
    ///
    /// # Errors
    /// Like [`Reader::read`].
    pub async fn next(&mut self) -> Result<Appended, LogError> {
        loop {
            if let Some(appended) = self.read.pop_front() {
                return Ok(appended);
            }
            let (from, to) = (self.next, Position::MAX);
            let entries: Entries = self.log.ask(ReadEntries { from, to }).await??;
            if entries.next == from {
                let known = from.previous();
                self.log.ask(AwaitMore { known }).await?;
                continue;
            }
            self.next = entries.next;
            self.read.extend(entries.appended);
        }
    }

    /// Returns the position from which the next entry is read.
    #[must_use]
    pub fn position(&self) -> Position {
        self.read.front().map_or(self.next, |first| first.position)
    }
}
