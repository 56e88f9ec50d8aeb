//! Measures messages between two OS processes, compared with raw sockets in the same run.

pub mod broadcast;
mod case;
mod echo;
mod floor;
mod ours;
mod serve;
mod sink;
mod tls;

use std::io::{self, BufRead as _, BufReader};
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use libproc::Security;

pub use case::{CASES, Case, Kind};
pub use serve::{ServeArgs, serve};
pub use tls::TlsArgs;

use crate::measure::cpu::processor_time;
use crate::measure::machine::Machine;
use crate::measure::page::{Outputs, Page, UNOPTIMIZED, program, time};
use crate::measure::progress::Progress;
use crate::measure::ratio::{Measure, Ratio};
use crate::measure::reading::{Reading, Row, Rows};
use sink::Bare;

/// Maximum number of rounds.
const ROUNDS_MAX: usize = 1000;
/// Default number of requests per second in `paced`.
const RATE: u64 = 10_000;
/// Maximum number of requests per second that one thread can send on schedule.
const RATE_MAX: u64 = 200_000;

/// Options of the benchmark.
#[derive(Debug, Clone, clap::Args)]
pub struct Args {
    /// Address of `tepui bench serve` [default: start one on this machine]
    #[arg(value_name = "HOST:PORT")]
    pub address: Option<String>,
    /// Run only these cases, separated by commas: one-way-0, one-way-100, one-way-1024,
    /// one-way-65536, one-way-1048576, one-way-many, senders-16, fan-out-4 (only without an
    /// address), stream-100, round-trip, ask-100, beside-busy, beside-100-busy, paced
    #[arg(long, value_delimiter = ',', value_name = "NAMES")]
    pub cases: Vec<String>,
    /// Requests per second in `paced`, sent without waiting for responses. Latencies count from
    /// when requests were due, which corrects for coordinated omission
    #[arg(long, value_name = "PER SECOND", default_value_t = RATE)]
    pub rate: u64,
    /// Number of rounds, each with every case. The report contains medians
    #[arg(long, default_value_t = 5)]
    pub rounds: usize,
    /// Factor for the number of messages
    #[arg(long, default_value_t = 1.0)]
    pub scale: f64,
    /// Number of threads that run processes, for each node. A running server keeps its own number
    #[arg(long, default_value_t = 1)]
    pub arbiters: usize,
    #[command(flatten)]
    #[allow(missing_docs, reason = "clap would use it as the description of the command")]
    pub tls: TlsArgs,
    #[command(flatten)]
    #[allow(missing_docs, reason = "clap would use it as the description of the command")]
    pub outputs: Outputs,
}

/// The measured program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum By {
    /// Two libproc nodes.
    Libproc,
    /// The baseline: raw sockets with the same payload format.
    Floor,
    /// A socket that returns what it receives.
    Echo,
}

impl By {
    /// Returns its name in reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            By::Libproc => "libproc",
            By::Floor => "floor",
            By::Echo => "echo",
        }
    }

    fn does(self, case: Case) -> bool {
        match self {
            By::Libproc => true,
            By::Floor => floor::has(case),
            By::Echo => echo::has(case),
        }
    }
}

/// The server side of the benchmark.
#[derive(Debug)]
pub struct Server {
    address: SocketAddr,
    security: Security,
    bare: Bare,
    /// The server process, if it was started for this run.
    _child: Option<Started>,
}

/// An OS process that is killed when this is dropped.
#[derive(Debug)]
struct Started(Child);

impl Drop for Started {
    fn drop(&mut self) {
        // It may have exited already. Waiting avoids a zombie.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Server {
    /// Connects to the server at `address`.
    ///
    /// # Errors
    /// Fails if there is no server, or it does not accept the certificate.
    pub fn at(address: &str, security: Security) -> anyhow::Result<Server> {
        let mut found =
            address.to_socket_addrs().with_context(|| format!("could not resolve {address}"))?;
        let address =
            found.next().with_context(|| format!("{address} does not resolve to an address"))?;
        Server::meet(address, security, None)
    }

    /// Starts a server with `command`, to which flags are added.
    ///
    /// # Errors
    /// Fails if it does not start.
    pub fn start(
        mut command: Command,
        security: Security,
        arbiters: usize,
    ) -> anyhow::Result<Server> {
        command
            .args(["--bind", "127.0.0.1:0", "--until-end-of-input"])
            .args(["--arbiters", &arbiters.to_string()])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut child = Started(command.spawn().context("could not start a server")?);
        let output = child.0.stdout.take().context("its standard output is a pipe")?;
        let mut line = String::new();
        BufReader::new(output).read_line(&mut line)?;
        let address = line.trim().strip_prefix("listening on ");
        let address = address.context("the server exited before it was ready")?;
        Server::meet(address.parse()?, security, Some(child))
    }

    fn meet(
        address: SocketAddr,
        security: Security,
        child: Option<Started>,
    ) -> anyhow::Result<Server> {
        let bare = ours::find_bare(address, &security).with_context(|| {
            format!("no response from {address}: is `tepui bench serve` running there?")
        })?;
        Ok(Server { address, security, bare, _child: child })
    }
}

/// Measures `case` with the program `by`, and with as many of the `servers` as it needs.
///
/// # Errors
/// Fails if there are too few servers, one of them fails, or messages are lost.
pub fn measure(
    servers: &[Server],
    by: By,
    case: Case,
    arbiters: usize,
) -> io::Result<Vec<Reading>> {
    let too_few = || io::Error::other(format!("{} needs {} servers", case.name, case.servers()));
    let servers = servers.get(..case.servers()).ok_or_else(too_few)?;
    let addresses = |port: fn(&Server) -> u16| -> Vec<SocketAddr> {
        let address = |server: &Server| SocketAddr::new(server.address.ip(), port(server));
        servers.iter().map(address).collect()
    };
    let used = || -> io::Result<Duration> {
        let of = |server: &Server| ours::used(server.address, &server.security);
        servers.iter().map(of).sum()
    };
    let before = used()? + processor_time();
    let readings = match by {
        By::Libproc => {
            let nodes = addresses(|server| server.address.port());
            ours::measure(case, &nodes, &servers[0].security, arbiters)
        }
        By::Floor => floor::measure(case, &addresses(|server| server.bare.floor)),
        By::Echo => echo::measure(case, addresses(|server| server.bare.echo)[0]),
    };
    let readings = readings?;
    let used = (processor_time() + used()?).saturating_sub(before);
    let each = used.as_nanos() as f64 / case.count as f64;
    let finish = |reading: Reading| Reading { cpu: Some(each), ..reading.by(by.name()) };
    Ok(readings.into_iter().map(finish).collect())
}

/// Runs the benchmark and prints the results. `serving` returns a command that runs this program as
/// the server.
///
/// # Errors
/// Fails if the arguments are invalid, the server does not answer, or messages are lost.
pub fn run(args: &Args, serving: impl Fn() -> io::Result<Command>) -> anyhow::Result<()> {
    let cases = chosen(args)?;
    args.outputs.check()?;
    let security = args.tls.load()?;
    let mut servers = Vec::new();
    if let Some(address) = &args.address {
        servers.push(Server::at(address, security.clone())?);
    }
    let programs = |case| {
        let all = [By::Libproc, By::Floor, By::Echo].into_iter();
        all.filter(move |by| by.does(case))
    };
    let machine = Machine::here();
    let turns = cases.iter().flat_map(|case| programs(*case)).count();
    let progress = Progress::new(turns * args.rounds);
    UNOPTIMIZED.into_iter().for_each(|warning| progress.report(warning));
    let mut rows = Vec::new();
    for case in cases {
        while servers.len() < case.servers() {
            let mut command = serving()?;
            command.args(args.tls.flags());
            servers.push(Server::start(command, security.clone(), args.arbiters)?);
        }
        let mut of_case = Rows::default();
        // The programs take turns, so that changes in the speed of the machine affect all of them.
        for by in (0..args.rounds).flat_map(|_| programs(case)) {
            progress.next(&format!("{} of {}", case.name, program(by.name())));
            let readings = measure(&servers, by, case.scaled(args.scale), args.arbiters)
                .with_context(|| format!("could not measure {} with {}", case.name, by.name()))?;
            for reading in readings {
                of_case.add(args.arbiters, reading);
            }
            progress.done();
        }
        let of_case = of_case.finish();
        progress.report(&summary(case, &of_case));
        rows.extend(of_case);
    }
    drop(progress);
    let mut ratios = Vec::new();
    for other in [By::Floor, By::Echo] {
        for row in rows.iter().filter(|row| row.by == By::Libproc.name()) {
            for measure in [Measure::Median, Measure::Percentile50, Measure::Percentile99] {
                ratios.extend(Ratio::of(&rows, row, other.name(), measure));
            }
        }
    }
    let page = Page {
        title: "remote",
        machine,
        rows,
        ratios,
        notes: vec![
            "raw socket: the same payloads over a TCP socket, with one task on each side and no actors \
             (`floor` in JSON)."
                .to_owned(),
            "raw echo: a TCP socket that returns the bytes that it receives (`echo` in JSON).".to_owned(),
        ],
    };
    args.outputs.show(&page)
}

/// Returns a line with the medians of a case.
fn summary(case: Case, rows: &[Row]) -> String {
    let rows = rows.iter().filter(|row| row.name == case.name);
    let medians = rows.map(|row| format!("{} {}", program(&row.by), time(row.median)));
    let medians = medians.collect::<Vec<_>>().join(", ");
    format!("{} ({}): {medians}", case.name, case.of)
}

/// Validates the arguments, and returns the selected cases.
fn chosen(args: &Args) -> anyhow::Result<Vec<Case>> {
    let positive = args.scale.is_finite() && args.scale > 0.0;
    ensure!(positive, "--scale must be above 0");
    ensure!((1..=ROUNDS_MAX).contains(&args.rounds), "--rounds must be between 1 and {ROUNDS_MAX}");
    let some = (1..=serve::ARBITERS_MAX).contains(&args.arbiters);
    ensure!(some, "--arbiters must be between 1 and {}", serve::ARBITERS_MAX);
    ensure!((1..=RATE_MAX).contains(&args.rate), "--rate must be between 1 and {RATE_MAX}");
    let mut all = CASES.to_vec();
    all.push(Case::paced(args.rate));
    let has_servers = |case: &Case| args.address.is_none() || case.servers() == 1;
    if args.cases.is_empty() {
        all.retain(has_servers);
        return Ok(all);
    }
    let is_paced = args.cases.iter().any(|name| name == "paced");
    ensure!(
        is_paced || args.rate == RATE,
        "--rate only applies to the case `paced`: add it to --cases"
    );
    let mut cases = Vec::new();
    for name in &args.cases {
        let Some(case) = all.iter().find(|case| case.name == name) else {
            bail!("unknown case `{name}`: see --help for all cases");
        };
        ensure!(
            has_servers(case),
            "`{name}` needs several servers: omit the address to start them on this machine"
        );
        cases.push(*case);
    }
    Ok(cases)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_cases_deliver_all_messages() {
        let start = |_| Server::meet(serve::serve_in_thread(), Security::none(), None);
        let most = CASES.into_iter().map(Case::servers).max().unwrap_or(1);
        let servers: Result<Vec<Server>, _> = (0..most).map(start).collect();
        let servers = servers.expect("they serve");
        for case in CASES.into_iter().chain([Case::paced(2000)]) {
            for by in [By::Libproc, By::Floor, By::Echo] {
                if !by.does(case) {
                    continue;
                }
                let readings = measure(&servers, by, case.scaled(0.005), 1);
                let readings = readings.unwrap_or_else(|error| panic!("{case:?}: {error}"));
                assert!(!readings.is_empty(), "{case:?}");
                for reading in readings {
                    assert!(reading.value > 0.0, "{case:?}");
                    assert_eq!(reading.by, by.name());
                }
            }
        }
    }
}
