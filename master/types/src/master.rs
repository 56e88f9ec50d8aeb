//! Masters: the processes that coordinate a cluster.

use serde::{Deserialize, Serialize};

/// Information about a master, for agents, frameworks and other masters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MasterInfo {
    /// Id of the process. Changes with each start.
    pub id: String,
    /// Hostname of the machine.
    pub hostname: String,
    /// Address on which it listens, as `ip:port`.
    pub address: String,
    /// Version of the program.
    pub version: String,
    /// True if frameworks can send [requests](crate::TaskRequest). False for releases before `d9303896`.
    #[serde(default)]
    pub takes_requests: bool,
}
