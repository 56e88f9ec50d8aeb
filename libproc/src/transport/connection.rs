//! A single connection: the limit on their number, and the tasks that read, write and check it.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use bytes::BytesMut;
use futures_util::future::Either;
use tokio::io::AsyncWriteExt;
use tokio::time::Instant;

use super::frame::Kind;
use super::peer::Peer;
use super::reader::Reader;
use crate::net::{Stream, WriteHalf};
use crate::node::Node;
use crate::security::Caller;
use crate::task::either;

/// Counts a connection towards the node's limit until dropped.
pub(super) struct CountedConnection<'a>(&'a AtomicUsize);

impl CountedConnection<'_> {
    /// Takes a slot. Returns it with the number of slots in use.
    fn take(node: &Node) -> (CountedConnection<'_>, usize) {
        let count = node.connections();
        (CountedConnection(count), count.fetch_add(1, Relaxed) + 1)
    }
}

impl Drop for CountedConnection<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

/// Takes a slot for a connection. Returns `None` and logs a warning if the limit is reached.
pub(super) fn count(node: &Node) -> Option<CountedConnection<'_>> {
    let (counted, taken) = CountedConnection::take(node);
    let most = node.limits().connections;
    if taken <= most {
        return Some(counted);
    }
    let refused = &node.counters().refused_connections;
    refused.add(1);
    if refused.get().is_power_of_two() {
        let refused = refused.get();
        tracing::warn!(most, refused, "too many connections, closed a new one");
    }
    None
}

/// Serves connection `epoch` of `peer` until it ends.
pub(crate) async fn serve(
    peer: Arc<Peer>,
    epoch: u64,
    (stream, caller): (Stream, Caller),
    unread: BytesMut,
) {
    let _counted = CountedConnection::take(peer.node());
    let _serving = peer.node().pool().serving(peer.node().number());
    let (read, write) = stream.into_split();
    peer.write_at_once(epoch, write.direct());
    let liveness = Liveness::now();
    let mut down = peer.node().down();
    let mut reader = Reader::new(peer.clone(), epoch, caller, &liveness);
    let reading = async {
        if let Err(error) = reader.run(read, unread).await {
            tracing::debug!(peer = %peer.address(), %error, "connection ended");
        }
    };
    let listening = async {
        listen(&peer, epoch, &liveness).await;
        tracing::warn!(peer = %peer.address(), "peer timed out");
    };
    let served = either(reading, write_all(&peer, epoch, write));
    let given_up = either(listening, down.wait_for(|down| *down));
    let is_closed = matches!(either(served, given_up).await, Either::Left(_));
    peer.node().note_end_of_connection(peer.address(), is_closed);
    drop(reader);
    peer.disconnected(epoch);
    peer.node().forget(&peer);
}

/// Tracks when something was last received from a peer.
pub(super) struct Liveness {
    at: Cell<Instant>,
    /// True while received frames are still being processed; the peer is not timed out meanwhile.
    is_processing: Cell<bool>,
}

impl Liveness {
    pub(super) fn now() -> Liveness {
        Liveness { at: Cell::new(Instant::now()), is_processing: Cell::new(false) }
    }

    /// Records that bytes have arrived. Returns the current time.
    pub(super) fn received(&self) -> Instant {
        let now = Instant::now();
        self.at.set(now);
        self.is_processing.set(true);
        now
    }

    /// Records that all received frames have been processed.
    pub(super) fn processed(&self) {
        self.is_processing.set(false);
    }

    /// Excludes time in which this node was not running, so that nothing could be received.
    fn exclude_stall(&self, stalled: Duration) {
        self.at.set((self.at.get() + stalled).min(Instant::now()));
    }

    /// Returns the time since the last sign of life.
    fn silence(&self) -> Duration {
        if self.is_processing.get() {
            self.at.set(Instant::now());
        }
        self.at.get().elapsed()
    }
}

/// Writes what senders could not write directly, one chunk at a time.
///
/// After a write error, waits for the reader to process the remaining bytes and end the connection.
async fn write_all(peer: &Peer, epoch: u64, mut write: WriteHalf) {
    let mut spent = Vec::new();
    while let Some(bytes) = peer.outgoing(epoch, spent).await {
        peer.node().counters().bytes_sent.add(bytes.len() as u64);
        // Flush, because TLS buffers what the socket did not accept.
        if write.write_all(&bytes).await.is_err() || write.flush().await.is_err() {
            return std::future::pending().await;
        }
        spent = bytes;
    }
    if peer.is_closing() {
        let _ = write.shutdown().await; // the reader notices a broken connection
        std::future::pending().await
    }
}

/// Sends heartbeats: a pong when nothing else was sent for a while, and a ping when the peer is
/// silent. Returns when the silence exceeds the limit.
async fn listen(peer: &Peer, epoch: u64, liveness: &Liveness) {
    let silence = peer.node().limits().silence;
    let mut quiet = Duration::ZERO;
    loop {
        // At most until the peer times out.
        let due = Instant::now() + (silence / 3).min(silence - quiet);
        tokio::time::sleep_until(due).await;
        liveness.exclude_stall(due.elapsed());
        quiet = liveness.silence();
        if quiet >= silence {
            return;
        }
        peer.expire_asks(epoch);
        let has_written = peer.has_written(epoch);
        if quiet >= silence / 3 {
            peer.beat(epoch, Kind::Ping);
            peer.trim();
        } else if !has_written {
            peer.beat(epoch, Kind::Pong);
        }
    }
}
