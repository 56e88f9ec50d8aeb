//! Taking over an entity: writes this node into its record as the owner, which locks out the
//! previous owner, and then reads its state.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{try_join, try_join_all, try_join5};
use libproc::__private::after_value;
use serde_bytes::ByteBuf;
use state::{Change, Storage, StorageError, Version};

use crate::forms::kept::{self, Note};
use crate::forms::level::Level;
use crate::forms::pending::{Pending, PendingId};
use crate::forms::record::{Names, Owner, Record, decode, encode, read, set};
use crate::forms::schema::{Schema, Schemas};
use crate::forms::stored_state::{Readable, StoredState};
use crate::forms::task::entry_name;
use crate::node::passivation::Seat;
use crate::storage::commit::commit;
use crate::storage::constraints::Constraints;
use crate::storage::entity_store::EntityStore;
use crate::storage::erasing::{Erase, commit_each};
use crate::storage::journal::{Journal, Sizes, Stored};
use crate::storage::lease::{Lease, is_over};
use crate::storage::published::{generation, note_deletion};
use crate::storage::replies::{MARGIN_MS, Replies};

/// How long a storage may fail before the start of an entity is given up.
const PATIENCE: Duration = Duration::from_secs(10);
/// Maximum number of stopped entities whose refusals a node remembers.
const REFUSED_MAX: usize = 10_000;
/// Maximum number of variables that are read at once.
const PAGE: usize = 1000;

/// Highest epoch of all removed entities of a kind, and the version of its variable in the store. New
/// entities get a higher epoch, so that fencing tokens never decrease.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Removed {
    epoch: u64,
    /// Time until which removed entities have batches of replies, in milliseconds since 1970. Follows the epoch
    /// in the variable, where earlier releases ignore it.
    batches_until_ms: u64,
    version: Option<Version>,
}

impl Removed {
    pub(crate) fn exists(&self) -> bool {
        self.version.is_some()
    }
}

/// How this node becomes the owner of an entity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Takeover {
    /// By a write before the entity starts.
    Immediate,
    /// Like `Immediate`, but a missing record may be [created by the first call](crate::storage::creation).
    WithCall,
    /// Without a write, if the record still shows this ownership.
    Kept(Ownership),
}

/// An entity owned by this node: its journal, and the data to restore its state.
pub(crate) struct Opened {
    pub(crate) journal: Journal,
    pub(crate) past: StoredState,
    /// When the entity was taken over from an expired lease, in milliseconds since 1970. `None`: it had no other owner.
    pub(crate) taken_over_ms: Option<u64>,
    /// True if the store has refused a write of its previous instance on this node.
    pub(crate) was_refused: bool,
    /// `None`: it has no JSON copy, or the storage does not support constraints.
    pub(crate) constraints: Option<Arc<Constraints>>,
}

/// An entity that has stopped with all changes stored, and that this node has not released.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Ownership {
    pub(crate) epoch: u64,
    /// Last [`Journal::length`]. The next instance continues it, because the names of posts derive from it.
    pub(crate) length: u64,
}

/// The state of an entity, and the versions of its snapshot and its archives.
type VersionedState = (StoredState, Option<Version>, Vec<Version>);

pub(crate) enum Opening {
    Opened(Box<Opened>),
    /// Another node owns the entity.
    Elsewhere(SocketAddr),
    /// This node cannot read the stored entity, for this reason. It has this epoch.
    Unreadable(String, u64),
    /// This node lacks the memory for the state, and must release the entity. It has this epoch.
    NoRoom(u64),
}

impl EntityStore {
    /// Makes this node the owner of an entity, unless the current owner may still be running it. Without a
    /// `seat`, it does not wait for memory.
    pub(crate) async fn open(
        &self,
        names: Names,
        lease: &Lease,
        takeover: Takeover,
        readable: &Readable,
        seat: Option<&mut Seat>,
    ) -> Result<Opening, StorageError> {
        self.note_serving(&lease.id).await?;
        let (kind, key) = crate::forms::post::entity_of(&names.record);
        self.declare_indexes(kind, readable.indexes, &lease.id).await?;
        let constraints = if readable.has_json { self.read_constraints().await? } else { None };
        let (kept, base) = match takeover {
            Takeover::Kept(kept) => (Some(kept), None),
            Takeover::WithCall if constraints.is_none() => (None, self.base_of_creation(&names)),
            Takeover::WithCall | Takeover::Immediate => (None, None),
        };
        let mut creation = None;
        let (mut record, version, is_taken_over, is_new) = loop {
            let found = self.storage.get(&names.record).await?;
            let was = found.as_ref().map(|entry| entry.version);
            let mut record = read(found)?;
            if let Some(owner) = &record.owner
                && owner.lease != lease.id
                && !is_over(self, &owner.lease).await?
            {
                return Ok(Opening::Elsewhere(owner.address));
            }
            if let Some(why) = readable.refuses(&record) {
                return Ok(Opening::Unreadable(why, record.epoch));
            }
            let is_taken_over = record.owner.as_ref().is_some_and(|owner| owner.lease != lease.id);
            let is_kept = record.owner.is_some()
                && !is_taken_over
                && kept.is_some_and(|kept| kept.epoch == record.epoch);
            if let Some(version) = was.filter(|_| is_kept) {
                break (record, version, false, false);
            }
            let mut changes = Vec::with_capacity(2);
            if was.is_none() {
                let removed = match base {
                    Some(removed) => removed,
                    None => self.removed(&names).await?,
                };
                record.epoch = removed.epoch;
                if readable.publishes && removed.epoch > 0 {
                    record.generation = Box::pin(generation(&*self.storage, (kind, key))).await?;
                }
                record.batches_until_ms = removed.batches_until_ms;
                changes.push(Change::Check { name: names.removed(), expected: removed.version });
            }
            record.epoch += 1;
            self.level.note_format(record.format);
            record.format = record.format.max(self.level().format(Level::One));
            record.owner = Some(Owner { lease: lease.id.clone(), address: lease.address });
            let becomes = Version::fresh();
            if was.is_none() && base.is_some() {
                creation = changes.pop();
                break (record, becomes, false, true);
            }
            changes.push(set(&names.record, becomes, record.to_bytes(), was));
            let versions = (was, Some(becomes));
            if commit(&*self.storage, &changes.into(), &names.record, versions, PATIENCE).await? {
                break (record, becomes, is_taken_over, was.is_none());
            }
            self.removed.lock().remove(&names.removed());
        };
        // From here on, no other node can write the record or the snapshot, except by making a deferred creation fail.
        if let Some(seat) = seat.filter(|_| record.before > 0 || record.archives > 0)
            && !seat.begin_load().await
        {
            return Ok(Opening::NoRoom(record.epoch));
        }
        let batches = async {
            match self.now_ms() {
                now_ms if now_ms > record.batches_until_ms => Ok(Vec::new()),
                now_ms => self.read_batches(&names, now_ms, readable.loaded_reply_max).await,
            }
        };
        let version_of = async |name: Option<String>| match name.filter(|_| creation.is_none()) {
            Some(name) => Ok(self.storage.get(&name).await?.map(|entry| entry.version)),
            None => Ok(None),
        };
        let next_ms = record.next_due_ms();
        let past = async {
            match is_new {
                true => Ok((StoredState::default(), None, Vec::new())),
                false => self.past(&names, &record).await,
            }
        };
        let ((past, snapshot, archives), unfinished, due, json, batches) = try_join5(
            past,
            version_of(Some(names.unfinished.clone())),
            version_of(next_ms.map(|time_ms| names.due(time_ms))),
            version_of((readable.has_json || record.json_at.is_some()).then(|| names.json())),
            batches,
        )
        .await?;
        let replies = Replies::new(readable.replies_ms, batches)
            .named_for(readable.named_replies_ms)
            .loaded_up_to(readable.loaded_reply_max);
        let stored_schema = Schema::from_bytes(&record.schema);
        // A higher version is declared when a field is removed on purpose.
        let Schemas { events: own, snapshot: own_snapshot } = &readable.schemas;
        let knows_all = readable.version > record.version || own_snapshot.covers(&stored_schema);
        let is_replaced = readable.version > record.version || own.is_unknown();
        let schema = match is_replaced {
            true => own.clone(),
            false => own.with(&stored_schema),
        };
        record.schema = schema.to_bytes();
        if readable.version > record.version {
            (record.version, record.raised_at) = (readable.version, Some(record.length()));
        }
        let archived = &past.events[..past.events.len() - record.events.len()];
        let sizes = Sizes {
            record: record.events.iter().map(|event| event.len()).sum(),
            snapshot: past.snapshot.as_ref().map_or(0, Bytes::len),
            archives: archived.iter().map(|event| event.len()).sum(),
        };
        let due = next_ms.zip(due);
        let mut stored =
            Stored { snapshot, archives, unfinished, due, json, sizes, ..Stored::new(version) };
        if !record.indexed.is_empty() {
            let read = record.indexed.iter().map(|entry| version_of(Some(names.index(entry))));
            let found = record.indexed.iter().zip(Box::pin(try_join_all(read)).await?);
            stored.indexed =
                found.filter_map(|(entry, version)| Some((entry.clone(), version?))).collect();
        }
        if record.work.values().any(|work| work.task_id().is_some()) {
            let ids = Vec::from_iter(record.work.values().filter_map(|work| work.task_id()));
            let versions =
                Box::pin(try_join_all(ids.iter().map(|id| version_of(Some(entry_name(id))))))
                    .await?;
            stored.tasks = ids
                .into_iter()
                .zip(versions)
                .filter_map(|(id, version)| Some((id.to_owned(), version?)))
                .collect();
        }
        // An entity with disconnect posts is unfinished.
        let has_pending = unfinished.is_some()
            || record.overflow.is_some()
            || record.work.values().any(|it| it.pending().is_some());
        let pending = match has_pending && self.level() >= Level::Three {
            true => Box::pin(self.pending_work(&names)).await?,
            false => Vec::new(),
        };
        let overflow = match record.overflow {
            Some(_) => Some(Box::pin(self.open_overflow(&names)).await?),
            None => None,
        };
        let own_schema = knows_all.then(|| own_snapshot.to_bytes());
        let was_refused = self.refused.lock().remove(&names.record);
        let mut journal = Journal::new(names, record, stored, own_schema, replies);
        journal.continue_from(kept.map_or(0, |kept| kept.length));
        if let Some(condition) = creation {
            journal.defer_creation(condition);
        }
        journal.set_level(self.level.clone());
        for (id, version, work) in pending {
            journal.load_pending(id, version, work);
        }
        if let Some(overflow) = overflow {
            journal.load_overflow(overflow);
        }
        journal.set_archives_early(self.storage.rewrites_values());
        journal.set_limits_commits(self.storage.limits_commits());
        journal.repair_derived(readable.has_json, was_refused);
        if !knows_all {
            journal.set_shared_schema(own_snapshot.with(&schema).to_bytes());
        }
        Ok(Opening::Opened(Box::new(Opened {
            journal,
            past,
            taken_over_ms: is_taken_over.then(|| self.now_ms()),
            was_refused,
            constraints,
        })))
    }

    /// Reads the work that an entity keeps outside its record.
    pub(crate) async fn pending_work(
        &self,
        names: &Names,
    ) -> Result<Vec<(PendingId, Version, Pending)>, StorageError> {
        let (prefix, mut next, mut all) = (names.pending(), Some(String::new()), Vec::new());
        while let Some(after) = next {
            let page = self.storage.bounded_page(&prefix, &after, PAGE).await?;
            for entry in page.entries {
                let found = PendingId::of(&entry.name).zip(decode(&entry.value).ok());
                let (id, work) = found.ok_or(StorageError::Damaged(entry.name))?;
                all.push((id, entry.version, work));
            }
            next = page.next;
        }
        Ok(all)
    }

    /// Sets [`Opened::was_refused`] for the next instance of an entity.
    pub(crate) fn note_refusal(&self, kind: &str, key: &str) {
        let mut refused = self.refused.lock();
        if refused.len() >= REFUSED_MAX {
            refused.clear(); // these entities are then refused once more
        }
        refused.insert(Names::new(kind, key).record);
    }

    /// Reads the state with which `record` was stored, and the versions of its snapshot and archives.
    async fn past(&self, names: &Names, record: &Record) -> Result<VersionedState, StorageError> {
        let read = try_join_all(
            (0..record.archives).map(|number| self.storage.get(&names.archive(number))),
        );
        let (snapshot, read) = try_join(self.storage.get(&names.snapshot), read).await?;
        if snapshot.is_none() && record.before > 0 {
            return Err(StorageError::Damaged(names.snapshot.clone()));
        }
        let (mut events, mut archives) = (Vec::new(), Vec::new());
        for (number, archive) in (0..).zip(read) {
            let damaged = || StorageError::Damaged(names.archive(number));
            let archive = archive.ok_or_else(damaged)?;
            let archived: Vec<ByteBuf> = decode(&archive.value).map_err(|_| damaged())?;
            events.extend(archived);
            archives.push(archive.version);
        }
        events.extend(record.events.iter().cloned());
        let (snapshot, at) = snapshot.map(|entry| (entry.value, entry.version)).unzip();
        let default = self.recorded_default(names, record).await?;
        Ok((StoredState { default, snapshot, events }, at, archives))
    }

    /// Reads [`StoredState::default`].
    async fn recorded_default(
        &self,
        names: &Names,
        record: &Record,
    ) -> Result<Option<Bytes>, StorageError> {
        if !record.begins_with_default() {
            return Ok(None);
        }
        let (kind, _) = crate::forms::post::entity_of(&names.record);
        self.stored_default(kind).await
    }

    /// Reads the state of an entity for a reader with these types, without taking it over. Returns `None` if it has not
    /// stored anything, and the reason if these types would misread it.
    pub(crate) async fn read(
        &self,
        names: &Names,
        readable: &Readable,
    ) -> Result<Result<Option<StoredState>, String>, StorageError> {
        let Some((_, past)) = self.read_with_record(names).await? else { return Ok(Ok(None)) };
        // Read last: a later version changes the record when it takes over, before it stores a state.
        let record = read(self.storage.get(&names.record).await?)?;
        Ok(readable.refuses(&record).map_or(Ok(Some(past)), Err))
    }

    /// Reads the record and the state of an entity, without taking it over. `None`: it has not stored anything.
    pub(crate) async fn read_with_record(
        &self,
        names: &Names,
    ) -> Result<Option<(Record, StoredState)>, StorageError> {
        loop {
            let record = read(self.storage.get(&names.record).await?)?;
            if record.before == 0 && record.archives == 0 {
                let default = self.recorded_default(names, &record).await?;
                let past = StoredState { default, snapshot: None, events: record.events.clone() };
                return Ok((!record.is_blank()).then_some((record, past)));
            }
            let past = self.past(names, &record).await;
            // Each snapshot alone is a state that was stored. Entities without events may replace it faster than it is
            // read.
            if record.events.is_empty() && record.archives == 0 && past.is_ok() {
                return Ok(Some((record, past?.0)));
            }
            // The owner may have replaced the snapshot and the archives meanwhile, which changes both
            // numbers.
            let after = read(self.storage.get(&names.record).await?)?;
            if (after.before, after.archives) == (record.before, record.archives) {
                return Ok(Some((record, past?.0)));
            }
        }
    }

    /// Releases an entity, so that other nodes can start it immediately. Removes the record if the
    /// entity has not stored anything and awaits no reply. No effect if it was started again since. `replies_ms` is
    /// that of [`Readable`]. `lease` is that of the instance, whose epoch another node gets too if it creates the
    /// record first. `None`: the entity was parked.
    pub(crate) async fn release(
        &self,
        names: &Names,
        (epoch, lease): (u64, Option<&Lease>),
        replies_ms: u64,
    ) -> Result<(), StorageError> {
        loop {
            let Some(entry) = self.storage.get(&names.record).await? else {
                return Ok(());
            };
            let was = entry.version;
            let mut record = read(Some(entry))?;
            let is_own = |owner: Owner| lease.is_none_or(|lease| lease.id == owner.lease);
            if record.epoch != epoch || !record.owner.take().is_some_and(is_own) {
                return Ok(());
            }
            let mut replies = Replies::new(replies_ms, Vec::new());
            replies.forget(&mut record, self.now_ms());
            let awaits_posts = !record.marks.is_empty() || record.awaited.is_some();
            let released = match record.is_blank() && !awaits_posts {
                true => {
                    let batches = replies.move_all(names, &mut record);
                    self.remove(names, &record, was, &batches, None).await?
                }
                false => {
                    record.format = record.format.max(self.level().format(Level::One));
                    let becomes = Version::fresh();
                    let change = set(&names.record, becomes, record.to_bytes(), Some(was));
                    let versions = (Some(was), Some(becomes));
                    commit(&*self.storage, &[change].into(), &names.record, versions, PATIENCE)
                        .await?
                }
            };
            if released {
                return Ok(());
            }
        }
    }

    /// Like [`remove`](Self::remove), for an entity that is deleted. Also releases its kept files.
    pub(crate) async fn delete(
        &self,
        names: &Names,
        record: &Record,
        was: Version,
        others: &[Change],
        erase: Option<Erase>,
    ) -> Result<bool, StorageError> {
        let (mut others, notes) = (others.to_vec(), kept::prefix_of(names));
        if others.iter().any(|change| change.name().starts_with(&notes))
            || !self.storage.names_after(&notes, "", 1).await?.is_empty()
        {
            others.push(Note::Deleted.addition(names, record.epoch, u64::MAX));
        }
        self.remove(names, record, was, &others, erase).await
    }

    /// Removes the record of an entity, together with `others`. Returns `false` if the record is not at
    /// version `was`. `erase`: `None` leaves its batches of replies unchanged.
    pub(crate) async fn remove(
        &self,
        names: &Names,
        record: &Record,
        was: Version,
        others: &[Change],
        mut erase: Option<Erase>,
    ) -> Result<bool, StorageError> {
        loop {
            let (mut changes, mut later) = (others.to_vec(), Vec::new());
            if let Some(replies) = erase {
                later = Box::pin(self.erase_batches(replies, names, &mut changes)).await?;
                // Batches in the commit may expire before it, so another attempt reads them again.
                erase = erase.filter(|_| changes.len() > others.len());
            }
            if record.published.is_some() && self.level() >= Level::Four {
                let entity = crate::forms::post::entity_of(&names.record);
                changes.push(Box::pin(note_deletion(&*self.storage, entity)).await?);
            }
            let removed = self.removed(names).await?;
            changes.push(Change::Expunge { name: names.record.clone(), expected: was });
            let raised = Removed {
                epoch: record.epoch.max(removed.epoch),
                batches_until_ms: match record.batches_until_ms {
                    // Later than needed, so that the next removals need not change the variable.
                    until_ms if until_ms > removed.batches_until_ms => {
                        until_ms.saturating_add(MARGIN_MS)
                    }
                    _ => removed.batches_until_ms,
                },
                version: Some(Version::fresh()),
            };
            let is_raised =
                raised.epoch > removed.epoch || raised.batches_until_ms > removed.batches_until_ms;
            if is_raised && let Some(version) = raised.version {
                let value = [encode(&raised.epoch), encode(&raised.batches_until_ms)].concat();
                changes.push(set(&names.removed(), version, value, removed.version));
            }
            let versions = (Some(was), None);
            if commit(&*self.storage, &changes.into(), &names.record, versions, PATIENCE).await? {
                if is_raised {
                    self.removed.lock().insert(names.removed(), raised);
                }
                commit_each(&*self.storage, &later).await?;
                return Ok(true);
            }
            self.removed.lock().remove(&names.removed());
            let found = self.storage.get(&names.record).await?;
            if found.is_none_or(|entry| entry.version != was) {
                return Ok(false);
            }
        }
    }

    /// Creates the variable with the highest epoch of the removed entities of a kind, unless it exists. Each new entity
    /// checks it, and a database can share the lock for that only on a row that exists. Returns false if this must be
    /// called again.
    pub(crate) async fn create_removed(&self, kind: &str) -> Result<bool, StorageError> {
        let name = Names::new(kind, "").removed();
        if self.storage.get(&name).await?.is_some() {
            return Ok(true);
        }
        self.storage.commit(vec![set(&name, Version::fresh(), encode(&0), None)]).await
    }

    /// Returns the highest epoch of all removed entities of a kind. It may be outdated, which a commit
    /// has to check.
    async fn removed(&self, names: &Names) -> Result<Removed, StorageError> {
        let name = names.removed();
        if let Some(known) = self.removed.lock().get(&name) {
            return Ok(*known);
        }
        let removed = match self.storage.get(&name).await? {
            None => Removed { epoch: 0, batches_until_ms: 0, version: None },
            Some(entry) => {
                let (value, damaged) = (&entry.value[..], |_| StorageError::Damaged(name.clone()));
                Removed {
                    epoch: decode(value).map_err(damaged)?,
                    batches_until_ms: decode(after_value(value)).unwrap_or(0),
                    version: Some(entry.version),
                }
            }
        };
        self.removed.lock().insert(name, removed);
        Ok(removed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::forms::published::{Position, Published, deleted_name};
    use crate::storage::published::has;
    use state::MemoryStorage;

    /// Returns a lease that is not in the store.
    fn lease(id: &str) -> Lease {
        Lease::for_tests(id)
    }

    fn opened(opening: Opening) -> Opened {
        match opening {
            Opening::Opened(opened) => *opened,
            Opening::Elsewhere(address) => panic!("it is at {address}"),
            Opening::Unreadable(why, _) => panic!("{why}"),
            Opening::NoRoom(_) => panic!("no room"),
        }
    }

    fn readable(version: u32) -> Readable {
        Readable {
            version,
            schemas: Schemas::default(),
            replies_ms: 1000,
            named_replies_ms: 1000,
            loaded_reply_max: usize::MAX,
            has_json: false,
            publishes: true,
            indexes: &[],
            check_event: |event| values::decode::<u8>(event).map(drop),
            default: || None,
        }
    }

    #[tokio::test]
    async fn replaced_owner_cannot_write() {
        let storage: Arc<dyn Storage> = Arc::new(MemoryStorage::default());
        let entity_store = EntityStore::new(storage.clone());
        let names = Names::new("cart", "a");
        // Leases missing from the store count as expired.
        let mut first = opened(
            entity_store
                .open(names.clone(), &lease("1"), Takeover::Immediate, &readable(0), None)
                .await
                .unwrap(),
        )
        .journal;
        first.append(vec![1]);
        let kept = first.write(|| Some(Vec::new())).unwrap();
        assert!(storage.commit_shared(&kept.changes).await.unwrap());
        first.written(&kept);
        first.append(vec![2]);

        let second = opened(
            entity_store
                .open(names.clone(), &lease("2"), Takeover::Immediate, &readable(0), None)
                .await
                .unwrap(),
        );
        assert_eq!((second.past.events.len(), second.journal.epoch()), (1, 2));
        let late = first.write(|| Some(Vec::new())).unwrap();
        let versions = (Some(late.was), Some(late.becomes));
        let written = commit(&*storage, &late.changes, late.record(), versions, PATIENCE).await;
        assert!(!written.unwrap());
        // It cannot release an entity owned by another node either.
        entity_store.release(&names, (1, None), 1000).await.unwrap();
        entity_store.release(&names, (2, Some(&lease("1"))), 1000).await.unwrap();
        let record = read(storage.get(&names.record).await.unwrap()).unwrap();
        assert_eq!(record.owner.unwrap().lease, "2");
    }

    #[tokio::test]
    async fn deletions_in_one_group_share_a_variable_and_spare_a_stored_entity() {
        let store = EntityStore::new(Arc::new(MemoryStorage::default()));
        store.level.note_format(4);
        let is_in_group = |key: &String| deleted_name(("cart", key)) == deleted_name(("cart", "a"));
        let keys =
            Vec::from_iter((0..u32::MAX).map(|it| it.to_string()).filter(is_in_group).take(3));
        let open = async |key: &str| {
            let opening = store
                .open(Names::new("cart", key), &lease("1"), Takeover::Immediate, &readable(0), None)
                .await;
            Position::start(opened(opening.unwrap()).journal.record().generation)
        };
        let is_valid =
            async |key: &str, start| has(&*store.storage, ("cart", key), start).await.unwrap();
        let untouched = open("a").await;
        for key in &keys {
            let (start, names) = (open(key).await, Names::new("cart", key));
            let entry = store.storage.get(&names.record).await.unwrap().unwrap();
            let (was, mut record) = (entry.version, read(Some(entry)).unwrap());
            record.published = Some(Published::extended(None, 7, 1));
            assert!(store.remove(&names, &record, was, &[], None).await.unwrap());
            assert!(!is_valid(key, start).await);
            let next = open(key).await;
            assert!(!is_valid(key, start).await && is_valid(key, next).await);
        }
        assert!(is_valid("a", untouched).await);
        // A restore has removed the generation of this position.
        assert!(!is_valid(&keys[0], Position::start(Some(u64::MAX))).await);
        assert_eq!(store.storage.names_after("deleted/", "", 9).await.unwrap().len(), 1);
    }

    /// A record as releases before versions and archives have written it.
    #[derive(serde::Serialize, serde::Deserialize)]
    struct EarlierRecord {
        owner: Option<Owner>,
        epoch: u64,
        before: u64,
        events: Vec<ByteBuf>,
    }

    #[tokio::test]
    async fn entity_is_opened_only_by_a_version_that_can_read_it() {
        let storage: Arc<dyn Storage> = Arc::new(MemoryStorage::default());
        let entity_store = EntityStore::new(storage.clone());
        let names = Names::new("cart", "a");
        let earlier =
            EarlierRecord { owner: None, epoch: 3, before: 0, events: vec![ByteBuf::from([7])] };
        let earlier = set(&names.record, Version::fresh(), encode(&earlier), None);
        assert!(storage.commit(vec![earlier]).await.unwrap());
        let open = async |lease_id: &str, version| {
            let (lease, readable) = (lease(lease_id), readable(version));
            let opening = entity_store
                .open(names.clone(), &lease, Takeover::Immediate, &readable, None)
                .await;
            opening.unwrap()
        };

        let mut first = opened(open("1", 0).await);
        assert_eq!((first.past.events.len(), first.journal.epoch()), (1, 4));
        first.journal.append(vec![8]);
        let write = first.journal.write(|| Some(Vec::new())).unwrap();
        assert!(storage.commit_shared(&write.changes).await.unwrap());
        let stored = storage.get(&names.record).await.unwrap().unwrap();
        let seen: EarlierRecord = decode(&stored.value).expect("earlier releases can read it");
        assert_eq!(seen.events.len(), 2);

        let mut second = opened(open("2", 2).await);
        second.journal.append(vec![0xc3]); // `true`, which is not a number
        let write = second.journal.write(|| Some(Vec::new())).unwrap();
        assert!(storage.commit_shared(&write.changes).await.unwrap());
        let stored = storage.get(&names.record).await.unwrap().unwrap();
        assert!(decode::<EarlierRecord>(&stored.value).is_err());
        for version in [1, 2] {
            assert!(matches!(open("3", version).await, Opening::Unreadable(..)));
        }
        let record = read(storage.get(&names.record).await.unwrap()).unwrap();
        assert_eq!(record.owner.unwrap().lease, "2", "it was not taken over");
    }
}
