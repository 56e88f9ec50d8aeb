//! Entities on real processes, one of which is killed and another one stopped and continued.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use entities::{Entities, Entity, On, Scope, Store};
use libproc::prelude::*;
use rustix::process::{Signal, kill_process};
use serde::{Deserialize, Serialize};
use test_rig::{Killed, ports};

protocol! {
    protocol Registers {
        message Write { value: u64 } -> ();
        message Read {} -> u64;
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Register(u64);

impl Entity for Register {
    const KIND: &'static str = "register";
    type Protocol = Registers;
    type Event = u64;
    fn apply(&mut self, value: u64) {
        self.0 = value;
    }
}

impl On<Write> for Register {
    fn on(&mut self, Write { value }: Write, scope: &mut Scope<'_, Self>) {
        scope.keep(self, value);
    }
}

impl On<Read> for Register {
    fn on(&mut self, _: Read, _: &mut Scope<'_, Self>) -> u64 {
        self.0
    }
}

/// A child process that runs a node. Killed when dropped.
struct Server(SocketAddr, Killed);

impl Server {
    fn start(own: SocketAddr, nodes: &[SocketAddr], directory: &Path) -> Server {
        let nodes = [own].into_iter().chain(nodes.iter().copied());
        let mut program = Command::new(std::env::current_exe().unwrap());
        program
            .env("ENTITIES_DIRECTORY", directory.join(own.port().to_string()))
            .args(nodes.map(|node| node.to_string()))
            .stdin(Stdio::piped());
        Server(own, Killed(program.spawn().unwrap()))
    }

    fn signal(&self, signal: Signal) {
        kill_process(rustix::process::Pid::from_child(&self.1), signal).unwrap();
    }
}

/// Runs a node until standard input is closed.
async fn serve(own: SocketAddr, nodes: Vec<SocketAddr>, directory: &str) -> std::io::Result<()> {
    let node = Node::builder().seeds(nodes.clone()).bind(&own.to_string()).await?;
    let store = Store::open(&node, nodes, directory).await?;
    store.lease(Duration::from_secs(2)).host::<Register>()?;
    libproc::blocking(|| std::io::copy(&mut std::io::stdin(), &mut std::io::sink())).await.map(drop)
}

async fn owner<'a>(registers: &Entities<Register>, servers: &'a [Server]) -> &'a Server {
    let address = registers.whereis("a").await.unwrap().upid().address();
    servers.iter().find(|server| server.0 == address).unwrap()
}

async fn stop_and_kill(nodes: &[SocketAddr], directory: &Path) {
    let start = |own: &SocketAddr| Server::start(*own, nodes, directory);
    let servers: Vec<Server> = nodes.iter().map(start).collect();
    let seeds = nodes.to_vec();
    let node = Node::builder().silence(Duration::from_secs(3)).seeds(seeds);
    let node = node.bind("127.0.0.1:0").await.unwrap();
    let registers = Entities::<Register>::of(&node);
    registers.ask_at_least_once("a", Write { value: 1 }).await.unwrap();

    // The owner of the entity is stopped, so another node takes over.
    let stopped = owner(&registers, &servers).await;
    let former = registers.whereis("a").await.unwrap();
    stopped.signal(Signal::STOP);
    registers.ask_at_least_once("a", Write { value: 2 }).await.unwrap();
    assert_ne!(registers.whereis("a").await.unwrap(), former);
    // The former owner receives these messages when it is continued, and must not handle them.
    let other = Node::bind("127.0.0.1:0").await.unwrap();
    let late: Vec<_> = (0..100).map(|_| other.ask(&former, Read {})).collect();
    stopped.signal(Signal::CONT);
    for late in late {
        let read = late.await;
        assert!(read.is_err(), "a former owner has answered {read:?}");
    }
    assert_eq!(registers.ask("a", Read {}).await, Ok(2));
    println!("a node that was stopped and continued did not act for an entity it had lost");

    owner(&registers, &servers).await.signal(Signal::KILL);
    assert_eq!(registers.ask_at_least_once("a", Read {}).await, Ok(2));
    println!("a node was killed, and its entity was restarted with its state");
}

fn main() -> std::io::Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    if let Ok(directory) = std::env::var("ENTITIES_DIRECTORY") {
        let mut nodes: Vec<SocketAddr> = args.iter().map(|node| node.parse().unwrap()).collect();
        let own = nodes.remove(0);
        return libproc::run(serve(own, nodes, &directory));
    }
    test_rig::run_tests! { entity_survives_a_stopped_and_a_killed_node, }
    Ok(())
}

fn entity_survives_a_stopped_and_a_killed_node() {
    let nodes = ports::addresses::<3>();
    let directory = tempfile::tempdir().unwrap();
    libproc::run(async {
        stop_and_kill(&nodes, directory.path()).await;
        Ok(())
    })
    .unwrap();
}
