//! Links: notifications when a process exits.

use std::net::SocketAddr;

use super::Node;
use crate::link::{ExitReason, Watcher};
use crate::pid::Upid;
use crate::table::Handle;
use crate::transport::PeerWatch;
use crate::waiters::Waiters;

impl Node {
    pub(crate) fn link(&self, watcher: Handle, to: &Upid) {
        if to.address() != self.address() {
            while !self.peer(to.address()).link(watcher, to) {}
            return;
        }
        match self.locate(to) {
            Some(at) => self.watch(at, to, Watcher::Process(watcher)),
            None => Watcher::Process(watcher).tell(self, to, &ExitReason::NoProcess),
        }
    }

    pub(crate) fn unlink(&self, watcher: Handle, to: &Upid) {
        if to.address() != self.address() {
            let peer = self.0.peers.lock().get(&to.address()).cloned();
            return peer.into_iter().for_each(|peer| peer.unlink(watcher, to));
        }
        if let Some(at) = self.locate(to) {
            self.change_waiters(at, |waiters| waiters.unlink(watcher));
        }
    }

    /// Registers a link from a peer to the process `id`. Returns `None` if there is no such
    /// process.
    pub(crate) fn watch_for(&self, id: &str, watch: PeerWatch) -> Option<Handle> {
        let at = self.find(id)?;
        let upid = self.upid_at(at);
        self.watch(at, &upid, Watcher::Peer(watch));
        Some(at)
    }

    pub(crate) fn forget_peer(&self, at: Handle, address: SocketAddr) {
        self.change_waiters(at, |waiters| waiters.unwatch_peer(address));
    }

    /// Notifies `watcher` when the process at `at`, known as `upid`, exits, or immediately if it
    /// already has.
    pub(crate) fn watch(&self, at: Handle, upid: &Upid, watcher: Watcher) {
        if let Err(watcher) = self.watch_living(at, watcher) {
            watcher.tell(self, upid, &ExitReason::NoProcess);
        }
    }

    /// Notifies `watcher` when the process at `at` exits.
    ///
    /// # Errors
    /// Returns the watcher if the process has already exited.
    pub(crate) fn watch_living(&self, at: Handle, watcher: Watcher) -> Result<(), Watcher> {
        let Some(slot) = self.0.table.slot(at.index) else {
            return Err(watcher);
        };
        let mut mailbox = slot.0.lock();
        if mailbox.generation != at.generation || !mailbox.alive {
            return Err(watcher);
        }
        mailbox.waiters.watch(watcher);
        Ok(())
    }

    pub(crate) fn unwatch(&self, at: Handle, whom: impl Fn(&Watcher) -> bool) {
        self.change_waiters(at, |waiters| waiters.unwatch(whom));
    }

    fn change_waiters(&self, at: Handle, change: impl FnOnce(&mut Waiters)) {
        if let Some(slot) = self.0.table.slot(at.index) {
            let mut mailbox = slot.0.lock();
            if mailbox.generation == at.generation {
                change(&mut mailbox.waiters);
            }
        }
    }
}
