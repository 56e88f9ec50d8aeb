//! Peers with several addresses: of a container, a service or another network interface.

use std::net::SocketAddr;
use std::sync::Arc;

use super::peer::Peer;

/// Further addresses of a peer, besides the one it was first reached at.
#[derive(Default)]
pub(crate) struct Names {
    /// Address that the peer gives as its own.
    pub(crate) own: Option<SocketAddr>,
    /// Other addresses that map to this peer.
    pub(crate) others: Vec<SocketAddr>,
}

impl Peer {
    /// Changes the addresses of this peer.
    pub(crate) fn update_aliases<T>(&self, change: impl FnOnce(&mut Names) -> T) -> T {
        change(&mut self.names.lock())
    }

    /// Takes over the queued messages of `other`, which turned out to be the same node. `other`
    /// accepts no further messages. Returns false if it has a connection of its own.
    pub(crate) fn take_over(self: &Arc<Self>, other: &Peer) -> bool {
        let Some(mut waiting) = other.retire_as_duplicate() else {
            return false;
        };
        let mut state = self.lock();
        if state.needs_single_frames() {
            waiting.outbox.expand();
        }
        state.outbox.take_over(waiting.outbox);
        state.transfers.take_over(waiting.transfers);
        state.asks.extend(waiting.asks);
        for (id, mut watchers) in waiting.links {
            state.links.entry(id).or_default().append(&mut watchers);
        }
        state.awaiting.extend(waiting.awaiting);
        state.wake_connecting();
        self.send_transfers(state);
        true
    }
}
