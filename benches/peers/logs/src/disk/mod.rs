//! Compares variables in the replicated log with keys in etcd. Each system has three replicas in OS
//! processes of their own, which flush to the same disk. This process is the client.

mod cluster;
mod etcd;
mod failover;
mod grpc;
mod ours;
pub mod replica;
mod swaps;

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};
use nix::sys::signal::Signal;

use crate::load::IN_FLIGHT;
use crate::table::{Table, Target};
use crate::{Args, Part};
use cluster::Cluster;

/// Number of replicas.
const REPLICAS: usize = 3;
/// Interval between heartbeats in milliseconds: the default of both systems.
const HEARTBEAT_MS: u64 = 100;
/// Election timeout in milliseconds. Both systems add a random time of up to the same length.
const ELECTION_MS: u64 = 500;
/// Number of writes before memory is measured. They are also the warm-up.
const FIRST_WRITES: usize = 32_000;

/// A replicated store of variables.
trait System {
    type Client: Client;

    /// Returns the command that runs a replica with its files in `directory`.
    fn command(&self, replica: usize, directory: &Path) -> Result<Command>;

    /// Connects to a replica.
    async fn connect(&self, replica: usize) -> Result<Self::Client>;
}

/// A connection to one replica.
trait Client {
    type Version: Copy;

    /// Returns true if the replica is the leader.
    async fn leads(&self) -> Result<bool>;

    /// Writes a variable if it has the `expected` version (`None`: it does not exist). Returns the
    /// new version, or `None` if the variable has another one.
    async fn swap(
        &self,
        name: &str,
        expected: Option<Self::Version>,
    ) -> Result<Option<Self::Version>>;
}

/// Measures both systems in alternation.
pub async fn measure(args: &Args, table: &mut Table) -> Result<()> {
    let peer = &etcd::version(&args.etcd)?;
    let parent = args.dir.clone().unwrap_or_else(std::env::temp_dir);
    let directory = tempfile::tempdir_in(&parent)
        .with_context(|| format!("cannot create a directory in {}", parent.display()))?;
    let ours = ours::Ours::new().await?;
    let mut ours = Cluster::start(ours, directory.path().join("tepui")).await?;
    let etcd = etcd::Etcd::new(&args.etcd)?;
    let mut etcd = Cluster::start(etcd, directory.path().join("etcd")).await?;

    if args.parts.contains(&Part::Swaps) {
        let memory = [
            swaps::memory_after(&ours, FIRST_WRITES).await?,
            swaps::memory_after(&etcd, FIRST_WRITES).await?,
        ];
        let figure = format!("memory of three replicas after {FIRST_WRITES} writes, MB");
        table.add(&figure, peer, Target::None, memory);
        for round in 0..args.rounds {
            for in_flight in IN_FLIGHT {
                let both = [
                    swaps::measure(&ours, round, in_flight, args.duration()).await?,
                    swaps::measure(&etcd, round, in_flight, args.duration()).await?,
                ];
                let mut add = |figure: &str, target, value: fn(&swaps::Swaps) -> f64| {
                    let figure = format!("compare-and-swap, {in_flight} in flight: {figure}");
                    table.add(&figure, peer, target, both.each_ref().map(value));
                };
                add("per second", Target::AtLeast(5.0), |it| it.rate.per_second);
                add("p99, µs", Target::AtMost(0.5), |it| it.rate.p99_micros);
                add("client, % of a core", Target::None, |it| it.client_percent);
            }
        }
    }
    if args.parts.contains(&Part::Failover) {
        for round in 0..args.rounds {
            for (fault, signal) in [("killed", Signal::SIGKILL), ("frozen", Signal::SIGSTOP)] {
                let both = [
                    failover::measure(&mut ours, signal, round).await?,
                    failover::measure(&mut etcd, signal, round).await?,
                ];
                let figure = format!("failover, leader {fault}: ms until the next write");
                table.add(&figure, peer, Target::AtMost(0.5), both);
            }
        }
    }
    Ok(())
}
