//! Reports the messages that a connection has received, but not processed, when it ends.

use super::Reader;
use crate::ask::AskError;
use crate::dead::DeadReason;
use crate::envelope::Sender;
use crate::transport::frame::{self, Kind};
use crate::transport::{lost_messages, many};

impl Reader<'_> {
    /// Reports the messages that were held back or not yet processed when the connection ended.
    fn report_unprocessed(&mut self, reason: DeadReason) {
        let held = std::mem::take(&mut self.held);
        let arrived = std::mem::take(&mut self.arrived);
        let mut messages = 0;
        for frame in frame::all(&held).chain(frame::all(&arrived)) {
            // These define numbers for later messages. Errors no longer matter.
            if let Kind::To | Kind::From | Kind::Name | Kind::Forget = frame.kind {
                drop(self.ordered(frame));
            }
            for address in many::addresses(frame) {
                messages += 1;
                let known = self.peer_numbers.check(address).is_ok();
                if known && messages <= lost_messages::REPORTED_MAX as u64 {
                    let (to, from, name) = self.peer_numbers.describe(address);
                    let from = Sender::Remote(from.clone());
                    self.node.report_here(reason, to, &from, name);
                }
            }
        }
        self.node.dead_office().add(reason, messages);
        if messages > lost_messages::REPORTED_MAX as u64 {
            let peer = self.peer.address();
            tracing::warn!(
                %peer, letters = messages,
                "messages held back for a full mailbox were lost with a connection"
            );
        }
    }
}

impl Drop for Reader<'_> {
    fn drop(&mut self) {
        let reason = DeadReason::Disconnected;
        self.deliver();
        for (ask, _) in self.answered.drain(..) {
            ask.reply.fail(AskError::Unreachable, &self.node);
        }
        let replaced = !self.peer.lock().is_epoch(self.epoch);
        self.held_messages.end(&self.node, &mut self.peer_numbers, replaced);
        self.report_unprocessed(reason);
        self.peer.set_held(0);
    }
}
