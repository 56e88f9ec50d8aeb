//! Repeats some tests over sockets, where messages are encoded.

use std::time::Duration;

use api::agent::RunTask;
use api::master::AgentState;
use api::scheduler::{Offers, Rescind, Update};
use libproc::Node;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use types::{Reason, TaskState};

use crate::world::*;

/// Runs a test in real time, with the master on one node and the simulated processes on another.
fn two_nodes<F: Future<Output = ()>>(test: impl FnOnce(World) -> F) {
    let ended = libproc::run_alone(async {
        let here = Node::bind("127.0.0.1:0").await?;
        let there = Node::bind("127.0.0.1:0").await?;
        let master = master::start(&here, options());
        test(World { node: there, master }).await;
        here.shutdown().await;
        Ok(())
    });
    ended.expect("two free ports");
}

#[test]
fn task_runs_on_another_node() {
    two_nodes(|world| async move {
        let mut running = Running::new(&world).await;
        let of = (&running.framework_id, "t");
        world.update(&running.agent, &running.agent_id, of, TaskState::Finished);
        let status = running.scheduler.skip_to::<Update>().await.status;
        assert_eq!(status.state, TaskState::Finished);
        world.acknowledge(&running.scheduler, &running.framework_id, &status);
        running.agent.expect::<api::agent::AcknowledgeUpdate>().await;
        world.node.shutdown().await;
    });
}

#[test]
fn ended_node_closes_its_connections() {
    two_nodes(|world| async move {
        let (agent, agent_id) = world.agent("agent").await;
        let observer = Node::bind("127.0.0.1:0").await.expect("a free port");
        let seen_from = World { node: observer.clone(), master: world.master.clone() };
        let (mut scheduler, _) = seen_from.scheduler("framework").await;
        let offers = scheduler.expect::<api::scheduler::Offers>().await.offers;
        assert_eq!(offers[0].agent_id, agent_id);
        drop(agent);
        world.node.shutdown().await;
        let rescinded = scheduler.expect::<Rescind>().await;
        assert_eq!(rescinded.offer_id, offers[0].id);
        let agents = seen_from.get_agents().await;
        assert_eq!(agents[0].state, AgentState::Disconnected);
        observer.shutdown().await;
    });
}

#[test]
fn killed_agent_is_detected_though_its_port_stays_open() {
    two_nodes(|world| async move {
        let door = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = door.local_addr().expect("it is bound");
        let mut info = framework_info("fleeting");
        info.checkpoint = false;
        let (mut scheduler, framework_id) = world.scheduler_of("framework", info).await;
        // A node that ends with its thread sends no last messages, like a killed program.
        let (kill, killed) = oneshot::channel::<()>();
        let (master, of) = (world.master.clone(), framework_id.clone());
        let agent = std::thread::spawn(move || {
            libproc::run_alone(async {
                let node = Node::builder().advertise(address).bind("127.0.0.1:0");
                let there = World { node: node.await?, master };
                let (mut agent, agent_id) = there.agent("agent").await;
                agent.expect::<RunTask>().await;
                there.update(&agent, &agent_id, (&of, "t"), TaskState::Running);
                let _ = killed.await;
                Ok(())
            })
        });
        let offers = scheduler.expect::<Offers>().await.offers;
        let tasks = vec![task("t", &offers[0])];
        world.accept(&scheduler, &framework_id, &[&offers[0]], tasks);
        let status = scheduler.skip_to::<Update>().await.status;
        assert_eq!(status.state, TaskState::Running);
        world.acknowledge(&scheduler, &framework_id, &status);
        drop(kill);
        let ended = agent.join().expect("the agent does not panic");
        ended.expect("the agent has a port");
        let (last, _) = door.accept().await.expect("the master sends a ping");
        drop((last, door));
        // Pings would detect the end only after 75 s.
        let news = scheduler.skip_to::<Update>();
        let news = tokio::time::timeout(Duration::from_secs(60), news).await;
        let status = news.expect("the end is detected immediately").status;
        assert_eq!(status.reason, Some(Reason::AgentDisconnected));
        world.node.shutdown().await;
    });
}
