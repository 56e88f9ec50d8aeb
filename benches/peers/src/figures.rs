//! All results of a run, their medians, and the best of several peers.

use std::collections::BTreeMap;

use message_benches::measure::reading::median;
use message_benches::measure::spread::Spread;
use serde::Serialize;

use crate::runs::Figure;

/// The part of a result that is compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// The value itself.
    Value,
    /// The median latency.
    P50,
    /// The 99th percentile of the latency.
    P99,
}

/// The results of all rounds.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Rounds {
    /// The value of each round.
    pub values: Vec<f64>,
    /// Percentiles of each round, if they were measured.
    pub percentiles: Vec<[f64; 3]>,
}

/// Identifies a measurement.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    /// True if it is between two OS processes.
    pub remote: bool,
    /// The pattern or case.
    pub name: String,
    /// Number of threads.
    pub threads: usize,
    /// The measured program.
    pub peer: String,
}

/// All results of a run.
#[derive(Debug, Default)]
pub struct Figures(BTreeMap<Key, Rounds>);

impl Figures {
    /// Adds the result of one round.
    pub fn add(&mut self, remote: bool, threads: usize, peer: &str, figure: Figure) {
        let Figure { name, value, percentiles } = figure;
        let key = Key { remote, name, threads, peer: peer.to_owned() };
        let rounds = self.0.entry(key).or_default();
        rounds.values.push(value);
        rounds.percentiles.extend(percentiles);
    }

    /// Returns all results.
    pub fn iter(&self) -> impl Iterator<Item = (&Key, &Rounds)> {
        self.0.iter()
    }

    /// Returns the median over all rounds.
    #[must_use]
    pub fn of(&self, key: &Key, part: Part) -> Option<f64> {
        self.rounds(key, part).map(median)
    }

    /// Returns the ratios between the results of `key` and those of `peer` in the same rounds.
    #[must_use]
    pub fn ratio(&self, key: &Key, part: Part, peer: &str) -> Option<Spread> {
        let theirs = Key { peer: peer.to_owned(), ..key.clone() };
        Spread::of_ratios(&self.rounds(key, part)?, &self.rounds(&theirs, part)?)
    }

    fn rounds(&self, key: &Key, part: Part) -> Option<Vec<f64>> {
        let rounds = self.0.get(key)?;
        let values = match part {
            Part::Value => rounds.values.clone(),
            Part::P50 => rounds.percentiles.iter().map(|all| all[0]).collect(),
            Part::P99 => rounds.percentiles.iter().map(|all| all[1]).collect(),
        };
        (!values.is_empty()).then_some(values)
    }

    /// Returns the best of `peers` in the measurement `key`, with its result.
    #[must_use]
    pub fn best<'p>(&self, key: &Key, part: Part, peers: &[&'p str]) -> Option<(&'p str, f64)> {
        let figure = |peer: &&'p str| {
            let key = Key { peer: (*peer).to_owned(), ..key.clone() };
            Some((*peer, self.of(&key, part)?))
        };
        let all = peers.iter().filter_map(figure);
        all.min_by(|(_, one), (_, other)| one.total_cmp(other))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(peer: &str) -> Key {
        let (name, peer) = ("ring".to_owned(), peer.to_owned());
        Key { remote: false, name, threads: 1, peer }
    }

    #[test]
    fn best_peer_has_the_lowest_median() {
        let mut figures = Figures::default();
        for (peer, values) in [("caf", [9.0, 1.0, 8.0]), ("erlang", [5.0, 6.0, 7.0])] {
            for value in values {
                let figure = Figure { name: "ring".to_owned(), value, percentiles: None };
                figures.add(false, 1, peer, figure);
            }
        }
        let best = figures.best(&key("libproc"), Part::Value, &["caf", "erlang", "kameo"]);
        assert_eq!(best, Some(("erlang", 6.0)));
        assert_eq!(figures.best(&key("libproc"), Part::P50, &["caf"]), None);
    }
}
