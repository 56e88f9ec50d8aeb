//! Streams over a simulated network, with failures.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use delivery::{ItemSender, ItemStream, Items, StreamError, stream};
use libproc::prelude::*;
use libproc::sim::{self, World};
use rand::Rng as _;

const SECOND: Duration = Duration::from_secs(1);

protocol! {
    protocol Passing {
        message Pass { items: ItemStream<u64> };
        message PassTexts { items: ItemStream<String> };
    }
}

/// Sends a stream from a node to another one, or to the same.
async fn pass(from: &Node, to: &Node, items: ItemStream<u64>) -> ItemStream<u64> {
    let number: u32 = libproc::env::rng().random();
    let mut receiver = to.probe::<Passing>(&format!("receiver-{number}"));
    from.tell(&receiver.pid(), Pass { items });
    receiver.expect::<Pass>().await.items
}

/// Runs a test with a stream that stays on its node, and with one that is sent to another node.
fn both_ways(test: impl AsyncFn(ItemSender<u64>, Items<u64>) + Clone + 'static) {
    for remote in [false, true] {
        let test = test.clone();
        sim::run(1, async move |world| {
            let (here, there) = (world.start("here").await, world.start("there").await);
            let to = if remote { &there } else { &here };
            let (sender, items) = stream(&here, 4);
            let items = pass(&here, to, items).await.open(to);
            test(sender, items).await;
            world.sleep(SECOND).await;
            let left = (here.process_count(), there.process_count());
            assert_eq!(left, (0, 0), "the processes of the stream have ended");
        });
    }
}

/// Reads to the end. Returns the items, and the error if there was one.
async fn read_all(items: &mut Items<u64>) -> (Vec<u64>, Option<StreamError>) {
    let mut all = Vec::new();
    loop {
        match items.next().await {
            Some(Ok(item)) => all.push(item),
            Some(Err(error)) => {
                assert_eq!(items.next().await, None, "an error is the end");
                return (all, Some(error));
            }
            None => return (all, None),
        }
    }
}

#[test]
fn items_arrive_in_order_and_completely() {
    both_ways(async |sender, mut items| {
        let sent = sender.send_all(futures_util::stream::iter(0..1000));
        let (sent, read) = tokio::join!(sent, read_all(&mut items));
        assert_eq!((sent, read), (Ok(()), ((0..1000).collect(), None)));
    });
}

#[test]
fn sender_waits_while_receiver_has_too_many_unread_items() {
    both_ways(async |mut sender, mut items| {
        for item in 0..4 {
            assert_eq!(sender.try_send(item), Ok(()));
        }
        for item in 4..50 {
            tokio::time::sleep(SECOND).await;
            assert_eq!(sender.try_send(item), Err(StreamError::Full));
            let early = tokio::time::timeout(SECOND, sender.send(item)).await;
            assert!(early.is_err(), "four items are unread");
            assert_eq!(items.next().await, Some(Ok(item - 4)));
            assert_eq!(sender.send(item).await, Ok(()));
        }
        drop(sender.finish());
        assert_eq!(read_all(&mut items).await, ((46..50).collect(), None));
    });
}

#[test]
fn receiver_learns_how_the_sender_ended() {
    both_ways(async |mut sender, mut items| {
        sender.send(1).await.unwrap();
        sender.fail("no paper");
        let failed = StreamError::Failed("no paper".into());
        assert_eq!(read_all(&mut items).await, (vec![1], Some(failed)));
    });
    both_ways(async |mut sender, mut items| {
        sender.send(1).await.unwrap();
        drop(sender);
        let unfinished = Some(StreamError::Unfinished);
        assert_eq!(read_all(&mut items).await, (vec![1], unfinished));
    });
}

#[test]
fn waiting_sender_learns_that_the_receiver_has_stopped() {
    both_ways(async |mut sender, items| {
        for item in 0..4 {
            sender.send(item).await.unwrap();
        }
        let stops = async {
            tokio::time::sleep(SECOND).await;
            drop(items);
        };
        let ((), closed) = tokio::join!(stops, sender.send(4));
        assert_eq!(closed, Err(StreamError::Dropped));
        assert_eq!(sender.send(5).await, Err(StreamError::Dropped));
        assert_eq!(sender.finish().await, Err(StreamError::Dropped));
    });
}

#[test]
fn stream_has_one_receiver() {
    for remote in [false, true] {
        sim::run(1, async move |world| {
            let (here, there) = (world.start("here").await, world.start("there").await);
            let to = if remote { &there } else { &here };
            let (mut sender, items) = stream(&here, 4);
            let mut first = pass(&here, to, items.clone()).await.open(to);
            sender.send(1).await.unwrap();
            assert_eq!(first.next().await, Some(Ok(1)));
            let mut second = pass(&here, to, items).await.open(to);
            let taken = Some(StreamError::Taken);
            assert_eq!(read_all(&mut second).await, (vec![], taken));
            drop(second);
            sender.send(2).await.unwrap();
            drop(sender.finish());
            assert_eq!(read_all(&mut first).await, (vec![2], None));
        });
    }
}

#[test]
fn unopened_stream_expires() {
    sim::Simulation::new(1).step(SECOND / 20).run(async |world| {
        let (here, there) = (world.start("here").await, world.start("there").await);
        for to in [&here, &there] {
            let (mut sender, items) = stream(&here, 1);
            sender.send(1).await.unwrap();
            let late = pass(&here, to, items).await;
            assert_eq!(sender.send(2).await, Err(StreamError::Expired));
            world.sleep(SECOND).await;
            let expired = Some(StreamError::Expired);
            assert_eq!(read_all(&mut late.open(to)).await, (vec![], expired));
        }
        let (mut sender, items) = stream::<u64>(&here, 1);
        drop(items);
        assert_eq!(sender.send(1).await, Err(StreamError::Dropped));
        world.sleep(SECOND).await;
        assert_eq!((here.process_count(), there.process_count()), (0, 0));
    });
}

#[test]
fn oversized_item_ends_stream_on_both_sides() {
    sim::run(1, async |world| {
        let (here, there) = (world.start("here").await, world.start("there").await);
        let mut receiver = there.probe::<Passing>("receiver");
        let (mut sender, items) = stream(&here, 10);
        here.tell(&receiver.pid(), PassTexts { items });
        let mut items = receiver.expect::<PassTexts>().await.items.open(&there);
        sender.send("small".to_owned()).await.unwrap();
        sender.send("x".repeat(1 << 20)).await.unwrap();
        sender.send("x".repeat(17 << 20)).await.unwrap();
        assert_eq!(items.next().await, Some(Ok("small".to_owned())));
        assert_eq!(items.next().await.unwrap().unwrap().len(), 1 << 20);
        assert_eq!(items.next().await, Some(Err(StreamError::TooLarge)));
        assert_eq!(sender.closed().await, Err(StreamError::TooLarge));
    });
}

#[test]
fn lost_node_ends_stream_on_the_other_one() {
    sim::run(1, async |world| {
        let (here, there) = (world.start("here").await, world.start("there").await);
        let (mut sender, items) = stream(&here, 4);
        let mut items = pass(&here, &there, items).await.open(&there);
        sender.send(1).await.unwrap();
        assert_eq!(items.next().await, Some(Ok(1)));
        world.crash("there").await;
        assert_eq!(sender.closed().await, Err(StreamError::Lost));

        world.bounce("there").await;
        let there = world.node("there").await;
        let (mut sender, items) = stream(&there, 4);
        let mut items = pass(&there, &here, items).await.open(&here);
        sender.send(1).await.unwrap();
        world.sleep(SECOND).await;
        world.crash("there").await;
        let lost = Some(StreamError::Lost);
        assert_eq!(read_all(&mut items).await, (vec![1], lost));
    });
}

protocol! {
    protocol Collecting {
        message Collect { items: ItemStream<u64> };
        message Collected {} -> Vec<u64>;
        message Stop {};
    }
}

/// Takes a second for each item. The number after the last item is 1000.
#[derive(Default)]
struct Collector {
    collected: Vec<u64>,
}

impl Actor for Collector {
    type Context = Context<Self>;
}

impl Process for Collector {
    type Protocol = Collecting;
}

impl Handler<Collect> for Collector {
    type Result = ();
    fn handle(&mut self, Collect { items }: Collect, ctx: &mut Context<Self>) {
        items.open(ctx.node()).attach(ctx, |this, item, ctx| {
            assert!(!ctx.is_paused());
            let item = item.transpose().unwrap().unwrap_or(1000);
            let written = tokio::time::sleep(SECOND);
            ctx.wait(written, move |this, (), _| this.collected.push(item));
            assert!(!this.collected.contains(&item));
        });
    }
}

impl Handler<Collected> for Collector {
    type Result = Reply<Vec<u64>>;
    fn handle(&mut self, _: Collected, _: &mut Context<Self>) -> Self::Result {
        Reply(self.collected.clone())
    }
}

impl Handler<Stop> for Collector {
    type Result = ();
    fn handle(&mut self, _: Stop, ctx: &mut Context<Self>) {
        ctx.stop();
    }
}

#[test]
fn attached_items_are_handled_like_messages() {
    sim::run(1, async |world| {
        let (here, there) = (world.start("here").await, world.start("there").await);
        for to in [&here, &there] {
            let collector = to.spawn("collector", Collector::default());
            let (mut sender, items) = stream(&here, 2);
            here.tell(&collector, Collect { items });
            let began = world.elapsed();
            for item in 0..20 {
                sender.send(item).await.unwrap();
            }
            let took = world.elapsed().saturating_sub(began);
            assert!(took > 16 * SECOND, "the sender is as fast as the collector");
            assert_eq!(sender.finish().await, Ok(()));
            let all: Vec<u64> = (0..20).chain([1000]).collect();
            assert_eq!(here.ask(&collector, Collected {}).await, Ok(all));

            let (mut sender, items) = stream(&here, 2);
            here.tell(&collector, Collect { items });
            world.sleep(SECOND).await;
            here.tell(&collector, Stop {});
            assert_eq!(sender.closed().await, Err(StreamError::Dropped));
        }
    });
}

/// What the two sides of a stream have seen.
#[derive(Default)]
struct Outcome {
    /// Number of items sent, and the result of the sender.
    sent: Cell<u64>,
    finished: Cell<Option<Result<(), StreamError>>>,
    read: Cell<Option<(u64, Option<StreamError>)>>,
}

/// Sends up to 300 numbers between random hosts, with random pauses on both sides.
async fn random_stream(world: &World) -> Rc<Outcome> {
    let mut random = libproc::env::rng();
    let hosts = ["a", "b", "c"];
    let here = world.node(hosts[random.random_range(0..3)]).await;
    let there = world.node(hosts[random.random_range(0..3)]).await;
    let count = random.random_range(0..300);
    let (mut sender, items) = stream(&here, random.random_range(1..50));
    let outcome = Rc::new(Outcome::default());
    let seen = outcome.clone();
    tokio::task::spawn_local(async move {
        let mut random = libproc::env::rng();
        let mut sent = Ok(());
        for item in 0..count {
            sent = sender.send(item).await;
            if sent.is_err() {
                break;
            }
            seen.sent.set(item + 1);
            if random.random_range(0..10) == 0 {
                tokio::time::sleep(Duration::from_millis(random.random_range(0..100))).await;
            }
        }
        if sent.is_ok() {
            sent = sender.finish().await;
        }
        seen.finished.set(Some(sent));
    });
    let seen = outcome.clone();
    tokio::task::spawn_local(async move {
        let mut random = libproc::env::rng();
        let passed = tokio::time::timeout(60 * SECOND, pass(&here, &there, items)).await;
        let Ok(items) = passed else {
            return seen.read.set(Some((0, Some(StreamError::Lost)))); // the message was lost
        };
        let (mut items, mut read) = (items.open(&there), 0);
        loop {
            match items.next().await {
                Some(Ok(item)) => assert_eq!(item, read, "in order and without gaps"),
                Some(Err(error)) => return seen.read.set(Some((read, Some(error)))),
                None => return seen.read.set(Some((read, None))),
            }
            read += 1;
            if random.random_range(0..10) == 0 {
                tokio::time::sleep(Duration::from_millis(random.random_range(0..100))).await;
            }
        }
    });
    outcome
}

#[test]
fn both_sides_agree_whatever_happens_to_the_network() {
    sim::check(sim::seeds(1), |seed| {
        let step = Duration::from_millis(10);
        sim::Simulation::new(seed).step(step).run(async |world| {
            for host in ["a", "b", "c"] {
                world.start(host).await;
            }
            let mut random = libproc::env::rng();
            let mut outcomes = Vec::new();
            for _ in 0..20 {
                outcomes.push(random_stream(&world).await);
                world.sleep(Duration::from_millis(random.random_range(0..300))).await;
                match random.random_range(0..12) {
                    0 => world.reset("a", "b"),
                    1 => world.reset("b", "c"),
                    2 => world.partition("a", "c"),
                    3 => world.partition_one_way("b", "a"),
                    4 => world.hold("a", "b"),
                    5 | 6 => world.mend().await,
                    _ => {}
                }
            }
            world.mend().await;
            // Longer than a stream can wait to be opened.
            world.sleep(400 * SECOND).await;
            for outcome in outcomes {
                let finished = outcome.finished.take().expect("no sender waits for ever");
                let (read, error) = outcome.read.take().expect("no receiver waits for ever");
                assert!(read <= outcome.sent.get());
                if finished.is_ok() {
                    assert_eq!((read, &error), (outcome.sent.get(), &None));
                }
                if error.is_none() {
                    assert_eq!(read, outcome.sent.get());
                }
            }
            for host in ["a", "b", "c"] {
                let node = world.node(host).await;
                assert_eq!(node.process_count(), 0, "{host}");
            }
        });
    });
}

type Nested = Option<Option<u8>>;

struct Echo(Nested);

impl Spawnable for Echo {
    const KIND: &'static str = "echo";
    type Args = Nested;
    fn from_args(first: Nested) -> Echo {
        Echo(first)
    }
}

process! {
    protocol Echoing for Echo {
        fn Repeat(&mut self, value: Nested, items: ItemStream<Nested>) -> ([Nested; 2], ItemStream<Nested>) {
            ([self.0, value], items)
        }
    }
}

#[test]
fn some_none_is_unchanged_in_arguments_messages_replies_and_items() {
    sim::run(1, async |world| {
        let (here, there) = (world.start("here").await, world.start("there").await);
        there.offer::<Echo>();
        let echo = here.spawn_on::<Echo>(there.address(), "echo", Some(None)).await.unwrap();
        let (mut sender, items) = stream(&here, 4);
        let (values, items) = here.ask(&echo, Repeat { value: Some(None), items }).await.unwrap();
        assert_eq!(values, [Some(None); 2]);
        let (sent, mut items) = ([None, Some(None), Some(Some(7)), Some(None)], items.open(&there));
        sent.into_iter().for_each(|item| sender.try_send(item).unwrap());
        for item in sent {
            assert_eq!(items.next().await, Some(Ok(item)));
        }
    });
}
