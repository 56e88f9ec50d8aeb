//! Sends messages to peers, and matches answers with asks.

mod broadcast;
mod calls;

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::panic::catch_unwind;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};

use super::batch;
use super::encode::{Unfit, Write};
use super::frame::Kind;
use super::outbox::Refused;
use super::peer::Peer;
use crate::ask::AskError;
use crate::asker::{Asker, Outcome, ReplyTo, answer};
use crate::dead::DeadReason;
use crate::node::Node;
use crate::pid::Upid;
use crate::protocol::Wire;
use crate::table::Handle;
use crate::worker::panic_text;

pub(crate) use broadcast::{Recipient, send_many};
pub(crate) use calls::send_calls;

/// Set in the number of an ask whose sender only waits until the message is handled. Nodes of earlier
/// releases return the number as it is, and send the complete answer.
const RECEIPT: u64 = 1 << 63;
/// Set in the number of an ask whose sender is an `async` handler. Its process handles nothing else until
/// there is an answer. Nodes of earlier releases return the number as it is.
const FROM_HANDLER: u64 = 1 << 62;
/// Set in the number of an ask whose message is followed by its terms. Nodes of earlier releases return the
/// number as it is.
const HAS_TERMS: u64 = 1 << 61;
/// Set in the number of a [call](crate::calls). Nodes of earlier releases treat it like another ask.
pub(super) const CALL: u64 = 1 << 60;
/// Set in the number of a call that [follows](crate::calls::Callee::follows) others.
pub(super) const FOLLOWS: u64 = 1 << 59;
/// All bits of a number that are flags.
pub(super) const FLAGS: u64 = RECEIPT | FROM_HANDLER | HAS_TERMS | CALL | FOLLOWS;
/// Number of entries in the cache of recently used peers.
const RECENT: usize = 32;
/// Number of the entries that one peer can have.
const PLACES: usize = 4;

/// A cache entry: the number of a node, and one of its peers by address.
type Recent = Option<(usize, SocketAddr, Known)>;

/// A cached peer.
enum Known {
    /// Held by a thread that runs processes of the node, until the worker ends. Cloning the `Arc`
    /// per message would cost as much as encoding the message.
    Held(Arc<Peer>),
    /// Weak, for threads that may outlive the node.
    Seen(Weak<Peer>),
}

thread_local! {
    /// Saves a look-up under a lock shared by all threads of the node.
    static RECENT_PEERS: RefCell<[Recent; RECENT]> = const { RefCell::new([const { None }; RECENT]) };
}

/// An ask waiting for the peer's answer.
pub(super) struct Pending {
    pub(super) reply: ReplyTo,
    decode: fn(&[u8]) -> Outcome,
}

/// Where to send the answer to an ask from another node.
pub(crate) struct PeerReply {
    /// Shared by all asks of a connection, so that an ask needs no allocation. A call has its own.
    pub(crate) connection: Arc<Connection>,
    pub(crate) number: u64,
}

/// A connection to a peer.
pub(crate) struct Connection {
    pub(crate) peer: Arc<Peer>,
    pub(crate) epoch: u64,
    /// The process that has to handle a call. `None` for other asks.
    pub(crate) callee: Option<Handle>,
}

/// A message to be sent to a peer.
pub(crate) struct Outgoing<'a> {
    pub(super) name: &'static str,
    pub(super) write: Write<'a>,
    /// Decodes the answer.
    decode: fn(&[u8]) -> Outcome,
    /// True if the sender can wait for room.
    can_wait: bool,
    /// True if a process sends it in its turn.
    pub(super) in_turn: bool,
    /// Number of the ask with its flags, once it was sent. 0: none.
    pub(crate) ask: Cell<u64>,
}

impl<'a> Outgoing<'a> {
    /// Creates a message of type `M`, which `write` appends. `in_turn` is true if a process sends it in
    /// its turn.
    #[inline]
    pub(crate) fn new<M: Wire>(write: Write<'a>, in_turn: bool) -> Outgoing<'a> {
        Outgoing {
            name: M::NAME,
            write,
            decode: read_answer::<M>,
            can_wait: false,
            in_turn,
            ask: Cell::default(),
        }
    }

    /// Creates a message that expects no answer and is already encoded.
    pub(super) fn encoded(name: &'static str, write: Write<'a>) -> Outgoing<'a> {
        Outgoing {
            name,
            write,
            decode: |_| Ok(answer(())),
            can_wait: false,
            in_turn: false,
            ask: Cell::default(),
        }
    }

    /// Like [`new`](Outgoing::new), for a sender that can wait for room.
    pub(super) fn patient<M: Wire>(write: Write<'a>) -> Outgoing<'a> {
        Outgoing { can_wait: true, ..Outgoing::new::<M>(write, false) }
    }
}

impl PeerReply {
    /// Returns true if the sender only waits until the message is handled.
    pub(crate) fn is_receipt(&self) -> bool {
        self.number & RECEIPT != 0
    }

    /// Returns true if the sender handles nothing else until there is an answer.
    pub(crate) fn is_for_handler(&self) -> bool {
        self.number & FROM_HANDLER != 0
    }

    /// Returns the asker with the terms that `body` contains, and the message in it.
    #[inline]
    pub(super) fn with_body(self, body: &[u8]) -> (ReplyTo, &[u8]) {
        match self.number & HAS_TERMS {
            0 => (ReplyTo(Asker::Peer(self)), body),
            _ => ReplyTo(Asker::Peer(self)).with_terms_of(body),
        }
    }

    /// Records that a task or another process may answer this ask.
    pub(crate) fn leave_open(&self) {
        let Connection { peer, epoch, callee } = &*self.connection;
        if self.is_for_handler() || callee.is_some() {
            peer.on_connection(*epoch, |state| {
                state.handler_asks.remove(&self.number);
                if callee.is_some() {
                    state.outbox.progress(Kind::Deferred, self.number);
                }
            });
        }
    }

    /// Returns true if this ask must be refused before its handler runs, because the peer has not read the earlier
    /// answers. That bounds the outbox, which accepts every answer.
    #[inline]
    pub(crate) fn has_no_room(&self) -> bool {
        self.connection.peer.has_unread_answers.load(Relaxed) && self.still_has_no_room()
    }

    #[cold]
    fn still_has_no_room(&self) -> bool {
        let Connection { peer, callee, .. } = &*self.connection;
        let state = peer.lock();
        peer.has_unread_answers.store(state.outbox.is_unread(), Relaxed);
        state.outbox.is_unread() && callee.is_none() && !self.is_receipt()
    }

    /// Sends the answer that `outcome` appends, or the error.
    pub(crate) fn send(self, outcome: Result<Write<'_>, &AskError>) {
        batch::end();
        let empty: Write<'_> = &|_| true;
        let outcome = match (outcome, self.connection.callee) {
            (Ok(_), _) if self.is_receipt() => Ok(empty),
            (Ok(write), Some(callee)) => return self.send_to_caller(callee, write),
            (outcome, _) => outcome,
        };
        let Connection { peer, epoch, .. } = &*self.connection;
        peer.on_connection(*epoch, |state| {
            if self.is_for_handler() {
                state.handler_asks.remove(&self.number);
            }
            let outbox = &mut state.outbox;
            let added = match outcome {
                Ok(write) => Ok(outbox.reply(self.number, write)),
                Err(json @ AskError::JsonReply(_)) => Ok(outbox.json_reply(self.number, json)),
                Err(error) => Err(error),
            };
            let error = match added {
                Ok(added) => match added {
                    Ok(false) => return,
                    Ok(true) => return peer.has_unread_answers.store(true, Relaxed),
                    Err(Unfit::TooLarge) => &AskError::TooLarge,
                    Err(Unfit::Unencodable) => {
                        return outbox.failed(self.number, &AskError::Undecodable);
                    }
                },
                Err(error) => error,
            };
            // Errors caused by the process keep their order with its earlier messages.
            match error {
                AskError::Lost
                | AskError::Panicked
                | AskError::Interrupted
                | AskError::StoreFull
                | AskError::TooLarge => outbox.failed(self.number, error),
                error => outbox.refused(self.number, error),
            }
        });
    }
}

/// Sends a message to a process of another node. Connects first if necessary.
pub(crate) fn send(
    node: &Node,
    from: Option<&Upid>,
    to: &Upid,
    message: &Outgoing<'_>,
    mut reply: Option<ReplyTo>,
) {
    if message.in_turn && reply.is_none() && batch::add(to, message) {
        return;
    }
    let Err(refused) = try_send(node, from, to, message, &mut reply) else {
        return;
    };
    refuse(node, &refused, (from, to), message.name, reply);
}

/// Fails an ask that was not sent, or reports the loss of a tell.
#[cold]
fn refuse(
    node: &Node,
    refused: &Refused,
    (from, to): (Option<&Upid>, &Upid),
    name: &'static str,
    reply: Option<ReplyTo>,
) {
    let error = report(node, refused, from, to, name);
    match reply {
        Some(reply) => reply.fail(error, node),
        None if error == AskError::Busy => node.report_dropped(to, 1),
        None => {}
    }
}

/// Reports a message that was not sent. Returns the error for its sender.
#[cold]
pub(super) fn report(
    node: &Node,
    refused: &Refused,
    from: Option<&Upid>,
    to: &Upid,
    name: &'static str,
) -> AskError {
    let (reason, error) = match refused {
        Refused::Busy => (DeadReason::PeerBusy, AskError::Busy),
        Refused::Paused => (DeadReason::MailboxFull, AskError::Busy),
        Refused::TooLarge => (DeadReason::TooLarge, AskError::TooLarge),
        Refused::Unencodable => {
            tracing::warn!(%to, name, "message not sent: its `Serialize` implementation has failed");
            (DeadReason::Undecodable, AskError::Undecodable)
        }
    };
    node.dead(reason, to, from, name);
    error
}

/// Puts a message into the outbox of its peer. Takes `reply` on success.
#[cfg_attr(not(debug_assertions), inline(always))]
fn try_send(
    node: &Node,
    from: Option<&Upid>,
    to: &Upid,
    message: &Outgoing<'_>,
    reply: &mut Option<ReplyTo>,
) -> Result<(), Refused> {
    let known = RECENT_PEERS.with_borrow(|recent| {
        match &recent[place_of(recent, node, to.address()).ok()?].as_ref()?.2 {
            Known::Held(peer) => put(peer, from, to, message, reply),
            // The sender is a process, so the peer can be held from now on.
            Known::Seen(_) if from.is_some() => None,
            Known::Seen(peer) => put(&peer.upgrade()?, from, to, message, reply),
        }
    });
    if let Some(done) = known {
        return done;
    }
    loop {
        let peer = node.peer(to.address());
        remember(node, to.address(), &peer, from.is_some());
        if let Some(done) = put(&peer, from, to, message, reply) {
            return done;
        }
    }
}

/// Puts a message into the outbox of `peer`. Returns `None` if the node has dropped the peer.
pub(super) fn put(
    peer: &Arc<Peer>,
    from: Option<&Upid>,
    to: &Upid,
    message: &Outgoing<'_>,
    reply: &mut Option<ReplyTo>,
) -> Option<Result<(), Refused>> {
    batch::end();
    let mut state = peer.lock();
    if state.is_retired() {
        return None;
    }
    if peer.refuses(&state, to.id(), message.can_wait) {
        return Some(Err(Refused::Paused));
    }
    if message.can_wait && state.outbox.is_crowded() {
        return Some(Err(Refused::Busy));
    }
    let number = reply.is_some().then(|| state.next_ask + 1);
    let (mut flags, mut write) = (0, message.write);
    let with_terms;
    if let Some(reply) = reply.as_ref() {
        flags = flags_of(reply);
        if let Some(terms) = reply.terms() {
            with_terms = move |bytes: &mut Vec<u8>| terms.write(bytes, message.write);
            write = &with_terms;
        }
    }
    let sent = number.map(|number| number | flags);
    let content = (message.name, write);
    let header = match state.outbox.message(to, from, content, sent) {
        Ok(header) => header,
        Err(refused) => return Some(Err(refused)),
    };
    if let Some(number) = number {
        state.next_ask = number;
        message.ask.set(number | flags);
        if let Some(reply) = reply.take() {
            let reply = reply.without_terms();
            let decode = match flags & RECEIPT {
                RECEIPT => |_: &[u8]| Ok(answer(())),
                _ => message.decode,
            };
            state.asks.insert(number, Pending { reply, decode });
        }
    }
    peer.sent(state);
    if let (true, None, Some(from)) = (message.in_turn, number, from) {
        batch::sent(peer, from, to, message.name, header);
    }
    Some(Ok(()))
}

/// Returns the flags for the number of an ask.
#[inline]
fn flags_of(reply: &ReplyTo) -> u64 {
    if let Asker::Process { .. } | Asker::Task(_) | Asker::Cell(_) = reply.0 {
        return 0;
    }
    let flag = |flag, is_set| if is_set { flag } else { 0 };
    flag(RECEIPT, reply.is_receipt())
        | flag(FROM_HANDLER, reply.is_for_handler())
        | flag(HAS_TERMS, reply.terms().is_some())
}

/// Returns the index of a peer in the cache, or else as an error the index at which to store it.
#[inline]
fn place_of(recent: &[Recent; RECENT], node: &Node, address: SocketAddr) -> Result<usize, usize> {
    // The machines of a cluster usually have equal ports.
    let host = match address {
        SocketAddr::V4(address) => address.ip().octets()[3],
        SocketAddr::V6(address) => address.ip().octets()[15],
    };
    let first = usize::from(address.port()) + usize::from(host);
    for place in (first..first + PLACES).map(|place| place % RECENT) {
        match &recent[place] {
            Some((number, known, _)) if *known == address && *number == node.number() => {
                return Ok(place);
            }
            Some(_) => {}
            None => return Err(place),
        }
    }
    Err(first % RECENT)
}

/// Caches a peer. Most messages of a thread go to the same peers as the ones before. A message from
/// a process is sent by a worker of the node, where the peer can be held.
#[cold]
fn remember(node: &Node, address: SocketAddr, peer: &Arc<Peer>, by_process: bool) {
    let known = match by_process {
        true => Known::Held(peer.clone()),
        false => Known::Seen(Arc::downgrade(peer)),
    };
    let entry = Some((node.number(), address, known));
    // The cache is borrowed while a message is encoded. If that sends another message, its peer is
    // not cached.
    let before = RECENT_PEERS.with(|recent| match recent.try_borrow_mut() {
        Ok(mut recent) => {
            let (Ok(place) | Err(place)) = place_of(&recent, node, address);
            std::mem::replace(&mut recent[place], entry)
        }
        Err(_) => entry,
    });
    // Dropped after the borrow ends, because a peer may be the last to hold its node.
    drop(before);
}

/// Removes the peers of a node from this thread's cache when the worker ends.
pub(crate) fn forget_peers(node: usize) {
    // During thread exit the list may already be destroyed.
    let forgotten = RECENT_PEERS.try_with(|recent| {
        let mut recent = recent.borrow_mut();
        let of_node = |entry: &mut Recent| {
            let is = entry.as_ref().is_some_and(|(number, ..)| *number == node);
            is.then(|| entry.take())
        };
        recent.iter_mut().filter_map(of_node).collect::<Vec<_>>()
    });
    drop(forgotten);
}

impl Peer {
    /// Handles an answer of the peer. Returns where to send it.
    #[cfg_attr(not(debug_assertions), inline(always))]
    pub(super) fn answered(
        &self,
        epoch: u64,
        number: u64,
        body: &[u8],
    ) -> Option<(ReplyTo, Outcome)> {
        Some(self.decode_answer(self.pending(epoch, number)?, body))
    }

    /// Decodes the answer to an ask. Returns where to send it.
    #[cfg_attr(not(debug_assertions), inline(always))]
    pub(super) fn decode_answer(&self, ask: Pending, body: &[u8]) -> (ReplyTo, Outcome) {
        let Pending { reply, decode } = ask;
        let outcome = catch_unwind(|| decode(body)).unwrap_or_else(|panic| {
            let (peer, panic) = (self.address(), panic_text(&*panic));
            tracing::warn!(%peer, %panic, "undecodable answer: its `Deserialize` implementation panicked");
            Err(AskError::Undecodable)
        });
        (reply, outcome)
    }

    /// Handles the error of an ask. Returns where to send it.
    pub(super) fn failed(
        &self,
        epoch: u64,
        number: u64,
        body: &[u8],
    ) -> Option<(ReplyTo, Outcome)> {
        let pending = self.pending(epoch, number)?;
        let keeps_replies = || self.lock().features().is_some_and(|it| it.keeps_replies);
        let error = match super::encode::read_failure(body) {
            // Earlier releases also report a large answer that they have discarded as `Busy`.
            AskError::Busy if number & RECEIPT == 0 && !keeps_replies() => AskError::Overloaded,
            error => error,
        };
        Some((pending.reply, Err(error)))
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn pending(&self, epoch: u64, number: u64) -> Option<Pending> {
        let mut state = self.lock();
        state.is_epoch(epoch).then(|| state.asks.remove(&(number & !FLAGS))).flatten()
    }
}

pub(crate) fn read_answer<M: Wire>(body: &[u8]) -> Outcome {
    if M::IS_VERIFIED {
        crate::ask::require_value(body)?;
    }
    let value = M::answer_from_wire(body).map_err(|_| AskError::Undecodable)?;
    Ok(answer(value))
}
