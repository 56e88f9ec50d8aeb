//! Reports broken links between the hosts of a program with replicas. These hosts do not yield.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use entities::Store;
use libproc::Node;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::partition::SETTLED;
use super::ping::Pings;
use super::{Contact, RUNNING};
use crate::error::Result;

/// The hosts that renew their leases but answer no ping, and since when.
#[derive(Default)]
struct Silent(BTreeMap<SocketAddr, Instant>);

impl Silent {
    /// Returns those of the hosts that have been silent for [`SETTLED`] without interruption.
    fn observe(&mut self, hosts: &[SocketAddr], now: Instant) -> BTreeSet<SocketAddr> {
        self.0.retain(|host, _| hosts.contains(host));
        let is_settled = |host: &SocketAddr| *self.0.entry(*host).or_insert(now) + SETTLED <= now;
        hosts.iter().copied().filter(is_settled).collect()
    }
}

/// Keeps the unreachable hosts in `contact` up to date. Completes only if it cannot start.
pub(crate) async fn report_links(
    node: &Node,
    store: &Store,
    contact: &watch::Sender<Contact>,
) -> Result {
    let (mut pings, mut silent) = (Pings::start(node)?, Silent::default());
    loop {
        sleep(RUNNING).await;
        let mut hosts = store.hosts().await.unwrap_or_default(); // the replicas report their own outage
        let reached = pings.reached(hosts.clone()).await;
        hosts.retain(|host| *host != node.address() && !reached.contains(host));
        let unreachable = silent.observe(&hosts, Instant::now());
        contact.send_modify(|contact| contact.own.unreachable = unreachable);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lasting_silence_is_reported() {
        let [a, b] = [1, 2].map(|port| SocketAddr::from(([10, 0, 0, 1], port)));
        let (mut silent, start) = (Silent::default(), Instant::now());
        assert!(silent.observe(&[a, b], start).is_empty());
        assert!(silent.observe(&[a], start + SETTLED / 2).is_empty());
        assert_eq!(silent.observe(&[a, b], start + SETTLED), BTreeSet::from([a]));
        assert_eq!(silent.observe(&[b], start + SETTLED * 2), BTreeSet::from([b]));
    }
}
