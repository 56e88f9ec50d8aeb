//! Receives urgent messages, which are the body of a ping: the id of the receiver, a space, the name of the message,
//! a space, and the message.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::Reader;
use crate::dead::DeadReason;
use crate::envelope::Sender;
use crate::node::Share;
use crate::pid::{Home, valid_id};
use crate::transport::frame::{self, Address, NO_SENDER};
use crate::transport::peer_numbers::{Delivery, PeerNumbers};

/// Header of the message, in a table of numbers that defines nothing else.
const ADDRESS: Address = Address { to: 0, from: NO_SENDER, name: 0 };

impl Reader<'_> {
    /// Puts an urgent message into its mailbox, after the same checks as for other messages. Returns `None` if it is
    /// dropped.
    #[cold]
    pub(super) fn urgent(&self, body: &[u8]) -> Option<()> {
        let mut parts = body.splitn(3, |byte| *byte == b' ');
        let id = frame::text(parts.next()?).ok().filter(|id| valid_id(id))?;
        let (name, message) = (frame::text(parts.next()?).ok()?, parts.next()?);
        let (_, sender, _) = self.peer_numbers.describe(ADDRESS);
        let home = Home::of_caller(sender.address(), sender.caller().clone());
        let mut numbers = PeerNumbers::new(home);
        numbers.define_to(self.node.target(id)).ok()?;
        numbers.define_name(name).ok()?;
        let Ok(Delivery::Message(from, protocol, info)) = numbers.find(&self.node, ADDRESS) else {
            return None;
        };
        let mut queue = (protocol.queue)();
        let decoding = || (info.decode)(message, Sender::Remote(from), None, &mut *queue).ok();
        catch_unwind(AssertUnwindSafe(decoding)).ok()??;
        let (node, target) = (&self.node, numbers.target(0)?);
        node.deliver_all(target, &mut *queue, Share::Whole);
        if queue.len() > 0 {
            node.refuse_all(DeadReason::MailboxFull, id, &mut *queue);
            node.deliver_all(target, &mut *queue, Share::Whole); // nothing is held back
        }
        Some(())
    }
}
