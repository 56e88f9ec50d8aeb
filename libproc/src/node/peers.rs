//! The peers of a node. A peer with several addresses is one entry under all of them.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;

use small_code::SortIndirect as _;

use super::Node;
use crate::transport::Peer;

/// Peers by address, including their aliases.
pub(super) type Peers = HashMap<SocketAddr, Arc<Peer>>;

impl Node {
    /// Returns every peer once, sorted by address.
    pub(crate) fn all_peers(&self) -> Vec<Arc<Peer>> {
        let peers = self.0.peers.lock();
        let first = peers.iter().filter(|(name, peer)| **name == peer.address());
        let mut all: Vec<Arc<Peer>> = first.map(|(_, peer)| peer.clone()).collect();
        drop(peers);
        all.sort_indirect_by_key(|peer| peer.address());
        all
    }

    /// Removes a peer if only the caller refers to it, so that the table does not grow with nodes
    /// that come and go.
    pub(crate) fn forget(&self, peer: &Arc<Peer>) {
        let mut peers = self.0.peers.lock();
        let others = peer.update_aliases(|names| names.others.len());
        if Arc::strong_count(peer) <= 2 + others && peer.retire() {
            let others = peer.update_aliases(|names| std::mem::take(&mut names.others));
            for name in others.into_iter().chain([peer.address()]) {
                remove(&mut peers, name, peer);
            }
        }
    }

    /// Removes the aliases of `peer` after it could not be reached at its main address. The node
    /// may still be reachable at the other ones, which are dialed separately from now on.
    pub(crate) fn remove_aliases(&self, peer: &Arc<Peer>) {
        let mut peers = self.0.peers.lock();
        if peer.update_aliases(|names| !names.others.is_empty()) && peer.retire() {
            let others = peer.update_aliases(|names| std::mem::take(&mut names.others));
            for name in others.into_iter().chain([peer.address()]) {
                remove(&mut peers, name, peer);
            }
        }
    }

    /// Adds the address that a node gives as its own to `peer`, unless it already belongs to
    /// another peer.
    pub(crate) fn add_alias(&self, peer: &Arc<Peer>, own: SocketAddr) {
        let mut peers = self.0.peers.lock();
        // Drop old aliases: the main address may lead to a different node now, as a service address
        // can.
        let before = peer.update_aliases(|names| {
            names.own = Some(own);
            std::mem::take(&mut names.others)
        });
        for name in before {
            remove(&mut peers, name, peer);
        }
        if own != self.address() && !peers.contains_key(&own) {
            tracing::info!(dialed = %peer.address(), %own, "peer has another address");
            peers.insert(own, peer.clone());
            peer.update_aliases(|names| names.others.push(own));
        }
    }

    /// Returns the peer that is connected to this incarnation of a node. An address would not
    /// identify it, because separate networks may use the same addresses.
    pub(crate) fn connected_to(&self, incarnation: u64) -> Option<Arc<Peer>> {
        let peers = self.0.peers.lock();
        let mut peers = peers.values();
        peers.find(|peer| peer.incarnation() == Some(incarnation)).cloned()
    }

    /// Makes `peer` an alias of `other`, which is the same node, and moves its queued messages
    /// there.
    pub(crate) fn merge_peers(&self, peer: &Arc<Peer>, other: &Arc<Peer>) {
        if Arc::ptr_eq(peer, other) {
            return;
        }
        // Stays locked, so that new messages are queued behind the moved ones.
        let mut peers = self.0.peers.lock();
        if other.take_over(peer) {
            let name = peer.address();
            peers.insert(name, other.clone());
            other.update_aliases(|names| names.others.push(name));
        }
    }

    /// Returns the incarnation of the node connected at `address`.
    pub(crate) fn incarnation_of(&self, address: SocketAddr) -> Option<u64> {
        let peer = self.0.peers.lock().get(&address).cloned();
        peer.and_then(|peer| peer.incarnation())
    }

    /// Returns the address that the node at `address` gives as its own, or `address` if unknown.
    pub(crate) fn own_address(&self, address: SocketAddr) -> SocketAddr {
        let peers = self.0.peers.lock();
        let peer = peers.get(&address);
        let own = peer.and_then(|peer| peer.update_aliases(|names| names.own));
        own.unwrap_or(address)
    }
}

/// Removes an address of `peer`, unless it belongs to another peer by now.
fn remove(peers: &mut Peers, name: SocketAddr, peer: &Arc<Peer>) {
    let is = |known: &Arc<Peer>| Arc::ptr_eq(known, peer);
    if peers.get(&name).is_some_and(is) {
        peers.remove(&name);
    }
}
