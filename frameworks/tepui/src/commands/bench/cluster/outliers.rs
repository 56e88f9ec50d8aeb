//! Decides which machines, links and directions stand out.

use std::collections::BTreeSet;
use std::fmt;

use serde::Serialize;

/// Minimum factor by which an outlier is slower than the reference.
pub(super) const FACTOR: f64 = 3.0;
/// Minimum reference for latencies, in nanoseconds. Waking a thread can take as long.
const LATENCY_FLOOR: f64 = 100_000.0;

/// The figures of one direction of a link.
pub(super) struct Figures<'a> {
    pub(super) from: &'a str,
    pub(super) to: &'a str,
    /// Messages per second in the median round.
    pub(super) rate: f64,
    /// Messages per second in the best round.
    pub(super) best_rate: f64,
    /// Median round trip, in nanoseconds.
    pub(super) latency: f64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Kind {
    /// All directions from one machine, or all directions to it.
    Machine,
    /// Both directions between two machines.
    Link,
    /// The direction from the first machine to the second.
    Direction,
}

/// A part of the cluster that is slower than the rest.
#[derive(Debug, Serialize)]
pub(super) struct Outlier<'a> {
    kind: Kind,
    machines: Vec<&'a str>,
    factor: f64,
}

impl fmt::Display for Outlier<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (subject, separator) = match self.kind {
            Kind::Machine => ("machine", ""),
            Kind::Link => ("link between", " and "),
            Kind::Direction => ("direction from", " to "),
        };
        let (machines, factor) = (self.machines.join(separator), self.factor);
        write!(f, "the {subject} {machines} is {factor:.1} times slower")
    }
}

/// Returns for each direction how many times slower it is than the reference, in rate or in latency.
///
/// The reference is the better quartile, because one slow machine among three already spoils the median. A direction
/// counts with its best round, so that a short disturbance has no effect.
fn factors(all: &[Figures<'_>]) -> Vec<f64> {
    let quartile = |cost: fn(&Figures<'_>) -> f64| {
        let mut costs = Vec::from_iter(all.iter().map(cost));
        costs.sort_by(f64::total_cmp);
        costs.get(costs.len() / 4).copied().unwrap_or_default()
    };
    let rate = -quartile(|it| -it.rate);
    let latency = quartile(|it| it.latency).max(LATENCY_FLOOR);
    all.iter().map(|it| (rate / it.best_rate).max(it.latency / latency)).collect()
}

/// Returns the outliers, with the slowest first. A slow machine stands for its links, except for much slower ones.
pub(super) fn find<'a>(all: &[Figures<'a>]) -> Vec<Outlier<'a>> {
    let directions = Vec::from_iter(all.iter().map(|it| [it.from, it.to]).zip(factors(all)));
    let (mut found, mut slow) = (Vec::new(), directions.clone());
    slow.retain(|(_, factor)| *factor >= FACTOR);
    for machine in BTreeSet::from_iter(slow.iter().flat_map(|(ends, _)| *ends)) {
        // With only one partner, the cause could be at either end.
        let least = |end: usize| {
            let own = directions.iter().filter(|(ends, _)| ends[end] == machine).map(|it| it.1);
            if own.clone().count() < 2 { 0.0 } else { own.fold(f64::INFINITY, f64::min) }
        };
        let factor = least(0).max(least(1));
        if factor >= FACTOR {
            found.push(Outlier { kind: Kind::Machine, machines: vec![machine], factor });
            slow.retain(|(ends, own)| !ends.contains(&machine) || *own >= FACTOR * factor);
        }
    }
    for &([from, to], factor) in &slow {
        let (kind, factor) = match slow.iter().find(|(ends, _)| *ends == [to, from]) {
            Some(_) if to < from => continue,
            Some((_, reverse)) => (Kind::Link, factor.max(*reverse)),
            None => (Kind::Direction, factor),
        };
        found.push(Outlier { kind, machines: vec![from, to], factor });
    }
    found.sort_by(|one, other| other.factor.total_cmp(&one.factor));
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns all directions among machines with one letter each. `slow` divides the rates of some, such as `ab`.
    fn cluster(count: usize, slow: &[(&str, f64)]) -> Vec<Figures<'static>> {
        let names = &["a", "b", "c", "d", "e"][..count];
        let all = names.iter().flat_map(|from| names.iter().map(|to| (*from, *to)));
        let figures = |(from, to)| {
            let listed = slow.iter().find(|(list, _)| list.contains(&format!("{from}{to}")));
            let rate = 1000.0 / listed.map_or(1.0, |it| it.1);
            Figures { from, to, rate, best_rate: rate, latency: 20_000.0 }
        };
        all.filter(|(from, to)| from != to).map(figures).collect()
    }

    fn found(all: &[Figures<'_>]) -> String {
        Vec::from_iter(find(all).iter().map(Outlier::to_string)).join("; ")
    }

    #[test]
    fn slow_link_direction_and_machine_are_told_apart() {
        for (count, slow, subject) in [
            (3, "ac ca", "link between a and c"),
            (3, "cb", "direction from c to b"),
            (3, "ab ba bc cb", "machine b"),
            (5, "ba bc bd be", "machine b"),
            (4, "ad bd cd", "machine d"),
        ] {
            let expected = format!("the {subject} is 10.0 times slower");
            assert_eq!(found(&cluster(count, &[(slow, 10.0)])), expected);
        }
    }

    #[test]
    fn slow_machine_does_not_hide_a_much_slower_link() {
        assert_eq!(
            found(&cluster(3, &[("ab ba", 4.0), ("bc cb", 50.0)])),
            "the link between b and c is 50.0 times slower; the machine b is 4.0 times slower"
        );
    }

    #[test]
    fn high_latency_stands_out_at_a_normal_rate() {
        let mut all = cluster(3, &[]);
        (all[0].latency, all[2].latency) = (2e6, 2e6);
        assert_eq!(found(&all), "the link between a and b is 20.0 times slower");
    }

    #[test]
    fn noise_does_not_stand_out() {
        let mut all = cluster(4, &[("cd", 0.1), ("bc db", 2.5)]);
        all[0].rate /= 10.0;
        all[1].latency *= 8.0;
        assert_eq!(found(&all), "");
    }

    #[test]
    fn two_machines_only_have_their_directions_compared() {
        assert_eq!(found(&cluster(2, &[("ab ba", 10.0)])), "");
        let expected = "the direction from b to a is 10.0 times slower";
        assert_eq!(found(&cluster(2, &[("ba", 10.0)])), expected);
        assert_eq!(found(&[]), "");
    }
}
