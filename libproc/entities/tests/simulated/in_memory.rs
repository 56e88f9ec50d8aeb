//! Entities without stored state, on nodes that join and are lost.

use std::time::Duration;

use entities::{Entities, Entity, Never, entity, host_in_memory};
use futures_util::future::join_all;
use libproc::sim::World;
use libproc::{ClusterOptions, Node};
use serde::{Deserialize, Serialize};

use crate::hosts::{SECOND, simulation};

#[derive(Default, Serialize, Deserialize)]
struct Session {
    requests: u64,
}

impl Entity for Session {
    const KIND: &'static str = "session";
    const IDLE: Duration = Duration::from_secs(60);
    type Protocol = Sessions;
    type Event = Never;
    fn apply(&mut self, never: Never) {
        match never {}
    }
}

entity! {
    protocol Sessions for Session with scope {
        /// Returns the number of requests, and the node with the session.
        fn Request(&mut self) -> (u64, String) {
            self.requests += 1;
            (self.requests, scope.node().address().to_string())
        }
    }
}

async fn start(world: &World, host: &str) {
    let cluster = ClusterOptions::new().seeds([world.address("a")]);
    let node = Node::builder().cluster(cluster).silence(3 * SECOND);
    world.host_with(host, node, move |node| async move {
        host_in_memory::<Session>(&node).unwrap();
    });
    world.node(host).await;
}

#[test]
fn session_exists_once_while_hosts_join_and_are_lost() {
    simulation(10).run(async |world| {
        start(&world, "a").await;
        let here = world.here().await;
        here.cluster([world.address("a")]).unwrap();
        here.members_when(|members| members.len() == 2).await;
        // Two clients, which look for the sessions independently.
        let clients = [Entities::<Session>::of(&here), Entities::<Session>::of(&here)];
        let keys: Vec<String> = (0..20).map(|key| format!("user-{key}")).collect();
        for key in &keys {
            assert_eq!(clients[0].ask(key, Request {}).await.unwrap().0, 1);
        }
        start(&world, "b").await;
        let mut moved = 0;
        for _ in 0..12 {
            for key in &keys {
                let (count, host) = clients[0].ask(key, Request {}).await.unwrap();
                let next = clients[1].ask(key, Request {}).await.unwrap();
                let is_same = next == (count + 1, host);
                assert!(is_same || next.0 == 1, "{next:?} after {count}");
                moved += u32::from(count == 1 || next.0 == 1);
            }
            world.sleep(SECOND / 2).await;
        }
        assert!((4..17).contains(&moved), "{moved} sessions have moved");
        world.crash("b").await;
        world.sleep(10 * SECOND).await;
        let asked = keys.iter().map(async |key| {
            // A client may still have the address of the lost node.
            let _ = clients[0].ask(key, Request {}).await;
            clients[0].ask(key, Request {}).await.unwrap().1
        });
        let hosts = join_all(asked).await;
        assert!(hosts.iter().all(|host| *host == world.address("a").to_string()));
    });
}
