//! Runs three replicas, some hosts and a client, each as a node with one thread.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use entities::{Entity, Replica, ReplicaOptions, Store};
use libproc::Node;
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};

const REPLICAS: u32 = 3;
/// Maximum time until all nodes are ready, and the interval at which a replica is checked.
const PATIENCE: Duration = Duration::from_secs(60);
const CHECK: Duration = Duration::from_millis(20);
/// Time for the client to learn about all hosts.
const SETTLED: Duration = Duration::from_millis(500);

async fn bind(seed: Option<SocketAddr>) -> Result<Node> {
    let node = Node::builder().workers(1).bind("127.0.0.1:0").await?;
    node.cluster(seed)?;
    Ok(node)
}

/// Starts a store with its files below `place`, and this many hosts of `A`. Then runs `client` on this thread.
pub(super) fn with_cluster<A: Entity, T>(
    place: &Path,
    hosts: u32,
    client: impl AsyncFnOnce(&Node) -> Result<T>,
) -> Result<T> {
    std::thread::scope(|threads| {
        // The other nodes end when `_running` is dropped.
        let ((_running, is_over), (ready, mut started)) =
            (watch::channel(()), mpsc::unbounded_channel());
        let start = |instance: u32, seed| {
            let (ready, mut is_over) = (ready.clone(), is_over.clone());
            threads.spawn(move || {
                libproc::run_alone(async {
                    let began = async {
                        let node = bind(Some(seed)).await?;
                        serve::<A>(&node, instance, place).await.map(|store| (node, store))
                    };
                    // The client may have failed, and no longer waits.
                    match timeout(PATIENCE, began)
                        .await
                        .context("a node has not started")
                        .and_then(|began| began)
                    {
                        Ok(_kept) => drop((ready.send(Ok(())), is_over.changed().await)),
                        Err(error) => drop(ready.send(Err(error))),
                    }
                    Ok(())
                })
            });
        };
        let measured = async {
            let node = bind(None).await?;
            for instances in [1..=REPLICAS, REPLICAS + 1..=REPLICAS + hosts] {
                instances.clone().for_each(|instance| start(instance, node.address()));
                for _ in instances {
                    started.recv().await.ok_or_else(|| anyhow!("a node has ended"))??;
                }
                Store::of_members(&node).create().await?;
            }
            sleep(SETTLED).await;
            client(&node).await
        };
        libproc::run_alone(async { Ok(measured.await) })?
    })
}

/// Starts the replica with this number, or a host if the number is higher. Returns when it is ready.
async fn serve<A: Entity>(node: &Node, instance: u32, place: &Path) -> Result<Store> {
    let store = Store::of_members(node);
    if instance > REPLICAS {
        store.host::<A>()?;
        store.ready().await;
        return Ok(store);
    }
    let directory = place.join(format!("replica-{instance}"));
    let replica =
        Replica::start(node, ReplicaOptions::new(instance, REPLICAS, 1, directory)).await?;
    while replica.readiness().await.is_err() {
        sleep(CHECK).await;
    }
    Ok(store)
}
