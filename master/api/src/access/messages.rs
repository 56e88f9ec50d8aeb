//! Contents of the messages with which operators see and change the rules.

use serde::{Deserialize, Serialize};
use types::Role;

use super::{Grant, Mode};
use crate::authority::Rights;

/// A change of the rules.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum AccessChange {
    /// Adds a grant, in place of an earlier one for the same client and role.
    Grant(Grant),
    /// Removes the grants of a client.
    Revoke {
        /// The client.
        who: String,
        /// Only the grant for this role. `None`: all.
        role: Option<Role>,
    },
    /// Makes all tokens of a client invalid that were issued so far.
    RevokeTokens {
        /// The client.
        who: String,
    },
    /// True: applies the rules to all clients. False: applies them only to clients with an access token.
    Enforce(bool),
}

/// The rules, as operators see them.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct AccessSummary {
    /// How the rules are applied.
    pub mode: Mode,
    /// True if the ACLs of Apache Mesos replace the grants.
    pub has_acls: bool,
    /// The grants.
    pub grants: Vec<Grant>,
    /// Name and grants of the client that asks. `None`: the master is of an earlier version.
    #[serde(default)]
    pub client: Option<Rights>,
}

/// A question whether a client may do something.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessQuestion {
    /// Name of the client.
    pub who: String,
    /// Name of the [`Permission`](super::Permission).
    pub action: String,
    /// A role, or the name or id of a framework, task or volume. `None`: the whole cluster.
    pub what: Option<String>,
    /// User of the operating system to act as. `None`: that of the object.
    pub user: Option<String>,
    /// Groups of the client. Not needed for the client that asks.
    #[serde(default)]
    pub groups: Vec<String>,
}
