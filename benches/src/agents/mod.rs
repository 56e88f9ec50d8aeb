//! Measures an agent with many sleeping tasks: its memory, that of its executors, and the recovery
//! time after a crash. Also measures bursts of tasks for one custom executor.

mod bursts;
mod daemons;
mod sleepers;

use std::fmt;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde::Serialize;

use crate::api::Output;
use daemons::{Daemons, Memory};

pub use bursts::run_executor;

/// Options of the benchmark.
#[derive(Debug, Clone, clap::Args)]
pub struct Args {
    /// Number of sleeping tasks
    #[arg(long, default_value_t = 1_000)]
    pub tasks: usize,
    /// Number of times to kill the agent. The report contains the median
    #[arg(long, default_value_t = 3)]
    pub kills: usize,
    /// Number of bursts of tasks for one executor. 0 skips this part
    #[arg(long, default_value_t = 10)]
    pub bursts: usize,
    /// Number of tasks per burst
    #[arg(long, default_value_t = 1_000)]
    pub burst: u32,
    /// Where to write the report
    #[command(flatten)]
    pub output: Output,
}

/// Results.
#[derive(Debug, Clone, Serialize)]
pub struct Report {
    tasks: usize,
    /// Memory of the agent, without tasks and with all of them.
    idle: Memory,
    full: Memory,
    /// Memory of the zygote, with all tasks.
    zygote: Memory,
    /// Mean memory of a built-in executor, without its task.
    shim: Memory,
    /// Time from the restart of the agent until it has recovered all tasks.
    recovery_ms: f64,
    bursts: Vec<bursts::Burst>,
}

/// Runs the benchmark with the program `tepui`, and prints the results.
///
/// # Errors
/// Fails if a process does not start, or gives an unexpected answer.
pub fn run(tepui: &Path, args: &Args) -> anyhow::Result<()> {
    let report = measure(tepui, args)?;
    args.output.show(&report)
}

fn measure(tepui: &Path, args: &Args) -> anyhow::Result<Report> {
    let mut daemons = Daemons::start(tepui)?;
    let idle = daemons.agent_memory()?;
    let sleepers = daemons.sleep(args.tasks)?;
    // Wait until memory that was only needed for the start has been freed.
    std::thread::sleep(Duration::from_secs(3));
    let full = daemons.agent_memory()?;
    let zygote = daemons.zygote_memory()?;
    let shim = daemons.shim_memory()?;
    let mut recoveries = Vec::new();
    for _ in 0..args.kills {
        daemons.kill_agent()?;
        let since = Instant::now();
        daemons.start_agent()?;
        daemons.await_all_back(args.tasks)?;
        recoveries.push(since.elapsed().as_secs_f64() * 1e3);
    }
    recoveries.sort_by(f64::total_cmp);
    drop(sleepers);
    let bursts = match args.bursts {
        0 => Vec::new(),
        count => bursts::measure(tepui, daemons.master(), daemons.agent(), (count, args.burst))?,
    };
    ensure!(bursts.len() == args.bursts, "a burst did not complete");
    Ok(Report {
        tasks: args.tasks,
        idle,
        full,
        zygote,
        shim,
        recovery_ms: recoveries.get(recoveries.len() / 2).copied().unwrap_or(0.0),
        bursts,
    })
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let tasks = self.tasks;
        writeln!(f, "agent, idle                       {}", self.idle)?;
        writeln!(f, "agent, {tasks} sleeping tasks       {} (limit 40 MB resident)", self.full)?;
        writeln!(f, "its zygote                        {}", self.zygote)?;
        writeln!(f, "each executor, without its task   {} (limit 1 MB proportional)", self.shim)?;
        write!(f, "recovery after a crash            {:.0} ms (limit 2000)", self.recovery_ms)?;
        for (number, burst) in self.bursts.iter().enumerate() {
            write!(f, "\nburst {:>2}: {burst}", number + 1)?;
        }
        Ok(())
    }
}

/// Reads a line such as `Pss: 12 kB`, and returns the value in MB.
fn megabytes(text: &str, name: &str) -> anyhow::Result<f64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name));
    let kib = line.and_then(|line| line.split_whitespace().next());
    let kib: f64 = kib.with_context(|| format!("{name} is missing"))?.parse()?;
    Ok(kib * 1024.0 / 1e6)
}
