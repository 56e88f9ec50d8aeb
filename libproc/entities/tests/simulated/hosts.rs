//! Three nodes that host registers and have a replica of the store each. Their disks survive
//! crashes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use entities::{Entities, Store};
use libproc::sim::{Simulation, World};
use libproc::{ClusterOptions, Node};
use replog::store::{MemoryDisk, StoreOptions};
use replog::{BrokenDisk, LogOptions, Place};

use crate::register::Register;

pub(crate) const HOSTS: [&str; 3] = ["a", "b", "c"];
pub(crate) const SECOND: Duration = Duration::from_secs(1);
/// Interval at which packets are delivered; each takes up to three intervals. Long, because hours
/// are simulated.
const STEP: Duration = Duration::from_millis(20);
/// Shorter than the default, so that more leases expire in a simulated hour.
pub(crate) const LEASE: Duration = Duration::from_secs(2);

pub(crate) type Disks = BTreeMap<&'static str, MemoryDisk>;

/// A simulation that fails if an entity violates an invariant.
pub(crate) struct Checked(Simulation);

impl Checked {
    pub(crate) fn run<T: 'static, Fut: Future<Output = T> + 'static>(
        self,
        script: impl FnOnce(World) -> Fut,
    ) -> T {
        entities::__private::checking_invariants(|| self.0.run(script))
    }
}

pub(crate) fn simulation(seed: u64) -> Checked {
    Checked(Simulation::new(seed).step(STEP))
}

pub(crate) fn on(disk: MemoryDisk) -> impl FnOnce(&mut LogOptions) {
    move |options| {
        options.place = Place::Disk(Arc::new(disk));
        options.protocol.append_bytes = 64 << 10;
        options.store = StoreOptions { segment_bytes: 256 << 10 };
        options.broken_disk = BrokenDisk::EndsReplica;
        options.commit_delay = Duration::from_millis(2);
    }
}

/// Starts the nodes. Each one runs `client` beside its entities, again after each restart.
pub(crate) async fn start<Fut: Future<Output = ()> + 'static>(
    world: &World,
    client: impl Fn(&'static str, Entities<Register>) -> Fut + Clone + 'static,
) -> Disks {
    let software = move |host, store: Store| client(host, store.host::<Register>().unwrap());
    start_with(world, software).await
}

/// Starts the nodes. Each one runs `client` with its store, again after each restart.
pub(crate) async fn start_with<Fut: Future<Output = ()> + 'static>(
    world: &World,
    client: impl Fn(&'static str, Store) -> Fut + Clone + 'static,
) -> Disks {
    let disks: Disks = HOSTS.map(|host| (host, MemoryDisk::new())).into();
    let addresses = HOSTS.map(|host| world.address(host));
    for host in HOSTS {
        let (disk, client) = (disks[host].clone(), client.clone());
        // A simulated connection that has lost a packet stays silent, so it is given up early.
        let node =
            Node::builder().cluster(ClusterOptions::new().seeds(addresses)).silence(3 * SECOND);
        world.host_with(host, node, move |node| {
            let (disk, client) = (disk.clone(), client.clone());
            async move {
                let store = Store::replicated(&node, addresses, on(disk)).await.unwrap();
                client(host, store.lease(LEASE)).await;
            }
        });
    }
    for host in HOSTS {
        world.node(host).await;
    }
    for (a, b) in [("a", "b"), ("b", "c"), ("a", "c")] {
        world.slow_down(a, b, 3 * STEP).await;
    }
    disks
}
