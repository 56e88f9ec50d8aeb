//! Measures message patterns between processes of one node, each in an OS process of its own.

mod entity;

use std::io;
use std::process::{Command, Stdio};

use anyhow::{Context, bail, ensure};

pub use message_patterns::{Load, PATTERNS, Pattern, channels};

use self::channels::{BASELINES, TOKIO, baseline_of};
use crate::measure::machine::Machine;
use crate::measure::output;
use crate::measure::page::{Outputs, Page, UNOPTIMIZED};
use crate::measure::progress::Progress;
use crate::measure::ratio::{Measure, Ratio};
use crate::measure::reading::{Reading, Rows};

/// Maximum number of threads of a node.
const ARBITERS_MAX: usize = 1024;
/// Maximum number of rounds.
const ROUNDS_MAX: usize = 1000;

/// The patterns that need more than the core of libproc.
const OF_CLUSTERS: &[Pattern] = &[
    Pattern {
        name: "entities",
        about: "50,000 requests to entities and to a process, on the same node and from another",
        run: entity::run,
    },
    Pattern {
        name: "join",
        about: "a node joins 50 others: time until it sees all, and until all see it",
        run: entity::join,
    },
];

/// Returns all patterns, in the order of the results.
pub(crate) fn all() -> impl Iterator<Item = &'static Pattern> + Clone {
    PATTERNS.iter().chain(OF_CLUSTERS)
}

/// Options of the benchmark.
#[derive(Debug, Clone, clap::Args)]
pub struct Args {
    /// Run only these patterns, separated by commas (see `--list`)
    #[arg(long, value_delimiter = ',', value_name = "NAMES")]
    pub patterns: Vec<String>,
    /// Number of threads that run processes. Several numbers are measured in turn
    #[arg(long, value_delimiter = ',', default_value = "1,2", value_name = "NUMBERS")]
    pub arbiters: Vec<usize>,
    /// Number of rounds, each with every pattern. The report contains medians
    #[arg(long, default_value_t = 5)]
    pub rounds: usize,
    /// Factor for the number of messages and processes. Memory is measured with at least 100,000 processes
    #[arg(long, default_value_t = 1.0)]
    pub scale: f64,
    /// List the patterns with a description, and exit
    #[arg(long, conflicts_with_all = ["json", "plot", "once"])]
    pub list: bool,
    /// Run the patterns once in this OS process, without baselines, for profilers and scripts. Prints `libproc PATTERN
    /// THREADS VALUE CPU` in nanoseconds or bytes
    #[arg(long, conflicts_with_all = ["plot", "rounds"])]
    pub once: bool,
    #[command(flatten)]
    #[allow(missing_docs, reason = "clap would use it as the description of the command")]
    pub outputs: Outputs,
}

/// Runs the benchmark and prints the results.
///
/// Each pattern runs in an OS process of its own. `itself` returns a command that runs this program
/// with the same benchmark.
///
/// # Errors
/// Fails if a pattern does not exist, or does not complete.
pub fn run(args: &Args, itself: impl Fn() -> io::Result<Command>) -> anyhow::Result<()> {
    if args.list {
        for pattern in all() {
            output::line(format_args!("{:<16} {}", pattern.name, pattern.about))?;
        }
        return Ok(());
    }
    args.outputs.check()?;
    let patterns = chosen(args)?;
    if args.once {
        return once(args, &patterns);
    }
    let machine = Machine::here();
    let progress = Progress::new(patterns.len() * args.arbiters.len() * args.rounds);
    UNOPTIMIZED.into_iter().for_each(|warning| progress.report(warning));
    let mut rows = Rows::default();
    for _ in 0..args.rounds {
        for pattern in &patterns {
            for &arbiters in &args.arbiters {
                progress.next(&format!("{} on {arbiters}", pattern.name));
                let scale = args.scale;
                // The two take turns, so that changes in the speed of the machine affect both.
                for pattern in [*pattern].into_iter().chain(baseline_of(pattern)) {
                    let readings = alone(itself()?, pattern, Load { arbiters, scale })?;
                    readings.into_iter().for_each(|reading| rows.add(arbiters, reading));
                }
                progress.done();
            }
        }
    }
    drop(progress);
    let rows = rows.finish();
    let ours = rows.iter().filter(|row| row.by != TOKIO);
    let ratios = ours.filter_map(|row| Ratio::of(&rows, row, TOKIO, Measure::Median)).collect();
    let mut notes = vec![
        "tokio: the same pattern with tokio's tasks and its faster kind of mpsc channels, without addresses or links."
            .to_owned(),
    ];
    if rows.iter().any(|row| row.name == "ask-paced") {
        notes.push(
            "ask-paced counts from when a request was due (corrected for coordinated omission), ask-paced-sent from \
             when it was sent."
                .to_owned(),
        );
    }
    let page = Page { title: "actors", machine, rows, ratios, notes };
    args.outputs.show(&page)
}

/// Validates the arguments, and returns the selected patterns.
fn chosen(args: &Args) -> anyhow::Result<Vec<&'static Pattern>> {
    let positive = args.scale.is_finite() && args.scale > 0.0;
    ensure!(positive, "--scale must be above 0");
    ensure!((1..=ROUNDS_MAX).contains(&args.rounds), "--rounds must be between 1 and {ROUNDS_MAX}");
    for arbiters in &args.arbiters {
        ensure!(
            (1..=ARBITERS_MAX).contains(arbiters),
            "--arbiters must be between 1 and {ARBITERS_MAX}"
        );
    }
    if args.patterns.is_empty() {
        return Ok(all().collect());
    }
    let find = |name: &String| {
        let found = all().chain(BASELINES).find(|pattern| pattern.name == name);
        found.with_context(|| format!("unknown pattern `{name}`: run with --list for all patterns"))
    };
    args.patterns.iter().map(find).collect()
}

/// Runs `patterns` in this OS process.
fn once(args: &Args, patterns: &[&Pattern]) -> anyhow::Result<()> {
    let mut all = Vec::new();
    for pattern in patterns {
        for &arbiters in &args.arbiters {
            if !all.is_empty() && pattern.name.starts_with("memory") {
                eprintln!(
                    "skipped {} with {arbiters} threads: it would reuse memory that earlier patterns have freed. \
                     Run it first, or without --once",
                    pattern.name
                );
                continue;
            }
            let scale = args.scale;
            let readings = (pattern.run)(Load { arbiters, scale });
            let readings = readings.with_context(|| format!("could not run {}", pattern.name))?;
            if args.outputs.json.is_none() {
                for Reading { by, name, value, cpu, .. } in &readings {
                    let cpu = cpu.map(|cpu| format!(" {cpu:.2}")).unwrap_or_default();
                    output::line(format_args!("{by} {name} {arbiters} {value:.2}{cpu}"))?;
                }
            }
            all.extend(readings);
        }
    }
    match &args.outputs.json {
        Some(path) => crate::measure::page::write_json(path, &all),
        None => Ok(()),
    }
}

/// Runs `pattern` in an OS process of its own, so that each starts with a fresh heap.
fn alone(itself: Command, pattern: &Pattern, load: Load) -> anyhow::Result<Vec<Reading>> {
    let mut command = itself;
    command
        .args(["--once", "--json", "-", "--patterns", pattern.name])
        .args(["--arbiters", &load.arbiters.to_string()])
        .args(["--scale", &load.scale.to_string()])
        .stdin(Stdio::null())
        .stderr(Stdio::inherit());
    let output = command.output().context("could not start this program again")?;
    if !output.status.success() {
        bail!("{} with {} threads failed: {}", pattern.name, load.arbiters, output.status);
    }
    Ok(serde_json::from_slice(&output.stdout)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_patterns_complete_with_one_and_two_threads() {
        for pattern in all() {
            for arbiters in [1, 2] {
                let scale = 0.002;
                let readings = (pattern.run)(Load { arbiters, scale });
                let readings = readings.unwrap_or_else(|error| panic!("{}: {error}", pattern.name));
                assert!(!readings.is_empty(), "{}", pattern.name);
                for reading in readings {
                    assert!(reading.value.is_finite(), "{}", reading.name);
                }
            }
        }
    }

    #[test]
    fn each_baseline_reports_under_the_name_of_its_pattern() {
        let pairs = all().filter_map(|pattern| Some((pattern, baseline_of(pattern)?)));
        assert_eq!(pairs.clone().count(), BASELINES.len());
        for (pattern, baseline) in pairs {
            for arbiters in [1, 2] {
                let readings = (baseline.run)(Load { arbiters, scale: 0.002 });
                let readings =
                    readings.unwrap_or_else(|error| panic!("{}: {error}", baseline.name));
                let named: Vec<_> = readings.iter().map(|it| (&*it.by, &*it.name)).collect();
                assert_eq!(named, [(TOKIO, pattern.name)]);
            }
        }
    }

    #[test]
    fn pattern_names_are_unique() {
        let mut names: Vec<_> = all().map(|pattern| pattern.name).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), all().count());
    }
}
