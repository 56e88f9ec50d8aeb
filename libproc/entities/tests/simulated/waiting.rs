//! Work that waits: after pauses of the store, in handlers that end their host, and in entities that cannot run it.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use entities::{Entities, Entity, Scope, Store, Waiting, Work, entity};
use futures_util::future::{FutureExt as _, join_all};
use libproc::sim::{self, World};
use libproc::{ClusterOptions, Node};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use serde::{Deserialize, Serialize};
use state::{Change, Entry, MemoryStorage, Storage};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::bank::{self, IS_BROKEN, Remind, later};
use crate::hosts::{LEASE, SECOND, simulation};
use crate::planted::Outcome;
use crate::purse::{Pay, Purse, money_in};

const HOSTS: [&str; 2] = ["a", "b"];

thread_local! {
    /// Hosts that a handler has ended. Their requests to the storage have no effect.
    static ENDED: RefCell<BTreeSet<SocketAddr>> = const { RefCell::new(BTreeSet::new()) };
    /// True if the next request for a page of letters never completes.
    static LOSES_PAGE: Cell<bool> = const { Cell::new(false) };
}

/// A storage whose requests take a random time, and wait while it is paused.
#[derive(Clone)]
struct Pausable {
    storage: MemoryStorage,
    is_paused: watch::Sender<bool>,
    chance: Arc<Mutex<StdRng>>,
    /// `None`: a client uses it.
    host: Option<SocketAddr>,
}

impl Pausable {
    fn new(seed: u64) -> Pausable {
        let chance = Arc::new(Mutex::new(StdRng::seed_from_u64(seed)));
        let (storage, is_paused) = (MemoryStorage::default(), watch::Sender::new(false));
        Pausable { storage, is_paused, chance, host: None }
    }

    fn later<T: 'static>(
        &self,
        request: impl FnOnce(&MemoryStorage) -> Outcome<T> + Send + 'static,
    ) -> Outcome<T> {
        let delay = || Duration::from_millis(self.chance.lock().random_range(0..30));
        let (this, before, after) = (self.clone(), delay(), delay());
        async move {
            sleep(before).await;
            while *this.is_paused.borrow() {
                sleep(SECOND / 50).await;
            }
            sleep(after).await;
            if this.host.is_some_and(|host| ENDED.with_borrow(|ended| ended.contains(&host))) {
                return std::future::pending().await;
            }
            request(&this.storage).await
        }
        .boxed()
    }

    async fn letters(&self) -> Vec<String> {
        self.storage.names_after("work/", "", usize::MAX).await.unwrap()
    }
}

impl Storage for Pausable {
    fn get(&self, name: &str) -> Outcome<Option<Entry>> {
        let name = name.to_owned();
        self.later(move |storage| storage.get(&name))
    }
    fn names(&self) -> Outcome<Vec<String>> {
        self.later(Storage::names)
    }
    fn names_after(&self, prefix: &str, after: &str, most: usize) -> Outcome<Vec<String>> {
        if prefix.ends_with("/mail/") && LOSES_PAGE.take() {
            return std::future::pending().boxed();
        }
        let (prefix, after) = (prefix.to_owned(), after.to_owned());
        self.later(move |storage| storage.names_after(&prefix, &after, most))
    }
    fn commit(&self, changes: Vec<Change>) -> Outcome<bool> {
        self.later(|storage| storage.commit(changes))
    }
}

/// Starts the hosts, and returns the node of a client.
async fn start(world: &World, storage: &Pausable, host: fn(&Store)) -> Node {
    let here = world.here().await;
    here.cluster([]).unwrap();
    for name in HOSTS {
        let (storage, cluster) = (storage.clone(), ClusterOptions::new().seeds([here.address()]));
        world.host_with(name, Node::builder().cluster(cluster), move |node| {
            let storage = Pausable { host: Some(node.address()), ..storage.clone() };
            let store = Store::with(&node, storage).lease(LEASE);
            async move { host(&store) }
        });
        world.node(name).await;
    }
    world.sleep(5 * SECOND).await;
    here
}

#[test]
fn posts_are_handled_within_ten_seconds_after_each_fault() {
    for seed in sim::seeds(3) {
        simulation(seed).run(async move |world| {
            let (storage, mut chance) = (Pausable::new(seed), StdRng::seed_from_u64(seed));
            let here = start(&world, &storage, |store| drop(store.host::<Purse>().unwrap())).await;
            let purses = Entities::<Purse>::of(&here);
            for round in 0..8 {
                let is_over = Cell::new(false);
                let pay = async |sender: u32| {
                    let from = format!("sender-{sender}");
                    for number in (sender..).take_while(|_| !is_over.get()) {
                        let pay = Pay { amount: 1, to: format!("receiver-{}", number % 12) };
                        drop(purses.ask_within(&from, pay, SECOND).await);
                        sleep(SECOND / 50).await;
                    }
                };
                let fault = async {
                    world.sleep(SECOND + SECOND * chance.random_range(0..100) / 100).await;
                    // Most pauses end shortly after a lease has expired.
                    let percent = if round % 4 == 3 { 50..500 } else { 80..100 };
                    storage.is_paused.send_replace(true);
                    world.sleep(LEASE * chance.random_range(percent) / 100).await;
                    if round % 4 == 2 {
                        let host = HOSTS[chance.random_range(0..HOSTS.len())];
                        world.crash(host).await;
                        world.bounce(host).await;
                    }
                    storage.is_paused.send_replace(false);
                    is_over.set(true);
                    world.sleep(10 * SECOND).await;
                };
                tokio::join!(join_all((0..6).map(pay)), fault);
                assert_eq!(storage.letters().await, [""; 0], "seed {seed}, round {round}");
            }
            let entries = storage.storage.entries().await.unwrap();
            assert!(!entries.iter().any(|entry| entry.name.starts_with("failed/")));
            assert_eq!(money_in(&here, entries).await, 0);
        });
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Mine {
    total: u32,
}

/// Ends the host of an entity, as a stack overflow does.
fn explode(scope: &Scope<'_, Mine>) {
    ENDED.with_borrow_mut(|ended| ended.insert(scope.node().address()));
}

impl Entity for Mine {
    const KIND: &'static str = "mine";
    type Protocol = Mining;
    type Event = u32;
    fn apply(&mut self, amount: u32) {
        assert!(amount != 13 || !IS_BROKEN.get(), "as planned");
        self.total += amount;
    }
    fn reminded(&mut self, _: &str, scope: &mut Scope<'_, Self>) {
        explode(scope);
    }
}

entity! {
    protocol Mining for Mine with scope {
        fn Dig(&mut self, amount: u32) { scope.keep(self, amount) }
        async fn DigSlowly(&mut self) {
            sleep(SECOND / 2).await;
            scope.keep(self, 1);
        }
        fn Explode(&mut self) { explode(scope) }
        /// Posts two harmless messages, and with `explodes` one between them that ends its host.
        fn Supply(&mut self, to: String, explodes: bool) {
            scope.post::<Mine, _>(&to, DigSlowly {});
            if explodes { scope.post::<Mine, _>(&to, Explode {}) }
            scope.post::<Mine, _>(&to, Dig { amount: 1 });
        }
        fn SetFuse(&mut self) { scope.remind("fuse", SECOND) }
        fn Total(&mut self) -> u32 { self.total }
        fn Rest(&mut self) { scope.stop() }
    }
}

/// Runs a test on hosts of mines, with the store of a client.
fn with_mines(seeds: u64, test: impl AsyncFn(World, Entities<Mine>, Store) + Copy + 'static) {
    for seed in sim::seeds(seeds) {
        IS_BROKEN.set(false);
        simulation(seed).run(async move |world| {
            let storage = Pausable::new(seed);
            let here = start(&world, &storage, |store| drop(store.host::<Mine>().unwrap())).await;
            test(world, Entities::of(&here), Store::with(&here, storage.storage)).await;
        });
    }
}

/// Restarts the hosts that end within this time. Returns their number.
async fn restart_hosts(world: &World, seconds: u32) -> u32 {
    let mut crashes = 0;
    for _ in 0..10 * seconds {
        world.sleep(SECOND / 10).await;
        for host in HOSTS {
            let address = world.address(host);
            if ENDED.with_borrow(|ended| ended.contains(&address)) {
                world.crash(host).await;
                ENDED.with_borrow_mut(|ended| ended.remove(&address));
                world.bounce(host).await;
                crashes += 1;
            }
        }
    }
    crashes
}

/// Returns the key, type and name of each item of waiting work.
async fn listed(store: &Store) -> Vec<(String, Work, String)> {
    let rows = store.waiting(100).await.unwrap();
    rows.into_iter().map(|row| (row.key, row.what, row.name)).collect()
}

async fn only_row(store: &Store, key: &str, what: Work, name: &str) -> Waiting {
    assert_eq!(listed(store).await, [(key.to_owned(), what, name.to_owned())]);
    let row = store.waiting(1).await.unwrap().remove(0);
    assert_eq!(store.waiting_for(&row.kind, key, 100).await.unwrap().len(), 1);
    assert!(store.waiting_for(&row.kind, "", 100).await.unwrap().is_empty());
    row
}

#[test]
fn only_a_post_that_ends_its_host_fails_after_at_most_four_crashes() {
    with_mines(3, async |world, mines, store| {
        let victim = world.seed() % 8;
        let send = async |key: u64| {
            // The others are still at work when the host ends.
            sleep(SECOND / 4 * u32::from(key != victim)).await;
            let (to, explodes) = (key.to_string(), key == victim);
            drop(mines.ask_once("sender", &*format!("send-{key}"), Supply { to, explodes }).await);
        };
        let (_, crashes) = tokio::join!(join_all((0..8).map(send)), restart_hosts(&world, 70));
        assert!((3..=4).contains(&crashes), "{crashes} crashes");
        let row = only_row(&store, &victim.to_string(), Work::FailedPost, "Explode").await;
        assert_eq!((row.attempts, row.error.as_deref()), (3, Some("its host ended in 3 attempts")));
        for key in 0..8 {
            assert_eq!(mines.ask_at_least_once(&key.to_string(), Total {}).await, Ok(2));
        }
        assert!(store.discard(&row).await.unwrap() && !store.retry(&row).await.unwrap());
        assert_eq!(listed(&store).await, []);
    });
}

#[test]
fn reminder_that_ends_its_host_is_listed_and_can_be_discarded() {
    with_mines(1, async |world, mines, store| {
        mines.ask("a b", SetFuse {}).await.unwrap();
        assert!((3..=5).contains(&restart_hosts(&world, 70).await));
        let row = only_row(&store, "a b", Work::Reminder, "fuse").await;
        assert!(row.attempts >= 2 && row.error.is_some() && store.discard(&row).await.unwrap());
        assert!(restart_hosts(&world, 20).await <= 1);
        assert_eq!((restart_hosts(&world, 90).await, listed(&store).await), (0, vec![]));
    });
}

#[test]
fn entity_that_stops_reading_its_mail_is_listed_and_restarted() {
    with_mines(1, async |world, mines, store| {
        LOSES_PAGE.set(true);
        mines.ask("sender", Supply { to: "a".into(), explodes: false }).await.unwrap();
        world.sleep(15 * SECOND).await;
        let row = only_row(&store, "a", Work::Post, "DigSlowly").await;
        assert!(row.error.is_none() && row.age >= Some(14 * SECOND), "{row:?}");
        world.sleep(30 * SECOND).await;
        assert_eq!((mines.ask("a", Total {}).await, listed(&store).await), (Ok(2), vec![]));
    });
}

#[test]
fn entity_that_cannot_start_is_listed_until_it_can() {
    with_mines(1, async |world, mines, store| {
        mines.ask("a/b", Dig { amount: 13 }).await.unwrap();
        mines.ask("a/b", Rest {}).await.unwrap();
        world.sleep(SECOND).await;
        IS_BROKEN.set(true);
        assert!(mines.ask_within("a/b", Total {}, 3 * SECOND).await.is_err());
        world.sleep(4 * SECOND).await;
        // A host repeats the start every ten seconds, and the entity is not listed during such an attempt.
        let attempts = async || store.waiting(1).await.unwrap().first().map(|row| row.attempts);
        let before = attempts().await;
        let repeated = async {
            while attempts().await <= before {
                sleep(SECOND / 10).await;
            }
        };
        tokio::time::timeout(25 * SECOND, repeated).await.expect("the start is repeated");
        let row = only_row(&store, "a/b", Work::Start, "").await;
        assert!(row.error.unwrap().contains("as planned"));
        IS_BROKEN.set(false);
        world.sleep(45 * SECOND).await;
        assert_eq!(store.storage().names_after("stuck/", "", 1).await.unwrap(), [""; 0]);
    });
}

#[test]
fn reminder_that_panics_is_listed_and_can_be_retried() {
    bank::check(&HOSTS, async |bank| {
        bank.accounts.ask("ada", Remind {}).await.unwrap();
        bank.world.sleep(100 * SECOND).await;
        let row = only_row(&bank.store, "ada", Work::Reminder, "interest").await;
        assert_eq!((row.attempts, row.error.as_deref()), (5, Some("as planned")));
        assert!(row.age >= Some(95 * SECOND), "{row:?}");
        IS_BROKEN.set(false);
        assert!(bank.store.retry(&row).await.unwrap() && !bank.store.retry(&row).await.unwrap());
        bank.world.sleep(7 * SECOND).await;
        assert_eq!((bank.total("ada").await, listed(&bank.store).await), (1, vec![]));
    });
}

#[test]
fn reminder_without_a_host_is_listed_as_late() {
    bank::check(&[], async |bank| {
        bank.store.host::<bank::Account>().unwrap().ask("ada", Remind {}).await.unwrap();
        bank.store.clone().close().await;
        bank.world.sleep(15 * SECOND).await;
        assert_eq!(only_row(&bank.store, "ada", Work::Reminder, "interest").await.error, None);
    });
}

#[test]
fn unknown_post_is_listed_and_later_ones_arrive_once_it_is_discarded() {
    bank::check(&["a"], async |bank| {
        let tellers = bank.store.host::<later::Teller>().unwrap();
        tellers.ask("new", later::Serve { doubles: true, deposits: 300 }).await.unwrap();
        bank.world.sleep(15 * SECOND).await;
        let row = only_row(&bank.store, "ada", Work::Post, "Double").await;
        assert_eq!(row.error.as_deref(), Some("this version has no message `Double`"));
        assert!(!bank.store.retry(&row).await.unwrap() && bank.store.discard(&row).await.unwrap());
        bank.world.sleep(7 * SECOND).await;
        assert_eq!((bank.total("ada").await, listed(&bank.store).await), (300, vec![]));
    });
}
