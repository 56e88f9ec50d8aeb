//! Peers: what a node stores about another node.
//!
//! # Lifecycle
//!
//! - **Idle**: no connection. The next message or link dials.
//! - **Dialing**: the handshake is running. Messages wait in the outbox.
//! - **Connected**: frames are sent. Each connection has a new `epoch`, so that late calls on
//!   behalf of an older connection are recognized and ignored.
//! - **Retired**: the node has dropped this peer, because nothing uses it or because it is an alias
//!   of another peer. Callers look up the address again.
//!
//! When a connection ends or a dial fails, the peer is reset to **Idle**: pending asks fail, links
//! are notified, and queued messages become dead letters.

mod ask_limit;
mod room;
mod stats;
mod writing;

use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use super::aliases::Names;
use super::connection;
use super::greeting::Features;
use super::handshake::{self, NewConnection};
use super::linking;
use super::lost_messages;
use super::outbox::Outbox;
use super::reader::behind_held::BehindHeld;
use super::sending::Pending;
use super::transfers::Transfers;
use crate::ask::AskError;
use crate::by_number::ByNumber;
use crate::dead::DeadReason;
use crate::env;
use crate::link::ExitReason;
use crate::net::Direct;
use crate::node::Node;
use crate::table::Handle;
use crate::task::spawn_task;

pub(crate) use room::send_when_room;
pub use stats::Backlog;
pub(crate) use stats::PeerStats;

/// Minimum interval between two attempts to connect.
const REDIAL: Duration = Duration::from_millis(50);

pub(crate) struct Peer {
    pub(super) node: Node,
    address: SocketAddr,
    state: Mutex<State>,
    /// Wakes the writer: further frames may be sent, or the connection ends.
    wake: Notify,
    /// The outbox is no longer crowded. One waiting sender is woken and wakes the next. All
    /// of them are woken when the outbox is replaced.
    room: Notify,
    /// The peer accepts messages for a paused process again. Wakes all waiting senders.
    resumed: Notify,
    /// Bytes received from the peer for processes whose mailbox is full.
    held: AtomicUsize,
    /// True if a large answer was added to a full outbox, which may still be full. Saves the lock for each ask.
    pub(super) has_unread_answers: AtomicBool,
    /// Further addresses of the peer.
    pub(super) names: Mutex<Names>,
}

pub(super) struct State {
    phase: Phase,
    /// Number of connections so far. Identifies the current one.
    epoch: u64,
    pub(super) outbox: Outbox,
    pub(super) transfers: Transfers,
    pub(super) asks: ByNumber<u64, Pending>,
    pub(super) next_ask: u64,
    /// Unanswered asks of the peer's `async` handlers, by number, and the processes that have to answer them.
    pub(super) handler_asks: ByNumber<u64, Handle>,
    /// Numbers of the last asks at earlier times, oldest first. Tell how old an ask is at least.
    ask_ages: VecDeque<(Instant, u64)>,
    /// Links from local processes to processes of the peer: by remote id, the local processes and
    /// the address each of them used for the peer.
    pub(super) links: HashMap<Box<str>, BTreeSet<(Handle, SocketAddr)>>,
    /// Local processes that the peer has linked to.
    pub(super) watched: HashMap<Box<str>, Handle>,
    pub(super) behind_held: BehindHeld,
    /// Senders that wait for the connection.
    pub(super) awaiting: Vec<Connecting>,
    features: Features,
    /// Processes of the peer that accept no messages for now.
    paused: HashSet<Box<str>>,
    dialed: Option<Instant>,
    since: Option<Instant>,
    /// Incarnation of the connected node.
    incarnation: u64,
    /// True while bytes from the outbox are being written.
    writing: bool,
    /// True if the writer ends this direction of the connection when the outbox is empty.
    is_closing: bool,
    /// True if something was written since the last heartbeat check.
    has_written: bool,
    /// True while the writer waits for frames.
    asleep: bool,
    /// The socket, for writing directly from the sending thread.
    direct: Option<Direct>,
}

/// Receives the outcome of a dial.
type Connecting = oneshot::Sender<Result<(), AskError>>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Idle,
    Dialing,
    Connected,
    /// The node has dropped this peer. Another one may exist for the address.
    Retired,
}

/// Bytes of unsent messages above which their loss is printed. Fewer are under way whenever a peer crashes.
const BACKLOG_MIN: usize = 64 << 10;

/// Number of peers created so far. Gives each peer its own range of ask numbers, so that the asks
/// of two peers can be merged.
static PEERS: AtomicU64 = AtomicU64::new(0);

impl State {
    fn new(outbox: Outbox) -> State {
        State {
            phase: Phase::Idle,
            epoch: 0,
            outbox,
            transfers: Transfers::default(),
            asks: ByNumber::default(),
            next_ask: PEERS.fetch_add(1, Relaxed) << 32,
            handler_asks: ByNumber::default(),
            ask_ages: VecDeque::new(),
            links: HashMap::new(),
            watched: HashMap::new(),
            behind_held: BehindHeld::default(),
            awaiting: Vec::new(),
            features: Features::default(),
            paused: HashSet::new(),
            dialed: None,
            since: None,
            incarnation: 0,
            writing: false,
            is_closing: false,
            has_written: false,
            asleep: false,
            direct: None,
        }
    }

    pub(super) fn is_epoch(&self, epoch: u64) -> bool {
        self.epoch == epoch && self.phase == Phase::Connected
    }

    pub(super) fn is_retired(&self) -> bool {
        self.phase == Phase::Retired
    }

    /// Returns what the peer supports. `None`: it is not connected.
    pub(super) fn features(&self) -> Option<Features> {
        (self.phase == Phase::Connected).then_some(self.features)
    }

    /// Wakes the senders that wait for the connection, if there is one.
    pub(super) fn wake_connecting(&mut self) {
        if self.phase == Phase::Connected {
            for sender in self.awaiting.drain(..) {
                let _ = sender.send(Ok(())); // it may have stopped waiting
            }
        }
    }

    /// Returns true if the peer is connected, and does not support the frame `Many`.
    pub(super) fn needs_single_frames(&self) -> bool {
        self.phase == Phase::Connected && !self.features.many
    }

    /// Decides whether a frame `Many` with `count` receivers and a message of `length` bytes may be queued.
    pub(super) fn admit_many(&mut self, count: usize, length: usize) -> bool {
        !self.outbox.is_busy()
            && match self.phase {
                Phase::Connected => self.features.many,
                Phase::Idle | Phase::Dialing => self.outbox.reserve_expansion(count, length),
                Phase::Retired => false,
            }
    }

    /// Returns true if the peer accepts no messages for the process `id`.
    #[inline]
    pub(super) fn is_paused(&self, id: &str) -> bool {
        !self.paused.is_empty() && self.paused.contains(id)
    }
}

impl Peer {
    pub(crate) fn new(node: Node, address: SocketAddr) -> Peer {
        let outbox = Outbox::new(node.limits().peer_buffer());
        Peer {
            node,
            address,
            state: Mutex::new(State::new(outbox)),
            wake: Notify::new(),
            room: Notify::new(),
            resumed: Notify::new(),
            held: AtomicUsize::new(0),
            has_unread_answers: AtomicBool::new(false),
            names: Mutex::default(),
        }
    }

    /// Returns the incarnation of the connected node.
    pub(crate) fn incarnation(&self) -> Option<u64> {
        let state = self.state.lock();
        (state.phase == Phase::Connected).then_some(state.incarnation)
    }

    /// Returns true if this incarnation of the node is connected.
    pub(crate) fn is_connected_to(&self, incarnation: u64) -> bool {
        let state = self.state.lock();
        state.phase == Phase::Connected && state.incarnation == incarnation
    }

    /// Returns true if a message for the process `id` is refused, because the peer has asked for a pause. A message
    /// whose sender cannot wait is sent all the same, unless this node sheds load.
    #[inline]
    pub(super) fn refuses(&self, state: &State, id: &str, can_wait: bool) -> bool {
        state.is_paused(id) && (can_wait || self.node.limits().sheds_load)
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    pub(crate) fn node(&self) -> &Node {
        &self.node
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    #[cold]
    fn dial(self: &Arc<Self>, mut state: MutexGuard<'_, State>) {
        state.phase = Phase::Dialing;
        let dialed = state.dialed;
        drop(state);
        let peer = self.clone();
        self.node.on_reserved_worker(move || {
            let wait = |at: Instant| REDIAL.saturating_sub(at.elapsed());
            let wait = dialed.map_or(Duration::ZERO, wait);
            spawn_task(handshake::dial(peer, wait));
        });
    }

    /// Decides whether to use an incoming connection.
    ///
    /// If both sides dial at once, the connection dialed by the smaller address is kept. A new
    /// incarnation of the node is always admitted, because it replaces the previous one. `own` is
    /// the address that the peer gives as its own.
    pub(crate) fn admits(&self, own: SocketAddr, incarnation: u64) -> bool {
        let state = self.state.lock();
        let ours_first = self.node.address() < own;
        match state.phase {
            Phase::Idle | Phase::Retired => true,
            Phase::Dialing => !ours_first,
            Phase::Connected => {
                let fresh = state.since.is_some_and(|since| since.elapsed() < handshake::TIMEOUT);
                !(ours_first && fresh && state.incarnation == incarnation)
            }
        }
    }

    /// Serves a new connection to this peer on the current thread. Ends the previous one, if any.
    pub(crate) fn connected(self: &Arc<Self>, met: NewConnection, dialed: bool) {
        let NewConnection { stream, unread, incarnation, caller, features, handshake } = met;
        let mut state = self.state.lock();
        if dialed && state.phase != Phase::Dialing {
            return; // the peer's own dial succeeded first
        }
        if state.phase == Phase::Connected {
            let epoch = state.epoch;
            drop(state);
            self.disconnected(epoch);
            state = self.state.lock();
        }
        state.phase = Phase::Connected;
        state.epoch += 1;
        state.since = Some(Instant::now());
        state.incarnation = incarnation;
        state.features = features;
        if !features.many {
            state.outbox.expand();
        }
        let epoch = state.epoch;
        state.wake_connecting();
        self.send_transfers(state);
        drop(handshake);
        tracing::debug!(peer = %self.address, dialed, "node connected");
        spawn_task(connection::serve(self.clone(), epoch, (stream, caller), unread));
    }

    /// Handles a failed dial.
    pub(crate) fn not_connected(&self, error: &AskError) {
        let mut state = self.state.lock();
        if state.phase == Phase::Dialing {
            state.dialed = Some(Instant::now());
            let reason = match error {
                AskError::Denied(why) => ExitReason::Denied(*why),
                _ => ExitReason::Unreachable,
            };
            self.reset(state, &reason, error);
        }
    }

    /// Handles the end of connection `epoch`.
    pub(crate) fn disconnected(&self, epoch: u64) {
        let state = self.state.lock();
        if state.is_epoch(epoch) {
            tracing::debug!(peer = %self.address, "node disconnected");
            self.reset(state, &ExitReason::Disconnected, &AskError::Unreachable);
        }
    }

    /// Breaks the current connection, as a network fault would.
    #[cfg(feature = "sim")]
    pub(crate) fn sever(&self) {
        let epoch = self.state.lock().epoch;
        self.disconnected(epoch);
    }

    /// Resets the peer after its connection has ended. Fails pending asks, notifies links and
    /// reports queued messages, once each.
    fn reset(&self, mut state: MutexGuard<'_, State>, reason: &ExitReason, error: &AskError) {
        let next = State {
            epoch: state.epoch,
            next_ask: state.next_ask,
            dialed: state.dialed,
            ..State::new(Outbox::new(self.node.limits().peer_buffer()))
        };
        let old = std::mem::replace(&mut *state, next);
        drop(state);
        self.wake.notify_one();
        self.wake_senders();
        for sender in old.awaiting {
            let _ = sender.send(Err(error.clone())); // it may have stopped waiting
        }
        let dead = match reason {
            ExitReason::Disconnected => DeadReason::Disconnected,
            _ => DeadReason::Unreachable,
        };
        lost_messages::unsent(&self.node, dead, self.address, &old.outbox);
        let has_tells = old.outbox.messages() > old.asks.len() as u64;
        if dead == DeadReason::Disconnected && has_tells && old.outbox.queued() > BACKLOG_MIN {
            self.node.report_lost(self.address);
        }
        for (_, pending) in env::in_order(old.asks, |(number, _)| *number) {
            pending.reply.fail(error.clone(), &self.node);
        }
        self.resume(old.transfers.paused);
        old.behind_held.deliver(&self.node);
        for (id, watchers) in env::in_order(old.links, |(id, _)| id.clone()) {
            linking::tell(&self.node, id, watchers, reason);
        }
        for (_, at) in env::in_order(old.watched, |(id, _)| id.clone()) {
            self.node.forget_peer(at, self.address);
        }
    }

    /// Retires this peer as a duplicate of another one. Returns its queued messages, or `None` if
    /// it has a connection.
    pub(super) fn retire_as_duplicate(&self) -> Option<State> {
        let next = State {
            phase: Phase::Retired,
            ..State::new(Outbox::new(self.node.limits().peer_buffer()))
        };
        let mut state = self.state.lock();
        let waits = matches!(state.phase, Phase::Idle | Phase::Dialing);
        let waiting = waits.then(|| std::mem::replace(&mut *state, next));
        drop(state);
        self.wake.notify_one();
        self.wake_senders();
        waiting
    }

    /// Retires this peer if it has no connection. Returns false otherwise.
    pub(crate) fn retire(&self) -> bool {
        let mut state = self.state.lock();
        let idle = state.phase == Phase::Idle;
        if idle {
            state.phase = Phase::Retired;
            drop(state);
            self.wake_senders();
        }
        idle
    }
}
