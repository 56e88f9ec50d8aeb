//! Options of a replica.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use paxos::{ClusterId, NodeId, Quorums};
use small_code::SortedSet;

use crate::error::LogError;
use crate::store::{Disk, StoreOptions};

/// Default name of a replica's process.
pub const NAME: &str = "log";

/// Stands in [`LogOptions::replicas`] for an address that is not known yet: see
/// [`Log::set_address`](crate::Log::set_address).
pub const UNKNOWN_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

/// Where a replica stores its records.
#[derive(Clone)]
pub enum Place {
    /// A directory, which is created if missing.
    Directory(PathBuf),
    /// Any implementation of [`Disk`], such as one in memory.
    Disk(Arc<dyn Disk>),
}

/// What to do when the disk fails to write or flush. The content of the disk is unknown then, and
/// can only be determined by a restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum BrokenDisk {
    /// Exit the program with code 74.
    #[default]
    EndsProgram,
    /// Stop only the replica. It must not be started again in this program. For simulations, which
    /// run many replicas in one program.
    EndsReplica,
}

/// Options of a replica.
#[derive(Clone)]
pub struct LogOptions {
    /// Name of the replica's process. Must be the same for all replicas of a log.
    pub name: String,
    /// Id of the log. Messages and files of other logs are rejected.
    pub cluster: ClusterId,
    /// Id of this replica.
    pub node: NodeId,
    /// Addresses of the replicas that start the log together, including this one. For a replica
    /// that will be added to an existing log: its own address and those of the members.
    pub replicas: BTreeMap<NodeId, SocketAddr>,
    /// Quorums of a new log.
    pub quorums: Quorums,
    /// Where the records are stored.
    pub place: Place,
    /// Options for new files.
    pub store: StoreOptions,
    /// Timeouts and limits of the protocol.
    pub protocol: paxos::Options,
    /// What to do when the disk fails.
    pub broken_disk: BrokenDisk,
    /// Additional duration of each commit. Zero except in simulations.
    pub commit_delay: Duration,
}

impl LogOptions {
    /// Returns the default options for a replica of the log named `log`.
    #[must_use]
    pub fn new(
        log: &str,
        node: NodeId,
        replicas: BTreeMap<NodeId, SocketAddr>,
        place: Place,
    ) -> LogOptions {
        LogOptions {
            name: NAME.to_owned(),
            cluster: cluster_of(log),
            node,
            replicas,
            quorums: Quorums::Majority,
            place,
            store: StoreOptions::default(),
            protocol: paxos::Options::default(),
            broken_disk: BrokenDisk::default(),
            commit_delay: Duration::ZERO,
        }
    }

    /// Checks the options for contradictions.
    pub(crate) fn check(&self) -> Result<(), LogError> {
        let wrong = |text: String| Err(LogError::Options(text));
        if !self.replicas.contains_key(&self.node) {
            let node = self.node;
            return wrong(format!("the list of replicas does not contain this replica ({node})"));
        }
        let known = self.replicas.values().filter(|at| **at != UNKNOWN_ADDRESS);
        if known.clone().collect::<SortedSet<_>>().len() != known.count() {
            return wrong("two replicas have the same address".to_owned());
        }
        if self.replicas.len() > paxos::MEMBERS_MAX {
            let most = paxos::MEMBERS_MAX;
            return wrong(format!("a log has at most {most} replicas"));
        }
        let entry = self.protocol.append_bytes as u64 + ENTRY_EXTRA;
        if self.store.segment_bytes < 2 * entry {
            return wrong(format!(
                "segments of {} bytes are too small for entries of {} bytes: they need at least twice the size of an entry",
                self.store.segment_bytes, self.protocol.append_bytes
            ));
        }
        Ok(())
    }
}

/// Maximum size in bytes of an entry without its data, plus the metadata at the beginning of a
/// segment.
const ENTRY_EXTRA: u64 = 4096;

/// Returns the id for the name of a log. Uses FNV-1a, which must not change.
#[must_use]
pub fn cluster_of(log: &str) -> ClusterId {
    ClusterId(libproc::__private::fnv1a(log))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn id_of_a_log_name_is_stable() {
        assert_eq!(cluster_of("a"), ClusterId(0xaf63_dc4c_8601_ec8c));
    }
}
