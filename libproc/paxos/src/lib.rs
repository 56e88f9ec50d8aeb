//! Multi-Paxos as a pure function: a replicated log without sockets, files or clocks.
//!
//! A [`Replica`] is an acceptor, a learner and, when elected, a proposer. Its state is changed by a
//! single function, [`Replica::step`], which processes an [`Input`] and returns [`Output`]s to be
//! executed in order. Time, random numbers and restarts are inputs, so the same inputs always
//! produce the same outputs.
//!
//! # What the surrounding code must do
//! - **Disk.** [`Output::Persist`] contains a [`Record`] and its number. Write the records in
//!   order, in batches of any size, and confirm each batch with [`Input::Persisted`] and the last
//!   durable number. Replies that depend on records are held back by the replica, so an
//!   [`Output::Send`] can always be sent immediately. After a write error the process must exit:
//!   never write the same records again, unless the disk was full ([`Input::Space`]).
//! - **Start.** Replay the stored records into a [`Durable`], report lost records with
//!   [`Durable::damaged`], and call [`Replica::start`].
//! - **Network.** Deliver each [`Envelope`] with [`Input::Receive`]. Messages may be lost,
//!   duplicated, delayed and reordered.
//! - **Time.** After each step, set a timer for [`Replica::deadline`]. When it fires, pass
//!   [`Input::Tick`] with a random number.
//! - **Reading.** Chosen entries are reported in order by [`Output::Chosen`], and must be kept in
//!   storage. The replica keeps only the latest entries in memory. If another replica needs older
//!   ones, it requests them with [`Output::Load`].
//!
//! # Guarantees
//! A chosen entry never changes and is the same for all replicas. An append confirmed by
//! [`Output::Appended`] is chosen, stored durably by an accepting quorum, and ordered after all
//! previously confirmed appends. [`Output::Elected`] is reported after the leader has learned all
//! previously chosen entries. A request that ends with [`Output::Refused`] has no effect. One that
//! ends with [`Output::Unknown`] may or may not have an effect.
//!
//! # Limits
//! - Reads contact a quorum, because clocks are not trusted.
//! - A leader that is cut off steps down after 75 % of the election timeout, so there is normally
//!   one leader. Correctness does not depend on it: [`Output::Elected`] may be delayed until
//!   another leader exists, and the appends of the old leader then fail.
//! - A snapshot is sent in one message. Send larger ones separately, and put a reference into
//!   [`Snapshot::state`].
//! - If all disks of a log are lost, the log cannot be distinguished from a new one.
//!
//! # Structure
//! [`Config`] contains the proof that changing the members is safe. Each role has its own file:
//! `acceptor`, `learner`, `election` (candidates, phase 1), `leader` (heartbeats, followers),
//! `proposer` (phase 2), `catch_up` and `fetch` (requesting and serving missing entries), `damage`
//! (lost entries), `recovery` (new logs, returning replicas), `survivor` (logs that have lost their
//! quorum), `change` (changing the members) and `reads`.
//!
//! ```
//! use paxos::{Append, ClusterId, Durable, Input, Millis, NodeId, Options, Output, Position};
//! use paxos::{Quorums, Replica, Setup, Ticket};
//!
//! let setup = Setup {
//!     cluster: ClusterId(7),
//!     node: NodeId(1),
//!     peers: [NodeId(1)].into(), // a log with one replica
//!     quorums: Quorums::Majority,
//!     options: Options::default(),
//! };
//! let (mut replica, mut todo) = Replica::start(setup, Durable::default(), 1, Millis(0));
//! let mut disk = Durable::default();
//! let mut appended = Vec::new();
//! let mut now = Millis(0);
//! while appended.is_empty() {
//!     if todo.is_empty() {
//!         now = replica.deadline();
//!         todo = replica.step(now, Input::Tick { random: 4 });
//!     }
//!     for output in std::mem::take(&mut todo) {
//!         match output {
//!             Output::Persist(number, record) => {
//!                 disk.apply(record); // a real program writes it to disk first
//!                 todo.extend(replica.step(now, Input::Persisted(number)));
//!             }
//!             Output::Elected { .. } => {
//!                 let append = Append { ticket: Ticket(1), data: "hello".into() };
//!                 todo.extend(replica.step(now, Input::Append(vec![append])));
//!             }
//!             Output::Appended { position, .. } => appended.push(position),
//!             _ => {}
//!         }
//!     }
//! }
//! assert_eq!(appended, [Position(1)]);
//! assert_eq!(replica.commit(), Position(1));
//! ```

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

mod acceptor;
mod action;
mod ballot;
mod catch_up;
mod change;
mod damage;
mod durable;
mod election;
mod error;
mod fetch;
#[cfg(feature = "sim")]
mod flaw;
mod id;
mod input_output;
mod invariants;
mod leader;
mod learner;
mod membership;
mod message;
#[cfg(any(test, feature = "model"))]
pub mod model;
mod options;
mod proposer;
mod ranges;
mod reads;
mod receive;
mod record;
mod recovery;
mod replica;
#[cfg(feature = "sim")]
pub mod sim;
mod survivor;
mod timing;
mod window;

pub use action::{Action, Entry};
pub use ballot::Ballot;
pub use durable::Durable;
pub use error::{Append, Failure, Space, Violation};
pub use id::{
    ClusterId, Epoch, Incarnation, Life, Millis, NodeId, Position, RequestId, Ticket, WriteNumber,
};
pub use input_output::{Input, Output, Setup, Status};
pub use membership::{Change, Config, ConfigError, Configs, Member, Quorums};
pub use message::{Envelope, Leading, Message, RejectReason, Report};
pub use options::{MEMBERS_MAX, Options};
pub use record::{Base, Damage, Damaged, Record, Snapshot, Span};
pub use replica::Replica;

/// Previous name of [`RejectReason`].
pub use RejectReason as Refusal;

pub(crate) use election::PreVote;
pub(crate) use leader::Leader;
