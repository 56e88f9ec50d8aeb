//! Finds published TCP ports of this machine that other machines cannot reach, usually because of its firewall.
//!
//! The forwarder asks that of another machine to connect to these ports. That one first announces the address from
//! which it connects, so that the connections are closed here and never reach a program. It only connects to the
//! machine that asks.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use networks::{Firewall, Ruleset};
use serde::{Deserialize, Serialize};
use small_code::{SortedMap, SortedSet};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpSocket;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};

use crate::relay::{Link, now_ms};
use crate::request::Connect;
use crate::session::Shared;

/// Pause between two rounds. A port that has failed is probed in each.
const ROUND: Duration = Duration::from_secs(2);
/// Interval at which a port that works is probed, in milliseconds.
const INTERVAL_MS: u64 = 30_000;
/// Maximum number of ports in one request.
const PORTS_MAX: usize = 64;
/// Number of consecutive failed probes before a port is reported.
const FAILURES_MIN: u32 = 3;
/// Maximum time to connect to a port. Includes one repetition of a lost packet.
const CONNECT: Duration = Duration::from_secs(2);
/// Maximum time for the whole exchange.
const EXCHANGE: Duration = Duration::from_secs(10);
/// Time for the threads of this process to accept the connections of a probe.
const ACCEPT: Duration = Duration::from_millis(500);

/// Published ports that another machine cannot reach, although it reaches this forwarder.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockedPorts {
    /// Numbers of the TCP ports, in order.
    pub ports: Vec<u16>,
    /// Address of the other machine.
    pub from: IpAddr,
    /// Firewall of this machine. `None`: it is unknown.
    pub firewall: Option<Firewall>,
}

/// Decides which ports are probed and reported. Pure.
#[derive(Debug, Default)]
struct Probes(SortedMap<u16, Probe>);

#[derive(Debug, Default)]
struct Probe {
    due_ms: u64,
    failures: u32,
}

impl Probes {
    /// Returns those of the open ports that are probed now.
    fn due(&mut self, open: &BTreeSet<u16>, now_ms: u64) -> Vec<u16> {
        self.0.retain(|port, _| open.contains(port));
        let times = open.iter().map(|port| (self.0.entry(*port).or_default().due_ms, *port));
        let due: SortedSet<(u64, u16)> = times.filter(|(due_ms, _)| *due_ms <= now_ms).collect();
        due.into_iter().map(|(_, port)| port).take(PORTS_MAX).collect()
    }

    /// Records a probe. `is_blocked` is also false if no machine has tried the port.
    fn record(&mut self, port: u16, is_blocked: bool, now_ms: u64) {
        let probe = self.0.entry(port).or_default();
        *probe = match is_blocked {
            true => Probe { due_ms: now_ms, failures: probe.failures.saturating_add(1) },
            false => Probe { due_ms: now_ms + INTERVAL_MS, failures: 0 },
        };
    }

    fn has_failures(&self) -> bool {
        self.0.values().any(|probe| probe.failures > 0)
    }

    fn blocked(&self) -> Vec<u16> {
        let blocked = self.0.iter().filter(|(_, probe)| probe.failures >= FAILURES_MIN);
        blocked.map(|(port, _)| *port).collect()
    }
}

/// Lets other machines probe the published ports, until a successor takes over. Calls `report` when the result changes.
pub(crate) async fn probe_ports(shared: Arc<Shared>, report: impl Fn(Option<BlockedPorts>)) {
    let (mut probes, mut reported, mut helper) = (Probes::default(), Vec::new(), None);
    loop {
        sleep(ROUND).await;
        if *shared.retired.borrow() {
            return;
        }
        let Some(own) = *shared.own.lock() else { continue };
        let due = probes.due(&shared.public_ports.lock(), now_ms());
        // A firewall may block only some machines.
        if !due.is_empty() && !probes.has_failures() {
            helper = other_machine(&shared, own.ip());
        }
        if let Some(helper) = helper.filter(|_| !due.is_empty()) {
            let asked = timeout(EXCHANGE, ask(&shared, own, helper, &due)).await;
            *shared.probing_from.write() = None;
            let blocked = asked.ok().flatten().unwrap_or_default();
            for port in due {
                probes.record(port, blocked.contains(&port), now_ms());
            }
        }
        let ports = probes.blocked();
        if ports == reported {
            continue;
        }
        reported.clone_from(&ports);
        let Some(from) = helper.filter(|_| !ports.is_empty()).map(|helper| helper.ip()) else {
            report(None);
            continue;
        };
        let firewall = spawn_blocking(|| Ruleset::read()?.firewall()).await.ok().flatten();
        report(Some(BlockedPorts { ports, from, firewall }));
    }
}

/// Chooses the forwarder of another machine: one with instances, or the one that has probed this forwarder last.
fn other_machine(shared: &Shared, own: IpAddr) -> Option<SocketAddr> {
    let known = shared.targets.forwarders().into_iter().chain(*shared.last_prober.lock());
    let others = known.filter(|other| other.ip() != own && !other.ip().is_loopback());
    fastrand::choice(others.collect::<Vec<_>>())
}

/// Returns the ports that another forwarder cannot reach. `None`: it has not tried them, as those of earlier versions.
async fn ask(
    shared: &Shared,
    own: SocketAddr,
    helper: SocketAddr,
    ports: &[u16],
) -> Option<Vec<u16>> {
    let connect = Connect { call_back: ports.to_vec(), ..Connect::probe(own, helper) };
    let (mut link, _) = shared.peers.open(helper, &connect).await.ok()?;
    let from = SocketAddr::new(helper.ip(), link.read_u16().await.ok()?);
    *shared.probing_from.write() = Some(from);
    link.write_u8(1).await.ok()?;
    link.flush().await.ok()?;
    let mut blocked = Vec::new();
    for _ in 0..link.read_u8().await.ok()? {
        blocked.push(link.read_u16().await.ok()?);
    }
    sleep(ACCEPT).await;
    Some(blocked)
}

/// Connects to the ports that the forwarder at the other end of `link` has requested.
pub(crate) async fn call_back(mut link: Link, request: &Connect) {
    let (own, to, ports) = (request.server.ip(), request.client.ip(), &request.call_back);
    let exchange = async {
        // Keeps real clients from getting the port until the other side has forgotten it.
        let reserved = socket_at(SocketAddr::new(own, 0))?;
        let from = reserved.local_addr()?;
        link.write_u16(from.port()).await?;
        link.flush().await?;
        link.read_u8().await?;
        let mut attempts = JoinSet::new();
        for port in ports.iter().copied().take(PORTS_MAX) {
            let connecting = socket_at(from)?.connect(SocketAddr::new(to, port));
            attempts.spawn(async move {
                (!matches!(timeout(CONNECT, connecting).await, Ok(Ok(_)))).then_some(port)
            });
        }
        let blocked: Vec<u16> = attempts.join_all().await.into_iter().flatten().collect();
        let mut answer = vec![blocked.len() as u8];
        answer.extend(blocked.into_iter().flat_map(u16::to_be_bytes));
        link.write_all(&answer).await?;
        link.flush().await?;
        link.read_u8().await
    };
    let _: Result<io::Result<u8>, _> = timeout(EXCHANGE, exchange).await; // ends when the other side disconnects
}

fn socket_at(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_is_reported_after_repeated_failures_until_it_works_or_closes() {
        let (mut probes, open) = (Probes::default(), BTreeSet::from([80, 443, 8000]));
        assert_eq!(probes.due(&open, 0), [80, 443, 8000]);
        probes.record(80, false, 0);
        for round in 0..u64::from(FAILURES_MIN) {
            assert!(probes.blocked().is_empty());
            assert_eq!(probes.due(&open, round), [443, 8000]);
            probes.record(443, true, round);
            probes.record(8000, true, round);
        }
        assert_eq!(probes.blocked(), [443, 8000]);
        probes.record(443, false, 10);
        assert_eq!(probes.blocked(), [8000]);
        assert_eq!(probes.due(&BTreeSet::from([80, 443]), INTERVAL_MS), [80]);
        assert!(!probes.has_failures());
    }

    #[test]
    fn many_failing_ports_take_turns() {
        let (mut probes, open) = (Probes::default(), (1..=200).collect());
        for now_ms in 1..=12 {
            for port in probes.due(&open, now_ms) {
                probes.record(port, true, now_ms);
            }
        }
        assert_eq!(probes.blocked().len(), 200);
    }
}
