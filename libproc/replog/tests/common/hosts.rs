//! Replicas on simulated hosts. Each host has a disk that survives its crashes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use libproc::Node;
use libproc::sim::World;
use paxos::NodeId;
use replog::store::{MemoryDisk, StoreOptions};
use replog::{BrokenDisk, Log, LogOptions, Place};

/// The hosts of a log with three replicas.
pub const HOSTS: [&str; 3] = ["a", "b", "c"];

/// Disks by host name.
pub type Disks = BTreeMap<String, MemoryDisk>;

/// Returns an empty disk for each host.
pub fn disks(hosts: &[&str]) -> Disks {
    let disks = hosts.iter().map(|host| ((*host).to_owned(), MemoryDisk::new()));
    disks.collect()
}

/// Returns the id of the replica on `host`, which depends on its index in `hosts`.
pub fn node_id(hosts: &[&str], host: &str) -> NodeId {
    let place = hosts.iter().position(|other| *other == host);
    NodeId(place.expect("a host of the list") as u64 + 1)
}

/// Returns the options of the replica on `host`. The replicas on `hosts` start the log together.
pub fn options(world: &World, hosts: &[&str], host: &str, disk: &MemoryDisk) -> LogOptions {
    let replicas = hosts.iter().map(|host| (node_id(hosts, host), world.address(host)));
    let place = Place::Disk(Arc::new(disk.clone()));
    let mut options = LogOptions::new("test", node_id(hosts, host), replicas.collect(), place);
    options.protocol.append_bytes = 8 << 10;
    options.store = StoreOptions { segment_bytes: 64 << 10 };
    options.broken_disk = BrokenDisk::EndsReplica;
    options.commit_delay = Duration::from_millis(2);
    options
}

/// Starts a replica on each host. A restarted host opens the same disk again.
pub async fn start(world: &World, hosts: &'static [&'static str], disks: &Disks) {
    start_with(world, hosts, disks, Duration::from_millis(2)).await;
}

/// Like [`start`], with disks on which each commit takes `commit_delay`.
pub async fn start_with(
    world: &World,
    hosts: &'static [&'static str],
    disks: &Disks,
    commit_delay: Duration,
) {
    for host in hosts {
        let (world, disk) = (world.clone(), disks[*host].clone());
        world.clone().host(host, move |node| {
            let mut options = options(&world, hosts, host, &disk);
            options.commit_delay = commit_delay;
            async move {
                Log::open(&node, options).await.expect("the disk can be read");
            }
        });
    }
    for host in hosts {
        world.node(host).await;
    }
}

/// Returns the log, accessed through the replica on `host`.
pub fn by(world: &World, here: &Node, host: &str) -> Log {
    Log::at(here, world.pid(replog::NAME, host))
}
