//! Errors of entities and of their store.

use libproc::{AskError, ClusterError, GroupError, SpawnError};
use replog::LogError;
use serde::{Deserialize, Serialize};

use crate::forms::key::{Kind, decode_kind};
use crate::routing::protocol::NotStarted;

/// The reason why an entity did not reply. It can be part of a reply.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum EntityError {
    /// The key is too long: together with the kind, it may have 253 bytes. If it contains `@`, `/`, white space
    /// or control characters, each of their bytes and each `%` counts as three.
    #[error(
        "the entity key `{0}` is too long: use at most 253 bytes with the kind, or a hash of it"
    )]
    InvalidKey(String),
    /// No node that hosts this kind of entities was found in time. The message was not handled.
    #[error("no node hosts entities of the kind `{0}`, or none was found in time")]
    NoHost(#[serde(deserialize_with = "decode_kind")] Kind),
    /// The entity was not started in time. The message was not handled.
    #[error("the entity was not started in time: {0}")]
    NotStarted(#[source] NotStarted),
    /// The message was sent, but there was no reply. After [`Lost`](AskError::Lost),
    /// [`Unreachable`](AskError::Unreachable), [`Timeout`](AskError::Timeout) and
    /// [`Overloaded`](AskError::Overloaded) it may have been
    /// handled. After [`Panicked`](AskError::Panicked), the entity has stored none of its events, and the
    /// message would probably make it panic again. After [`Interrupted`](AskError::Interrupted), it may have stored
    /// a part of them.
    #[error("the entity did not reply: {0}")]
    Ask(#[source] AskError),
}

impl EntityError {
    /// Returns true if the message was certainly not handled, so that sending it again cannot repeat
    /// its effect.
    #[must_use]
    pub fn is_unhandled(&self) -> bool {
        match self {
            EntityError::InvalidKey(_) | EntityError::NoHost(_) | EntityError::NotStarted(_) => {
                true
            }
            EntityError::Ask(error) => matches!(
                error,
                AskError::NoProcess
                    | AskError::Refused
                    | AskError::Busy
                    | AskError::NotAccepted
                    | AskError::Deadlock
                    | AskError::StoreFull
                    | AskError::RepliesFull
            ),
        }
    }
}

/// Returns true if the receiver may have carried out a request, and only its answer is missing.
pub(crate) fn has_unknown_outcome(error: &AskError) -> bool {
    matches!(
        error,
        AskError::Lost | AskError::Unreachable | AskError::Timeout | AskError::Overloaded
    )
}

/// The reason why a store cannot be opened, or a node cannot host entities.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// This node's replica of the log cannot be opened.
    #[error("cannot open this node's replica of the store")]
    Log(#[from] LogError),
    /// The list of replicas is empty.
    #[error("the list of replicas is empty: pass the addresses of the nodes that store the data")]
    NoReplicas,
    /// The name of this node's replica is missing in the list of replicas.
    #[error("the list of replicas does not contain this node's replica `{0}`")]
    UnknownReplica(String),
    /// The number of a replica is not between 1 and the number of replicas.
    #[error("invalid instance {instance}: the store has the instances 1 to {replicas}")]
    InvalidInstance {
        /// Number of this replica.
        instance: u32,
        /// Number of replicas.
        replicas: u32,
    },
    /// The size of the store, in bytes, is out of range.
    #[error("invalid size of the store, {0} bytes: use between 64 KiB and 4 GiB")]
    InvalidSize(u64),
    /// A replica cannot announce itself to the members of its cluster.
    #[error("cannot announce the replica to the cluster")]
    Cluster(#[from] ClusterError),
    /// A process with the required name exists already: the node hosts this kind already, or has
    /// another store.
    #[error("cannot start a process of the store")]
    Spawn(#[from] SpawnError),
    /// The name of the kind is invalid.
    #[error("invalid kind `{0}`: it must be usable in process ids and must not contain a colon")]
    InvalidKind(&'static str),
    /// This node cannot join the group of nodes that host the kind.
    #[error("cannot join the group of nodes that host this kind")]
    Group(#[from] GroupError),
}

/// Lets functions that return [`io::Result`](std::io::Result), such as the `main` of
/// [`libproc::run`], use `?`.
impl From<EntityError> for std::io::Error {
    fn from(error: EntityError) -> std::io::Error {
        std::io::Error::other(error)
    }
}

impl From<StoreError> for std::io::Error {
    fn from(error: StoreError) -> std::io::Error {
        std::io::Error::other(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::asking::{is_unhandled, may_ask_again};

    #[test]
    fn overloaded_is_repeated_only_where_a_repeat_is_harmless() {
        let error = AskError::Overloaded;
        assert!(has_unknown_outcome(&error) && !is_unhandled(&error));
        let error = EntityError::Ask(error);
        assert!(may_ask_again(&error) && !error.is_unhandled());
    }
}
