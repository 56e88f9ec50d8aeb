//! The replicated store. The replica that leads the log writes it on behalf of all nodes.
//!
//! A log has one writer at a time. If each node wrote the log itself, the writer would change with
//! every event.

mod batching;
mod gathering;
mod quota;
mod relay;
mod remote;
mod replica_client;
mod rows;
mod scans;
mod server;

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use delivery::Parcel;
use libproc::protocol;
use serde::{Deserialize, Serialize};
use state::{Change, Entry, Version};

use crate::replicated::usage::Usage;
use crate::storage::loading::NotEmpty;

pub(crate) use quota::{POSTS_PART, with_reserve};
pub(crate) use relay::{measure, relay};
pub(crate) use remote::Remote;
pub(crate) use server::serve;

/// Maximum size of a value or a commit in bytes, as a protection against invalid requests.
const LARGE_MAX: u64 = 1 << 30;

/// Maximum size of a snapshot in bytes, for the same reason.
const SNAPSHOT_MAX: u64 = 8 << 30;

/// Id of the process of each replica of the log.
pub(crate) const LOG: &str = "entities.log";

/// Id of the process of the store on each node that has a replica.
const SERVER: &str = "entities.store";

protocol! {
    /// Messages to the store, from all nodes of the cluster.
    pub(crate) protocol Serving {
        /// Returns the variable with this name.
        message Fetch { name: String } -> Result<Option<Value>, RejectReason>;
        /// Applies all changes, or none: see `state::Storage`.
        message Commit { changes: Vec<Step> } -> Result<bool, RejectReason>;
        /// Executes independent requests, and returns a response for each. Replicas of releases up to 0.1.5 lack it.
        message Batch { requests: Vec<Request> } -> Result<Vec<Response>, RejectReason>;
        /// Like `Fetch`, for values that do not fit into a message.
        message FetchLarge { name: String } -> Result<Option<LargeValue>, RejectReason>;
        /// Like `Commit`, for changes that do not fit into a message: a list of `Step`s.
        message CommitLarge { changes: Parcel } -> Result<bool, RejectReason>;
        /// Returns names: see `state::Storage::names_after`.
        message ListNamesAfter { prefix: String, after: String, most: u32 }
            -> Result<Vec<String>, RejectReason>;
        /// Returns the names of all variables.
        message ListNames {} -> Result<Vec<String>, RejectReason>;
        /// Returns all variables as of one moment, as an encoded `state::Snapshot`.
        message FetchAll {} -> Result<Parcel, RejectReason>;
        /// Begins to read all variables as of this moment: see `state::Storage::scan`. Returns the id of the scan, and
        /// the number of variables. Replicas of releases up to 0.1.5 lack it.
        message BeginScan { except: Vec<String> } -> Result<(u64, u64), RejectReason>;
        /// Returns the next variables of a scan, as an encoded list. It is empty at the end.
        message ContinueScan { id: u64 } -> Result<Parcel, RejectReason>;
        /// Returns the size of the store. Also works if it is blank.
        message Measure {} -> Result<Measured, RejectReason>;
        /// Fills a store without entities from an encoded `state::Snapshot`. `None`: creates an empty store if it is
        /// blank.
        message Load { snapshot: Option<Parcel> } -> Result<Result<(), NotEmpty>, RejectReason>;
    }
}

/// A request in a [`Batch`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Request {
    Commit(#[serde(with = "rows")] Arc<[Change]>),
    Get(String),
    /// The prefix, the position and the maximum length of `state::Storage::page`.
    Page(String, String, u32),
}

/// The response to a [`Request`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Response {
    Committed(Result<bool, RejectReason>),
    Found(Vec<Entry>),
    /// The request was not executed, and must be sent in a message of its own.
    Skipped,
}

/// The reply to [`Measure`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Measured {
    pub(crate) usage: Usage,
    pub(crate) is_blank: bool,
}

/// A value and its version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Value {
    version: Version,
    value: Bytes,
}

/// A value of any size and its version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LargeValue {
    version: Version,
    value: Parcel,
}

/// A [`Change`] in the messages that all releases know.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Step {
    Set { name: String, to: Value, expected: Option<Version> },
    Expunge { name: String, expected: Version },
    Check { name: String, expected: Option<Version> },
}

/// The reason why the store rejected a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum RejectReason {
    /// Another replica leads the log. Its address is included if it is known.
    #[error("the replica does not lead the store")]
    NotLeading(Option<SocketAddr>),
    /// Nothing was changed.
    #[error("{0}")]
    Failed(String),
    /// The changes may or may not be applied.
    #[error("{0}")]
    Unknown(String),
    /// The commit would exceed the quota. Nothing was changed.
    #[error("the store is full")]
    Full,
    /// The store was not created yet, or a snapshot was loaded only in part.
    #[error("the store is new or has lost its data: create it, or restore a snapshot")]
    Blank,
}

impl From<Change> for Step {
    fn from(change: Change) -> Step {
        match change {
            Change::Set { entry, expected } => Step::Set {
                name: entry.name,
                to: Value { version: entry.version, value: entry.value },
                expected,
            },
            Change::Expunge { name, expected } => Step::Expunge { name, expected },
            Change::Check { name, expected } => Step::Check { name, expected },
        }
    }
}

impl From<Step> for Change {
    fn from(step: Step) -> Change {
        match step {
            Step::Set { name, to, expected } => Change::Set { entry: to.of(name), expected },
            Step::Expunge { name, expected } => Change::Expunge { name, expected },
            Step::Check { name, expected } => Change::Check { name, expected },
        }
    }
}

impl Value {
    fn of(self, name: String) -> Entry {
        Entry { name, version: self.version, value: self.value }
    }
}
