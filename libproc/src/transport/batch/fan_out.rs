//! Collects a burst of messages that each go to the same processes on several nodes.
//!
//! The sender is told that such a message is queued, so a batch is added also to a full outbox. That ends the burst.

use super::super::frame::{ADDRESS, HEAD, LENGTH};
use super::{BURST, Batch, LAST, Last, Outgoing, Route, with_batch};
use crate::node::Node;
use crate::pid::{Pid, Upid};
use crate::trace;

/// Maximum number of receivers. Bounds the time for beginning a batch, which may get no message.
const RECEIVERS_MAX: usize = 64;

/// Notes that a process has queued a message for all these receivers. Begins a batch if it was the last of several.
pub(crate) fn sent_to_many<P>(node: &Node, from: &Upid, to: &[Pid<P>], name: &'static str) {
    let (last, peer, header) = (LAST.get(), to.as_ptr() as usize, [0; ADDRESS]);
    if last.count >= BURST {
        return; // all receivers were local, so the batch of other messages continues
    }
    let count = if last.peer == peer { last.count + 1 } else { 1 };
    LAST.set(Last { peer, header, count });
    if count < BURST || to.len() > RECEIVERS_MAX {
        return;
    }
    // Receivers on one node share a frame instead.
    let is_alone = |(index, pid): (usize, &Pid<P>)| {
        let is_remote = node.is_elsewhere(pid) && node.successor(pid).is_none();
        is_remote && to[..index].iter().all(|other| other.address() != pid.address())
    };
    if to.iter().enumerate().all(is_alone) {
        let route = |to: &Pid<P>| Route {
            peer: node.peer(to.address()),
            from: from.clone(),
            to: to.upid().clone(),
            name,
            header,
        };
        with_batch(|batch| batch.fan_out = to.iter().map(route).collect());
    }
}

/// Adds a message to the batch. Returns false if it has to be sent directly.
#[inline]
pub(crate) fn add_for_many<P>(to: &[Pid<P>], message: &Outgoing<'_>) -> bool {
    let add = |batch: &mut Batch| {
        let is_same = |(route, to): (&Route, &Pid<P>)| {
            route.to.is(to) && std::ptr::eq(route.name, message.name)
        };
        !to.is_empty()
            && batch.fan_out.len() == to.len()
            && batch.fan_out.iter().zip(to).all(is_same)
            && batch.push([0; ADDRESS], message)
    };
    LAST.get().count >= BURST && trace::outgoing().is_none() && with_batch(add).unwrap_or(false)
}

impl Batch {
    /// Adds the messages to the outboxes of all receivers.
    pub(super) fn flush_to_many(&mut self) {
        let (messages, mut is_open) = (std::mem::take(&mut self.messages), true);
        for (index, route @ Route { peer, from, to, .. }) in self.fan_out.iter().enumerate() {
            let mut state = peer.lock();
            if state.is_retired() {
                drop(state);
                route.send_each(&self.bytes);
                is_open = false;
                continue;
            }
            set_headers(&mut self.bytes, state.outbox.header(to, Some(from), route.name));
            if index + 1 < self.fan_out.len() {
                self.copy.clone_from(&self.bytes);
                state.outbox.append(&mut self.copy, messages);
            } else {
                state.outbox.append(&mut self.bytes, messages);
            }
            is_open &= !peer.refuses(&state, to.id(), false) && !state.outbox.is_busy();
            peer.sent(state);
        }
        self.bytes.clear();
        self.bytes.shrink_to(2 * super::CHUNK);
        if !is_open {
            self.fan_out.clear();
        }
    }
}

/// Replaces the header that all `frames` have. Connections with the same history need the same one.
fn set_headers(mut frames: &mut [u8], header: [u8; ADDRESS]) {
    while let Some(&length) = frames.first_chunk::<LENGTH>()
        && frames[HEAD..HEAD + ADDRESS] != header
    {
        frames[HEAD..HEAD + ADDRESS].copy_from_slice(&header);
        frames = &mut frames[LENGTH + u32::from_le_bytes(length) as usize..];
    }
}
