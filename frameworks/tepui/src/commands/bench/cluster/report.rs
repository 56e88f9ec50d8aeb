//! The results as a table, JSON and a plot.

use std::cmp::Reverse;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use measure::page::{self, Outputs, UNOPTIMIZED};
use serde::Serialize;

use super::outliers::{self, FACTOR, Figures};
use super::probe::{Measured, Settings};
use crate::output;

/// Maximum number of directions in the plot. More curves cannot be told apart.
const CURVES_MAX: usize = 16;

/// A measured direction of a link.
#[derive(Serialize)]
pub(super) struct Direction {
    /// The numbers of the sender and the receiver in this run.
    #[serde(skip)]
    pub(super) ends: [usize; 2],
    pub(super) from: String,
    pub(super) to: String,
    #[serde(flatten)]
    pub(super) measured: Measured,
}

/// A machine or a direction without results.
#[derive(Serialize)]
pub(super) struct Problem {
    pub(super) machines: Vec<String>,
    pub(super) reason: String,
}

#[derive(Serialize)]
pub(super) struct Report {
    pub(super) settings: Settings,
    pub(super) tls: bool,
    /// Describes the sample of pairs. `None`: all pairs were planned.
    pub(super) sample: Option<String>,
    pub(super) directions: Vec<Direction>,
    /// Machines that were unusable before the run.
    pub(super) skipped: Vec<Problem>,
    pub(super) failed: Vec<Problem>,
}

impl Report {
    /// Writes all outputs, even if one of them fails.
    pub(super) fn show(mut self, outputs: &Outputs) -> Result<()> {
        self.directions.sort_by_cached_key(|it| (it.from.clone(), it.to.clone()));
        let is_replaced = outputs.is_json_only() || outputs.plot.as_deref() == Some(Path::new("-"));
        let table = if is_replaced { Ok(()) } else { output::line(&self.text()) };
        let json = outputs.json.as_deref().map_or(Ok(()), |path| self.write_json(path));
        let plot = outputs.plot.as_deref().map_or(Ok(()), |path| self.write_plot(path));
        json.and(plot).and(table)
    }

    pub(super) fn figures(&self) -> Vec<Figures<'_>> {
        let all = self.directions.iter().map(|Direction { from, to, measured, .. }| {
            let throughput = &measured.throughput;
            // If no message has arrived within the rounds, one is assumed, so that the factor is finite.
            let least = throughput.rounds.iter().map(|it| it.seconds).sum::<f64>().recip();
            let (rate, best_rate) = (throughput.rate(), throughput.per_second().high.max(least));
            Figures { from, to, rate, best_rate, latency: measured.latency() }
        });
        all.collect()
    }

    fn text(&self) -> String {
        let (bytes, [light, heavy]) = (self.settings.bytes, self.settings.loads(Duration::ZERO));
        let row = |Direction { from, to, measured, .. }: &Direction| {
            let (rate, rounds) = (measured.throughput.rate(), measured.throughput.per_second());
            let mut row = vec![from.clone(), to.clone()];
            row.extend([rate, rounds.low, rounds.high].map(page::rate));
            row.push(format!("{:.2}", rate * bytes as f64 / 1e6));
            row.extend([0.5, 0.99].map(|it| page::time(measured.round_trip.latency.at(it) as f64)));
            row
        };
        let head = ["from", "to", "messages", "worst round", "best round", "MB/s", "p50", "p99"];
        let tls = if self.tls { "with" } else { "without" };
        let mut lines = vec![
            format!(
                "Messages of {bytes} bytes, {tls} TLS. Rates with {heavy}, round trips with {light}.\n"
            ),
            page::table(&head, 2, self.directions.iter().map(row).collect()),
        ];
        let outliers = outliers::find(&self.figures());
        lines.extend(outliers.iter().map(|it| format!("Stands out: {it}.")));
        if outliers.is_empty() && self.directions.len() <= 2 {
            lines.push("There are too few results to compare links.".to_owned());
        } else if outliers.is_empty() {
            lines.push(format!(
                "Stands out: nothing, as no measured link is {FACTOR} times slower than the others."
            ));
        }
        lines.extend(self.failed.iter().map(|it| format!("Failed: {}.", it.reason)));
        lines.extend(self.skipped.iter().map(|it| format!("Skipped: {}.", it.reason)));
        lines.extend(self.directions.iter().flat_map(|it| it.measured.throughput.warnings()));
        if self.directions.iter().any(|it| it.measured.throughput.reached_limit) {
            lines.push(
                "Raise --in-flight to see whether the limit or the link delays messages."
                    .to_owned(),
            );
        }
        lines.extend(self.sample.clone());
        lines.extend(UNOPTIMIZED.map(str::to_owned));
        lines.join("\n")
    }

    fn write_json(&self, path: &Path) -> Result<()> {
        let mut json = serde_json::to_value(self)?;
        json["outliers"] = serde_json::to_value(outliers::find(&self.figures()))?;
        if path == Path::new("-") { output::json(&json) } else { page::write_json(path, &json) }
    }

    fn write_plot(&self, path: &Path) -> Result<()> {
        let mut curves = Vec::from_iter(self.directions.iter().map(|it| &it.measured.round_trip));
        curves.sort_by_cached_key(|it| Reverse(it.latency.at(0.5)));
        if curves.len() > CURVES_MAX {
            output::note(&format!(
                "the plot shows the {CURVES_MAX} directions with the highest latency"
            ));
        }
        Ok(measure::Report::new(curves.into_iter().take(CURVES_MAX).cloned()).write_plot(path)?)
    }
}
