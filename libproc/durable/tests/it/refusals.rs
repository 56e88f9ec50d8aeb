//! A storage that refuses some states, as the constraints of a database do.

use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use durable::entities::{Entity, Store};
use durable::libproc::{self, Node};
use durable::prelude::*;
use futures_util::future::{BoxFuture, join_all};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use serde::{Deserialize, Serialize};
use state::{Change, Entry, MemoryStorage, Storage, StorageError, Version};
use tokio::time::sleep;

const REASON: &str = "violates the constraint no_negatives";
/// Simulated time in which all work completes.
const QUIET: Duration = Duration::from_secs(30);

/// Delays commits at random. While it is strict, it refuses JSON copies with a negative number, and their removal.
#[derive(Clone)]
struct Constrained {
    memory: MemoryStorage,
    chance: Arc<Mutex<StdRng>>,
    is_strict: Arc<AtomicBool>,
    /// False if hosts notice the constraint only by its refusals, as they do while it is new.
    is_reported: bool,
}

impl Constrained {
    fn below(&self, limit: u64) -> u64 {
        self.chance.lock().unwrap().random_range(0..limit)
    }

    async fn host<A: Entity>(&self) -> Client {
        let node = Node::builder().workers(1).seeds([]).bind("127.0.0.1:0").await.unwrap();
        let store = Store::with(&node, self.clone());
        let client = App::new("lists").entity::<A>().host(&node, &store).unwrap();
        store.ready().await;
        client
    }
}

impl Storage for Constrained {
    fn get(&self, name: &str) -> BoxFuture<'static, Result<Option<Entry>, StorageError>> {
        if name == "json/constraints" {
            let value = (self.is_reported && self.is_strict.load(SeqCst)).to_string().into();
            let entry = Entry { name: name.to_owned(), version: Version::fresh(), value };
            return Box::pin(async { Ok(Some(entry)) });
        }
        self.memory.get(name)
    }

    fn names(&self) -> BoxFuture<'static, Result<Vec<String>, StorageError>> {
        self.memory.names()
    }

    fn commit(&self, changes: Vec<Change>) -> BoxFuture<'static, Result<bool, StorageError>> {
        let storage = self.clone();
        Box::pin(async move {
            sleep(Duration::from_millis(storage.below(8))).await;
            let violates = |change: &Change| {
                change.name().starts_with("json/")
                    && !matches!(change, Change::Set { entry, .. } if !entry.value.contains(&b'-'))
            };
            if storage.is_strict.load(SeqCst) && changes.iter().any(violates) {
                return Err(StorageError::failed(
                    "write",
                    io::Error::new(io::ErrorKind::InvalidInput, REASON),
                ));
            }
            storage.memory.commit(changes).await
        })
    }
}

#[derive(Default, Serialize, Deserialize)]
struct List {
    numbers: Vec<i32>,
}

#[entity]
impl List {
    const SQL: bool = true;

    pub fn push(&mut self, number: i32) {
        self.numbers.push(number);
    }

    pub fn by_post(&self, cx: &Cx<Self>, to: String, number: i32) {
        cx.post::<List>(&to).push(number);
    }

    pub fn by_timer(&self, cx: &Cx<Self>, number: i32) {
        cx.me().push(number).after(Duration::from_millis(20));
    }

    pub fn by_step(&self, cx: &Cx<Self>, number: i32) {
        cx.me().fetch(number).then(cx.me().fetched());
    }

    #[step]
    async fn fetch(_step: Step, number: i32) -> io::Result<i32> {
        sleep(Duration::from_millis(10)).await;
        Ok(number)
    }

    fn fetched(&mut self, #[reply] number: i32) {
        self.numbers.push(number);
    }

    pub fn numbers(&self) -> Vec<i32> {
        self.numbers.clone()
    }

    pub fn replace(&mut self, number: i32) -> i32 {
        self.numbers = vec![number];
        number
    }

    pub fn start_slow_step(&self, cx: &Cx<Self>) {
        cx.me().count_attempts().then(cx.me().fetched());
    }

    #[step]
    async fn count_attempts(step: Step) -> io::Result<i32> {
        sleep(Duration::from_secs(5)).await;
        Ok(step.attempt().cast_signed())
    }

    pub fn clear(&mut self) {
        self.numbers.clear();
    }

    pub fn erase(&self, cx: &Cx<Self>) {
        cx.delete();
    }
}

/// A version of [`List`] without a JSON copy.
#[derive(Default, Serialize, Deserialize)]
struct PlainList {
    numbers: Vec<i32>,
}

#[entity(kind = "list")]
impl PlainList {
    pub fn push(&mut self, number: i32) {
        self.numbers.push(number);
    }
}

fn run(seed: u64, test: impl AsyncFnOnce(Constrained)) {
    let storage = Constrained {
        memory: MemoryStorage::default(),
        chance: Arc::new(Mutex::new(StdRng::seed_from_u64(seed))),
        is_strict: Arc::new(AtomicBool::new(true)),
        is_reported: seed.is_multiple_of(2),
    };
    let simulated = async {
        tokio::time::pause();
        // Hosts follow the later clock, which on a busy machine would be the real one.
        tokio::time::advance(Duration::from_secs(3600)).await;
        test(storage).await;
        Ok(())
    };
    durable::entities::__private::checking_invariants(|| libproc::run_alone(simulated)).unwrap();
}

/// Adds a number to one of two lists in a random way. Returns false if its call is refused.
async fn add(storage: &Constrained, lists: &Client, number: i32) -> bool {
    let key = || storage.below(2).to_string();
    let list = lists.get::<List>(key());
    // The second burst arrives when the first refusals no longer isolate messages.
    sleep(Duration::from_millis(storage.below(2) * 20_000 + storage.below(60))).await;
    match storage.below(4) {
        0 => list.by_post(key(), number).await.unwrap(),
        1 => list.by_timer(number).await.unwrap(),
        2 => list.by_step(number).await.unwrap(),
        _ if number > 0 => list.push(number).await.unwrap(),
        _ => {
            let failure = list.push(number).await.unwrap_err();
            assert!(failure.status() == 422 && failure.message().contains(REASON), "{failure:?}");
            return false;
        }
    }
    assert!(list.numbers().await.unwrap().iter().all(|number| *number > 0));
    true
}

async fn sorted_numbers(lists: &Client) -> Vec<i32> {
    sleep(QUIET).await;
    let mut numbers = Vec::new();
    for key in ["0", "1"] {
        numbers.extend(lists.store().read::<List>(key).await.unwrap().unwrap().numbers);
    }
    numbers.sort_unstable();
    numbers
}

#[test]
fn refusal_fails_only_its_own_call_post_timer_or_result() {
    for seed in 0..12 {
        run(seed, async |storage| {
            let lists = storage.host::<List>().await;
            let signed = |number: i32| if storage.below(4) == 0 { -number } else { number };
            let numbers: BTreeSet<i32> = (1..=80).map(signed).collect();
            let added = join_all(numbers.iter().map(|number| add(&storage, &lists, *number))).await;
            let accepted = numbers
                .into_iter()
                .zip(added)
                .filter_map(|(number, is_added)| is_added.then_some(number));
            let (invalid, valid): (Vec<i32>, Vec<i32>) = accepted.partition(|number| *number < 0);
            assert_eq!(sorted_numbers(&lists).await, valid, "seed {seed}");

            let failed = lists.store().failed_posts::<List>(100).await.unwrap();
            assert_eq!(failed.len(), invalid.len(), "seed {seed}");
            storage.is_strict.store(false, SeqCst);
            for post in &failed {
                assert!(post.error.contains(REASON), "seed {seed}: {post:?}");
                assert!(lists.store().retry_post(post).await.unwrap());
            }
            assert_eq!(sorted_numbers(&lists).await, [invalid, valid].concat(), "seed {seed}");
        });
    }
}

#[test]
fn state_is_refused_although_the_next_message_replaces_it() {
    for seed in 0..4 {
        run(seed, async |storage| {
            let lists = storage.host::<List>().await;
            let (list, numbers) = (lists.get::<List>("0"), [1, 2, -3, 4, -5, 6]);
            let outcomes = join_all(numbers.map(|number| list.replace(number).into_future())).await;
            let expected = numbers.map(|number| number > 0);
            assert!(outcomes.iter().map(Result::is_ok).eq(expected), "seed {seed}: {outcomes:?}");
        });
    }
}

#[test]
fn refusal_does_not_repeat_a_running_step() {
    for (seed, numbers) in [(0, &[-1, -2, -3][..]), (1, &[-1][..])] {
        run(seed, async |storage| {
            storage.is_strict.store(false, SeqCst);
            let lists = storage.host::<List>().await;
            let list = lists.get::<List>("0");
            list.start_slow_step().await.unwrap();
            storage.is_strict.store(true, SeqCst);
            sleep(Duration::from_secs(2)).await;
            join_all(numbers.iter().map(|number| list.push(*number).into_future())).await;
            sleep(QUIET).await;
            assert_eq!(list.numbers().await.unwrap(), [1], "seed {seed}");
        });
    }
}

#[test]
fn only_an_accepted_deletion_erases_stored_replies() {
    run(0, async |storage| {
        let lists = storage.host::<List>().await;
        let list = lists.get::<List>("0");
        let replace = |number: i32| list.replace(number).key(number.to_string());
        for number in 0..20 {
            replace(number).await.unwrap();
        }
        for is_refused in [true, false] {
            storage.is_strict.store(is_refused, SeqCst);
            assert_eq!(list.erase().await.is_err(), is_refused);
            for number in 0..20 {
                assert_eq!(replace(number).await.ok(), is_refused.then_some(number));
            }
        }
        assert!(list.numbers().await.unwrap().is_empty());
    });
}

#[test]
fn entity_serves_although_its_copy_cannot_be_added_or_removed() {
    run(0, async |storage| {
        let lists = storage.host::<PlainList>().await;
        lists.get::<PlainList>("0").push(-1).await.unwrap();
        lists.store().clone().close().await;

        let lists = storage.host::<List>().await;
        let list = lists.get::<List>("0");
        assert_eq!(list.numbers().await.unwrap(), [-1]);
        assert_eq!(list.push(2).await.unwrap_err().status(), 422);
        list.clear().await.unwrap();
        list.push(3).await.unwrap();
        assert_eq!(list.erase().await.unwrap_err().status(), 422);
        assert_eq!(list.numbers().await.unwrap(), [3]);
        lists.store().clone().close().await;

        storage.host::<PlainList>().await.get::<PlainList>("0").push(4).await.unwrap();
    });
}

/// An entity of the macro `entity!`.
mod with_events {
    use durable::entities::{Entity, Scope, entity};
    use serde::{Deserialize, Serialize};

    use super::{Duration, QUIET, REASON, join_all, run, sleep};

    #[derive(Default, Serialize, Deserialize)]
    struct Sum {
        total: i32,
    }

    impl Entity for Sum {
        const KIND: &'static str = "sum";
        const SQL: bool = true;
        type Protocol = Summing;
        type Event = i32;
        fn apply(&mut self, number: i32) {
            self.total += number;
        }
        fn reminded(&mut self, _: &str, scope: &mut Scope<'_, Self>) {
            scope.keep(self, -1000);
        }
    }

    entity! { protocol Summing for Sum with scope {
        fn Add(&mut self, number: i32) { scope.keep(self, number); }
        async fn AddLater(&mut self, number: i32) { scope.keep(self, number); }
        fn Begin(&mut self) {
            scope.remind("subtract", Duration::from_millis(5));
            for number in [1, -1000, 2] {
                scope.post::<Sum, _>("a", Add { number });
                scope.post::<Sum, _>("a", AddLater { number });
            }
        }
    }}

    #[test]
    fn refusal_fails_only_its_own_handler() {
        for seed in 0..6 {
            run(seed, async |storage| {
                let node =
                    super::Node::builder().workers(1).seeds([]).bind("127.0.0.1:0").await.unwrap();
                let store = super::Store::with(&node, storage);
                let sums = store.host::<Sum>().unwrap();
                store.ready().await;
                sums.ask("a", Begin {}).await.unwrap();
                let outcomes =
                    join_all([10, -1000, 20].map(|number| sums.ask("a", Add { number }))).await;
                assert!(
                    outcomes.iter().map(Result::is_ok).eq([true, false, true]),
                    "seed {seed}: {outcomes:?}"
                );
                sleep(QUIET).await;
                assert_eq!(store.read::<Sum>("a").await.unwrap().unwrap().total, 36, "seed {seed}");
                let failed = store.failed_posts::<Sum>(10).await.unwrap();
                assert!(
                    failed.iter().map(|post| post.error.contains(REASON)).eq([true; 2]),
                    "seed {seed}: {failed:?}"
                );
            });
        }
    }
}
