//! Runs libproc and its peers in interleaved rounds, and prints a table of medians and ratios.

mod building;
mod figures;
mod limits;
mod machines;
mod peers;
mod runs;
mod table;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};
use clap::Parser;
use message_benches::measure::machine::Machine;
use message_benches::measure::page::write_json;
use message_benches::measure::progress::Progress;
use serde::Serialize;

use figures::{Figures, Key, Rounds};
use limits::Verdict;
use machines::Machines;
use peers::{CASES, LIBPROC, MACHINE_CASES, OURS_ALONE, PATTERNS, PEERS, Peer};
use runs::Ending;

/// Measure libproc compared with tokio, actix, ractor, kameo, coerce, zenoh, Erlang and CAF.
///
/// Each round runs every peer once for each pattern, in OS processes of their own. The table
/// contains medians over all rounds. Ratios are taken within each round, and printed with their range.
#[derive(Parser)]
struct Args {
    /// Number of rounds
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Run only these patterns and cases, separated by commas
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Run only these peers, separated by commas
    #[arg(long, value_delimiter = ',')]
    peers: Vec<String>,
    /// Number of threads that run actors. Several numbers are measured in turn
    #[arg(long, value_delimiter = ',', default_value = "1,2")]
    threads: Vec<usize>,
    /// Factor for the number of messages
    #[arg(long, default_value_t = 1.0)]
    scale: f64,
    /// Measure messages between two machines, with and without TLS, compared with gRPC and NATS. The
    /// machines are network namespaces, connected by virtual Ethernet devices. Requires root,
    /// iproute2 and nats-server
    #[arg(long)]
    between_machines: bool,
    /// Keep all cores busy with low-priority work, so that they do not go to sleep, as on a machine
    /// with other load
    #[arg(long)]
    busy: bool,
    /// Write JSON to this file, or to standard output instead of the tables if it is `-`
    #[arg(long)]
    json: Option<PathBuf>,
    /// Use CPU time. Started by `--busy`
    #[arg(long, hide = true)]
    spin: bool,
}

/// One measurement of a round.
struct Turn {
    peer: &'static Peer,
    remote: bool,
    name: &'static str,
    threads: usize,
}

fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    if args.spin {
        loop {
            std::hint::spin_loop();
        }
    }
    ensure!(args.scale.is_finite() && args.scale > 0.0, "--scale must be above 0");
    ensure!(args.rounds > 0, "--rounds must be at least 1");
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let target = here.join("target");
    let chosen = chosen_peers(&args)?;
    let mut missing = building::build(&chosen, here, &target);
    let present = |peer: &&&'static Peer| !missing.contains_key(peer.name);
    let present: Vec<&'static Peer> = chosen.iter().filter(present).copied().collect();

    let turns = turns(&args, &present);
    let machine = Machine::here();
    let between = args.between_machines.then(|| Machines::new(&target));
    let between = between.transpose()?;
    let _spinning = args.busy.then(|| spin(machine.cores)).transpose()?;
    let mut figures = Figures::default();
    let progress = Progress::new(turns.len() * args.rounds);
    for _ in 0..args.rounds {
        for turn in &turns {
            let Turn { peer, remote, name, threads } = turn;
            progress.next(&format!("{} of {} on {threads}", name, peer.name));
            let measured = match remote {
                true => runs::remote(peer, &target, name, args.scale, between.as_ref()),
                false => runs::local(peer, &target, name, *threads, args.scale),
            };
            match measured {
                Ok(all) => {
                    for figure in all {
                        figures.add(*remote, *threads, peer.name, figure);
                    }
                }
                Err(error) => {
                    let reason = format!("{name} on {threads}: {error:#}");
                    missing.entry(peer.name).or_insert(reason);
                }
            }
            progress.done();
        }
    }
    drop(progress);
    show(&args, &machine, &figures, &missing)
}

fn chosen_peers(args: &Args) -> anyhow::Result<Vec<&'static Peer>> {
    for name in &args.peers {
        let known = PEERS.iter().any(|peer| peer.name == name);
        ensure!(known, "unknown peer `{name}`");
    }
    for name in &args.only {
        let mut all = PATTERNS.iter().chain(CASES).chain(MACHINE_CASES);
        let known = all.any(|known| known == name);
        ensure!(known, "unknown pattern or case `{name}`");
    }
    let chosen = |peer: &&Peer| {
        let able = match peer.machines {
            peers::Machines::Never => !args.between_machines,
            peers::Machines::Also => true,
            peers::Machines::Only { .. } => args.between_machines,
        };
        able && (args.peers.is_empty() || args.peers.iter().any(|name| name == peer.name))
    };
    Ok(PEERS.iter().filter(chosen).collect())
}

/// Returns the measurements of one round: all peers in turn for each pattern, so that changes in
/// the speed of the machine affect all of them.
fn turns(args: &Args, present: &[&'static Peer]) -> Vec<Turn> {
    let wanted = |name: &&&str| args.only.is_empty() || args.only.iter().any(|only| only == **name);
    let mut turns = Vec::new();
    let (patterns, cases) = match args.between_machines {
        true => (&[][..], MACHINE_CASES),
        false => (&PATTERNS[..], CASES),
    };
    for &name in patterns.iter().filter(wanted) {
        for &threads in &args.threads {
            for &peer in present.iter().filter(|peer| peer.local) {
                if peer.name == LIBPROC || !OURS_ALONE.contains(&name) {
                    turns.push(Turn { peer, remote: false, name, threads });
                }
            }
        }
    }
    for &name in cases.iter().filter(wanted) {
        for &peer in present.iter().filter(|peer| peer.count(name) > 0) {
            turns.push(Turn { peer, remote: true, name, threads: 1 });
        }
    }
    turns
}

/// Starts a low-priority process for each core that uses all its free time.
fn spin(cores: usize) -> anyhow::Result<Vec<Ending>> {
    let this = std::env::current_exe()?;
    let start = |_| {
        let mut nice = Command::new("nice");
        nice.args(["-n", "19"]).arg(&this).arg("--spin").stdin(Stdio::null());
        nice.spawn().map(Ending).context("could not start `nice`")
    };
    (0..cores).map(start).collect()
}

/// The JSON output.
#[derive(Serialize)]
struct Written<'a> {
    machine: &'a Machine,
    rounds: usize,
    busy: bool,
    figures: Vec<One<'a>>,
    limits: &'a [Verdict],
    missing: &'a BTreeMap<&'static str, String>,
}

/// One result in the JSON output.
#[derive(Serialize)]
struct One<'a> {
    remote: bool,
    name: &'a str,
    threads: usize,
    peer: &'a str,
    #[serde(flatten)]
    rounds: &'a Rounds,
}

impl<'a> One<'a> {
    fn of(key: &'a Key, rounds: &'a Rounds) -> One<'a> {
        let Key { name, peer, .. } = key;
        let (remote, threads) = (key.remote, key.threads);
        One { remote, name, threads, peer, rounds }
    }
}

fn show(
    args: &Args,
    machine: &Machine,
    figures: &Figures,
    missing: &BTreeMap<&'static str, String>,
) -> anyhow::Result<()> {
    let verdicts = limits::verdicts(figures, &args.threads);
    if let Some(path) = &args.json {
        let one = |(key, rounds)| One::of(key, rounds);
        let figures = figures.iter().map(one).collect();
        let (rounds, busy, limits) = (args.rounds, args.busy, &verdicts[..]);
        write_json(path, &Written { machine, rounds, busy, figures, limits, missing })?;
        if path == Path::new("-") {
            return Ok(());
        }
    }
    let (rounds, busy) = (args.rounds, if args.busy { "; cores kept busy" } else { "" });
    println!("{}; medians of {rounds} rounds{busy}\n", machine.line());
    print!("{}", table::medians(figures, false, &names(figures, false, &PATTERNS), &args.threads));
    println!();
    let cases = if args.between_machines { MACHINE_CASES } else { CASES };
    print!("{}", table::medians(figures, true, &names(figures, true, cases), &[1]));
    println!();
    print!("{}", table::ratios(figures, false, &names(figures, false, &PATTERNS)));
    print!("{}", table::ratios(figures, true, &names(figures, true, cases)));
    if !args.between_machines {
        print!("{}", table::limits(&verdicts));
    }
    for (peer, reason) in missing {
        println!("\n{peer} is missing: {reason}");
    }
    Ok(())
}

/// Returns the names of all results, sorted by `order`. Patterns with several results have names
/// with a common prefix.
fn names(figures: &Figures, remote: bool, order: &[&str]) -> Vec<String> {
    let mut names: Vec<String> = Vec::new();
    for (key, _) in figures.iter().filter(|(key, _)| key.remote == remote) {
        if !names.contains(&key.name) {
            names.push(key.name.clone());
        }
    }
    let place = |name: &String| {
        let exact = order.iter().position(|known| known == name);
        exact.or_else(|| order.iter().position(|known| name.starts_with(known)))
    };
    names.sort_by_key(|name| place(name).unwrap_or(order.len()));
    names
}
