//! Follows the stored state of single entities. A node has one reader for each watched key.

use std::any::TypeId;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::stream::{BoxStream, unfold};
use libproc::prelude::*;
use state::{StorageError, Version};
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, timeout};

use crate::forms::key::escape;
use crate::forms::record::Names;
use crate::forms::stored_state::Readable;
use crate::host::store::Store;
use crate::instance::entity::Entity;
use crate::instance::kind;
use crate::instance::shell::Shell;
use crate::routing::followers::{Feed, Following, Keys, Latest, Stored, followers};
use crate::storage::entity_store::EntityStore;

/// Interval at which a state is checked without a report of its change, which can be lost.
const READ: Duration = Duration::from_secs(10);
/// The first interval. It grows with the age of the follower, because other nodes send no reports until they know it.
const FIRST_READ: Duration = Duration::from_millis(100);
/// Maximum number of concurrent reads of a kind. Bounds their memory, and how long commits wait behind them.
const READS_MAX: usize = 64;

/// Receives the keys of entities that have changed, and runs their readers.
struct Follower {
    kind: &'static str,
    keys: Keys,
    readable: Arc<Readable>,
    reads: Arc<Semaphore>,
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
}

impl Reader {
    async fn run(&mut self, readable: &Readable, reads: &Semaphore, since: Instant) {
        let mut has_failed = false;
        loop {
            let longest = if has_failed { READ / 10 } else { READ };
            let pause = since.elapsed().clamp(FIRST_READ, longest);
            if let Ok(Err(_)) = timeout(pause, self.requested.changed()).await {
                return;
            }
            let _permit = reads.acquire().await;
            if self.requested.has_changed().is_err() {
                return;
            }
            // Boxed, so that idle readers stay small.
            let read = Box::pin(self.read(readable)).await;
            if let (Err(error), false) = (&read, has_failed) {
                let (error, name) = (libproc::text::Chain(error), &self.names.record);
                tracing::warn!(%error, name, "cannot read a watched entity, retrying");
            }
            has_failed = read.is_err();
        }
    }

    /// Publishes the stored state if it has changed. Without a request, checks the version of the record first.
    async fn read(&mut self, readable: &Readable) -> Result<(), StorageError> {
        let requested = *self.requested.borrow_and_update();
        let is_requested = requested > *self.served.borrow();
        let version = match is_requested {
            true => None,
            false => self.entity_store.storage.get(&self.names.record).await?.map(|it| it.version),
        };
        let stored = match version {
            Some(_) if version == self.version => return Ok(()),
            None if !is_requested => Ok(None),
            _ => self.entity_store.read(&self.names, readable).await?,
        };
        let stored = stored.map(|state| Arc::new(state.unwrap_or_default()));
        if *self.latest.borrow() != stored {
            self.latest.send_modify(|latest| *latest = stored);
        }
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
    async fn next(&mut self) -> Option<Latest> {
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
        Some(latest.borrow_and_update().clone())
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
        let (feed, record) = (self.feed::<A>(&key), Names::record(A::KIND, &key));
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
    fn feed<A: Entity>(&self, key: &str) -> Arc<Feed> {
        let entity_store = self.entity_store().clone();
        let follow = || {
            let (keys, readable) = (Keys::default(), Arc::new(kind::readable::<A>()));
            let reads = Arc::new(Semaphore::new(READS_MAX));
            let follower =
                Follower { kind: A::KIND, keys: keys.clone(), readable, reads, since: None };
            (self.node().spawn_anonymous(follower), keys)
        };
        let (follower, keys) =
            entity_store.watched.0.lock().entry(TypeId::of::<A>()).or_insert_with(follow).clone();
        let mut keys = keys.lock();
        if let Some(feed) = keys.get(key).and_then(Weak::upgrade) {
            return feed;
        }
        let (requests, requested) = watch::channel(0);
        let (served, latest) = (watch::Sender::new(0), watch::Sender::new(Ok(Arc::default())));
        let feed = Arc::new(Feed {
            requested: requests,
            served: served.subscribe(),
            latest: latest.subscribe(),
        });
        keys.insert(key.to_owned(), Arc::downgrade(&feed));
        drop(keys);
        let names = Names::new(A::KIND, key);
        let mut reader = Reader { entity_store, names, requested, served, latest, version: None };
        if let Some(follower) = self.node().local::<Follower>(&follower) {
            follower.run(move |follower, ctx| {
                let (readable, reads) = (follower.readable.clone(), follower.reads.clone());
                let since = *follower.since.get_or_insert_with(Instant::now);
                let reading = async move { reader.run(&readable, &reads, since).await };
                ctx.defer_movable(reading, |_, (), _| {});
            });
        }
        feed
    }
}
