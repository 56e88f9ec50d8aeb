//! Detects the leader among a list of masters by asking all of them.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use libproc::{Node, Pid, Upid};
use tokio::sync::{Notify, watch};

use super::Leader;
use crate::masters::HostPort;
use crate::protocol::{ELECTION, Electing, WhoLeads};

/// Timeout for the reply of a master.
const ANSWER: Duration = Duration::from_secs(1);
/// Interval between requests while there is no leader.
const SEARCH: Duration = Duration::from_millis(250);
/// Interval between requests while there is a leader.
const LOOK: Duration = Duration::from_secs(5);

pub(super) struct Search {
    masters: Vec<HostPort>,
    node: Node,
    missed: Arc<Notify>,
    found: watch::Sender<Option<Leader>>,
}

impl Search {
    pub(super) fn new(
        masters: Vec<HostPort>,
        node: Node,
        missed: Arc<Notify>,
        found: watch::Sender<Option<Leader>>,
    ) -> Search {
        Search { masters, node, missed, found }
    }

    /// Searches until all receivers are dropped.
    pub(super) async fn run(self) {
        while !self.found.is_closed() {
            let leader = self.find_leader().await;
            let pause = if leader.is_some() { LOOK } else { SEARCH };
            self.found.send_if_modified(|known| {
                let other = *known != leader;
                if other {
                    tracing::info!(leader = ?leader.as_ref().map(|l| &l.pid), "leader detected");
                    known.clone_from(&leader);
                }
                other
            });
            tokio::select! {
                () = self.missed.notified() => tokio::time::sleep(SEARCH / 5).await,
                () = tokio::time::sleep(pause) => {}
                () = self.found.closed() => {}
            }
        }
    }

    /// Asks all masters at the same time.
    async fn find_leader(&self) -> Option<Leader> {
        first(self.masters.iter().map(|master| self.leader_at(master))).await
    }

    /// Asks all addresses of a name. It can have several, of one master or of different ones.
    async fn leader_at(&self, master: &HostPort) -> Option<Leader> {
        let addresses = tokio::time::timeout(ANSWER, master.look_up_all()).await;
        let addresses = addresses.ok()?.ok()?.into_iter();
        first(addresses.map(|address| self.ask(address))).await
    }

    /// Returns the master at an address if it claims to be the leader.
    async fn ask(&self, address: SocketAddr) -> Option<Leader> {
        let election: Pid<Electing> = Pid::assume(Upid::new(ELECTION, address).ok()?);
        let asked = tokio::time::timeout(ANSWER, self.node.ask(&election, WhoLeads {}));
        let answer = asked.await.ok()?.ok()?;
        answer.leader.filter(|_| answer.is_me).and_then(Leader::of)
    }
}

/// Returns the first leader that a future finds, without waiting for the others.
async fn first(asked: impl Iterator<Item: Future<Output = Option<Leader>>>) -> Option<Leader> {
    let asked: FuturesUnordered<_> = asked.collect();
    asked.filter_map(std::future::ready).next().await
}
