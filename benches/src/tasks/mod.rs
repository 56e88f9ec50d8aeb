//! Measures tasks that run `true` on a cluster of real processes, compared with fork, exec and
//! wait.
//!
//! All measurements alternate over several rounds on the same cluster, so that changes in the speed
//! of the machine affect all of them.

pub(crate) mod bare;
pub(crate) mod cluster;
pub(crate) mod storm;

use std::fmt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use hdrhistogram::Histogram;
use serde::Serialize;

use crate::measure::output;
use crate::measure::reading::median;
use cluster::Cluster;

/// Options of the benchmark.
#[derive(Debug, Clone, clap::Args)]
pub struct Args {
    /// Number of rounds. The report contains medians
    #[arg(long, default_value_t = 5)]
    pub rounds: usize,
    /// Number of tasks per round
    #[arg(long, default_value_t = 1000)]
    pub tasks: u32,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// Runs the benchmark with the program `tepui`, and prints the results.
///
/// # Errors
/// Fails if the cluster does not start, or if a task does not succeed.
pub fn run(tepui: &Path, args: &Args) -> anyhow::Result<()> {
    let report = measure(tepui, args)?;
    if args.json {
        output::line(serde_json::to_string_pretty(&report)?)?;
    } else {
        output::line(report)?;
    }
    Ok(())
}

/// Results: medians over all rounds, with times in milliseconds.
#[derive(Debug, Clone, Serialize)]
pub struct Report {
    /// Time for fork, exec and wait of `true`.
    pub bare_ms: f64,
    /// Number of `true` processes per second, one after another.
    pub bare_per_second: f64,
    /// Number of `true` processes per second with two threads.
    pub bare_two_per_second: f64,
    /// Time of `tepui run true`, from start to exit (median).
    pub run_p50_ms: f64,
    /// See `run_p50_ms`.
    pub run_p99_ms: f64,
    /// Limit for `tepui run true`: three times `bare_ms` plus ten milliseconds.
    pub run_limit_ms: f64,
    /// Time from sending an accept to receiving `TASK_RUNNING`, one task at a time.
    pub accept_to_running_p50_ms: f64,
    /// See `accept_to_running_p50_ms`.
    pub accept_to_running_p99_ms: f64,
    /// Number of tasks per second on one agent, with many at the same time.
    pub tasks_per_second: f64,
    /// Ratio to `bare_per_second`.
    pub share_of_bare: f64,
    /// Ratio to `bare_two_per_second`.
    pub share_of_bare_two: f64,
    /// Resident memory of the master before any task.
    pub master_idle_mib: f64,
    /// Resident memory of the agent before any task.
    pub agent_idle_mib: f64,
}

/// Runs all measurements with `tepui`.
///
/// # Errors
/// Fails if the cluster does not start, or if a task does not succeed.
pub fn measure(tepui: &Path, size: &Args) -> anyhow::Result<Report> {
    ensure!(tepui.exists(), "{} does not exist: run cargo build --release", tepui.display());
    let cluster = Cluster::start(tepui)?;
    let (master_idle_mib, agent_idle_mib) = cluster.resident_mib()?;
    let mut run = Histogram::<u64>::new(3)?;
    let mut running = Histogram::<u64>::new(3)?;
    let (mut bare, mut two, mut rates) = (Vec::new(), Vec::new(), Vec::new());
    for round in 0..size.rounds.max(1) {
        eprintln!("round {} of {}", round + 1, size.rounds.max(1));
        bare.push(bare::one_after_the_other(size.tasks)?);
        for _ in 0..20 {
            run.record(micros(run_true(tepui, cluster.master())?))?;
        }
        for latency in storm::one_by_one(cluster.master(), 50)? {
            running.record(micros(latency))?;
        }
        rates.push(storm::tasks_per_second(cluster.master(), size.tasks)?);
        two.push(bare::two_at_a_time(size.tasks)?);
    }
    let (bare_per_second, bare_two_per_second) = (median(bare), median(two));
    let tasks_per_second = median(rates);
    let bare_ms = 1e3 / bare_per_second;
    let ms = |histogram: &Histogram<u64>, q| histogram.value_at_quantile(q) as f64 / 1e3;
    Ok(Report {
        bare_ms,
        bare_per_second,
        bare_two_per_second,
        run_p50_ms: ms(&run, 0.5),
        run_p99_ms: ms(&run, 0.99),
        run_limit_ms: 3.0 * bare_ms + 10.0,
        accept_to_running_p50_ms: ms(&running, 0.5),
        accept_to_running_p99_ms: ms(&running, 0.99),
        tasks_per_second,
        share_of_bare: tasks_per_second / bare_per_second,
        share_of_bare_two: tasks_per_second / bare_two_per_second,
        master_idle_mib,
        agent_idle_mib,
    })
}

fn micros(duration: Duration) -> u64 {
    duration.as_micros().try_into().unwrap_or(u64::MAX)
}

/// Measures `tepui run true`.
fn run_true(tepui: &Path, master: &str) -> anyhow::Result<Duration> {
    let began = Instant::now();
    let mut command = Command::new(tepui);
    command.args(["run", "--master", master, "true"]).stdin(Stdio::null());
    let status = command.status().context("could not run tepui")?;
    ensure!(status.success(), "tepui run true {status}");
    Ok(began.elapsed())
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut line = |what: &str, value: String, beside: String| {
            writeln!(f, "{what:<36} {value:>12}   {beside}")
        };
        let bare = format!("{:.2} ms", self.bare_ms);
        line("fork, exec and wait of true", bare, format!("{:.0}/s", self.bare_per_second))?;
        let two = format!("{:.0}/s", self.bare_two_per_second);
        line("the same with two threads", two, String::new())?;
        let run = format!("{:.1} ms", self.run_p50_ms);
        let limit = format!("p99 {:.1} ms; limit {:.1} ms", self.run_p99_ms, self.run_limit_ms);
        line("tepui run true, p50", run, format!("{limit}; Mesos 660 ms"))?;
        let running = format!("{:.1} ms", self.accept_to_running_p50_ms);
        let p99 = format!("p99 {:.1} ms", self.accept_to_running_p99_ms);
        line("accept to TASK_RUNNING, p50", running, p99)?;
        let rate = format!("{:.0}/s", self.tasks_per_second);
        let shares = (100.0 * self.share_of_bare, 100.0 * self.share_of_bare_two);
        let beside = format!("{:.0} % of one thread, {:.0} % of two", shares.0, shares.1);
        line("tasks that run true, one agent", rate, format!("{beside}; Mesos 5 to 12/s"))?;
        let master = format!("{:.1} MiB", self.master_idle_mib);
        line("idle master, resident", master, "limit 25 MB".to_owned())?;
        let agent = format!("{:.1} MiB", self.agent_idle_mib);
        line("idle agent, resident", agent, "limit 25 MB, its zygote included".to_owned())
    }
}
