//! Links between processes of different nodes.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use super::peer::{Peer, State};
use crate::envelope::System;
use crate::link::{ExitReason, Exited};
use crate::node::Node;
use crate::pid::Upid;
use crate::table::Handle;

/// A peer to notify of an exit.
pub(crate) struct PeerWatch {
    pub(crate) peer: Arc<Peer>,
    pub(crate) epoch: u64,
}

impl PeerWatch {
    pub(crate) fn tell(self, upid: &Upid, reason: &ExitReason) {
        self.peer.on_connection(self.epoch, |state| {
            state.watched.remove(upid.id());
            state.outbox.exited(upid.id(), reason);
        });
    }
}

impl Peer {
    /// Links a local process to a remote one. Returns false if the node has dropped this peer.
    pub(crate) fn link(self: &Arc<Self>, watcher: Handle, to: &Upid) -> bool {
        let mut state = self.lock();
        if state.is_retired() {
            return false;
        }
        let watchers = state.links.entry(to.id().into()).or_default();
        let first = watchers.is_empty();
        watchers.insert((watcher, to.address()));
        if first {
            state.outbox.link(to.id());
        }
        self.sent(state);
        true
    }

    pub(crate) fn unlink(self: &Arc<Self>, watcher: Handle, to: &Upid) {
        let id = to.id();
        let mut state = self.lock();
        let Some(watchers) = state.links.get_mut(id) else {
            return;
        };
        watchers.remove(&(watcher, to.address()));
        if watchers.is_empty() {
            state.links.remove(id);
            state.outbox.unlink(id);
            self.sent(state);
        }
    }

    /// Handles the exit of the peer's process `id`. Returns the local processes to notify, with the
    /// reason.
    pub(super) fn exited(
        &self,
        epoch: u64,
        id: &str,
        reason: &ExitReason,
    ) -> Vec<(Handle, System)> {
        let mut state = self.lock();
        let watchers = match state.is_epoch(epoch) {
            true => state.links.remove(id),
            false => None,
        };
        drop(state);
        exits(id, watchers.unwrap_or_default(), reason).collect()
    }

    /// Handles a link from a process of the peer to a local one.
    pub(crate) fn watch(self: &Arc<Self>, epoch: u64, id: &str) {
        let watch = PeerWatch { peer: self.clone(), epoch };
        match self.node().watch_for(id, watch) {
            Some(at) => {
                self.on_connection(epoch, |state| {
                    state.watched.insert(id.into(), at);
                });
            }
            None => {
                let gone = |state: &mut State| state.outbox.exited(id, &ExitReason::NoProcess);
                self.on_connection(epoch, gone);
            }
        }
    }

    pub(crate) fn unwatch(&self, epoch: u64, id: &str) {
        let mut at = None;
        self.on_connection(epoch, |state| at = state.watched.remove(id));
        if let Some(at) = at {
            self.node().forget_peer(at, self.address());
        }
    }
}

/// Notifies local processes of the exit of `id`. Each link names the peer by the address it was
/// created with.
pub(super) fn tell(
    node: &Node,
    id: Box<str>,
    watchers: BTreeSet<(Handle, SocketAddr)>,
    reason: &ExitReason,
) {
    for (watcher, exited) in exits(&id, watchers, reason) {
        node.send_system(watcher, exited);
    }
}

fn exits(
    id: &str,
    watchers: BTreeSet<(Handle, SocketAddr)>,
    reason: &ExitReason,
) -> impl Iterator<Item = (Handle, System)> {
    watchers.into_iter().map(move |(watcher, address)| {
        let exited = Exited { upid: Upid::elsewhere(id, address), reason: reason.clone() };
        (watcher, System::Exited(Box::new(exited)))
    })
}
