//! A busy process must not delay other processes or the connections of its node.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread::ThreadId;
use std::time::{Duration, Instant};

use crate::common::*;
use libproc::prelude::*;
use serde::{Deserialize, Deserializer, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Number of messages queued for a busy process, and handling time of each.
const LETTERS: u64 = 2_000;
const COSTLY: Duration = Duration::from_micros(200);

protocol! {
    /// Messages to [`Worker`].
    protocol Working {
        message Work {};
        message Done {} -> u64;
        /// Returns the number of messages handled on other threads than that of the network.
        message Elsewhere {} -> u64;
    }
}

/// Counts its messages, and how many of them were handled on other threads than that of the
/// network.
#[derive(Default)]
struct Worker {
    done: Arc<AtomicU64>,
    network: Option<ThreadId>,
    elsewhere: u64,
}

impl Actor for Worker {
    type Context = Context<Self>;
}

impl Process for Worker {
    type Protocol = Working;
}

impl Handler<Work> for Worker {
    type Result = ();
    fn handle(&mut self, _: Work, ctx: &mut Context<Self>) {
        let began = Instant::now();
        while began.elapsed() < COSTLY {}
        self.done.fetch_add(1, Relaxed);
        self.elsewhere += u64::from(self.network != Some(std::thread::current().id()));
        ctx.reply::<Working, _>(Work {}); // there is no such process
    }
}

impl Handler<Done> for Worker {
    type Result = u64;
    fn handle(&mut self, _: Done, _: &mut Context<Self>) -> u64 {
        self.done.load(Relaxed)
    }
}

impl Handler<Elsewhere> for Worker {
    type Result = u64;
    fn handle(&mut self, _: Elsewhere, _: &mut Context<Self>) -> u64 {
        self.elsewhere
    }
}

#[test]
fn idle_process_answers_while_another_is_busy() {
    alone(async {
        let (here, there) = (node().await, node().await);
        let done = Arc::<AtomicU64>::default();
        let (busy, idle) = (Worker::default(), Worker::default());
        let busy = Worker { done: done.clone(), ..busy };
        let (busy, idle) = (there.spawn("busy", busy), there.spawn("idle", idle));
        assert_eq!(here.ask(&idle, Done {}).await, Ok(0));
        for _ in 0..LETTERS {
            here.tell(&busy, Work {});
        }
        assert_eq!(here.ask(&idle, Done {}).await, Ok(0));
        let done = done.load(Relaxed);
        assert!(done < LETTERS / 2, "it had done {done}");
        there.terminate(busy.upid());
        here.shutdown().await;
        there.shutdown().await;
    });
}

/// Starts a node with two workers, which both run.
async fn with_two_workers() -> std::io::Result<Node> {
    let node = Node::builder().workers(2).bind("127.0.0.1:0").await?;
    let second = node.spawn_pinned("second", 1, Worker::default);
    let second = second.expect("the id is free");
    assert_eq!(node.ask(&second, Done {}).await, Ok(0));
    Ok(node)
}

#[test]
fn busy_process_moves_off_network_thread() {
    let ran = libproc::run(async {
        let here = Node::builder().workers(1).bind("127.0.0.1:0").await?;
        let there = with_two_workers().await?;
        // A node's connections are served by the thread that has started it.
        let busy = Worker { network: Some(std::thread::current().id()), ..Worker::default() };
        let busy = there.spawn("busy", busy);
        for _ in 0..LETTERS {
            here.tell(&busy, Work {});
        }
        let elsewhere = here.ask(&busy, Elsewhere {}).await;
        here.shutdown().await;
        there.shutdown().await;
        Ok(elsewhere)
    });
    let elsewhere = ran.expect("a port is free").expect("there is an answer");
    assert!(elsewhere > LETTERS / 2, "{elsewhere} of {LETTERS} elsewhere");
}

#[test]
fn slow_messages_are_handled_off_network_thread() {
    const SOME: u64 = 50;
    /// The system may give the thread of the second worker no time during the first ones.
    const ROUNDS: u64 = 100;
    let ran = libproc::run(async {
        let here = Node::builder().workers(1).bind("127.0.0.1:0").await?;
        let there = with_two_workers().await?;
        let done = Arc::<AtomicU64>::default();
        let slow = Worker {
            done: done.clone(),
            network: Some(std::thread::current().id()),
            ..Worker::default()
        };
        let slow = there.spawn("slow", slow);
        let (mut elsewhere, mut before) = (0, 0);
        for round in 0..ROUNDS {
            for sent in 1..=SOME {
                here.tell(&slow, Work {});
                while done.load(Relaxed) < round * SOME + sent {
                    tokio::task::yield_now().await;
                }
            }
            let total = here.ask(&slow, Elsewhere {}).await;
            let total = total.expect("there is an answer");
            elsewhere = total - before;
            before = total;
            if elsewhere > SOME / 2 {
                break;
            }
        }
        here.shutdown().await;
        there.shutdown().await;
        Ok(elsewhere)
    });
    let elsewhere = ran.expect("a port is free");
    assert!(elsewhere > SOME / 2, "{elsewhere} of {SOME} elsewhere");
}

#[test]
fn messages_received_before_disconnect_are_handled() {
    alone(async {
        let (here, there) = (node().await, node().await);
        let busy = there.spawn("busy", Worker::default());
        for _ in 0..LETTERS {
            here.tell(&busy, Work {});
        }
        here.shutdown().await; // returns after everything was sent
        while there.ask(&busy, Done {}).await != Ok(LETTERS) {}
        there.shutdown().await;
    });
}

#[test]
fn receiving_node_sends_heartbeats() {
    const TO: u8 = 1;
    const PONG: u8 = 12;
    alone(async {
        let silence = Duration::from_millis(90);
        let node = Node::builder().silence(silence).bind("127.0.0.1:0").await;
        let node = node.expect("a port is free");
        let mut peer = raw::greet(&node, raw::elsewhere(1), 1).await;
        let mut heard = [0; 5];
        while heard != [1, 0, 0, 0, PONG] {
            // Defines unused names, which need no answer.
            let name = raw::frame(TO, b"nobody");
            peer.write_all(&name).await.expect("reading succeeds");
            let soon = tokio::time::timeout(silence / 30, peer.read_exact(&mut heard));
            drop(soon.await);
        }
        node.shutdown().await;
    });
}

/// A text that takes long to decode.
#[derive(Debug, Clone, PartialEq, Serialize)]
struct Load(String);

/// Number of decoded loads.
static DECODED: AtomicU64 = AtomicU64::new(0);

impl<'de> Deserialize<'de> for Load {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Load, D::Error> {
        let began = Instant::now();
        while began.elapsed() < COSTLY {}
        DECODED.fetch_add(1, Relaxed);
        String::deserialize(deserializer).map(Load)
    }
}

struct Lifter;

process! {
    protocol Lifting for Lifter {
        fn Lift(&mut self, load: Load) { drop(load) }
    }
}

/// Waits for the answer to a heartbeat.
async fn heartbeat(peer: &mut TcpStream) {
    const PING: u8 = 11;
    const PONG: u8 = 12;
    assert!(peer.try_write(&raw::frame(PING, b"")).is_ok());
    let mut heard = [0; 5];
    while heard != [1, 0, 0, 0, PONG] {
        peer.read_exact(&mut heard).await.expect("the node answers");
    }
}

#[test]
fn heartbeat_overtakes_large_messages_of_other_connections() {
    const TO: u8 = 1;
    const NAME: u8 = 3;
    const PEERS: u16 = 100;
    alone(async {
        let node = node().await;
        let _lifter = node.spawn("lifter", Lifter);
        let mut quiet = raw::greet(&node, raw::elsewhere(1), 1).await;
        let mut busy = Vec::new();
        for port in 2..2 + PEERS {
            busy.push(raw::greet(&node, raw::elsewhere(port), 1).await);
        }
        heartbeat(&mut quiet).await;
        let load = Load("x".repeat(2000));
        let body = rmp_serde::to_vec_named(&Lift { load }).expect("encoding succeeds");
        let frames =
            [raw::frame(TO, b"lifter"), raw::frame(NAME, b"Lift"), raw::letter(0, 0, &body)];
        // The node runs on this thread, so it finds all messages at the same time.
        for peer in &busy {
            assert!(peer.try_write(&frames.concat()).is_ok());
        }
        heartbeat(&mut quiet).await;
        let decoded = DECODED.load(Relaxed);
        assert!(decoded < u64::from(PEERS) / 2, "{decoded} were decoded before");
        node.shutdown().await;
    });
}

/// Blocks the thread of its handler until the test releases it.
struct Blocker(std::sync::mpsc::Receiver<()>);

process! {
    protocol Blocking for Blocker with ctx {
        /// Opens a connection to `other` first.
        fn Block(&mut self, other: Pid<Working>) -> bool {
            ctx.tell(&other, Work {});
            self.0.recv().is_ok()
        }
    }
}

#[test]
fn reserved_worker_serves_connections_while_a_handler_blocks() {
    let ran = libproc::run(async {
        let here = Node::builder().workers(1).bind("127.0.0.1:0").await?;
        let third = Node::builder().workers(1).bind("127.0.0.1:0").await?;
        let there = Node::builder().workers(2).reserve_worker();
        let there = there.bind("127.0.0.1:0").await?;
        let pinned = there.spawn_pinned("pinned", 0, Worker::default)?;
        let other = third.spawn("other", Worker::default());
        let (release, released) = std::sync::mpsc::channel();
        let blocker = there.spawn("blocker", Blocker(released));
        let block = Block { other: other.clone() };
        let blocked = here.ask(&blocker, block);
        // Both connections work: the accepted one, and the one that the handler has opened.
        while third.ask(&other, Done {}).await? == 0 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        assert_eq!(here.ask(&pinned, Done {}).await, Ok(0));
        assert_eq!(third.ask(&pinned, Done {}).await, Ok(0));
        release.send(()).expect("the handler waits");
        assert_eq!(blocked.await, Ok(true));
        for node in [here, there, third] {
            node.shutdown().await;
        }
        Ok(())
    });
    ran.expect("ports are free");
}
