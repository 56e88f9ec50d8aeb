//! A simulator for whole logs, controlled by a seed.
//!
//! The network loses, duplicates, delays and blocks messages. Disks sync records in groups and lose
//! data, also durable data. Machines crash, pause, and have clocks that run too fast or too slow.
//! The seed determines all events of a run and also its limits and probabilities, so a run can be
//! repeated exactly. In the first part of a run, faults occur, and no invariant may be violated. In
//! the second part there are no faults, and the log must make progress.

mod chance;
mod checker;
mod clients;
mod disk;
mod executing;
mod faults;
mod report;
mod site;
mod swarm;
mod world;

pub use crate::flaw::Flaw;
pub use report::{Outcome, Report};
pub use swarm::Swarm;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Simulates one run.
pub fn replay(seed: u64, flaw: Option<Flaw>) -> Outcome {
    world::World::new(seed, flaw).run()
}

/// Simulates one run with the given parameters instead of random ones.
pub fn replay_like(swarm: Swarm, seed: u64) -> Outcome {
    world::World::like(swarm, chance::Chance::new(seed), seed, None).run()
}

/// Simulates one run, and passes a description of each step to `trace`.
pub fn replay_traced(seed: u64, flaw: Option<Flaw>, trace: fn(&str)) -> Outcome {
    world::World::new(seed, flaw).traced(trace).run()
}

/// Simulates runs, starting with `seed`, until `hours` cluster-hours are simulated or 20 runs have
/// failed.
pub fn run(hours: f64, seed: u64, threads: usize) -> Report {
    let (next, simulated_ms) = (AtomicU64::new(seed), AtomicU64::new(0));
    let enough = AtomicBool::new(false);
    let goal = (hours * 3_600_000.0) as u64;
    let one = || {
        let mut report = Report::default();
        while !enough.load(Ordering::Relaxed) {
            let outcome = replay(next.fetch_add(1, Ordering::Relaxed), None);
            let ms = outcome.simulated_ms;
            report.add(outcome);
            let total = simulated_ms.fetch_add(ms, Ordering::Relaxed) + ms;
            if total >= goal || report.violations.len() >= 20 {
                enough.store(true, Ordering::Relaxed);
            }
        }
        report
    };
    let mut report = Report::default();
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..threads.max(1)).map(|_| scope.spawn(one)).collect();
        for worker in workers {
            match worker.join() {
                Ok(part) => report.merge(part),
                Err(panic) => std::panic::resume_unwind(panic),
            }
        }
    });
    report
}

/// Returns how many runs, starting with `seed`, are needed to find an intentional bug, and the
/// violation. Returns `None` if `limit` runs do not find it.
pub fn seeds_to_detection(flaw: Flaw, seed: u64, limit: u64) -> Option<(u64, String)> {
    (0..limit).find_map(|run| {
        replay(seed + run, Some(flaw)).violation.map(|violation| (run + 1, violation))
    })
}
