//! Registers that are used while nodes crash and links fail.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use entities::Entities;
use libproc::sim::{self, World};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use crate::hosts::*;
use crate::register::{self, Call, Journal, Register};

const KEYS: [&str; 3] = ["x", "y", "z"];
/// Timeout of a request. During faults, some replies are late and others are lost.
const WITHIN: Duration = Duration::from_secs(4);
/// Maximum time until registers work normally after the last fault.
const RECOVERY: Duration = Duration::from_secs(30);
/// Number of faults per run.
const FAULTS: usize = 12;

/// Sends requests to random registers until `over` is set.
async fn use_always(
    registers: Entities<Register>,
    journal: Journal,
    over: Rc<Cell<bool>>,
    mut chance: StdRng,
) {
    while !over.get() {
        let key = KEYS[chance.random_range(0..KEYS.len())];
        let call = match chance.random_bool(0.5) {
            true => Call::Swap(journal.value()),
            false => Call::Read,
        };
        journal.ask(&registers, key, call, WITHIN).await;
        tokio::time::sleep(SECOND / chance.random_range(1..10)).await;
    }
}

pub(crate) async fn fault(world: &World, disks: &Disks, chance: &mut StdRng) {
    let host = HOSTS[chance.random_range(0..3)];
    let others = HOSTS.iter().filter(|other| **other != host);
    let time = SECOND * chance.random_range(1..8);
    match chance.random_range(0..5) {
        0 => {
            world.crash(host).await;
            disks[host].crash(chance);
            world.sleep(time).await;
            world.bounce(host).await;
            world.node(host).await;
        }
        // Cuts the host off, in one or both directions, or delays all its messages as if it had
        // been stopped.
        kind @ 1..=3 => {
            let all: Vec<_> = others.copied().chain(["script"]).collect();
            for other in &all {
                match kind {
                    1 => world.partition(host, other),
                    2 => world.partition_one_way(host, other),
                    _ => world.hold(host, other),
                }
            }
            world.sleep(time).await;
            for other in &all {
                match kind {
                    3 => world.release(host, other),
                    _ => world.repair(host, other),
                }
            }
        }
        _ => world.sleep(time).await,
    }
}

/// Returns true if requests are answered at the usual rate: about seven per second, with random
/// variation.
async fn works_normally(world: &World, journal: &Journal) -> bool {
    let before = journal.answered();
    world.sleep(3 * SECOND).await;
    journal.answered() - before >= 12
}

/// Runs one history. Returns its simulated duration, and how many times registers were restarted.
fn race(seed: u64) -> (Duration, u64) {
    register::begin();
    simulation(seed).run(async move |world| {
        let (journal, over) = (Journal::default(), Rc::new(Cell::new(false)));
        let client = {
            let (journal, over) = (journal.clone(), over.clone());
            move |host: &'static str, registers| {
                let chance = StdRng::seed_from_u64(seed ^ u64::from(host.as_bytes()[0]));
                use_always(registers, journal.clone(), over.clone(), chance)
            }
        };
        let disks = start(&world, client).await;
        let mut chance = StdRng::seed_from_u64(seed);
        world.sleep(5 * SECOND).await;
        for _ in 0..FAULTS {
            fault(&world, &disks, &mut chance).await;
        }
        world.heal().await;
        journal.errors();
        let healed = world.elapsed();
        while !works_normally(&world, &journal).await {
            let errors = journal.errors();
            assert!(world.elapsed() < healed + RECOVERY, "no answers: {errors:?}");
        }
        over.set(true);
        world.sleep(WITHIN + SECOND).await;
        register::check_starts();
        journal.check();
        (world.elapsed(), register::starts().saturating_sub(KEYS.len() as u64))
    })
}

#[test]
fn entities_are_linearizable_despite_faults() {
    let again = Cell::new(0);
    let Ok(hours) = std::env::var("ENTITIES_HOURS") else {
        sim::check(sim::seeds(2), |seed| again.set(again.get() + race(seed).1));
        assert_ne!(again.get(), 0, "no register was started again");
        return;
    };
    let hours: f64 = hours.parse().expect("ENTITIES_HOURS is a number");
    let mut simulated = Duration::ZERO;
    for seed in sim::seeds(1)[0].. {
        let (time, starts) = race(seed);
        simulated += time;
        again.set(again.get() + starts);
        let so_far = simulated.as_secs_f64() / 3600.0;
        println!(
            "{so_far:.2} hours simulated, {} restarts of registers, last seed: {seed}",
            again.get()
        );
        if so_far >= hours {
            break;
        }
    }
}
