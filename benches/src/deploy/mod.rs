//! Measures a deployed program from outside: the time from `tepui actors deploy` to its first answer, and the rate of
//! requests over HTTP. The same client can call the same accounts in Restate.
//!
//! The systems take turns, each with new files on the same disk. Both answer a request after its change is flushed.

mod bank;
mod client;
mod isolation;
mod restate;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use serde_json::{Value as Json, json};

use self::bank::Bank;
use self::client::{Client, Measured};
use self::restate::Restate;
use crate::entities::Workload;
use crate::measure::latency::Latency;
use crate::measure::machine::Machine;
use crate::measure::output;
use crate::measure::reading::median;
use crate::measure::spread::Spread;

pub use bank::{host, is_host};

/// Number of connections of the warm-up, which lets Node compile its code.
const WARM_UP: u32 = 64;

/// Options of the benchmark.
#[derive(Debug, Clone, clap::Args)]
pub struct Args {
    /// Number of rounds. The report contains the medians, and the range of each ratio
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Duration of each measurement, in seconds. 0 measures only the deployment
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(..=3600))]
    seconds: u64,
    /// Numbers of connections, each with one request at a time
    #[arg(long, value_delimiter = ',', default_value = "1,256", value_parser = clap::value_parser!(u32).range(1..=900))]
    connections: Vec<u32>,
    /// Number of accounts
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(2..=100_000))]
    keys: u32,
    /// Number of hosts of the program
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=16))]
    hosts: u32,
    /// Number of replicas of the store, and of Restate's nodes
    #[arg(long, default_value = "3", value_parser = PossibleValuesParser::new(["1", "3"]).try_map(|it| it.parse::<u16>()))]
    replicas: u16,
    /// Compare with Restate: the directory benches/peers/restate, after `npm install` in it with Node 22 or later.
    /// Everything then runs in a network namespace without a route, which requires `unshare` and `ip`
    #[arg(long, value_name = "DIRECTORY")]
    restate: Option<PathBuf>,
    /// Set when this program has entered the namespace
    #[arg(long, hide = true)]
    isolated: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// The rounds of one system, by workload and number of connections.
#[derive(Default)]
struct Rates(BTreeMap<(Workload, u32), (Vec<f64>, Latency)>);

impl Rates {
    /// Adds one round of all measurements.
    fn measure(&mut self, args: &Args, address: SocketAddr) -> Result<()> {
        if args.seconds == 0 {
            return Ok(());
        }
        let time = Duration::from_secs(args.seconds);
        let mut client = Client::new(address, args.keys)?;
        client.measure(Workload::Transfer, WARM_UP, time / 2)?;
        for workload in [Workload::Counter, Workload::Transfer] {
            for &connections in &args.connections {
                let Measured { per_second, latency } =
                    client.measure(workload, connections, time)?;
                let (rates, all) = self.0.entry((workload, connections)).or_default();
                rates.push(per_second);
                all.merge(&latency);
            }
        }
        Ok(())
    }
}

/// Runs the benchmark with the program `tepui`, and prints the results.
///
/// # Errors
/// Fails if a system does not start, a request fails, or the totals do not match the requests.
pub fn run(tepui: &Path, args: &Args) -> Result<()> {
    if let Some(directory) = &args.restate {
        restate::server(directory)?;
        isolation::enter(args.isolated)?;
    }
    let machine = Machine::here();
    let (mut ours, mut theirs) = (Rates::default(), Rates::default());
    let (mut answers, mut exits) = (Vec::new(), Vec::new());
    for round in 1..=args.rounds {
        eprintln!("round {round} of {}", args.rounds);
        let bank = Bank::deploy(tepui, args.hosts, args.replicas)?;
        answers.push(bank.first_answer.as_secs_f64());
        exits.push(bank.exit.as_secs_f64());
        ours.measure(args, bank.address)?;
        drop(bank);
        if let Some(directory) = args.restate.as_ref().filter(|_| args.seconds > 0) {
            let restate = Restate::start(directory, args.replicas)?;
            theirs.measure(args, restate.address)?;
        }
    }

    let (answer, exit) = (median(answers), median(exits));
    let bytes = std::env::current_exe()?.metadata()?.len();
    let mut lines = vec![format!(
        "deploy of {:.0} MB, hosts: {}, replicas: {}: first answer after {answer:.2} s, exit after {exit:.2} s",
        bytes as f64 / 1e6,
        args.hosts,
        args.replicas
    )];
    let mut requests = Vec::new();
    for (case @ (workload, connections), rounds) in &ours.0 {
        let (text, tepui) = summary(rounds);
        let mut figures = json!({"workload": workload, "connections": connections, "tepui": tepui});
        let name = format!("{workload:?}").to_lowercase();
        lines.push(format!("{name}, {connections} at once: {text}"));
        if let Some(other) = theirs.0.get(case)
            && let Some(ratio) = Spread::of_ratios(&rounds.0, &other.0)
        {
            let (text, restate) = summary(other);
            lines.push(format!("  Restate: {text}; ratio {ratio:.1}"));
            figures["restate"] = restate;
        }
        requests.push(figures);
    }
    if args.json {
        let deploy = json!({"bytes": bytes, "first_answer_seconds": answer, "exit_seconds": exit});
        let report = json!({
            "machine": machine, "hosts": args.hosts, "replicas": args.replicas, "deploy": deploy, "requests": requests,
        });
        lines = vec![serde_json::to_string_pretty(&report)?];
    }
    Ok(output::line(lines.join("\n"))?)
}

/// Returns the figures of some rounds as text and as JSON.
fn summary((rates, latency): &(Vec<f64>, Latency)) -> (String, Json) {
    let rate = median(rates.clone());
    let [p50, p99] = [0.5, 0.99].map(|quantile| latency.at(quantile) as f64 / 1e6);
    (
        format!("{rate:.0} requests per second, p50 {p50:.2} ms, p99 {p99:.2} ms"),
        json!({"per_second": rate, "rounds": rates, "p50_ms": p50, "p99_ms": p99}),
    )
}
