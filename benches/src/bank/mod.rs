//! Measures the bank of the README over HTTP, beside the same bank in axum and in Restate.
//!
//! The systems take turns, each with new files on the same disk. All answer a request after its change is flushed.

mod client;
mod database;
mod isolation;
mod probes;
mod programs;
mod report;
mod restate;
mod server;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use clap::{ValueEnum, value_parser};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use serde::Serialize;
use serde_json::json;

use self::client::Ledger;
use self::report::Report;
use self::server::Server;
use crate::log::{floor, rated};
use crate::measure::machine::Machine;
use crate::measure::output;

pub use programs::serve;

/// Default memory of a deployed host.
const MEMORY_MB: u32 = 256;
/// Load before the measurements, which also lets Node compile its code.
const WARM_UP: Case = Case { once: false, workload: Workload::Transfer, connections: 64 };

/// Options of the benchmark.
#[derive(Debug, Clone, clap::Args)]
pub struct Args {
    /// Parts to run
    #[arg(long, value_delimiter = ',', default_value = "rates")]
    parts: Vec<Part>,
    /// Systems to measure. `axum-standbys` has PostgreSQL with two standbys, of which one must confirm each commit
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "axum-log,axum-postgres,axum-standbys,file,postgres,deployed"
    )]
    systems: Vec<System>,
    /// Kinds of calls. `new-keys` makes each deposit into a new account
    #[arg(long, value_delimiter = ',', default_value = "deposit,transfer,new-keys")]
    workloads: Vec<Workload>,
    /// Send each request with an idempotency key
    #[arg(long, value_delimiter = ',', default_value = "false,true")]
    #[arg(num_args = 0..=1, default_missing_value = "true")]
    once: Vec<bool>,
    /// Numbers of connections, each with one request at a time
    #[arg(long, alias = "outstanding", value_delimiter = ',', default_value = "1,256")]
    #[arg(value_parser = value_parser!(u32).range(1..=65_536))]
    connections: Vec<u32>,
    /// Number of rounds. The report contains the medians, and the range of each ratio
    #[arg(long, default_value = "3", value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    /// Duration of each measurement of a rate, in seconds. 0 measures only the deployment
    #[arg(long, default_value = "2", value_parser = value_parser!(u64).range(..=3600))]
    seconds: u64,
    /// Number of accounts
    #[arg(long, default_value = "1000", value_parser = value_parser!(u32).range(2..=100_000))]
    keys: u32,
    /// Number of deployed hosts
    #[arg(long, default_value = "3", value_parser = value_parser!(u32).range(1..=16))]
    hosts: u32,
    /// Number of replicas of the store, and of Restate's nodes
    #[arg(long, default_value = "3")]
    #[arg(value_parser = PossibleValuesParser::new(["1", "3"]).try_map(|it| it.parse::<u16>()))]
    replicas: u16,
    /// Executable of tepui [default: the one that runs this command]
    #[arg(long, value_name = "FILE")]
    tepui: Option<PathBuf>,
    /// Executable of the bank [default: built in the checkout, with cargo's default release profile]
    #[arg(long, value_name = "FILE")]
    bank: Option<PathBuf>,
    /// Executable of the axum server [default: built like the bank]
    #[arg(long, value_name = "FILE")]
    baseline: Option<PathBuf>,
    /// Build nothing, and use the less optimized copies of both servers in this program
    #[arg(long)]
    built_in: bool,
    /// Compare with Restate: the directory benches/peers/restate, after `npm install` in it with Node 26 or later.
    /// Everything then runs in a network namespace without a route, which requires `unshare` and `ip`, and for
    /// PostgreSQL root
    #[arg(long, value_name = "DIRECTORY")]
    restate: Option<PathBuf>,
    /// Set when this program has entered the namespace
    #[arg(long, hide = true)]
    isolated: bool,
    /// Directory for the files, on the disk to be measured [default: a temporary directory]
    #[arg(long, value_name = "DIRECTORY")]
    dir: Option<PathBuf>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl Args {
    fn directory(&self) -> Result<tempfile::TempDir> {
        Ok(tempfile::tempdir_in(self.dir.clone().unwrap_or_else(std::env::temp_dir))?)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
enum Part {
    /// Requests per second, and their latency
    Rates,
    /// Pause after `kill -9` of a deployed host
    Kill,
    /// Pause after the loss of a machine with a host and a replica
    Machine,
    /// Writes of the replicas of an idle program
    Idle,
    /// Lateness of timers whose entities are not loaded
    Timers,
    /// Open streams of a host with 256 MB
    Streams,
    /// Rate of a method that computes, on one core and on two
    Cores,
}

impl Part {
    fn systems(self, selected: &[System]) -> impl Iterator<Item = System> {
        selected.iter().copied().filter(move |system| match self {
            Part::Rates => true,
            Part::Kill | Part::Machine | Part::Idle => *system == System::Deployed,
            Part::Timers | Part::Streams | Part::Cores => OURS.contains(system),
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
enum System {
    AxumLog,
    AxumPostgres,
    AxumStandbys,
    File,
    Postgres,
    Deployed,
    #[value(hide = true)] // selected by --restate
    Restate,
}

const OURS: [System; 3] = [System::File, System::Postgres, System::Deployed];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
enum Workload {
    #[value(alias = "counter")]
    #[serde(rename = "counter")]
    Deposit,
    Transfer,
    #[serde(rename = "new-keys")]
    NewKeys,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct Case {
    once: bool,
    workload: Workload,
    connections: u32,
}

fn name(value: &impl ValueEnum) -> String {
    value.to_possible_value().map(|it| it.get_name().to_owned()).unwrap_or_default()
}

/// The options, the executables, and the settings of the bank's hosts.
#[derive(Clone)]
struct Bench {
    args: Args,
    tepui: PathBuf,
    bank: PathBuf,
    baseline: PathBuf,
    variables: Vec<(&'static str, &'static str)>,
    memory_mb: u32,
}

impl Bench {
    fn new(tepui: Result<PathBuf>, mut args: Args) -> Result<Bench> {
        if let Some(directory) = &args.restate {
            restate::executable(directory)?;
            args.systems.push(System::Restate);
        }
        args.systems.sort();
        args.systems.dedup();
        let mut used = Vec::new();
        for part in &args.parts {
            let is_possible = part.systems(&args.systems).next().is_some();
            ensure!(
                is_possible,
                "`{}` applies to none of the --systems: add `deployed`",
                name(part)
            );
            used.extend(part.systems(&args.systems));
        }
        let find = |path: &PathBuf| {
            path.canonicalize().with_context(|| format!("could not find {path:?}"))
        };
        let program = |name, given: &Option<PathBuf>, users: &[System]| match given {
            Some(path) => find(path),
            None if !args.built_in && users.iter().any(|it| used.contains(it)) => {
                programs::build(name)
            }
            None => Ok(std::env::current_exe()?),
        };
        Ok(Bench {
            tepui: find(&args.tepui.clone().map_or(tepui, Ok)?)?,
            bank: program("bank", &args.bank, &OURS)?,
            baseline: program(
                "baseline",
                &args.baseline,
                &[System::AxumLog, System::AxumPostgres, System::AxumStandbys],
            )?,
            variables: vec![(programs::VARIABLE, "bank")],
            memory_mb: MEMORY_MB,
            args,
        })
    }

    async fn measure(
        mut self,
        part: Part,
        system: System,
        round: u32,
        report: &mut Report,
    ) -> Result<()> {
        if part != Part::Rates && part != Part::Idle {
            self.variables.push(("BANK_PROBES", "1"));
        }
        let start = async || Server::start(&self, system).await;
        let figures = match part {
            Part::Rates => return self.rates(system, report).await,
            Part::Kill => probes::pause(start().await?, round as usize, false).await,
            Part::Machine => probes::pause(start().await?, round as usize, true).await,
            Part::Idle => probes::idle(start().await?).await,
            Part::Timers => probes::timers(start().await?).await,
            Part::Streams => probes::streams(start().await?).await,
            Part::Cores => probes::cores(self, system).await,
        };
        for (figure, value) in figures? {
            report.figures.entry((part, system, figure)).or_default().push(value);
        }
        Ok(())
    }

    async fn rates(mut self, system: System, report: &mut Report) -> Result<()> {
        let (args, time) = (&self.args, Duration::from_secs(self.args.seconds));
        // A host limits its connections by its memory.
        self.memory_mb = args.connections.iter().map(|it| it / 4).fold(MEMORY_MB, u32::max);
        let server = Server::start(&self, system).await?;
        report.deploy_seconds.extend(server.deploy_seconds);
        if time.is_zero() {
            return Ok(());
        }
        let ledger = Ledger::open(server.endpoint.clone(), args.keys as usize).await?;
        ledger.measure(WARM_UP, time / 2).await?;
        let loads = args.once.iter().flat_map(|once| args.workloads.iter().map(|it| (*once, *it)));
        let mut loads = Vec::from_iter(loads);
        // New accounts come last, because they displace the others from the memory of the hosts.
        loads.sort_by_key(|(_, workload)| *workload == Workload::NewKeys);
        for (once, workload) in loads {
            for &connections in &args.connections {
                let case = Case { once, workload, connections };
                let (rate, latency) = ledger.measure(case, time).await?;
                let (rates, all) = report.rates.entry(case).or_default().entry(system).or_default();
                rates.push(rate);
                all.merge(&latency);
                if let Some(arrivals) = &mut report.arrivals
                    && (system, workload) == (System::Deployed, Workload::Transfer)
                {
                    let latency = ledger.arrivals(case, time / 5).await?;
                    arrivals.entry(case).or_default().merge(&latency);
                }
            }
        }
        Ok(())
    }
}

/// Runs the benchmark, and prints the results. `tepui` is the default of `--tepui`. `is_entities` adds the fields of
/// `tepui bench entities` to the JSON.
///
/// # Errors
/// Fails if a system does not start, a request fails, or a total does not match the requests.
pub fn run(tepui: Result<PathBuf>, args: &Args, is_entities: bool) -> Result<()> {
    let bench = Bench::new(tepui, args.clone())?;
    if args.restate.is_some() {
        isolation::enter(args.isolated)?;
    }
    let (_, files) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, files, files)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (machine, mut report) = (Machine::here(), Report::default());
    report.arrivals = is_entities.then(BTreeMap::new);
    for round in 1..=args.rounds {
        for &part in &args.parts {
            for system in part.systems(&bench.args.systems) {
                let label = format!("{}, {}", name(&part), name(&system));
                eprintln!("round {round} of {}: {label}", args.rounds);
                // All connections share one task, which tokio would interrupt after 128 operations.
                let measured = bench.clone().measure(part, system, round, &mut report);
                runtime.block_on(tokio::task::unconstrained(measured)).context(label)?;
            }
        }
    }
    let (text, mut json) = report.format(bench.bank.metadata()?.len());
    if !args.json {
        return Ok(output::line(text)?);
    }
    json["machine"] = json!(machine);
    (json["hosts"], json["replicas"]) = (json!(args.hosts), json!(args.replicas));
    if is_entities {
        let (rate, latency) =
            floor::measure(args.directory()?.path(), 256, Duration::from_secs(1))?;
        json["bare"] = rated(rate, &latency);
        let rows = json["requests"].as_array().into_iter().flatten().map(|row| {
            let mut ours = row["tepui"].clone();
            ours["workload"] = row["workload"].clone();
            ours["outstanding"] = row["connections"].clone();
            ours
        });
        json["entities"] = rows.collect();
    }
    Ok(output::line(serde_json::to_string_pretty(&json)?)?)
}
