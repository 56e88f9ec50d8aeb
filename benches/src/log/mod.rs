//! Measures a log with three replicas on one disk: appends compared with plain writes and flushes,
//! restart, catch-up of an empty replica, failover, and a variable store based on the log.
//!
//! Each replica is a node on its own thread, connected over loopback. The client runs in the
//! leader's process, like a master. The disk is measured alternately in the same run, because only
//! ratios are meaningful.

mod appends;
mod catch_up;
mod failover;
pub(crate) mod floor;
mod replicas;
mod restart;
mod variables;

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use clap::ValueEnum;
use serde_json::{Map, Value as Json, json};

use crate::measure::latency::{Latency, QUANTILES};
use crate::measure::machine::Machine;
use crate::measure::output;

/// Options of the benchmark.
#[derive(Debug, Clone, clap::Args)]
pub struct Args {
    /// Parts to run
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "appends,restart,catch-up,failover,variables"
    )]
    pub parts: Vec<Part>,
    /// Directory for the files, on the disk to be measured. Deleted at the end [default: a
    /// temporary directory]
    #[arg(long, value_name = "DIRECTORY")]
    pub dir: Option<PathBuf>,
    /// Duration of each append pattern, and of each measurement of the disk, in seconds
    #[arg(long, default_value_t = 5)]
    pub seconds: u64,
    /// Entry sizes in bytes
    #[arg(long, value_delimiter = ',', default_value = "128,1024,65536")]
    pub sizes: Vec<usize>,
    /// Numbers of concurrent appends
    #[arg(long, value_delimiter = ',', default_value = "1,64")]
    pub outstanding: Vec<usize>,
    /// Number of records in the log that is restarted
    #[arg(long, default_value_t = 1_000_000)]
    pub records: u64,
    /// Amount of data that an empty replica copies, in MiB
    #[arg(long, default_value_t = 512)]
    pub mib: u64,
    /// Size of all variables in the store, in MiB
    #[arg(long, default_value_t = 100)]
    pub set_mib: u64,
    /// Number of times to kill the leader
    #[arg(long, default_value_t = 30)]
    pub rounds: u32,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// A part of the benchmark.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Part {
    /// Appends with three replicas, compared with the disk
    Appends,
    /// Restart of a replica with many records
    Restart,
    /// Catch-up of an empty replica
    CatchUp,
    /// Time from killing the leader until another replica accepts an append
    Failover,
    /// A variable store based on the log
    Variables,
}

/// Runs the benchmark and prints the results.
///
/// # Errors
/// Fails if files cannot be created, or if the log does not behave as expected.
pub fn run(args: &Args) -> Result<()> {
    let name = format!("tepui-log-bench-{}", std::process::id());
    let place = args.dir.clone().unwrap_or_else(std::env::temp_dir).join(name);
    fs::create_dir_all(&place).with_context(|| format!("could not create {}", place.display()))?;
    let outcome = measure(args, &place);
    let removed = fs::remove_dir_all(&place);
    let report = outcome?;
    removed.with_context(|| format!("could not delete {}", place.display()))?;
    if args.json {
        output::line(serde_json::to_string_pretty(&report)?)?;
    }
    Ok(())
}

fn measure(args: &Args, place: &std::path::Path) -> Result<Json> {
    let mut report = Map::new();
    report.insert("machine".to_owned(), serde_json::to_value(Machine::here())?);
    for part in &args.parts {
        let (name, figures) = match part {
            Part::Appends => ("appends", appends::measure(args, place)?),
            Part::Restart => ("restart", restart::measure(args, place)?),
            Part::CatchUp => ("catch_up", catch_up::measure(args, place)?),
            Part::Failover => ("failover", failover::measure(args, place)?),
            Part::Variables => ("variables", variables::measure(args, place)?),
        };
        report.insert(name.to_owned(), figures);
    }
    Ok(Json::Object(report))
}

/// Prints a line of text, unless JSON is requested.
fn say(args: &Args, line: &str) -> Result<()> {
    if !args.json {
        output::line(line)?;
    }
    Ok(())
}

/// Returns quantiles in microseconds as JSON.
pub(crate) fn quantiles(latency: &Latency) -> Json {
    let micros = |quantile| (latency.at(quantile) / 1000).into();
    let quantiles = QUANTILES.map(|(name, quantile)| (format!("{name}_us"), micros(quantile)));
    Json::Object(quantiles.into_iter().collect())
}

/// Returns quantiles as text.
pub(crate) fn quantiles_text(latency: &Latency) -> String {
    let quantile = |(name, quantile): (&str, f64)| {
        format!("{name} {:.3} ms", latency.at(quantile) as f64 / 1e6)
    };
    QUANTILES.map(quantile).join(", ")
}

/// Returns a rate and its latencies as JSON.
pub(crate) fn rated(per_second: f64, latency: &Latency) -> Json {
    json!({"per_second": per_second, "latency": quantiles(latency)})
}
