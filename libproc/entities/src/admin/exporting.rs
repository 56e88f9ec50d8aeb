//! Exports and deletes one entity without its type, so that an operator can resolve one that its program cannot read.

use std::time::Duration;

use serde_json::{Map, Value, json};
use state::{Change, Entry, StorageError};
use tokio::time::{Instant, sleep};
use values::to_json;

use crate::forms::key::escape;
use crate::forms::level::is_marker;
use crate::forms::order::{Order, RELEASE};
use crate::forms::overflow::{self, OVERFLOW};
use crate::forms::pending::PENDING;
use crate::forms::record::{Names, Record, decode};
use crate::forms::stored_state::StoredState;
use crate::host::store::Store;
use crate::node::joining::{join_all, try_join_all};
use crate::routing::followers;
use crate::storage::abandoning::REPLIES_MS;
use crate::storage::entity_store::EntityStore;
use crate::storage::erasing::Erase;
use crate::storage::error::AdminError;
use crate::storage::lease::{self, is_over};
use crate::storage::replies::Replies;
use crate::storage::spared::spare;
use crate::storage::stuck::STUCK;

/// Pause before the owner of an entity is read again.
const AGAIN: Duration = Duration::from_millis(100);
/// Number of variables that are read at once.
const PAGE: usize = 256;

/// Returns the names of an entity. `None`: no entity can have this kind.
fn names_of(kind: &str, key: &str) -> Option<Names> {
    let names = Names::new(kind, &escape(key));
    (!kind.contains('/') && !is_marker(&names.record)).then_some(names)
}

fn described(record: &Record, past: &StoredState) -> Value {
    let timers = record.work.iter().map(|(name, work)| {
        let mut timer = json!({"name": name, "due_ms": work.stored_timer().due_ms});
        if let Some(call) = work.call() {
            timer["method"] = json!(call.message);
            timer["arguments"] = to_json(&call.body);
        }
        timer
    });
    json!({
        "version": record.version,
        "state": past.snapshot.as_deref().map(to_json),
        "events": past.events.iter().map(|event| to_json(event)).collect::<Value>(),
        "timers": timers.collect::<Value>(),
    })
}

impl EntityStore {
    /// Reads the variables of an entity that can be found without its record.
    async fn parts_of(&self, names: &Names) -> Result<Vec<Entry>, StorageError> {
        let (kind, key) = crate::forms::post::entity_of(&names.record);
        let mut parts = Vec::new();
        for name in [&names.snapshot, &names.unfinished, &names.json()] {
            parts.extend(self.storage.get(name).await?);
        }
        for prefix in
            [names.archives(), names.overflow(), names.pending(), format!("{STUCK}{kind}/{key}/")]
        {
            let mut next = Some(String::new());
            while let Some(after) = next {
                let page = self.storage.page(&prefix, &after, PAGE).await?;
                parts.extend(page.entries);
                next = page.next;
            }
        }
        Ok(parts)
    }

    /// Returns the changes that delete everything of an entity except its record, its posts and the ids of its
    /// requests.
    async fn deletion(
        &self,
        names: &Names,
        record: &mut Record,
    ) -> Result<Vec<Change>, StorageError> {
        let mut parts = self.parts_of(names).await?;
        if let Some(time_ms) = record.next_due_ms() {
            parts.extend(self.storage.get(&names.due(time_ms)).await?);
        }
        for entry in &record.indexed {
            parts.extend(self.storage.get(&names.index(entry)).await?);
        }
        let overflow = parts.iter().filter(|part| part.name.starts_with(OVERFLOW));
        record.work.extend(overflow.filter_map(|part| overflow::read(part).ok()));
        let mut changes = Vec::from_iter(spare(record.replies.iter(), names, self.now_ms()));
        Erase::All.apply(record.replies.iter_mut());
        changes.extend(record.published.map(|published| names.obsolete(published)));
        let mut whole = Vec::new();
        let all = std::mem::take(&mut record.work).into_values();
        let all = Vec::from_iter(all.filter_map(|work| Some((work.action()?, work))));
        for chunk in all.chunks(PAGE) {
            let removals = Vec::from_iter(chunk.iter().map(|(action, _)| self.dequeue(action)));
            changes.extend(try_join_all(removals).await?.into_iter().flatten());
            let reads =
                Vec::from_iter(chunk.iter().map(|(action, _)| self.whole_action(names, action)));
            for (read, (_, work)) in join_all(reads).await.into_iter().zip(chunk) {
                let (action, _) = match read {
                    Err(StorageError::Damaged(_)) => continue,
                    read => read?,
                };
                whole.push(work.with_action(action.clone()));
                changes.extend(self.abandon(names, record, action));
            }
        }
        let pending = parts.iter().filter(|part| part.name.starts_with(PENDING));
        let pending = Vec::from_iter(pending.filter_map(|part| decode(&part.value).ok()));
        whole.retain(|work| work.follows_disconnect());
        changes.extend(self.send_owed_posts(names, record, whole, &pending));
        changes.extend(Replies::new(REPLIES_MS, Vec::new()).move_all(names, record));
        changes.extend(
            parts.into_iter().map(|it| Change::Expunge { name: it.name, expected: it.version }),
        );
        Ok(changes)
    }
}

/// # Unreadable entities
/// Export and delete an entity without its type. Hosts may keep running.
impl Store {
    /// Returns what an entity has stored, as a JSON object: its last snapshot in `state`, the later `events`, and its
    /// `timers`. A damaged entity has `error` and its raw `variables` instead. `None`: it has not stored anything.
    ///
    /// # Errors
    /// [`AdminError`] if the store cannot be read.
    pub async fn export(&self, kind: &str, key: &str) -> Result<Option<Value>, AdminError> {
        self.read_level().await?;
        let Some(names) = names_of(kind, key) else { return Ok(None) };
        let store = self.entity_store();
        let read = async {
            let Some((record, past)) = store.read_with_record(&names).await? else {
                return Ok(None);
            };
            Ok(Some((Record { work: store.all_work(&names, &record).await?, ..record }, past)))
        };
        let mut exported = match read.await {
            Ok(None) => return Ok(None),
            Ok(Some((mut record, past))) => {
                for work in record.work.values_mut() {
                    let Some(action) = work.action() else { continue };
                    *work = work.with_action(store.whole_action(&names, &action).await?.0);
                }
                described(&record, &past)
            }
            Err(error @ StorageError::Damaged(_)) => {
                let mut parts = store.parts_of(&names).await?;
                parts.extend(store.storage.get(&names.record).await?);
                let parts = parts.into_iter().map(|part| (part.name, to_json(&part.value)));
                json!({"error": error.to_string(), "variables": parts.collect::<Map<_, _>>()})
            }
            Err(error) => return Err(error.into()),
        };
        exported["entity"] = json!(format!("{kind}/{key}"));
        Ok(Some(exported))
    }

    /// Deletes the state, the timers and the stored replies of an entity that is not running. Its promises end with
    /// their errors, and its disconnect posts to others are sent. Posts that wait for it reach its default state,
    /// except for replies to its own work. Repeated requests are not handled again. Returns false if it does not exist.
    ///
    /// # Errors
    /// [`AdminError::Running`] if a host runs the entity.
    pub async fn delete(&self, kind: &str, key: &str) -> Result<bool, AdminError> {
        // The level decides what the deletion stores, and a node without a lease has not read it.
        if let Some(level) = self.entity_store().find_level().await?.level {
            self.entity_store().level.note_format(level.number());
        }
        let Some(names) = names_of(kind, key) else { return Ok(false) };
        // Hosts own an unreadable entity briefly in each attempt to start it, and a lost host until its lease expires.
        let (store, until) = (self.entity_store(), Instant::now() + lease::LENGTH * 2);
        let mut order = None;
        while let Some(entry) = store.storage.get(&names.record).await? {
            let mut record = Record::from_bytes(&entry.value).unwrap_or_default();
            if let Some(owner) = &record.owner
                && !is_over(store, &owner.lease).await?
            {
                if Instant::now() >= until {
                    return Err(AdminError::Running { address: owner.address });
                }
                // The entity may only be parked. A command that uses a database cannot reach its host directly.
                if order.is_none() {
                    let post =
                        Order::Discard.addition((kind, &escape(key)), RELEASE, store.now_ms());
                    order = Some(post.name().to_owned());
                    store.storage.commit(vec![post]).await?;
                }
                sleep(AGAIN).await;
                continue;
            }
            let mut changes = store.deletion(&names, &mut record).await?;
            // It would start the entity again.
            if let Some(name) = &order
                && let Some(Entry { name, version, .. }) = store.storage.get(name).await?
            {
                changes.push(Change::Expunge { name, expected: version });
            }
            // A host may change a note about failed starts at any time, which must not fail the commit.
            let (notes, changes): (Vec<_>, Vec<_>) =
                changes.into_iter().partition(|change| change.name().starts_with(STUCK));
            if store.delete(&names, &record, entry.version, &changes, Some(Erase::All)).await? {
                store.history.forget(kind, key);
                followers::report(self.node(), kind, &escape(key));
                // Hosts remove outdated notes too.
                for note in notes {
                    let _ = store.storage.commit(vec![note]).await;
                }
                return Ok(true);
            }
        }
        Ok(false)
    }
}
