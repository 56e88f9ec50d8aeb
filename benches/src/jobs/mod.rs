//! Measures the throughput of a queue with three agents, and the cost of long queues.

mod queue;
mod rate;

use std::fmt;
use std::path::Path;

use serde::Serialize;

use crate::measure::output;

/// Options of the benchmark.
#[derive(Debug, Clone, clap::Args)]
pub struct Args {
    /// Number of rounds. The report contains medians
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Number of jobs per round, each of which runs `true`
    #[arg(long, default_value_t = 10_000)]
    jobs: u32,
    /// Submit one array per round instead of separate jobs
    #[arg(long)]
    array: bool,
    /// Maximum length of the queue
    #[arg(long, default_value_t = 1_000_000)]
    longest: u64,
    /// Only measure the queue, without a cluster
    #[arg(long)]
    queue_only: bool,
    /// Prints JSON
    #[arg(long)]
    json: bool,
}

/// Results.
#[derive(Debug, Clone, Serialize)]
struct Report {
    rate: Option<rate::Rate>,
    queue: Vec<queue::Costs>,
}

/// Runs the benchmark with the program `tepui`, and prints the results.
///
/// # Errors
/// Fails if the cluster or the queue does not start, or if a job does not succeed.
pub fn run(tepui: &Path, args: &Args) -> anyhow::Result<()> {
    let rate = match args.queue_only {
        true => None,
        false => Some(rate::measure(tepui, args)?),
    };
    let report = Report { rate, queue: queue::measure(args.longest)? };
    match args.json {
        true => output::line(serde_json::to_string_pretty(&report)?)?,
        false => output::line(report)?,
    }
    Ok(())
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(rate) = &self.rate {
            writeln!(f, "{rate}")?;
        }
        writeln!(
            f,
            "{:>10} {:>14} {:>14} {:>14} {:>14} {:>12}",
            "waiting", "submit one", "list 100", "launch one", "end one", "bytes each"
        )?;
        for costs in &self.queue {
            writeln!(f, "{costs}")?;
        }
        Ok(())
    }
}
