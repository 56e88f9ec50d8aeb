//! Requests to runs: programs with spawned actors, while their `main` runs.
//!
//! The run of a member has credentials of its own, so neither clients nor the master can connect to it. It fetches the
//! requests of clients with [`ServeRun`](crate::master::ServeRun). The master checks the rights of both sides, and
//! passes the answers on unread.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Label of the frameworks of runs that fetch requests from the master.
pub const RELAY_LABEL: &str = "tepui.actors.relay";
/// Maximum time for which the master holds a request of a client, or a poll of a run.
pub const HELD: Duration = Duration::from_secs(5);
/// Timeout of the messages that the master holds.
pub const TIMEOUT: Duration = Duration::from_secs(8);

/// A part of the state of a run. The answer is JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RunQuery {
    /// The hosts, and the numbers of actors.
    Program,
    /// A page of the actors.
    Actors {
        /// Number of the first actor.
        from: u64,
        /// Maximum number of actors.
        most: u32,
    },
    /// The metrics and processes of each host.
    Activity {
        /// Order of the processes, as for `/processes`.
        sort: String,
        /// Prefix of their ids, percent-encoded.
        prefix: String,
    },
}

/// A request of a client to a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RunRequest {
    /// Reads a part of the state.
    Read(RunQuery),
    /// Sets the minimum number of hosts.
    Scale(u32),
}

/// The reason why a request has not reached a run, or has no answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum RunRefusal {
    /// The framework is not a connected run, or belongs to another team.
    #[error("your roles have no such run: see `tepui actors list`")]
    NotFound,
    /// The client may not change the run, or answer for it.
    #[error("{0}")]
    NotAllowed(String),
    /// The run has not answered in time, or too many requests wait for it.
    #[error("the run does not answer: check that its process is not suspended, and try again")]
    Unanswered,
}
