//! Entities that have stopped to save memory, and that their host still owns.

use std::time::Duration;

use durable::entities::{AdminError, Store};
use durable::libproc::{self, Node};
use durable::prelude::*;
use serde::{Deserialize, Serialize};
use state::{MemoryStorage, Storage as _};
use tokio::time::{advance, pause, sleep};

const MINUTE: Duration = Duration::from_secs(60);
/// Number of counters. The host has memory for about 100.
const COUNT: u32 = 500;

#[derive(Default, Serialize, Deserialize)]
struct Counter {
    total: u32,
}

#[entity]
impl Counter {
    pub fn add(&mut self) {
        self.total += 1;
    }

    pub fn add_later(&self, cx: &Cx<Self>) {
        cx.me().add().after(MINUTE);
    }

    pub fn total(&self) -> u32 {
        self.total
    }
}

fn run(test: impl AsyncFnOnce(Client, MemoryStorage) -> Result<(), Failure>) {
    let tested = libproc::run_alone(async {
        pause();
        // Hosts follow the later clock, which on a busy machine would be the real one.
        advance(60 * MINUTE).await;
        let node = Node::builder().workers(1).seeds([]).bind("127.0.0.1:0").await.unwrap();
        let storage = MemoryStorage::default();
        let store = Store::with(&node, storage.clone()).memory(2 << 20);
        let client = App::new("count").entity::<Counter>().host(&node, &store).unwrap();
        store.ready().await;
        for key in 0..COUNT {
            client.get::<Counter>(key.to_string()).add().await.unwrap();
        }
        assert!(node.process_count() < 160, "{}", node.process_count());
        Ok(test(client, storage).await)
    });
    tested.unwrap().unwrap();
}

#[test]
fn entity_stops_and_starts_again_without_a_write() {
    run(async |client, storage| {
        let records = async || storage.page("entities/counter/", "", 1000).await.unwrap().entries;
        let before = records().await;
        assert_eq!(before.len(), COUNT as usize);
        for key in 0..COUNT {
            assert_eq!(client.get::<Counter>(key.to_string()).total().await?, 1);
        }
        assert!(records().await == before);
        Ok(())
    });
}

#[test]
fn timers_of_successive_instances_do_not_replace_each_other() {
    run(async |client, _| {
        for key in (0..3).flat_map(|_| 0..COUNT) {
            client.get::<Counter>(key.to_string()).add_later().await?;
        }
        sleep(2 * MINUTE).await;
        for key in 0..COUNT {
            assert_eq!(client.get::<Counter>(key.to_string()).total().await?, 4, "{key}");
        }
        Ok(())
    });
}

#[test]
fn host_releases_an_entity_that_stays_unused() {
    run(async |_, storage| {
        let version = async || storage.get("entities/counter/0").await.unwrap().unwrap().version;
        let parked = version().await;
        sleep(4 * MINUTE).await;
        assert_eq!(version().await, parked);
        sleep(2 * MINUTE).await;
        assert_ne!(version().await, parked);
        Ok(())
    });
}

#[test]
fn operator_deletes_a_parked_entity_but_no_running_one() {
    run(async |client, _| {
        let delete = async || client.store().delete("counter", "0").await;
        assert!(delete().await.unwrap());
        assert_eq!(client.get::<Counter>("0").total().await?, 0);
        assert!(matches!(delete().await, Err(AdminError::Running { .. })));
        Ok(())
    });
}
