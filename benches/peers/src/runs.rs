//! Runs a peer in OS processes of its own, and parses its output.

use std::io::{self, BufRead as _, BufReader};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use anyhow::{Context, bail};

use crate::machines::{Machines, Side};
use crate::peers::{self, Peer};

/// Maximum duration of one pattern.
const RUN_MAX: Duration = Duration::from_secs(120);
/// Maximum time until a server listens.
const LISTEN_MAX: Duration = Duration::from_secs(60);

/// A result printed by a peer.
#[derive(Debug, Clone, PartialEq)]
pub struct Figure {
    /// The pattern or case.
    pub name: String,
    /// Nanoseconds per operation, or bytes.
    pub value: f64,
    /// The 50th, 99th and 99.9th percentile in nanoseconds.
    pub percentiles: Option<[f64; 3]>,
}

/// Runs `pattern` once with this number of threads. Returns no results if the peer does not support
/// it.
///
/// # Errors
/// Fails if the peer fails or takes too long.
pub fn local(
    peer: &Peer,
    target: &Path,
    pattern: &str,
    threads: usize,
    scale: f64,
) -> anyhow::Result<Vec<Figure>> {
    let words = ["local", pattern, &threads.to_string(), &scale.to_string()];
    output(peer.command(target, threads, &words))
}

/// Measures `case` once, with new servers: on this machine, or between `machines`.
///
/// # Errors
/// Fails if client or server fail or take too long.
pub fn remote(
    peer: &Peer,
    target: &Path,
    case: &str,
    scale: f64,
    machines: Option<&Machines>,
) -> anyhow::Result<Vec<Figure>> {
    let count = (peer.count(case) as f64 * scale) as u64;
    let tls = peer.machines == peers::Machines::Only { tls: true };
    let place = |side, command: Command| match machines {
        Some(machines) => machines.place(side, &command, tls),
        None => command,
    };
    let (mut servers, mut ports) = (Vec::new(), Vec::new());
    for _ in 0..peers::servers(case) {
        let port = free_port()?.to_string();
        let mut command = place(Side::Server, peer.command(target, 1, &["serve", &port]));
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut server = Ending(command.spawn().context("could not start the server")?);
        listening(&mut server.0)?;
        servers.push(server);
        ports.push(port);
    }
    let count = count.max(1).to_string();
    let command = peer.command(target, 1, &["remote", &ports.join(","), case, &count]);
    output(place(Side::Client, command))
}

/// An OS process that is killed when this is dropped.
pub struct Ending(pub Child);

impl Drop for Ending {
    fn drop(&mut self) {
        // It may have exited already. Waiting avoids a zombie.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn free_port() -> io::Result<u16> {
    Ok(TcpListener::bind("127.0.0.1:0")?.local_addr()?.port())
}

/// Waits until `child` prints that it is listening.
fn listening(child: &mut Child) -> anyhow::Result<()> {
    let stdout = child.stdout.take().context("its standard output is a pipe")?;
    let (say, said) = mpsc::channel();
    thread::spawn(move || {
        for line in BufReader::new(stdout).lines().map_while(Result::ok) {
            if line.starts_with("listening") {
                // The caller may have stopped waiting. Keep reading, so that the process does not
                // block.
                let _ = say.send(());
            }
        }
    });
    said.recv_timeout(LISTEN_MAX).context("the server did not start listening in time")
}

/// Runs `command`, and returns its results if it succeeds.
fn output(mut command: Command) -> anyhow::Result<Vec<Figure>> {
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = Ending(command.spawn().context("could not start")?);
    let read = |from: Option<Box<dyn io::Read + Send>>| {
        thread::spawn(move || {
            let mut text = String::new();
            // Output that is not valid UTF-8 contains no results.
            let _ = from.map(|mut from| from.read_to_string(&mut text));
            text
        })
    };
    let stdout = read(child.0.stdout.take().map(|from| Box::new(from) as _));
    let stderr = read(child.0.stderr.take().map(|from| Box::new(from) as _));
    let (say, said) = mpsc::channel();
    let waiting = thread::spawn(move || drop(say.send(stdout.join())));
    let Ok(Ok(text)) = said.recv_timeout(RUN_MAX) else {
        bail!("timed out after {} s", RUN_MAX.as_secs());
    };
    drop(waiting.join());
    let status = child.0.wait()?;
    if !status.success() {
        let errors = stderr.join().unwrap_or_default();
        let last: Vec<&str> = errors.lines().rev().take(3).collect();
        bail!("{status}: {}", last.join(" / "));
    }
    Ok(text.lines().filter_map(figure).collect())
}

/// Parses a line of the form `peer name threads value [p50 p99 p999]`.
fn figure(line: &str) -> Option<Figure> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let number = |place: usize| words.get(place)?.parse::<f64>().ok();
    let percentiles = match (number(4), number(5), number(6)) {
        (Some(p50), Some(p99), Some(p999)) => Some([p50, p99, p999]),
        _ => None,
    };
    let value = number(3).filter(|value| value.is_finite())?;
    let name = (*words.get(1)?).to_owned();
    Some(Figure { name, value, percentiles })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_parsed_with_and_without_percentiles() {
        let plain = figure("caf ring 2 250.50").expect("a valid result");
        assert_eq!((plain.name.as_str(), plain.value), ("ring", 250.5));
        assert_eq!(plain.percentiles, None);
        let full = figure("caf-io ask-100 1 8000.00 7000 9000 12000").expect("a valid result");
        assert_eq!(full.percentiles, Some([7000.0, 9000.0, 12_000.0]));
    }

    #[test]
    fn other_output_is_ignored() {
        for line in ["", "listening", "warning: something else", "caf ring 2 NaN"] {
            assert_eq!(figure(line), None, "{line}");
        }
    }
}
