//! Finds the forwarders of other machines that this one cannot reach, also while no client uses them.
//!
//! Machines with instances are probed in turn. One that has failed, for a probe or a client, is probed in every round
//! until it answers. Only a probe that keeps failing is reported, so a restart or a busy moment is not.

use std::io::ErrorKind::{HostUnreachable, NetworkUnreachable, TimedOut};
use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use small_code::{SortedMap, SortedSet};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use crate::peers::{CONNECT, dial};
use crate::relay::now_ms;
use crate::session::Shared;
use crate::targets::Target;

/// Pause between two rounds of probes.
const ROUND: Duration = Duration::from_secs(2);
/// Number of rounds after which the next machine has its turn. Limits the probes that one machine of a large cluster
/// receives.
const ROUNDS_PER_TURN: u64 = 5;
/// Maximum number of failing machines that are followed.
const SUSPECTS_MAX: usize = 16;
/// Number of consecutive failed probes before a machine is reported.
const FAILURES_MIN: u32 = 3;
/// Minimum time from the first failed probe to the last before a machine is reported, in milliseconds.
const FAILING_MIN_MS: u64 = 9_000;
/// Pause between two checks of the machine of a host.
const MONITOR: Duration = Duration::from_millis(500);

/// A forwarder of another machine that does not accept the connections of this one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unreachable {
    /// Address of that forwarder.
    pub forwarder: SocketAddr,
    /// Result of the last probe.
    pub failure: PeerFailure,
}

/// Why the probe of a forwarder has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerFailure {
    /// The connection has failed or timed out.
    NoAnswer,
    /// The two machines do not accept each other's secret or certificate.
    Denied,
}

/// Decides which forwarders are probed and reported. Pure.
#[derive(Debug, Default)]
pub(crate) struct Reachability {
    suspects: SortedMap<SocketAddr, Suspect>,
    round: u64,
}

#[derive(Debug, Default)]
struct Suspect {
    failures: u32,
    /// Time of the first failed probe. `None`: only a client has failed so far.
    since_ms: Option<u64>,
    /// `None`: it has not failed for long enough.
    reported: Option<PeerFailure>,
}

impl Reachability {
    /// Probes a forwarder in every round until it answers.
    pub(crate) fn suspect(&mut self, forwarder: SocketAddr) {
        if self.suspects.len() < SUSPECTS_MAX {
            self.suspects.entry(forwarder).or_default();
        }
    }

    /// Begins a round, and returns the forwarders to probe. `offset` differs between machines, which spreads their
    /// probes.
    fn next_round(&mut self, peers: &SortedSet<SocketAddr>, offset: u64) -> SortedSet<SocketAddr> {
        self.suspects.retain(|peer, _| peers.contains(peer));
        let mut due: SortedSet<SocketAddr> = self.suspects.keys().copied().collect();
        if !peers.is_empty() {
            if self.round.is_multiple_of(ROUNDS_PER_TURN) {
                let turn = (offset + self.round / ROUNDS_PER_TURN) % peers.len() as u64;
                due.extend(peers.iter().nth(turn as usize));
            }
            self.round += 1;
        }
        due
    }

    fn record(&mut self, forwarder: SocketAddr, result: Result<(), PeerFailure>, now_ms: u64) {
        let Err(failure) = result else {
            self.suspects.remove(&forwarder);
            return;
        };
        self.suspect(forwarder);
        if let Some(suspect) = self.suspects.get_mut(&forwarder) {
            suspect.failures = suspect.failures.saturating_add(1);
            let since_ms = *suspect.since_ms.get_or_insert(now_ms);
            let lasts = suspect.failures >= FAILURES_MIN && now_ms >= since_ms + FAILING_MIN_MS;
            suspect.reported = lasts.then_some(failure);
        }
    }

    fn unreachable(&self) -> Vec<Unreachable> {
        let reported = self.suspects.iter().filter_map(|(forwarder, suspect)| {
            Some(Unreachable { forwarder: *forwarder, failure: suspect.reported? })
        });
        reported.collect()
    }
}

/// Probes other forwarders until a successor takes over. See [`Event::Unreachable`](crate::Event::Unreachable) for when
/// `report` is called.
pub(crate) async fn probe_peers(shared: Arc<Shared>, report: impl Fn(Vec<Unreachable>)) {
    let offset = u64::from(fastrand::u32(..));
    let mut had_any = false;
    loop {
        sleep(ROUND).await;
        if *shared.retired.borrow() {
            return;
        }
        let mut peers = shared.targets.forwarders();
        let own = *shared.own.lock();
        peers.retain(|peer| Some(*peer) != own);
        let due = shared.reachability.lock().next_round(&peers, offset);
        let mut probes = JoinSet::new();
        for peer in due {
            let shared = shared.clone();
            probes.spawn(async move {
                let result = shared.peers.probe(own.unwrap_or(peer), peer).await;
                if result == Err(PeerFailure::NoAnswer) {
                    shared.targets.unreachable(peer, now_ms());
                }
                shared.reachability.lock().record(peer, result, now_ms());
            });
        }
        probes.join_all().await;
        let unreachable = shared.reachability.lock().unreachable();
        let has_any = !unreachable.is_empty();
        if std::mem::replace(&mut had_any, has_any) || has_any {
            report(unreachable);
        }
    }
}

/// Checks the machine of a remote host while connections lead to it. TCP would report its loss only after a minute.
pub(crate) async fn monitor(host: Weak<Target>) {
    loop {
        sleep(MONITOR).await;
        let Some(host) = host.upgrade() else { return };
        if host.load(now_ms()).open == 0 && !host.is_lost.load(Relaxed) {
            continue;
        }
        let forwarder = host.backend.forwarder;
        let mut is_lost = is_silent(forwarder).await;
        if is_lost {
            is_lost = is_silent(forwarder).await; // a single packet may have been dropped
        }
        host.is_lost.store(is_lost, Relaxed);
        if is_lost {
            host.avoid_as_unreachable(now_ms());
            host.losses.notify_waiters();
        }
    }
}

/// Returns true, after [`CONNECT`], if a machine neither accepts nor refuses a connection. The kernel of an overloaded
/// machine still does.
async fn is_silent(forwarder: SocketAddr) -> bool {
    let end = Instant::now() + CONNECT;
    let error = dial(forwarder).await.err().map(|error| error.kind());
    let is_silent = matches!(error, Some(TimedOut | HostUnreachable | NetworkUnreachable));
    if is_silent {
        sleep_until(end).await;
    }
    is_silent
}

#[cfg(test)]
mod tests {

    use super::*;

    const FAILED: Result<(), PeerFailure> = Err(PeerFailure::NoAnswer);

    fn peer(number: u8) -> SocketAddr {
        ([10, 0, 0, number], 5049).into()
    }

    #[test]
    fn machines_take_turns_and_suspects_are_probed_in_every_round() {
        let (mut core, peers) = (Reachability::default(), [1, 2, 3].map(peer).into());
        let rounds = (0..3 * ROUNDS_PER_TURN).flat_map(|_| core.next_round(&peers, 1));
        assert_eq!(rounds.collect::<Vec<_>>(), [2, 3, 1].map(peer));
        core.suspect(peer(1));
        for _ in 0..ROUNDS_PER_TURN {
            assert!(core.next_round(&peers, 1).contains(&peer(1)));
        }
    }

    #[test]
    fn only_lasting_failures_are_reported() {
        let count_after = |probes: &[(u64, Result<(), PeerFailure>)]| {
            let mut core = Reachability::default();
            for (second, result) in probes {
                core.record(peer(1), *result, second * 1_000);
            }
            core.unreachable().len()
        };
        let lasting = [(0, FAILED), (5, FAILED), (10, FAILED)];
        assert_eq!(count_after(&lasting), 1);
        assert_eq!(count_after(&[&lasting[..], &[(12, Ok(()))]].concat()), 0);
        let restart = [0, 2, 4, 6].map(|second| (second, FAILED));
        assert_eq!(count_after(&restart), 0);
        let suspended = [(0, FAILED), (600, FAILED)];
        assert_eq!(count_after(&suspended), 0);
        let busy = [(0, FAILED), (5, Ok(())), (10, FAILED), (15, FAILED)];
        assert_eq!(count_after(&busy), 0);
    }

    #[test]
    fn machine_without_instances_is_forgotten() {
        let mut core = Reachability::default();
        for second in 0..20 {
            core.record(peer(1), FAILED, second * 1_000);
        }
        assert!(core.next_round(&SortedSet::new(), 0).is_empty());
        assert_eq!(core.unreachable(), []);
    }
}
