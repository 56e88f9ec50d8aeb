//! Entities when nodes are added, shut down or lost.

use entities::{Entities, Store};
use libproc::sim::{self, World};
use libproc::{ClusterOptions, Node};
use state::MemoryStorage;

use crate::hosts::{LEASE, SECOND};
use crate::register::{self, Read, Register, Swap};

/// Starts a node that hosts registers, with a storage that survives all nodes.
async fn start(world: &World, host: &str, storage: &MemoryStorage) {
    let storage = storage.clone();
    let cluster = ClusterOptions::new().seeds([world.address("a")]);
    world.host_with(host, Node::builder().cluster(cluster), move |node| {
        let store = Store::with(&node, storage.clone()).lease(LEASE);
        async move {
            let single = store.single::<Register>("the-one").unwrap();
            drop(single);
        }
    });
    world.node(host).await;
}

async fn begin(world: &World, hosts: &[&str]) -> (MemoryStorage, Entities<Register>) {
    register::begin();
    let storage = MemoryStorage::default();
    for host in hosts {
        start(world, host, &storage).await;
    }
    let here = world.here().await;
    here.cluster([world.address("a")]).unwrap();
    here.members_when(|members| members.len() > hosts.len()).await;
    (storage, Entities::of(&here))
}

fn keys() -> Vec<String> {
    (1..=30).map(|key| format!("user-{key}")).collect()
}

async fn is_at(registers: &Entities<Register>, key: &str) -> std::net::SocketAddr {
    registers.whereis(key).await.unwrap().upid().address()
}

#[test]
fn entities_move_to_new_node_with_their_state() {
    sim::check(sim::seeds(2), |seed| {
        sim::run(seed, async |world| {
            let (storage, registers) = begin(&world, &["a", "b"]).await;
            for (key, value) in keys().iter().zip(1..) {
                assert_eq!(registers.ask(key, Swap { value }).await, Ok(0));
            }
            start(&world, "c", &storage).await;
            world.sleep(10 * SECOND).await;
            let mut moved = 0;
            for (key, value) in keys().iter().zip(1..) {
                moved += u32::from(is_at(&registers, key).await == world.address("c"));
                assert_eq!(registers.ask(key, Read {}).await, Ok(value), "{key}");
            }
            assert!((3..20).contains(&moved), "{moved} of 30 moved to a third node");
        });
    });
}

#[test]
fn entities_of_lost_node_restart_with_their_state() {
    sim::run(3, async |world| {
        let (_, registers) = begin(&world, &["a", "b"]).await;
        for (key, value) in keys().iter().zip(1..) {
            assert_eq!(registers.ask(key, Swap { value }).await, Ok(0));
        }
        world.crash("b").await;
        for (key, value) in keys().iter().zip(1..) {
            let read = registers.ask_at_least_once(key, Read {}).await;
            assert_eq!(read, Ok(value), "{key}");
        }
    });
}

#[test]
fn singleton_always_runs_and_moves_from_lost_node() {
    sim::run(4, async |world| {
        let (_, registers) = begin(&world, &["a", "b", "c"]).await;
        let runs_on = |host: &str| {
            let one = world.pid::<register::Registers>("register:the-one", host);
            let node = world.node_if_up(host)?;
            Some((node, one))
        };
        // No message was sent to the singleton: it must be running on one of the nodes.
        world.sleep(5 * SECOND).await;
        let mut found = Vec::new();
        for host in ["a", "b", "c"] {
            let Some((node, one)) = runs_on(host) else {
                continue;
            };
            if node.ask(&one, Swap { value: 7 }).await.is_ok() {
                found.push(host);
            }
        }
        assert_eq!(found.len(), 1, "{found:?}");
        world.crash(found[0]).await;
        let read = registers.ask_at_least_once("the-one", Read {}).await;
        assert_eq!(read, Ok(7));
    });
}
