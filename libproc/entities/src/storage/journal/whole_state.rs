//! States that are stored whole, without an event. Such a state becomes the snapshot of its entity, so every release
//! reads it.

use bytes::Bytes;
use serde_bytes::ByteBuf;
use state::Change;
use values::Fields;

use super::{BYTES_MAX, EVENTS_MAX, Journal, Stored};

/// A state that the next write stores.
#[derive(Debug, Clone)]
pub(super) struct NewState {
    encoded: Bytes,
    /// Number of the record's events that it contains.
    events: usize,
}

#[derive(Debug, Clone, Default)]
pub(super) struct WholeState {
    /// The state after all changes so far. `None`: it was not encoded since the last event.
    pub(super) current: Option<Bytes>,
    pub(super) unwritten: Option<NewState>,
    /// Stored fields that a later version has added. They are stored again with each state.
    pub(super) unknown: Fields,
    /// Names that this version or a writer of the stored state knows. `None`: this version knows all of them.
    pub(super) shared_schema: Option<ByteBuf>,
    /// [`Record::before`](crate::forms::record::Record::before) of a snapshot that this version completes with defaults
    /// or converts. `None`: the entity has started with exactly its stored values.
    incomplete_at: Option<u64>,
}

impl Journal {
    /// Returns the state after all changes so far. Calls `encode` if it is not known.
    pub(crate) fn current_state(&mut self, encode: impl FnOnce() -> Vec<u8>) -> Bytes {
        self.whole.current.get_or_insert_with(|| encode().into()).clone()
    }

    /// Frees the encoded state, so that the next method that can change the state encodes it again.
    pub(crate) fn forget_current_state(&mut self) {
        self.whole.current = None;
    }

    /// Returns the size of the stored snapshot in bytes.
    #[inline]
    pub(crate) fn snapshot_bytes(&self) -> usize {
        self.stored.sizes.snapshot
    }

    /// Returns the size of the state, posts, events and work that wait for the write in progress, in bytes.
    #[inline]
    pub(crate) fn next_write_bytes(&self) -> usize {
        let state = self.whole.unwritten.as_ref().map_or(0, |state| state.encoded.len());
        if self.is_writing { state + self.unwritten_bytes } else { 0 }
    }

    /// Stores this state with the next write, in place of all events so far.
    pub(crate) fn replace_state(&mut self, encoded: Bytes) {
        self.whole.current = Some(encoded.clone());
        let state = NewState { encoded, events: self.record.events.len() };
        let before = self.whole.unwritten.replace(state);
        self.begun.unwritten.get_or_insert(before);
        self.length += 1;
    }

    /// Returns true if the entity has neither a state nor an event so far.
    pub(crate) fn is_new(&self) -> bool {
        self.record.length() == 0 && self.whole.unwritten.is_none()
    }

    pub(crate) fn mark_incomplete(&mut self) {
        self.whole.incomplete_at = Some(self.record.before);
    }

    /// Returns true if the state has values that come from the program, and not from the store. The next change must
    /// store them, because a later version may have other defaults.
    pub(crate) fn has_unstored_values(&self) -> bool {
        self.is_new()
            || self.whole.incomplete_at == Some(self.record.before)
                && self.whole.unwritten.is_none()
    }

    /// Prevents snapshots of the state in memory, which no longer matches the stored one.
    pub(crate) fn distrust_state(&mut self) {
        self.is_state_unknown = true;
    }

    pub(crate) fn record(&self) -> &crate::forms::record::Record {
        &self.record
    }

    /// Returns true if the stored state may have fields that this version does not know.
    pub(crate) fn may_have_unknown_fields(&self) -> bool {
        self.schema.is_none()
    }

    pub(crate) fn preserve(&mut self, unknown: Fields) {
        self.whole.unknown = unknown;
    }

    pub(crate) fn set_shared_schema(&mut self, schema: ByteBuf) {
        self.whole.shared_schema = Some(schema);
    }

    /// Replaces the unwritten state by the current one if too many events follow it for a record.
    pub(super) fn absorb_events(&mut self, state: &dyn Fn() -> Option<Vec<u8>>) {
        let events = self.record.events.len();
        let is_due = (events > EVENTS_MAX || self.bytes > BYTES_MAX)
            && self.schema.is_some()
            && !self.is_state_unknown;
        if let Some(unwritten) = self.whole.unwritten.as_mut().filter(|_| is_due)
            && let Some(encoded) = state()
        {
            *unwritten = NewState { encoded: encoded.into(), events };
        }
    }

    /// Adds the changes that store the unwritten state, if there is one. Later events stay in the record.
    pub(super) fn write_state(&mut self, stored: &mut Stored, changes: &mut Vec<Change>) {
        let Some(NewState { encoded, events }) = self.whole.unwritten.take() else {
            return;
        };
        let later = self.record.events.split_off(events);
        let schema = self.schema.clone().or_else(|| self.whole.shared_schema.clone());
        let state = match self.whole.unknown.is_empty() {
            true => encoded,
            false => self.whole.unknown.added_to(&encoded).into(),
        };
        self.replace_events(schema.unwrap_or_default(), state, stored, changes);
        self.record.before += 1; // readers notice a new snapshot by this number
        self.bytes = later.iter().map(|event| event.len()).sum();
        self.record.events = later;
    }
}
