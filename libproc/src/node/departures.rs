//! Tells a peer whose OS process has ended from one whose link is cut.
//!
//! The kernel closes the connections of an ended process, and then refuses new ones. Neither sign suffices alone: a
//! proxy closes connections too, and a firewall refuses them.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use parking_lot::Mutex;

use super::{Daemon, Node};
use crate::ask::AskError;

/// Maximum number of closed connections that a node remembers.
const CLOSED_MAX: usize = 256;

/// The latest peers whose last connection was closed, and did not time out.
#[derive(Default)]
pub(super) struct Departures(Mutex<VecDeque<SocketAddr>>);

impl Node {
    pub(crate) fn note_end_of_connection(&self, peer: SocketAddr, is_closed: bool) {
        let mut closed = self.0.departures.0.lock();
        closed.retain(|other| *other != peer);
        if is_closed {
            closed.push_front(peer);
            closed.truncate(CLOSED_MAX);
        }
    }
}

impl Daemon<'_> {
    /// Returns true if the node at `peer` has ended: it has just closed its connection, and refuses a new one after
    /// `delay`. False means that it may still run.
    pub fn has_ended(
        &self,
        peer: SocketAddr,
        delay: Duration,
    ) -> impl Future<Output = bool> + use<> {
        let (node, was_closed) = (self.0.clone(), self.0.0.departures.0.lock().contains(&peer));
        async move {
            if !was_closed {
                return false;
            }
            tokio::time::sleep(delay).await;
            node.peer(peer).connection().await == Err(AskError::Refused)
        }
    }
}
