//! The numbers that a peer has defined on a connection, and what they stand for.

use std::sync::Arc;

use super::frame::{Address, BadFrame, NAMES_MAX, NO_SENDER, TABLE_MAX};
use crate::message_queue::AnyQueue;
use crate::node::{Node, Target};
use crate::pid::{Home, Upid};
use crate::protocol::MessageInfo;
use crate::security::Denied;
use crate::table::Handle;

/// The name has not been looked up yet.
const UNKNOWN: u16 = u16::MAX;
/// The protocol has no message of this name.
const NO_MESSAGE: u16 = u16::MAX - 1;

pub(super) struct PeerNumbers {
    peer: Arc<Home>,
    to: Vec<Entry>,
    from: Vec<Upid>,
    /// Sender of messages that were sent on the peer from outside any process.
    no_sender: Upid,
    names: Vec<Box<str>>,
    /// Protocols of the processes that messages were sent to.
    protocols: Vec<ResolvedProtocol>,
}

/// A process of this node that the peer sends messages to.
struct Entry {
    target: Target,
    /// Index of its protocol in `protocols`.
    protocol: usize,
    /// The process that the last call has reached, if any. `None`: there was no call yet.
    callee: Option<Option<Handle>>,
}

/// A protocol, with the connection's message names resolved to its messages.
struct ResolvedProtocol {
    messages: &'static [MessageInfo],
    /// By name number: index into `messages`, [`UNKNOWN`] or [`NO_MESSAGE`].
    places: Vec<u16>,
}

/// The protocol of a process.
#[derive(Clone, Copy)]
pub(super) struct Protocol {
    messages: &'static [MessageInfo],
    /// Creates an empty message queue for the protocol.
    pub(super) queue: fn() -> Box<dyn AnyQueue>,
}

impl Protocol {
    /// Returns true if both protocols use the same type of message queue.
    pub(super) fn is(&self, other: &Protocol) -> bool {
        std::ptr::eq(self.messages, other.messages)
    }
}

/// How to handle a message.
pub(super) enum Delivery {
    /// Decode it into a queue of its protocol.
    Message(Upid, Protocol, &'static MessageInfo),
    NoProcess,
    NotAccepted,
    /// The caller may not send this message to the process.
    Denied(Denied),
}

impl PeerNumbers {
    pub(super) fn new(peer: Arc<Home>) -> PeerNumbers {
        PeerNumbers {
            no_sender: Upid::of("~".into(), peer.clone(), 0),
            peer,
            to: Vec::new(),
            from: Vec::new(),
            names: Vec::new(),
            protocols: Vec::new(),
        }
    }

    pub(super) fn define_to(&mut self, target: Target) -> Result<(), BadFrame> {
        let protocol = usize::MAX;
        define(&mut self.to, Entry { target, protocol, callee: None }, TABLE_MAX)
    }

    pub(super) fn define_from(&mut self, id: &str) -> Result<(), BadFrame> {
        let upid = Upid::of(id.into(), self.peer.clone(), 0);
        define(&mut self.from, upid, TABLE_MAX)
    }

    pub(super) fn define_name(&mut self, name: &str) -> Result<(), BadFrame> {
        define(&mut self.names, name.into(), NAMES_MAX)
    }

    pub(super) fn forget(&mut self) {
        *self = PeerNumbers::new(self.peer.clone());
    }

    /// Returns the process with the number `to`.
    pub(super) fn target(&mut self, to: usize) -> Option<&mut Target> {
        Some(&mut self.to.get_mut(to)?.target)
    }

    /// Returns the process that has to handle a call. `None`: it does not exist, or the call `follows` others that have
    /// not reached this process.
    pub(super) fn callee(
        &mut self,
        node: &Node,
        address: Address,
        follows: bool,
    ) -> Result<Option<Handle>, BadFrame> {
        self.check(address)?;
        let Entry { target, callee, .. } = &mut self.to[address.to as usize];
        node.forget_gone(target);
        node.resolve(target);
        if !follows || callee.is_none() {
            *callee = Some(target.at);
        }
        Ok(target.at.filter(|_| *callee == Some(target.at)))
    }

    /// Returns the sender, protocol and decoder of a message, or why it cannot be delivered.
    #[inline]
    pub(super) fn find(&mut self, node: &Node, address: Address) -> Result<Delivery, BadFrame> {
        let from = match address.from {
            NO_SENDER => &self.no_sender,
            from => self.from.get(from as usize).ok_or(BadFrame::Undefined)?,
        };
        let entry = self.to.get_mut(address.to as usize).ok_or(BadFrame::Undefined)?;
        let name = usize::from(address.name);
        if name >= self.names.len() {
            return Err(BadFrame::Undefined);
        }
        if !node.resolve(&mut entry.target) {
            return Ok(Delivery::NoProcess);
        }
        let Some(kind) = entry.target.kind else {
            return Ok(Delivery::NoProcess);
        };
        let messages = kind.messages;
        let known = self.protocols.get(entry.protocol);
        if known.is_none_or(|known| !std::ptr::eq(known.messages, messages)) {
            entry.protocol = index_of(&mut self.protocols, messages);
        }
        let places = &mut self.protocols[entry.protocol].places;
        let place = match places.get(name) {
            Some(&place) if place != UNKNOWN => place,
            _ => look_up(places, messages, name, &self.names[name]),
        };
        let Some(message) = messages.get(usize::from(place)) else {
            if node.forget_gone(&mut entry.target) {
                // A successor under the same id may speak another protocol.
                return self.find(node, address);
            }
            return Ok(Delivery::NotAccepted);
        };
        let id = &entry.target.id;
        if let Some(denied) = node.denies_message(&self.peer.caller, id, message.name) {
            return Ok(Delivery::Denied(denied));
        }
        if node.withholds_message(&self.peer.caller, id, message.name) {
            return Ok(Delivery::NotAccepted);
        }
        let queue = kind.queue;
        Ok(Delivery::Message(from.clone(), Protocol { messages, queue }, message))
    }

    /// Checks that the numbers in a message header are defined.
    pub(super) fn check(&self, address: Address) -> Result<(), BadFrame> {
        let to = (address.to as usize) < self.to.len();
        let from = address.from == NO_SENDER || (address.from as usize) < self.from.len();
        let name = usize::from(address.name) < self.names.len();
        if to && from && name { Ok(()) } else { Err(BadFrame::Undefined) }
    }

    /// Returns receiver, sender and name of a message, for the log.
    pub(super) fn describe(&self, address: Address) -> (&str, &Upid, &str) {
        let to = self.to.get(address.to as usize);
        let name = self.names.get(usize::from(address.name));
        (
            to.map_or("", |entry| &entry.target.id),
            self.from.get(address.from as usize).unwrap_or(&self.no_sender),
            name.map_or("", |name| name),
        )
    }
}

/// Returns the index of a protocol in `protocols`. Adds it if necessary.
#[cold]
fn index_of(protocols: &mut Vec<ResolvedProtocol>, messages: &'static [MessageInfo]) -> usize {
    let known = protocols.iter().position(|known| std::ptr::eq(known.messages, messages));
    known.unwrap_or_else(|| {
        let places = Vec::new();
        protocols.push(ResolvedProtocol { messages, places });
        protocols.len() - 1
    })
}

/// Resolves a message name to its index in the protocol, and remembers the result.
#[cold]
fn look_up(places: &mut Vec<u16>, messages: &[MessageInfo], number: usize, name: &str) -> u16 {
    let place = messages.iter().position(|message| message.name == name);
    let place = place.map_or(NO_MESSAGE, |place| place as u16);
    if places.len() <= number {
        places.resize(number + 1, UNKNOWN);
    }
    places[number] = place;
    place
}

fn define<T>(table: &mut Vec<T>, entry: T, most: usize) -> Result<(), BadFrame> {
    if table.len() >= most {
        return Err(BadFrame::TooMany);
    }
    table.push(entry);
    Ok(())
}
