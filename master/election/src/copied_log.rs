//! Directories with a copy of another master's log.
//!
//! When most masters have lost their disks, operators copy the log that is left to the others. A copy
//! is of no use as it is, because each replica has its own votes. But it states clearly which log the
//! cluster should continue from. The master with the copy moves it aside, starts without data, and asks
//! the owner of the log to continue alone. The owner does so only if all other masters answer and have
//! lost their logs.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use libproc::{Node, Pid, Upid};
use replog::store::{Directory, SegmentedStore};
use replog::{Consent, Log, LogOptions, Position, Replication, Status, Verdict};
use tokio::time::{Instant, sleep, timeout};

use crate::ensemble::REGISTRY_LOG;

/// Maximum time for the owner of a copied log to answer.
const ANSWER: Duration = Duration::from_secs(5);
/// Maximum time to wait for the owner of a copied log to start.
const OWNER_STARTS: Duration = Duration::from_secs(15);
/// Pause between attempts.
const AGAIN: Duration = Duration::from_millis(500);
/// Number of attempts between log messages about the wait.
const TELL: u32 = 60;

/// A copy of another master's log, which was moved aside.
pub(crate) struct CopiedLog {
    owner: SocketAddr,
}

/// The reason why a directory with a copied log cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CopiedLogError {
    /// The owner of the log does not run with its data.
    #[error(
        "{} contains a copy of the log of master {owner}. Start that master first, with its log or with a copy of it",
        directory.display()
    )]
    NoOwner {
        /// The directory.
        directory: PathBuf,
        /// Address of the master whose log it is.
        owner: SocketAddr,
    },
    /// The copy cannot be moved aside.
    #[error("cannot move {} aside, which contains a copy of another master's log", directory.display())]
    Move {
        /// The directory.
        directory: PathBuf,
        /// Error of the operating system.
        source: io::Error,
    },
}

impl CopiedLog {
    /// Moves the log in `directory` aside if it belongs to another master. Before that, waits until
    /// the other master runs with its log, so that no log is moved aside that may still be needed.
    pub(crate) async fn set_aside(
        node: &Node,
        options: &LogOptions,
        directory: &Path,
    ) -> Result<Option<CopiedLog>, CopiedLogError> {
        let Some(owner) = owner(options, directory) else {
            return Ok(None);
        };
        tracing::info!(directory = %directory.display(), %owner, "found a copy of the log of another master, waiting for that master");
        let log = log_at(node, owner);
        let deadline = Instant::now() + OWNER_STARTS;
        loop {
            let asked = timeout(ANSWER, log.status()).await;
            if let Ok(Ok(seen)) = asked
                && (matches!(seen.status, Status::Voting | Status::Repairing)
                    || seen.commit > Position::ZERO)
            {
                break;
            }
            if Instant::now() > deadline {
                let directory = directory.to_owned();
                return Err(CopiedLogError::NoOwner { directory, owner });
            }
            sleep(AGAIN).await;
        }
        let moved = unused_name(directory);
        if let Err(source) = std::fs::rename(directory, &moved) {
            let directory = directory.to_owned();
            return Err(CopiedLogError::Move { directory, source });
        }
        tracing::info!(copy = %moved.display(), "moved the copy aside: this master gets the log from the others, and the copy can be deleted then");
        Ok(Some(CopiedLog { owner }))
    }

    /// Asks the owner to continue from its log, in the background, until the replica on this node
    /// votes.
    pub(crate) fn join(self, node: &Node, log: &Log) {
        let (node, log) = (node.clone(), log.clone());
        drop(tokio::task::spawn_local(async move {
            let owner = log_at(&node, self.owner);
            for tries in 1u32.. {
                match log.status().await {
                    Ok(seen) if seen.status == Status::Voting => return,
                    Ok(_) => {}
                    Err(_) => return, // the replica has exited
                }
                let asked = timeout(ANSWER, owner.continue_alone(Consent::IfAllLost)).await;
                match asked {
                    Ok(Ok(loss))
                        if loss.verdict == Verdict::Possible && tries.is_multiple_of(TELL) =>
                    {
                        tracing::warn!(
                            owner = %self.owner,
                            others = ?loss.others,
                            "not all masters answer: start them, or run `tepui log recover --replica={}`", self.owner
                        );
                    }
                    Ok(Ok(_)) => {}
                    Ok(Err(error)) => {
                        tracing::debug!(owner = %self.owner, %error, "cannot recover the log yet");
                    }
                    Err(_) => {}
                }
                sleep(AGAIN).await;
            }
        }));
    }
}

/// Returns the master to which the log in `directory` belongs, if it is another one of the list.
fn owner(options: &LogOptions, directory: &Path) -> Option<SocketAddr> {
    if !directory.is_dir() {
        return None;
    }
    // Errors are reported when the log is opened.
    let found = Directory::open(directory).and_then(|disk| SegmentedStore::identify(&disk));
    let identity = found.ok().flatten();
    let identity = identity.filter(|found| found.cluster == options.cluster.0)?;
    let mut others = options.replicas.iter();
    let owner = others.find(|(node, _)| node.0 == identity.node && **node != options.node)?;
    Some(*owner.1)
}

fn log_at(node: &Node, master: SocketAddr) -> Log {
    let upid = Upid::new(REGISTRY_LOG, master).expect("the name of a log is an id");
    let replica: Pid<Replication> = Pid::assume(upid);
    Log::at(node, replica)
}

/// Returns a name beside `directory` that is not in use.
fn unused_name(directory: &Path) -> PathBuf {
    let name = |number: u32| {
        let mut name = directory.as_os_str().to_owned();
        name.push(match number {
            0 => ".copied".to_owned(),
            number => format!(".copied-{number}"),
        });
        PathBuf::from(name)
    };
    let names = (0..).map(name);
    let mut unused = names.skip_while(|name| name.exists());
    unused.next().expect("there are many numbers")
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use replog::store::{Identity, StoreOptions};
    use replog::{NodeId, Place, cluster_of};

    use super::*;

    #[test]
    fn owner_of_a_copied_log_is_found() {
        let place = tempfile::tempdir().unwrap();
        let directory = place.path().join("log");
        let address = |node: u8| SocketAddr::from(([10, 0, 0, node], 5050));
        let replicas = (1..=3).map(|node| (NodeId(node.into()), address(node)));
        let at = Place::Directory(directory.clone());
        let options = |node| {
            LogOptions::new(REGISTRY_LOG, NodeId(node), replicas.clone().collect(), at.clone())
        };
        assert_eq!(owner(&options(1), &directory), None);
        let disk = Arc::new(Directory::make(&directory).unwrap());
        let cluster = cluster_of(REGISTRY_LOG).0;
        let identity = Identity { cluster, node: 2 };
        drop(SegmentedStore::init(disk, identity, StoreOptions::default()).unwrap());
        assert_eq!(owner(&options(1), &directory), Some(address(2)));
        assert_eq!(owner(&options(2), &directory), None);
    }
}
