//! The errors of requests that concern a whole store.

use std::net::SocketAddr;

use libproc::text::Chain;
use state::StorageError;

use crate::forms::level::Level;

/// The reason why the administration of a store has failed.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum AdminError {
    /// A snapshot was not restored, because the store has entities.
    #[error("the store is not empty, it has {name}: restore the snapshot into a new store")]
    NotEmpty {
        /// One of the entities, as `KIND/KEY`.
        name: String,
    },
    /// The snapshot was not taken from a store of entities.
    #[error("this is not a snapshot of entities: use a file that was saved from their store")]
    Foreign,
    /// The snapshot does not fit into the store.
    #[error(
        "the snapshot has {bytes} bytes, and the store is limited to {limit}: increase its size"
    )]
    TooLarge {
        /// Size of the snapshot's variables in bytes.
        bytes: u64,
        /// Size limit of the store in bytes.
        limit: u64,
    },
    /// The store is [blank](crate::Condition::Blank).
    #[error("the store is new or has lost its data, so there is nothing to save")]
    Blank,
    /// The store cannot or need not continue from one replica, for this reason.
    #[error("cannot continue from one replica: {0}")]
    NotRecoverable(String),
    /// A snapshot was not restored, because a host is running.
    #[error("a host is using the store: stop all hosts first")]
    InUse,
    /// The file of a snapshot cannot be written or read, for this reason.
    #[error("{0}")]
    File(String),
    /// The store cannot be read or written.
    #[error("{}", Chain(.0))]
    Storage(StorageError),
    /// The [level](Level) was not raised, because a build of an earlier release is running.
    #[error(
        "the host at {address} was built with an earlier release: run cargo update, build the program, and \
         replace all its hosts first"
    )]
    #[non_exhaustive]
    EarlierHost {
        /// Address of its node.
        address: SocketAddr,
    },
    /// A later release has raised the [level](Level) of the store.
    #[error(
        "the store has level {level}, and this build only supports levels up to {}: use a build of a later release",
        Level::LATEST
    )]
    #[non_exhaustive]
    LaterLevel {
        /// Number of the store's level.
        level: u32,
    },
    /// An entity was not deleted, because a host can read it and is running it.
    #[error(
        "the entity is running on the host at {address}: delete it with one of its methods, or repeat this when it is \
         idle or that host has stopped"
    )]
    #[non_exhaustive]
    Running {
        /// Address of the host's node.
        address: SocketAddr,
    },
}

impl From<StorageError> for AdminError {
    fn from(error: StorageError) -> AdminError {
        AdminError::Storage(error)
    }
}
