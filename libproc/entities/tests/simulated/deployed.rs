//! Transfers and registers in a deployment whose processes move, crash and lose their disks.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use entities::{Entities, Entity as _, ReplicaEnd, ReplicaOptions, RequestId};
use futures_util::future::join_all;
use libproc::sim;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use replog::store::MemoryDisk;

use crate::deployment::{Deployment, Wrap};
use crate::hosts::{SECOND, simulation};
use crate::planted::{EarlyAnswers, SeparateMail};
use crate::purse::{Look, Pay, Purse, UNLUCKY, money_in};
use crate::register::{self, Call, Journal, Register};

const KEYS: [&str; 3] = ["ada", "bob", "New York"];
const CLIENTS: u64 = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Violation {
    /// The purses and the mail did not add up at some moment.
    Money,
    /// A confirmed transfer is missing, or was repeated.
    Transfers,
    /// A message was not handled once and in its sender's order.
    Mail,
}

#[derive(Debug, Clone, Copy)]
enum Fault {
    CrashHost,
    PauseHost,
    CrashReplica,
    /// All replicas lose power at once.
    PowerFailure,
    /// A replica is cut off and replaced by an empty one. Then its process returns.
    Abandon,
}

const FAULTS: [Fault; 5] =
    [Fault::CrashHost, Fault::PauseHost, Fault::CrashReplica, Fault::PowerFailure, Fault::Abandon];

async fn inject(it: &Deployment, fault: Fault, chance: &mut StdRng) {
    let (world, index, time) =
        (&it.world, chance.random_range(0..3), SECOND * chance.random_range(1..9));
    match fault {
        Fault::CrashHost => {
            world.crash(&it.take_host().name).await;
            it.await_host(&it.start_host()).await;
        }
        Fault::PauseHost => {
            let host = it.take_host();
            it.others(&host).iter().for_each(|other| world.hold(&host.name, other));
            world.sleep(time).await;
            it.others(&host).iter().for_each(|other| world.release(&host.name, other));
            it.await_host(&it.start_host()).await;
            it.stop(&host).await;
        }
        Fault::CrashReplica | Fault::PowerFailure => {
            let lost =
                (0..3).filter(|other| *other == index || matches!(fault, Fault::PowerFailure));
            for index in lost.clone() {
                world.crash(&it.replica(index).name).await;
                it.replica(index).disk.crash(chance);
            }
            world.sleep(time / 2).await;
            lost.for_each(|index| drop(it.start_replica(index, it.replica(index).disk.clone())));
        }
        Fault::Abandon => {
            let old = it.replica(index);
            let new = it.start_replica(index, MemoryDisk::new());
            world.node(&new.name).await;
            it.others(&old).iter().for_each(|other| world.partition(&old.name, other));
            // The process returns before or after its successor has filled itself.
            match chance.random_bool(0.5) {
                true => it.await_replicas().await,
                false => world.sleep(time / 4).await,
            }
            it.others(&old).iter().for_each(|other| world.repair(&old.name, other));
            it.await_exit(&old).await;
            assert!(matches!(old.end.get(), Some(ReplicaEnd::Replaced { .. })), "{:?}", old.end);
        }
    }
    it.await_replicas().await;
    world.sleep(2 * SECOND).await;
}

/// The clients of a run, and what they have observed.
#[derive(Default)]
struct Clients {
    is_over: Cell<bool>,
    /// Senders and numbers of the confirmed transfers, and the number of those whose receiver panics.
    confirmed: RefCell<BTreeSet<(&'static str, u64)>>,
    unlucky: Cell<usize>,
    journal: Journal,
    violations: RefCell<BTreeSet<Violation>>,
}

impl Clients {
    fn expect(&self, is_so: bool, otherwise: Violation) {
        self.violations.borrow_mut().extend((!is_so).then_some(otherwise));
    }

    async fn transfer(&self, it: &Deployment, mut chance: StdRng) {
        while !self.is_over.get() {
            let [from, to] = [(); 2].map(|()| KEYS[chance.random_range(0..KEYS.len())]);
            let (request, amount) = (RequestId::new(), chance.random_range(1..40));
            let pay = || it.purses.ask_once(from, request, Pay { amount, to: to.into() });
            let number = pay().await.unwrap();
            if chance.random_bool(0.3) {
                self.expect(pay().await == Ok(number), Violation::Transfers);
            }
            let is_new = self.confirmed.borrow_mut().insert((from, number));
            self.expect(is_new, Violation::Transfers);
            self.unlucky.set(self.unlucky.get() + usize::from(amount == UNLUCKY));
            it.world.sleep(SECOND / chance.random_range(1..10)).await;
        }
    }

    async fn swap(&self, it: &Deployment, mut chance: StdRng) {
        let registers = Entities::<Register>::of(&it.node);
        while !self.is_over.get() {
            let call = match chance.random_bool(0.5) {
                true => Call::Swap(self.journal.value()),
                false => Call::Read,
            };
            let key = KEYS[chance.random_range(0..KEYS.len())];
            self.journal.ask(&registers, key, call, 10 * SECOND).await;
            it.world.sleep(SECOND / chance.random_range(1..10)).await;
        }
    }

    async fn audit(&self, it: &Deployment) {
        while !self.is_over.get() {
            // The timeout ends a request to a replica that has crashed meanwhile.
            if let Ok(Ok(snapshot)) = tokio::time::timeout(2 * SECOND, it.store.snapshot()).await {
                self.expect(money_in(&it.node, snapshot.entries).await == 0, Violation::Money);
            }
            it.world.sleep(SECOND).await;
        }
    }

    /// Runs the clients during `events`, and then compares the purses with the confirmed transfers.
    async fn run(&self, it: &Deployment, events: impl Future<Output = ()>) {
        register::begin();
        let chance = |number| StdRng::seed_from_u64(it.world.seed() * 2 * CLIENTS + number);
        let transfers = join_all((0..CLIENTS).map(|number| self.transfer(it, chance(number))));
        let swaps = join_all((0..2).map(|number| self.swap(it, chance(CLIENTS + number))));
        let events = async {
            it.world.sleep(2 * SECOND).await;
            events.await;
            self.is_over.set(true);
        };
        tokio::join!(transfers, swaps, self.audit(it), events);
        it.world.sleep(15 * SECOND).await;

        let (mut sent, mut received) = (0, 0);
        for key in KEYS {
            let purse = it.purses.ask_at_least_once(key, Look {}).await.unwrap();
            (sent, received) = (sent + purse.sent as usize, received + purse.received as usize);
            self.expect(!purse.is_disordered, Violation::Mail);
        }
        let failed = it.store.failed_posts::<Purse>(1000).await.unwrap().len();
        self.expect(sent == self.confirmed.borrow().len(), Violation::Transfers);
        self.expect((received + failed, failed) == (sent, self.unlucky.get()), Violation::Mail);
        assert_eq!(it.store.keys(Purse::KIND, "", 10).await.unwrap().len(), KEYS.len());
    }
}

/// Returns the violations in a run with these faults, and the number of its transfers.
fn run(seed: u64, faults: &'static [Fault], wrap: Wrap) -> (Vec<Violation>, usize) {
    simulation(seed).run(async move |world| {
        let mut it = Deployment::blank(world, 3, ReplicaOptions::SIZE).await;
        it.wrap = wrap;
        let (it, clients, mut chance) =
            (it.open().await, Clients::default(), StdRng::seed_from_u64(seed));
        let mut faults = faults.to_vec();
        rand::seq::SliceRandom::shuffle(&mut faults[..], &mut chance);
        let events = async {
            for fault in faults {
                inject(&it, fault, &mut chance).await;
            }
        };
        clients.run(&it, events).await;
        let violations: Vec<_> = clients.violations.take().into_iter().collect();
        if violations.is_empty() {
            register::check_starts();
            clients.journal.check();
        }
        (violations, clients.confirmed.take().len())
    })
}

#[test]
fn no_money_is_lost_when_processes_move_and_disks_are_lost() {
    sim::check(sim::seeds(1), |seed| {
        let (violations, transfers) = run(seed, &FAULTS, Rc::new(|storage| storage));
        assert!(violations.is_empty() && transfers > 50, "{violations:?}, {transfers}");
        transfers
    });
}

#[test]
fn planted_faults_are_found() {
    let found = |violation, wrap: Wrap| {
        let run = |seed| run(seed, &[Fault::CrashHost; 2], wrap.clone()).0;
        (0..5).any(|seed| run(seed).contains(&violation))
    };
    assert!(found(Violation::Money, Rc::new(|storage| Arc::new(SeparateMail(storage)))));
    assert!(found(Violation::Transfers, Rc::new(|storage| Arc::new(EarlyAnswers::new(storage)))));
}

#[test]
fn replacing_all_hosts_and_replicas_fails_no_request() {
    for seed in sim::seeds(1) {
        simulation(seed).run(async |world| {
            let it = Deployment::blank(world, 3, ReplicaOptions::SIZE).await.open().await;
            let (clients, idle) = (Clients::default(), Entities::<Purse>::of(&it.node));
            let events = async {
                for index in 0..3 {
                    // This client learns the locations, and uses them again only when their host has exited.
                    let look =
                        || join_all(KEYS.map(|key| idle.ask_within(key, Look {}, 2 * SECOND)));
                    look().await;
                    it.await_host(&it.start_host()).await;
                    let old = it.take_host();
                    it.stop(&old).await;
                    it.world.partition(&old.name, "client"); // its machine is turned off
                    assert_eq!(look().await.into_iter().find_map(Result::err), None);

                    it.stop(&it.replica(index)).await;
                    it.start_replica(index, it.replica(index).disk.clone());
                    it.await_replicas().await;
                }
            };
            clients.run(&it, events).await;
            assert_eq!(clients.journal.errors(), [].into());
            assert_eq!(clients.violations.take(), [].into());
            register::check_starts();
            clients.journal.check();
        });
    }
}
