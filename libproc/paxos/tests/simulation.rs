//! Runs the simulator: with seeds that found bugs before, with new seeds, and with intentional
//! bugs.

#![cfg(feature = "sim")]

use paxos::sim::{self, Flaw, Swarm};

/// Seeds that found a bug, with a description of the bug.
const FOUND: &[(u64, &str)] = &[
    (2, "a replica that learned a log from its beginning did not know its first members"),
    (19, "a promise with entries far after the last chosen one was ignored"),
    (49, "a lost promise was reported as lost again at every start"),
    (1009, "reads prevented a leader from repeating unconfirmed entries"),
    (1010, "a leader that lost entries which only it knew to be chosen waited forever"),
    (3550, "a candidate became the leader without recovering entries it had lost"),
    (4232, "damage reported while the record of older damage was being written was ignored"),
    (6822, "a replica that does not vote waited for entries that were never chosen"),
    (107_071, "a lagging replica received fewer entries per round trip than were written"),
    (100_682, "the only possible leader kept using a lower ballot than the candidates it rejected"),
    (103_004, "a replica catching up with a log of one member requested too few entries at a time"),
    (
        10_601_597,
        "a leader reported its progress after a change of members without asking the new ones",
    ),
];

#[test]
fn fixed_bugs_do_not_reappear() {
    for (seed, bug) in FOUND {
        let outcome = sim::replay(*seed, None);
        assert_eq!(outcome.violation, None, "seed {seed}: {bug}");
    }
}

/// Simulates half an hour. Set `TEPUI_SIM_HOURS` for another duration, and `TEPUI_SIM_SEED` for
/// another first seed.
#[test]
fn new_seeds_find_no_bug() {
    let hours = number("TEPUI_SIM_HOURS").unwrap_or(0.5);
    let seed = number("TEPUI_SIM_SEED").unwrap_or(500_000.0) as u64;
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let report = sim::run(hours, seed, threads);
    println!("from seed {seed}: {report}");
    assert!(report.violations.is_empty(), "from seed {seed}: {report}");
    assert!(report.counts["appends acknowledged"] > 1_000, "{report}");
}

#[test]
fn run_is_determined_by_its_seed() {
    let (first, second) = (sim::replay(7, None), sim::replay(7, None));
    assert_eq!(first.history, second.history);
    assert_eq!(first.counts, second.counts);
}

/// One sync in ten takes up to two seconds, which is four times the election timeout.
#[test]
fn slow_disks_do_not_change_the_leader() {
    let stalling = Swarm { sync_us: 20_000, slow_syncs: 100, ..Swarm::calm() };
    for seed in 1..=20 {
        let outcome = sim::replay_like(stalling.clone(), seed);
        assert_eq!(outcome.violation, None, "seed {seed}");
        assert!(outcome.counts["slow syncs"] > 10, "{outcome:?}");
        // The run lasts a minute. Before there is a leader, elections take as long as the disks.
        assert!(outcome.last_election_ms < 10_000, "{outcome:?}");
    }
}

#[test]
fn simulator_finds_intentional_bugs() {
    for flaw in [
        Flaw::AcceptWithoutPromise,
        Flaw::AckBeforeFsync,
        Flaw::LearnUnchecked,
        Flaw::Amnesia,
        Flaw::TruncateOffByOne,
    ] {
        let found = sim::seeds_to_detection(flaw, 1, 200);
        assert!(found.is_some(), "{flaw:?} was not found in 200 runs");
    }
}

fn number(variable: &str) -> Option<f64> {
    let text = std::env::var(variable).ok()?;
    Some(text.parse().expect("a number"))
}
