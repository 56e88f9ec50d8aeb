//! Read models: follows the states of all entities of a kind, for queries over many of them.

use std::collections::hash_map::DefaultHasher;
use std::collections::{BTreeSet, HashSet, VecDeque};
use std::hash::{Hash as _, Hasher as _};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt as _};
use libproc::GroupEvent;
use libproc::prelude::*;
use parking_lot::Mutex;
use small_code::{SortedMap, SortedSet};
use state::StorageError;
use tokio::sync::Notify;

use crate::forms::key::unescape;
use crate::forms::record::Names;
use crate::forms::stored_state::{Readable, StoredState};
use crate::host::store::Store;
use crate::instance::entity::Entity;
use crate::instance::kind;
use crate::instance::shell::Shell;
use crate::node::joining::join_all;
use crate::routing::followers::{Following, Stored, followers};
use crate::routing::protocol::host_id;
use crate::storage::entity_store::EntityStore;

/// Number of names that are read at once.
const PAGE: usize = 1000;
/// Number of entities that are read at once. During a comparison, changed entities get up to half of it.
const BATCH: usize = 256;
/// Time without a change to the hosts after which all entities are compared again. A host that was lost
/// may not have reported its last events.
const SETTLED: Duration = Duration::from_secs(10);
/// Interval at which all entities are compared in any case.
const COMPARE: Duration = Duration::from_secs(15 * 60);

/// Logs why this program cannot read a record, and returns the error for it.
fn unreadable(name: String, error: &dyn std::fmt::Display) -> StorageError {
    tracing::error!(%error, name, "cannot read a changed entity");
    StorageError::Damaged(name)
}

/// The latest state of an entity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Changed<A> {
    /// Key of the entity.
    pub key: String,
    /// State after all events so far. `None`: the entity was deleted.
    pub state: Option<A>,
}

/// A state, or a mark between states. Returned by [`Changes::next_update`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Update<A> {
    /// The latest state of an entity.
    Changed(Changed<A>),
    /// All entities have been returned, each with at least the changes that were reported before the previous
    /// mark. The first mark follows the last of the stored entities. Marks also arrive while entities keep changing.
    CaughtUp,
}

/// The stored state of an entity. `None`: it does not exist.
type ReadState = Result<Option<StoredState>, StorageError>;

/// The result of a read from the store.
enum Read {
    /// The names of the records after a name.
    Page(String, Result<Vec<String>, StorageError>),
    States(Vec<(String, ReadState)>),
}

/// A comparison of all entities with the states that were returned.
struct Comparison {
    /// The rest of the current page.
    keys: VecDeque<String>,
    /// Name of the record after which the next page begins. `None`: this is the last page.
    after: Option<String>,
}

/// The states of all entities of a kind, and their changes. Returned by [`Store::changes`].
pub struct Changes<A: Entity> {
    entity_store: Arc<EntityStore>,
    readable: Arc<Readable>,
    queue: Arc<Queue>,
    /// The read in progress, which continues with the next call if one is cancelled. The mutex only makes it `Sync`.
    reading: Mutex<Option<BoxFuture<'static, Read>>>,
    /// States that were read, and not returned yet.
    read: VecDeque<(String, ReadState)>,
    comparison: Option<Comparison>,
    /// Number of queued keys that must be read before the next mark. `None`: no mark is due.
    before_mark: Option<usize>,
    /// A hash of the last returned state of each entity.
    seen: SortedMap<String, u64>,
    follower: (Node, Pid<Following>),
    of: std::marker::PhantomData<fn() -> A>,
}

impl Store {
    /// Returns the states of all stored entities of a kind, and then each state that changes. Use it to
    /// keep a table or an index with a part of each state, for queries over many entities:
    ///
    /// ```
    /// use std::collections::BTreeMap;
    /// use entities::{Entity, Store, entity};
    /// # use libproc::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Default, Serialize, Deserialize)]
    /// # struct Account { total: u64 }
    /// # impl Entity for Account {
    /// #     const KIND: &'static str = "account";
    /// #     type Protocol = Banking;
    /// #     type Event = u64;
    /// #     fn apply(&mut self, amount: u64) { self.total += amount }
    /// # }
    /// # entity! {
    /// #     pub protocol Banking for Account with scope {
    /// #         fn Deposit(&mut self, amount: u64) { scope.keep(self, amount) }
    /// #     }
    /// # }
    /// # libproc::run_alone(async {
    /// # let node = Node::bind("127.0.0.1:0").await?;
    /// # let store = Store::with(&node, state::MemoryStorage::default());
    /// # let accounts = store.host::<Account>()?;
    /// # accounts.ask("ada", Deposit { amount: 5 }).await?;
    /// let mut totals = BTreeMap::new();                         // or a database
    /// let mut changes = store.changes::<Account>();
    /// # for _ in 0..1 {
    /// let changed = changes.next().await.map_err(std::io::Error::other)?;
    /// match changed.state {
    ///     Some(account) => totals.insert(changed.key, account.total),
    ///     None => totals.remove(&changed.key),
    /// };
    /// # }
    /// # assert_eq!(totals["ada"], 5);
    /// # node.shutdown().await;
    /// # Ok(()) }).unwrap();
    /// ```
    ///
    /// The table is not a snapshot: a transfer can be visible in only one of its accounts.
    ///
    /// A state arrives soon after its events are stored. Several changes in a row may be combined. After
    /// a restart of this program, all states arrive again. The node must belong to the cluster.
    ///
    /// If the report of a change is lost, the state arrives with the next comparison of all entities: ten seconds
    /// after the start or after a host has joined or left, and otherwise every 15 minutes.
    #[must_use]
    pub fn changes<A: Entity>(&self) -> Changes<A> {
        let queue = Arc::new(Queue::default());
        queue.compare();
        let follower = Follower { kind: A::KIND, queue: queue.clone(), settled: None };
        let follower = self.node().spawn_anonymous(follower);
        Changes {
            entity_store: self.entity_store().clone(),
            readable: Arc::new(kind::readable::<A>()),
            queue,
            reading: Mutex::new(None),
            read: VecDeque::new(),
            comparison: None,
            before_mark: None,
            seen: SortedMap::new(),
            follower: (self.node().clone(), follower),
            of: std::marker::PhantomData,
        }
    }
}

impl<A: Entity> Changes<A> {
    /// Waits for the next state. Can be cancelled without losing one.
    ///
    /// # Errors
    /// [`StorageError`] if the store cannot be read, or this program cannot decode a state or would misread it, as
    /// after a later version has renamed a field. Call `next` again to continue with other entities.
    pub async fn next(&mut self) -> Result<Changed<A>, StorageError> {
        loop {
            if let Update::Changed(changed) = self.next_update().await? {
                return Ok(changed);
            }
        }
    }

    /// Like [`next`](Changes::next), but also reports when the read model has [caught up](Update::CaughtUp).
    ///
    /// # Errors
    /// Like [`next`](Changes::next).
    pub async fn next_update(&mut self) -> Result<Update<A>, StorageError> {
        loop {
            if let Some((key, state)) = self.read.pop_front() {
                match self.compare(key, state)? {
                    Some(changed) => return Ok(Update::Changed(changed)),
                    None => continue,
                }
            }
            if let Some(reading) = self.reading.get_mut() {
                let read = reading.await;
                *self.reading.get_mut() = None;
                match read {
                    Read::Page(after, names) => self.add_page(&after, &names?),
                    Read::States(states) => self.read = states.into(),
                }
            } else if self.before_mark.take_if(|keys| *keys == 0).is_some() {
                return Ok(Update::CaughtUp);
            } else if let Some(read) = self.next_read() {
                *self.reading.get_mut() = Some(read);
            } else {
                self.queue.notify.notified().await;
            }
        }
    }

    /// Returns the next read from the store. `None`: nothing has changed.
    fn next_read(&mut self) -> Option<BoxFuture<'static, Read>> {
        if self.comparison.is_none() && self.before_mark.is_none() && self.queue.must_compare() {
            let (keys, after) = (VecDeque::new(), Some(String::new()));
            self.comparison = Some(Comparison { keys, after });
        }
        // A set, because the older of two concurrent reads of an entity could be returned last.
        let mut keys = SortedSet::new();
        match &mut self.comparison {
            Some(Comparison { keys: rest, after: Some(after) }) if rest.is_empty() => {
                let (storage, after) = (&self.entity_store.storage, after.clone());
                let names = storage.names_after(&Names::record(A::KIND, ""), &after, PAGE);
                return Some(names.map(|names| Read::Page(after, names)).boxed());
            }
            Some(Comparison { keys: rest, after }) => {
                keys.extend(self.queue.take(BATCH / 2));
                let count = rest.len().min(BATCH - keys.len());
                keys.extend(rest.drain(..count));
                if rest.is_empty() && after.is_none() {
                    (self.comparison, self.before_mark) = (None, Some(self.queue.len()));
                }
            }
            None => {
                let before_mark = self.before_mark.unwrap_or_else(|| self.queue.len());
                if before_mark == 0 {
                    return None;
                }
                keys.extend(self.queue.take(BATCH));
                self.before_mark = Some(before_mark.saturating_sub(BATCH));
            }
        }
        let (entity_store, readable) = (self.entity_store.clone(), self.readable.clone());
        let read = move |key: String| {
            let (entity_store, readable) = (entity_store.clone(), readable.clone());
            async move {
                let names = Names::new(A::KIND, &key);
                let state = entity_store.read(&names, &readable).await;
                (
                    key,
                    state.and_then(|state| state.map_err(|error| unreadable(names.record, &error))),
                )
            }
        };
        Some(join_all(keys.into_iter().map(read)).map(Read::States).boxed())
    }

    /// Returns a state if it differs from the last one.
    fn compare(
        &mut self,
        key: String,
        state: ReadState,
    ) -> Result<Option<Changed<A>>, StorageError> {
        let state = match state {
            Ok(Some(stored)) => {
                let mut hasher = DefaultHasher::new();
                stored.hash(&mut hasher);
                let hash = hasher.finish();
                if self.seen.insert(key.clone(), hash) == Some(hash) {
                    return Ok(None);
                }
                let damaged = |error| unreadable(Names::record(A::KIND, &key), &error);
                Some(Shell::<A>::replay(&stored).map_err(damaged)?)
            }
            Ok(None) if self.seen.remove(&key).is_none() => return Ok(None),
            Ok(None) => None,
            Err(error @ StorageError::Damaged(_)) => return Err(error),
            Err(error) => {
                self.queue.push(key);
                self.before_mark = self.before_mark.map(|_| self.queue.len());
                return Err(error);
            }
        };
        let key = unescape(&key);
        Ok(Some(Changed { key, state }))
    }

    /// Continues the comparison with the records after a name, and with the entities among them that do not exist
    /// any more.
    fn add_page(&mut self, after: &str, names: &[String]) {
        let prefix = Names::record(A::KIND, "").len();
        let keys = names.iter().map(|name| name[prefix..].to_owned());
        let mut keys: BTreeSet<String> = keys.collect();
        let from = after.get(prefix..).map_or(Bound::Unbounded, Bound::Excluded);
        let until = names.last().map(|last| &last[prefix..]);
        let until = until.map_or(Bound::Unbounded, Bound::Included);
        let known = self.seen.range::<str, _>((from, until));
        keys.extend(known.map(|(key, _)| key.clone()));
        self.comparison =
            Some(Comparison { keys: keys.into_iter().collect(), after: names.last().cloned() });
    }
}

impl<A: Entity> Drop for Changes<A> {
    fn drop(&mut self) {
        let (node, follower) = &self.follower;
        node.terminate(follower.upid());
    }
}

/// Keys of entities that may have changed.
#[derive(Default)]
struct Queue {
    keys: Mutex<Keys>,
    notify: Notify,
}

#[derive(Default)]
struct Keys {
    next: VecDeque<String>,
    queued: HashSet<String>,
    /// True if all entities have to be compared.
    is_incomplete: bool,
}

impl Queue {
    fn push(&self, key: String) {
        let mut keys = self.keys.lock();
        if keys.queued.insert(key.clone()) {
            keys.next.push_back(key);
            self.notify.notify_one();
        }
    }

    /// Removes the first keys, at most this many.
    fn take(&self, most: usize) -> Vec<String> {
        let Keys { next, queued, .. } = &mut *self.keys.lock();
        let keys: Vec<String> = next.drain(..most.min(next.len())).collect();
        for key in &keys {
            queued.remove(key);
        }
        keys
    }

    fn len(&self) -> usize {
        self.keys.lock().next.len()
    }

    /// Requests a comparison of all entities.
    fn compare(&self) {
        self.keys.lock().is_incomplete = true;
        self.notify.notify_one();
    }

    fn must_compare(&self) -> bool {
        std::mem::take(&mut self.keys.lock().is_incomplete)
    }
}

/// Receives the keys of entities that have changed.
struct Follower {
    kind: &'static str,
    queue: Arc<Queue>,
    /// Timer for a comparison after the hosts have changed.
    settled: Option<Timer>,
}

impl Actor for Follower {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        let joined = ctx.node().join(&followers(self.kind), ctx.upid());
        if let Err(error) = joined.and(ctx.watch_group(&host_id(self.kind))) {
            tracing::error!(%error, kind = self.kind, "cannot follow the changes of entities");
        }
        ctx.every(COMPARE, |follower, _| follower.queue.compare());
    }
}

impl Process for Follower {
    type Protocol = Following;
    const STARTS_TRACES: bool = false;
}

impl Handler<Stored> for Follower {
    type Result = ();
    fn handle(&mut self, Stored { key }: Stored, _: &mut Context<Self>) {
        self.queue.push(key);
    }
}

impl Handler<GroupEvent> for Follower {
    type Result = ();
    fn handle(&mut self, _: GroupEvent, ctx: &mut Context<Self>) {
        if let Some(timer) = self.settled.take() {
            ctx.cancel(timer);
        }
        let compare = |follower: &mut Self, _: &mut Context<Self>| follower.queue.compare();
        self.settled = Some(ctx.after(SETTLED, compare));
    }
}
