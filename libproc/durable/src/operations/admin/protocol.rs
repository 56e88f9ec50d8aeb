//! Requests and replies. Commands and hosts of different releases exchange them, so a new field needs a default.

use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;
use std::time::Duration;

use bytes::Bytes;
use entities::Condition;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{DatabaseReport, Decision, Resolved, Rows, Scope, Selection};

/// Timeout of a request whose duration does not depend on the size of the store.
const SHORT: Duration = Duration::from_secs(60);
/// Timeout of other requests.
const LONG: Duration = Duration::from_secs(30 * 60);

/// The kind and the key of an entity.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntityName {
    pub kind: String,
    pub key: String,
}

/// Parses `KIND/KEY`. The key can contain slashes.
impl FromStr for EntityName {
    type Err = String;

    fn from_str(text: &str) -> Result<EntityName, String> {
        match text.split_once('/') {
            Some((kind, key)) if !kind.is_empty() && !key.is_empty() => {
                Ok(EntityName { kind: kind.to_owned(), key: key.to_owned() })
            }
            Some(_) | None => Err("expected a kind and a key, such as account/ada".to_owned()),
        }
    }
}

impl fmt::Display for EntityName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.kind, self.key)
    }
}

/// A request of an operator.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Request {
    /// Returns the name of the program.
    Name,
    /// Describes the program, also while its store does not serve.
    Report,
    /// Lists the kinds that have entities or posts.
    Kinds,
    /// Lists up to `most` keys that begin with `prefix`, and sort after `after`.
    Keys { kind: String, prefix: String, after: String, most: usize },
    /// Lists waiting work.
    Waiting(Selection),
    /// Applies a decision to the rows of a selection that have these [ids](super::Row::id).
    Resolve { selection: Selection, rows: Vec<String>, decision: Decision },
    /// Returns what an entity has stored.
    Export(EntityName),
    /// Deletes an entity that is not running.
    Delete(EntityName),
    /// Raises the level of the store to the latest one.
    RaiseLevel,
    /// Returns the token of a program without a cluster.
    Token,
    /// Replaces the token. The previous one lasts for `overlap`.
    RotateToken { overlap: Duration },
    /// Returns the next part of the backup with this id. `None`: begins a backup.
    Backup {
        id: Option<u64>,
        /// True if the client appends the kept files.
        #[serde(default)]
        attaches: bool,
    },
}

impl Request {
    /// Returns true if the page offers this, so that the token of HTTP clients allows it.
    pub(super) fn is_for_clients(&self) -> bool {
        match self {
            Request::Report | Request::Kinds | Request::Keys { .. } => true,
            Request::Waiting(selection) | Request::Resolve { selection, .. } => {
                !matches!(selection.scope, Scope::Timers { .. })
            }
            _ => false,
        }
    }

    /// Returns the time for which a command waits for a host.
    pub fn timeout(&self) -> Duration {
        match self {
            Request::Waiting(Selection { scope: Scope::Timers { .. }, .. })
            | Request::Resolve { .. }
            | Request::Backup { .. } => LONG,
            _ => SHORT,
        }
    }
}

/// The reply to the [`Request`] of the same name.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Reply {
    Name(String),
    Report(Box<Report>),
    Kinds(Vec<String>),
    Keys(Vec<String>),
    Waiting(Rows),
    /// One result for each id of the request.
    Resolved(Vec<Resolved>),
    Exported(Value),
    Deleted,
    Raised(Raised),
    /// `None`: clients need no token.
    Token(Option<String>),
    /// The generation of the new token, and the effect on the level.
    Rotated((u64, Raised)),
    /// Without bytes after the end of the backup.
    Backup {
        id: u64,
        #[serde(skip)]
        bytes: Bytes,
        /// After the end: the addresses of the kept files that the client must append. `None`: the backup is complete.
        #[serde(default)]
        files: Option<std::collections::BTreeSet<String>>,
    },
}

/// The state of a program.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Report {
    pub name: String,
    /// The database or the file. `None`: the store has replicas, or the host has not named it.
    pub place: Option<String>,
    /// The health as far as the store shows it. The master also knows the tasks of a deployed program.
    pub health: program_health::Report,
    pub condition: Condition,
    /// Number of the store's level. `None`: the store does not serve.
    pub level: Option<u32>,
    pub kinds: Vec<String>,
    /// `None`: the store is not a database, or does not answer.
    pub database: Option<DatabaseReport>,
    /// The nodes of the hosts of a database, or the HTTP port of the host of a file.
    pub hosts: Vec<SocketAddr>,
}

/// A change of the level of a store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Raised {
    pub before: u32,
    pub after: u32,
    /// The database's reason for not installing the trigger that stops earlier hosts. `None`: nothing is missing.
    pub unguarded: Option<String>,
}
