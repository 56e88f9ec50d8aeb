//! Sends the output of a host to its overseer, one batch at a time.

use std::time::Duration;

use libproc::{Node, Pid};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::backlog::Backlog;
use super::capture;
use crate::fleet::HostNumber;
use crate::protocol::{Overseeing, Print};

/// Maximum bytes of output that wait on a host. They fit into one message.
const UNSENT_MAX: usize = 2 << 20;
/// Pause after each batch, which leaves the connection to the messages of actors.
const PAUSE: Duration = Duration::from_millis(10);

static UNSENT: Mutex<Backlog> = Mutex::new(Backlog::new(UNSENT_MAX));
static ADDED: Notify = Notify::const_new();
/// Locked until the overseer has confirmed a batch.
static SENDING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// Queues lines for the terminal.
pub(super) fn push(source: &str, lines: &[u8]) {
    if !lines.is_empty() {
        UNSENT.lock().push(source, &String::from_utf8_lossy(lines));
        ADDED.notify_one();
    }
}

/// Removes all queued lines.
pub(super) fn take() -> super::Batch {
    UNSENT.lock().take(usize::MAX)
}

/// Sends the captured output of this process. Does nothing in simulations, and in a run without a cluster.
pub(crate) struct Forwarder {
    pub(crate) node: Node,
    pub(crate) host: HostNumber,
    pub(crate) overseer: Pid<Overseeing>,
}

impl Forwarder {
    /// Sends output as it is written.
    pub(crate) async fn run(self) {
        while capture::is_active() {
            ADDED.notified().await;
            self.send().await;
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Returns when the overseer has all output that was written before the call.
    pub(crate) async fn flush(self) {
        if capture::is_active() {
            libproc::blocking(capture::collect_all).await;
            self.send().await;
        }
    }

    async fn send(&self) {
        let _sending = SENDING.lock().await;
        let batch = take();
        let lines = batch.lines();
        if lines > 0
            && self.node.ask(&self.overseer, Print { host: self.host, batch }).await.is_err()
        {
            UNSENT.lock().dropped += lines;
        }
    }
}
