//! The peers: how each is built, and which patterns it supports.

use std::path::Path;
use std::process::Command;

/// How a peer is built.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Made {
    /// A package of this workspace.
    Cargo(&'static str),
    /// With erlc.
    Erlang,
    /// With the C++ compiler.
    Caf,
}

/// A measured program.
#[derive(Debug, Clone, Copy)]
pub struct Peer {
    /// Name in reports.
    pub name: &'static str,
    /// How it is built.
    pub made: Made,
    /// True if it supports patterns between actors of one OS process.
    pub local: bool,
    /// Number of messages of 0 or 100 bytes, messages of 1024 bytes, round trips and concurrent
    /// requests between two OS processes. Each takes about a second.
    pub remote: Option<[u64; 4]>,
    /// True if it supports messages of 1 MiB, and one sender with several servers.
    pub bulk: bool,
    /// True if it can be measured between two machines.
    pub machines: Machines,
}

/// Whether a peer is measured between two machines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Machines {
    /// Never.
    Never,
    /// Also between OS processes of one machine.
    Also,
    /// Only between machines. `tls`: connections are encrypted.
    Only {
        /// True if connections are encrypted.
        tls: bool,
    },
}

const fn local(name: &'static str, made: Made) -> Peer {
    Peer { name, made, local: true, remote: None, bulk: false, machines: Machines::Never }
}

const fn remote(name: &'static str, made: Made, counts: [u64; 4]) -> Peer {
    Peer { name, made, local: false, remote: Some(counts), bulk: false, machines: Machines::Never }
}

const fn between_machines(name: &'static str, made: Made, tls: bool, counts: [u64; 4]) -> Peer {
    Peer { machines: Machines::Only { tls }, ..remote(name, made, counts) }
}

/// tepui's own runtime.
pub const LIBPROC: &str = "libproc";
/// The baseline for messages: raw sockets with the same payload format.
pub const FLOOR: &str = "floor";
/// The baseline for round trips: a socket that returns what it receives.
pub const ECHO: &str = "echo";
/// Actors built from tokio tasks and its faster kind of channels.
pub const TOKIO: &str = "tokio";
/// The fastest peer for one-way messages between OS processes.
pub const ZENOH: &str = "zenoh";
/// Peers that determine the limits within one OS process.
pub const LOCAL_RIVALS: [&str; 4] = ["erlang", "caf", "ractor", "kameo"];
/// Peers that determine the limits between two OS processes.
pub const REMOTE_RIVALS: [&str; 5] =
    ["erlang-dist", "caf-io", "ractor-cluster", "kameo-remote", "coerce-remote"];

const OURS: Made = Made::Cargo("peer-libproc");
const QUICK: [u64; 4] = [2_000_000, 500_000, 20_000, 500_000];
const GRPC: Made = Made::Cargo("peer-grpc");
const NATS: Made = Made::Cargo("peer-nats");
const BROKERED: [u64; 4] = [500_000, 200_000, 5_000, 50_000];
const USUAL: [u64; 4] = [200_000, 100_000, 10_000, 50_000];

/// All peers, in the order of the tables.
pub const PEERS: &[Peer] = &[
    Peer {
        name: LIBPROC,
        made: OURS,
        local: true,
        remote: Some(QUICK),
        bulk: true,
        machines: Machines::Also,
    },
    between_machines("libproc-tls", OURS, true, QUICK),
    Peer { bulk: true, machines: Machines::Also, ..remote(FLOOR, OURS, QUICK) },
    remote(ECHO, OURS, [0, 0, 20_000, 0]),
    local(TOKIO, OURS),
    local("tokio-unbounded", OURS),
    local("tokio-bounded", OURS),
    local("actix", Made::Cargo("peer-actix")),
    local("ractor", Made::Cargo("peer-ractor")),
    local("kameo", Made::Cargo("peer-kameo")),
    local("coerce", Made::Cargo("peer-coerce")),
    local("erlang", Made::Erlang),
    local("caf", Made::Caf),
    remote("ractor-cluster", Made::Cargo("peer-ractor-cluster"), USUAL),
    remote("kameo-remote", Made::Cargo("peer-kameo-remote"), [10_000, 10_000, 3_000, 10_000]),
    remote("coerce-remote", Made::Cargo("peer-coerce-remote"), [50_000, 30_000, 10_000, 50_000]),
    Peer {
        bulk: true,
        ..remote(ZENOH, Made::Cargo("peer-zenoh"), [2_000_000, 500_000, 20_000, 100_000])
    },
    remote("erlang-dist", Made::Erlang, USUAL),
    remote("caf-io", Made::Caf, [100_000, 50_000, 3_000, 50_000]),
    between_machines("grpc", GRPC, false, BROKERED),
    between_machines("grpc-tls", GRPC, true, BROKERED),
    between_machines("nats", NATS, false, BROKERED),
    between_machines("nats-tls", NATS, true, BROKERED),
];

/// Patterns between actors of one OS process, in the order of the tables. Only libproc supports the
/// last ones.
pub const PATTERNS: [&str; 16] = [
    "ping-pong",
    "one-way",
    "fan-in",
    "ring",
    "fork-join",
    "big",
    "ask-1",
    "ask-100",
    "ask-1-task",
    "ask-100-task",
    "burn",
    "memory",
    "memory-named",
    "memory-linked",
    "timers",
    "million",
];

/// Patterns that only libproc supports.
pub const OURS_ALONE: [&str; 4] = ["memory-named", "memory-linked", "timers", "million"];

/// Cases between two OS processes, in the order of the tables.
pub const CASES: &[&str] = &[
    "one-way-0",
    "one-way-100",
    "one-way-1024",
    "one-way-1048576",
    FAN_OUT,
    "round-trip",
    "ask-100",
];

/// Cases between two machines, in the order of the tables.
pub const MACHINE_CASES: &[&str] =
    &["one-way-100", "senders-16", "one-way-65536", "ask-100", "round-trip"];

/// Number of messages of 1 KiB that take as long as one of 64 KiB.
const LARGE: u64 = 20;
/// Number of messages of 1 KiB that take as long as one of 1 MiB.
const HUGE: u64 = 250;

/// The case in which each message is sent to several servers.
const FAN_OUT: &str = "fan-out-4";
/// Number of its servers.
const RECEIVERS: u64 = 4;

/// Returns the number of servers that `case` needs.
#[must_use]
pub fn servers(case: &str) -> u64 {
    if case == FAN_OUT { RECEIVERS } else { 1 }
}

/// Cookie that prevents accidental connections from other programs on this machine.
const COOKIE: &str = "tepui-bench";

impl Peer {
    /// Returns the number of operations for `case`. 0 if the peer does not support it.
    #[must_use]
    pub fn count(&self, case: &str) -> u64 {
        let Some([small, large, round_trips, asks]) = self.remote else {
            return 0;
        };
        match case {
            "one-way-1024" => large,
            "one-way-65536" => large / LARGE,
            "one-way-1048576" | FAN_OUT if !self.bulk => 0,
            "one-way-1048576" => large / HUGE,
            FAN_OUT => small / RECEIVERS,
            "round-trip" => round_trips,
            "ask-100" => asks,
            _ => small,
        }
    }

    /// Returns the command that runs the peer with these arguments. Erlang gets the number of
    /// threads as an option.
    #[must_use]
    pub fn command(&self, target: &Path, threads: usize, words: &[&str]) -> Command {
        let mut command = match self.made {
            Made::Cargo(package) => Command::new(target.join("release").join(package)),
            Made::Caf => Command::new(target.join("caf").join("peer")),
            Made::Erlang => return self.erlang(target, threads, words),
        };
        command.args(words).env("PEER", self.name);
        command
    }

    fn erlang(&self, target: &Path, threads: usize, words: &[&str]) -> Command {
        let mut command = Command::new("erl");
        command.args(["-noshell", "-pa"]).arg(target.join("erlang"));
        command.arg("+S").arg(format!("{threads}:{threads}"));
        // Do not start epmd, which would keep running.
        let node = |side: &str| format!("{side}{}@127.0.0.1", words[1]);
        if words[0] != "local" {
            command.args(["-start_epmd", "false", "-erl_epmd_port", words[1]]);
            command.args(["-setcookie", COOKIE, "-kernel", "inet_dist_use_interface"]);
            command.arg("{127,0,0,1}");
        }
        match words[0] {
            "serve" => drop(command.args(["-name", &node("there")])),
            "remote" => drop(command.args(["-dist_listen", "false", "-name", &node("here")])),
            _ => {}
        }
        let words: Vec<String> = words.iter().map(|word| format!("{word:?}")).collect();
        command.args(["-eval", &format!("beam_peer:main([{}])", words.join(","))]);
        command
    }
}
