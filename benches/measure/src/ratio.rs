//! Ratios between results of the same run, which are comparable between machines.

use serde::Serialize;

use super::latency::Latency;
use super::reading::Row;

/// The value that is compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Measure {
    /// The median of all rounds.
    Median,
    /// The median latency.
    Percentile50,
    /// The 99th percentile of the latency.
    Percentile99,
}

impl Measure {
    /// Returns its name in reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Measure::Median => "median",
            Measure::Percentile50 => "p50",
            Measure::Percentile99 => "p99",
        }
    }

    pub(super) fn of(self, row: &Row) -> Option<f64> {
        let at =
            |quantile| row.latency.as_ref().map(|latency: &Latency| latency.at(quantile) as f64);
        match self {
            Measure::Median => Some(row.median),
            Measure::Percentile50 => at(0.5),
            Measure::Percentile99 => at(0.99),
        }
    }
}

/// A result compared with another one. Below 1, `by` is better.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Ratio {
    /// Name of the measurement.
    pub name: String,
    /// Number of threads.
    pub arbiters: usize,
    /// The program whose result is compared.
    pub by: String,
    /// The program that it is compared with.
    pub beside: String,
    /// The value that is compared.
    pub measure: Measure,
    /// The result of `by` divided by that of `beside`.
    pub ratio: f64,
}

impl Ratio {
    /// Compares `row` with the result of `beside` for the same measurement. `None` if there is
    /// none.
    #[must_use]
    pub fn of(rows: &[Row], row: &Row, beside: &str, measure: Measure) -> Option<Ratio> {
        let same = |other: &&Row| {
            other.by == beside && other.name == row.name && other.arbiters == row.arbiters
        };
        let other = rows.iter().find(same)?;
        let ratio = measure.of(row)? / measure.of(other)?;
        ratio.is_finite().then(|| Ratio {
            name: row.name.clone(),
            arbiters: row.arbiters,
            by: row.by.clone(),
            beside: beside.to_owned(),
            measure,
            ratio,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reading::{Reading, Rows};

    #[test]
    fn ratios_compare_the_same_pattern_and_number_of_threads() {
        let mut rows = Rows::default();
        rows.add(1, Reading::time("ask", "ask", 100.0));
        rows.add(2, Reading::time("ask", "ask", 90.0).by("floor"));
        rows.add(1, Reading::time("ask", "ask", 80.0).by("floor"));
        let rows = rows.finish();
        let ratio = |measure| Ratio::of(&rows, &rows[0], "floor", measure);
        assert_eq!(ratio(Measure::Median).map(|ratio| ratio.ratio), Some(1.25));
        assert_eq!(ratio(Measure::Percentile50), None);
        assert_eq!(Ratio::of(&rows, &rows[0], "echo", Measure::Median), None);
    }
}
