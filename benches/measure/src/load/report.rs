//! The results of loads, as a table, JSON and a plot.

use std::path::Path;
use std::{fmt, io};

use serde::{Deserialize, Serialize, Serializer};

use super::{Load, Round};
use crate::latency::{Latency, QUANTILES};
use crate::machine::{Machine, host_name};
use crate::page::{self, Page, UNOPTIMIZED};
use crate::reading::{Row, Unit, median};
use crate::spread::Spread;
use crate::{pace, plot};

/// The result of a [`Load`]. Prints as a table.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[non_exhaustive]
#[must_use]
pub struct Measurement {
    /// Name of the operation.
    pub name: String,
    /// The settings.
    pub load: Load,
    /// Name of the machine that started the operations.
    pub host: String,
    /// Description of that machine.
    pub machine: Machine,
    /// False if a debug build has measured.
    pub optimized: bool,
    /// The rounds, without the warm-up.
    pub rounds: Vec<Round>,
    /// Latencies of the successful operations that started after the warm-up, whenever they ended.
    pub latency: Latency,
    /// Number of operations that failed or timed out, including the warm-up.
    pub failed: u64,
    /// `None`: no operation has failed.
    pub first_error: Option<String>,
    /// Number of operations at a fixed rate that were due, but could not start within the timeout after the last round.
    pub skipped: u64,
    /// True if operations at a fixed rate had to wait because of [`Load::max_in_flight`].
    pub reached_limit: bool,
}

impl Measurement {
    pub(super) fn new(name: &str, load: Load) -> Measurement {
        Measurement {
            name: name.to_owned(),
            load,
            host: host_name(),
            machine: Machine::here(),
            optimized: UNOPTIMIZED.is_none(),
            rounds: Vec::new(),
            latency: Latency::new(),
            failed: 0,
            first_error: None,
            skipped: 0,
            reached_limit: false,
        }
    }

    /// Returns the successful operations per second over all rounds.
    #[must_use]
    pub fn rate(&self) -> f64 {
        let succeeded: u64 = self.rounds.iter().map(|round| round.succeeded).sum();
        succeeded as f64 / self.rounds.iter().map(|round| round.seconds).sum::<f64>()
    }

    /// Returns the successful operations per second: the median and the range of the rounds.
    #[must_use]
    pub fn per_second(&self) -> Spread {
        Spread::of(self.rounds.iter().map(|round| round.per_second).collect()).unwrap_or_default()
    }

    /// Returns true if the [`rate`](Self::rate) is below 95 % of the requested one.
    #[must_use]
    pub fn missed_rate(&self) -> bool {
        self.load.per_second.is_some_and(|rate| !pace::is_reached(rate, self.rate()))
    }

    fn cells(&self) -> Vec<String> {
        let Spread { low, high, .. } = self.per_second();
        let mut cells = vec![self.name.clone(), self.load.to_string()];
        cells.extend([self.rate(), low, high].map(precise_rate));
        cells.push(page::time(self.latency.mean()));
        cells.extend(QUANTILES.map(|(_, quantile)| page::time(self.latency.at(quantile) as f64)));
        cells
    }

    /// Returns the result as a row of a [`Page`].
    #[must_use]
    pub fn row(&self) -> Row {
        let (of, unit, value): (_, _, fn(&Round) -> f64) = match self.load.per_second {
            Some(_) => ("from when due", Unit::Latency, |round| round.mean_ns),
            None => ("call", Unit::Nanoseconds, |round| 1e9 / round.per_second),
        };
        let rounds: Vec<f64> = self.rounds.iter().map(value).collect();
        Row {
            by: self.name.clone(),
            name: self.load.to_string(),
            of: of.to_owned(),
            arbiters: 0,
            unit,
            median: median(rounds.clone()),
            rounds,
            cpu: None,
            cpus: Vec::new(),
            per_second: Some(self.rate()),
            latency: Some(self.latency.clone()),
        }
    }

    /// Returns warnings about failed, delayed and skipped operations, and about a rate that was not reached.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let Measurement { name, load, failed, skipped, .. } = self;
        let mut warnings = Vec::new();
        if let Some(first) = &self.first_error {
            warnings.push(format!(
                "{name}, {load}: {failed} operations failed, counting the warm-up, and are not in the figures. \
                 First error: {first}"
            ));
        }
        if self.missed_rate() {
            warnings
                .push(format!("{name} did not reach {load}, only {}.", precise_rate(self.rate())));
        }
        if self.reached_limit {
            let limit = load.in_flight;
            warnings.push(format!(
                "{name}, {load}: operations waited at the limit of {limit} in flight, which counts as latency."
            ));
        }
        if *skipped > 0 {
            warnings.push(format!(
                "{name}, {load}: {skipped} operations never started, so the latencies are too low. Lower the rate."
            ));
        }
        warnings
    }
}

/// Formats a rate, with decimals for slow operations.
fn precise_rate(per_second: f64) -> String {
    if per_second < 10.0 { format!("{per_second:.2} /s") } else { page::rate(per_second) }
}

impl fmt::Display for Measurement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Report::new([self.clone()]).fmt(f)
    }
}

/// Several measurements. Prints as one table, and serializes like the JSON of `tepui bench`.
#[derive(Debug, Clone)]
#[must_use]
pub struct Report(Vec<Measurement>);

impl Report {
    /// Creates a report with one row for each measurement. Its heading describes the machine of the first.
    pub fn new(measurements: impl IntoIterator<Item = Measurement>) -> Report {
        Report(measurements.into_iter().collect())
    }

    fn page(&self) -> Page {
        let mut notes: Vec<String> = self.0.iter().flat_map(Measurement::warnings).collect();
        if self.0.iter().any(|it| !it.optimized) {
            notes.push(page::DEBUG_BUILD.to_owned());
        }
        let machine = self.0.first().map_or_else(Machine::here, |it| it.machine.clone());
        let rows = self.0.iter().map(Measurement::row).collect();
        Page { title: "measure", machine, rows, ratios: Vec::new(), notes }
    }

    /// Writes the results, settings and histograms as JSON. The path `-` means standard output.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn write_json(&self, path: impl AsRef<Path>) -> io::Result<()> {
        page::write(path.as_ref(), &serde_json::to_string_pretty(self)?)
    }

    /// Writes a plot of latency by percentile as SVG. The path `-` means standard output.
    ///
    /// # Errors
    /// Fails if the file cannot be written, or no measurement has two latencies.
    pub fn write_plot(&self, path: impl AsRef<Path>) -> io::Result<()> {
        let plot = plot::with_heading("Latency by percentile", &self.page().rows);
        let too_few = || io::Error::other("too few operations for a plot: measure for longer");
        page::write(path.as_ref(), &plot.ok_or_else(too_few)?)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Page { machine, notes, .. } = self.page();
        let mut head =
            vec!["operation", "load", "rate", "worst round", "best round", "mean latency"];
        head.extend(QUANTILES.map(|(name, _)| name));
        let table = page::table(&head, 2, self.0.iter().map(Measurement::cells).collect());
        f.write_str(format!("{}\n\n{table}\n{}", machine.line(), notes.join("\n")).trim_end())
    }
}

impl Serialize for Report {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Written<'a> {
            #[serde(flatten)]
            page: Page,
            measurements: &'a [Measurement],
        }
        Written { page: self.page(), measurements: &self.0 }.serialize(serializer)
    }
}
