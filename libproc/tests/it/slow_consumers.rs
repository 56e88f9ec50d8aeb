//! A process that does not handle its messages slows down its senders on other nodes, and nobody
//! else.

use crate::common::*;
use libproc::prelude::*;
use libproc::{Blob, DeadReason};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

/// Size of a message.
const BYTES: usize = 256 << 10;
/// Messages per producer: more than a node holds back for a process, 24 MiB, and the window of its
/// connection, 8 MiB.
const MESSAGES: u64 = 160;
const PRODUCERS: usize = 2;

protocol! {
    /// Messages to a consumer.
    protocol Consuming {
        message Load { producer: u64, number: u64, bytes: Blob };
        message Consumed {} -> Vec<u64>;
    }
}

/// Counts the messages of each producer, but only once its mailbox is resumed.
struct Consumer {
    consumed: Vec<u64>,
    started: Option<oneshot::Sender<Local<Consumer>>>,
}

impl Actor for Consumer {
    type Context = Context<Self>;
    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.pause();
        if let Some(started) = self.started.take() {
            assert!(started.send(ctx.local()).is_ok());
        }
    }
}

impl Process for Consumer {
    type Protocol = Consuming;
    const CAPACITY: u32 = 4;
}

impl Handler<Load> for Consumer {
    type Result = ();
    fn handle(&mut self, load: Load, _: &mut Context<Self>) {
        let consumed = &mut self.consumed[load.producer as usize];
        assert_eq!(load.number, *consumed, "messages arrive in order");
        assert_eq!(load.bytes.len(), BYTES);
        *consumed += 1;
    }
}

impl Handler<Consumed> for Consumer {
    type Result = Reply<Vec<u64>>;
    fn handle(&mut self, _: Consumed, _: &mut Context<Self>) -> Self::Result {
        Reply(self.consumed.clone())
    }
}

/// Producers on nodes of their own, and a consumer whose mailbox is paused.
struct Slow {
    there: Node,
    here: Vec<Node>,
    consumer: Pid<Consuming>,
    local: Local<Consumer>,
    /// The number of messages that each producer could send.
    producers: Vec<JoinHandle<u64>>,
    /// An ask from each producer's node, sent before its messages.
    asked: Vec<JoinHandle<Result<Vec<u64>, AskError>>>,
}

async fn produce(node: Node, to: Pid<Consuming>, producer: u64) -> u64 {
    let bytes = Blob::from(vec![7; BYTES]);
    for number in 0..MESSAGES {
        let bytes = bytes.clone();
        let load = Load { producer, number, bytes };
        if node.send(&to, load).await.is_err() {
            return number;
        }
    }
    MESSAGES
}

impl Slow {
    /// Lets the producers send until all of them have to wait.
    async fn start() -> Slow {
        let there = node().await;
        let (started, local) = oneshot::channel();
        let consumer = Consumer { consumed: vec![0; PRODUCERS], started: Some(started) };
        let consumer = there.spawn("consumer", consumer);
        let (mut here, mut producers, mut asked) = (Vec::new(), Vec::new(), Vec::new());
        for producer in 0..PRODUCERS {
            let node = Node::builder().shed_load().peer_buffer(4 * BYTES).bind("127.0.0.1:0");
            let node = node.await.expect("a port is free");
            asked.push(tokio::task::spawn_local(node.ask(&consumer, Consumed {})));
            let produced = produce(node.clone(), consumer.clone(), producer as u64);
            producers.push(tokio::task::spawn_local(produced));
            here.push(node);
        }
        for node in &here {
            // A message becomes a dead letter as soon as the node was asked to pause.
            while dead(node, DeadReason::MailboxFull) == 0 {
                let asked = node.ask_within(&consumer, Consumed {}, std::time::Duration::ZERO);
                assert!(asked.await.is_err(), "the mailbox is paused");
                tokio::time::sleep(std::time::Duration::from_millis(1)).await;
            }
        }
        assert!(producers.iter().all(|producer| !producer.is_finished()));
        Slow {
            there,
            here,
            consumer,
            local: local.await.expect("the consumer starts"),
            producers,
            asked,
        }
    }

    /// Returns the results of the asks.
    async fn answers(&mut self) -> Vec<Result<Vec<u64>, AskError>> {
        let mut answers = Vec::new();
        for asked in std::mem::take(&mut self.asked) {
            answers.push(asked.await.expect("the ask does not panic"));
        }
        answers
    }

    /// Checks that the consumer's neighbours answer the producers, and the other way round.
    async fn check_neighbours(&self) {
        let neighbour = self.there.spawn("neighbour", Counter::default());
        for (count, node) in (1..).zip(&self.here) {
            assert_eq!(node.ask(&neighbour, Add { by: 1 }).await, Ok(count));
            let own = node.spawn("own", Counter::default());
            assert_eq!(self.there.ask(&own, Add { by: 7 }).await, Ok(7));
            assert_eq!(node.send(&neighbour, Greet {}).await, Ok(()));
        }
    }

    async fn shutdown(self) {
        for node in self.here {
            node.shutdown().await;
        }
        self.there.shutdown().await;
    }
}

#[test]
fn producers_wait_for_hanging_consumer_and_continue_with_it() {
    alone(async {
        let mut slow = Slow::start().await;
        slow.check_neighbours().await;
        assert!(slow.producers.iter().all(|producer| !producer.is_finished()));
        assert!(slow.asked.iter().all(|asked| !asked.is_finished()));
        slow.local.run(|_, ctx| ctx.resume());
        for (producer, answer) in slow.answers().await.into_iter().enumerate() {
            assert_eq!(answer.expect("the consumer answers")[producer], 0);
        }
        for producer in std::mem::take(&mut slow.producers) {
            assert_eq!(producer.await.expect("it does not panic"), MESSAGES);
        }
        let all = vec![MESSAGES; PRODUCERS];
        // Busy until the producers' nodes are told to continue.
        while slow.here[0].ask(&slow.consumer, Consumed {}).await != Ok(all.clone()) {
            tokio::task::yield_now().await;
        }
        slow.shutdown().await;
    });
}

#[test]
fn producers_do_not_wait_for_lost_consumer() {
    alone(async {
        let mut slow = Slow::start().await;
        slow.there.terminate(slow.consumer.upid());
        assert_eq!(slow.answers().await, [const { Err(AskError::NoProcess) }; PRODUCERS]);
        for producer in std::mem::take(&mut slow.producers) {
            // The other node accepts the messages, which become dead letters there.
            assert_eq!(producer.await.expect("it does not panic"), MESSAGES);
        }
        slow.check_neighbours().await;
        let asked = slow.here[0].ask(&slow.consumer, Consumed {}).await;
        assert_eq!(asked, Err(AskError::NoProcess));
        slow.shutdown().await;
    });
}

#[test]
fn producers_do_not_wait_for_lost_node_of_consumer() {
    alone(async {
        let mut slow = Slow::start().await;
        slow.there.shutdown().await;
        assert!(slow.answers().await.iter().all(Result::is_err));
        for producer in std::mem::take(&mut slow.producers) {
            assert!(producer.await.expect("it does not panic") < MESSAGES);
        }
        slow.shutdown().await;
    });
}
