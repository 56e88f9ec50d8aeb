//! `tepui demo sharing`: compares three frameworks on separate partitions with the same ones on a
//! shared cluster.

use std::cell::Cell;
use std::convert::Infallible;
use std::fmt::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, bail};
use archives::Access;
use local::{AgentResources, Cluster, Plan};
use tokio::time::{Instant, sleep, sleep_until};
use types::{ResourceName, Resources};

use super::chart;
use super::clusters::{Supervisor, interrupted};
use super::loads::{LOADS, Load, Runner};
use crate::client::{Client, MasterFlag};
use crate::output::Existing;
use crate::security::DaemonSecurityFlags;
use crate::{commands, output, table};

/// Number of agents in both cases.
const AGENTS: u16 = 3;
/// CPUs that each agent offers, and so the number of runs at a time.
const CPUS: u32 = 4;
/// Interval between two samples of the usage.
const LOOK: Duration = Duration::from_millis(100);
/// Maximum duration of each case.
const PATIENCE: Duration = Duration::from_secs(120);

/// Measures the gain of sharing a cluster.
///
/// Runs the jobs of three frameworks on three separate partitions, and then on one cluster that
/// they share by dominant resource fairness. Two are job queues, and one only waits for offers, as
/// frameworks for Apache Mesos do. Takes about forty seconds. Prints when the jobs of
/// each framework were done and how much of the cluster was in use, and draws the usage over time.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui demo sharing
  tepui demo sharing --svg=/tmp/picture.svg
")]
pub(super) struct Args {
    /// File to write the picture to, or - for standard output, which has no other results then
    #[arg(long, value_name = "FILE", default_value = "sharing.svg")]
    svg: PathBuf,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Results of one case. Times are in seconds.
#[derive(Debug, Clone, serde::Serialize)]
pub(super) struct Measured {
    /// Duration of the jobs of each framework, from their submission.
    pub(super) took: Vec<f64>,
    /// Time at which all jobs were done.
    pub(super) span: f64,
    /// Average share of the CPUs in use until then, from 0 to 1.
    pub(super) utilisation: f64,
    /// CPUs in use by each framework, over time.
    pub(super) samples: Vec<Sample>,
}

#[derive(Debug, Clone, serde::Serialize)]
pub(super) struct Sample {
    pub(super) at: f64,
    pub(super) cpus: Vec<f64>,
}

/// Returns the names of the frameworks.
pub(super) fn names() -> [&'static str; 3] {
    std::array::from_fn(|index| LOADS[index].name)
}

/// Returns the number of CPUs of all agents.
pub(super) fn capacity() -> f64 {
    f64::from(u32::from(AGENTS) * CPUS)
}

/// Measures both cases, and prints and draws the results.
///
/// # Errors
/// Fails if a cluster cannot be started, a job fails, or the picture cannot be written.
pub(super) fn run(args: &Args) -> Result<ExitCode> {
    commands::alone(async {
        let mut supervisor = Supervisor::new()?;
        output::note(&format!(
            "static partitions: {AGENTS} clusters with one agent and one framework each"
        ));
        let apart = vec![plan(1); LOADS.len()];
        let apart = measure(apart, &mut supervisor).await?;
        output::note(&format!("shared: one cluster with {AGENTS} agents for all frameworks"));
        let shared = measure(vec![plan(AGENTS)], &mut supervisor).await?;
        let picture = chart::draw(&apart, &shared);
        let picture = picture.as_bytes();
        if output::file(&args.svg, Access::Shared, Existing::Replaced, picture)? {
            return Ok(ExitCode::SUCCESS);
        }
        if args.json {
            let both = serde_json::json!({"partitions": apart, "shared": shared});
            output::json(&both)?;
        } else {
            output::line(&told(&apart, &shared))?;
        }
        output::note(&format!(
            "\nThe chart is in {}. The clusters have been removed.",
            args.svg.display()
        ));
        Ok(ExitCode::SUCCESS)
    })
}

fn plan(agents: u16) -> Plan {
    let mut plan = commands::up::plan(agents, &DaemonSecurityFlags::default());
    plan.resources = Some(AgentResources {
        resources: Resources::new().cpus(CPUS.into()).mem_mib(4_096),
        named: Vec::new(),
    });
    plan
}

/// Starts clusters, runs all jobs on them, and stops the clusters in any case.
async fn measure(plans: Vec<Plan>, supervisor: &mut Supervisor) -> Result<Measured> {
    let mut clusters = plans.into_iter().map(Cluster::new).collect::<Result<Vec<_>>>()?;
    let outcome = live(&mut clusters, supervisor).await;
    supervisor.stop(clusters, outcome).await
}

async fn live(clusters: &mut [Cluster], supervisor: &mut Supervisor) -> Result<Measured> {
    supervisor.start(clusters).await?;
    let masters = clusters.iter().filter_map(Cluster::master);
    let masters: Vec<String> = masters.map(str::to_owned).collect();
    let work = Box::pin(work(&masters));
    supervisor.watch(clusters, &Cell::new(None), work).await?.ok_or_else(interrupted)
}

/// Runs all jobs. The frameworks have one master each, or share one.
async fn work(masters: &[String]) -> Result<Measured> {
    let mut queues = Vec::new();
    for (index, load) in LOADS.iter().enumerate() {
        let master = MasterFlag {
            master: masters.get(index % masters.len()).cloned(),
            ..MasterFlag::default()
        };
        let client = Client::new(&master).await?;
        let runner = Runner::start(load, &client)?;
        queues.push((client, runner));
    }
    let began = Instant::now();
    let mut loads = Vec::new();
    for (load, (_, queue)) in LOADS.iter().zip(&queues) {
        loads.push(tokio::task::spawn_local(carry(load, queue.clone(), began)));
    }
    let (mut samples, mut took) = (Vec::new(), Vec::new());
    let done = async {
        for load in loads {
            took.push(load.await??);
        }
        anyhow::Ok(began.elapsed().as_secs_f64())
    };
    let span = tokio::select! {
        span = done => span?,
        watched = watch(&queues, began, &mut samples) => match watched {
            Err(error) => return Err(error),
        },
        () = sleep(PATIENCE) => bail!("the jobs took longer than {PATIENCE:?}"),
    };
    for (client, queue) in &queues {
        queue.stop().await;
        client.node.shutdown().await;
    }
    Ok(Measured { took, span, utilisation: used(&samples, span) / (capacity() * span), samples })
}

/// Submits the jobs of a framework at their time. Returns their duration.
async fn carry(load: &Load, runner: Runner, began: Instant) -> Result<f64> {
    sleep_until(began + load.at).await;
    runner.submit(load).await?;
    loop {
        sleep(LOOK / 4).await;
        if runner.is_done().await? {
            return Ok((Instant::now() - began - load.at).as_secs_f64());
        }
    }
}

/// Samples the usage until it is cancelled.
async fn watch(
    queues: &[(Client, Runner)],
    began: Instant,
    samples: &mut Vec<Sample>,
) -> Result<Infallible> {
    loop {
        samples.push(sample(queues, began).await?);
        sleep(LOOK).await;
    }
}

/// Asks the masters for the usage of each framework.
async fn sample(queues: &[(Client, Runner)], began: Instant) -> Result<Sample> {
    let mut cpus = Vec::new();
    for (load, (client, _)) in LOADS.iter().zip(queues) {
        let frameworks = client.frameworks().await?;
        let ours = frameworks.iter().find(|framework| framework.info.name == load.name);
        let used = ours.map(|ours| ours.used.scalar(&ResourceName::CPUS).as_f64());
        cpus.push(used.unwrap_or_default());
    }
    let at = began.elapsed().as_secs_f64();
    Ok(Sample { at, cpus })
}

/// Returns the used CPU seconds up to `span`. Each sample is valid until the next.
fn used(samples: &[Sample], span: f64) -> f64 {
    let ends = samples.iter().skip(1).map(|sample| sample.at).chain([span]);
    let parts = samples.iter().zip(ends).map(|(sample, end)| {
        sample.cpus.iter().sum::<f64>() * (end.min(span) - sample.at).max(0.0)
    });
    parts.sum()
}

fn told(apart: &Measured, shared: &Measured) -> String {
    let mut table = table::new(&["", "PARTITIONS", "SHARED"]);
    for (index, load) in LOADS.iter().enumerate() {
        let mut what = format!("{}: {} runs", load.name, load.runs);
        let _ = write!(what, " of {} s, after {} s", load.each.as_secs_f64(), load.at.as_secs());
        what.push_str(if load.sends_requests { "" } else { ", from offers" });
        let took = |measured: &Measured| format!("{:.1} s", measured.took[index]);
        table.add_row(vec![what, took(apart), took(shared)]);
    }
    let span = |measured: &Measured| format!("{:.1} s", measured.span);
    table.add_row(vec!["all done after".to_owned(), span(apart), span(shared)]);
    let share = |measured: &Measured| format!("{:.0} %", 100.0 * measured.utilisation);
    table.add_row(vec!["processors in use".to_owned(), share(apart), share(shared)]);
    table::text(&table)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usage_is_constant_between_samples() {
        let sample = |at, cpus: f64| Sample { at, cpus: vec![cpus / 2.0; 2] };
        let samples = [sample(0.0, 4.0), sample(2.0, 1.0), sample(5.0, 9.0)];
        assert!((used(&samples, 4.0) - 10.0).abs() < 1e-9);
    }
}
