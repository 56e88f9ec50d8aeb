//! `tepui demo` without a subcommand: runs its three parts on one cluster.

use std::cell::Cell;
use std::future::pending;
use std::time::Instant;

use actors::deployment::HostOptions;
use anyhow::{Context as _, Result};
use local::{AgentResources, Cluster, Schedulers};
use types::Resources;

use super::clusters::{Supervisor, interrupted};
use super::deployment::Deployed;
use super::failover::{self, Agent};
use super::{Args, bank, fair_share, messages};
use crate::client::{Client, MasterFlag};
use crate::commands::up;
use crate::output;

/// CPUs of each agent for tasks. An even number, so that two frameworks can have equal shares.
const CPUS: u32 = 2;
/// Further CPUs of each agent, for the host and the store of the newcomer.
const SPARE_CPUS: f64 = 0.75;
/// Directory of the sources, from the root of the repository.
const SOURCES: &str = "frameworks/tepui/src/commands/demo";

/// Runs all parts, and stops the cluster in any case.
pub(super) async fn run(args: &Args) -> Result<()> {
    let mut supervisor = Supervisor::new()?;
    let mut plan = up::plan(args.cluster.agents, &args.cluster.security);
    let resources = Resources::new().cpus(f64::from(CPUS) + SPARE_CPUS).mem_mib(2_048);
    plan.resources = Some(AgentResources { resources, named: Vec::new() });
    plan.schedulers = Schedulers::Included;
    let mut cluster = [Cluster::new(plan)?];
    let outcome = Box::pin(live(args, &mut cluster, &mut supervisor)).await;
    supervisor.stop(cluster.into(), outcome).await?;
    output::note(match args.keep {
        true => "The cluster has been removed.",
        false => {
            "The cluster has been removed. `tepui demo --keep` keeps it, with a page that shows the accounts."
        }
    });
    Ok(())
}

async fn live(args: &Args, cluster: &mut [Cluster; 1], supervisor: &mut Supervisor) -> Result<()> {
    supervisor.start(cluster).await?;
    let address = cluster[0].master().context("a started cluster has a master")?.to_owned();
    let count = args.cluster.agents;
    let noun = if count == 1 { "agent" } else { "agents" };
    output::line(&format!("Started a master and {count} {noun} on this machine, at {address}."))?;
    let security = args.cluster.security.security.clone();
    let flag = MasterFlag { master: Some(address.clone()), security, ..MasterFlag::default() };
    let (agents, killed) = (Agent::all(&cluster[0]), Cell::new(None));
    let parts = async {
        let master = Client::new(&flag).await?;
        heading("1. Actors: one sends numbers, and another adds them up", "messages.rs")?;
        messages::show().await?;

        heading("2. Frameworks: a newcomer gets half of a full cluster", "newcomer.rs")?;
        let line = match args.cluster.http {
            true => master.http_master().await?.into(),
            false => master.line(),
        };
        fair_share::show(&master, line, u32::from(count) * CPUS).await?;

        heading("3. Stateful actors: accounts keep their money when a machine fails", "bank.rs")?;
        let began = Instant::now();
        let deployed =
            Deployed::start(&master, &bank::app(), count, &HostOptions::default()).await?;
        let (seconds, hosts, replicas) =
            (began.elapsed().as_secs_f64(), deployed.hosts.ready(), deployed.store.ready());
        let noun = if replicas == 1 { "replica" } else { "replicas" };
        output::line(&format!(
            "   deployed in {seconds:.1} s: {hosts} hosts run the accounts, and their store has {replicas} {noun}"
        ))?;
        let shown = failover::show(&master, &deployed, &agents, &killed).await;
        let scheme = if master.security().is_tls() { "https" } else { "http" };
        let page = api::programs::page(&deployed.role, bank::NAME);
        deployed.leave().await;
        shown.map(|()| format!("{scheme}://{address}{page}"))
    };
    let page =
        supervisor.watch(cluster, &killed, Box::pin(parts)).await?.ok_or_else(interrupted)?;
    output::line("\nAll results are right.")?;
    if args.keep {
        let variables = cluster[0].plan().security.variables().into_iter();
        let exports = variables.map(|(name, value)| format!("  export {name}={value}\n"));
        output::line(&format!(
            "The page of the bank is {page}\n\nIn another terminal:\n  export TEPUI_MASTER={address}\n{}  \
             tepui actors show bank account/1\n  tepui status\n\nCtrl-C stops the cluster.",
            exports.collect::<String>()
        ))?;
        supervisor.watch(cluster, &killed, pending::<Result<()>>()).await?;
    }
    Ok(())
}

fn heading(title: &str, file: &str) -> Result<()> {
    output::line(&format!("\n{title}\n   source: {SOURCES}/{file}"))
}
