//! Subscriptions, promises, limited steps and indexes on three hosts, while hosts crash, links fail and the store
//! loses answers.

use std::cell::Cell;
use std::collections::BTreeSet;

use durable::Update;
use durable::entities::Store;
use durable::libproc::sim;
use durable::prelude::*;
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use state::{MemoryStorage, Storage as _};
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};

use super::program::{
    Expense, Job, Lock, Outside, Room, RoomEvent, SECOND, inbox, office, scanned_inbox,
};
use crate::planted::{Fault, Unreliable};
use crate::simulated::{disturb, simulate, start};

const KEYS: [&str; 3] = ["x", "y", "z"];

/// Follows a room until the test is over, and returns its number of lines. `None`: an update does not continue the
/// earlier ones.
async fn follow(client: &Client, key: &str, is_over: &Cell<bool>) -> Option<u64> {
    let mut chat = loop {
        if let Ok(chat) = client.get::<Room>(key).join("ada".into()).await {
            break chat;
        }
    };
    let mut count = None;
    while !is_over.get() {
        let Ok(update) = timeout(SECOND, chat.next()).await else { continue };
        count = Some(match update?.ok()? {
            Update::Snapshot { value: (lines, _), is_resumed, .. }
                if count.is_none() || is_resumed && count == Some(lines) =>
            {
                lines
            }
            Update::Event { value: RoomEvent::Said(number, _), .. }
                if count == Some(number - 1) =>
            {
                number
            }
            _ => return None,
        });
    }
    count
}

/// Runs one history, and returns the properties that it has violated.
fn violations(seed: u64, fault: Option<Fault>) -> BTreeSet<&'static str> {
    simulate(seed, async move |world| {
        let (memory, outside) = (MemoryStorage::default(), Outside::default());
        let (storage, seen) = (Unreliable::new(memory.clone(), seed, fault), outside.clone());
        let (node, _) = start(&world, storage.clone(), move || office(&seen)).await;
        let store = Store::with(&node, memory.clone());
        let client = durable::hosting::client_with(&node, store.clone(), office(&outside).kinds());
        let (is_calm, is_over, mut violated) =
            (Cell::new(false), Cell::new(false), BTreeSet::new());
        let mut require = |holds: bool, property| violated.extend((!holds).then_some(property));

        let load = async {
            let (mut pairs, mut jobs) = (Vec::new(), Vec::new());
            for round in (0..).take_while(|_| !is_calm.get()) {
                let (key, name) = (KEYS[round % 3], round.to_string());
                spawn_local(client.get::<Room>(key).say(String::new(), 1).into_future());
                let acquire = || {
                    // A call with a large argument waits by its id.
                    let reason = "x".repeat(if round % 4 == 1 { 20_000 } else { 0 });
                    spawn_local(
                        client
                            .get::<Lock>(key)
                            .apply_for(4 * SECOND, reason)
                            .key(&name)
                            .into_future(),
                    )
                };
                pairs.push((key, acquire(), acquire()));
                if round % 2 == 0 {
                    spawn_local(client.get::<Lock>(key).release().into_future());
                }
                if round % 3 == 0 {
                    jobs.push((
                        name.clone(),
                        spawn_local(
                            client
                                .get::<Job>(&name)
                                .start("limited".into(), 2 * SECOND)
                                .into_future(),
                        ),
                    ));
                }
                let expense = client.get::<Expense>((round % 7).to_string());
                match round % 5 {
                    0 => drop(spawn_local(expense.erase().into_future())),
                    _ => drop(spawn_local(
                        expense.set(KEYS[round % 2].into(), round as i64 % 4).into_future(),
                    )),
                }
                // A visitor of a room that nobody else uses.
                let visit = client.get::<Room>(format!("quiet-{}", round % 6)).join("bob".into());
                spawn_local(timeout(2 * SECOND, async {
                    visit.await.ok()?.count().await.checked_sub(1)
                }));
                sleep(SECOND / 2).await;
            }
            (pairs, jobs)
        };
        let faults = async {
            let mut chance = StdRng::seed_from_u64(seed);
            for _ in 0..6 {
                disturb(&world, &mut chance).await;
            }
            world.heal().await;
            storage.repair();
            is_calm.set(true);
            world.sleep(70 * SECOND).await;
            let rooms = join_all(KEYS.map(|key| store.read::<Room>(key))).await;
            is_over.set(true);
            rooms.into_iter().map(|room| room.unwrap().unwrap()).collect::<Vec<_>>()
        };
        let followed = join_all(KEYS.map(|key| follow(&client, key, &is_over)));
        let ((pairs, jobs), rooms, followed) = tokio::join!(load, faults, followed);

        for (room, count) in rooms.iter().zip(followed) {
            require(
                count == Some(room.lines),
                "a snapshot and its events add up to the state, without a gap or a repeat",
            );
            require(room.online.values().eq([&1]), "presence converges to the open streams");
        }
        for number in 0..6 {
            let room = store.read::<Room>(&format!("quiet-{number}")).await.unwrap();
            require(
                room.is_none_or(|room| room.online.is_empty()),
                "presence converges to the open streams",
            );
        }
        let (mut tokens, mut unknown, mut issued) = (BTreeSet::new(), 0, 0);
        let is_one = "all callers of a promise get one outcome";
        for (key, a, b) in pairs {
            match (a.await.unwrap(), b.await.unwrap()) {
                (Ok(a), Ok(b)) if a != b => require(false, is_one),
                (Ok(Ok(token)), _) | (_, Ok(Ok(token))) => {
                    require(tokens.insert((key, token)), is_one)
                }
                (Err(_), Err(_)) => unknown += 1, // 504 leaves the outcome open
                _ => {}
            }
        }
        for key in KEYS {
            issued += store.read::<Lock>(key).await.unwrap().unwrap().token as usize;
        }
        require(issued <= tokens.len() + unknown, is_one);
        require(tokens.len() > 5, "most promises end");
        for (key, started) in jobs {
            let results = store.read::<Job>(&key).await.unwrap().map_or(0, |job| job.results.len());
            require(results == 1 || started.await.unwrap().is_err(), "queues drain");
        }
        require(outside.seen(|it| it.most_running <= 2), "attempts never exceed the limit");
        for approver in &KEYS[..2] {
            let scanned = scanned_inbox(&store, approver, 7).await;
            require(inbox(&client, approver).await == Ok(scanned), "`find` equals a scan");
        }
        for prefix in ["queued/", "permits/", "failed/"] {
            require(memory.names_after(prefix, "", 1).await.unwrap().is_empty(), "no work is left");
        }
        violated
    })
}

#[test]
fn properties_hold_despite_faults() {
    sim::check(sim::seeds(5), |seed| assert_eq!(violations(seed, None), BTreeSet::new()));
}

#[test]
fn planted_faults_are_found() {
    for (fault, property) in [
        (
            Fault::Unwritten("events/"),
            "a snapshot and its events add up to the state, without a gap or a repeat",
        ),
        (Fault::Unwritten("pending/"), "presence converges to the open streams"),
        (Fault::Unwritten("permits/"), "attempts never exceed the limit"),
        (Fault::Unwritten("queued/"), "queues drain"),
        (Fault::Unwritten("index/"), "`find` equals a scan"),
        (Fault::ForgottenCallers, "all callers of a promise get one outcome"),
    ] {
        assert!((1..=4).any(|seed| violations(seed, Some(fault)).contains(property)), "{fault:?}");
    }
}
