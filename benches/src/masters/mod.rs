//! Measures the failover of masters with a replicated log: the time until another one accepts a
//! write, and until all agents and tasks have registered again.
//!
//! The masters are separate processes that are stopped with SIGKILL. A write is an operator's
//! request over HTTP, which is answered when a majority has stored it. The agents are simulated on
//! the same machine.

mod ensemble;
mod waits;

use std::fmt;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use serde::Serialize;

use crate::api::Output;
use crate::api::crowd::{Crowd, Size};
use crate::measure::latency::Latency;
use crate::measure::progress::Progress;

use ensemble::{End, Ensemble};
use waits::LongestWait;

/// Options of the benchmark.
#[derive(Debug, Clone, clap::Args)]
pub struct Args {
    /// Number of masters
    #[arg(long, default_value_t = 3)]
    pub masters: usize,
    /// Number of times to kill the leader
    #[arg(long, default_value_t = 50)]
    pub rounds: usize,
    /// Number of times to stop the leader with SIGTERM, so that it hands over
    #[arg(long, default_value_t = 10)]
    pub handovers: usize,
    /// Number of agents that register with a new master. 0 skips this part
    #[arg(long, default_value_t = 2_000)]
    pub agents: usize,
    /// Number of their tasks
    #[arg(long, default_value_t = 100_000)]
    pub tasks: usize,
    /// Number of simulated machines that share the agents. Each has a connection to the master, and needs two file
    /// descriptors here
    #[arg(long, default_value_t = 1)]
    pub machines: usize,
    /// Number of times that the agents register again. The report contains the median
    #[arg(long, default_value_t = 3)]
    pub returns: usize,
    /// Directory for the logs of the masters [default: a temporary directory]
    #[arg(long, value_name = "DIRECTORY")]
    pub dir: Option<PathBuf>,
    /// Where to write the report
    #[command(flatten)]
    pub output: Output,
}

/// Results.
#[derive(Debug, Clone, Serialize)]
pub struct Report {
    masters: usize,
    killed: Writes,
    told_to_end: Writes,
    returned: Option<Returned>,
}

/// Time until another master has accepted a write.
#[derive(Debug, Clone, Serialize)]
struct Writes {
    rounds: usize,
    p50_ms: f64,
    p99_ms: f64,
    max_ms: f64,
}

impl Writes {
    fn of(latency: &Latency) -> Writes {
        let ms = |quantile| latency.at(quantile) as f64 / 1e6;
        Writes {
            rounds: latency.count() as usize,
            p50_ms: ms(0.5),
            p99_ms: ms(0.99),
            max_ms: ms(1.0),
        }
    }
}

/// Results for agents and tasks that register again.
#[derive(Debug, Clone, Serialize)]
struct Returned {
    agents: usize,
    tasks: usize,
    machines: usize,
    /// Time from the first registration until the last agent was confirmed.
    median_ms: f64,
    max_ms: f64,
    /// Longest time that the master needed meanwhile to answer an empty request.
    longest_wait_ms: f64,
    /// Current and peak resident memory of the new master: the maximum over all repetitions.
    resident_mb: f64,
    peak_mb: f64,
}

/// Runs the benchmark with the program `tepui`, and prints the results.
///
/// # Errors
/// Fails if a master does not start, or gives an unexpected answer.
pub fn run(tepui: &Path, args: &Args) -> anyhow::Result<()> {
    ensure!(args.masters > 2, "a failover needs at least three masters");
    let name = format!("tepui-failover-bench-{}", std::process::id());
    let place = args.dir.clone().unwrap_or_else(std::env::temp_dir).join(name);
    std::fs::create_dir_all(&place)
        .with_context(|| format!("could not create {}", place.display()))?;
    let report = measure(tepui, args, &place);
    let removed = std::fs::remove_dir_all(&place);
    args.output.show(&report?)?;
    removed.with_context(|| format!("could not delete {}", place.display()))
}

fn measure(tepui: &Path, args: &Args, place: &Path) -> anyhow::Result<Report> {
    let mut ensemble = Ensemble::start(tepui, args.masters, place)?;
    let (mut killed, mut told) = (Latency::new(), Latency::new());
    let progress = Progress::new(args.rounds + args.handovers);
    progress.next("the leader is stopped");
    for _ in 0..args.rounds {
        ensemble.follow(End::Kill, &mut killed)?;
        progress.done();
    }
    for _ in 0..args.handovers {
        ensemble.follow(End::Tell, &mut told)?;
        progress.done();
    }
    drop(progress);
    let returned = match args.agents {
        0 => None,
        agents => Some(come_back(&mut ensemble, agents, args)?),
    };
    Ok(Report {
        masters: args.masters,
        killed: Writes::of(&killed),
        told_to_end: Writes::of(&told),
        returned,
    })
}

fn come_back(ensemble: &mut Ensemble, agents: usize, args: &Args) -> anyhow::Result<Returned> {
    let size = Size { machines: args.machines.clamp(1, agents), ..Size::new(agents, args.tasks) };
    let returns = args.returns.max(1);
    let progress = Progress::new(agents * (1 + returns));
    progress.next("agents register for the first time");
    // The registry has to know them.
    let any = vec![([127, 0, 0, 1], 0).into(); size.machines];
    let registered = || progress.done();
    let crowd = Crowd::gather_at(any, ensemble.leader(), size, false, registered)?;
    let addresses = crowd.addresses.clone();
    drop(crowd);
    let mut times = Vec::new();
    let mut returned = Returned {
        agents,
        tasks: args.tasks,
        machines: size.machines,
        median_ms: 0.0,
        max_ms: 0.0,
        longest_wait_ms: 0.0,
        resident_mb: 0.0,
        peak_mb: 0.0,
    };
    for _ in 0..returns {
        progress.next("agents register with the next master");
        ensemble.follow(End::Kill, &mut Latency::new())?;
        let leader = ensemble.leader();
        let wait = LongestWait::of(leader.address());
        let crowd = Crowd::gather_at(addresses.clone(), leader, size, false, registered)?;
        let wait_ms = wait.end()?.as_secs_f64() * 1e3;
        returned.longest_wait_ms = returned.longest_wait_ms.max(wait_ms);
        times.push(crowd.took.as_secs_f64() * 1e3);
        let (resident, peak) = ensemble.memory_of_leader()?;
        returned.resident_mb = returned.resident_mb.max(resident / 1e6);
        returned.peak_mb = returned.peak_mb.max(peak / 1e6);
    }
    times.sort_by(f64::total_cmp);
    returned.median_ms = times[times.len() / 2];
    returned.max_ms = times[times.len() - 1];
    Ok(returned)
}

impl fmt::Display for Writes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Writes { rounds, p50_ms, p99_ms, max_ms } = self;
        write!(f, "{rounds} times: p50 {p50_ms:.0} ms, p99 {p99_ms:.0} ms, max {max_ms:.0} ms")
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let masters = self.masters;
        writeln!(f, "{masters} masters; time until another accepted a write, with")?;
        writeln!(f, "the leader killed {} (limit 2000)", self.killed)?;
        write!(f, "the leader stopped with SIGTERM {}", self.told_to_end)?;
        if let Some(returned) = &self.returned {
            let Returned { agents, tasks, machines, .. } = returned;
            write!(
                f,
                "\n{agents} agents with {tasks} tasks on {machines} machines registered again: median {:.0} ms, \
                 max {:.0} ms; longest wait for an answer {:.0} ms; memory {:.0} MB, peak {:.0} MB",
                returned.median_ms,
                returned.max_ms,
                returned.longest_wait_ms,
                returned.resident_mb,
                returned.peak_mb
            )?;
            if (*agents, *tasks) == (2_000, 100_000) {
                write!(f, " (limits: 1000 ms, 300 MB)")?;
            }
        }
        Ok(())
    }
}
