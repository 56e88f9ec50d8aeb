//! The journal of an entity: tracks which events are stored and which must be written next.
//! Performs no I/O: writes are returned as changes.

mod creation;
mod derived;
mod overflow;
mod pending;
mod promises;
mod published;
mod tasks;
mod timers;
mod whole_state;
mod work;

use std::sync::Arc;

use bytes::Bytes;
use delivery::RequestId;
use serde_bytes::ByteBuf;
use small_code::{SortedMap, SortedSet};
use state::{Change, Version};

use crate::forms::fingerprint::Fingerprint;
use crate::forms::index::Entries;
use crate::forms::level::{Level, SharedLevel};
use crate::forms::post::Post;
use crate::forms::published::Published;
use crate::forms::record::{Names, Record, encode, set};
use crate::forms::task::entry_name;
use crate::forms::work::StoredWork;
use crate::storage::erasing::Erase;
use crate::storage::replies::{Recalled, Replies};
use crate::storage::spared::{SPARED_MS, spare};
use pending::PendingWork;
use promises::PromiseIndex;
use whole_state::{NewState, WholeState};
use work::Place;

pub(crate) use overflow::Overflow;
pub(crate) use timers::DueTimer;

/// Maximum number of events in a record before a snapshot replaces them, or an archive takes them
/// over. Each write repeats all events of the record.
const EVENTS_MAX: usize = 64;
/// Maximum size of these events in bytes.
const BYTES_MAX: usize = 32 << 10;
/// Size in bytes from which events move to an archive before a snapshot is due, in storages that
/// [rewrite the whole record](state::Storage::rewrites_values).
const REWRITTEN_MAX: usize = 1 << 10;
/// See [`Journal::is_congested`], in bytes.
const UNWRITTEN_MAX: usize = 2 << 20;

/// Events of an entity since its last snapshot.
#[derive(Debug, Clone)]
pub(crate) struct Journal {
    names: Names,
    record: Record,
    /// Includes the write in progress, because no other one follows if it fails.
    stored: Stored,
    /// See [`Write::creates`]. `None`: the record exists.
    creation: Option<Box<Change>>,
    /// Schema of this node's version of the entity. `None` if it does not know all stored fields, so
    /// that a snapshot would lose some.
    schema: Option<ByteBuf>,
    /// Size of the events in the record, in bytes.
    bytes: usize,
    replies: Replies,
    /// Changes of other variables for the next write: posts that were sent or handled.
    others: Vec<Change>,
    /// True if a timer was removed, and this waits for a write that is needed anyway.
    has_forgotten: bool,
    /// Kinds and keys of the receivers of the new posts.
    receivers: Vec<(&'static str, String)>,
    /// True if the entity must be started again when it ends now.
    is_unfinished: bool,
    /// True if the last write has marked the entity as unfinished.
    is_marked: bool,
    /// Number of events and other changes, and how many of them are stored.
    length: u64,
    stored_length: u64,
    /// The JSON copy for the next write. `None`: it stays as it is.
    json: Option<Vec<u8>>,
    /// Length of the record up to which no JSON copy is written.
    json_from: u64,
    /// See [`REWRITTEN_MAX`].
    archives_early: bool,
    /// True if the storage [limits commits](state::Storage::limits_commits), so that new work stays in the record.
    limits_commits: bool,
    /// Level of the store.
    level: Arc<SharedLevel>,
    /// Time that the last write has put into the index of timers of level 1. `None`: it has put none.
    earlier_due_ms: Option<u64>,
    is_writing: bool,
    /// True if the state must not be stored as a snapshot, because a handler has panicked.
    is_state_unknown: bool,
    /// True if the next write removes the entity.
    is_deleted: bool,
    /// The replies whose values are then erased, their requests in the record, and the time of the deletion.
    erases: (Erase, Vec<RequestId>, u64),
    whole: WholeState,
    pending: PendingWork,
    /// `None`: this instance has not needed it yet.
    promise_index: Option<Box<PromiseIndex>>,
    /// `None`: the record has all work.
    overflow: Option<Box<Overflow>>,
    has_had_tasks: bool,
    /// Size of the posts, events and pending work for the next write, in bytes.
    unwritten_bytes: usize,
    /// Random id in the positions of the events that this instance publishes. `None`: it has published none.
    writer: Option<u64>,
    /// Highest [sequence](crate::forms::timing::Timing::sequence) of a timer so far.
    sequence: u64,
    begun: Begun,
}

/// State of a journal before the current handler, to undo what it has changed.
#[derive(Debug, Clone, Default)]
struct Begun {
    length: u64,
    events: usize,
    bytes: usize,
    /// Changed work with its previous values, in the order of the changes.
    work: Vec<(String, Place, Option<StoredWork>)>,
    /// See [`Journal::handler_time`]. `None`: the handler has not set a timer.
    time_ms: Option<u64>,
    marks: Vec<timers::MarkChange>,
    /// The unwritten state before the handler replaced it. `None`: it has not.
    unwritten: Option<Option<NewState>>,
    /// Number of replies to remember.
    replies: usize,
    others: usize,
    receivers: usize,
    pending: usize,
    published: Option<Published>,
    /// The entries in indexes before the handler changed them. `None`: it has not.
    indexed: Option<Entries>,
}

/// Versions of an entity's variables in the store.
#[derive(Debug, Clone)]
pub(crate) struct Stored {
    pub(crate) record: Version,
    pub(crate) snapshot: Option<Version>,
    pub(crate) archives: Vec<Version>,
    /// `None`: the entity is not marked as unfinished.
    pub(crate) unfinished: Option<Version>,
    /// The entry in the index of timers, with its time. `None`: there is none.
    pub(crate) due: Option<(u64, Version)>,
    pub(crate) json: Option<Version>,
    /// The entries in indexes.
    pub(crate) indexed: SortedMap<String, Version>,
    /// The entries in the queue of tasks, by their ids.
    pub(crate) tasks: SortedMap<String, Version>,
    pub(crate) sizes: Sizes,
}

/// Sizes of an entity's variables in bytes.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Sizes {
    pub(crate) record: usize,
    pub(crate) snapshot: usize,
    pub(crate) archives: usize,
}

impl Stored {
    /// Returns the versions of an entity that has only a record.
    pub(crate) fn new(record: Version) -> Stored {
        let (archives, indexed, tasks, sizes) = Default::default();
        Stored {
            record,
            snapshot: None,
            archives,
            unfinished: None,
            due: None,
            json: None,
            indexed,
            tasks,
            sizes,
        }
    }
}

/// One write to the store. It succeeds or fails as a whole.
#[derive(Debug)]
pub(crate) struct Write {
    pub(crate) changes: Arc<[Change]>,
    pub(crate) was: Version,
    pub(crate) becomes: Version,
    /// The condition on which this write creates the record. `None`: the record exists, with the version `was`.
    pub(crate) creates: Option<Box<Change>>,
    up_to: u64,
    /// The entity's new entry in the index of timers of level 1. `None`: that index does not change.
    pub(crate) earlier_index: Option<Option<u64>>,
    /// Names and record of the entity if the write removes it. `changes` then lack the record.
    pub(crate) removes: Option<Box<(Names, Record, Erase)>>,
    /// Kinds and keys of the entities to which it posts.
    pub(crate) receivers: SortedSet<(&'static str, String)>,
}

impl Write {
    /// Returns the name of the record, unless the write removes it.
    pub(crate) fn record(&self) -> &str {
        self.changes.last().map_or("", Change::name)
    }

    /// Returns the kind and the key of the entity.
    pub(crate) fn entity(&self) -> (&str, &str) {
        crate::forms::post::entity_of(
            self.removes.as_ref().map_or(self.record(), |it| &it.0.record),
        )
    }
}

impl Journal {
    /// Creates the journal of an entity as it was read from the store.
    pub(crate) fn new(
        names: Names,
        record: Record,
        stored: Stored,
        schema: Option<ByteBuf>,
        replies: Replies,
    ) -> Journal {
        let published = record.published;
        Journal {
            replies,
            creation: None,
            others: Vec::new(),
            has_forgotten: false,
            has_had_tasks: record.work.values().any(|work| work.task_id().is_some()),
            receivers: Vec::new(),
            is_unfinished: stored.unfinished.is_some(),
            is_marked: stored.unfinished.is_some(),
            length: record.length(),
            stored_length: record.length(),
            json: None,
            json_from: 0,
            archives_early: false,
            limits_commits: false,
            level: Arc::new(SharedLevel::new(Level::LATEST)),
            earlier_due_ms: None,
            sequence: record
                .work
                .values()
                .map(|work| work.stored_timer().sequence())
                .max()
                .unwrap_or(0),
            bytes: record.events.iter().map(|event| event.len()).sum(),
            names,
            record,
            stored,
            schema,
            is_writing: false,
            is_state_unknown: false,
            is_deleted: false,
            erases: (Erase::Reads, Vec::new(), 0),
            whole: WholeState::default(),
            pending: PendingWork::default(),
            promise_index: None,
            overflow: None,
            unwritten_bytes: 0,
            writer: None,
            begun: Begun { published, ..Begun::default() },
        }
    }

    /// Makes [`length`](Journal::length) begin at least at this number. Call this before the first change.
    pub(crate) fn continue_from(&mut self, length: u64) {
        self.length = self.length.max(length);
        self.stored_length = self.length;
    }

    pub(crate) fn set_level(&mut self, level: Arc<SharedLevel>) {
        self.level = level;
    }

    /// See [`REWRITTEN_MAX`].
    pub(crate) fn set_archives_early(&mut self, archives_early: bool) {
        self.archives_early = archives_early;
    }

    pub(crate) fn set_limits_commits(&mut self, limits_commits: bool) {
        self.limits_commits = limits_commits;
    }

    pub(crate) fn limits_commits(&self) -> bool {
        self.limits_commits
    }

    /// Returns the size of everything that the entity has stored, in bytes.
    pub(crate) fn stored_bytes(&self) -> usize {
        let Sizes { record, snapshot, archives } = self.stored.sizes;
        record
            + snapshot
            + archives
            + self.replies.weight()
            + self.overflow.as_deref().map_or(0, Overflow::bytes)
            + self.pending.bytes()
    }

    /// Called before each handler of the entity.
    pub(crate) fn begin(&mut self) {
        self.begun.length = self.length;
        self.begun.events = self.record.events.len();
        self.begun.bytes = self.bytes;
        self.begun.work.clear();
        self.begun.marks.clear();
        self.begun.unwritten = None;
        self.begun.time_ms = None;
        self.begun.replies = 0;
        self.begun.others = self.others.len();
        self.begun.receivers = self.receivers.len();
        self.begun.pending = self.pending.change_count();
        self.begun.published = self.record.published;
        self.begun.indexed = None;
    }

    /// Returns true if the current handler has changed anything since its last write.
    pub(crate) fn has_changed(&self) -> bool {
        self.length != self.begun.length
    }

    /// Returns true if the current handler has applied events since its last write, or deleted the entity.
    pub(crate) fn has_changed_state(&self) -> bool {
        self.record.events.len() != self.begun.events
            || self.begun.unwritten.is_some()
            || self.is_deleted
    }

    /// Returns the number of messages that the current handler has posted since its last write.
    pub(crate) fn new_posts(&self) -> usize {
        self.receivers.len() - self.begun.receivers
    }

    /// Removes what the current handler has changed since its last write. `is_intact` is true if the state
    /// still matches the remaining events.
    pub(crate) fn undo(&mut self, is_intact: bool) {
        self.is_state_unknown |= !is_intact;
        self.others.truncate(self.begun.others);
        self.receivers.truncate(self.begun.receivers);
        self.is_deleted = false;
        self.has_forgotten = false;
        self.length = self.begun.length;
        self.record.events.truncate(self.begun.events);
        self.bytes = self.begun.bytes;
        self.undo_work();
        self.undo_marks();
        self.pending.undo(self.begun.pending);
        self.record.published = self.begun.published;
        if let Some(before) = self.begun.indexed.take() {
            self.record.indexed = before;
        }
        if let Some(before) = self.begun.unwritten.take() {
            (self.whole.unwritten, self.whole.current) = (before, None);
        }
        let replies = &mut self.record.replies;
        replies.truncate(replies.len().saturating_sub(self.begun.replies));
    }

    /// Returns a copy for [`roll_back`](Journal::roll_back), and invalidates earlier copies. It lacks the parts that
    /// may be large. The overflow and the pending work instead save each item before they change it.
    pub(crate) fn checkpoint(&mut self) -> Journal {
        let (replies, pending) = (self.replies.checkpoint(), self.pending.checkpoint());
        let overflow = self.overflow.as_mut().map(|overflow| Box::new(overflow.checkpoint()));
        let large = (
            std::mem::replace(&mut self.replies, replies),
            std::mem::replace(&mut self.pending, pending),
            std::mem::replace(&mut self.overflow, overflow),
            self.promise_index.take(),
        );
        let copy = self.clone();
        (self.replies, self.pending, self.overflow, self.promise_index) = large;
        copy
    }

    /// Invalidates the last checkpoint, and stops saving items for it.
    pub(crate) fn release_checkpoint(&mut self) {
        self.pending.release_checkpoint();
        if let Some(overflow) = &mut self.overflow {
            overflow.release_checkpoint();
        }
    }

    /// Returns to a copy from before a write that was refused. The counters continue, because names and the order of
    /// timers derive from them.
    pub(crate) fn roll_back(&mut self, mut earlier: Journal) {
        self.replies.roll_back(&earlier.replies);
        std::mem::swap(&mut self.replies, &mut earlier.replies);
        earlier.pending = std::mem::take(&mut self.pending).rolled_back(earlier.pending);
        let overflows = self.overflow.take().zip(earlier.overflow);
        earlier.overflow =
            overflows.map(|(current, earlier)| Box::new(current.rolled_back(*earlier)));
        let (length, sequence) = (self.length, self.sequence);
        *self = Journal { length, sequence, stored_length: length - earlier.unstored(), ..earlier };
        self.begin();
    }

    /// Removes the entity with the next write, and the values of earlier replies.
    pub(crate) fn delete(&mut self, erase: Erase, now_ms: u64) {
        let earlier = self.record.replies.len().saturating_sub(self.begun.replies);
        let earlier = self.record.replies.iter().take(earlier).filter(|it| erase.covers(it));
        self.erases = (erase, earlier.map(|replied| replied.request).collect(), now_ms);
        self.length += u64::from(!self.is_deleted);
        self.is_deleted = true;
    }

    /// Returns true if the entity is being removed.
    pub(crate) fn is_deleted(&self) -> bool {
        self.is_deleted
    }

    /// Returns the epoch: the number of times that the entity was taken over.
    pub(crate) fn epoch(&self) -> u64 {
        self.record.epoch
    }

    /// Adds a change of another variable to the next write.
    pub(crate) fn add(&mut self, change: Change) {
        self.length += 1;
        if let Change::Set { entry, .. } = &change {
            self.unwritten_bytes += entry.value.len();
        }
        self.others.push(change);
    }

    /// Returns true if the next write is so large that further handlers must wait. Stores limit the size of a commit.
    pub(crate) fn is_congested(&self) -> bool {
        self.is_writing && self.unwritten_bytes > UNWRITTEN_MAX
    }

    /// Like [`add`](Journal::add), but the change waits for a write that is needed anyway.
    pub(crate) fn attach(&mut self, change: Change) {
        self.others.push(change);
    }

    /// Discards the [attached](Journal::attach) change of a variable. Returns false if a write has taken it.
    pub(crate) fn detach(&mut self, name: &str) -> bool {
        let position = self.others.iter().position(|change| change.name() == name);
        position.map(|position| self.others.remove(position)).is_some()
    }

    /// Makes a write necessary if an [attached](Journal::attach) change is still waiting for one.
    pub(crate) fn require_attached(&mut self) {
        self.length += u64::from(!self.others.is_empty() || self.has_forgotten);
    }

    /// Adds a post to the entity with this kind and key to the next write.
    pub(crate) fn post(&mut self, kind: &'static str, key: &str, post: &Post) {
        self.add(post.addition((kind, key), self.epoch(), self.length));
        self.receivers.push((kind, key.to_owned()));
    }

    pub(crate) fn is_unfinished(&self) -> bool {
        self.is_unfinished
    }

    /// Sets whether the entity has work in progress. Only a write that is needed anyway adds the mark, because
    /// work that has stored nothing leaves nothing to continue.
    pub(crate) fn set_unfinished(&mut self, is_unfinished: bool) {
        self.length += u64::from(self.is_marked && self.is_unfinished && !is_unfinished);
        self.is_unfinished = is_unfinished;
    }

    /// Returns the number of events and other changes, stored or not.
    pub(crate) fn length(&self) -> u64 {
        self.length
    }

    pub(crate) fn is_writing(&self) -> bool {
        self.is_writing
    }

    pub(crate) fn stored_length(&self) -> u64 {
        self.stored_length
    }

    /// Returns true if all events and timers are stored.
    pub(crate) fn is_settled(&self) -> bool {
        self.stored_length == self.length
    }

    pub(crate) fn recall(&mut self, request: RequestId, now_ms: u64) -> Recalled<'_> {
        self.replies.recall(&self.record, request, now_ms)
    }

    /// See [`Replies::is_reused`].
    pub(crate) fn is_reused(
        &mut self,
        request: RequestId,
        message: &Fingerprint,
        now_ms: u64,
    ) -> bool {
        self.replies.is_reused(&self.record, request, message, now_ms)
    }

    /// Remembers the reply to a request. It is stored with the events: see [`Replies::remember`].
    pub(crate) fn remember(
        &mut self,
        request: (RequestId, Option<Fingerprint>),
        reply: Vec<u8>,
        now_ms: u64,
    ) {
        let is_read = !self.has_changed() && request.1.is_some();
        self.length += 1;
        self.begun.replies += 1;
        self.replies.remember(&mut self.record, request, reply, now_ms);
        if let Some(replied) = self.record.replies.back_mut() {
            replied.is_read = is_read;
        }
    }

    /// Marks the last reply as the outcome of a promise, which a deletion [spares](crate::storage::spared) for a while.
    pub(crate) fn spare_last_reply(&mut self, now_ms: u64) {
        if let Some(replied) = self.record.replies.back_mut() {
            replied.spared_until_ms = Some(now_ms + SPARED_MS);
        }
    }

    /// See [`Replies::keep_together`].
    pub(crate) fn keep_replies_together(&mut self) {
        self.replies.keep_together();
    }

    /// Returns the number of events and changed timers that are not stored yet.
    pub(crate) fn unstored(&self) -> u64 {
        self.length - self.stored_length
    }

    pub(crate) fn append(&mut self, event: Vec<u8>) {
        self.whole.current = None;
        self.bytes += event.len();
        self.unwritten_bytes += event.len();
        self.record.events.push(ByteBuf::from(event));
        self.length += 1;
    }

    /// Returns the next write, with all events that are not stored yet. `None` if there are none,
    /// or if a write is in progress. `state` returns the encoded entity for a snapshot, if it can be encoded.
    pub(crate) fn write(&mut self, state: impl Fn() -> Option<Vec<u8>>) -> Option<Write> {
        self.write_with(Some(&state))
    }

    /// Like [`write`](Journal::write). Without `state`, a handler is still in progress: all events stay
    /// in the record.
    pub(crate) fn write_with(
        &mut self,
        state: Option<&dyn Fn() -> Option<Vec<u8>>>,
    ) -> Option<Write> {
        if self.is_writing || self.is_settled() {
            return None;
        }
        self.is_writing = true;
        let up_to = self.length();
        let was = self.stored.record;
        let mut stored = self.stored.clone();
        stored.record = Version::fresh();
        let mut changes = std::mem::take(&mut self.others);
        self.has_forgotten = false;
        let receivers = self.receivers.drain(..).collect();
        self.is_unfinished |= state.is_none();
        changes.extend(self.mark(&mut stored));
        self.write_pending(&mut changes);
        if self.overflow.is_some() {
            self.write_overflow(&mut changes);
        }
        self.unwritten_bytes = 0;
        if self.is_deleted {
            let (erase, requests, now_ms) = &self.erases;
            let erased = self.record.replies.iter().filter(|it| requests.contains(&it.request));
            changes.extend(spare(erased, &self.names, *now_ms));
            erase.apply(self.record.replies.iter_mut().filter(|it| requests.contains(&it.request)));
            changes.extend(self.replies.move_all(&self.names, &mut self.record));
            self.begin();
            return Some(self.removal(&stored, changes, receivers));
        }
        changes.extend(self.replies.move_excess(&self.names, &mut self.record));
        if let Some(state) = state {
            self.absorb_events(state);
        }
        self.write_state(&mut stored, &mut changes);
        // One commit can change the snapshot only once.
        if stored.snapshot == self.stored.snapshot
            && !self.is_state_unknown
            && let Some(state) = state
        {
            self.shorten(state, &mut stored, &mut changes);
        }
        let level = self.level.get();
        self.write_derived(level, &mut stored, &mut changes);
        self.begin(); // this can no longer be undone
        self.record.set_format(level);
        let record = self.record.to_bytes();
        stored.sizes.record = record.len();
        let creates = self.creation.clone();
        changes.extend(creates.as_deref().cloned());
        changes.push(set(
            &self.names.record,
            stored.record,
            record,
            creates.is_none().then_some(was),
        ));
        self.stored = stored;
        Some(Write {
            changes: changes.into(),
            was,
            becomes: self.stored.record,
            creates,
            up_to,
            earlier_index: self.update_earlier_index(level),
            removes: None,
            receivers,
        })
    }

    /// Moves the events out of a record that has too many: to a snapshot if one is due and possible, or else to an
    /// archive.
    fn shorten(
        &mut self,
        state: &dyn Fn() -> Option<Vec<u8>>,
        stored: &mut Stored,
        changes: &mut Vec<Change>,
    ) {
        let exceeds = |events: usize, bytes: usize| events > EVENTS_MAX || bytes > BYTES_MAX;
        let events = self.record.events.len();
        let is_long =
            exceeds(events, self.bytes) || self.archives_early && self.bytes > REWRITTEN_MAX;
        if !is_long {
            return;
        }
        let is_due =
            exceeds(events + self.record.archived as usize, self.bytes + stored.sizes.archives);
        match self.schema.clone().filter(|_| is_due).and_then(|schema| Some((schema, state()?))) {
            Some((schema, state)) => self.replace_events(schema, state.into(), stored, changes),
            None => self.archive_events(stored, changes),
        }
        self.record.events.clear();
        self.bytes = 0;
    }

    /// Returns the change that adds or removes the mark of an unfinished entity, if one is needed.
    fn mark(&mut self, stored: &mut Stored) -> Option<Change> {
        self.is_marked = self.is_unfinished && !self.is_deleted;
        let name = &self.names.unfinished;
        match (self.is_marked, stored.unfinished) {
            (true, None) => {
                let version = *stored.unfinished.insert(Version::fresh());
                Some(set(name, version, Vec::new(), None))
            }
            (false, Some(expected)) => {
                stored.unfinished = None;
                let name = name.clone();
                Some(Change::Expunge { name, expected })
            }
            (true, Some(_)) | (false, None) => None,
        }
    }

    /// Returns the write that removes everything except the record.
    fn removal(
        &self,
        stored: &Stored,
        mut changes: Vec<Change>,
        receivers: SortedSet<(&'static str, String)>,
    ) -> Write {
        let names = &self.names;
        let expunge = |name, expected| Change::Expunge { name, expected };
        let snapshot = stored.snapshot;
        let snapshot = snapshot.map(|version| expunge(names.snapshot.clone(), version));
        let archives = (0..).zip(&stored.archives);
        let archives = archives.map(|(number, version)| expunge(names.archive(number), *version));
        changes.extend(snapshot.into_iter().chain(archives));
        changes.extend(stored.due.map(|(time_ms, version)| expunge(names.due(time_ms), version)));
        changes.extend(stored.json.map(|version| expunge(names.json(), version)));
        changes.extend(
            stored.indexed.iter().map(|(entry, version)| expunge(names.index(entry), *version)),
        );
        changes.extend(stored.tasks.iter().map(|(id, version)| expunge(entry_name(id), *version)));
        changes.extend(self.record.published.map(|published| names.obsolete(published)));
        Write {
            changes: changes.into(),
            receivers,
            was: self.stored.record,
            becomes: stored.record,
            creates: self.creation.clone(),
            up_to: self.length,
            earlier_index: self.earlier_due_ms.map(|_| None),
            removes: Some(Box::new((names.clone(), self.record.clone(), self.erases.0))),
        }
    }

    /// Writes a snapshot, which replaces all events and archives.
    fn replace_events(
        &mut self,
        schema: ByteBuf,
        state: Bytes,
        stored: &mut Stored,
        changes: &mut Vec<Change>,
    ) {
        let version = Version::fresh();
        let before = stored.snapshot.replace(version);
        (stored.sizes.snapshot, stored.sizes.archives) = (state.len(), 0);
        changes.push(set(&self.names.snapshot, version, state, before));
        for (number, expected) in (0..).zip(stored.archives.drain(..)) {
            let name = self.names.archive(number);
            changes.push(Change::Expunge { name, expected });
        }
        self.record.before = self.record.length();
        (self.record.archives, self.record.archived) = (0, 0);
        self.record.schema = schema;
    }

    /// Moves the events to an archive.
    fn archive_events(&mut self, stored: &mut Stored, changes: &mut Vec<Change>) {
        let (version, events) = (Version::fresh(), encode(&self.record.events));
        let name = self.names.archive(self.record.archives);
        stored.sizes.archives += events.len();
        changes.push(set(&name, version, events, None));
        stored.archives.push(version);
        self.record.archives += 1;
        self.record.archived += self.record.events.len() as u64;
    }

    /// Records that a write has succeeded.
    pub(crate) fn written(&mut self, write: &Write) {
        self.stored_length = write.up_to;
        self.creation = None;
        self.is_writing = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::forms::timing::Delay;

    fn journal_with(schema: Option<ByteBuf>) -> Journal {
        let stored = Stored::new(Version::fresh());
        let (names, replies) = (Names::new("cart", "a"), Replies::new(1000, Vec::new()));
        Journal::new(names, Record::default(), stored, schema, replies)
    }

    pub(super) fn journal() -> Journal {
        journal_with(Some(ByteBuf::new()))
    }

    fn record_of(write: &Write) -> Record {
        match write.changes.last() {
            Some(Change::Set { entry, .. }) => Record::from_bytes(&entry.value).unwrap(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn events_during_a_write_are_in_the_next_one() {
        let mut journal = journal();
        journal.append(vec![1]);
        let first = journal.write(|| unreachable!("too few for a snapshot")).unwrap();
        journal.append(vec![2]);
        journal.append(vec![3]);
        assert!(journal.write(|| Some(Vec::new())).is_none(), "one at a time");
        journal.written(&first);
        assert_eq!((journal.stored_length(), journal.is_settled()), (1, false));
        let second = journal.write(|| Some(Vec::new())).unwrap();
        assert_eq!(second.was, first.becomes);
        assert_eq!(record_of(&second).events.len(), 3);
        journal.written(&second);
        assert!(journal.is_settled() && journal.write(|| Some(Vec::new())).is_none());
    }

    #[test]
    fn due_reminders_run_in_the_order_of_their_times() {
        let mut journal = journal();
        for (name, due) in [("expire", 2), ("archive", 9), ("warn", 1)] {
            journal.set_reminder(name, Some(Delay::new(0, due)));
        }
        let names = journal.due_timers(5).into_iter().map(|timer| timer.name);
        assert!(names.eq(["warn", "expire"]));
    }

    #[test]
    fn handler_that_panicked_changes_nothing() {
        let mut journal = journal();
        journal.begin();
        journal.append(vec![1]);
        journal.set_reminder("a", Some(Delay::new(0, 5)));
        journal.set_reminder("b", Some(Delay::new(0, 6)));
        let before = (journal.record.clone(), journal.length());
        journal.begin();
        journal.append(vec![2]);
        journal.set_reminder("a", Some(Delay::new(0, 7)));
        journal.set_reminder("a", None);
        journal.set_reminder("c", Some(Delay::new(0, 8)));
        journal.delete(Erase::Reads, 0);
        journal.undo(false);
        assert_eq!((journal.record.clone(), journal.length()), before);
        // Its state may be wrong, so it is not stored as a snapshot.
        for _ in 0..=EVENTS_MAX {
            journal.append(vec![7]);
        }
        let write = journal.write(|| unreachable!("the state is unknown"));
        assert_eq!(record_of(&write.unwrap()).events.len(), EVENTS_MAX + 2);
    }

    #[test]
    fn failed_method_leaves_no_mark_of_a_reply() {
        let mut journal = journal();
        let earlier = journal.mark_reply();
        let before = journal.record.clone();
        journal.begin();
        journal.retire_mark(&earlier);
        assert!(earlier.is_cancelled(&journal.record));
        journal.mark_reply();
        journal.append(vec![1]);
        journal.mark_reply();
        journal.undo(true);
        assert_eq!(journal.record, before);
    }

    #[test]
    fn refused_write_leaves_no_reply() {
        let (mut journal, request) = (journal(), RequestId::new());
        let checkpoint = journal.checkpoint();
        journal.remember((request, None), vec![7; 100_000], 0);
        journal.delete(Erase::Reads, 0);
        journal.write(|| None).unwrap();
        assert!(journal.replies.weight() > 0, "the reply has moved to a batch");
        journal.roll_back(checkpoint);
        assert!(journal.is_settled() && !journal.is_deleted() && journal.replies.weight() == 0);
    }

    #[test]
    fn snapshot_replaces_events_without_duplicates() {
        let mut journal = journal();
        for _ in 0..=EVENTS_MAX {
            journal.append(vec![7]);
        }
        let write = journal.write(|| Some(vec![42])).unwrap();
        assert_eq!(write.changes.len(), 2);
        journal.append(vec![8]);
        journal.written(&write);
        let many = EVENTS_MAX as u64 + 1;
        assert_eq!((journal.stored_length(), journal.length()), (many, many + 1));
        let next =
            journal.write(|| unreachable!("a snapshot was written, so none is due")).unwrap();
        let record = record_of(&next);
        assert_eq!((record.before, record.events.len()), (many, 1));
    }

    #[test]
    fn record_that_is_rewritten_stays_short_without_more_snapshots() {
        let (mut journal, mut snapshots) = (journal(), 0);
        journal.set_archives_early(true);
        for _ in 0..640 {
            journal.append(vec![7; 400]);
            let write = journal.write(|| Some(vec![42])).unwrap();
            assert!(record_of(&write).events.len() <= 2);
            snapshots +=
                write.changes.iter().filter(|it| it.name().starts_with("snapshots/")).count();
            journal.written(&write);
        }
        assert_eq!((snapshots, journal.record.length()), (9, 640));
    }

    #[test]
    fn index_follows_the_next_reminder_in_the_same_commit() {
        let mut journal = journal();
        let mut index_after = |act: &dyn Fn(&mut Journal)| {
            act(&mut journal);
            let write = journal.write(|| Some(Vec::new())).unwrap();
            journal.written(&write);
            let changes = write.changes.iter().filter(|it| it.name().starts_with("due/"));
            let time =
                |change: &Change| change.name().split('/').nth(2).unwrap().parse::<i64>().unwrap();
            changes
                .map(|it| if it.expected().is_some() { -time(it) } else { time(it) })
                .collect::<Vec<_>>()
        };
        // Removed entries are negative.
        assert_eq!(index_after(&|journal| journal.set_reminder("a", Some(Delay::new(0, 5)))), [5]);
        assert_eq!(
            index_after(&|journal| journal.set_reminder("b", Some(Delay::new(0, 9)))),
            [0; 0]
        );
        assert_eq!(index_after(&|journal| journal.set_reminder("a", None)), [-5, 9]);
        assert_eq!(index_after(&|journal| journal.delete(Erase::All, 0)), [-9]);
    }

    #[test]
    fn events_are_archived_until_a_snapshot_is_possible() {
        let mut journal = journal_with(None);
        for _ in 0..3 {
            for _ in 0..=EVENTS_MAX {
                journal.append(vec![7]);
            }
            let write = journal.write(|| unreachable!("it would lose fields"));
            journal.written(&write.unwrap());
        }
        let many = 3 * (EVENTS_MAX as u64 + 1);
        assert_eq!((journal.record.archives, journal.stored_length()), (3, many));
        journal.schema = Some(ByteBuf::new());
        for _ in 0..=EVENTS_MAX {
            journal.append(vec![7]);
        }
        let write = journal.write(|| Some(vec![42])).unwrap();
        let is_removal = |change: &&Change| matches!(change, Change::Expunge { .. });
        assert_eq!(write.changes.iter().filter(is_removal).count(), 3);
        let record = record_of(&write);
        assert_eq!((record.before, record.archived), (many + 65, 0));
    }
}
