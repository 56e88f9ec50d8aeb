//! Describes what one entity will do, and what it has done on this node, for its page.

use std::time::Duration;

use libproc::{Pid, Upid};
use serde::Serialize;
use small_code::SortIndirect as _;
use state::{Page, StorageError};

use crate::forms::key::{escape, unescape};
use crate::forms::order::Order;
use crate::forms::post::{StoredPost, posts_to};
use crate::forms::record::{self, Names};
use crate::forms::work::{StepState, StoredWork, name};
use crate::host::store::Store;
use crate::node::history::Happened;
use crate::routing::protocol::{CountSubscribers, Hosting, host_id};

/// Maximum number of timers, steps and promises that are listed.
const LISTED_MAX: usize = 200;
/// Timeout for asking a running entity.
const ANSWER: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum What {
    Timer,
    Step,
    /// A step that waits for a permit.
    Queued,
    Promise,
    Task,
    Post,
}

/// A timer, a step, a promise, or a post that has not been handled.
#[derive(Debug, Serialize)]
struct Item {
    what: What,
    /// Its name in the record. Empty for a post.
    id: String,
    /// The name that the program has given it.
    name: Option<String>,
    method: String,
    /// Receiver of a timer for another entity, or sender of a post, as `KIND/KEY`. For a task, its machine.
    other: Option<String>,
    /// When a timer is due or a promise times out, in milliseconds since 1970.
    due_ms: Option<u64>,
    /// Number of the attempts of a step that have begun.
    attempts: u32,
}

impl Item {
    /// Describes work of the entity with this kind and escaped key.
    fn of_work(entity: (&str, &str), id: &str, work: &StoredWork) -> Item {
        let (what, other, timer) = match work {
            StoredWork::Reminder { timer, .. } => (What::Timer, None, Some(timer)),
            StoredWork::Post { timer, kind, key, .. } => {
                let other =
                    ((*kind, &**key) != entity).then(|| format!("{kind}/{}", unescape(key)));
                (What::Timer, other, Some(timer))
            }
            StoredWork::Promise { timeout, .. } => (What::Promise, None, Some(timeout)),
            StoredWork::Step { state, .. } => match state {
                StepState::Delayed { until } | StepState::Paused { until, attempts: 0 } => {
                    (What::Step, None, Some(until))
                }
                StepState::Queued { .. } => (What::Queued, None, None),
                // A step that was read as paused may be running on its host.
                StepState::Paused { .. }
                | StepState::OnHost { .. }
                | StepState::InWorker { .. } => (What::Step, None, None),
            },
            StoredWork::Task { attempt, .. } => {
                (What::Task, attempt.clone().map(|(_, hostname)| hostname), None)
            }
        };
        Item {
            what,
            id: id.to_owned(),
            name: name::given(id).map(str::to_owned),
            method: work.call().map_or(id, |call| &call.message).to_owned(),
            other,
            due_ms: timer.map(|timer| timer.due_ms),
            attempts: work.attempts().unwrap_or(0),
        }
    }
}

/// The stored work of an entity.
#[doc(hidden)]
#[derive(Debug, Serialize)]
pub struct PendingWork {
    rows: Vec<Item>,
    has_more: bool,
}

/// The part of an entity's history that one host knows.
#[doc(hidden)]
#[derive(Debug, Serialize)]
pub struct HostHistory {
    /// The latest first.
    entries: Vec<Happened>,
    /// Time since which no entry is missing, in milliseconds since 1970.
    since_ms: u64,
    /// 0 unless the entity runs on this host.
    subscribers: u64,
}

#[doc(hidden)]
impl Store {
    /// Lists the timers, steps and promises of an entity by their due times, and then its first posts. If it has more
    /// than 200, the list has the one that is due first and a sample of the others.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub async fn pending_work(&self, kind: &str, key: &str) -> Result<PendingWork, StorageError> {
        let (storage, key) = (&self.entity_store().storage, escape(key));
        let record = record::read(storage.get(&Names::record(kind, &key)).await?)?;
        let work = self
            .entity_store()
            .listed_work(&Names::new(kind, &key), &record, LISTED_MAX + 1)
            .await?;
        let mut timers = Vec::from_iter(&work);
        timers.sort_indirect_by_key(|(_, work)| work.stored_timer().due_ms);
        let item = |(id, work): (&String, _)| Item::of_work((kind, &key), id, work);
        let mut rows: Vec<Item> = timers.iter().copied().take(LISTED_MAX).map(item).collect();
        let posts = storage.page(&posts_to(kind, &key), "", Page::FEW).await?;
        rows.extend(posts.entries.iter().filter_map(StoredPost::of).map(
            |StoredPost { post, .. }| Item {
                what: What::Post,
                id: String::new(),
                name: None,
                method: post.message,
                other: Some(unescape(&post.from)),
                due_ms: None,
                attempts: post.attempts,
            },
        ));
        Ok(PendingWork { rows, has_more: timers.len() > LISTED_MAX || posts.next.is_some() })
    }

    /// Lets an entity end a promise with its error, or cancel a task that has begun, within seconds. Returns false if
    /// it has no such work.
    ///
    /// # Errors
    /// If the store cannot be used.
    pub async fn drop_work(&self, kind: &str, key: &str, id: &str) -> Result<bool, StorageError> {
        let (store, key) = (self.entity_store(), escape(key));
        let record = record::read(store.storage.get(&Names::record(kind, &key)).await?)?;
        match store.find_work(&Names::new(kind, &key), &record, id).await? {
            Some((StoredWork::Promise { .. } | StoredWork::Task { attempt: Some(_), .. }, _)) => {
                store
                    .storage
                    .commit(vec![Order::Discard.addition((kind, &key), id, store.now_ms())])
                    .await
            }
            _ => Ok(false),
        }
    }

    /// Returns what an entity has done on this node.
    pub async fn history(&self, kind: &str, key: &str) -> HostHistory {
        let (entries, since_ms) = self.entity_store().history.of(kind, key);
        let subscribers = match Upid::new(host_id(kind), self.node().address()) {
            Ok(host) => {
                let count = CountSubscribers { key: escape(key).into_owned() };
                self.node()
                    .ask_within(&Pid::<Hosting>::assume(host), count, ANSWER)
                    .await
                    .unwrap_or(0)
            }
            Err(_) => 0,
        };
        HostHistory { entries, since_ms, subscribers }
    }
}
