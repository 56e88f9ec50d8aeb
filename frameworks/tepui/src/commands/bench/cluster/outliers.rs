//! Decides which machines, links and directions stand out.

use std::cmp::{Ordering, max_by};
use std::fmt;

use serde::Serialize;
use small_code::SortedSet;

/// Minimum factor by which an outlier is slower than the reference.
pub(super) const FACTOR: f64 = 3.0;
/// Minimum reference for latencies, in nanoseconds. Waking a thread can take as long.
const LATENCY_FLOOR: f64 = 100_000.0;

/// The figures of one direction of a link.
pub(super) struct Figures<'a> {
    pub(super) from: &'a str,
    pub(super) to: &'a str,
    /// Messages per second over all rounds.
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

#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "snake_case")]
enum Metric {
    Rate,
    Latency,
}

/// The metric that is furthest from its reference, and how many times worse it is.
#[derive(Debug, Clone, Copy, Serialize)]
struct Slowdown {
    metric: Metric,
    factor: f64,
}

impl Slowdown {
    fn compare(&self, other: &Slowdown) -> Ordering {
        self.factor.total_cmp(&other.factor)
    }
}

/// The sender and the receiver of a direction, and its slowdown.
type Compared<'a> = ([&'a str; 2], Slowdown);

/// A part of the cluster that is slower than the rest.
#[derive(Debug, Serialize)]
pub(super) struct Outlier<'a> {
    kind: Kind,
    machines: Vec<&'a str>,
    #[serde(flatten)]
    slowdown: Slowdown,
}

impl fmt::Display for Outlier<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (subject, separator) = match self.kind {
            Kind::Machine => ("machine", ""),
            Kind::Link => ("link between", " and "),
            Kind::Direction => ("direction from", " to "),
        };
        let (machines, factor) = (self.machines.join(separator), self.slowdown.factor);
        let metric = match self.slowdown.metric {
            Metric::Rate => "lower rate",
            Metric::Latency => "higher latency",
        };
        write!(f, "the {subject} {machines} has a {factor:.1} times {metric}")
    }
}

/// Returns for each direction how many times slower it is than the reference, in rate or in latency.
///
/// The reference is the better quartile, because one slow machine among three already spoils the median. A direction
/// counts with its best round, so that a short disturbance has no effect.
fn compare<'a>(all: &[Figures<'a>]) -> Vec<Compared<'a>> {
    let quartile = |cost: fn(&Figures<'_>) -> f64| {
        let mut costs = Vec::from_iter(all.iter().map(cost));
        costs.sort_by(f64::total_cmp);
        costs.get(costs.len() / 4).copied().unwrap_or_default()
    };
    let rate = -quartile(|it| -it.rate);
    let latency = quartile(|it| it.latency).max(LATENCY_FLOOR);
    let compared = all.iter().map(|it| {
        let rate = Slowdown { metric: Metric::Rate, factor: rate / it.best_rate };
        let latency = Slowdown { metric: Metric::Latency, factor: it.latency / latency };
        ([it.from, it.to], max_by(rate, latency, Slowdown::compare))
    });
    compared.collect()
}

/// Returns the positions of the directions that stand out.
pub(super) fn suspects(all: &[Figures<'_>]) -> Vec<usize> {
    let compared = compare(all);
    (0..all.len()).filter(|it| compared[*it].1.factor >= FACTOR).collect()
}

/// Returns the slow machine that explains the most directions.
fn slow_machine<'a>(directions: &[Compared<'a>]) -> Option<(&'a str, Slowdown)> {
    let machines = SortedSet::from_iter(directions.iter().flat_map(|(ends, _)| *ends));
    let slow = machines.into_iter().filter_map(|machine| {
        let least = |end: usize| {
            let own = directions.iter().filter(|(ends, _)| ends[end] == machine).map(|it| it.1);
            // With only one partner, the cause could be at either end.
            own.clone()
                .min_by(Slowdown::compare)
                .filter(|it| it.factor >= FACTOR && own.count() >= 2)
        };
        Some((machine, (0..2).filter_map(least).max_by(Slowdown::compare)?))
    });
    let explained = |machine| {
        directions.iter().filter(|it| it.0.contains(&machine) && it.1.factor >= FACTOR).count()
    };
    slow.max_by(|one, other| {
        explained(one.0).cmp(&explained(other.0)).then(one.1.compare(&other.1))
    })
}

/// Returns the outliers, with the slowest first. A slow machine stands for its links, except for much slower ones.
pub(super) fn find<'a>(all: &[Figures<'a>]) -> Vec<Outlier<'a>> {
    let (mut directions, mut found, mut slow) = (compare(all), Vec::new(), Vec::new());
    while let Some((machine, slowdown)) = slow_machine(&directions) {
        found.push(Outlier { kind: Kind::Machine, machines: vec![machine], slowdown });
        let own = directions.extract_if(.., |(ends, _)| ends.contains(&machine));
        slow.extend(own.filter(|it| it.1.factor >= FACTOR * slowdown.factor));
    }
    slow.extend(directions.into_iter().filter(|it| it.1.factor >= FACTOR));
    for &([from, to], slowdown) in &slow {
        let (kind, slowdown) = match slow.iter().find(|(ends, _)| *ends == [to, from]) {
            Some(_) if to < from => continue,
            Some((_, reverse)) => (Kind::Link, max_by(slowdown, *reverse, Slowdown::compare)),
            None => (Kind::Direction, slowdown),
        };
        found.push(Outlier { kind, machines: vec![from, to], slowdown });
    }
    found.sort_by(|one, other| other.slowdown.compare(&one.slowdown));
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
            let expected = format!("the {subject} has a 10.0 times lower rate");
            assert_eq!(found(&cluster(count, &[(slow, 10.0)])), expected);
        }
    }

    #[test]
    fn slow_machine_does_not_hide_a_much_slower_link() {
        assert_eq!(
            found(&cluster(3, &[("ab ba", 4.0), ("bc cb", 50.0)])),
            "the link between b and c has a 50.0 times lower rate; the machine b has a 4.0 times lower rate"
        );
    }

    #[test]
    fn direction_counts_against_only_one_machine() {
        let all = cluster(4, &[("ad bd cd da db dc", 10.0), ("ab", 4.0)]);
        assert_eq!(suspects(&all), [0, 2, 5, 8, 9, 10, 11]);
        // In this sample, all directions from a are slow, but d explains one of the two.
        let sample = Vec::from_iter(all.into_iter().filter(|it| [it.from, it.to] != ["a", "c"]));
        assert_eq!(
            found(&sample),
            "the machine d has a 10.0 times lower rate; the direction from a to b has a 4.0 times lower rate"
        );
    }

    #[test]
    fn high_latency_stands_out_at_a_normal_rate() {
        let mut all = cluster(3, &[]);
        (all[0].latency, all[2].latency) = (2e6, 2e6);
        assert_eq!(found(&all), "the link between a and b has a 20.0 times higher latency");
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
        let expected = "the direction from b to a has a 10.0 times lower rate";
        assert_eq!(found(&cluster(2, &[("ba", 10.0)])), expected);
        assert_eq!(found(&[]), "");
    }
}
