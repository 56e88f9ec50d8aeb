//! Measures the delay of scheduled runs, with many schedules on an otherwise idle cluster.
//!
//! Scheduler, master and agent are separate processes with persistent state. The start time of a
//! run is reported by its agent, on the same machine and so with the same clock.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use cron::protocol::{Add, CRON, Show, Timing};
use cron::schedule::timestamp;
use cron::spec::{Spec, When};
use cron::timetable::Existing;
use cron::view::JobView;
use libproc::{Node, Pid, Upid, env::unix_ms};
use serde::Serialize;
use types::Resources;

use crate::measure::latency::Latency;
use crate::measure::output;
use crate::scheduler::Scheduler;
use crate::tasks::cluster::Cluster;

/// Resources of the agent: enough that no run has to wait.
const RESOURCES: &str = "cpus:1000;mem:1000000";
/// Maximum delay at the 99th percentile.
const LIMIT_MS: f64 = 50.0;
/// Number of concurrent requests.
const ASKED: usize = 500;
/// Delay between the last scheduled run and the evaluation.
const REST: Duration = Duration::from_secs(2);

/// Options of the benchmark.
#[derive(Debug, Clone, clap::Args)]
pub struct Args {
    /// Number of schedules
    #[arg(long, default_value_t = 10_000)]
    schedules: u64,
    /// Seconds between two runs of a schedule. All schedules are distributed evenly over this time
    #[arg(long, default_value_t = 200)]
    period: u64,
    /// Duration of the measurement, in seconds
    #[arg(long, default_value_t = 40)]
    seconds: u64,
    /// Prints JSON
    #[arg(long)]
    json: bool,
}

/// Results.
#[derive(Debug, Clone, Serialize)]
struct Report {
    schedules: u64,
    runs: u64,
    runs_per_second: f64,
    /// Time from when a run was due until it started, according to its agent.
    late: Latency,
    missed: u64,
    limit_ms: f64,
}

/// Runs the benchmark with the program `tepui`, and prints the results.
///
/// # Errors
/// Fails if the cluster or the scheduler does not start, or if a run does not succeed.
pub fn run(tepui: &Path, args: &Args) -> anyhow::Result<()> {
    let cluster = Cluster::start_with(tepui, 1, RESOURCES)?;
    let timetable = Scheduler::start(tepui, "cron", cluster.master())?;
    let report = libproc::run_alone(async { Ok(measure(&timetable, args).await) })??;
    match args.json {
        true => output::line(serde_json::to_string_pretty(&report)?)?,
        false => output::line(report)?,
    }
    Ok(())
}

async fn measure(timetable: &Scheduler, args: &Args) -> anyhow::Result<Report> {
    let node = Node::builder().workers(1).bind("127.0.0.1:0").await?;
    let address = timetable.address.parse()?;
    let server: Pid<Timing> = Pid::assume(Upid::new(CRON, address)?);
    let count = args.schedules.max(1);
    let period_ms = args.period.max(1) * 1_000;
    // Leave enough time to add all schedules before the first run is due.
    let begin_ms = unix_ms() + 10_000 + count;
    let name = |index: u64| format!("job-{index:06}");
    let spec = |index: u64| {
        let start_ms = begin_ms + index * period_ms / count;
        let when = When::Schedule {
            repeating: format!("R/{}/PT{}S", timestamp(start_ms), period_ms / 1_000),
            zone: None,
        };
        let mut spec = Spec::new(name(index), when, "true");
        spec.shell = false;
        spec.task.need = Resources::new().cpus(0.01).mem_mib(1);
        spec
    };
    eprintln!("adding {count} schedules");
    for first in (0..count).step_by(ASKED) {
        let asked = (first..count).take(ASKED).map(|index| {
            let (job, existing) = (spec(index), Existing::Stays);
            node.ask(&server, Add { job, existing })
        });
        for answer in asked.collect::<Vec<_>>() {
            answer.await?.map_err(|refused| anyhow!(refused))?;
        }
    }
    ensure!(unix_ms() < begin_ms, "adding the schedules took too long");
    eprintln!("measuring for {} s", args.seconds);
    let wait = Duration::from_millis(begin_ms - unix_ms());
    tokio::time::sleep(wait + Duration::from_secs(args.seconds) + REST).await;

    let end_ms = begin_ms + args.seconds * 1_000;
    let (mut late, mut runs, mut missed) = (Latency::new(), 0, 0);
    for first in (0..count).step_by(ASKED) {
        let asked = (first..count).take(ASKED);
        let asked = asked.map(|index| node.ask(&server, Show { name: name(index) }));
        for answer in asked.collect::<Vec<_>>() {
            let job: JobView = answer.await?.map_err(|refused| anyhow!(refused))?;
            missed += job.progress.missed;
            for past in job.past.iter().filter(|past| past.due_ms < end_ms) {
                let started_ms = past.started_ms.context("a run did not start")?;
                runs += 1;
                late.record(started_ms.saturating_sub(past.due_ms) * 1_000_000);
            }
        }
    }
    node.shutdown().await;
    ensure!(runs > 0, "nothing ran");
    Ok(Report {
        schedules: count,
        runs,
        runs_per_second: runs as f64 / args.seconds.max(1) as f64,
        late,
        missed,
        limit_ms: LIMIT_MS,
    })
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = |quantile| self.late.at(quantile) as f64 / 1e6;
        let Report { schedules, runs, runs_per_second, missed, limit_ms, .. } = self;
        writeln!(
            f,
            "{schedules} schedules, {runs} runs, {runs_per_second:.0} per second, {missed} missed"
        )?;
        write!(
            f,
            "begun after they were due: p50 {:.0} ms, p90 {:.0} ms, p99 {:.0} ms (limit {limit_ms:.0} ms), \
             most {:.0} ms",
            ms(0.5),
            ms(0.9),
            ms(0.99),
            ms(1.0)
        )
    }
}
