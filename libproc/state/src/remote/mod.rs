//! Variables held by a process on another machine.
//!
//! [`serve`] gives other machines access to a part of a [`State`](crate::State); the master does
//! this for frameworks. [`RemoteStorage`] is the client. It finds the process again after it has
//! moved, and determines the outcome of changes whose response was lost.

mod parts;
mod process;
mod snapshots;
mod storage;

use libproc::{Blob, protocol};
use serde::{Deserialize, Serialize};

use crate::{Change, Entry, StorageError};

pub use process::{Audit, Audited, Serving, serve, serve_as};
pub use snapshots::{fetch_snapshot, replace_all};
pub use storage::RemoteStorage;

/// Maximum size in bytes of a commit that is sent as one message. Larger ones are sent in parts, which
/// masters before this release do not accept.
pub const REMOTE_COMMIT_MAX: usize = 8 << 20;

/// Former name of [`StateAccess`].
#[deprecated(note = "it is called `StateAccess`")]
pub type Keeping = StateAccess;

protocol! {
    /// Messages to the process that holds the variables.
    pub protocol StateAccess {
        /// Returns the current entry with this name, if it exists.
        message Read { name: String } -> Result<Option<Entry>, RejectReason>;
        /// Returns the names of all entries that start with `prefix`, sorted.
        message Names { prefix: String } -> Result<Vec<String>, RejectReason>;
        /// Applies all changes, or none if a variable is not at its expected version.
        message Commit { changes: Vec<Change> } -> Result<bool, RejectReason>;
        /// Sends bytes of an encoded list of changes, starting with byte `from`. The client chooses
        /// the id.
        message SendPart { id: u64, from: u64, data: Blob } -> Result<(), RejectReason>;
        /// Applies changes that were sent in parts, like `Commit`. `bytes`: their total size.
        message CommitParts { id: u64, bytes: u64 } -> Result<bool, RejectReason>;
        /// Copies all entries whose names start with `prefix`. The copy is kept until it is read.
        message CopyEntries { prefix: String } -> Result<EntriesCopied, RejectReason>;
        /// Returns bytes of an encoded copy, starting with byte `from`.
        message ReadCopy { id: u64, from: u64 } -> Result<Blob, RejectReason>;
        /// Copies all variables of the process as of one moment, also those of other clients. The
        /// copy is kept for a few minutes.
        message TakeSnapshot {} -> Result<TakenSnapshot, RejectReason>;
        /// Returns entries of a copy, starting with number `from`: as many as fit into a message.
        message ReadSnapshot { id: u64, from: u64 } -> Result<Vec<Entry>, RejectReason>;
        /// Adds entries to an upload and returns its id. Id 0 starts a new upload.
        message Upload { id: u64, entries: Vec<Entry> } -> Result<u64, RejectReason>;
        /// Replaces all variables of the process by an upload of this many entries, atomically.
        message ReplaceAll { id: u64, entries: u64 } -> Result<(), RejectReason>;
    }
}

/// A copy of entries, which the client reads in parts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntriesCopied {
    /// Id of the copy.
    pub id: u64,
    /// Size of the encoded entries in bytes.
    pub bytes: u64,
}

/// A copy of all variables, held by the process that was asked for it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakenSnapshot {
    /// Id of the copy.
    pub id: u64,
    /// Number of variables.
    pub entries: u64,
    /// Size of all values in bytes.
    pub bytes: u64,
    /// Name of the cluster. Empty: it has none.
    pub cluster: String,
}

/// The reason why a request was rejected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum RejectReason {
    /// The caller is a local user who is neither root nor the user running this process.
    #[error("access denied: only root and the user running the cluster may use its state")]
    Denied,
    /// The process has been replaced, or its storage is unavailable. Nothing has changed. Retry.
    #[error("the state is unavailable: {0}")]
    Again(String),
    /// The change may or may not be applied.
    #[error("the outcome of a change is unknown: {0}")]
    Unknown(String),
    /// A value or a commit exceeds the size limit.
    #[error("cannot store {bytes} bytes at once: the limit is {limit} bytes")]
    TooLarge {
        /// Size of the rejected data in bytes.
        bytes: usize,
        /// Maximum size in bytes.
        limit: usize,
    },
    /// The stored data is damaged.
    #[error("{0}")]
    Damaged(String),
    /// The process does not support the request, for the reason given.
    #[error("{0}")]
    Unsupported(String),
}

/// Previous name of [`RejectReason`].
pub use RejectReason as Refusal;

impl From<StorageError> for RejectReason {
    fn from(error: StorageError) -> RejectReason {
        match error {
            StorageError::TooLarge { bytes, limit } => RejectReason::TooLarge { bytes, limit },
            StorageError::Unknown(source) => RejectReason::Unknown(source.to_string()),
            StorageError::Damaged(_) | StorageError::DamagedFile { .. } => {
                RejectReason::Damaged(error.to_string())
            }
            StorageError::Failed { .. }
            | StorageError::Full
            | StorageError::Disk { .. }
            | StorageError::Superseded => RejectReason::Again(error.to_string()),
        }
    }
}

#[cfg(test)]
mod tests;
