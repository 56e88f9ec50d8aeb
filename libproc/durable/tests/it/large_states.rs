//! Many entities with large states, which are all needed at once.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use durable::entities::Store;
use durable::libproc::{self, Node};
use durable::prelude::*;
use futures_util::future::{BoxFuture, FutureExt as _, try_join_all};
use serde::{Deserialize, Serialize};
use state::{Change, Entry, MemoryStorage, Storage, StorageError};
use tokio::time::{advance, pause, sleep};

const STATE: usize = 64 << 10;
const COUNT: usize = 100;
/// Holds about 35 entities, and lets 8 states be written while 2 are read.
const MEMORY: u64 = 16 << 20;
const SECOND: Duration = Duration::from_secs(1);

/// Number of states that `Document::fill` has created, and whose callers have no reply yet.
static UNSTORED: AtomicUsize = AtomicUsize::new(0);

#[derive(Default, Serialize, Deserialize)]
struct Document {
    edits: u32,
    text: String,
}

#[entity(publishes = u32)]
impl Document {
    pub fn edit(&mut self) -> u32 {
        self.text = "x".repeat(STATE);
        self.edits += 1;
        self.edits
    }

    pub fn touch(&mut self) {
        self.edits += 1;
    }

    pub fn fill(&mut self) {
        self.text = "x".repeat(900_000);
        UNSTORED.fetch_add(1, Relaxed);
    }

    pub fn send(&self, cx: &Cx<Self>, to: String) {
        cx.post::<Document>(to).receive("x".repeat(STATE));
    }

    fn receive(&mut self, text: String) {
        self.edits += u32::from(text.len() == STATE);
    }

    pub fn edit_later(&self, cx: &Cx<Self>) {
        cx.me().edit().after(5 * SECOND);
    }

    pub fn edit_all(&self, cx: &Cx<Self>) {
        for key in 0..COUNT {
            cx.post::<Document>(key.to_string()).edit();
        }
    }

    #[subscription]
    pub fn follow(&self) -> u32 {
        self.edits
    }
}

type Outcome<T> = BoxFuture<'static, Result<T, StorageError>>;

/// Delays each read and write of a state, and records the highest number of concurrent ones.
#[derive(Debug, Clone, Default)]
struct Slow {
    memory: MemoryStorage,
    /// Further delay of each write, whatever its size.
    latency: Duration,
    /// Further delay of each read of a large value.
    read_latency: Duration,
    current: Arc<AtomicUsize>,
    peak: Arc<AtomicUsize>,
}

impl Slow {
    async fn transfer(&self, bytes: usize, delay: Duration) {
        if bytes >= STATE {
            self.peak.fetch_max(self.current.fetch_add(1, Relaxed) + 1, Relaxed);
            sleep(SECOND / 50 + delay).await;
            self.current.fetch_sub(1, Relaxed);
        }
    }
}

impl Storage for Slow {
    fn get(&self, name: &str) -> Outcome<Option<Entry>> {
        let (slow, entry) = (self.clone(), self.memory.get(name));
        Box::pin(async move {
            let entry = entry.await?;
            slow.transfer(entry.as_ref().map_or(0, |entry| entry.value.len()), slow.read_latency)
                .await;
            Ok(entry)
        })
    }

    fn names(&self) -> Outcome<Vec<String>> {
        self.memory.names()
    }

    fn names_after(&self, prefix: &str, after: &str, most: usize) -> Outcome<Vec<String>> {
        self.memory.names_after(prefix, after, most)
    }

    fn commit(&self, changes: Vec<Change>) -> Outcome<bool> {
        let slow = self.clone();
        async move {
            sleep(slow.latency).await;
            slow.transfer(changes.iter().map(Change::size).sum(), Duration::ZERO).await;
            slow.memory.commit(changes).await
        }
        .boxed()
    }
}

/// Starts a host with this many bytes of memory, in simulated time.
async fn host(storage: &Slow, memory: u64) -> (Node, Store, durable::Client) {
    pause();
    // Hosts follow the later clock, which on a busy machine would be the real one.
    advance(3600 * SECOND).await;
    let node = Node::builder().workers(1).seeds([]).bind("127.0.0.1:0").await.unwrap();
    let store = Store::with(&node, storage.clone()).memory(memory);
    let client = App::new("editor").entity::<Document>().host(&node, &store).unwrap();
    store.ready().await;
    (node, store, client)
}

/// Creates all documents at once, and edits them by calls, by posts and by timers. Subscribers keep them loaded.
fn edit_together(has_subscribers: bool) {
    let tested = libproc::run_alone(async {
        let storage = Slow::default();
        let (_node, _store, client) = host(&storage, MEMORY).await;
        let documents = || (0..COUNT).map(|key| client.get::<Document>(key.to_string()));
        let mut subscriptions = Vec::new();
        try_join_all(documents().map(async |it| it.edit().await)).await.unwrap();
        for document in documents().filter(|_| has_subscribers) {
            subscriptions.push(document.follow().await.unwrap());
        }
        client.get::<Document>("0").edit_all().await.unwrap();
        sleep(10 * SECOND).await;
        try_join_all(documents().map(async |it| it.edit_later().await)).await.unwrap();
        sleep(20 * SECOND).await;
        let edits = try_join_all(documents().map(async |it| it.edit().await)).await.unwrap();
        assert_eq!(edits, [4; COUNT]);
        Ok(storage.peak.load(Relaxed))
    });
    let peak = tested.unwrap();
    assert!((2..=10).contains(&peak), "{peak} states were copied at once");
}

#[test]
fn loaded_entities_take_turns_to_write() {
    edit_together(true);
}

#[test]
fn unloaded_entities_take_turns_to_load_and_write() {
    edit_together(false);
}

/// Fills small documents at once, and returns the highest number of states that were created but not stored yet.
fn most_unstored_states(is_writing_already: bool) -> usize {
    let tested = libproc::run_alone(async {
        let storage = Slow { latency: SECOND / 10, ..Slow::default() };
        let (_node, _store, client) = host(&storage, 128 << 20).await;
        let documents = || (0..40).map(|key| client.get::<Document>(key.to_string()));
        try_join_all(documents().map(async |it| it.touch().await)).await.unwrap();
        let touches = documents().filter(|_| is_writing_already).map(async |it| it.touch().await);
        let fills = documents().map(async |it| {
            sleep(SECOND / 20).await;
            it.fill().await.map(|()| UNSTORED.fetch_sub(1, Relaxed))
        });
        let (_, counts) = tokio::try_join!(try_join_all(touches), try_join_all(fills)).unwrap();
        Ok(counts.into_iter().max().unwrap())
    });
    tested.unwrap()
}

#[test]
fn small_entities_take_turns_to_grow() {
    // Five states fit, and five more can be created before the replies for the first ones arrive.
    let counts = [false, true].map(most_unstored_states);
    assert!(counts.iter().all(|it| (5..=10).contains(it)), "{counts:?}");
}

#[test]
fn entities_take_turns_to_read_large_posts() {
    let tested = libproc::run_alone(async {
        let storage = Slow { read_latency: SECOND, ..Slow::default() };
        let (_node, _store, client) = host(&storage, MEMORY).await;
        let document = |key: usize| client.get::<Document>(key.to_string());
        let sends = (0..COUNT).map(async |key| document(COUNT + key).send(key.to_string()).await);
        try_join_all(sends).await.unwrap();
        sleep(60 * SECOND).await;
        for key in 0..COUNT {
            assert_eq!(document(key).edit().await.unwrap(), 2);
        }
        Ok(storage.peak.load(Relaxed))
    });
    // Eight pages of unknown size are read while eight posts are written.
    let peak = tested.unwrap();
    assert!(peak <= 18, "{peak} posts were copied at once");
}
