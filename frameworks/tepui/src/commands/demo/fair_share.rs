//! Lets the [newcomer](super::newcomer) compete with a framework that has filled the cluster.

use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use actors::deployment::HostOptions;
use anyhow::{Context as _, Result, anyhow, bail, ensure};
use sdk::Remote;
use sdk::prelude::*;
use tokio::time::sleep;
use types::ResourceName;

use super::deployment::Deployed;
use super::newcomer::{self, Sleepers};
use crate::client::Client;
use crate::output;

/// Names of the frameworks.
const NAMES: [&str; 2] = ["first", "newcomer-tasks"];
/// Interval at which the master is asked for the CPUs in use.
const INTERVAL: Duration = Duration::from_millis(50);
/// Number of samples of which the share is the average: about three seconds.
const SAMPLES: u32 = 60;
/// Maximum time until a framework has its CPUs.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Shares that count as half. If the frameworks only took turns, the shorter tasks of the newcomer would give it a
/// quarter.
const FAIR: RangeInclusive<f64> = 0.38..=0.62;

/// A framework with unlimited work: it starts a task on each offer.
struct Greedy {
    /// The first task that has failed. `None`: there is no failure.
    failure: Option<String>,
}

impl Framework for Greedy {
    fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
        let need = Resources::new().cpus(1.0).mem_mib(32);
        for offer in offers {
            match offer.resources.count(&need) {
                0 => calls.decline(&offer),
                _ => {
                    let task = Task::command("sleep 3", &need);
                    calls.accept_with_filters(&offer, [task], Filters::NONE);
                }
            }
        }
    }

    fn on_update(&mut self, update: TaskUpdate, _: &mut Calls) {
        if update.state.is_terminal() && update.state != TaskState::Finished {
            let reason = update.message.as_deref().unwrap_or("no reason given");
            self.failure.get_or_insert(format!("{}: {reason}", update.state));
        }
    }
}

/// Prints how two frameworks divide `cpus`. Fails unless each gets half.
pub(super) async fn show(master: &Client, line: sdk::Master, cpus: u32) -> Result<()> {
    let mut options = HostOptions::default();
    (options.tasks, options.hosts) = (Some(true), Some(1));
    let deployed = Deployed::start(master, &newcomer::app(), 1, &options).await?;
    let (sleepers, all) = (deployed.client.get::<Sleepers>("main"), f64::from(cpus));
    let first =
        sdk::start(&master.node, line, Greedy { failure: None }, FrameworkInfo::new(NAMES[0]))?
            .remote();
    let measured = async {
        wait_for(master, 0, all).await?;
        output::line(&format!("   the first framework uses all {cpus} CPUs, and wants more"))?;
        sleepers.start(2 * cpus).await.map_err(|failure| anyhow!("{failure}"))?;
        let seconds = wait_for(master, 1, all / 2.0).await?.as_secs_f64();
        output::line(&format!(
            "   the newcomer has {} of them after {seconds:.1} s, although no task was killed",
            cpus / 2
        ))?;
        average_share(master).await
    };
    let share = measured.await;
    stop(&first).await?;
    if let Some(failure) = sleepers.stop().await.map_err(|failure| anyhow!("{failure}"))? {
        bail!("a task of the newcomer has failed: {failure}");
    }
    deployed.remove(master).await?;
    let share = share?;
    let percent = 100.0 * share;
    ensure!(
        FAIR.contains(&share),
        "the newcomer had {percent:.0} % of the CPUs in use: expected half"
    );
    output::line(&format!("   ok: it then had {percent:.0} % of the CPUs in use, on average"))
}

/// Returns the CPUs that the tasks of each framework use.
async fn used(master: &Client) -> Result<[f64; 2]> {
    let frameworks = master.frameworks().await?;
    Ok(NAMES.map(|name| {
        let found = frameworks.iter().find(|framework| framework.info.name == name);
        found.map_or(0.0, |framework| framework.used.scalar(&ResourceName::CPUS).as_f64())
    }))
}

/// Waits until the framework with this index uses `cpus`. Returns how long that took.
async fn wait_for(master: &Client, index: usize, cpus: f64) -> Result<Duration> {
    let began = Instant::now();
    loop {
        let has = used(master).await?[index];
        if has >= cpus {
            return Ok(began.elapsed());
        }
        let (name, seconds) = (NAMES[index], TIMEOUT.as_secs());
        ensure!(
            began.elapsed() < TIMEOUT,
            "the framework {name} has {has} CPUs after {seconds} s: expected {cpus}"
        );
        sleep(INTERVAL).await;
    }
}

/// Returns the share of the newcomer in the CPUs that both frameworks use, from 0 to 1.
async fn average_share(master: &Client) -> Result<f64> {
    let (mut of_newcomer, mut of_both) = (0.0, 0.0);
    for _ in 0..SAMPLES {
        sleep(INTERVAL).await;
        let [first, newcomer] = used(master).await?;
        of_newcomer += newcomer;
        of_both += first + newcomer;
    }
    Ok(of_newcomer / of_both)
}

/// Ends a framework and its tasks. Fails if one of them has failed before.
async fn stop(framework: &Remote<Greedy>) -> Result<()> {
    let stop = |greedy: &mut Greedy, calls: &mut Calls| {
        calls.stop();
        greedy.failure.take()
    };
    match framework.ask(stop).await.context("a framework has ended early")? {
        Some(failure) => bail!("a task ended with {failure}"),
        None => Ok(()),
    }
}
