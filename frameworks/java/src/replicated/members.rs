//! Determines the replicas of a log from the constructor arguments of a Java program.

use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use replog::NodeId;
use state::zookeeper::{Ensemble, Keeper, Mode, RealEnsemble, ZkUrl};

use super::NAME;
use crate::variables::chain;

/// Delay before looking for other replicas again.
const AGAIN: Duration = Duration::from_millis(500);

/// The replicas of a log.
pub(crate) struct Members {
    /// Number of replicas that must agree on an entry.
    pub(crate) quorum: usize,
    pub(crate) found: Discovery,
}

/// How replicas find each other.
pub(crate) enum Discovery {
    /// By address: `log-replica(1)@ip:port`.
    Pids(Vec<String>),
    /// Every replica creates an ephemeral znode with its address below this path.
    ZooKeeper(ZkUrl, Duration),
}

/// Keeps the ZooKeeper session open through which others find this replica.
pub(super) struct Announced {
    _session: Option<Arc<dyn Keeper>>,
}

impl Members {
    /// Returns the address on which the replica listens. Uses the same variables as Mesos.
    pub(super) fn bind(&self) -> Result<String, String> {
        let set = |name| env::var(name).ok().filter(|value: &String| !value.is_empty());
        let ip = set("LIBPROCESS_IP").unwrap_or_else(|| "127.0.0.1".to_owned());
        if self.quorum == 1 {
            return Ok(format!("{ip}:0")); // no other replica needs to connect
        }
        match set("LIBPROCESS_PORT").filter(|port| port != "0") {
            Some(port) => Ok(format!("{ip}:{port}")),
            None => {
                let text = "a log of several replicas needs an address that stays the same: set \
                            LIBPROCESS_IP and LIBPROCESS_PORT";
                Err(text.to_owned())
            }
        }
    }

    /// Waits until all replicas are known, and numbers them by address, with the same result on
    /// each.
    pub(super) async fn gather(
        self,
        own: SocketAddr,
    ) -> Result<(NodeId, BTreeMap<NodeId, SocketAddr>, Announced), String> {
        if self.quorum == 1 {
            let only = NodeId(1);
            return Ok((only, [(only, own)].into(), Announced { _session: None }));
        }
        let wanted = 2 * self.quorum - 1;
        let (all, announced) = match self.found {
            Discovery::Pids(pids) => {
                let mut all =
                    pids.iter().map(|pid| address(pid)).collect::<Result<BTreeSet<_>, _>>()?;
                all.insert(own);
                if all.len() != wanted {
                    let (quorum, named) = (self.quorum, all.len());
                    return Err(format!(
                        "a quorum of {quorum} needs {wanted} replicas, but {named} are given"
                    ));
                }
                (all, Announced { _session: None })
            }
            Discovery::ZooKeeper(url, timeout) => meet(url, timeout, own, wanted).await?,
        };
        let numbered = (1..).map(NodeId).zip(all);
        let replicas: BTreeMap<NodeId, SocketAddr> = numbered.collect();
        let node = replicas.iter().find(|(_, address)| **address == own);
        let node = node
            .map(|(node, _)| *node)
            .ok_or("the address of this replica is not in the list of replicas")?;
        Ok((node, replicas, announced))
    }
}

/// Returns the address in a replica's name.
fn address(pid: &str) -> Result<SocketAddr, String> {
    let address = pid.rsplit_once('@').and_then(|(_, address)| address.parse().ok());
    address.ok_or_else(|| format!("invalid replica {pid:?}: expected {NAME}@ip:port"))
}

/// Registers a replica in ZooKeeper, and waits until all have registered.
async fn meet(
    url: ZkUrl,
    timeout: Duration,
    own: SocketAddr,
    wanted: usize,
) -> Result<(BTreeSet<SocketAddr>, Announced), String> {
    let path = url.path().to_owned();
    let failed = |error: state::zookeeper::KeeperError| chain(&error);
    let session = RealEnsemble::new(url, timeout).connect().await.map_err(failed)?;
    let name = format!("{NAME}@{own}");
    let mode = Mode::EphemeralSequential;
    session.create(&format!("{path}/replica_"), name.into(), mode).await.map_err(failed)?;
    loop {
        let listing = session.list(&path).await.map_err(failed)?;
        let mut all = BTreeSet::new();
        for child in listing.children {
            let held = session.get(&format!("{path}/{child}")).await.map_err(failed)?;
            let Some(held) = held else { continue };
            all.insert(address(&String::from_utf8_lossy(&held.data))?);
        }
        if all.len() >= wanted {
            return Ok((all, Announced { _session: Some(session) }));
        }
        tokio::time::sleep(AGAIN).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replica_names_have_the_format_of_mesos() {
        let found = address("log-replica(1)@10.0.0.1:5050").unwrap();
        assert_eq!(found, SocketAddr::from(([10, 0, 0, 1], 5050)));
        assert!(address("10.0.0.1:5050").is_err());
        assert!(address("log-replica(1)@host").is_err());
    }
}
