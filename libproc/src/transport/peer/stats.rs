//! What is queued between a node and a peer, for status pages and for the reader of the connection.

use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;

use serde::Serialize;

use super::{Peer, Phase};

/// Bytes queued between a node and one of its peers, returned by [`Node::backlogs`](crate::Node::backlogs).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Backlog {
    /// Address of the peer.
    pub peer: SocketAddr,
    /// Bytes of messages and answers that are queued or being written.
    pub unsent_bytes: u64,
    /// Bytes received from the peer for processes whose mailbox is full.
    pub held_bytes: u64,
}

/// Statistics of a peer.
pub(crate) struct PeerStats {
    pub(crate) address: SocketAddr,
    pub(crate) phase: &'static str,
    /// Bytes queued for the peer.
    pub(crate) outbox_bytes: usize,
    /// Asks waiting for an answer of the peer.
    pub(crate) asks: usize,
}

impl Peer {
    /// Returns two flags: whether asks of the peer are refused, and whether its ordered
    /// frames must not be processed because it does not read what they cause.
    pub(in crate::transport) fn pressure(&self, epoch: u64) -> (bool, bool) {
        let state = self.state.lock();
        let outbox = &state.outbox;
        match state.is_epoch(epoch) {
            true => (outbox.is_unread(), outbox.is_overfull()),
            false => (false, false),
        }
    }

    /// True if the data queued in reply to this peer exceeds the hard limit.
    pub(in crate::transport) fn exceeds_hard_limit(&self, epoch: u64) -> bool {
        let state = self.state.lock();
        state.is_epoch(epoch) && state.outbox.exceeds_hard_limit()
    }

    /// Sets the number of bytes held back because of full mailboxes.
    pub(in crate::transport) fn set_held(&self, bytes: usize) {
        self.held.store(bytes, Relaxed);
    }

    pub(crate) fn stats(&self) -> PeerStats {
        let state = self.state.lock();
        PeerStats {
            address: self.address,
            phase: match state.phase {
                Phase::Idle => "idle",
                Phase::Dialing => "dialing",
                Phase::Connected => "connected",
                Phase::Retired => "retired",
            },
            outbox_bytes: state.outbox.queued() + state.transfers.bytes(),
            asks: state.asks.len(),
        }
    }

    /// Returns the bytes queued between the node and this peer.
    pub(crate) fn backlog(&self) -> Backlog {
        let unsent = self.stats().outbox_bytes;
        Backlog {
            peer: self.address,
            unsent_bytes: unsent as u64,
            held_bytes: self.held.load(Relaxed) as u64,
        }
    }
}
