//! Replicas of the store that are known by name. They can move to other addresses, or to new
//! machines, while the cluster runs.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use libproc::{Node, Pid};
use replog::{Log, LogError, LogOptions, NodeId, Place, UNKNOWN_ADDRESS};
use tokio::time::sleep;

use crate::replicated::served::{LOG, Remote, Serving};

/// Interval at which the names are resolved.
const LOOK_UP: Duration = match cfg!(test) {
    true => Duration::from_millis(50),
    false => Duration::from_secs(5),
};
/// Interval while a new replica waits for the names of the others.
const FIRST_LOOK_UP: Duration = Duration::from_millis(50);

/// Resolves a name to an address.
type Resolve = Arc<dyn Fn(String) -> BoxFuture<'static, Option<SocketAddr>> + Send + Sync>;

/// Addresses of replicas. The id of a replica depends only on its name.
type Addresses = BTreeMap<NodeId, SocketAddr>;

/// The replicas of a store, by name.
#[derive(Clone)]
pub(crate) struct Replicas {
    node: Node,
    names: Vec<String>,
    resolve: Resolve,
    /// Name and directory of the replica on this node.
    own: Option<(String, PathBuf)>,
}

fn id_of(name: &str) -> NodeId {
    NodeId(replog::cluster_of(name).0)
}

/// Resolves names as `host:port`, with the resolver of the system.
pub(crate) fn resolver() -> Resolve {
    Arc::new(|name| {
        Box::pin(async move {
            let found = Pid::<Serving>::look_up(&format!("store@{name}")).await;
            found.ok().map(|pid| pid.upid().address())
        })
    })
}

impl Replicas {
    pub(crate) fn new(
        node: &Node,
        names: Vec<String>,
        resolve: Resolve,
        own: Option<(String, PathBuf)>,
    ) -> Replicas {
        Replicas { node: node.clone(), names, resolve, own }
    }

    pub(crate) fn node(&self) -> &Node {
        &self.node
    }

    /// Resolves the names. A name without an address keeps the one it had `before`.
    async fn addresses(&self, before: &Addresses) -> Addresses {
        let mut addresses = before.clone();
        for name in &self.names {
            let is_own = self.own.as_ref().is_some_and(|(own, _)| own == name);
            let found = match is_own {
                true => Some(self.node.address()),
                false => (self.resolve)(name.clone()).await,
            };
            addresses.extend(found.map(|address| (id_of(name), address)));
        }
        addresses
    }

    /// Resolves the names until enough of them have an address: all for a new replica, at least one
    /// otherwise.
    pub(crate) async fn first_addresses(&self) -> Addresses {
        let has_data = |directory: &PathBuf| {
            std::fs::read_dir(directory).is_ok_and(|mut files| files.next().is_some())
        };
        let is_new = self.own.as_ref().is_some_and(|(_, place)| !has_data(place));
        let enough = if is_new { self.names.len() } else { 1 };
        let mut addresses = Addresses::new();
        for attempt in 0_u32.. {
            addresses = self.addresses(&addresses).await;
            if addresses.len() >= enough {
                break;
            }
            if attempt.is_power_of_two() {
                let (found, names) = (addresses.len(), self.names.len());
                tracing::warn!(found, names, "waiting until the names of all replicas resolve");
            }
            sleep(FIRST_LOOK_UP).await;
        }
        addresses
    }

    /// Starts the replica of this node, if it has one.
    pub(crate) async fn open(&self, addresses: &Addresses) -> Result<Option<Log>, LogError> {
        let Some((own, directory)) = &self.own else {
            return Ok(None);
        };
        let place = Place::Directory(directory.clone());
        // A replica without data would start a new log with only the replicas in this list.
        let unknown = self.names.iter().map(|name| (id_of(name), UNKNOWN_ADDRESS));
        let all = unknown.chain(addresses.clone()).collect();
        let mut options = LogOptions::new(LOG, id_of(own), all, place);
        LOG.clone_into(&mut options.name);
        Log::open(&self.node, options).await.map(Some)
    }

    /// Resolves the names again and again. When a replica has moved, tells the clients and the
    /// replica on this node. Never returns.
    pub(crate) async fn follow(self, mut known: Addresses, log: Option<Log>, clients: Remote) {
        loop {
            sleep(LOOK_UP).await;
            let addresses = self.addresses(&known).await;
            if addresses == known {
                continue;
            }
            tracing::info!("a replica of the store has another address");
            clients.set_replicas(addresses.values().copied().collect());
            for (id, address) in &addresses {
                if known.get(id) != Some(address)
                    && let Some(log) = &log
                    && let Err(error) = log.set_address(*id, *address).await
                {
                    tracing::error!(%error, "the replica of this node has stopped");
                }
            }
            known = addresses;
        }
    }
}

#[cfg(test)]
mod tests {
    use libproc::Upid;
    use parking_lot::Mutex;

    use super::*;
    use crate::{Entity, Store, entity};

    #[derive(Default, serde::Serialize, serde::Deserialize)]
    struct Counter {
        total: u64,
    }

    impl Entity for Counter {
        const KIND: &'static str = "counter";
        type Protocol = Counting;
        type Event = u64;
        fn apply(&mut self, by: u64) {
            self.total += by;
        }
    }

    entity! {
        protocol Counting for Counter with scope {
            fn Add(&mut self, by: u64) -> u64 {
                scope.keep(self, by);
                self.total
            }
        }
    }

    #[test]
    fn replica_is_replaced_by_one_at_another_address() {
        const NAMES: [&str; 3] = ["a:1", "b:1", "c:1"];
        let directory = tempfile::tempdir().unwrap();
        let names: Arc<Mutex<BTreeMap<String, SocketAddr>>> = Arc::default();
        let resolver = names.clone();
        let resolve: Resolve = Arc::new(move |name| {
            let found = resolver.lock().get(&name).copied();
            Box::pin(async move { found })
        });
        // Starts a replica with an empty directory on a free port.
        let start = async |name: &str, life: u32| {
            let node = Node::bind("127.0.0.1:0").await.unwrap();
            names.lock().insert(name.to_owned(), node.address());
            let own = directory.path().join(format!("{}{life}", &name[..1]));
            let all = NAMES.map(str::to_owned).to_vec();
            let own = Some((name.to_owned(), own));
            let replicas = Replicas::new(&node, all, resolve.clone(), own);
            (node, replicas)
        };
        let ran = libproc::run_alone(async {
            let (a, b, c) = (start("a:1", 1).await, start("b:1", 1).await, start("c:1", 1).await);
            let stores = tokio::try_join!(
                Store::of_replicas(a.1),
                Store::of_replicas(b.1),
                Store::of_replicas(c.1)
            )?;
            let counters = stores.0.host::<Counter>()?;
            assert_eq!(counters.ask("x", Add { by: 1 }).await?, 1);
            // The machine of `c` is lost, with its disk. The new one has another address.
            c.0.shutdown().await;
            let (d, replicas) = start("c:1", 2).await;
            let _replaced = Store::of_replicas(replicas).await?;
            // Repeated requests may be counted several times.
            let second = counters.ask_at_least_once("x", Add { by: 1 }).await?;
            assert!(second >= 2, "{second}");
            // Without `b`, the store needs the new replica.
            let replica = Upid::new(LOG, d.address()).unwrap();
            let replica = Log::at(&d, Pid::assume(replica));
            while replica.status().await.unwrap().status != replog::Status::Voting {
                sleep(LOOK_UP).await;
            }
            b.0.shutdown().await;
            let third = counters.ask_at_least_once("x", Add { by: 1 }).await?;
            assert!(third > second, "{third}, {second} before");
            d.shutdown().await;
            a.0.shutdown().await;
            Ok(())
        });
        ran.unwrap();
    }
}
