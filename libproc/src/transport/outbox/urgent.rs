//! Sends urgent messages: as the body of a ping, so that they overtake the ordered frames of a congested connection.

use super::super::encode::{Write, begin, finish};
use super::super::frame::Kind;
use super::{CHUNK, Outbox};
use crate::node::Node;
use crate::pid::Upid;
use crate::protocol::Wire;

/// Maximum queued bytes of control frames at which an urgent message is accepted. Bounds the memory for a peer that
/// does not read.
const CONTROL_MAX: usize = 4 * CHUNK;

impl Node {
    /// Sends a small message to a process of another node, ahead of all ordinary messages. It has no sender, and may be
    /// dropped without a dead letter. Nodes of earlier releases ignore it.
    pub(crate) fn tell_urgently<M: Wire>(&self, to: &Upid, message: &M) {
        let write = |bytes: &mut Vec<u8>| message.to_wire(bytes);
        loop {
            let peer = self.peer(to.address());
            let mut state = peer.lock();
            if !state.is_retired() {
                state.outbox.urgent(to.id(), M::NAME, &write);
                return peer.sent(state);
            }
        }
    }
}

impl Outbox {
    fn urgent(&mut self, to: &str, name: &str, write: Write<'_>) {
        let start = self.control.len();
        if start > CONTROL_MAX {
            return;
        }
        begin(&mut self.control, Kind::Ping);
        for text in [to, name] {
            self.control.extend_from_slice(text.as_bytes());
            self.control.push(b' ');
        }
        // A message that cannot be encoded is dropped.
        let _ = finish(&mut self.control, start, write);
    }
}
