//! The transport between nodes: one connection per peer, which carries frames. `WIRE.md` describes
//! the protocol.
//!
//! # Lifecycle of a connection
//!
//! 1. The first message to a node creates a `Peer` and dials it. Messages wait in the peer's
//!    outbox.
//! 2. `accept` detects what arrives on the port of the other node: frames, HTTP or TLS.
//! 3. `handshake` authenticates both nodes and exchanges their addresses. If both dial at the same
//!    time, one connection is kept.
//! 4. `connection` serves the connection with three tasks: reader, writer and heartbeat.
//! 5. When it breaks, asks fail with `Unreachable`, links receive `Exited(Disconnected)`, and
//!    unsent messages become dead letters. The next message dials again.
//!
//! # Modules
//!
//! - Sending: `sending` puts messages into the `outbox` of a `peer`, encoded by `encode` as
//!   described in `frame`, or collects them in a `batch`. `numbers` assigns short numbers to process
//!   ids and message names. `sending/broadcast` sends a message to several processes of a peer in one
//!   frame, whose format is in `many`.
//!   `peer/writing` writes the outbox, and `peer/room` lets senders wait for room in it.
//!   Calls and their replies wait in `transfers`, where `lanes` decides their turns.
//! - Receiving: `reader` decodes frames into messages, with the numbers in `peer_numbers`.
//!   `held_messages` keeps those whose receiver is busy.
//! - Connecting: `accept`, `handshake` and its `greeting`s, `aliases` of peers with several
//!   addresses.
//! - Other: `linking` for links between nodes, `searching` for deadlocks, `busy_poll` for lower
//!   latency, `lost_messages` for reports after a connection broke.

mod accept;
mod aliases;
mod batch;
mod busy_poll;
mod connection;
mod encode;
mod frame;
mod greeting;
mod handshake;
mod held_messages;
mod lanes;
mod linking;
mod lost_messages;
mod many;
mod numbers;
mod outbox;
mod peer;
mod peer_numbers;
mod reader;
mod searching;
mod sending;
#[cfg(test)]
mod sending_model;
mod transfers;

pub(crate) use accept::accept;
pub(crate) use batch::{TurnBatch, add_for_many, sent_to_many};
pub(crate) use encode::Write;
pub use encode::fits_in_a_message;
pub(crate) use linking::PeerWatch;
pub use peer::Backlog;
pub(crate) use peer::{Peer, PeerStats, send_when_room};
pub(crate) use sending::{
    Outgoing, PeerReply, Recipient, forget_peers, read_answer, send, send_calls, send_many,
};
