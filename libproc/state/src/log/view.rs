//! The variables as of a position of the log. Every reader applies the same entries in the same
//! order, so all have the same variables.

use bytes::Bytes;
use imbl::OrdMap;
use replog::Position;

use super::gathering::Gathering;
use super::record::{HEADER, Kind, Logged, Message, Piece, Saved, SessionId, Value};
use super::{COMMIT_MAX, delta};
use crate::Entry;

/// All variables. Cheap to clone: clones share their data.
pub(super) type Entries = OrdMap<String, Entry>;

/// Outcome of a complete message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    /// A commit. True if all variables were at their expected versions, so that it took effect.
    Changed(bool),
    /// Another kind of message.
    Noted,
    /// The message was ignored: pieces are missing, or a later session had started.
    Void,
}

/// Session and number of a complete message, and its outcome.
pub(super) type Completed = ((SessionId, u64), Outcome);

/// Error: a log entry that no writer can have written.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("position {position} of the log: {why}")]
pub(super) struct Damage {
    position: Position,
    why: String,
}

/// The variables as of a position of the log.
pub(super) struct View {
    /// Last position that has been applied.
    applied: Position,
    base: Base,
    session: Option<SessionId>,
    gathering: Gathering,
    entries: Entries,
    weight: u64,
    /// Size in bytes of all commits applied so far.
    grown: u64,
    /// Value of `grown` when the last complete checkpoint was started.
    saved: u64,
    /// The checkpoint being written, and the value of `grown` when it was started.
    saving: Option<((SessionId, u64), u64)>,
}

/// Whether the variables before the first applied position are known.
enum Base {
    /// All variables are known.
    Known,
    /// The log is read from the middle: collects commits until a checkpoint contains all variables.
    Awaited { commits: Vec<Commit>, of: Option<(SessionId, u64)>, entries: Entries },
}

/// A commit that cannot be applied before the next checkpoint.
struct Commit {
    position: Position,
    session: SessionId,
    message: u64,
    changes: Vec<Logged>,
}

impl View {
    /// Creates the view of a log that begins at `begin`.
    pub(super) fn new(begin: Position) -> View {
        let base = match begin <= Position::FIRST {
            true => Base::Known,
            false => Base::Awaited { commits: Vec::new(), of: None, entries: Entries::new() },
        };
        View {
            applied: begin.previous(),
            base,
            session: None,
            gathering: Gathering::default(),
            entries: Entries::new(),
            weight: 0,
            grown: 0,
            saved: 0,
            saving: None,
        }
    }

    /// Returns the last position that has been applied.
    pub(super) fn applied(&self) -> Position {
        self.applied
    }

    /// Marks all positions up to `to` as applied.
    pub(super) fn advance(&mut self, to: Position) {
        self.applied = self.applied.max(to);
    }

    /// Returns true if all variables are known. Otherwise a checkpoint must be read first.
    pub(super) fn is_known(&self) -> bool {
        matches!(self.base, Base::Known)
    }

    pub(super) fn session(&self) -> Option<SessionId> {
        self.session
    }

    pub(super) fn get(&self, name: &str) -> Option<&Entry> {
        self.entries.get(name)
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.entries.keys().cloned().collect()
    }

    pub(super) fn entries(&self) -> &Entries {
        &self.entries
    }

    pub(super) fn growth(&self) -> u64 {
        self.grown - self.saved
    }

    pub(super) fn weight(&self) -> u64 {
        self.weight
    }

    /// Returns the first position that a reader with these variables still needs.
    pub(super) fn needed_from(&self) -> Position {
        let next = self.applied.next();
        self.gathering.first().map_or(next, |first| first.min(next))
    }

    /// Drops the pieces of a message that its writer has abandoned. Must only be called by that
    /// writer.
    pub(super) fn give_up(&mut self, message: u64) {
        self.gathering.give_up(message);
    }

    /// Applies the next entry of the log.
    ///
    /// # Errors
    /// When no writer can have written the entry.
    pub(super) fn apply(
        &mut self,
        position: Position,
        data: &Bytes,
    ) -> Result<Vec<Completed>, Damage> {
        self.apply_known(position, data, None)
    }

    /// Like [`apply`](View::apply), for a writer that still has the message which this entry completes. `None`: it is
    /// decoded.
    pub(super) fn apply_known(
        &mut self,
        position: Position,
        data: &Bytes,
        known: Option<Message>,
    ) -> Result<Vec<Completed>, Damage> {
        let damage = |why| Damage { position, why };
        let piece = Piece::decode(data).map_err(damage)?;
        self.applied = position;
        if self.session.is_some_and(|session| session > piece.session) {
            return Ok(self.void(&piece));
        }
        if self.session != Some(piece.session) {
            self.session = Some(piece.session);
            self.gathering = Gathering::default();
        }
        let (session, message) = (piece.session, piece.message);
        let last = piece.kind == Kind::Last;
        let Some(bytes) = self.gathering.add(position, piece) else {
            return Ok(match last {
                true => vec![((session, message), Outcome::Void)],
                false => Vec::new(),
            });
        };
        let size = bytes.len() + HEADER;
        match known.map_or_else(|| Message::decode(&bytes), Ok).map_err(damage)? {
            Message::Changes(changes) => {
                self.grown += size as u64;
                let commit = Commit { position, session, message, changes };
                match &mut self.base {
                    Base::Known => Ok(vec![self.make(commit)?]),
                    Base::Awaited { commits, .. } => {
                        commits.push(commit);
                        Ok(Vec::new())
                    }
                }
            }
            Message::Saved { at, entries } => {
                self.keep((session, at), entries);
                Ok(vec![((session, message), Outcome::Noted)])
            }
            Message::Checkpoint { at, begin, count, session: then } => {
                let mut completed = self.finish((session, at), count, then)?;
                self.gathering.forget_before(Position(begin));
                completed.push(((session, message), Outcome::Noted));
                Ok(completed)
            }
        }
    }

    fn void(&self, piece: &Piece) -> Vec<Completed> {
        match piece.kind {
            Kind::Last => vec![((piece.session, piece.message), Outcome::Void)],
            Kind::Begin | Kind::More => Vec::new(),
        }
    }

    /// Applies a commit if all variables are at their expected versions.
    fn make(&mut self, commit: Commit) -> Result<Completed, Damage> {
        let Commit { position, session, message, changes } = commit;
        let id = (session, message);
        if self.session.is_some_and(|now| now > session) {
            return Ok((id, Outcome::Void));
        }
        let holds = |change: &Logged| {
            let (name, expected) = change.expects();
            self.entries.get(name).map(|entry| entry.version) == expected
        };
        if !changes.iter().all(holds) {
            return Ok((id, Outcome::Changed(false)));
        }
        // All new values are computed before the first change, so that a damaged commit changes
        // nothing.
        let mut made = Vec::with_capacity(changes.len());
        for change in changes {
            match change {
                Logged::Set { name, version, value, expected } => {
                    let value = self.value(&name, value);
                    let value = value.ok_or_else(|| Damage {
                        position,
                        why: format!("the logged difference does not fit the value of {name:?}"),
                    })?;
                    made.push((name, Some((version, value, expected))));
                }
                Logged::Expunge { name, .. } => made.push((name, None)),
                Logged::Check { .. } => {}
            }
        }
        for (name, new) in made {
            match new {
                Some((version, value, expected)) => {
                    self.set(Entry { name, version, value }, expected.is_some());
                }
                None => self.weight -= self.entries.remove(&name).as_ref().map_or(0, Entry::weight),
            }
        }
        Ok((id, Outcome::Changed(true)))
    }

    fn set(&mut self, entry: Entry, exists: bool) {
        self.weight += entry.weight();
        match exists.then(|| self.entries.get_mut(&entry.name)).flatten() {
            Some(stored) => {
                self.weight -= stored.weight();
                (stored.version, stored.value) = (entry.version, entry.value);
            }
            None => {
                let before = self.entries.insert(entry.name.clone(), entry);
                self.weight -= before.as_ref().map_or(0, Entry::weight);
            }
        }
    }

    /// Returns the new value of a variable. `None` if the logged difference does not fit the
    /// current value.
    fn value(&self, name: &str, value: Value) -> Option<Bytes> {
        match value {
            Value::Whole(value) => Some(value),
            Value::Delta { edits, crc } => {
                let old = &self.entries.get(name)?.value;
                let new = delta::apply(old, &edits, COMMIT_MAX)?;
                (crc32fast::hash(&new) == crc).then_some(new)
            }
        }
    }

    /// Processes a part of a checkpoint.
    fn keep(&mut self, checkpoint: (SessionId, u64), saved: Vec<Saved>) {
        if self.saving.map(|(saving, _)| saving) != Some(checkpoint) {
            self.saving = Some((checkpoint, self.grown));
        }
        let Base::Awaited { of, entries, .. } = &mut self.base else {
            return;
        };
        if *of != Some(checkpoint) {
            *of = Some(checkpoint);
            *entries = Entries::new();
        }
        for Saved { name, version, value } in saved {
            let entry = Entry { name: name.clone(), version, value };
            entries.insert(name, entry);
        }
    }

    /// Processes the end of a checkpoint. Returns the outcomes of the commits that waited for it.
    fn finish(
        &mut self,
        checkpoint: (SessionId, u64),
        count: u64,
        session: Option<SessionId>,
    ) -> Result<Vec<Completed>, Damage> {
        let began = self.saving.filter(|(saving, _)| *saving == checkpoint);
        self.saved = began.map_or(self.grown, |(_, grown)| grown);
        self.saving = None;
        let Base::Awaited { commits, of, entries } = &mut self.base else {
            return Ok(Vec::new());
        };
        let is_it = *of == Some(checkpoint) || count == 0;
        if count == 0 {
            *entries = Entries::new();
        }
        if !is_it || entries.len() as u64 != count {
            // Parts of this checkpoint are missing, as it started before the first entry read: wait
            // for the next one.
            return Ok(Vec::new());
        }
        let commits = std::mem::take(commits);
        self.entries = std::mem::take(entries);
        self.weight = self.entries.values().map(Entry::weight).sum();
        self.base = Base::Known;
        // Each commit is applied in the state of the session that wrote it.
        let now = std::mem::replace(&mut self.session, session);
        let mut completed = Vec::new();
        for commit in commits {
            if commit.position > Position(checkpoint.1) {
                self.session = self.session.max(Some(commit.session));
                completed.push(self.make(commit)?);
            }
        }
        self.session = now;
        Ok(completed)
    }
}

#[cfg(test)]
mod tests;
