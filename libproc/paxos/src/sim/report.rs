//! Results of simulations.

use super::swarm::Swarm;
use std::{collections::BTreeMap, fmt};

/// Result of one run.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// Seed, to repeat the run.
    pub seed: u64,
    /// Parameters of the run.
    pub swarm: Swarm,
    /// The violated invariant. `None`: the run was successful.
    pub violation: Option<String>,
    /// Simulated time in milliseconds.
    pub simulated_ms: u64,
    /// Simulated time in milliseconds at which the last leader was elected, before the faults
    /// ended.
    pub last_election_ms: u64,
    /// Number of events, by kind.
    pub counts: BTreeMap<&'static str, u64>,
    /// Hash of all events in order.
    pub history: u64,
}

/// Results of several runs.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// Number of runs.
    pub runs: u64,
    /// Simulated time in milliseconds.
    pub simulated_ms: u64,
    /// Number of events, by kind.
    pub counts: BTreeMap<&'static str, u64>,
    /// Failed runs: seed, violation and parameters.
    pub violations: Vec<(u64, String, Swarm)>,
}

impl Report {
    /// Adds the result of a run.
    pub(crate) fn add(&mut self, outcome: Outcome) {
        self.runs += 1;
        self.simulated_ms += outcome.simulated_ms;
        for (kind, count) in outcome.counts {
            *self.counts.entry(kind).or_default() += count;
        }
        if let Some(violation) = outcome.violation {
            self.violations.push((outcome.seed, violation, outcome.swarm));
        }
    }

    /// Adds the results of other runs.
    pub(crate) fn merge(&mut self, other: Report) {
        self.runs += other.runs;
        self.simulated_ms += other.simulated_ms;
        for (kind, count) in other.counts {
            *self.counts.entry(kind).or_default() += count;
        }
        self.violations.extend(other.violations);
        self.violations.sort_by_key(|(seed, ..)| *seed);
    }

    /// Returns the simulated time in hours.
    pub fn hours(&self) -> f64 {
        self.simulated_ms as f64 / 3_600_000.0
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:.1} simulated cluster-hours in {} runs", self.hours(), self.runs)?;
        for (kind, count) in &self.counts {
            writeln!(f, "{count:>12} {kind}")?;
        }
        for (seed, violation, swarm) in &self.violations {
            writeln!(f, "seed {seed}: {violation}\n    {swarm:?}")?;
        }
        write!(f, "{} violations", self.violations.len())
    }
}
