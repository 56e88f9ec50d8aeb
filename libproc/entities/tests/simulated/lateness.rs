//! Timers and posts are on time when their entities stop, move or lose their host.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use entities::{Entities, Entity, Scope, Store, entity};
use libproc::env::unix_ms;
use libproc::sim::{self, Simulation, World};
use libproc::{ClusterOptions, Node};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use serde::{Deserialize, Serialize};
use state::MemoryStorage;
use tokio::sync::Notify;

use crate::hosts::SECOND;

/// Maximum lateness without a fault, in milliseconds. A post needs up to five packets of 12 ms.
const ON_TIME_MS: u64 = 65;

thread_local! {
    /// Difference between the planned and the real time of each timer and post, in milliseconds.
    static LATENESS: RefCell<Vec<u64>> = const { RefCell::new(Vec::new()) };
}

fn record(due_ms: u64) {
    LATENESS.with_borrow_mut(|all| all.push(unix_ms().abs_diff(due_ms)));
}

#[derive(Default, Clone, Copy, Serialize, Deserialize)]
struct Bell {
    due_ms: u64,
    period_ms: u64,
    rings: u64,
}

impl Bell {
    fn plan(&mut self, period_ms: u64, rings: u64, scope: &mut Scope<'_, Self>) {
        scope.keep(self, Bell { due_ms: unix_ms() + period_ms, period_ms, rings });
        if rings > 0 {
            scope.remind("ring", Duration::from_millis(period_ms));
        }
    }
}

impl Entity for Bell {
    const KIND: &'static str = "bell";
    const IDLE: Duration = SECOND;
    type Protocol = Ringing;
    type Event = Bell;
    fn apply(&mut self, next: Bell) {
        *self = next;
    }
    fn reminded(&mut self, _: &str, scope: &mut Scope<'_, Self>) {
        record(self.due_ms);
        scope.post::<Bell, _>(&format!("echo-{}", self.period_ms), Echo { sent_ms: unix_ms() });
        self.plan(self.period_ms, self.rings - 1, scope);
    }
}

entity! {
    protocol Ringing for Bell with scope {
        fn Set(&mut self, period_ms: u64, rings: u64) {
            self.plan(period_ms, rings, scope);
            scope.stop();
        }
        fn Echo(&mut self, sent_ms: u64) { record(sent_ms) }
    }
}

struct Tower {
    world: World,
    here: Node,
    storage: MemoryStorage,
}

impl Tower {
    /// Starts a host, which retires when it is notified.
    fn start(&self, name: &str) -> Rc<Notify> {
        let (storage, stop) = (self.storage.clone(), Rc::new(Notify::new()));
        let (cluster, stopped) = (ClusterOptions::new().seeds([self.here.address()]), stop.clone());
        self.world.host_with(name, Node::builder().cluster(cluster), move |node| {
            let (store, stop) = (Store::with(&node, storage.clone()), stopped.clone());
            async move {
                drop(store.host::<Bell>().unwrap());
                stop.notified().await;
                store.retire().await;
            }
        });
        stop
    }
}

/// Lets bells ring on the hosts `a` and `b` during `event`, which can stop `a`.
fn check(most_ms: u64, event: impl AsyncFn(&Tower, &Notify) + Copy + 'static) {
    // With seed 14, a crashed host's lease ends just after a request was sent to it.
    for seed in sim::seeds(2).into_iter().chain([14]) {
        Simulation::new(seed).step(SECOND / 500).run(async move |world| {
            let (here, mut chance) = (world.here().await, StdRng::seed_from_u64(seed));
            here.cluster([]).unwrap();
            let tower = Tower { world, here, storage: MemoryStorage::default() };
            let [stop, _] = ["a", "b"].map(|name| tower.start(name));
            // The searches have their longest interval by then.
            tower.world.sleep(8 * SECOND).await;
            let (bells, mut expected) = (Entities::<Bell>::of(&tower.here), 0);
            for key in 0..16 {
                let period_ms: u64 = chance.random_range([200..600, 600..10_000][key % 2].clone());
                let rings = 10_000 / period_ms;
                bells.ask(&key.to_string(), Set { period_ms, rings }).await.unwrap();
                expected += 2 * rings as usize;
            }
            tower.world.sleep(Duration::from_millis(chance.random_range(0..4000))).await;
            event(&tower, &stop).await;
            let have_rung = || LATENESS.with_borrow(Vec::len) >= expected;
            tower.world.eventually("all bells have rung", 60 * SECOND, have_rung).await;
            let worst_ms = LATENESS.take().into_iter().max().unwrap();
            assert!(worst_ms <= most_ms, "seed {seed}: {worst_ms} ms late");
        });
    }
}

#[test]
fn work_of_stopped_entities_is_on_time() {
    check(ON_TIME_MS, async |_, _| {});
}

#[test]
fn work_is_on_time_during_an_upgrade() {
    check(2 * ON_TIME_MS, async |tower, stop| {
        tower.start("c");
        tower.world.sleep(4 * SECOND).await;
        stop.notify_one();
    });
}

#[test]
fn work_of_a_crashed_host_continues_when_its_lease_has_ended() {
    // The lease is removed 6.25 s after its last renewal was read, which takes up to 1.25 s.
    check(8000, async |tower, _| tower.world.crash("a").await);
}
