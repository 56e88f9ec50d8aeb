//! The median and the range of a figure over several rounds.

use std::fmt;

use serde::Serialize;

use super::reading::median;

/// The median of some rounds, and their lowest and highest value. Prints as `0.43 (0.39 to 0.55)`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Spread {
    /// The median.
    pub median: f64,
    /// The lowest value.
    pub low: f64,
    /// The highest value.
    pub high: f64,
}

impl Spread {
    /// Returns the spread of the ratios within each round, so that a change of the machine's speed between rounds
    /// cancels out. `None` if there are no rounds, or one side has missed a round.
    #[must_use]
    pub fn of_ratios(ours: &[f64], theirs: &[f64]) -> Option<Spread> {
        if ours.len() != theirs.len() {
            return None;
        }
        Spread::of(ours.iter().zip(theirs).map(|(ours, theirs)| ours / theirs).collect())
    }

    /// Returns the spread of the results of some rounds. `None` if there are no rounds.
    #[must_use]
    pub fn of(values: Vec<f64>) -> Option<Spread> {
        let low = values.iter().copied().reduce(f64::min)?;
        let high = values.iter().copied().reduce(f64::max)?;
        Some(Spread { median: median(values), low, high })
    }
}

impl fmt::Display for Spread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Spread { median, low, high } = *self;
        let decimals = f.precision().unwrap_or(if median < 0.1 { 3 } else { 2 });
        write!(f, "{median:.decimals$} ({low:.decimals$} to {high:.decimals$})")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratios_are_taken_within_rounds() {
        let spread = Spread::of_ratios(&[1.0, 30.0, 4.0], &[2.0, 40.0, 16.0]);
        assert_eq!(spread.map(|it| it.to_string()).as_deref(), Some("0.50 (0.25 to 0.75)"));
        assert_eq!(Spread::of_ratios(&[1.0, 2.0], &[1.0]), None);
        assert_eq!(Spread::of_ratios(&[], &[]), None);
    }
}
