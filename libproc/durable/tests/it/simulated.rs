//! Three hosts with replies, steps, timers and watchers, while hosts crash, links fail and the store loses
//! answers.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use durable::entities::{Entities, Store};
use durable::libproc::env::unix_ms;
use durable::libproc::sim::{self, Simulation, World};
use durable::libproc::{ClusterOptions, Node};
use durable::prelude::*;
use futures_util::StreamExt as _;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use serde::{Deserialize, Serialize};
use state::{MemoryStorage, Storage};
use tokio::time::sleep;

use crate::planted::{Fault, Stalling, Unreliable};

const SECOND: Duration = Duration::from_secs(1);
pub(crate) const HOSTS: [&str; 3] = ["a", "b", "c"];
const KEYS: [&str; 3] = ["x", "y", "z"];
/// Delay of the timers. Odd jobs are cancelled at about that time, and some others when their steps end.
const DELAY: Duration = Duration::from_secs(4);

/// Each job posts to another worker, starts a step, and sets a timer.
#[derive(Debug, Default, Clone, PartialEq, Serialize, Deserialize)]
struct Worker {
    jobs: BTreeMap<u32, Job>,
    /// Numbers of the jobs of others that this worker has served.
    served: Vec<u32>,
}

#[derive(Debug, Default, Clone, PartialEq, Serialize, Deserialize)]
struct Job {
    starts: u32,
    replies: u32,
    results: u32,
    alarms: u32,
    /// Numbers of alarms and results when the job was cancelled. `None`: it was not.
    cancelled_at: Option<(u32, u32)>,
    is_prepared: bool,
    is_warned: bool,
    was_overtaken: bool,
    was_early: bool,
    due: Option<SystemTime>,
}

/// The idempotency keys that the outside has seen, by job.
#[derive(Clone, Default)]
struct Outside(Arc<Mutex<BTreeMap<u32, BTreeSet<String>>>>);

#[entity]
impl Worker {
    pub fn begin(
        &mut self,
        cx: &Cx<Self>,
        job: u32,
        other: String,
        sent: SystemTime,
    ) -> Result<(), Failure> {
        for earlier in
            self.jobs.values_mut().filter(|it| it.alarms == 0 && it.cancelled_at.is_none())
        {
            earlier.was_overtaken |= earlier.due.is_some_and(|due| due + SECOND / 10 < sent);
        }
        let own = self.jobs.entry(job).or_default();
        (own.starts, own.due) = (own.starts + 1, Some(cx.now() + DELAY));
        cx.post::<Worker>(other).serve(job).then(cx.me().replied(job));
        cx.me().prepare(job);
        cx.me().call(job).named(format!("call {job}")).then(cx.me().called());
        if job % 2 == 1 {
            cx.me().cancel(job).after(DELAY - SECOND / 20 * (job % 3));
        } else if job % 12 == 6 {
            cx.me().cancel(job).after(SECOND + SECOND / 20 * (job % 5));
        }
        cx.me().warn(job).after(DELAY).named(format!("warn {job}"));
        cx.me().alarm(job).after(DELAY).named(job.to_string());
        assert!(!job.is_multiple_of(11), "as requested");
        if job.is_multiple_of(7) { Err(Failure::conflict("as requested")) } else { Ok(()) }
    }

    fn prepare(&mut self, job: u32) {
        self.jobs.entry(job).or_default().is_prepared = true;
    }

    fn warn(&mut self, job: u32) {
        self.jobs.entry(job).or_default().is_warned = true;
    }

    fn cancel(&mut self, cx: &Cx<Self>, job: u32) {
        cx.cancel(job.to_string());
        cx.cancel(format!("call {job}"));
        let job = self.jobs.entry(job).or_default();
        job.cancelled_at = Some((job.alarms, job.results));
    }

    fn serve(&mut self, job: u32) -> Result<(), Failure> {
        self.served.push(job);
        if job.is_multiple_of(5) { Err(Failure::conflict("as requested")) } else { Ok(()) }
    }

    fn replied(&mut self, job: u32, #[reply] reply: Result<(), Failure>) {
        self.jobs.entry(job).or_default().replies +=
            u32::from(reply.is_err() == job.is_multiple_of(5));
    }

    #[step]
    async fn call(step: Step, job: u32) -> Result<u32, String> {
        step.get::<Outside>().0.lock().unwrap().entry(job).or_default().insert(step.key().into());
        sleep(SECOND * (job % 4) / 2).await;
        if step.attempt() <= job % 3 { Err("as requested".into()) } else { Ok(job) }
    }

    fn called(&mut self, #[reply] job: u32) {
        let job = self.jobs.entry(job).or_default();
        job.results += 1;
        job.was_overtaken |= !job.is_prepared;
    }

    fn alarm(&mut self, cx: &Cx<Self>, job: u32) {
        let job = self.jobs.entry(job).or_default();
        job.alarms += 1;
        job.was_overtaken |= !job.is_prepared || !job.is_warned;
        // The simulated hosts read their clocks up to one step apart.
        job.was_early |= Some(cx.now() + SECOND / 10) < job.due;
    }
}

pub(crate) fn simulate<T: 'static, Fut: Future<Output = T> + 'static>(
    seed: u64,
    script: impl FnOnce(World) -> Fut,
) -> T {
    entities::__private::checking_invariants(|| Simulation::new(seed).step(SECOND / 50).run(script))
}

pub(crate) async fn disturb(world: &World, chance: &mut StdRng) {
    let host = HOSTS[chance.random_range(0..3)];
    let others = || HOSTS.into_iter().chain(["script"]).filter(move |other| *other != host);
    let time = SECOND * chance.random_range(1..5);
    match chance.random_range(0..3) {
        0 => {
            world.crash(host).await;
            world.sleep(time).await;
            world.bounce(host).await;
            world.node(host).await;
        }
        1 => {
            others().for_each(|other| world.partition(host, other));
            world.sleep(time).await;
            others().for_each(|other| world.repair(host, other));
        }
        _ => {
            others().for_each(|other| world.hold(host, other));
            world.sleep(time).await;
            others().for_each(|other| world.release(host, other));
        }
    }
    world.sleep(SECOND).await;
}

/// Starts the hosts of `app`, and returns the node of the script with a client.
pub(crate) async fn start(
    world: &World,
    storage: impl Storage + Clone,
    app: impl Fn() -> App + Clone + 'static,
) -> (Node, Client) {
    start_with(world, storage, app, |store| store).await
}

/// Like [`start`], with further settings for the store of each host.
async fn start_with(
    world: &World,
    storage: impl Storage + Clone,
    app: impl Fn() -> App + Clone + 'static,
    settings: fn(Store) -> Store,
) -> (Node, Client) {
    let seeds = HOSTS.map(|host| world.address(host));
    for host in HOSTS {
        let (storage, app) = (storage.clone(), app.clone());
        let builder = Node::builder().cluster(ClusterOptions::new().seeds(seeds));
        world.host_with(host, builder.silence(3 * SECOND), move |node| {
            let (store, app) =
                (settings(Store::with(&node, storage.clone()).lease(2 * SECOND)), app());
            async move { drop(app.host(&node, &store).unwrap()) }
        });
    }
    for host in HOSTS {
        world.node(host).await;
    }
    let node = world.here().await;
    node.cluster(seeds).unwrap();
    let client = durable::hosting::client_of(&node, app().kinds());
    (node, client)
}

/// Runs one history, and returns the properties that it has violated.
fn violations(
    seed: u64,
    fault: Option<Fault>,
    settings: fn(Store) -> Store,
) -> BTreeSet<&'static str> {
    simulate(seed, async move |world| {
        let (memory, outside) = (MemoryStorage::default(), Outside::default());
        let storage = Unreliable::new(memory.clone(), seed, fault);
        let seen = outside.clone();
        let app = move || App::new("work").entity::<Worker>().with(seen.clone());
        let (node, client) = start_with(&world, storage.clone(), app, settings).await;
        let reader = Store::with(&node, memory);
        let watched = Rc::new(RefCell::new(Worker::default()));
        let (states, latest) = (reader.watch::<Worker>("x"), watched.clone());
        tokio::task::spawn_local(states.for_each(move |state| {
            latest.replace(state);
            std::future::ready(())
        }));

        let is_over = Cell::new(false);
        let load = async {
            let mut calls = Vec::new();
            for job in (1..).take_while(|_| !is_over.get()) {
                let (key, other) = (KEYS[job as usize % 3], KEYS[job as usize / 3 % 3]);
                let sent = SystemTime::UNIX_EPOCH + Duration::from_millis(unix_ms());
                let call = client.get::<Worker>(key).begin(job, other.into(), sent);
                calls.push((job, tokio::task::spawn_local(call.into_future())));
                sleep(SECOND / 3).await;
            }
            calls
        };
        let faults = async {
            let mut chance = StdRng::seed_from_u64(seed);
            for _ in 0..8 {
                disturb(&world, &mut chance).await;
            }
            world.heal().await;
            is_over.set(true);
        };
        let (calls, ()) = tokio::join!(load, faults);
        storage.repair();
        let mut outcomes = BTreeMap::new();
        for (job, call) in calls {
            outcomes.insert(job, call.await.unwrap().map_err(|failure| failure.status()));
        }
        world.sleep(45 * SECOND).await;

        let mut workers = Vec::new();
        for key in KEYS {
            workers.push(reader.read::<Worker>(key).await.unwrap().unwrap());
        }
        let mut violated = check(&workers, &outcomes, &outside);
        if *watched.borrow() != workers[0] {
            violated.insert("a watcher reaches the latest state");
        }
        if reader.next_work().await.unwrap().is_some()
            || !reader.waiting(1).await.unwrap().is_empty()
        {
            violated.insert("no work is left");
        }
        violated
    })
}

fn check(
    workers: &[Worker],
    outcomes: &BTreeMap<u32, Result<(), u16>>,
    outside: &Outside,
) -> BTreeSet<&'static str> {
    let (mut violated, keys) = (BTreeSet::new(), outside.0.lock().unwrap());
    let mut require = |holds: bool, property| violated.extend((!holds).then_some(property));
    require(outcomes.values().filter(|outcome| outcome.is_ok()).count() > 20, "most calls succeed");
    for (number, outcome) in outcomes {
        let job = workers[*number as usize % 3].jobs.get(number).cloned().unwrap_or_default();
        let served =
            workers.iter().flat_map(|it| &it.served).filter(|it| *it == number).count() as u32;
        let (starts, keys) = (job.starts, keys.get(number).map_or(0, BTreeSet::len) as u32);
        let expected = match outcome {
            Ok(()) => 1..=1,
            Err(504) => 0..=u32::from(!number.is_multiple_of(7) && !number.is_multiple_of(11)),
            Err(_) => 0..=0,
        };
        require(expected.contains(&starts), "replies match the stored state");
        require(
            served == starts * u32::from(!number.is_multiple_of(5)),
            "a post is handled once, and its `Err` changes nothing",
        );
        require(job.replies == starts, "each post with `then` gets one reply");
        require(!job.was_overtaken, "timers run in order, after own posts and before later calls");
        if let Some(before) = job.cancelled_at {
            require((job.alarms, job.results) == before, "no cancelled timer or result arrives");
            continue;
        }
        require(keys == starts, "a step starts after its commit, and keeps its key");
        require(job.results == starts, "a step delivers one result");
        require(job.alarms == starts && !job.was_early, "a timer arrives once, in time");
    }
    violated
}

#[test]
fn work_takes_effect_once_despite_faults() {
    sim::check(sim::seeds(3), |seed| {
        assert_eq!(violations(seed, None, |store| store), BTreeSet::new())
    });
}

#[test]
fn work_takes_effect_once_while_entities_keep_making_room() {
    // Each host has room for one small entity.
    let small = |store: Store| store.memory(24 << 10);
    sim::check(sim::seeds(1), |seed| assert_eq!(violations(seed, None, small), BTreeSet::new()));
}

#[test]
fn planted_faults_are_found() {
    for (fault, property) in [
        (Fault::StateApart, "replies match the stored state"),
        (Fault::RepliesApart, "each post with `then` gets one reply"),
        (Fault::ChangingKeys, "a step starts after its commit, and keeps its key"),
        (Fault::NoTimings, "timers run in order, after own posts and before later calls"),
        (Fault::LostNames, "no cancelled timer or result arrives"),
        (Fault::FirstFormat, "a timer arrives once, in time"),
    ] {
        let is_found =
            (1..=8).any(|seed| violations(seed, Some(fault), |store| store).contains(property));
        assert!(is_found, "{fault:?}");
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Counter {
    total: u32,
}

#[entity]
impl Counter {
    pub fn add(&mut self, cx: &Cx<Self>, delay: Duration) {
        cx.me().increment().after(delay);
    }

    fn increment(&mut self) {
        self.total += 1;
    }
}

/// Changes a counter while its watcher cannot receive reports. Returns true if the watcher sees the change.
fn is_seen_without_report(seed: u64, reads_periodically: bool) -> bool {
    simulate(seed, async move |world| {
        let memory = MemoryStorage::default();
        let app = || App::new("count").entity::<Counter>();
        let (node, client) = start(&world, memory.clone(), app).await;
        let storage = Stalling::new(memory);
        let mut states = Store::with(&node, storage.clone()).watch::<Counter>("x");
        assert_eq!(states.next().await.unwrap().total, 0);
        let delay = SECOND * StdRng::seed_from_u64(seed).random_range(5..40);
        client.get::<Counter>("x").add(delay).await.unwrap();
        HOSTS.iter().for_each(|host| world.partition(host, "script"));
        if !reads_periodically {
            storage.stall_reads();
        }
        let seen = async { while states.next().await.unwrap().total == 0 {} };
        tokio::time::timeout(delay + 11 * SECOND, seen).await.is_ok()
    })
}

#[test]
fn watcher_reaches_the_latest_state_without_reports() {
    sim::check(sim::seeds(1), |seed| assert!(is_seen_without_report(seed, true)));
    assert!(!is_seen_without_report(1, false), "the planted fault is found");
}

#[test]
fn call_that_ends_its_hosts_is_given_up_after_two() {
    sim::check(sim::seeds(3), |seed| {
        simulate(seed, async |world| {
            let storage = Stalling::new(MemoryStorage::default());
            let app = || App::new("count").entity::<Counter>();
            let (node, client) = start(&world, storage.clone(), app).await;
            let counters = Entities::<Counter>::of(&node);
            counters.whereis("x").await.unwrap();
            let call = client.get::<Counter>("x").add(SECOND).into_future();
            let (call, mut crashes) = (tokio::task::spawn_local(call), 0);
            // The call cannot be stored, so each host that crashes has begun it.
            storage.stall_commits_with("Increment");
            while !call.is_finished() {
                world.sleep(SECOND / 2).await;
                if storage.take_stalled() {
                    let address = counters.whereis("x").await.unwrap().upid().address();
                    let host = HOSTS.into_iter().find(|it| world.address(it) == address).unwrap();
                    world.crash(host).await;
                    crashes += 1;
                }
            }
            assert_eq!((call.await.unwrap().unwrap_err().status(), crashes), (504, 2));
        });
    });
}

#[derive(Default, Serialize, Deserialize)]
struct Mine {
    log: Vec<String>,
}

#[entity]
impl Mine {
    pub fn arm(&self, cx: &Cx<Self>) {
        cx.me().note("before".into()).after(SECOND);
        cx.me().explode().after(SECOND);
        cx.me().note("after".into()).after(SECOND);
    }

    fn note(&mut self, text: String) {
        self.log.push(text);
    }

    fn explode(&mut self) {
        self.log.push("boom".into());
    }
}

#[test]
fn timer_that_ends_its_hosts_becomes_a_failed_post() {
    sim::check(sim::seeds(1), |seed| {
        simulate(seed, async |world| {
            let storage = Stalling::new(MemoryStorage::default());
            let (node, client) =
                start(&world, storage.clone(), || App::new("mines").entity::<Mine>()).await;
            storage.stall_commits_with("boom");
            client.get::<Mine>("x").arm().await.unwrap();
            let mut crashes = 0;
            for _ in 0..70 {
                world.sleep(SECOND).await;
                if storage.take_stalled() {
                    let address =
                        Entities::<Mine>::of(&node).whereis("x").await.unwrap().upid().address();
                    let host = HOSTS.into_iter().find(|it| world.address(it) == address).unwrap();
                    world.crash(host).await;
                    world.bounce(host).await;
                    crashes += 1;
                }
            }
            let store = Store::with(&node, storage);
            let failed = store.failed_posts::<Mine>(9).await.unwrap();
            assert_eq!((crashes, failed.len()), (4, 1));
            assert_eq!(store.read::<Mine>("x").await.unwrap().unwrap().log, ["before", "after"]);
        });
    });
}
