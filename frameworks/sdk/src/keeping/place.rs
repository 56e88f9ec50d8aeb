//! Where the state of a framework is stored, as users write it.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use crate::run::DEFAULT_MASTER;
use election::{Contest, Detector, LeaseContest, Masters, SESSION_TIMEOUT, ZooKeeperContest};
use libproc::Node;
use state::zookeeper::{BadUrl, RealEnsemble, ZkUrl, ZooKeeperStorage};
use state::{FileStorage, MemoryStorage, State, StorageError};

/// Path of the election in ZooKeeper, below the configured one.
const LEADER: &str = "leader";
/// Path of the variables in ZooKeeper, below the configured one.
const STATE: &str = "state";
/// Stands for the masters of the cluster.
const MASTERS: &str = "masters";
/// Prefix for addresses of masters, which end with a name.
const MASTERS_URL: &str = "masters://";
/// Name for the state of a framework without a name.
const NAMELESS: &str = "framework";

/// Where the state of a framework is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeptIn {
    /// Nowhere. It is lost with the process.
    Memory,
    /// A file of this machine, for one process at a time.
    File(PathBuf),
    /// In ZooKeeper. Schedulers with the same path elect a leader.
    ZooKeeper(ZkUrl),
    /// In the masters' registry. Schedulers with the same name elect a leader.
    Masters {
        /// Addresses of the masters. `None`: those that the framework uses.
        masters: Option<String>,
        /// Name of the state. `None`: that of the framework.
        name: Option<String>,
    },
}

/// The reason why a text does not name such a place.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadPlace {
    /// The address of ZooKeeper is invalid.
    #[error(transparent)]
    ZooKeeper(#[from] BadUrl),
    /// The text is empty.
    #[error(
        "expected the path of a file, `masters`, `memory`, or zk://host1:port1,host2:port2/path"
    )]
    Empty,
    /// The masters or the name are missing.
    #[error(
        "expected masters://host1:port1,host2:port2/NAME, or `masters` for those of the cluster"
    )]
    Masters,
}

impl FromStr for KeptIn {
    type Err = BadPlace;

    fn from_str(text: &str) -> Result<KeptIn, BadPlace> {
        let text = text.trim();
        match text {
            "" => Err(BadPlace::Empty),
            "memory" => Ok(KeptIn::Memory),
            MASTERS => Ok(KeptIn::Masters { masters: None, name: None }),
            _ if text.starts_with(MASTERS_URL) => {
                let (masters, name) = text[MASTERS_URL.len()..]
                    .split_once('/')
                    .filter(|(masters, name)| {
                        !name.is_empty() && masters.parse::<Masters>().is_ok()
                    })
                    .ok_or(BadPlace::Masters)?;
                Ok(KeptIn::Masters {
                    masters: Some(masters.to_owned()),
                    name: Some(name.trim_matches('/').to_owned()),
                })
            }
            _ if ZkUrl::is_one(text) => Ok(KeptIn::ZooKeeper(text.parse()?)),
            _ => {
                let path = text.strip_prefix("file://").unwrap_or(text);
                Ok(KeptIn::File(path.into()))
            }
        }
    }
}

impl fmt::Display for KeptIn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            KeptIn::Memory => f.write_str("memory"),
            KeptIn::File(path) => path.display().fmt(f),
            KeptIn::ZooKeeper(url) => url.fmt(f),
            KeptIn::Masters { masters: Some(masters), name: Some(name) } => {
                write!(f, "{MASTERS_URL}{masters}/{name}")
            }
            KeptIn::Masters { .. } => f.write_str(MASTERS),
        }
    }
}

impl KeptIn {
    /// Opens the state. Blocks while a file is read. Creates the file and its directories if they are missing.
    ///
    /// # Errors
    /// The file cannot be read, or another process uses it. A state in the masters needs a node: see
    /// [`open_from`](KeptIn::open_from).
    pub fn open(&self) -> Result<State, StorageError> {
        Ok(match self {
            KeptIn::Memory => State::new(MemoryStorage::default()),
            KeptIn::File(path) => {
                if let Some(directory) = path.parent() {
                    let doing = format!("create the directory {}", directory.display());
                    std::fs::create_dir_all(directory)
                        .map_err(|error| StorageError::failed(doing, error))?;
                }
                State::new(FileStorage::open(path)?)
            }
            KeptIn::ZooKeeper(url) => {
                let url = url.below(STATE);
                let ensemble = RealEnsemble::new(url.clone(), SESSION_TIMEOUT);
                State::new(ZooKeeperStorage::new(ensemble, url.path()))
            }
            KeptIn::Masters { .. } => {
                let error = std::io::Error::other("a state in the masters needs a node");
                return Err(StorageError::failed("open the state", error));
            }
        })
    }

    /// Opens the state from a program with a node.
    ///
    /// # Errors
    /// As for [`open`](KeptIn::open), or the address of a single master cannot be resolved.
    pub async fn open_from(&self, node: &Node) -> Result<State, StorageError> {
        let KeptIn::Masters { masters, name } = self else {
            return self.open();
        };
        let failed = |error| StorageError::failed("find the masters that store the state", error);
        let masters = masters.as_deref().unwrap_or(DEFAULT_MASTER).parse();
        let masters: Masters = masters.map_err(|error| failed(std::io::Error::other(error)))?;
        let detector = Detector::of(&masters, node).await.map_err(failed)?;
        let name = name.as_deref().unwrap_or(NAMELESS);
        Ok(election::kept_by_masters(node, detector, name))
    }

    /// Adds the masters and the name of a framework where they are missing.
    #[must_use]
    pub fn of(&self, masters: &str, framework: &str) -> KeptIn {
        match self {
            KeptIn::Masters { masters: own, name } => KeptIn::Masters {
                masters: own.clone().or_else(|| Some(masters.to_owned())),
                name: name.clone().or_else(|| Some(framework.to_owned())),
            },
            other => other.clone(),
        }
    }

    /// Returns the election in ZooKeeper, if the state is there.
    pub fn contest(&self) -> Option<ZooKeeperContest> {
        match self {
            KeptIn::Memory | KeptIn::File(_) | KeptIn::Masters { .. } => None,
            KeptIn::ZooKeeper(url) => {
                let url = url.below(LEADER);
                let ensemble = RealEnsemble::new(url.clone(), SESSION_TIMEOUT);
                Some(ZooKeeperContest::new(ensemble, url.path()))
            }
        }
    }

    /// Returns true if several schedulers can share this state.
    pub(crate) fn has_election(&self) -> bool {
        matches!(self, KeptIn::Masters { .. } | KeptIn::ZooKeeper(_))
    }

    /// Returns the election for this state, if several schedulers can share it. `state` is the open
    /// state.
    pub(crate) fn election(&self, state: Option<&State>) -> Option<Box<dyn Contest>> {
        match (self, state) {
            (KeptIn::Masters { .. }, Some(state)) => {
                Some(Box::new(LeaseContest::new(state.clone())))
            }
            _ => Some(Box::new(self.contest()?)),
        }
    }

    /// Finds the leading scheduler. `None`: there is no election.
    ///
    /// # Errors
    /// The addresses of the masters cannot be resolved.
    pub async fn leader(&self, node: &Node) -> Result<Option<Detector>, StorageError> {
        let state = match self {
            KeptIn::Masters { .. } => Some(self.open_from(node).await?),
            _ => None,
        };
        let election = self.election(state.as_ref());
        Ok(election.map(|election| election.detector(node)))
    }

    /// Returns the address under which clients find the leading scheduler, for
    /// [`Masters`](election::Masters).
    pub fn leader_url(&self) -> Option<String> {
        match self {
            KeptIn::Memory | KeptIn::File(_) | KeptIn::Masters { .. } => None,
            KeptIn::ZooKeeper(url) => Some(url.below(LEADER).to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_directories_are_created() {
        let place = tempfile::tempdir().unwrap();
        let path = place.path().join("tepui/services/state");
        KeptIn::File(path.clone()).open().unwrap();
        assert!(path.parent().unwrap().is_dir());
    }

    #[test]
    fn addresses_are_parsed() {
        let read = |text: &str| text.parse::<KeptIn>();
        assert_eq!(read("memory"), Ok(KeptIn::Memory));
        assert_eq!(read("/var/jobs"), Ok(KeptIn::File("/var/jobs".into())));
        assert_eq!(read("file:///var/jobs"), Ok(KeptIn::File("/var/jobs".into())));
        let zookeeper = read("zk://a:1,b:2/jobs").unwrap();
        assert_eq!(zookeeper.leader_url().unwrap(), "zk://a:1,b:2/jobs/leader");
        assert_eq!(zookeeper.to_string(), "zk://a:1,b:2/jobs");
        assert_eq!(read(" "), Err(BadPlace::Empty));
        assert!(read("zk://").is_err());
        let masters = read("masters://a:1,b/jobs").unwrap();
        assert_eq!(masters.to_string(), "masters://a:1,b/jobs");
        assert_eq!(masters.of("c", "cron"), masters);
        let masters = read("masters").unwrap();
        assert_eq!(masters.of("c", "cron").to_string(), "masters://c/cron");
        assert!(read("masters://a:1").is_err());
    }
}
