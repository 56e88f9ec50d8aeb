//! Detects the leader among a list of masters by asking all of them.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use libproc::{Node, Pid, Upid};
use tokio::sync::{Notify, watch};

use super::{Leader, publish};
use crate::masters::HostPort;
use crate::protocol::{ELECTION, Electing, WhoLeads};

/// Maximum duration of a search, and therefore of the wait for a slow master. The next search looks
/// up the names again.
const ANSWER: Duration = Duration::from_secs(5);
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
            publish(leader, &self.found);
            tokio::select! {
                biased;
                () = self.found.closed() => {}
                () = self.missed.notified() => tokio::time::sleep(SEARCH / 5).await,
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    /// Asks all masters at the same time, so that a silent one does not delay the others.
    async fn find_leader(&self) -> Option<Leader> {
        let found = first(self.masters.iter().map(|master| self.leader_at(master)).collect());
        tokio::time::timeout(ANSWER, found).await.ok()?
    }

    /// Asks all addresses of a name. It can have several, of one master or of different ones.
    async fn leader_at(&self, master: &HostPort) -> Option<Leader> {
        let addresses = master.look_up_all().await.ok()?.into_iter();
        let asked = addresses.map(|address| self.ask_until_it_leads(address)).collect();
        first(asked).await
    }

    /// Returns the master at an address as soon as it claims to be the leader.
    async fn ask_until_it_leads(&self, address: SocketAddr) -> Option<Leader> {
        let election: Pid<Electing> = Pid::assume(Upid::new(ELECTION, address).ok()?);
        while !self.found.is_closed() {
            let answer = self.node.ask(&election, WhoLeads {}).await.ok();
            if let Some(info) =
                answer.filter(|answer| answer.is_me).and_then(|answer| answer.leader)
            {
                return Leader::of(info);
            }
            let known = self.found.borrow().as_ref().map(|leader| leader.pid.upid().address());
            if known == Some(address) {
                publish(None, &self.found);
            }
            tokio::time::sleep(SEARCH).await;
        }
        None
    }
}

/// Returns the first leader that a future finds, without waiting for the others.
async fn first(
    mut asked: FuturesUnordered<impl Future<Output = Option<Leader>>>,
) -> Option<Leader> {
    loop {
        if let Some(leader) = asked.next().await? {
            return Some(leader);
        }
    }
}
