//! Measures jobs that run `true` through a queue and three agents, compared with fork, exec and
//! wait.

use std::fmt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::ensure;
use serde::Serialize;

use super::Args;
use crate::measure::reading::median;
use crate::scheduler::Scheduler;
use crate::tasks::bare;
use crate::tasks::cluster::Cluster;

/// Number of agents, and the resources of each, which limit the number of concurrent jobs.
const AGENTS: u32 = 3;
const RESOURCES: &str = "cpus:64;mem:100000";

/// Medians over all rounds.
#[derive(Debug, Clone, Serialize)]
pub(super) struct Rate {
    /// Number of `true` processes per second with fork, exec and wait, one after another.
    bare_per_second: f64,
    /// The same with two threads.
    bare_two_per_second: f64,
    /// Number of jobs per second, from the start of `tepui jobs submit` to the end of `tepui jobs
    /// wait`.
    jobs_per_second: f64,
    /// Ratio to `bare_per_second`: the median of the ratios of all rounds.
    share_of_bare: f64,
    /// Ratio to `bare_two_per_second`.
    share_of_bare_two: f64,
}

pub(super) fn measure(tepui: &Path, args: &Args) -> anyhow::Result<Rate> {
    let cluster = Cluster::start_with(tepui, AGENTS, RESOURCES)?;
    let queue = Queue(Scheduler::start(tepui, "jobs", cluster.master())?);
    let (mut bare, mut two, mut rates) = (Vec::new(), Vec::new(), Vec::new());
    let (mut shares, mut shares_two) = (Vec::new(), Vec::new());
    for round in 0..args.rounds.max(1) {
        eprintln!("round {} of {}", round + 1, args.rounds.max(1));
        let (one, both) = (bare::one_after_the_other(2_000)?, bare::two_at_a_time(2_000)?);
        let rate = queue.jobs_per_second(tepui, args)?;
        shares.push(rate / one);
        shares_two.push(rate / both);
        bare.push(one);
        two.push(both);
        rates.push(rate);
    }
    Ok(Rate {
        bare_per_second: median(bare),
        bare_two_per_second: median(two),
        jobs_per_second: median(rates),
        share_of_bare: median(shares),
        share_of_bare_two: median(shares_two),
    })
}

/// A running job queue.
struct Queue(Scheduler);

impl Queue {
    fn jobs_per_second(&self, tepui: &Path, args: &Args) -> anyhow::Result<f64> {
        let count = args.jobs.max(1);
        let file = std::env::temp_dir().join(format!("tepui-bench-flow-{}", std::process::id()));
        let job = serde_json::json!({"command": {"Argv": ["true"]}, "user": "bench"});
        let jobs = match args.array {
            true => {
                let mut job = job;
                job["array"] = serde_json::json!({"first": 1, "last": count});
                vec![job]
            }
            false => vec![job; count as usize],
        };
        std::fs::write(&file, serde_json::to_string(&jobs)?)?;
        let began = Instant::now();
        let from = format!("--from={}", file.display());
        let submitted = self.ask(tepui, &["submit", "--json", &from])?;
        let ids: Vec<u64> = serde_json::from_slice(&submitted)?;
        // Jobs of one user start in order, so when the last ones have ended, nearly all have.
        let last: Vec<String> = ids.iter().rev().take(200).map(u64::to_string).collect();
        let words = std::iter::once("wait").chain(last.iter().map(String::as_str));
        self.ask(tepui, &words.collect::<Vec<_>>())?;
        let elapsed = began.elapsed();
        let open = self.ask(tepui, &["list", "--state=queued", "--state=started", "--json"])?;
        let open: Vec<serde_json::Value> = serde_json::from_slice(&open)?;
        ensure!(open.is_empty(), "{} jobs have not ended", open.len());
        std::fs::remove_file(&file)?;
        Ok(f64::from(count) / elapsed.as_secs_f64())
    }

    fn ask(&self, tepui: &Path, words: &[&str]) -> anyhow::Result<Vec<u8>> {
        let mut command = Command::new(tepui);
        command.arg("jobs").args(words).args(["--jobs", &self.0.address]);
        let done = command.stdin(Stdio::null()).output()?;
        let errors = String::from_utf8_lossy(&done.stderr);
        ensure!(done.status.success(), "tepui jobs {words:?}: {errors}");
        Ok(done.stdout)
    }
}

impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Rate {
            bare_per_second,
            bare_two_per_second,
            jobs_per_second,
            share_of_bare,
            share_of_bare_two,
        } = self;
        writeln!(f, "fork, exec and wait of true      {bare_per_second:>8.0}/s")?;
        writeln!(f, "the same with two threads        {bare_two_per_second:>8.0}/s")?;
        let (one, two) = (100.0 * share_of_bare, 100.0 * share_of_bare_two);
        writeln!(
            f,
            "jobs of true through {AGENTS} agents    {jobs_per_second:>8.0}/s   {one:.0} % of bare \
             (limit 40 %), {two:.0} % of two at a time"
        )
    }
}
