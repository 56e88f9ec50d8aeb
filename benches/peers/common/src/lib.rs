//! Workloads, clocks and arguments shared by all peers in Rust.
//!
//! `PROGRAM local PATTERN THREADS SCALE` prints `peer pattern threads value`. Programs with
//! remoting also support `PROGRAM serve PORT`, which runs until standard input is closed, and
//! `PROGRAM remote PORT CASE COUNT`, which prints `peer case threads value p50 p99 p999`. Values
//! are nanoseconds per operation, or bytes. For `fan-out-4`, `PORT` is the ports of four servers,
//! separated by commas.

use std::future::Future;
use std::io::Read as _;
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use hdrhistogram::Histogram;
use tokio::sync::Notify;

/// Number of round trips of the ping-pong.
pub const ROUND_TRIPS: u64 = 200_000;
/// Number of messages from one sender to one receiver.
pub const ONE_WAY: u64 = 2_000_000;
/// Number of messages sent, or actors started, before others may run.
pub const BURST: u64 = 1000;
/// Number of senders of the fan-in.
pub const SENDERS: u64 = 4;
/// Number of messages per sender.
pub const FAN_IN: u64 = 500_000;
/// Number of actors in the ring.
pub const RING: usize = 1000;
/// Number of hops in the ring.
pub const HOPS: u64 = 1_000_000;
/// Number of actors started, told and stopped by fork-join.
pub const FORK_JOIN: u64 = 100_000;
/// Number of actors that send each other pings.
pub const BIG: usize = 100;
/// Number of pings per actor.
pub const PINGS: u64 = 5000;
/// Number of requests, one at a time.
pub const ASKS: u64 = 200_000;
/// Number of requests, a hundred at a time.
pub const MANY_ASKS: u64 = 500_000;
/// Number of concurrent requests.
pub const MANY: u64 = 100;
/// Number of actors that use CPU time.
pub const BURNERS: u64 = 64;
/// Number of messages per actor.
pub const BURNS: u64 = 1000;
/// Iterations per message: about 4.5 us at 3 GHz.
pub const BURN_STEPS: u32 = 2250;
/// Number of idle actors.
pub const IDLE: u64 = 100_000;
/// Share of the work for the warm-up.
const WARM_UP: f64 = 0.1;

/// Size of a pattern.
#[derive(Debug, Clone, Copy)]
pub struct Load {
    /// Number of threads that run actors.
    pub threads: usize,
    /// Factor for the number of messages and actors.
    pub scale: f64,
}

impl Load {
    /// Returns `usual` multiplied by the scale, at least 1.
    pub fn of(self, usual: u64) -> u64 {
        ((usual as f64 * self.scale) as u64).max(1)
    }
}

/// The command line of a peer.
#[derive(Debug)]
pub enum Call {
    /// Run a pattern between actors of this OS process.
    Local {
        /// Name of the pattern.
        pattern: String,
        /// Its size.
        load: Load,
    },
    /// Run a server.
    Serve {
        /// Its port.
        port: u16,
    },
    /// Measure messages to a server.
    Remote {
        /// Its port.
        port: u16,
        /// The case to measure.
        case: Case,
    },
}

/// A measurement between two OS processes.
#[derive(Debug, Clone)]
pub struct Case {
    /// Its name.
    pub name: String,
    /// Payload of a message in bytes.
    pub bytes: usize,
    /// Number of operations.
    pub count: u64,
    /// Number of concurrent requests. 0 for one-way messages.
    pub in_flight: u64,
    /// Number of tasks that send one-way messages.
    pub senders: u64,
    /// Ports of the servers. Each receives all one-way messages.
    pub ports: Vec<u16>,
}

impl Case {
    /// Returns the case with this name.
    pub fn named(name: &str, count: u64, ports: Vec<u16>) -> Option<Case> {
        let (bytes, in_flight, senders) = match name {
            "one-way-0" => (0, 0, 1),
            "one-way-100" | "fan-out-4" => (100, 0, 1),
            "one-way-1024" => (1024, 0, 1),
            "one-way-65536" => (65_536, 0, 1),
            "one-way-1048576" => (1 << 20, 0, 1),
            "senders-16" => (100, 0, 16),
            "round-trip" => (100, 1, 1),
            "ask-100" => (100, 100, 1),
            _ => return None,
        };
        let name = name.to_owned();
        Some(Case { name, bytes, count, in_flight, senders, ports })
    }
}

/// Parses the command line.
///
/// # Panics
/// Panics if it is invalid, which is a bug in the caller.
pub fn call() -> Call {
    let all: Vec<String> = std::env::args().skip(1).collect();
    let all: Vec<&str> = all.iter().map(String::as_str).collect();
    let number = |text: &str| text.parse::<u64>().expect("a number");
    match all[..] {
        ["local", pattern, threads, scale] => Call::Local {
            pattern: pattern.to_owned(),
            load: Load {
                threads: number(threads) as usize,
                scale: scale.parse().expect("a number"),
            },
        },
        ["serve", port] => Call::Serve { port: number(port) as u16 },
        ["remote", ports, case, count] => {
            let ports: Vec<u16> = ports.split(',').map(|port| number(port) as u16).collect();
            Call::Remote {
                port: ports[0],
                case: Case::named(case, number(count), ports).expect("a case"),
            }
        }
        _ => panic!("usage: local PATTERN THREADS SCALE | serve PORT | remote PORT CASE COUNT"),
    }
}

/// Returns the address of the server: that of this machine, unless `PEER_HOST` names another.
///
/// # Panics
/// Panics if the variable is not an IP address, which is a bug in the caller.
pub fn host() -> IpAddr {
    let named = std::env::var("PEER_HOST").map(|host| host.parse().expect("an IP address"));
    named.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST))
}

/// Returns the name of this peer in results.
///
/// # Panics
/// Panics if `PEER` is not set, which is a bug in the caller.
pub fn peer() -> String {
    std::env::var("PEER").expect("the runner names the peer")
}

/// A certificate, its key and their authority: file names, or contents in PEM.
#[derive(Debug, Clone)]
pub struct Tls<T = Vec<u8>> {
    /// The certificate.
    pub certificate: T,
    /// Its private key.
    pub key: T,
    /// The certificate of the authority.
    pub authority: T,
}

impl Tls {
    /// Returns the files for TLS. `None`: connections are not encrypted.
    pub fn files_from_env() -> Option<Tls<PathBuf>> {
        let file = |name| std::env::var_os(name).map(PathBuf::from);
        Some(Tls {
            certificate: file("TEPUI_TLS_CERT")?,
            key: file("TEPUI_TLS_KEY")?,
            authority: file("TEPUI_TLS_CA")?,
        })
    }

    /// Returns the contents of the files.
    ///
    /// # Panics
    /// Panics if a file cannot be read.
    pub fn from_env() -> Option<Tls> {
        let read = |file| std::fs::read(file).expect("the file is readable");
        let files = Tls::files_from_env()?;
        Some(Tls {
            certificate: read(files.certificate),
            key: read(files.key),
            authority: read(files.authority),
        })
    }
}

/// Prints a result.
pub fn print(peer: &str, pattern: &str, threads: usize, figure: f64) {
    println!("{peer} {pattern} {threads} {figure:.2}");
}

/// Prints the result of a remote case, with its latencies.
pub fn print_remote(peer: &str, case: &Case, elapsed: Duration, latency: Option<&Histogram<u64>>) {
    let each = elapsed.as_nanos() as f64 / case.count as f64;
    let mut line = format!("{peer} {} 1 {each:.2}", case.name);
    for quantile in [0.5, 0.99, 0.999] {
        if let Some(latency) = latency {
            line += &format!(" {}", latency.value_at_quantile(quantile));
        }
    }
    println!("{line}");
}

/// Creates a histogram for nanoseconds.
pub fn histogram() -> Histogram<u64> {
    Histogram::new(3).expect("three digits are supported")
}

/// Exits when standard input is closed, because the parent process has exited then.
pub fn end_with_input() {
    std::thread::spawn(|| {
        let _ = std::io::stdin().read_to_end(&mut Vec::new());
        std::process::exit(0);
    });
}

/// Runs `main` on a tokio runtime with this number of threads.
pub fn on_tokio<T>(threads: usize, main: impl Future<Output = T>) -> T {
    let mut builder = match threads {
        1 => tokio::runtime::Builder::new_current_thread(),
        _ => tokio::runtime::Builder::new_multi_thread(),
    };
    let runtime = builder.worker_threads(threads).enable_all().build();
    runtime.expect("a runtime starts").block_on(main)
}

/// Runs a pattern briefly as a warm-up, and then completely. Returns the result of the second run.
pub async fn warmed<F: Future<Output = f64>>(load: Load, play: impl Fn(Load) -> F) -> f64 {
    let scale = load.scale * WARM_UP;
    play(Load { scale, ..load }).await;
    play(load).await
}

/// Returns the nanoseconds per operation since `began`.
pub fn each(began: Instant, count: u64) -> f64 {
    began.elapsed().as_nanos() as f64 / count as f64
}

/// Signals the end of a pattern after the last of several actors has called it.
#[derive(Debug, Clone)]
pub struct Countdown(Arc<(AtomicU64, Notify)>);

impl Countdown {
    /// Creates a countdown for this number of calls.
    pub fn new(from: u64) -> Countdown {
        Countdown(Arc::new((AtomicU64::new(from), Notify::new())))
    }

    /// Counts down by one.
    pub fn down(&self) {
        if self.0.0.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.0.1.notify_one();
        }
    }

    /// Waits until the countdown is zero.
    pub async fn done(&self) {
        self.0.1.notified().await;
    }
}

/// A fast random number generator (xorshift). All peers use the same one.
#[derive(Debug)]
pub struct Random(u64);

impl Random {
    /// Creates the generator of an actor.
    pub fn of(number: u64) -> Random {
        Random(number * 7919 + 13)
    }

    /// Returns a number below `bound`, which must be at least 1.
    pub fn below(&mut self, bound: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        ((self.0 >> 11) % bound as u64) as usize
    }
}

/// Uses CPU time.
pub fn burn(state: u64) -> u64 {
    let mut state = state;
    for _ in 0..BURN_STEPS {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
    }
    std::hint::black_box(state)
}

/// Sends `count` requests from one task, with `in_flight` at the same time.
pub async fn ask_from_one<F: Future<Output = ()>>(
    count: u64,
    in_flight: u64,
    ask: impl Fn(u64) -> F,
) {
    if in_flight == 1 {
        for number in 0..count {
            ask(number).await;
        }
        return;
    }
    let asks = futures::stream::iter(0..count).map(ask);
    asks.buffer_unordered(in_flight as usize).for_each(|()| async {}).await;
}

/// Returns the resident memory of this OS process in bytes, without pages of code.
pub fn resident_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
    let kib = line.map_or("", |rest| rest.trim_end_matches("kB").trim());
    kib.parse::<u64>().unwrap_or_default() * 1024
}

/// Measures `case` and prints the result. One-way messages are sent with `tell`, and `came` returns
/// how many have arrived. Requests are sent with `ask`.
///
/// # Panics
/// Panics if messages were lost.
pub async fn measure_remote(
    peer: &str,
    case: &Case,
    tell: impl AsyncFn(),
    came: impl AsyncFn() -> u64,
    ask: impl AsyncFn(),
) {
    if case.in_flight == 0 {
        let before = came().await;
        let began = Instant::now();
        for _ in 0..case.count {
            tell().await;
        }
        let after = came().await;
        let elapsed = began.elapsed();
        assert_eq!(after - before, case.count, "messages were lost");
        return print_remote(peer, case, elapsed, None);
    }
    ask().await;
    let latency = std::cell::RefCell::new(histogram());
    let began = Instant::now();
    let asks = ask_from_one(case.count, case.in_flight, |_| async {
        let sent = Instant::now();
        ask().await;
        latency.borrow_mut().record(sent.elapsed().as_nanos() as u64).unwrap_or_default();
    });
    asks.await;
    print_remote(peer, case, began.elapsed(), Some(&latency.borrow()));
}
