//! The program for the tests of deletions and crowds, on a store of any level.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use durable::Promise;
use durable::entities::{Level, Store};
use durable::libproc::{self, Node};
use durable::prelude::*;
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use state::{Change, Entry, MemoryStorage, Snapshot, Storage, StorageError};
use tokio::time::{advance, pause};

use super::program::{HOUR, SECOND};

/// Time after which an unused entity has stopped.
pub const STOPPED: Duration = Duration::from_secs(30);

/// The open promises of all halls. In a state, they would make each commit grow with their number.
type Waiters = Arc<Mutex<Vec<Promise<String>>>>;

#[derive(Default, Serialize, Deserialize)]
pub struct Hall {
    pub left: u32,
}

#[entity(publishes = ())]
impl Hall {
    const IDLE: Duration = Duration::from_secs(10);

    /// Reports the disconnect to the guest with the key of this hall.
    #[subscription]
    pub fn visit(&self, cx: &Cx<Self>, name: Option<String>, grace: Duration) {
        let post = cx.post::<Guest>(cx.key()).note().on_disconnect().after(grace);
        if let Some(name) = name {
            post.named(name);
        }
    }

    #[subscription]
    pub fn enter(&self, cx: &Cx<Self>, name: String, grace: Duration) {
        cx.me().leave().on_disconnect().after(grace).named(name);
    }

    #[subscription]
    pub fn rent(&self, cx: &Cx<Self>) {
        cx.me().erase().on_disconnect();
        cx.post::<Guest>(cx.key()).note().on_disconnect();
    }

    #[subscription]
    pub fn bring(&self, cx: &Cx<Self>, bytes: usize) {
        cx.me().carry("x".repeat(bytes)).on_disconnect().after(HOUR);
    }

    pub fn carry_later(&self, cx: &Cx<Self>, bytes: usize) {
        cx.me().carry("x".repeat(bytes)).after(HOUR);
    }

    fn carry(&self, luggage: String) {
        drop(luggage);
    }

    fn leave(&mut self) {
        self.left += 1;
    }

    pub fn remind(&self, cx: &Cx<Self>, name: String) {
        cx.post::<Guest>(cx.key()).note().after(HOUR).named(name);
    }

    pub fn notify(&self, cx: &Cx<Self>, name: String) {
        cx.post::<Guest>(cx.key()).note().named(name);
    }

    pub fn cancel(&self, cx: &Cx<Self>, name: String) {
        cx.cancel(name);
    }

    pub fn wait(&self, cx: &Cx<Self>) -> durable::Result<Promise<String>> {
        let waiter = cx.promise(HOUR, Failure::conflict("the hall stays closed"));
        cx.get::<Waiters>().lock().unwrap().push(waiter);
        Ok(waiter)
    }

    pub fn open(&self, cx: &Cx<Self>, bytes: usize, deletes: bool) {
        let waiters = cx.get::<Waiters>().lock().unwrap().clone();
        for waiter in waiters {
            cx.resolve(waiter, Ok("x".repeat(bytes)));
        }
        if deletes {
            cx.delete();
        }
    }

    fn greet(&self) -> durable::Result<String> {
        Ok("hello".to_owned())
    }

    pub fn erase(&self, cx: &Cx<Self>) {
        cx.delete();
    }
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Guest {
    pub notes: u32,
    /// Number of replies, and the size of their texts in bytes.
    pub replies: (usize, usize),
    is_deaf: bool,
}

#[entity]
impl Guest {
    const IDLE: Duration = Duration::from_secs(10);

    pub fn note(&mut self) {
        self.notes += 1;
    }

    pub fn set_deaf(&mut self, is_deaf: bool) {
        self.is_deaf = is_deaf;
    }

    /// Waits for the hall with the key of this guest, and passes the outcomes to the guest `to`.
    pub fn wait(&self, cx: &Cx<Self>, count: usize, to: String) {
        for _ in 0..count {
            cx.post::<Hall>(cx.key()).wait().then(cx.post::<Guest>(&to).hear());
        }
    }

    pub fn wait_later(&self, cx: &Cx<Self>) {
        cx.post::<Hall>(cx.key()).wait().after(SECOND).then(cx.me().hear());
    }

    pub fn greet_and_erase(&self, cx: &Cx<Self>) {
        cx.post::<Hall>(cx.key()).greet().then(cx.me().hear());
        cx.delete();
    }

    pub fn erase_later(&self, cx: &Cx<Self>) {
        cx.me().erase().after(SECOND).then(cx.me().hear());
    }

    pub fn relay(&self, cx: &Cx<Self>, count: u32) {
        for _ in 0..count {
            cx.post::<Hall>(cx.key()).wait().then(cx.me().forward());
        }
    }

    fn forward(&self, cx: &Cx<Self>, #[reply] text: durable::Result<String>) {
        assert!(text.is_ok());
        cx.post::<Guest>("last").note();
    }

    fn hear(&mut self, #[reply] text: durable::Result<String>) -> durable::Result {
        self.replies = (self.replies.0 + 1, self.replies.1 + text.unwrap_or_default().len());
        if self.is_deaf { Err(Failure::conflict("as requested")) } else { Ok(()) }
    }

    pub fn erase(&self, cx: &Cx<Self>) -> durable::Result<String> {
        cx.delete();
        Ok(String::new())
    }
}

type Outcome<T> = BoxFuture<'static, Result<T, StorageError>>;

/// A storage that counts the bytes of its commits.
#[derive(Clone, Default)]
struct Counting(MemoryStorage, Arc<AtomicU64>);

impl Storage for Counting {
    fn get(&self, name: &str) -> Outcome<Option<Entry>> {
        self.0.get(name)
    }

    fn names(&self) -> Outcome<Vec<String>> {
        self.0.names()
    }

    fn names_after(&self, prefix: &str, after: &str, most: usize) -> Outcome<Vec<String>> {
        self.0.names_after(prefix, after, most)
    }

    fn commit(&self, changes: Vec<Change>) -> Outcome<bool> {
        for change in changes.iter().filter(|change| !change.name().starts_with("leases/")) {
            if let Change::Set { entry, .. } = change {
                self.1.fetch_add(entry.weight(), Relaxed);
            }
        }
        self.0.commit(changes)
    }
}

/// The only host of the program.
pub struct Host {
    pub client: Client,
    node: Node,
    storage: Counting,
    waiters: Waiters,
    level: Level,
}

impl Host {
    async fn start(level: Level, waiters: Waiters, backup: Option<Snapshot>) -> Host {
        let node = Node::builder().workers(1).seeds([]).bind("127.0.0.1:0").await.unwrap();
        let storage = Counting::default();
        if let Some(backup) = backup {
            Store::with(&node, storage.clone()).restore(&backup).await.unwrap();
        }
        let store = Store::with(&node, storage.clone()).starting_at(level);
        let app = App::new("hall").entity::<Hall>().entity::<Guest>().with(waiters.clone());
        let client = app.host(&node, &store).unwrap();
        store.ready().await;
        Host { client, node, storage, waiters, level }
    }

    /// Replaces the host by one on a backup of its store. `operate` uses that store before any entity runs.
    pub async fn restore(&mut self, operate: impl AsyncFnOnce(&Store)) {
        let copy = Store::with(&self.node, MemoryStorage::default());
        copy.restore(&self.client.store().snapshot().await.unwrap()).await.unwrap();
        operate(&copy).await;
        let backup = copy.snapshot().await.unwrap();
        self.node.shutdown().await;
        *self = Host::start(self.level, self.waiters.clone(), Some(backup)).await;
    }

    /// Returns the number of bytes that were written since the last call.
    pub fn take_written(&self) -> u64 {
        self.storage.1.swap(0, Relaxed)
    }

    pub async fn guest(&self, key: &str) -> Option<Guest> {
        self.client.store().read::<Guest>(key).await.unwrap()
    }
}

/// Runs a test with a simulated clock.
pub fn test(level: Level, test: impl AsyncFnOnce(Host) -> durable::Result) {
    durable::entities::__private::checking_invariants(|| {
        let tested = libproc::run_alone(async {
            pause();
            // Hosts follow the later clock, which on a busy machine would be the real one.
            advance(HOUR).await;
            Ok(test(Host::start(level, Waiters::default(), None).await).await)
        });
        tested.unwrap().unwrap();
    });
}
