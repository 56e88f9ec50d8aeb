//! Reports messages that were lost with a broken connection. All of them are counted as dead
//! letters, and the first ones are reported with receiver, sender and name.

use std::net::SocketAddr;

use super::frame::{self, Address, Kind, NO_SENDER};
use super::many;
use super::outbox::Outbox;
use crate::dead::{self, DeadReason};
use crate::node::Node;
use crate::pid::Upid;
use crate::table::Handle;

/// Maximum messages reported per connection and direction. Further ones are only counted, so that a
/// long outbox does not flood subscribers.
pub(super) const REPORTED_MAX: usize = 1000;

/// Counts and reports the unsent messages of `peer`.
pub(super) fn unsent(node: &Node, reason: DeadReason, peer: SocketAddr, outbox: &Outbox) {
    let messages = outbox.messages();
    if messages == 0 {
        return;
    }
    node.dead_office().add(reason, messages);
    let mut is_log_due = node.is_log_due(reason);
    if !node.reports_dead() && !is_log_due {
        return;
    }
    let (chunks, numbers) = outbox.unsent();
    let (addresses, number_table) = (addresses(chunks), numbers.number_table());
    for Address { to, from, name } in &addresses {
        let name = number_table.names.get(usize::from(*name));
        let (Some(to), Some(name)) = (number_table.to.get(*to as usize), name) else {
            continue;
        };
        let from = (*from != NO_SENDER).then(|| number_table.from.get(*from as usize));
        let from = from.flatten().copied().and_then(Handle::unpack);
        let from: Option<Upid> = from.map(|at| node.upid_at(at));
        if std::mem::take(&mut is_log_due) {
            dead::log(reason, to, from.as_ref(), name);
        }
        node.report(reason, to, from.as_ref(), name);
    }
    let reported = addresses.len() as u64;
    if reported < messages && node.reports_dead() {
        tracing::warn!(
            %peer, ?reason, letters = messages, reported,
            "unsent messages were lost with a connection"
        );
    }
}

/// Returns the headers of the first messages. Skips those before a [`Kind::Forget`], whose numbers
/// are no longer defined.
fn addresses<'a>(chunks: impl Iterator<Item = &'a [u8]>) -> Vec<Address> {
    let mut addresses = Vec::new();
    for mut rest in chunks {
        while let Ok(Some(frame)) = frame::split(rest) {
            rest = &rest[frame.length()..];
            match frame.kind {
                Kind::Forget => addresses.clear(),
                _ => addresses.extend(many::addresses(frame).take(REPORTED_MAX - addresses.len())),
            }
        }
    }
    addresses
}
