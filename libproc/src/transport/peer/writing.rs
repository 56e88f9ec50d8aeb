//! Writes the outbox of a peer to its connection: full chunks from the sending thread, and the rest
//! from the writer, a task of the connection.

use std::sync::Arc;

use parking_lot::MutexGuard;

use super::super::frame::Kind;
use super::{Peer, Phase, State};
use crate::net::Direct;
use crate::worker::{self, yield_to_others};

/// Maximum chunks that a sending thread writes itself while it holds the lock.
const CHUNKS_AT_ONCE: usize = 4;
/// Bytes that fit into the buffer of any receiving socket.
const SURELY_RECEIVED: u64 = 16 << 10;

impl Peer {
    /// Called after a frame was added to the outbox. Wakes the writer, or connects.
    #[inline]
    pub(in crate::transport) fn sent(self: &Arc<Self>, state: MutexGuard<'_, State>) {
        if state.phase != Phase::Idle {
            return self.wake_writer(state);
        }
        self.dial(state);
    }

    /// Changes the state if `epoch` is still the current connection, and wakes its writer. Returns
    /// false otherwise.
    pub(in crate::transport) fn on_connection(
        &self,
        epoch: u64,
        change: impl FnOnce(&mut State),
    ) -> bool {
        let mut state = self.state.lock();
        if !state.is_epoch(epoch) {
            return false;
        }
        change(&mut state);
        self.wake_writer(state);
        true
    }

    /// Writes full chunks from the sending thread, as far as the socket accepts them. Their bytes
    /// are still in the cache, and the peer can start early. The writer sends the rest.
    #[cold]
    fn write_chunks(&self, state: &mut State) {
        let (false, Some(direct)) = (state.writing, &state.direct) else {
            return;
        };
        let outbox = &mut state.outbox;
        for _ in 0..CHUNKS_AT_ONCE {
            if !outbox.has_full_chunk() {
                return;
            }
            let Some(bytes) = outbox.next() else { return };
            // On an error, the writer detects that the connection is broken.
            let count = direct.try_write(&bytes).unwrap_or(0);
            state.has_written |= count > 0;
            self.node.counters().bytes_sent.add(count as u64);
            if count < bytes.len() {
                return outbox.wrote_part(bytes, count);
            }
            if outbox.wrote(bytes) {
                self.room.notify_one();
            }
        }
    }

    /// Allows or ends direct writes by senders on connection `epoch`.
    pub(in crate::transport) fn write_at_once(&self, epoch: u64, direct: Option<Direct>) {
        let mut state = self.state.lock();
        if state.is_epoch(epoch) {
            state.direct = direct;
        }
    }

    /// Writes full chunks, and wakes the writer if it is idle and frames are left.
    #[cfg_attr(not(debug_assertions), inline(always))]
    fn wake_writer(&self, mut state: MutexGuard<'_, State>) {
        if state.outbox.has_full_chunk() {
            self.write_chunks(&mut state);
        }
        if state.asleep && state.outbox.has_next() {
            state.asleep = false;
            drop(state);
            self.wake.notify_one();
        }
    }

    /// Waits for the next bytes to write and returns them. `spent` is the previous buffer, now
    /// written. Returns `None` once `epoch` is no longer the current connection, or is closing.
    pub(crate) async fn outgoing(&self, epoch: u64, spent: Vec<u8>) -> Option<Vec<u8>> {
        let mut spent = spent;
        loop {
            {
                let mut state = self.state.lock();
                if !state.is_epoch(epoch) {
                    self.wake.notify_one(); // pass it on to the writer of the newer connection
                    return None;
                }
                let room = state.outbox.wrote(std::mem::take(&mut spent));
                let next = state.outbox.next();
                if next.is_none() && state.is_closing {
                    return None;
                }
                state.writing = next.is_some();
                state.asleep = next.is_none();
                state.has_written |= state.writing;
                drop(state);
                if room {
                    self.room.notify_one();
                }
                if next.is_some() {
                    return next;
                }
            }
            self.wake.notified().await;
            // The processes that run next often send more, which then fits into the same write.
            if worker::runs_soon(&self.node) {
                yield_to_others(!self.node.is_simulated()).await;
            }
        }
    }

    pub(crate) fn beat(&self, epoch: u64, kind: Kind) {
        self.on_connection(epoch, |state| state.outbox.beat(kind));
    }

    /// Returns true if anything was written since the last call.
    pub(in crate::transport) fn has_written(&self, epoch: u64) -> bool {
        let mut state = self.state.lock();
        !state.is_epoch(epoch) || std::mem::take(&mut state.has_written)
    }

    /// Acknowledges ordered frames of the peer, as a total in bytes.
    pub(crate) fn acknowledge(&self, epoch: u64, bytes: u64) {
        self.on_connection(epoch, |state| state.outbox.acknowledge(bytes));
    }

    /// Handles an acknowledgement of our ordered frames. Returns false if it is impossible.
    pub(crate) fn consumed(self: &Arc<Self>, epoch: u64, bytes: u64) -> bool {
        let mut state = self.state.lock();
        if !state.is_epoch(epoch) {
            return true;
        }
        let possible = state.outbox.consumed(bytes);
        self.send_transfers(state);
        possible
    }

    /// Frees memory that is kept for the next burst.
    pub(crate) fn trim(&self) {
        self.state.lock().outbox.trim();
    }

    /// Returns the number of messages that wait for an open connection.
    pub(crate) fn unsent_messages(&self) -> u64 {
        let state = self.state.lock();
        if state.phase == Phase::Connected { state.outbox.messages() } else { 0 }
    }

    /// Ends this direction of a flushed connection, if the peer may still have much to read. Returns true if so. The
    /// peer then closes the connection when it has read everything. A full close could make the kernel discard the
    /// rest.
    pub(crate) fn begin_closing(&self) -> bool {
        let mut state = self.state.lock();
        state.is_closing =
            state.phase == Phase::Connected && state.outbox.unacknowledged() > SURELY_RECEIVED;
        self.wake.notify_one();
        state.is_closing
    }

    /// Returns true from [`begin_closing`](Peer::begin_closing) until the connection has ended.
    pub(crate) fn is_closing(&self) -> bool {
        self.state.lock().is_closing
    }

    pub(crate) fn is_flushed(&self) -> bool {
        let state = self.state.lock();
        let connected = matches!(state.phase, Phase::Dialing | Phase::Connected);
        !connected || (state.outbox.is_empty() && state.transfers.is_empty() && !state.writing)
    }
}
