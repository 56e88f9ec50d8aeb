//! Messages for finding the leading master.

use libproc::protocol;
use serde::{Deserialize, Serialize};
use types::MasterInfo;

/// Id of the process that answers these requests on each master.
pub const ELECTION: &str = "election";

/// The leader, as known by a master.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leadership {
    /// Information about the leader. `None`: unknown.
    pub leader: Option<MasterInfo>,
    /// True if the leader is the master that replied, and it is ready.
    pub is_me: bool,
    /// Time of the clock of the master that replied, in milliseconds since 1970. `None`: its version
    /// does not report it.
    #[serde(default)]
    pub clock_ms: Option<u64>,
    /// Expiration of the certificate of the master that replied, in seconds since 1970. `None`: it has none, or is
    /// of an earlier version.
    #[serde(default)]
    pub certificate_expires: Option<u64>,
    /// Names of all masters, as in their common list. Empty without such a list.
    #[serde(default)]
    pub masters: Vec<String>,
    /// Version of the master that replied. `None`: [`api::UNREPORTED_VERSION`].
    #[serde(default)]
    pub version: Option<String>,
}

protocol! {
    /// Messages to the process [`ELECTION`], which runs on every master that takes part in an
    /// election.
    pub protocol Electing {
        /// Returns the leading master.
        message WhoLeads {} -> Leadership;
    }
}

api::rights! {
    /// Rights for messages to the process [`ELECTION`].
    RIGHTS of Electing { Read: WhoLeads; }
}
