//! Overflow policies of full mailboxes.

use std::collections::BTreeMap;
use std::marker::PhantomData;

use libproc::prelude::*;
use libproc::{Blob, DeadLetter, DeadLetterOffice, DeadReason, Overflow};
use tokio::sync::watch;

use crate::common::{alone, node};

protocol! {
    /// Messages to [`Collector`].
    pub protocol Collecting {
        message Item { number: u32 };
        message Collected {} -> Vec<u32>;
    }
}

/// An overflow policy as a type.
trait Policy: Send + Unpin + 'static {
    const OVERFLOW: Overflow;
}

macro_rules! policies {
    ($($name:ident),*) => { $(
        struct $name;
        impl Policy for $name { const OVERFLOW: Overflow = Overflow::$name; }
    )* };
}
policies!(Reject, DropOldest, Block, Grow);

/// Stores its messages. Its mailbox has room for three.
struct Collector<O> {
    items: watch::Sender<Vec<u32>>,
    policy: PhantomData<fn(O)>,
}

impl<O: Policy> Actor for Collector<O> {
    type Context = Context<Self>;
}

impl<O: Policy> Process for Collector<O> {
    type Protocol = Collecting;
    const CAPACITY: u32 = 3;
    const OVERFLOW: Overflow = O::OVERFLOW;
}

impl<O: Policy> Handler<Item> for Collector<O> {
    type Result = ();
    fn handle(&mut self, Item { number }: Item, _: &mut Context<Self>) {
        self.items.send_modify(|items| items.push(number));
    }
}

impl<O: Policy> Handler<Collected> for Collector<O> {
    type Result = Vec<u32>;
    fn handle(&mut self, _: Collected, _: &mut Context<Self>) -> Vec<u32> {
        self.items.borrow().clone()
    }
}

async fn collector<O: Policy>() -> (Node, Pid<Collecting>) {
    collector_of::<O>(watch::Sender::new(Vec::new())).await
}

async fn collector_of<O: Policy>(items: watch::Sender<Vec<u32>>) -> (Node, Pid<Collecting>) {
    let node = Node::bind("127.0.0.1:0").await.expect("a port is free");
    let policy = PhantomData::<fn(O)>;
    let pid = node.spawn("collector", Collector { items, policy });
    (node, pid)
}

fn dead(node: &Node) -> BTreeMap<String, u64> {
    let dead = node.dead_letters().filter(|(_, count)| *count > 0);
    dead.map(|(reason, count)| (format!("{reason:?}"), count)).collect()
}

/// Sends five messages before the process has a turn. Returns those it handled, and the number of
/// dead letters.
fn five_at_once<O: Policy>() -> (Vec<u32>, u64) {
    let mut result = (Vec::new(), 0);
    alone(async {
        let (node, pid) = collector::<O>().await;
        for number in 1..=5 {
            node.tell(&pid, Item { number });
        }
        tokio::task::yield_now().await;
        result.0 = node.ask(&pid, Collected {}).await.expect("the process is alive");
        result.1 = dead(&node).get("MailboxFull").copied().unwrap_or(0);
        node.shutdown().await;
    });
    result
}

#[test]
fn full_mailbox_follows_its_policy() {
    assert_eq!(five_at_once::<Reject>(), (vec![1, 2, 3], 2));
    assert_eq!(five_at_once::<DropOldest>(), (vec![3, 4, 5], 2));
    assert_eq!(five_at_once::<Grow>(), (vec![1, 2, 3, 4, 5], 0));
    assert_eq!(five_at_once::<Block>(), (vec![1, 2, 3, 4, 5], 0));
}

/// A process with the default capacity and policy.
#[derive(Default)]
struct Tally(u64);

#[libproc::actor]
impl Tally {
    fn add(&mut self, load: Blob) -> u64 {
        self.0 += u64::from(!load.is_empty());
        self.0
    }
}

/// Tells `count` messages of `bytes` without a pause.
fn burst(node: &Node, tally: &Pid<TallyProtocol>, count: u64, bytes: usize) {
    let load = Blob::from(vec![7; bytes]);
    (0..count).for_each(|_| node.at(tally).add(load.clone()).tell());
}

#[test]
fn burst_of_tells_arrives_before_the_next_ask() {
    alone(async {
        let (here, there) = (node().await, node().await);
        for (receiver, count, bytes) in [(&here, 200_000, 1), (&there, 400, 256 << 10)] {
            let tally = receiver.spawn("tally", Tally::default());
            burst(&here, &tally, count, bytes);
            assert_eq!(here.at(&tally).add(Blob::default()).await, Ok(count));
        }
        here.shutdown().await;
        there.shutdown().await;
    });
}

#[test]
fn shutdown_sends_a_burst() {
    alone(async {
        for (count, bytes) in [(400, 256 << 10), (100_000, 10)] {
            let (here, there) = (node().await, node().await);
            let tally = there.spawn("tally", Tally::default());
            burst(&here, &tally, count, bytes);
            here.shutdown().await;
            while there.at(&tally).add(Blob::default()).await != Ok(count) {
                assert_eq!(dead(&there), BTreeMap::new());
                tokio::task::yield_now().await;
            }
            there.shutdown().await;
        }
    });
}

#[test]
fn dropped_tell_fails_the_run_unless_the_node_sheds_load() {
    let run = |builder: libproc::NodeBuilder| {
        libproc::run_alone(async {
            let (here, there) = (builder.peer_buffer(0).bind("127.0.0.1:0").await?, node().await);
            burst(&here, &there.spawn("tally", Tally::default()), 3, 1 << 20);
            assert_eq!(dead(&here)["PeerBusy"], 2);
            here.shutdown().await;
            there.shutdown().await;
            Ok(())
        })
    };
    let error = run(Node::builder()).expect_err("two messages are lost").to_string();
    assert!(error.contains("dropped for lack of room (2 in all)"), "{error}");
    run(Node::builder().shed_load()).expect("the loss is expected");
}

#[test]
fn blocking_mailbox_is_limited_by_the_size_of_its_messages() {
    struct Wide;
    #[libproc::actor]
    impl Wide {
        fn take(&mut self, _rows: [[u64; 32]; 8]) {}
    }
    let ran = libproc::run_alone(async {
        let node = node().await;
        let wide = node.spawn("wide", Wide);
        let mut told = 0;
        while dead(&node).is_empty() {
            node.at(&wide).take([[0; 32]; 8]).tell();
            told += 1;
        }
        assert!((120_000..=131_072).contains(&told), "{told} messages of 2 KiB");
        node.shutdown().await;
        Ok(())
    });
    assert!(ran.is_err_and(|error| error.to_string().contains("(1 in all)")));
}

#[test]
fn ask_fails_as_busy_on_full_mailbox() {
    alone(async {
        let (node, pid) = collector::<Reject>().await;
        let asks: Vec<_> = (0..4).map(|_| node.ask(&pid, Collected {})).collect();
        let mut answers = Vec::new();
        for ask in asks {
            answers.push(ask.await);
        }
        assert_eq!(answers[..3], [Ok(vec![]), Ok(vec![]), Ok(vec![])]);
        assert_eq!(answers[3], Err(AskError::Busy));
        node.shutdown().await;

        let (node, pid) = collector::<DropOldest>().await;
        let oldest = node.ask(&pid, Collected {});
        for number in 1..=3 {
            node.tell(&pid, Item { number });
        }
        assert_eq!(oldest.await, Err(AskError::Busy));
        node.shutdown().await;
    });
}

fn waits_for_room<O: Policy>() {
    alone(async {
        let (items, mut handled) = watch::channel(Vec::new());
        let (node, pid) = collector_of::<O>(items).await;
        for number in 1..=10 {
            let sent = node.send(&pid, Item { number }).await;
            assert_eq!(sent, Ok(()));
        }
        // A request could find the mailbox full.
        let last = handled.wait_for(|items| items.last() == Some(&10));
        let items = last.await.expect("the collector runs").clone();
        assert_eq!(items, Vec::from_iter(1..=10));
        assert_eq!(dead(&node), BTreeMap::new());
        node.terminate(pid.upid());
        node.exit_of(pid.upid()).await;
        let sent = node.send(&pid, Item { number: 11 }).await;
        assert_eq!(sent, Err(AskError::NoProcess));
        node.shutdown().await;
    });
}

#[test]
fn send_waits_for_room_under_every_policy() {
    waits_for_room::<Reject>();
    waits_for_room::<DropOldest>();
    waits_for_room::<Block>();
    waits_for_room::<Grow>();
}

#[test]
fn dead_letters_are_reported_to_subscribers() {
    alone(async {
        let (node, pid) = collector::<Reject>().await;
        let mut office = node.probe::<DeadLetterOffice>("office");
        node.report_dead_letters(&office.pid());
        for number in 1..=4 {
            node.tell(&pid, Item { number });
        }
        let full = DeadLetter {
            reason: DeadReason::MailboxFull,
            to: pid.upid().clone(),
            from: None,
            message: "Item".to_owned(),
        };
        assert_eq!(office.expect::<DeadLetter>().await, full);

        let nobody: Pid<Collecting> =
            format!("nobody@{}", node.address()).parse().expect("a valid address");
        node.tell(&nobody, Item { number: 1 });
        let gone = DeadLetter { reason: DeadReason::NoProcess, to: nobody.upid().clone(), ..full };
        assert_eq!(office.expect::<DeadLetter>().await, gone);

        // After the subscriber has exited, reports to it are not reported again.
        drop(office);
        node.exit_of(&format!("office@{}", node.address()).parse().expect("a valid address")).await;
        node.tell(&nobody, Item { number: 1 });
        assert_eq!(dead(&node)["NoProcess"], 2);
        node.shutdown().await;
    });
}
