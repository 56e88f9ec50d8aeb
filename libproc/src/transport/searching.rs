//! Searches for deadlocks that follow asks to other nodes.

use std::sync::Arc;

use super::peer::Peer;
use super::sending::FLAGS;
use crate::deadlock::Search;
use crate::pid::Upid;
use crate::table::Handle;
use crate::waits::{QUEUED, ROOM};

impl Peer {
    /// Passes a search on to the process `to`, which has to answer an ask of this node, or to make [`ROOM`] for
    /// a message. No effect if this wait has ended.
    pub(crate) fn search(self: &Arc<Self>, to: &Upid, ask: u64, mut search: Search) {
        search.room_of = matches!(ask, ROOM | QUEUED).then(|| to.id().into());
        let mut state = self.lock();
        let is_waiting = match ask {
            ROOM => state.is_paused(to.id()),
            QUEUED => true,
            _ => state.asks.contains_key(&(ask & !FLAGS)),
        };
        if is_waiting {
            state.outbox.search(ask, &search);
            self.sent(state);
        }
    }

    /// Records that the process at `at` has to answer an ask of an `async` handler of the peer.
    pub(super) fn asked(&self, epoch: u64, ask: u64, at: Handle) {
        let mut state = self.lock();
        if state.is_epoch(epoch) {
            state.handler_asks.insert(ask, at);
        }
    }

    /// Returns the process that has to answer an ask of an `async` handler of the peer.
    pub(super) fn receiver_of(&self, epoch: u64, ask: u64) -> Option<Handle> {
        let state = self.lock();
        let at = state.handler_asks.get(&ask).copied();
        at.filter(|_| state.is_epoch(epoch))
    }
}
