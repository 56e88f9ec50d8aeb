//! Subscriptions and indexes on three hosts, while an operator upgrades, rolls back, deletes and restores.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;

use durable::Update;
use durable::entities::Store;
use durable::libproc::sim::{self, World};
use durable::prelude::*;
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use serde::{Deserialize, Serialize};
use state::{Change, MemoryStorage, Storage as _};
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};

use super::program::{Expense, PlainExpense, SECOND, inbox, scanned_inbox};
use crate::planted::Unreliable;
use crate::simulated::{HOSTS, disturb, simulate, start};

const APPROVERS: [&str; 2] = ["ada", "bob"];

/// A digest of all events, which tells histories of equal length apart.
#[derive(Default, Serialize, Deserialize)]
struct Chain {
    digest: u64,
}

fn extended(digest: u64, event: u64) -> u64 {
    digest.wrapping_mul(1_000_003).wrapping_add(event + 1)
}

#[entity(publishes = u64)]
impl Chain {
    #[subscription]
    pub fn follow(&self) -> u64 {
        self.digest
    }

    pub fn extend(&mut self, cx: &Cx<Self>, event: u64) {
        self.digest = extended(self.digest, event);
        cx.publish(event);
    }

    pub fn erase(&self, cx: &Cx<Self>) {
        cx.delete();
    }
}

fn version(has_index: bool) -> App {
    let app = App::new("office").entity::<Chain>();
    if has_index { app.entity::<Expense>() } else { app.entity::<PlainExpense>() }
}

/// Follows a chain with pauses of this many seconds. Returns its last digest, and how often it has resumed.
async fn follow(client: &Client, pause_s: u32, is_over: &Cell<bool>) -> (u64, u32) {
    let (mut digest, mut after, mut resumed, mut is_last) = (0, None, 0, false);
    while !is_last {
        sleep(pause_s * SECOND).await;
        is_last = is_over.get();
        let Ok(mut updates) = client.get::<Chain>("a").follow().after(after).await else {
            continue;
        };
        let _ = timeout(3 * SECOND, async {
            while let Some(Ok(update)) = updates.next().await {
                match update {
                    Update::Snapshot { value, position, is_resumed } => {
                        assert!(
                            !is_resumed || value == digest,
                            "a gap or a repeat before {position}"
                        );
                        (digest, after, resumed) =
                            (value, Some(position), resumed + u32::from(is_resumed));
                    }
                    Update::Event { value, position } => {
                        (digest, after) = (extended(digest, value), position);
                    }
                    other => panic!("{other:?}"),
                }
            }
        })
        .await;
    }
    (digest, resumed)
}

async fn restart(world: &World, host: &str) {
    world.crash(host).await;
    world.bounce(host).await;
    world.node(host).await;
}

/// Saves the store, lets the program continue, and then restores it.
async fn go_back(world: &World, memory: &MemoryStorage, store: &Store) {
    let backup = store.snapshot().await.unwrap();
    world.sleep(6 * SECOND).await;
    for host in HOSTS {
        world.crash(host).await;
    }
    let all = memory.page("", "", usize::MAX).await.unwrap().entries;
    let removals =
        all.into_iter().map(|it| Change::Expunge { name: it.name, expected: it.version });
    assert!(memory.commit(removals.collect()).await.unwrap());
    store.restore(&backup).await.unwrap();
    for host in HOSTS {
        restart(world, host).await;
    }
}

#[test]
fn streams_and_indexes_follow_upgrades_rollbacks_deletions_and_restores() {
    sim::check(sim::seeds(2), |seed| {
        simulate(seed, async move |world| {
            let (memory, has_index) = (MemoryStorage::default(), Rc::new(Cell::new(true)));
            let (storage, chosen) =
                (Unreliable::new(memory.clone(), seed, None), has_index.clone());
            let (node, _) = start(&world, storage.clone(), move || version(chosen.get())).await;
            let store = Store::with(&node, memory.clone());
            let client = durable::hosting::client_with(&node, store.clone(), version(true).kinds());
            let (is_calm, is_over) = (Cell::new(false), Cell::new(false));

            let load = async {
                for round in (0..).take_while(|_| !is_calm.get()) {
                    spawn_local(client.get::<Chain>("a").extend(round).into_future());
                    // Each expense changes twice, so that a stale entry is not mended by chance.
                    let expense = client.get::<Expense>((round / 8).to_string());
                    if round % 4 == 0 {
                        let approver = APPROVERS[(round / 4 + round / 8) as usize % 2].into();
                        spawn_local(expense.set(approver, round as i64 % 5).into_future());
                    }
                    sleep(SECOND / 4).await;
                }
            };
            let operator = async {
                let mut chance = StdRng::seed_from_u64(seed);
                let first = chance.random_range(0..4);
                for turn in first..first + 6 {
                    world.sleep(8 * SECOND).await;
                    match turn % 4 {
                        0 => go_back(&world, &memory, &store).await,
                        1 => {
                            has_index.set(false);
                            restart(&world, HOSTS[chance.random_range(0..3)]).await;
                        }
                        2 => disturb(&world, &mut chance).await,
                        _ => drop(client.get::<Chain>("a").erase().await),
                    }
                }
                storage.repair();
                has_index.set(true);
                for host in HOSTS {
                    restart(&world, host).await;
                }
                is_calm.set(true);
                world.sleep(70 * SECOND).await;
                is_over.set(true);
            };
            let followed =
                join_all([0, 7, 13, 19].map(|pause_s| follow(&client, pause_s, &is_over)));
            let ((), (), followed) = tokio::join!(load, operator, followed);

            let chain = store.read::<Chain>("a").await.unwrap().unwrap_or_default();
            let digests = BTreeSet::from_iter(followed.iter().map(|(digest, _)| *digest));
            assert_eq!(digests, [chain.digest].into());
            assert!(followed.iter().all(|(_, resumed)| *resumed > 0), "{followed:?}");
            for approver in APPROVERS {
                let scanned = scanned_inbox(&store, approver, 200).await;
                assert!(!scanned.is_empty());
                assert_eq!(inbox(&client, approver).await, Ok(scanned));
            }
        });
    });
}
