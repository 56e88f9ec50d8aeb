//! The results of loads, as a table, JSON and a plot.

use std::path::Path;
use std::{fmt, io};

use serde::{Deserialize, Serialize, Serializer};

use super::round::Tally;
use super::{Error, Load, Round};
use crate::latency::Latency;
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
    /// Latencies of the successful operations of all rounds.
    pub latency: Latency,
    /// Number of operations that failed or timed out, including the warm-up.
    pub failed: u64,
    /// `None`: no operation has failed.
    pub first_error: Option<String>,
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
        }
    }

    /// Adds a round. Fails if its failures end the measurement.
    pub(super) fn add(&mut self, tally: Tally, is_warm_up: bool) -> Result<(), Error> {
        let round @ Round { succeeded, failed, .. } = tally.round();
        if let Some(first) = tally.first_error {
            if !self.load.allows_failures || (succeeded == 0 && !is_warm_up) {
                return Err(Error::Failed { name: self.name.clone(), failed, succeeded, first });
            }
            self.failed += failed;
            self.first_error.get_or_insert(first);
        }
        if !is_warm_up {
            self.rounds.push(round);
            self.latency.merge(&tally.latency);
        }
        Ok(())
    }

    /// Returns the successful operations per second: the median and the range of the rounds.
    #[must_use]
    pub fn per_second(&self) -> Spread {
        Spread::of(self.rounds.iter().map(|round| round.per_second).collect()).unwrap_or_default()
    }

    /// Returns true if a round at a fixed rate has skipped operations, or stayed below 95 % of that rate.
    #[must_use]
    pub fn missed_rate(&self) -> bool {
        let missed = |rate| self.skipped() > 0 || !pace::is_reached(rate, self.per_second().low);
        self.load.per_second.is_some_and(missed)
    }

    fn skipped(&self) -> u64 {
        self.rounds.iter().map(|round| round.skipped).sum()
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
            per_second: Some(self.per_second().median),
            latency: Some(self.latency.clone()),
        }
    }

    /// Returns warnings about failed operations, and about a rate that was not reached.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let Measurement { name, load, failed, .. } = self;
        let mut warnings = Vec::new();
        if let Some(first) = &self.first_error {
            warnings.push(format!(
                "{name}, {load}: {failed} operations failed, and are not in the figures. First error: {first}"
            ));
        }
        if self.missed_rate() {
            let (reached, skipped) = (self.per_second(), self.skipped());
            warnings.push(format!(
                "{name} did not reach {load} in every round: {reached:.0}, with {skipped} operations skipped."
            ));
        }
        warnings
    }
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
        f.write_str(self.page().text().trim_end())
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
