//! Messages to the hosts of entities, and to the feeds of their subscribers.

use std::net::SocketAddr;
use std::num::NonZeroU8;
use std::time::Duration;

use delivery::RequestId;
use libproc::{AskError, Upid, protocol};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::forms::published::Position;
use crate::forms::trace::StoredTrace;

protocol! {
    /// Messages to the host process of one kind of entities.
    pub(crate) protocol Hosting {
        /// Starts the entity with this key, unless another node runs it. Returns the address of the
        /// node that runs it. `refused` are the hosts that cannot run it. `continues` is true if a request in
        /// progress on a closing node needs the entity. `is_for_call` is true if an ask follows at once,
        /// and `is_for_subscriber` if a subscription does.
        message Find {
            key: String,
            #[serde(default)]
            refused: Vec<SocketAddr>,
            #[serde(default)]
            continues: bool,
            #[serde(default)]
            is_for_call: bool,
            #[serde(default)]
            is_for_subscriber: bool,
        } -> Result<SocketAddr, NotStarted>;
        /// Returns true if this host runs the entity with this key, or is about to. Only for entities
        /// without stored state.
        message IsRunning { key: String } -> bool;
        /// Notifies the entity with this key that it has posts. Returns false if this host does not run it.
        message Wake { key: String } -> bool;
        /// Returns the keys of stored entities that sort after `after`, the first `most` of them.
        message ListKeys { after: String, most: u32 } -> Result<Vec<String>, NotStarted>;
        /// Keeps the entity with this key running, even if no message is sent to it.
        message KeepRunning { key: String };
        /// Stops all entities of this host, but lets each one answer its requests first. Replies when
        /// they have, at the latest after this time.
        message Finish { within_ms: u64 } -> ();
        /// Stops all entities of this host, and then the host. Replies when all events are stored
        /// and all entities are released.
        message Close {} -> ();

        // The host passes the following ones to the entity. They fail with `NoProcess` unless it runs here.

        /// Starts an outbox that sends the entity's events to a feed, and returns its process. Fails with `Busy` if
        /// the host has no room to keep the entity loaded.
        message OpenOutbox { key: String, feed: Upid } -> Upid;
        /// Calls a subscription method. The store has the event at `after`.
        message Join {
            key: String,
            outbox: Upid,
            subscriber: u64,
            message: String,
            body: ByteBuf,
            after: Option<Position>,
        } -> Joined;
        /// Removes subscribers of an outbox.
        message Leave { key: String, outbox: Upid, subscribers: Vec<u64> } -> ();
        /// Calls a method for an attempt of the step with this idempotency key, and returns the encoded reply. `None`:
        /// the attempt is not current.
        message Progress { key: String, step: String, attempt: u32, message: String, body: ByteBuf } -> Option<ByteBuf>;
        /// Starts the queued step with this idempotency key. `permit` names a free slot. `None`: the step needs none.
        message Admit { key: String, step: String, permit: Option<String> } -> Admission;
        /// Replies when the entity's entries in all indexes are stored.
        message Reindex { key: String } -> ();
        /// Passes on the start of an attempt of a task, or its encoded end, or both. Replies when that is stored.
        /// `files` has the addresses of the files that the task has kept.
        message ReportTask {
            key: String,
            id: String,
            begun: Option<BegunAttempt>,
            exit: Option<ByteBuf>,
            #[serde(default)]
            files: Vec<String>,
        } -> ();
        /// A request about the step with this idempotency key, from the worker whose task has this id. It may be
        /// repeated.
        message Work { key: String, step: String, worker: String, request: FromWorker } -> ToWorker;
        /// Returns the number of the entity's subscribers.
        message CountSubscribers { key: String } -> u64;
        /// Passes on the encoded status of a task, and replies when it is stored. Returns false if the entity has one
        /// with a later `time_ms`. Only sent at level 4.
        message ReportStatus { key: String, id: String, status: ByteBuf, time_ms: u64 } -> bool;
        /// Returns the encoded outcome of the promise that this request has created. Fails like a repeat of that
        /// request with this [`room`](crate::node::reply_sizes::room).
        message AwaitOutcome { key: String, request: RequestId, room: Option<NonZeroU8> } -> ByteBuf;
    }
}

protocol! {
    /// Messages from an outbox to its feed.
    pub(crate) protocol Feeding {
        /// Consecutive events. The instance has sent `first` others before them. `is_deleted`: they are the last ones.
        message Deliver { first: u64, events: Vec<(Option<Position>, ByteBuf)>, is_deleted: bool } -> ();
    }
}

/// An attempt of a task.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BegunAttempt {
    /// From 1.
    pub number: u32,
    pub hostname: String,
    /// The encoded argument for the method that receives the start.
    #[serde(with = "serde_bytes")]
    pub reply: Vec<u8>,
}

/// The result of a [`Join`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Joined {
    /// The reply reflects the stored events up to `position`, and the first `next` ones that the instance has sent.
    Accepted { reply: ByteBuf, position: Position, is_resumed: bool, next: u64 },
    /// The method has returned this `Err`.
    Refused(ByteBuf),
    /// The entity has its maximum number of subscribers.
    Full,
}

/// The request in a [`Work`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) enum FromWorker {
    /// Assigns a queued step to a worker of this version.
    Claim {
        version: String,
        /// The step's entry in the queue, which the entity may remove in the same commit. `None`: it may be outdated.
        #[serde(default)]
        entry: Option<(String, state::Version)>,
    },
    /// Asks whether this attempt is still wanted.
    Check { attempt: u32 },
    /// Ends this attempt with its encoded result, or with the text of its error.
    Finish { attempt: u32, outcome: Result<ByteBuf, String>, took: Duration },
}

/// The answer to a [`Work`]. It is sent when all its changes are stored.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum ToWorker {
    /// The worker has this attempt. Only the answer to a claim has the arguments.
    Assigned {
        attempt: u32,
        body: ByteBuf,
        #[serde(default, skip_serializing_if = "StoredTrace::is_none")]
        trace: StoredTrace,
        /// True if the entity has removed the entry of the claim.
        #[serde(default)]
        is_dequeued: bool,
    },
    /// The step does not wait, and the worker does not have it.
    Unassigned,
    /// The step waits for a worker of another version.
    OtherVersion,
}

/// The result of an [`Admit`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Admission {
    /// The step no longer waits: it has begun, or was removed.
    Dequeued,
    /// The permit could not be acquired.
    SlotTaken,
    /// This host cannot begin the step.
    Postponed,
}

/// The reason why an entity was not started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum NotStarted {
    /// The node has no valid lease: it has just started, or cannot reach the store.
    #[error("its node has no valid lease: it has just started or cannot reach the store")]
    NoLease,
    /// The store failed.
    #[error("the store failed: {0}")]
    Store(String),
    /// The store has no room for the entity, not even in its reserve.
    #[error("the store is full")]
    StoreFull,
    /// The memory of the node is full of entities that have work, and so cannot stop.
    #[error(
        "its host is out of memory, and all running entities are busy: add hosts, or give them more memory"
    )]
    HostFull,
    /// The entity exited before its first message, or keeps panicking, for this reason.
    #[error("it {0}")]
    Ended(String),
    /// The node has an older version of the entity's type, which cannot read the stored state.
    #[error("its node cannot read the stored state: {0}")]
    Unreadable(String),
    /// The node that hosts the entity did not reply.
    #[error("its node did not reply: {0}")]
    Ask(AskError),
}

impl NotStarted {
    /// Returns true if another host may be able to start the entity. The entity is then not moved back.
    pub(crate) fn is_refusal(&self) -> bool {
        match self {
            NotStarted::Unreadable(_) | NotStarted::Ended(_) | NotStarted::HostFull => true,
            NotStarted::NoLease
            | NotStarted::Store(_)
            | NotStarted::StoreFull
            | NotStarted::Ask(_) => false,
        }
    }
}

/// Returns the id of the host process of a kind. It is the same on each node.
pub(crate) fn host_id(kind: &str) -> String {
    format!("{kind}.host")
}
