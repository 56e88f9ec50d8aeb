//! Replicas on a simulated network: they agree on the log and lose no acknowledged entry, whatever
//! crashes or is disconnected.
#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod common;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use common::hosts::*;
use libproc::prelude::*;
use libproc::sim::{self, Simulation, World};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use replog::store::survey;
use replog::{Appended, Consent, Log, LogError, Position, Refused, Status, Verdict};

const SECOND: Duration = Duration::from_secs(1);
/// Timeout of a client.
const PATIENCE: Duration = Duration::from_secs(3);

fn simulation(seed: u64) -> Simulation {
    Simulation::new(seed).step(Duration::from_millis(5))
}

/// Returns a writer that has started, through the first replica that can be reached.
async fn writer(world: &World, here: &Node, hosts: &[&str]) -> replog::Writer {
    for turn in 0.. {
        let mut writer = by(world, here, hosts[turn % hosts.len()]).writer();
        if let Ok(Ok(_)) = tokio::time::timeout(PATIENCE, writer.start()).await {
            return writer;
        }
        world.sleep(SECOND / 10).await;
    }
    unreachable!("there are many numbers")
}

/// Starts a replica on each host, and a writer.
async fn begun(world: &World) -> (Disks, Node, replog::Writer) {
    let disks = disks(&HOSTS);
    start(world, &HOSTS, &disks).await;
    let here = world.here().await;
    let writer = writer(world, &here, &HOSTS).await;
    (disks, here, writer)
}

/// Returns all entries, from a replica that has learned them.
async fn all(log: &Log) -> Result<Vec<Appended>, LogError> {
    let bounds = log.bounds().await?;
    log.reader().read(bounds.begin, bounds.end).await
}

fn texts(appended: &[Appended]) -> Vec<String> {
    let text = |appended: &Appended| String::from_utf8_lossy(&appended.data).into_owned();
    appended.iter().map(text).collect()
}

#[test]
fn new_replicas_start_a_log_together() {
    sim::check(sim::seeds(2), |seed| {
        simulation(seed).run(async |world| {
            let (_, here, writer) = begun(&world).await;
            for number in 0..20 {
                writer.append(format!("{number}")).await.unwrap();
            }
            let expected: Vec<String> = (0..20).map(|number| number.to_string()).collect();
            for host in HOSTS {
                let read = all(&by(&world, &here, host)).await.unwrap();
                assert_eq!(texts(&read), expected, "{host}");
            }
        });
    });
}

#[test]
fn second_writer_replaces_the_first() {
    simulation(1).run(async |world| {
        let (_, here, first) = begun(&world).await;
        let position = first.append("first").await.unwrap();
        let mut second = by(&world, &here, "c").writer();
        assert!(second.start().await.unwrap() >= position);
        second.append("second").await.unwrap();
        let refused = first.append("first again").await.unwrap_err();
        assert!(matches!(refused, LogError::Refused(Refused::Superseded)), "{refused}");
    });
}

#[test]
fn writer_starts_after_leader_has_crashed() {
    sim::check(sim::seeds(8), |seed| {
        simulation(seed).run(async |world| {
            let (_, here, _) = begun(&world).await;
            let leader = by(&world, &here, "a").status().await.unwrap();
            let leader = leader.leadership.leader.unwrap();
            let host = |host: &&&str| node_id(&HOSTS, host) == leader;
            let dead = HOSTS.iter().find(host).unwrap();
            let other = HOSTS.iter().find(|host| *host != dead).unwrap();
            world.crash(dead).await;
            let mut writer = by(&world, &here, other).writer();
            writer.start().await.unwrap();
            writer.append("after").await.unwrap();
        });
    });
}

#[test]
fn follower_receives_all_entries_in_order() {
    simulation(2).run(async |world| {
        let (_, here, writer) = begun(&world).await;
        let mut follower = by(&world, &here, "b").reader().follow(Position::FIRST);
        let appends: Vec<_> = (0..50).map(|number| writer.append(format!("{number}"))).collect();
        for number in 0..50 {
            let appended = follower.next().await.unwrap();
            assert_eq!(appended.data, format!("{number}"));
        }
        let mut last = Position::ZERO;
        for append in appends {
            let position = append.await.unwrap();
            assert!(position > last);
            last = position;
        }
    });
}

#[test]
fn truncated_entries_are_rejected() {
    simulation(3).run(async |world| {
        let (disks, here, writer) = begun(&world).await;
        let mut positions = Vec::new();
        for _ in 0..200 {
            positions.push(writer.append(vec![7; 4000]).await.unwrap());
        }
        let kept = positions[190];
        writer.truncate(kept).await.unwrap();
        world.sleep(2 * SECOND).await;
        for host in HOSTS {
            let log = by(&world, &here, host);
            let refused = log.reader().read(positions[0], kept).await.unwrap_err();
            let truncated = matches!(
                refused,
                LogError::Refused(Refused::Truncated { begin }) if begin == kept
            );
            assert!(truncated, "{refused}");
            assert_eq!(all(&log).await.unwrap().len(), 10);
            let files = common::store::segments(&disks[host]).len();
            assert!(files <= 3, "{host} has {files} segments");
        }
    });
}

#[test]
fn replica_with_lost_disk_recovers_all_entries() {
    simulation(4).run(async |world| {
        let (disks, here, writer) = begun(&world).await;
        for number in 0..100 {
            writer.append(format!("{number}")).await.unwrap();
        }
        let leader = by(&world, &here, "a").status().await.unwrap().leadership.leader;
        let host = *HOSTS.iter().find(|host| Some(node_id(&HOSTS, host)) != leader).unwrap();
        world.crash(host).await;
        for name in replog::store::Disk::names(&disks[host]).unwrap() {
            disks[host].lose(&name);
        }
        world.bounce(host).await;
        world.node(host).await;
        let log = by(&world, &here, host);
        for _ in 0..200 {
            world.sleep(SECOND / 10).await;
            let status = log.status().await.map(|status| status.status);
            if matches!(status, Ok(Status::Voting)) {
                break;
            }
        }
        assert_eq!(log.status().await.unwrap().status, Status::Voting);
        assert_eq!(all(&log).await.unwrap().len(), 100);
    });
}

#[test]
fn log_continues_from_the_only_disk_that_is_left() {
    sim::check(sim::seeds(3), |seed| {
        simulation(seed).run(async |world| {
            let (disks, here, writer) = begun(&world).await;
            for number in 0..50 {
                writer.append(format!("{number}")).await.unwrap();
            }
            let survivor = by(&world, &here, "a");
            let refused = survivor.continue_alone(Consent::Yes).await.unwrap();
            assert_eq!(refused.verdict, Verdict::QuorumRuns);
            for host in ["b", "c"] {
                world.crash(host).await;
                for name in replog::store::Disk::names(&disks[host]).unwrap() {
                    disks[host].lose(&name);
                }
            }
            world.sleep(3 * SECOND).await;
            let silent = survivor.continue_alone(Consent::IfAllLost).await.unwrap();
            assert_eq!(silent.verdict, Verdict::Possible);
            for host in ["b", "c"] {
                world.bounce(host).await;
                world.node(host).await;
            }
            world.sleep(3 * SECOND).await;
            let done = survivor.continue_alone(Consent::IfAllLost).await.unwrap();
            assert_eq!(done.verdict, Verdict::Continues);
            for host in HOSTS {
                let log = by(&world, &here, host);
                while log.status().await.unwrap().status != Status::Voting {
                    world.sleep(SECOND / 10).await;
                }
                // There may be no leader for a moment after a change of the members.
                let read = loop {
                    match all(&log).await {
                        Ok(read) => break read,
                        Err(_) => world.sleep(SECOND / 10).await,
                    }
                };
                assert_eq!(read.len(), 50, "{host}");
            }
            // The log accepts appends without the survivor.
            world.crash("a").await;
            let again = self::writer(&world, &here, &["b", "c"]).await;
            again.append("after").await.unwrap();
        });
    });
}

#[test]
fn damaged_record_is_recovered_from_other_replicas() {
    a_record_is_damaged(5, 0);
}

#[test]
fn damage_in_unread_segment_is_repaired_in_background() {
    a_record_is_damaged(6, 60);
}

/// Damages a record while its replica is down, and appends `later` large ones after it.
fn a_record_is_damaged(seed: u64, later: usize) {
    simulation(seed).run(async move |world| {
        let (disks, here, writer) = begun(&world).await;
        for number in 0..100 {
            writer.append(format!("number {number:03}")).await.unwrap();
        }
        for _ in 0..later {
            writer.append(vec![7; 4000]).await.unwrap();
        }
        let status = by(&world, &here, "a").status().await.unwrap();
        let leader = status.leadership.leader;
        let host = *HOSTS.iter().find(|host| Some(node_id(&HOSTS, host)) != leader).unwrap();
        world.crash(host).await;
        let disk = &disks[host];
        let file = &common::store::segments(disk)[0];
        let at = common::store::find(disk, file, b"number 050")[0];
        disk.flip(file, at * 8);
        assert!(!survey(disk).unwrap().is_sound());
        world.bounce(host).await;
        world.node(host).await;
        for _ in 0..100 {
            world.sleep(SECOND / 10).await;
            if survey(disk).unwrap().is_sound() {
                break;
            }
        }
        assert!(survey(disk).unwrap().is_sound());
        let read = all(&by(&world, &here, host)).await.unwrap();
        assert_eq!(texts(&read)[50], "number 050");
    });
}

#[test]
fn full_disk_rejects_appends_until_it_has_space() {
    simulation(6).run(async |world| {
        let (disks, here, mut appending) = begun(&world).await;
        let mut acknowledged = 0;
        for disk in disks.values() {
            disk.fault(|faults| faults.full = true);
        }
        while let Ok(Ok(_)) = tokio::time::timeout(PATIENCE, appending.append(vec![1; 4000])).await
        {
            acknowledged += 1;
            assert!(acknowledged < 100, "the disks are never full");
        }
        for disk in disks.values() {
            disk.fault(|faults| faults.full = false);
        }
        world.sleep(3 * SECOND).await;
        appending = writer(&world, &here, &HOSTS).await;
        appending.append("space").await.unwrap();
        let read = all(&by(&world, &here, "a")).await.unwrap();
        assert!(read.len() > acknowledged, "{} of {acknowledged}", read.len());
    });
}

#[test]
fn members_can_change_while_writing() {
    const FOUR: [&str; 4] = ["a", "b", "c", "d"];
    simulation(7).run(async |world| {
        let disks = disks(&FOUR);
        start(&world, &HOSTS, &disks).await;
        let here = world.here().await;
        let mut appending = writer(&world, &here, &HOSTS).await;
        for number in 0..50 {
            appending.append(format!("{number}")).await.unwrap();
        }
        let disk = disks["d"].clone();
        let starting = world.clone();
        world.host("d", move |node| {
            let options = options(&starting, &FOUR, "d", &disk);
            async move {
                Log::open(&node, options).await.expect("an empty disk");
            }
        });
        world.node("d").await;
        let log = by(&world, &here, "a");
        let (node, address) = (node_id(&FOUR, "d"), world.address("d"));
        world.sleep(SECOND).await;
        log.reconfigure(replog::Reconfiguration::Add { node, address }).await.unwrap();
        let gone = node_id(&FOUR, "a");
        let by_d = by(&world, &here, "d");
        for _ in 0..20 {
            match by_d.reconfigure(replog::Reconfiguration::Remove { node: gone }).await {
                Ok(()) => break,
                Err(_) => world.sleep(SECOND).await,
            }
        }
        world.crash("a").await;
        appending = writer(&world, &here, &["b", "c", "d"]).await;
        appending.append("last").await.unwrap();
        let status = by_d.status().await.unwrap();
        assert_eq!(status.members.len(), 3, "{status:?}");
        let read = all(&by_d).await.unwrap();
        assert_eq!((read.len(), texts(&read)[50].as_str()), (51, "last"));
    });
}

/// Results of all appends.
#[derive(Default)]
struct Journal {
    acknowledged: BTreeMap<Position, String>,
    /// Number of attempts.
    tried: u64,
}

/// Appends numbers until the simulation ends, and restarts the writer when necessary.
async fn append_forever(world: World, here: Node, journal: Rc<RefCell<Journal>>, client: u64) {
    loop {
        let appending = writer(&world, &here, &HOSTS).await;
        loop {
            let texts: Vec<String> = (0..4)
                .map(|_| {
                    let mut journal = journal.borrow_mut();
                    journal.tried += 1;
                    format!("{client}/{}", journal.tried)
                })
                .collect();
            let appends: Vec<_> = texts.iter().map(|text| appending.append(text.clone())).collect();
            let mut failed = false;
            for (text, append) in texts.into_iter().zip(appends) {
                match tokio::time::timeout(PATIENCE, append).await {
                    Ok(Ok(position)) => {
                        let mut journal = journal.borrow_mut();
                        let before = journal.acknowledged.insert(position, text);
                        assert_eq!(before, None, "{position} was acknowledged twice");
                    }
                    Ok(Err(_)) | Err(_) => failed = true,
                }
            }
            if failed {
                break;
            }
            world.sleep(SECOND / 10).await;
        }
    }
}

protocol! {
    /// Messages that overload a node.
    protocol Flooding { message Return { number: u64 }; }
}

/// A process that receives many messages, on the same node as a replica.
struct Flooded;

impl Actor for Flooded {
    type Context = Context<Self>;
}

impl Process for Flooded {
    type Protocol = Flooding;
}

impl Handler<Return> for Flooded {
    type Result = ();
    fn handle(&mut self, _: Return, _: &mut Context<Self>) {}
}

#[test]
fn overloaded_node_with_slow_disk_keeps_leadership() {
    for seed in 0..3 {
        simulation(seed).run(async move |world| {
            let disks = disks(&HOSTS);
            start_with(&world, &HOSTS, &disks, SECOND / 5).await;
            // All replicas start an election at the same time, and need seconds to agree on a
            // leader.
            world.sleep(5 * SECOND).await;
            let here = world.here().await;
            let writer = writer(&world, &here, &HOSTS).await;
            let log = by(&world, &here, "a");
            let before = log.leadership(None).await.unwrap();
            let host = HOSTS[before.leader.unwrap().0 as usize - 1];
            let leader = world.node(host).await;
            // Ten seconds of work, in turns of two milliseconds.
            drop(leader.filter::<Return>().slow_all(SECOND / 500));
            let flooded = leader.spawn("flooded", Flooded);
            let crowd = world.start("crowd").await;
            for number in 0..5_000 {
                crowd.tell(&flooded, Return { number });
            }
            for number in 0..30 {
                writer.append(format!("{number}")).await.unwrap();
            }
            world.sleep(5 * SECOND).await;
            let after = log.leadership(None).await.unwrap();
            assert_eq!(after, before, "seed {seed}");
        });
    }
}

#[test]
fn acknowledged_entries_survive_crashes_and_partitions() {
    sim::check(sim::seeds(3), |seed| {
        simulation(seed).run(async move |world| {
            let disks = disks(&HOSTS);
            start(&world, &HOSTS, &disks).await;
            let here = world.here().await;
            let journal = Rc::new(RefCell::new(Journal::default()));
            let clients = (1..=2).map(|client| {
                let task = append_forever(world.clone(), here.clone(), journal.clone(), client);
                tokio::task::spawn_local(task)
            });
            let clients: Vec<_> = clients.collect();
            let mut chance = StdRng::seed_from_u64(seed);
            for _ in 0..12 {
                let host = HOSTS[chance.random_range(0..3)];
                let other = HOSTS[chance.random_range(0..3)];
                match chance.random_range(0..3) {
                    0 => {
                        world.crash(host).await;
                        disks[host].crash(&mut chance);
                        world.sleep(SECOND * chance.random_range(1..4)).await;
                        world.bounce(host).await;
                        world.node(host).await;
                    }
                    1 if host != other => {
                        world.partition(host, other);
                        world.sleep(SECOND * chance.random_range(1..4)).await;
                        world.repair(host, other);
                    }
                    _ if host != other => {
                        world.partition_one_way(host, other);
                        world.sleep(SECOND * chance.random_range(1..4)).await;
                        world.repair(host, other);
                    }
                    _ => world.sleep(SECOND).await,
                }
            }
            world.heal().await;
            world.sleep(10 * SECOND).await;
            for client in clients {
                client.abort();
            }
            let acknowledged = journal.borrow().acknowledged.clone();
            check(&world, &here, &acknowledged).await;
        });
    });
}

/// Checks that all replicas have the same entries, and that every acknowledged one is at its
/// position.
async fn check(world: &World, here: &Node, acknowledged: &BTreeMap<Position, String>) {
    assert!(acknowledged.len() > 50, "{}", acknowledged.len());
    let mut logs = Vec::new();
    for host in HOSTS {
        let log = by(world, here, host);
        let mut read = all(&log).await;
        for _ in 0..20 {
            if read.is_ok() {
                break;
            }
            world.sleep(SECOND).await;
            read = all(&log).await;
        }
        logs.push(read.unwrap_or_else(|error| panic!("{host}: {error}")));
    }
    let shortest = logs.iter().map(Vec::len).min().unwrap_or(0);
    for log in &mut logs {
        log.truncate(shortest);
    }
    assert_eq!(logs[0], logs[1]);
    assert_eq!(logs[0], logs[2]);
    let there: BTreeMap<Position, String> = logs[0]
        .iter()
        .map(|appended| {
            let text = String::from_utf8_lossy(&appended.data).into_owned();
            (appended.position, text)
        })
        .collect();
    for (position, text) in acknowledged {
        assert_eq!(there.get(position), Some(text), "at {position}");
    }
    let distinct: std::collections::BTreeSet<&String> = there.values().collect();
    assert_eq!(distinct.len(), there.len(), "something was appended twice");
}
