//! Watchers that share their reads.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use entities::{Entity, Store, entity};
use futures_util::StreamExt as _;
use futures_util::future::{BoxFuture, join_all};
use libproc::Node;
use serde::{Deserialize, Serialize};
use state::{Change, Entry, MemoryStorage, Storage, StorageError};
use tokio::time::{sleep, timeout};

use crate::gated::run;

const LATENCY: Duration = Duration::from_millis(20);
const MINUTE: Duration = Duration::from_secs(60);

#[derive(Default, Serialize, Deserialize)]
struct Tally {
    total: u32,
}

impl Entity for Tally {
    const KIND: &'static str = "tally";
    type Protocol = Tallies;
    type Event = u32;
    fn apply(&mut self, by: u32) {
        self.total += by;
    }
}

entity! {
    protocol Tallies for Tally with scope {
        fn Raise(&mut self) -> u32 {
            scope.keep(self, 1);
            self.total
        }
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Text(String);

impl Entity for Text {
    const KIND: &'static str = "tally"; // whose reads are counted
    type Protocol = Texts;
    type Event = String;
    fn apply(&mut self, text: String) {
        self.0 = text;
    }
}

entity! {
    protocol Texts for Text with scope {
        fn Fill(&mut self, bytes: usize) {
            scope.keep(self, "x".repeat(bytes));
        }
    }
}

/// Counts the reads of one record, and delays the results of all reads.
struct Slow(MemoryStorage, Arc<AtomicUsize>);

impl Storage for Slow {
    fn get(&self, name: &str) -> BoxFuture<'static, Result<Option<Entry>, StorageError>> {
        self.1.fetch_add(usize::from(name == "entities/tally/a"), Relaxed);
        let entry = self.0.get(name);
        Box::pin(async { tokio::join!(entry, sleep(LATENCY)).0 })
    }
    fn names(&self) -> BoxFuture<'static, Result<Vec<String>, StorageError>> {
        self.0.names()
    }
    fn commit(&self, changes: Vec<Change>) -> BoxFuture<'static, Result<bool, StorageError>> {
        self.0.commit(changes)
    }
}

#[test]
fn reads_do_not_grow_with_the_watchers_and_end_with_the_last() {
    run(async |node, store, _gate, memory| {
        let (tallies, reads) = (store.host::<Tally>().unwrap(), Arc::<AtomicUsize>::default());
        let reader = Store::with(&node, Slow(memory, reads.clone()));
        let mut watchers: Vec<_> = (0..100).map(|_| reader.watch::<Tally>("a")).collect();
        let mut slow = reader.watch::<Tally>("a");
        assert_eq!(slow.next().await.unwrap().total, 0);
        for _ in 0..3 {
            let total = tallies.ask("a", Raise {}).await.unwrap();
            let states = join_all(watchers.iter_mut().map(|it| it.next())).await;
            assert!(states.into_iter().all(|it| it.unwrap().total == total));
        }
        assert_eq!(slow.next().await.unwrap().total, 3);
        // The first minute includes the changes.
        for most in [40, 6] {
            assert!(timeout(MINUTE, slow.next()).await.is_err());
            assert!((1..=most).contains(&reads.swap(0, Relaxed)), "{most}");
        }
        drop((watchers, slow));
        sleep(MINUTE).await;
        assert_eq!(reads.load(Relaxed), 0);
    });
}

#[test]
fn new_watcher_gets_neither_a_cached_state_nor_a_read_in_progress() {
    run(async |_, store, _gate, memory| {
        let tallies = store.host::<Tally>().unwrap();
        // This node receives no reports.
        let node = Node::bind("127.0.0.1:0").await.unwrap();
        let reader = Store::with(&node, Slow(memory, Arc::default()));
        for pause in [MINUTE, LATENCY / 2] {
            let mut earlier = reader.watch::<Tally>("a");
            assert_eq!(timeout(pause, earlier.next()).await.is_ok(), pause == MINUTE);
            let total = tallies.ask("a", Raise {}).await.unwrap();
            assert_eq!(reader.watch::<Tally>("a").next().await.unwrap().total, total);
        }
        node.shutdown().await;
    });
}

#[test]
fn large_states_are_read_in_turns_and_again_for_a_late_watcher() {
    run(async |node, store, _gate, memory| {
        let (texts, reads) = (store.host::<Text>().unwrap(), Arc::<AtomicUsize>::default());
        let reader = Store::with(&node, Slow(memory, reads.clone()));
        let mut late = reader.watch::<Text>("a");
        assert_eq!(late.next().await.unwrap().0, "");
        let keys = Vec::from_iter(('a'..='z').map(String::from));
        for key in &keys {
            texts.ask(key, Fill { bytes: 600_000 }).await.unwrap();
        }
        sleep(MINUTE).await;

        let began = tokio::time::Instant::now();
        let mut others = Vec::from_iter(keys[1..].iter().map(|key| reader.watch::<Text>(key)));
        let states = join_all(others.iter_mut().map(|it| it.next())).await;
        assert!(states.into_iter().all(|it| it.unwrap().0.len() == 600_000));
        assert!(began.elapsed() >= LATENCY * 8, "at most three are read at once");

        reads.store(0, Relaxed);
        assert_eq!(late.next().await.unwrap().0.len(), 600_000);
        assert!(reads.load(Relaxed) > 0, "its state was freed");
        assert!(timeout(MINUTE, late.next()).await.is_err());
    });
}
