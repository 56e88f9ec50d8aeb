//! Measures published ports: requests that fail while all instances restart, and the cost of forwarding compared with a
//! direct connection and HAProxy.

mod load;
mod proxies;
mod server;
mod upgrade;

use std::fmt;
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use serde::Serialize;

use crate::measure::output;
use load::{Load, Seen};
use proxies::Proxies;

pub use server::{ServerArgs, serve};

/// Options of the benchmark.
#[derive(Debug, Clone, clap::Args)]
pub struct Args {
    /// Duration of each measurement in seconds
    #[arg(long, default_value_t = 5)]
    seconds: u64,
    /// Number of concurrent connections
    #[arg(long, default_value_t = 64)]
    connections: usize,
    /// Size of the large stream in MiB
    #[arg(long, default_value_t = 4_096)]
    stream: u64,
    /// Only restart instances under load
    #[arg(long)]
    upgrade_only: bool,
    /// Prints JSON
    #[arg(long)]
    json: bool,
}

/// Results.
#[derive(Debug, Clone, Serialize)]
struct Report {
    upgrades: Vec<upgrade::Upgrade>,
    costs: Vec<Cost>,
}

/// Results for one way to the server.
#[derive(Debug, Clone, Serialize)]
struct Cost {
    way: &'static str,
    /// On connections that stay open.
    requests: Seen,
    /// Each on a connection of its own.
    connections: Seen,
    /// Rate of one large stream in MB/s.
    stream_mb_s: f64,
}

/// Runs the benchmark with the program `tepui`, and prints the results.
///
/// # Errors
/// Fails if the cluster or a server does not start.
pub fn run(tepui: &Path, args: &Args) -> anyhow::Result<()> {
    let time = Duration::from_secs(args.seconds.max(1));
    let upgrades = [true, false].map(|keep_alive| {
        let load = Load { connections: args.connections, keep_alive };
        upgrade::measure(tepui, load)
    });
    let report = Report {
        upgrades: upgrades.into_iter().collect::<anyhow::Result<_>>()?,
        costs: match args.upgrade_only {
            true => Vec::new(),
            false => costs(tepui, args, time)?,
        },
    };
    if args.json {
        return Ok(output::line(serde_json::to_string_pretty(&report)?)?);
    }
    for upgrade in &report.upgrades {
        output::line(upgrade)?;
    }
    for cost in &report.costs {
        output::line(cost)?;
    }
    Ok(())
}

fn costs(tepui: &Path, args: &Args, time: Duration) -> anyhow::Result<Vec<Cost>> {
    let proxies = Proxies::start(tepui).context("could not start the forwarders")?;
    let mut costs = Vec::new();
    for (way, address) in proxies.ways() {
        let load = |keep_alive| Load { connections: args.connections, keep_alive };
        costs.push(Cost {
            way,
            requests: load(true).run_for(address, time)?,
            connections: load(false).run_for(address, time)?,
            stream_mb_s: load::stream(address, args.stream << 20)?,
        });
    }
    Ok(costs)
}

impl fmt::Display for Cost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Cost { way, requests, connections, stream_mb_s } = self;
        write!(
            f,
            "{way:<16}{requests}; each on a new connection: {connections}; one large stream: {stream_mb_s:.0} MB/s"
        )
    }
}
