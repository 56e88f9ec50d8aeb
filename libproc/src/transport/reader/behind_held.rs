//! Queues an exit that a process of this node passes on behind the messages that a connection holds back.

use std::net::SocketAddr;

use super::Reader;
use crate::envelope::System;
use crate::node::Node;
use crate::table::Handle;

/// The notifications that the reader of a connection has to queue.
#[derive(Default)]
pub(in crate::transport) struct BehindHeld {
    /// True while the reader holds back messages. It then polls `waiting`.
    is_holding: bool,
    waiting: Vec<(Handle, System)>,
}

impl BehindHeld {
    /// Delivers the notifications after the connection has ended.
    pub(in crate::transport) fn deliver(self, node: &Node) {
        for (at, message) in self.waiting {
            node.send_system(at, message);
        }
    }
}

impl Node {
    /// Like [`send_system`](Node::send_system), but after the messages for this process that have arrived from the
    /// node at `peer`.
    pub(crate) fn send_behind_held(&self, peer: SocketAddr, at: Handle, message: System) {
        if self.incarnation_of(peer).is_some() {
            let peer = self.peer(peer);
            let mut state = peer.lock();
            if state.behind_held.is_holding {
                return state.behind_held.waiting.push((at, message));
            }
        }
        self.send_system(at, message);
    }
}

impl Reader<'_> {
    /// Called when a message is held back, before the next frame is processed.
    pub(super) fn begin_holding(&mut self) {
        if !std::mem::replace(&mut self.is_holding, true) {
            let mut state = self.peer.lock();
            if state.is_epoch(self.epoch) {
                state.behind_held.is_holding = true;
            }
        }
    }

    /// Queues the waiting notifications.
    pub(super) fn queue_behind_held(&mut self) {
        if !self.is_holding {
            return;
        }
        self.is_holding = !self.held_messages.is_empty();
        let mut state = self.peer.lock();
        if !state.is_epoch(self.epoch) {
            return;
        }
        state.behind_held.is_holding = self.is_holding;
        let waiting = std::mem::take(&mut state.behind_held.waiting);
        drop(state);
        for (at, message) in waiting {
            match self.held_messages.of(&mut self.peer_numbers, at) {
                Some(messages) => messages.system(message),
                None => self.node.send_system(at, message),
            }
        }
    }
}
