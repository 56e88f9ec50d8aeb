//! The state of the masters of an ensemble.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::machine::MasterCheck;

/// A master of an ensemble.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MasterState {
    /// Its address.
    pub address: SocketAddr,
    /// Its name in the list of masters. `None`: unknown.
    pub place: Option<String>,
    /// Its part in the election.
    pub role: MasterRole,
    /// True if its disk is full, so that it cannot store changes.
    pub disk_full: bool,
    /// Time by which its clock is ahead of the leader's. `None`: unknown.
    pub clock_ahead_ms: Option<i64>,
    /// True if it follows no leader, or misses changes that the leader has stored.
    pub is_cut_off: bool,
    /// Duration of its slowest write to disk during the last minute. `None`: unknown.
    pub slowest_write_ms: Option<u64>,
    /// Expiration of its certificate, in seconds since 1970. `None`: it has none, or unknown.
    pub certificate_expires: Option<u64>,
    /// Number of entries of its log that are damaged, and have yet to be restored from the others.
    #[serde(default)]
    pub damaged: u64,
    /// Version of its software. `None`: unknown.
    #[serde(default)]
    pub version: Option<String>,
    /// True if its release is [too old](crate::problems::too_old).
    #[serde(default)]
    pub is_too_old: bool,
    /// Result of its own check, from which the leader derives problems. Not sent to clients. `None`: unknown.
    #[serde(skip)]
    pub check: Option<MasterCheck>,
}

impl MasterState {
    /// Returns a master of which only the address and the role are known.
    pub fn new(address: SocketAddr, role: MasterRole) -> MasterState {
        MasterState {
            address,
            place: None,
            role,
            disk_full: false,
            clock_ahead_ms: None,
            is_cut_off: false,
            slowest_write_ms: None,
            certificate_expires: None,
            damaged: 0,
            version: None,
            is_too_old: false,
            check: None,
        }
    }

    /// Returns the name that operators know, or the address.
    pub fn name(&self) -> String {
        self.place.clone().unwrap_or_else(|| self.address.to_string())
    }
}

/// The role of a master.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum MasterRole {
    /// The elected master.
    Leads,
    /// Running and voting.
    Follows,
    /// Running, but not voting yet: the master is starting, or restoring a lost disk.
    Recovers,
    /// Running, but it rejects the credentials of this cluster.
    Denies,
    /// It does not answer.
    Missing,
}

impl MasterRole {
    /// Returns the word for the role, for users and scripts.
    pub fn word(self) -> &'static str {
        match self {
            MasterRole::Leads => "leads",
            MasterRole::Follows => "follows",
            MasterRole::Recovers => "recovers",
            MasterRole::Denies => "has other credentials",
            MasterRole::Missing => "does not answer",
        }
    }
}
