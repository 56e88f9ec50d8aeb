//! Addresses of the replicas of a log.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use libproc::{Pid, Upid};
use paxos::NodeId;
use small_code::SortedMap;

use crate::options::UNKNOWN_ADDRESS;
use crate::protocol::Replication;

/// Maximum number of stored addresses. A log has far fewer replicas.
const BOOK_MAX: usize = 256;

/// Addresses of the replicas. Addresses given at startup take precedence over those that the leader
/// announces, but not over the address from which a replica sends its messages.
#[derive(Debug)]
pub(crate) struct Network {
    name: String,
    /// Given at startup, or replaced by the address of a sender.
    given: BTreeMap<NodeId, SocketAddr>,
    /// Replicas whose address changes only with [`set`](Network::set).
    pinned: BTreeSet<NodeId>,
    book: BTreeMap<NodeId, SocketAddr>,
    pids: SortedMap<NodeId, Pid<Replication>>,
}

impl Network {
    pub(crate) fn new(
        name: &str,
        mut given: BTreeMap<NodeId, SocketAddr>,
        noted: BTreeMap<NodeId, SocketAddr>,
    ) -> Network {
        given.retain(|_, address| *address != UNKNOWN_ADDRESS);
        let mut network = Network {
            name: name.to_owned(),
            given: BTreeMap::new(),
            pinned: BTreeSet::new(),
            book: BTreeMap::new(),
            pids: SortedMap::new(),
        };
        for (node, address) in noted.into_iter().chain(given.clone()) {
            network.note(node, address);
        }
        network.given = given;
        network
    }

    /// Records the address of a replica. Returns true if it is new.
    pub(crate) fn note(&mut self, node: NodeId, address: SocketAddr) -> bool {
        let is_known = self.book.get(&node) == Some(&address);
        let is_full = self.book.len() >= BOOK_MAX && !self.book.contains_key(&node);
        if is_known || is_full || self.given.contains_key(&node) {
            return false;
        }
        let Ok(upid) = Upid::new(&self.name, address) else {
            return false;
        };
        self.book.insert(node, address);
        self.pids.insert(node, Pid::assume(upid));
        true
    }

    /// Replaces the address of a replica, as if it had been given at startup. Returns true if it is new.
    pub(crate) fn set(&mut self, node: NodeId, address: SocketAddr, is_pinned: bool) -> bool {
        self.given.remove(&node);
        self.pinned.remove(&node);
        let is_new = self.note(node, address);
        if self.address(node) == Some(address) {
            self.given.insert(node, address);
            self.pinned.extend(is_pinned.then_some(node));
        }
        is_new
    }

    /// Returns false if a replica is pinned to another address.
    pub(crate) fn admits(&self, node: NodeId, address: SocketAddr) -> bool {
        !self.pinned.contains(&node) || self.address(node) == Some(address)
    }

    /// Records the address from which a replica has sent a message. Returns true if it is new: the
    /// replica has moved.
    pub(crate) fn heard_from(&mut self, node: NodeId, address: SocketAddr) -> bool {
        if self.book.get(&node) == Some(&address) {
            return false;
        }
        let given = self.given.remove(&node);
        let is_new = self.note(node, address);
        if let Some(given) = given {
            tracing::info!(replica = node.0, from = %given, to = %address, "replica has a new address");
            self.given.insert(node, if is_new { address } else { given });
        }
        is_new
    }

    pub(crate) fn pid(&self, node: NodeId) -> Option<&Pid<Replication>> {
        self.pids.get(&node)
    }

    pub(crate) fn address(&self, node: NodeId) -> Option<SocketAddr> {
        self.book.get(&node).copied()
    }

    pub(crate) fn book(&self) -> &BTreeMap<NodeId, SocketAddr> {
        &self.book
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pinned_replica_is_admitted_only_at_its_address() {
        let address = |last| SocketAddr::from(([10, 0, 0, last], 5050));
        let given = [(NodeId(1), UNKNOWN_ADDRESS), (NodeId(2), UNKNOWN_ADDRESS)].into();
        let mut network = Network::new("log", given, [(NodeId(2), address(7))].into());
        assert_eq!(*network.book(), [(NodeId(2), address(7))].into());
        assert!(network.set(NodeId(2), address(2), false));
        assert!(network.admits(NodeId(2), address(7)));
        assert!(!network.set(NodeId(2), address(2), true));
        assert!(network.admits(NodeId(2), address(2)) && !network.admits(NodeId(2), address(7)));
        assert!(!network.note(NodeId(2), address(7)));
    }

    #[test]
    fn moved_replica_is_reached_at_its_new_address() {
        let address = |last| SocketAddr::from(([10, 0, 0, last], 5050));
        let given = [(NodeId(1), address(1)), (NodeId(2), address(2))].into();
        let mut network = Network::new("log", given, [(NodeId(2), address(7))].into());
        assert_eq!(network.address(NodeId(2)), Some(address(2)), "the stored one is older");
        assert!(!network.note(NodeId(2), address(7)), "others may not have noticed the change");
        assert!(!network.heard_from(NodeId(2), address(2)));
        assert!(network.heard_from(NodeId(2), address(3)));
        assert!(!network.note(NodeId(2), address(2)));
        assert_eq!(network.address(NodeId(2)), Some(address(3)));
        let pid = network.pid(NodeId(2)).map(|pid| pid.upid().address());
        assert_eq!(pid, Some(address(3)));
    }
}
