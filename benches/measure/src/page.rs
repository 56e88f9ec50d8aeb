//! Reports: a table as text, JSON, and where to write them.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::Context;
use serde::Serialize;

use super::latency::QUANTILES;
use super::machine::Machine;
use super::ratio::{Measure, Ratio};
use super::reading::{Row, Unit};
use super::{output, plot};

pub(crate) const DEBUG_BUILD: &str =
    "This build is not optimized, so its figures are not representative: build with --release.";
/// The warning of a debug build. `None`: this build is optimized.
pub const UNOPTIMIZED: Option<&str> = if cfg!(debug_assertions) { Some(DEBUG_BUILD) } else { None };

/// Where to write results, in addition to the table.
#[derive(Debug, Clone, Default)]
#[cfg_attr(feature = "clap", derive(clap::Args))]
pub struct Outputs {
    /// Write JSON to this file, or to standard output instead of the table if it is `-`
    #[cfg_attr(feature = "clap", arg(long, value_name = "FILE"))]
    pub json: Option<PathBuf>,
    /// Write a plot of the latencies to this SVG file, or to standard output if it is `-`
    #[cfg_attr(feature = "clap", arg(long, value_name = "FILE.svg"))]
    pub plot: Option<PathBuf>,
}

impl Outputs {
    /// Fails if one output would overwrite the other.
    pub fn check(&self) -> anyhow::Result<()> {
        anyhow::ensure!(
            self.json.is_none() || self.json != self.plot,
            "--json and --plot name the same destination: choose two"
        );
        Ok(())
    }

    /// Returns whether standard output is reserved for JSON.
    #[must_use]
    pub fn is_json_only(&self) -> bool {
        self.json.as_deref() == Some(Path::new("-"))
    }

    /// Writes the report to all its destinations.
    ///
    /// # Errors
    /// Fails if a file cannot be written.
    pub fn show(&self, page: &Page) -> anyhow::Result<()> {
        self.show_with(page, Page::text, &())
    }

    /// Like [`show`](Outputs::show), with another text, and with the fields of the struct `details` added to the JSON.
    ///
    /// # Errors
    /// Fails if a file cannot be written.
    pub fn show_with(
        &self,
        page: &Page,
        text: impl FnOnce(&Page) -> String,
        details: &impl Serialize,
    ) -> anyhow::Result<()> {
        #[derive(Serialize)]
        struct Written<'a, T> {
            #[serde(flatten)]
            page: &'a Page,
            #[serde(flatten)]
            details: T,
        }
        let mut page = page.clone();
        page.notes.extend(UNOPTIMIZED.map(str::to_owned));
        if !self.is_json_only() {
            output::line(text(&page).trim_end())?;
        }
        if let Some(path) = &self.json {
            write_json(path, &Written { page: &page, details })?;
        }
        if let Some(path) = &self.plot {
            let drawn = plot::percentiles(page.title, &page.rows);
            let drawn = drawn
                .context("none of these patterns records latencies, so there is nothing to plot")?;
            write(path, &drawn)?;
        }
        Ok(())
    }
}

/// Writes `value` as JSON to `path`, or to standard output if that is `-`.
///
/// # Errors
/// Fails if it cannot be written.
pub fn write_json(path: &Path, value: &impl Serialize) -> anyhow::Result<()> {
    Ok(write(path, &serde_json::to_string_pretty(value)?)?)
}

pub(crate) fn write(path: &Path, text: &str) -> io::Result<()> {
    if path == Path::new("-") {
        return output::line(text);
    }
    fs::write(path, text).map_err(|error| {
        io::Error::new(error.kind(), format!("could not write {}: {error}", path.display()))
    })
}

/// The report of one run.
#[derive(Debug, Clone, Serialize)]
pub struct Page {
    /// Title of the run.
    pub title: &'static str,
    /// The machine.
    pub machine: Machine,
    /// The results.
    pub rows: Vec<Row>,
    /// Comparisons between results.
    pub ratios: Vec<Ratio>,
    /// Additional remarks.
    pub notes: Vec<String>,
}

impl Page {
    /// Returns the report as text: a table of all results, and one for each baseline.
    #[must_use]
    pub fn text(&self) -> String {
        format!("{}\n\n{}", self.machine.line(), self.body())
    }

    /// Returns the text without the line about the machine.
    #[must_use]
    pub fn body(&self) -> String {
        let mut parts = vec![self.results()];
        let by_baseline = self.ratios.chunk_by(|one, next| one.beside == next.beside);
        parts.extend(by_baseline.map(|ratios| self.comparison(ratios)));
        parts.push(self.notes.iter().map(|note| format!("{note}\n")).collect());
        parts.join("\n")
    }

    fn results(&self) -> String {
        let mut head = vec!["program", "pattern", "threads", "median", "CPU time", "per second"];
        head.extend(["best round", "worst round"]);
        let mut legend = "Figures are for one operation, which is named in brackets.".to_owned();
        legend += " CPU time is that of all threads.\n";
        if self.rows.iter().any(|row| row.latency.is_some()) {
            head.extend(QUANTILES.map(|(name, _)| name));
            legend += "p50 to max: latencies of single operations. Timing each of them adds tens of nanoseconds.\n";
        }
        let line = |row: &Row| {
            let bound = |fold: fn(f64, f64) -> f64| {
                figure(row.rounds.iter().copied().reduce(fold).unwrap_or(row.median), row.unit)
            };
            let mut cells = vec![
                program(&row.by).to_owned(),
                name(row),
                row.arbiters.to_string(),
                figure(row.median, row.unit),
                row.cpu.map(time).unwrap_or_default(),
                row.per_second.map(rate).unwrap_or_default(),
                bound(f64::min),
                bound(f64::max),
            ];
            if let Some(latency) = &row.latency {
                cells.extend(QUANTILES.map(|(_, quantile)| time(latency.at(quantile) as f64)));
            }
            cells
        };
        legend + &table(&head, 2, self.rows.iter().map(line).collect())
    }

    /// Returns the table of `ratios`, which are not empty and have the same baseline.
    fn comparison(&self, ratios: &[Ratio]) -> String {
        let line = |ratio: &Ratio| {
            let row = |by: &str| {
                let mut of_pattern = self.rows.iter().filter(|row| row.name == ratio.name);
                of_pattern.find(|row| row.by == by && row.arbiters == ratio.arbiters)
            };
            let value = |by: &str| Some(figure(ratio.measure.of(row(by)?)?, row(by)?.unit));
            let what = match ratio.measure {
                Measure::Median => name(row(&ratio.by)?),
                latency => format!("{} ({} of latency)", ratio.name, latency.name()),
            };
            let (threads, factor) = (ratio.arbiters.to_string(), format!("{:.2}", ratio.ratio));
            Some(vec![what, threads, value(&ratio.by)?, value(&ratio.beside)?, factor])
        };
        let (ours, baseline) = (program(&ratios[0].by), program(&ratios[0].beside));
        let head = ["pattern", "threads", ours, baseline, "ratio"];
        let table = table(&head, 1, ratios.iter().filter_map(line).collect());
        format!(
            "Compared with {baseline}, in the same run. \
             Lower is better: at a ratio of 2, {ours} needs twice as much.\n{table}"
        )
    }
}

/// Aligns the cells of a table: the first `texts` columns to the left, the others to the right.
#[must_use]
pub fn table(head: &[&str], texts: usize, mut lines: Vec<Vec<String>>) -> String {
    lines.insert(0, head.iter().map(|name| (*name).to_owned()).collect());
    let widest =
        |column: usize| lines.iter().filter_map(|line| line.get(column)).map(String::len).max();
    let widths: Vec<usize> = (0..head.len()).filter_map(widest).collect();
    let mut text = String::new();
    for line in &lines {
        for (column, (cell, &width)) in line.iter().zip(&widths).enumerate() {
            let _ = match column < texts {
                true => write!(text, "{cell:<width$}  "),
                false => write!(text, "{cell:>width$}  "),
            };
        }
        text.truncate(text.trim_end().len());
        text.push('\n');
    }
    text
}

/// Returns the name in tables of a measured program. JSON keeps the short names of earlier releases.
#[must_use]
pub fn program(by: &str) -> &str {
    match by {
        "floor" => "raw socket",
        "echo" => "raw echo",
        other => other,
    }
}

/// Returns the name of a result with its operation.
fn name(row: &Row) -> String {
    format!("{} ({})", row.name, row.of)
}

/// Formats a value with its unit.
#[must_use]
pub fn figure(value: f64, unit: Unit) -> String {
    match unit {
        Unit::Nanoseconds | Unit::Latency => time(value),
        Unit::Bytes => format!("{value:.0} B"),
    }
}

/// Formats a duration with a suitable unit.
#[must_use]
pub fn time(nanoseconds: f64) -> String {
    match nanoseconds {
        small if small < 1e3 => format!("{small:.1} ns"),
        small if small < 1e4 => format!("{small:.0} ns"),
        small if small < 1e6 => format!("{:.1} us", small / 1e3),
        small if small < 1e9 => format!("{:.1} ms", small / 1e6),
        large => format!("{:.1} s", large / 1e9),
    }
}

/// Formats a number of operations per second.
#[must_use]
pub fn rate(per_second: f64) -> String {
    match per_second {
        large if large >= 1e6 => format!("{:.2} M/s", large / 1e6),
        large if large >= 1e3 => format!("{:.1} k/s", large / 1e3),
        small => format!("{small:.0} /s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::latency::Latency;
    use crate::reading::{Reading, Rows};

    #[test]
    fn table_has_a_line_per_row_without_trailing_spaces() {
        let mut latency = Latency::new();
        latency.record(1500);
        let mut rows = Rows::default();
        rows.add(1, Reading::time("ask", "ask", 100.0).with_latency(latency));
        rows.add(1, Reading::bytes("memory", "process", 240.0));
        let page = Page {
            title: "actors",
            machine: Machine::here(),
            rows: rows.finish(),
            ratios: Vec::new(),
            notes: vec!["a note".to_owned()],
        };
        let text = page.text();
        assert!(text.contains("ask (ask)"), "{text}");
        assert!(text.contains("10.00 M/s"), "{text}");
        assert!(text.contains("1500 ns"), "{text}");
        assert!(text.contains("240 B"), "{text}");
        assert!(text.lines().all(|line| line == line.trim_end()), "{text}");
    }

    #[test]
    fn comparison_has_both_values_and_their_ratio() {
        let mut rows = Rows::default();
        rows.add(2, Reading::time("ring", "hop", 100.0));
        rows.add(2, Reading::time("ring", "hop", 80.0).by("floor"));
        let rows = rows.finish();
        let ratios = Ratio::of(&rows, &rows[0], "floor", Measure::Median).into_iter().collect();
        let page =
            Page { title: "remote", machine: Machine::here(), rows, ratios, notes: Vec::new() };
        let text = page.text();
        let table = "\
pattern     threads   libproc  raw socket  ratio
ring (hop)        2  100.0 ns     80.0 ns   1.25
";
        assert!(text.contains(table), "{text}");
    }

    #[test]
    fn times_have_a_suitable_unit() {
        let shown = [12.34, 1234.0, 12_345.0, 1.5e6, 2e9].map(time);
        assert_eq!(shown, ["12.3 ns", "1234 ns", "12.3 us", "1.5 ms", "2.0 s"]);
    }
}
