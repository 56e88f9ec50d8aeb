//! Follows the stored state of single entities. A node has one reader for each watched key.

use std::any::TypeId;
use std::collections::VecDeque;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::stream::{BoxStream, unfold};
use libproc::prelude::*;
use parking_lot::Mutex;
use state::{StorageError, Version};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::forms::key::escape;
use crate::forms::record::Names;
use crate::forms::stored_state::{Readable, StoredState};
use crate::host::store::Store;
use crate::instance::entity::Entity;
use crate::instance::kind;
use crate::instance::shell::Shell;
use crate::node::throttle::Throttle;
use crate::routing::followers::{Feed, Following, Keys, Latest, Stored, followers};
use crate::storage::entity_store::EntityStore;

/// Interval at which a state is checked without a report of its change, which can be lost.
const READ: Duration = Duration::from_secs(10);
/// The first interval. It grows with the age of the follower, because other nodes send no reports until they know it.
const FIRST_READ: Duration = Duration::from_millis(100);
/// Maximum number of concurrent reads of a kind. Bounds how long commits wait behind them.
const READS_MAX: usize = 64;
/// Size in bytes up to which a reader keeps its state.
const SMALL: usize = 8 << 10;
/// Total size in bytes of the larger states that are kept for a kind. A watcher that is too late causes another read.
const RECENT_BYTES: usize = 8 << 20;

/// What the readers of a kind share.
struct Reads {
    readable: Readable,
    throttle: Arc<Throttle>,
    hasher: RandomState,
    /// The large states that were read last, with their sizes. The newest is first.
    recent: Mutex<VecDeque<(Arc<StoredState>, usize)>>,
}

impl Reads {
    /// Keeps a large state until later ones replace it. Returns a small one, for its reader to keep.
    fn keep(&self, state: Arc<StoredState>) -> Option<Arc<StoredState>> {
        let bytes = state.bytes();
        self.throttle.sizes.record(bytes.max(1));
        if bytes <= SMALL {
            return Some(state);
        }
        let (mut recent, mut total) = (self.recent.lock(), bytes);
        recent.retain(|(_, bytes)| {
            total += bytes;
            total <= RECENT_BYTES
        });
        recent.push_front((state, bytes));
        None
    }
}

/// Receives the keys of entities that have changed, and runs their readers.
struct Follower {
    kind: &'static str,
    keys: Keys,
    reads: Arc<Reads>,
    /// Start of the first reader. `None`: there was none yet.
    since: Option<Instant>,
}

impl Actor for Follower {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        if let Err(error) = ctx.node().join(&followers(self.kind), ctx.upid()) {
            tracing::error!(%error, kind = self.kind, "cannot follow the changes of entities");
        }
        ctx.every(READ, |follower, _| follower.keys.lock().retain(|_, it| it.strong_count() > 0));
    }
}

impl Process for Follower {
    type Protocol = Following;
    const STARTS_TRACES: bool = false;
}

impl Handler<Stored> for Follower {
    type Result = ();
    fn handle(&mut self, Stored { key }: Stored, _: &mut Context<Self>) {
        if let Some(feed) = self.keys.lock().get(&key).and_then(Weak::upgrade) {
            feed.request_read();
        }
    }
}

/// Reads an entity for all its watchers. Has the other ends of the channels of a [`Feed`].
struct Reader {
    entity_store: Arc<EntityStore>,
    names: Names,
    requested: watch::Receiver<u64>,
    served: watch::Sender<u64>,
    latest: watch::Sender<Latest>,
    /// Version of the record before `latest` was read. `None`: unknown.
    version: Option<Version>,
    /// The hash of `latest`. `None`: nothing was read yet.
    hash: Option<u64>,
    /// Owns the state in `latest`. `None`: it is large, or there is none.
    small: Option<Arc<StoredState>>,
}

impl Reader {
    async fn run(&mut self, reads: &Reads, since: Instant) {
        let mut has_failed = false;
        loop {
            let longest = if has_failed { READ / 10 } else { READ };
            let pause = since.elapsed().clamp(FIRST_READ, longest);
            if let Ok(Err(_)) = timeout(pause, self.requested.changed()).await {
                return;
            }
            let _turn = Box::pin(reads.throttle.enter(|| 1)).await;
            if self.requested.has_changed().is_err() {
                return;
            }
            // Boxed, so that idle readers stay small.
            let read = Box::pin(self.read(reads)).await;
            if let (Err(error), false) = (&read, has_failed) {
                let (error, name) = (libproc::text::Chain(error), &self.names.record);
                tracing::warn!(%error, name, "cannot read a watched entity, retrying");
            }
            has_failed = read.is_err();
        }
    }

    /// Publishes the stored state if it has changed. Without a request, checks the version of the record first.
    async fn read(&mut self, reads: &Reads) -> Result<(), StorageError> {
        let requested = *self.requested.borrow_and_update();
        let is_requested = requested > *self.served.borrow();
        let version = match is_requested {
            true => None,
            false => self.entity_store.storage.get(&self.names.record).await?.map(|it| it.version),
        };
        let stored = match version {
            Some(_) if version == self.version => return Ok(()),
            None if !is_requested => Ok(None),
            _ => self.entity_store.read(&self.names, &reads.readable).await?,
        };
        let stored = stored.map(|state| Arc::new(state.unwrap_or_default()));
        let hash = reads.hasher.hash_one(&stored);
        self.latest.send_if_modified(|latest| {
            *latest = stored.as_ref().map(Arc::downgrade).map_err(String::clone);
            self.hash.replace(hash) != Some(hash)
        });
        self.small = stored.ok().and_then(|state| reads.keep(state));
        self.version = version;
        self.served.send_replace(requested);
        Ok(())
    }
}

struct Watcher {
    feed: Arc<Feed>,
    record: String,
    /// `None`: no state was requested yet.
    latest: Option<watch::Receiver<Latest>>,
}

impl Watcher {
    /// Waits for a state that was not returned yet. `None`: the node has shut down.
    async fn next(&mut self) -> Option<Result<Arc<StoredState>, String>> {
        loop {
            let latest = self.latest.get_or_insert_with(|| {
                // The reply of a call can overtake its report, so the first state needs a read that begins after now.
                self.feed.request_read();
                let mut latest = self.feed.latest.clone();
                latest.mark_changed();
                latest
            });
            let requested = *self.feed.requested.borrow();
            self.feed.served.clone().wait_for(|served| *served >= requested).await.ok()?;
            latest.changed().await.ok()?;
            let state =
                latest.borrow_and_update().as_ref().map(Weak::upgrade).map_err(String::clone);
            match state.transpose() {
                Some(state) => return Some(state),
                None => self.latest = None, // it was freed
            }
        }
    }
}

impl Store {
    /// Returns the stored state of an entity, and then each later one. Several changes in a row may be combined. An
    /// entity that has stored nothing, or was deleted, has its default state. The first state includes all calls that
    /// were confirmed before. Watchers of a key share their reads, but each decodes its own copy.
    ///
    /// A change arrives within milliseconds, or within ten seconds if its report was lost. The stream ends if this
    /// program cannot read the state, as after a later version has renamed a field, and the log says why.
    pub fn watch<A: Entity>(&self, key: &str) -> BoxStream<'static, A> {
        let key = escape(key);
        let (feed, record) = (
            self.feed((TypeId::of::<A>(), A::KIND), kind::readable::<A>, &key),
            Names::record(A::KIND, &key),
        );
        Box::pin(unfold(Watcher { feed, record, latest: None }, |mut watcher| async move {
            let latest = watcher.next().await?;
            match latest.and_then(|past| Shell::<A>::replay(&past).map_err(|it| it.to_string())) {
                Ok(state) => Some((state, watcher)),
                Err(error) => {
                    tracing::error!(%error, name = watcher.record, "cannot read a watched entity");
                    None
                }
            }
        }))
    }

    /// Returns the feed of an escaped key. Starts its reader if it has none.
    fn feed(
        &self,
        (entity, kind): (TypeId, &'static str),
        readable: fn() -> Readable,
        key: &str,
    ) -> Arc<Feed> {
        let entity_store = self.entity_store().clone();
        let follow = || {
            let (keys, throttle) = (Keys::default(), Arc::new(Throttle::new(READS_MAX)));
            let (hasher, recent) = Default::default();
            let reads = Arc::new(Reads { readable: readable(), throttle, hasher, recent });
            let follower = Follower { kind, keys: keys.clone(), reads, since: None };
            (self.node().spawn_anonymous(follower), keys)
        };
        let (follower, keys) =
            entity_store.watched.0.lock().entry(entity).or_insert_with(follow).clone();
        let mut keys = keys.lock();
        if let Some(feed) = keys.get(key).and_then(Weak::upgrade) {
            return feed;
        }
        let (requests, requested) = watch::channel(0);
        let (served, latest) = (watch::Sender::new(0), watch::Sender::new(Ok(Weak::new())));
        let feed = Arc::new(Feed {
            requested: requests,
            served: served.subscribe(),
            latest: latest.subscribe(),
        });
        keys.insert(key.to_owned(), Arc::downgrade(&feed));
        drop(keys);
        let names = Names::new(kind, key);
        let mut reader = Reader {
            entity_store,
            names,
            requested,
            served,
            latest,
            version: None,
            hash: None,
            small: None,
        };
        if let Some(follower) = self.node().local::<Follower>(&follower) {
            follower.run(move |follower, ctx| {
                let reads = follower.reads.clone();
                let since = *follower.since.get_or_insert_with(Instant::now);
                let reading = async move { reader.run(&reads, since).await };
                ctx.defer_movable(reading, |_, (), _| {});
            });
        }
        feed
    }
}
