//! Measures tasks in Linux containers, compared with `runc run`.
//!
//! The time of tepui includes everything after accepting the offer: scheduler, master, agent,
//! executor, container, and the status update. The time of runc only includes its command.

mod runc;

use std::fmt;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use hdrhistogram::Histogram;
use nix::sched::{CloneFlags, unshare};
use serde::Serialize;

use crate::measure::output;
use crate::measure::reading::median;
use crate::tasks::cluster::Cluster;
use crate::tasks::storm;
use runc::Bundle;

/// Options of the benchmark.
#[derive(Debug, Clone, clap::Args)]
pub struct Args {
    /// Number of rounds. The report contains medians
    #[arg(long, default_value_t = 5)]
    pub rounds: usize,
    /// Number of containers per round, one after another; ten times as many run concurrently
    #[arg(long, default_value_t = 40)]
    pub containers: u32,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// Results: percentiles over all rounds in milliseconds, and median rates.
#[derive(Debug, Clone, Serialize)]
pub struct Report {
    /// Time from accepting an offer to receiving TASK_RUNNING.
    pub running_p50_ms: f64,
    /// See `running_p50_ms`.
    pub running_p99_ms: f64,
    /// See `running_p50_ms`, for tasks with a network of their own that publish a port.
    pub publishing_p50_ms: f64,
    /// See `publishing_p50_ms`.
    pub publishing_p99_ms: f64,
    /// Time until a CNI plugin has connected a network to a bridge, and `runc run --detach` returns. `None`: the
    /// plugins are not installed.
    pub runc_bridge_p50_ms: Option<f64>,
    /// See `runc_bridge_p50_ms`.
    pub runc_bridge_p99_ms: Option<f64>,
    /// Time until `runc run --detach` returns.
    pub runc_running_p50_ms: f64,
    /// See `runc_running_p50_ms`.
    pub runc_running_p99_ms: f64,
    /// Number of tasks per second, from launch to end, with many at the same time.
    pub per_second: f64,
    /// Number of containers per second that runc creates, runs and deletes, two at a time.
    pub runc_per_second: f64,
}

/// Runs the benchmark with the program `tepui`, and prints the results.
///
/// # Errors
/// Fails without root privileges or runc, and if a task does not succeed.
pub fn run(tepui: &Path, args: &Args) -> anyhow::Result<()> {
    let report = measure(tepui, args)?;
    match args.json {
        true => output::line(serde_json::to_string_pretty(&report)?)?,
        false => output::line(report)?,
    }
    Ok(())
}

/// Runs all measurements with `tepui`. Moves the calling thread to a new network namespace, so that bridges and
/// firewall rules do not change the machine.
///
/// # Errors
/// See [`run`].
pub fn measure(tepui: &Path, size: &Args) -> anyhow::Result<Report> {
    unshare(CloneFlags::CLONE_NEWNET)
        .context("could not create a network namespace: run the benchmark as root")?;
    networks::prepare_namespace().context("could not enable the loopback interface")?;
    let cluster = Cluster::start_in_containers(tepui)?;
    let mut bundle = Bundle::new()?;
    let (mut ours, mut theirs) = (Histogram::<u64>::new(3)?, Histogram::<u64>::new(3)?);
    let (mut publishing, mut bridged) = (Histogram::<u64>::new(3)?, Histogram::<u64>::new(3)?);
    let (mut rates, mut runc_rates) = (Vec::new(), Vec::new());
    for round in 0..size.rounds.max(1) {
        eprintln!("round {} of {}", round + 1, size.rounds.max(1));
        for latency in storm::one_by_one(cluster.master(), size.containers)? {
            ours.record(micros(latency))?;
        }
        for latency in storm::publishing(cluster.master(), size.containers)? {
            publishing.record(micros(latency))?;
        }
        for _ in 0..size.containers {
            theirs.record(micros(bundle.run_until_it_runs()?))?;
            if let Some(running) = bundle.run_on_bridge_until_it_runs()? {
                bridged.record(micros(running))?;
            }
        }
        rates.push(storm::tasks_per_second(cluster.master(), 10 * size.containers)?);
        runc_rates.push(two_at_a_time(size.containers)?);
    }
    let ms = |histogram: &Histogram<u64>, q| histogram.value_at_quantile(q) as f64 / 1e3;
    Ok(Report {
        running_p50_ms: ms(&ours, 0.5),
        running_p99_ms: ms(&ours, 0.99),
        publishing_p50_ms: ms(&publishing, 0.5),
        publishing_p99_ms: ms(&publishing, 0.99),
        runc_bridge_p50_ms: (!bridged.is_empty()).then(|| ms(&bridged, 0.5)),
        runc_bridge_p99_ms: (!bridged.is_empty()).then(|| ms(&bridged, 0.99)),
        runc_running_p50_ms: ms(&theirs, 0.5),
        runc_running_p99_ms: ms(&theirs, 0.99),
        per_second: median(rates),
        runc_per_second: median(runc_rates),
    })
}

/// Returns how many containers per second runc creates, runs and deletes, two at a time.
fn two_at_a_time(count: u32) -> anyhow::Result<f64> {
    let began = Instant::now();
    let half = || -> anyhow::Result<()> {
        let mut bundle = Bundle::new()?;
        (0..count / 2).try_for_each(|_| bundle.run_until_it_ends().map(drop))
    };
    std::thread::scope(|scope| {
        let other = scope.spawn(half);
        half()?;
        other.join().map_err(|_| anyhow::anyhow!("a thread panicked"))?
    })?;
    Ok(f64::from(count / 2 * 2) / began.elapsed().as_secs_f64())
}

fn micros(duration: Duration) -> u64 {
    duration.as_micros().try_into().unwrap_or(u64::MAX)
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:<28} {:>10} {:>10} {:>8}", "", "tepui", "runc", "faster")?;
        let lines = [
            ("launch to running, p50, ms", self.running_p50_ms, self.runc_running_p50_ms, true),
            ("launch to running, p99, ms", self.running_p99_ms, self.runc_running_p99_ms, true),
            (
                "with a port, p50, ms",
                self.publishing_p50_ms,
                self.runc_bridge_p50_ms.unwrap_or(f64::NAN),
                true,
            ),
            (
                "with a port, p99, ms",
                self.publishing_p99_ms,
                self.runc_bridge_p99_ms.unwrap_or(f64::NAN),
                true,
            ),
            ("containers a second", self.per_second, self.runc_per_second, false),
        ];
        for (what, ours, theirs, is_time) in lines {
            if theirs.is_nan() {
                writeln!(f, "{what:<28} {ours:>10.1} {:>10}", "-")?;
                continue;
            }
            let ratio = if is_time { theirs / ours } else { ours / theirs };
            writeln!(f, "{what:<28} {ours:>10.1} {theirs:>10.1} {ratio:>7.1}x")?;
        }
        Ok(())
    }
}
