//! A static list of masters, each with a replica of a common log.
//!
//! The log is created when all masters are running for the first time. It is never created again
//! while one of their disks still exists. After that, a majority of the masters is sufficient.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use libproc::Node;
use replog::{Log, LogError, LogOptions, Millis, NodeId};
use state::{LogStorage, LogStorageOptions, State};
use tokio::sync::watch;

use crate::copied_log::{CopiedLog, CopiedLogError};
use crate::imported_registry::{self, ImportCandidates, ImportedRegistry};
use crate::log::LogContest;
use crate::masters::HostPort;

/// Name of the masters' log and of the processes of its replicas.
pub const REGISTRY_LOG: &str = "registry";
/// Time without a heartbeat after which another master starts an election. A leader steps down
/// after 75 % of this time. This is twice the default for logs: the machine of a leader is very
/// busy when thousands of agents reregister at the same time, which should not end its leadership.
/// A new leader is still elected well within two seconds.
const SILENCE: Millis = Millis(1_000);

/// The masters of a list, one of which runs on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ensemble {
    replicas: BTreeMap<NodeId, SocketAddr>,
    here: NodeId,
}

/// The reason why a list of masters is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadEnsemble {
    /// A master is listed twice.
    #[error("{0} and {1} are the same master: list each master once")]
    Same(HostPort, HostPort),
    /// This master is missing in the list.
    #[error("this master ({0}) is not in the list of masters: add it")]
    NotListed(HostPort),
}

/// The reason why the log of a master cannot be opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The log cannot be opened.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The directory contains the log of another master.
    #[error(transparent)]
    Copied(#[from] CopiedLogError),
}

impl Ensemble {
    /// Creates an ensemble from a list of masters with their socket addresses. `here` is this
    /// master. All masters must have the same list, in any order: the id of a master depends on how
    /// it is written in the list.
    ///
    /// # Errors
    /// When a master is listed twice, or this one is missing.
    pub fn new(
        masters: &[(HostPort, SocketAddr)],
        here: &HostPort,
    ) -> Result<Ensemble, BadEnsemble> {
        let mut replicas = BTreeMap::new();
        for (index, (master, address)) in masters.iter().enumerate() {
            let before = &masters[..index];
            let same = |(other, there): &&(HostPort, SocketAddr)| {
                there == address || number(other) == number(master)
            };
            if let Some((other, _)) = before.iter().find(same) {
                return Err(BadEnsemble::Same(other.clone(), master.clone()));
            }
            replicas.insert(number(master), *address);
        }
        let here = Some(number(here))
            .filter(|here| replicas.contains_key(here))
            .ok_or_else(|| BadEnsemble::NotListed(here.clone()))?;
        Ok(Ensemble { replicas, here })
    }

    /// Returns the number of masters.
    #[must_use]
    pub fn masters(&self) -> usize {
        self.replicas.len()
    }

    /// Returns the number of masters that must be running to elect a leader.
    #[must_use]
    pub fn quorum(&self) -> usize {
        self.replicas.len() / 2 + 1
    }

    /// Returns the id of the replica on this node.
    #[must_use]
    pub fn here(&self) -> NodeId {
        self.here
    }

    /// Returns the options of the replica on this node. `disk`: where its records are stored.
    #[must_use]
    pub fn options(&self, disk: replog::Place) -> LogOptions {
        let mut options = LogOptions::new(REGISTRY_LOG, self.here, self.replicas.clone(), disk);
        options.name = REGISTRY_LOG.to_owned();
        options.protocol.election_ms = SILENCE;
        options
    }

    /// Opens the replica as a process of `node`, whose address must be the one in the list. Returns
    /// the election, and the registry for the elected master. A new log starts with the registry of
    /// a previous cluster with a single master, if one of the masters has it (`imported`).
    ///
    /// # Errors
    /// When the files of the replica cannot be used, or a process with its name exists.
    pub async fn open(
        node: &Node,
        options: LogOptions,
        imported: Option<ImportedRegistry>,
    ) -> Result<(LogContest, State), OpenError> {
        let copied = match &options.place {
            replog::Place::Directory(path) => CopiedLog::set_aside(node, &options, path).await?,
            replog::Place::Disk(_) => None,
        };
        let (done, brings) = watch::channel(imported.is_some());
        let masters: Vec<SocketAddr> = options.replicas.values().copied().collect();
        let candidates =
            ImportCandidates::new(node, masters.clone(), imported.as_ref(), brings).await;
        let candidates = candidates.map_err(LogError::Spawn)?;
        let log = Log::open(node, options).await?;
        if let Some(copied) = copied {
            copied.join(node, &log);
        }
        if let Some(imported) = imported {
            imported_registry::bring(node, &log, masters, imported, done);
        }
        let here = LogStorageOptions { here: true, ..LogStorageOptions::default() };
        let storage = LogStorage::new(node, log.clone(), here);
        let contest = LogContest::new(log, storage.clone(), candidates);
        Ok((contest, State::new(storage)))
    }
}

impl HostPort {
    /// Returns the id of this master's replica in the log of the masters.
    #[must_use]
    pub fn replica(&self) -> NodeId {
        number(self)
    }
}

/// Returns the id of a master's replica. It depends only on the address of the master, so it is the
/// same on all nodes. It is short, because operators type it to change the members. Collisions are
/// unlikely, and are detected when the list is parsed.
fn number(master: &HostPort) -> NodeId {
    let hash = replog::cluster_of(&master.to_string()).0;
    NodeId((hash >> 32) ^ (hash & u64::from(u32::MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn master(host: &str) -> (HostPort, SocketAddr) {
        let master = HostPort { host: host.to_owned(), port: 5050 };
        let last = host.bytes().next_back().unwrap();
        (master, SocketAddr::from(([10, 0, 0, last], 5050)))
    }

    #[test]
    fn id_of_master_is_independent_of_the_others() {
        let (a, b, c, d) = (master("a"), master("b"), master("c"), master("d"));
        let one = Ensemble::new(&[a.clone(), b.clone(), c.clone()], &b.0).unwrap();
        let other = Ensemble::new(&[d, c, b.clone()], &b.0).unwrap();
        assert_eq!(one.here(), other.here());
        assert_eq!((one.masters(), one.quorum()), (3, 2));
        let alone = Ensemble::new(std::slice::from_ref(&a), &a.0).unwrap();
        assert_eq!((alone.masters(), alone.quorum()), (1, 1));
    }

    #[test]
    fn invalid_list_of_masters_is_rejected() {
        let (a, b) = (master("a"), master("b"));
        let twice = (b.0.clone(), a.1);
        let refused = Ensemble::new(&[a.clone(), twice], &a.0).unwrap_err();
        assert!(matches!(refused, BadEnsemble::Same(..)), "{refused}");
        let refused = Ensemble::new(std::slice::from_ref(&a), &b.0).unwrap_err();
        assert!(matches!(refused, BadEnsemble::NotListed(_)), "{refused}");
    }
}
