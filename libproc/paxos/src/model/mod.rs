//! Exhaustive checks of small configurations with stateright.
//!
//! The tests run the short ones. To run all or a single one, use `cargo run --release -p paxos
//! --features model --example explore -- all`. The longest take many minutes and several gigabytes
//! of memory, so set a limit first: `ulimit -v 8000000`.

mod small;

use crate::Quorums;
use small::{Budget, Small};
use stateright::{Checker, Model};
use std::fmt;
use std::time::{Duration, Instant};

/// A configuration, and the faults and requests that may occur.
pub struct Case {
    /// Name of the configuration.
    pub name: &'static str,
    /// True if checking it takes minutes.
    pub long: bool,
    model: Small,
}

/// Result of a successful check.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Explored {
    /// Number of distinct states.
    pub states: usize,
    /// Maximum number of events in a row.
    pub depth: usize,
    /// Duration of the check.
    pub took: Duration,
}

/// Returns all configurations. Each has three voting replicas, two of which may become candidates
/// and append entries.
pub fn cases() -> Vec<Case> {
    let budget = |campaigns, appends| Budget { campaigns, appends, ..Budget::default() };
    let three = |budget| Small::new(3, budget);
    let spare = |budget| Small { spares: 1, ..Small::new(3, budget) };
    let short = |name, model| Case { name, long: false, model };
    let long = |name, model| Case { name, long: true, model };
    vec![
        short("three elections and an append", three(budget(3, 1))),
        short("a crash between", three(Budget { crashes: 1, ..budget(2, 1) })),
        short("a lost entry", three(Budget { damages: 1, ..budget(2, 1) })),
        short("a lost promise", three(Budget { forgets: 1, ..budget(2, 1) })),
        short("a truncation", three(Budget { truncations: 1, ..budget(2, 1) })),
        short(
            "quorums of three to elect and one to accept",
            Small { quorums: Quorums::Of { electing: 3, accepting: 1 }, ..three(budget(2, 2)) },
        ),
        short(
            "a change of members by one proposer",
            Small { proposers: 1, ..spare(Budget { changes: 1, ..budget(2, 1) }) },
        ),
        long("a change of members", spare(Budget { changes: 1, ..budget(2, 1) })),
        long("two elections and two appends", three(budget(2, 2))),
        long("three elections and two appends", three(budget(3, 2))),
        long(
            "three elections, a change of members and an append",
            spare(Budget { changes: 1, ..budget(3, 1) }),
        ),
        long("three elections and a lost promise", three(Budget { forgets: 1, ..budget(3, 1) })),
        long("heartbeats by which followers learn", three(Budget { beats: 1, ..budget(2, 1) })),
    ]
}

impl Case {
    /// Checks all possible orders of events.
    ///
    /// # Errors
    /// A violated property and the events that lead to it, or that no append is ever acknowledged.
    pub fn explore(&self, threads: usize) -> Result<Explored, String> {
        let started = Instant::now();
        let checker = self.model.clone().checker();
        let checker = checker.threads(threads).spawn_bfs().join();
        if let Some(path) = checker.discovery("no invariant is violated") {
            let wrong = path.last_state().wrong.clone().unwrap_or_default();
            return Err(format!("{wrong}\n{:#?}", path.into_actions()));
        }
        if checker.discovery("an append is acknowledged").is_none() {
            return Err("no append is ever acknowledged".to_owned());
        }
        Ok(Explored {
            states: checker.unique_state_count(),
            depth: checker.max_depth(),
            took: started.elapsed(),
        })
    }
}

impl fmt::Display for Explored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { states, depth, took } = self;
        let seconds = took.as_secs_f64();
        write!(f, "{states} states, depth {depth}, {seconds:.1} s")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_configurations_are_correct_in_every_order() {
        for case in cases().iter().filter(|case| !case.long) {
            match case.explore(2) {
                Ok(explored) => println!("{}: {explored}", case.name),
                Err(wrong) => panic!("{}: {wrong}", case.name),
            }
        }
    }
}
