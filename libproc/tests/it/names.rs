//! Nodes with several addresses, and process ids used by the library.

use std::io::ErrorKind;
use std::net::SocketAddr;

use crate::common::*;
use libproc::prelude::*;
use libproc::{ClusterError, MemberInfo};

protocol! {
    /// Messages to a process whose id the library also uses.
    protocol Chatting {
        message Say { text: String } -> u64;
    }
}

/// A process whose id the library also uses.
struct Chat;

impl Actor for Chat {
    type Context = Context<Self>;
}

impl Process for Chat {
    type Protocol = Chatting;
}

impl Handler<Say> for Chat {
    type Result = u64;
    fn handle(&mut self, Say { text }: Say, _: &mut Context<Self>) -> u64 {
        text.len() as u64
    }
}

/// Starts a node that announces 127.0.0.2. Returns it with a second address at which it is
/// reachable.
async fn with_two_names() -> (Node, SocketAddr) {
    let own = |port| SocketAddr::from(([127, 0, 0, 2], port));
    let builder = |port| Node::builder().advertise(own(port));
    let (node, port) = node_at_known_port("0.0.0.0", builder).await;
    (node, SocketAddr::from(([127, 0, 0, 1], port)))
}

fn counter_at(address: SocketAddr) -> Pid<Counting> {
    Pid::assume(Upid::new("counter", address).expect("a valid id"))
}

#[test]
fn node_with_two_addresses_is_one_peer() {
    alone(async {
        let ((there, other), here) = (with_two_names().await, node().await);
        let own = there.spawn("counter", Counter::default());
        let other = counter_at(other);
        let exits = [own.upid(), other.upid()].map(|upid| here.exit_of(upid));
        for total in 0..50 {
            // Both asks are sent before there is a connection.
            let asked = (here.ask(&own, Add { by: 1 }), here.ask(&other, Add { by: 0 }));
            assert_eq!(asked.0.await, Ok(total + 1));
            assert!(asked.1.await.is_ok());
        }
        assert_eq!(here.backlogs().len(), 1);
        there.terminate(own.upid());
        for exit in exits {
            assert_eq!(exit.await, libproc::ExitReason::Stopped);
        }
        here.shutdown().await;
        there.shutdown().await;
    });
}

#[test]
fn node_dialed_by_two_threads_is_one_peer() {
    const NODES: u64 = 50;
    let ran = libproc::run(async {
        let (there, other) = with_two_names().await;
        let own = there.spawn("counter", Counter::default());
        let other = counter_at(other);
        for total in 1..=NODES {
            let here = Node::builder().workers(2).bind("127.0.0.1:0").await?;
            let asked = (here.ask(&own, Add { by: 1 }), here.ask(&other, Add { by: 0 }));
            assert_eq!(asked.0.await, Ok(total));
            let other = asked.1.await;
            assert!(other.is_ok(), "{other:?}");
            here.shutdown().await;
        }
        there.shutdown().await;
        Ok(())
    });
    ran.expect("a port is free");
}

#[test]
fn unusable_address_is_named_in_the_error() {
    alone(async {
        let taken = node().await;
        for (address, kind, advice) in [
            (taken.address().to_string(), ErrorKind::AddrInUse, "choose another port"),
            (
                "192.0.2.1:0".to_owned(), // reserved for examples
                ErrorKind::AddrNotAvailable,
                "does not have this IP address",
            ),
            ("localhost".to_owned(), ErrorKind::InvalidInput, "of the form ip:port or host:port"),
        ] {
            let error = Node::bind(&address).await.err();
            let error = error.expect("it cannot be used");
            let text = error.to_string();
            assert_eq!(error.kind(), kind, "{text}");
            assert!(text.contains(&address) && text.contains(advice), "{text}");
        }
        taken.shutdown().await;
    });
}

#[test]
fn restarted_node_is_found_by_second_address() {
    alone(async {
        let ((there, other), here) = (with_two_names().await, node().await);
        let (own, counter) = (there.address(), counter_at(other));
        there.spawn("counter", Counter::default());
        assert_eq!(here.ask(&counter, Add { by: 1 }).await, Ok(1));
        there.shutdown().await;
        let again = loop {
            let builder = Node::builder().advertise(own);
            if let Ok(node) = builder.bind(&format!("0.0.0.0:{}", own.port())).await {
                break node;
            }
            tokio::task::yield_now().await;
        };
        again.spawn("counter", Counter::starting_at(5));
        assert_eq!(add_again(&here, &counter, 1).await, Ok(6));
        assert_eq!(here.ask(&counter_at(own), Add { by: 1 }).await, Ok(7));
        here.shutdown().await;
        again.shutdown().await;
    });
}

#[test]
fn nodes_announcing_the_same_address_are_distinguished() {
    alone(async {
        // Like containers on two machines.
        let own = raw::elsewhere(5050);
        let (here, mut nodes) = (node().await, Vec::new());
        for total in [10, 20] {
            let builder = |_| Node::builder().advertise(own);
            let (node, port) = node_at_known_port("127.0.0.1", builder).await;
            node.spawn("counter", Counter::starting_at(total));
            let at = SocketAddr::from(([127, 0, 0, 1], port));
            nodes.push((node, counter_at(at), total));
        }
        for by in [1, 2] {
            for (_, counter, total) in &nodes {
                assert_eq!(here.ask(counter, Add { by: 1 }).await, Ok(total + by));
            }
        }
        here.shutdown().await;
        for (node, ..) in nodes {
            node.shutdown().await;
        }
    });
}

#[test]
fn node_can_ask_itself_by_second_address() {
    alone(async {
        let (node, other) = with_two_names().await;
        node.spawn("counter", Counter::default());
        assert_eq!(node.ask(&counter_at(other), Add { by: 2 }).await, Ok(2));
        assert_eq!(node.ask(&counter_at(node.address()), Add { by: 2 }).await, Ok(4));
        node.shutdown().await;
    });
}

#[test]
fn seed_can_have_any_address() {
    alone(async {
        let (seed, other) = with_two_names().await;
        seed.cluster([]).expect("it is in none");
        let by_address = Node::builder().seeds([other]).bind("127.0.0.1:0").await;
        let by_address = by_address.expect("a port is free");
        let name = format!("localhost:{}", other.port());
        let by_name = Node::builder().member(MemberInfo::new()).seeds_at([name]);
        let by_name = by_name.bind("localhost:0").await.expect("a port is free");
        for node in [&seed, &by_address, &by_name] {
            let members = node.members_when(|members| members.len() == 3).await;
            let addresses = members.iter().map(|member| member.address);
            assert!(addresses.eq({
                let mut all = [seed.address(), by_address.address(), by_name.address()];
                all.sort_unstable();
                all
            }));
        }
        for node in [by_name, by_address, seed] {
            node.shutdown().await;
        }
    });
}

#[test]
fn reserved_ids_are_rejected_only_in_a_cluster() {
    alone(async {
        for id in ["members", "groups", "cluster"] {
            let node = node().await;
            let chat = node.spawn(id, Chat);
            let text = "hello".to_owned();
            assert_eq!(node.ask(&chat, Say { text }).await, Ok(5));
            assert_eq!(node.cluster([]), Err(ClusterError::IdTaken(id)));
            node.shutdown().await;
        }
    });
}

#[test]
fn remote_spawn_works_if_program_uses_id_system() {
    alone(async {
        let (here, there) = (node().await, node().await);
        there.offer::<Counter>();
        let chat = there.spawn("system", Chat);
        let found = here.lookup::<Chatting>(there.address(), "system").await;
        assert_eq!(found, Ok(chat));
        let counter = here.spawn_on::<Counter>(there.address(), "counter", 7).await;
        let counter = counter.expect("the kind is offered");
        assert_eq!(here.ask(&counter, Add { by: 1 }).await, Ok(8));
        here.shutdown().await;
        there.shutdown().await;
    });
}
