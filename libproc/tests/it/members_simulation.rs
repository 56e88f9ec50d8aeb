//! Placement in a large cluster, and membership under congestion.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::time::Duration;

use libproc::prelude::*;
use libproc::sim::{self, Simulation, World};
use libproc::{AwaitChildren, ChildSpec, MemberInfo, Placement, SpawnOnError, Supervisor};

use crate::common::Counter;

const SECOND: Duration = Duration::from_secs(1);
/// Interval at which the simulated network advances.
const STEP: Duration = Duration::from_millis(10);

/// Starts members whose roles are their names, and returns them when the first one lists all.
async fn cluster(world: &World, size: usize) -> Vec<Node> {
    let mut nodes = Vec::new();
    for number in 0..size {
        let host = format!("n{number}");
        let builder = Node::builder().seeds([world.address("n0")]);
        let builder = builder.member(MemberInfo::new().role(&host));
        world.host_with(&host, builder.shed_load().peer_buffer(128 << 20), async |_: Node| {});
        nodes.push(world.node(&host).await);
    }
    nodes[0].members_when(|all| all.len() == size).await;
    nodes
}

#[test]
fn fewest_processes_finds_the_few_members_that_offer_the_kind() {
    sim::check(sim::seeds(1), |seed| {
        Simulation::new(seed).step(STEP).run(async |world| {
            let nodes = cluster(&world, 12).await;
            let fewest = Placement::fewest_processes();
            assert_eq!(nodes[0].place(&fewest, Counter::KIND).await, None);
            for busy in 0..5 {
                nodes[3].spawn(&format!("busy-{busy}"), Counter::default());
            }
            for best in [&nodes[3], &nodes[9]] {
                best.offer::<Counter>();
                for _ in 0..20 {
                    let place = nodes[0].place(&fewest, Counter::KIND).await;
                    assert_eq!(place, Some(best.address()));
                }
            }
        });
    });
}

#[test]
fn fixed_node_must_have_the_role() {
    sim::run(1, async |world| {
        let nodes = cluster(&world, 2).await;
        nodes[1].offer::<Counter>();
        let with_role = |role| Placement::node(nodes[1].address()).role(role);
        let (right, wrong) = (with_role("n1"), with_role("n0"));
        let spawned = nodes[0].spawn_placed::<Counter>(&wrong, "a", 0).await;
        assert_eq!(spawned, Err(SpawnOnError::NoMember));
        let child = ChildSpec::placed::<Counter>("a", right, &0).unwrap();
        let supervisor = nodes[0].spawn("supervisor", Supervisor::one_for_one().child(child));
        let children = nodes[0].ask(&supervisor, AwaitChildren {}).await.unwrap();
        assert_eq!(children[0].upid, Some(world.pid::<()>("a", "n1").upid().clone()));
    });
}

#[test]
fn members_that_change_their_information_at_once_learn_of_each_other() {
    sim::check(sim::seeds(2), |seed| {
        for size in 2..=5 {
            Simulation::new(seed).step(STEP).run(async move |world| {
                let nodes = cluster(&world, size).await;
                world.sleep(10 * SECOND).await;
                for node in &nodes {
                    node.set_member_info(MemberInfo::new().name("changed")).unwrap();
                }
                let knows_all = |node: &Node| {
                    node.members().iter().filter(|it| it.info.get_name() == "changed").count()
                        == size
                };
                world.eventually("the change", 3 * SECOND, || nodes.iter().all(knows_all)).await;
                // They still probe each other.
                world.crash("n1").await;
                let has_noticed = || nodes[0].members().len() == size - 1;
                world.eventually("the loss", 20 * SECOND, has_noticed).await;
            });
        }
    });
}

/// Handles no messages.
struct Stalled;

process! {
    protocol Stalling for Stalled with ctx {
        const CAPACITY: u32 = 1;
        started(&mut self) { ctx.pause() }
        fn Take(&mut self, text: String) { drop(text) }
    }
}

#[test]
fn member_is_not_lost_while_its_messages_wait() {
    Simulation::new(1).step(STEP).run(async |world| {
        let nodes = cluster(&world, 2).await;
        let stalled = nodes[1].spawn("stalled", Stalled);
        let idle = nodes[1].spawn("idle", Counter::default());
        // More than a connection holds back for one process, so that all its messages wait.
        for _ in 0..64 {
            let text = "x".repeat(1 << 20);
            nodes[0].tell(&stalled, Take { text });
        }
        let asked = nodes[0].ask_within(&idle, crate::common::Add { by: 1 }, 20 * SECOND);
        for _ in 0..20 {
            world.sleep(SECOND).await;
            assert!(nodes.iter().all(|node| node.members().len() == 2));
        }
        assert_eq!(asked.await, Err(AskError::Timeout), "messages wait");
        world.crash("n1").await;
        let is_alone = || nodes[0].members().len() == 1;
        world.eventually("the loss", 10 * SECOND, is_alone).await;
    });
}
