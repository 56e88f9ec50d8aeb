//! Order, at-most-once delivery, and the limits of mailboxes, outboxes and groups: at each limit and beyond it.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use crate::common::dead;
use futures_util::future::join_all;
use libproc::prelude::*;
use libproc::sim::{self, Simulation, World};
use libproc::{Blob, DeadReason, GROUP_ENTRIES_MAX, GroupError, NodeBuilder, Overflow};
use parking_lot::Mutex;
use rand::Rng as _;

const SECOND: Duration = Duration::from_secs(1);
/// Interval at which the simulated network advances.
const STEP: Duration = Duration::from_millis(5);
/// Mailbox capacity of a [`Sink`].
const CAPACITY: u32 = 8;

/// The overflow policies, as parameters of [`Sink`].
const BLOCK: usize = 0;
const REJECT: usize = 1;
const DROP_OLDEST: usize = 2;
const GROW: usize = 3;

protocol! {
    /// Messages to a [`Sink`].
    protocol Sinking {
        message Item { number: u32, load: Blob };
    }
}

fn item(number: u32, bytes: usize) -> Item {
    let load = vec![0; bytes].into();
    Item { number, load }
}

/// Records the numbers of the messages that it handles. Starts with a paused mailbox.
struct Sink<const POLICY: usize>(Arc<Mutex<Vec<u32>>>);

impl<const POLICY: usize> Actor for Sink<POLICY> {
    type Context = Context<Self>;
    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.pause();
    }
}

impl<const POLICY: usize> Process for Sink<POLICY> {
    type Protocol = Sinking;
    const CAPACITY: u32 = CAPACITY;
    const OVERFLOW: Overflow = match POLICY {
        BLOCK => Overflow::Block,
        REJECT => Overflow::Reject,
        DROP_OLDEST => Overflow::DropOldest,
        _ => Overflow::Grow,
    };
}

impl<const POLICY: usize> Handler<Item> for Sink<POLICY> {
    type Result = ();
    fn handle(&mut self, Item { number, .. }: Item, _: &mut Context<Self>) {
        self.0.lock().push(number);
    }
}

/// The test's access to a [`Sink`].
struct Receiver<const POLICY: usize> {
    pid: Pid<Sinking>,
    local: Local<Sink<POLICY>>,
    handled: Arc<Mutex<Vec<u32>>>,
}

impl<const POLICY: usize> Receiver<POLICY> {
    async fn paused(node: &Node) -> Self {
        let handled = Arc::default();
        let id = format!("sink-{}", node.process_count());
        let pid = node.spawn(&id, Sink::<POLICY>(Arc::clone(&handled)));
        let local = node.local(&pid).unwrap();
        tokio::time::sleep(4 * STEP).await;
        Receiver { pid, local, handled }
    }

    async fn running(node: &Node) -> Self {
        let receiver = Self::paused(node).await;
        receiver.resume().await;
        receiver
    }

    /// Resumes the mailbox, and returns the messages that are handled within a second.
    async fn resume(&self) -> Vec<u32> {
        self.local.run(|_, ctx| ctx.resume());
        self.handled().await
    }

    /// Waits for a second, and returns the messages that were handled since the last call.
    async fn handled(&self) -> Vec<u32> {
        tokio::time::sleep(SECOND).await;
        std::mem::take(&mut self.handled.lock())
    }
}

fn numbers(range: Range<u32>) -> Vec<u32> {
    range.collect()
}

fn simulate(seeds: u64, script: impl AsyncFn(World) + Clone + 'static) {
    sim::check(sim::seeds(seeds), |seed| {
        let script = script.clone();
        let simulation = Simulation::new(seed).step(STEP);
        simulation.run(async move |world| script(world).await);
    });
}

async fn start_with(world: &World, host: &str, builder: NodeBuilder) -> Node {
    world.host_with(host, builder, async |_| {});
    world.node(host).await
}

/// Sends 600 messages as tells and asks, and calls `fault` at random times. Checks that none is handled twice or out
/// of order, and that each answered one was handled. Returns the number of lost messages.
async fn lost_under(world: &World, (from, to): (&Node, &Node), fault: impl Fn()) -> usize {
    const COUNT: u32 = 600;
    let receiver = Receiver::<BLOCK>::running(to).await;
    let mut random = libproc::env::rng();
    let mut asks = Vec::new();
    for number in 0..COUNT {
        if random.random_bool(0.2) {
            let asked = from.ask(&receiver.pid, item(number, 0));
            asks.push(async move { asked.await.map(|()| number) });
        } else {
            from.tell(&receiver.pid, item(number, 0));
        }
        if number % 20 == 0 {
            let pause = Duration::from_millis(random.random_range(0..200));
            world.sleep(pause).await;
        }
        if number % 100 == 50 {
            world.sleep(STEP).await; // some of the messages are in transit
            fault();
        }
    }
    world.mend().await;
    let answers = join_all(asks).await;
    let handled = receiver.handled().await;
    assert!(handled.is_sorted_by(|a, b| a < b), "{handled:?}");
    for number in answers.into_iter().flatten() {
        assert!(handled.contains(&number), "{number} was answered");
    }
    COUNT as usize - handled.len()
}

#[test]
fn messages_arrive_in_order_and_are_lost_only_with_their_connection() {
    simulate(3, async |world| {
        let (a, b) = (world.start("a").await, world.start("b").await);
        let nodes = (&a, &b);
        world.slow_down("a", "b", SECOND / 10).await;
        assert_eq!(lost_under(&world, nodes, || {}).await, 0);
        // For less than the silence limit.
        assert_eq!(lost_under(&world, nodes, || world.hold("a", "b")).await, 0);
        let reset = || {
            world.reset("a", "b");
            world.reset("b", "a");
        };
        assert!(lost_under(&world, nodes, reset).await > 0);
        assert!(lost_under(&world, nodes, || world.partition("a", "b")).await > 0);
    });
}

/// Tells a paused process `count` messages. Returns those that it handles afterwards, and checks that all others
/// are counted as dead letters.
async fn kept<const POLICY: usize>(from: &Node, to: &Node, count: u32) -> Vec<u32> {
    let receiver = Receiver::<POLICY>::paused(to).await;
    let before = dead(to, DeadReason::MailboxFull);
    (0..count).for_each(|number| from.tell(&receiver.pid, item(number, 0)));
    assert_eq!(receiver.handled().await, [0; 0]);
    let handled = receiver.resume().await;
    let refused = dead(to, DeadReason::MailboxFull) - before;
    assert_eq!(handled.len() as u64 + refused, u64::from(count));
    handled
}

#[test]
fn mailbox_holds_its_capacity_and_follows_its_policy_beyond() {
    simulate(1, async |world| {
        let (a, b) = (world.start("a").await, world.start("b").await);
        let shedding = start_with(&world, "c", Node::builder().shed_load()).await;
        let many = libproc::env::rng().random_range(2 * CAPACITY..100);
        for count in [CAPACITY, CAPACITY + 1, many] {
            let (all, first) = (numbers(0..count), numbers(0..CAPACITY));
            let last = numbers(count - CAPACITY..count);
            for from in [&a, &b] {
                assert_eq!(kept::<REJECT>(from, &b, count).await, first);
                assert_eq!(kept::<DROP_OLDEST>(from, &b, count).await, last);
                assert_eq!(kept::<GROW>(from, &b, count).await, all);
            }
            assert_eq!(kept::<BLOCK>(&b, &b, count).await, all);
            assert_eq!(kept::<BLOCK>(&shedding, &shedding, count).await, first);
            assert_eq!(kept::<BLOCK>(&a, &b, count).await, all);
        }
    });
}

/// Sends a process three times its capacity with `send`, and resumes it after a second. Returns the messages that it
/// handles.
async fn kept_of_sent<const POLICY: usize>(from: &Node, to: &Node) -> Vec<u32> {
    let receiver = Receiver::<POLICY>::paused(to).await;
    let sent = async {
        for number in 0..3 * CAPACITY {
            assert_eq!(from.send(&receiver.pid, item(number, 0)).await, Ok(()));
        }
    };
    let handled = async {
        tokio::time::sleep(SECOND).await;
        receiver.resume().await
    };
    futures_util::future::join(sent, handled).await.1
}

#[test]
fn send_waits_for_a_remote_mailbox_only_if_it_blocks() {
    simulate(2, async |world| {
        let (a, b) = (world.start("a").await, world.start("b").await);
        let all = numbers(0..3 * CAPACITY);
        assert_eq!(kept_of_sent::<BLOCK>(&b, &b).await, all);
        assert_eq!(kept_of_sent::<REJECT>(&b, &b).await, all);
        assert_eq!(kept_of_sent::<DROP_OLDEST>(&b, &b).await, all);
        assert_eq!(kept_of_sent::<BLOCK>(&a, &b).await, all);
        assert_eq!(kept_of_sent::<REJECT>(&a, &b).await, numbers(0..CAPACITY));
        let last = numbers(2 * CAPACITY..3 * CAPACITY);
        assert_eq!(kept_of_sent::<DROP_OLDEST>(&a, &b).await, last);
    });
}

#[test]
fn held_back_messages_outlast_their_connection_unless_the_node_sheds_load() {
    let (default, shedding) = (Node::builder(), Node::builder().shed_load());
    for (builder, lost) in [(default, 0), (shedding, 5)] {
        simulate(2, async move |world| {
            let (a, b) = (world.start("a").await, start_with(&world, "b", builder.clone()).await);
            let receiver = Receiver::<BLOCK>::paused(&b).await;
            (0..CAPACITY + 5).for_each(|number| a.tell(&receiver.pid, item(number, 0)));
            world.sleep(SECOND).await;
            world.crash("a").await;
            world.sleep(20 * SECOND).await;
            assert_eq!(receiver.resume().await, numbers(0..CAPACITY + 5 - lost));
            assert_eq!(dead(&b, DeadReason::Disconnected), u64::from(lost));
        });
    }
}

#[test]
fn outbox_refuses_tells_and_asks_beyond_its_limit_and_delays_sends() {
    /// Four messages of this size exceed the outbox by their headers.
    const BYTES: usize = 16 << 10;
    simulate(2, async |world| {
        let a = start_with(&world, "a", Node::builder().peer_buffer(4 * BYTES)).await;
        let receiver = Receiver::<GROW>::running(&world.start("b").await).await;
        let pid = &receiver.pid;
        // Nothing is written during a burst. The message that crosses the limit is still accepted.
        for count in [4, 5, 20] {
            let before = dead(&a, DeadReason::PeerBusy);
            (0..count).for_each(|number| a.tell(pid, item(number, BYTES)));
            assert_eq!(a.ask(pid, item(99, 0)).await, Err(AskError::Busy));
            assert_eq!(receiver.handled().await, numbers(0..4));
            let refused = dead(&a, DeadReason::PeerBusy) - before;
            assert_eq!(refused, u64::from(count - 4) + 1, "the tells and the ask");
        }
        for number in 0..20 {
            assert_eq!(a.send(pid, item(number, BYTES)).await, Ok(()));
        }
        assert_eq!(receiver.handled().await, numbers(0..20));
    });
}

const MIB: usize = 1 << 20;

#[test]
fn pause_delays_sends_but_drops_no_tell() {
    Simulation::new(1).step(STEP).run(async |world| {
        let (a, b) = (world.start("a").await, world.start("b").await);
        let (full, neighbour) = (Receiver::<BLOCK>::paused(&b), Receiver::<BLOCK>::running(&b));
        let (full, neighbour) = (full.await, neighbour.await);
        for number in 0..70 {
            a.tell(&full.pid, item(number, MIB));
            world.sleep(SECOND / 4).await;
        }
        assert_eq!(a.ask(&neighbour.pid, item(0, 0)).await, Ok(()));
        let sent = tokio::time::timeout(SECOND, a.send(&full.pid, item(99, 0))).await;
        assert!(sent.is_err(), "the sender waits");
        assert_eq!(full.resume().await, numbers(0..70));
    });
}

#[test]
fn blocking_process_pauses_shedding_senders_beyond_24_mib() {
    Simulation::new(1).step(STEP).run(async |world| {
        let a = start_with(&world, "a", Node::builder().shed_load()).await;
        let b = world.start("b").await;
        let (full, neighbour) = (Receiver::<BLOCK>::paused(&b), Receiver::<BLOCK>::running(&b));
        let (full, neighbour) = (full.await, neighbour.await);
        (0..CAPACITY).for_each(|number| a.tell(&full.pid, item(number, 0)));
        world.sleep(SECOND).await;
        // The 24th of these messages crosses the limit by its header.
        for number in CAPACITY..CAPACITY + 26 {
            a.tell(&full.pid, item(number, MIB));
            world.sleep(SECOND / 4).await;
        }
        assert_eq!(dead(&a, DeadReason::MailboxFull), 2);
        assert_eq!(a.ask(&full.pid, item(99, 0)).await, Err(AskError::Busy));
        assert_eq!(a.ask(&neighbour.pid, item(0, 0)).await, Ok(()));
        assert_eq!(full.resume().await, numbers(0..CAPACITY + 24));
        assert_eq!(a.ask(&full.pid, item(99, 0)).await, Ok(()));

        let largest = 16 * MIB - 1024;
        assert_eq!(a.ask(&full.pid, item(0, largest)).await, Ok(()));
        let too_large = a.ask(&full.pid, item(0, 16 * MIB)).await;
        assert_eq!(too_large, Err(AskError::TooLarge));
    });
}

/// Starts the hosts `a`, `b` and `c` as a cluster.
async fn cluster(world: &World) -> [Node; 3] {
    let builder = Node::builder().seeds([world.address("a")]);
    let nodes = [
        start_with(world, "a", builder.clone()).await,
        start_with(world, "b", builder.clone()).await,
        start_with(world, "c", builder).await,
    ];
    let joined = || nodes.iter().all(|node| node.members().len() == 3);
    world.eventually("all join", 20 * SECOND, joined).await;
    nodes
}

#[test]
fn group_message_reaches_each_reachable_process_with_room_once() {
    simulate(2, async |world| {
        let [a, b, c] = cluster(&world).await;
        let near = Receiver::<BLOCK>::running(&b).await;
        let full = Receiver::<REJECT>::paused(&b).await;
        let far = Receiver::<BLOCK>::running(&c).await;
        for (node, pid) in [(&b, &near.pid), (&b, &full.pid), (&c, &far.pid)] {
            node.join("all", pid.upid()).unwrap();
        }
        let publish = |number| a.tell_group::<Sinking, _>("all", &item(number, 0));
        assert_eq!(publish(99), 0, "the group is not known here yet");
        world.sleep(SECOND).await;
        (0..20).for_each(|number| assert_eq!(publish(number), 3));
        assert_eq!(near.handled().await, numbers(0..20));
        assert_eq!(far.handled().await, numbers(0..20));
        assert_eq!(full.resume().await, numbers(0..CAPACITY));

        // A node that is cut off stays a member for at least four periods, and at most ten.
        world.partition("c", "a");
        world.partition("c", "b");
        world.sleep(4 * SECOND).await;
        assert_eq!((a.members().len(), publish(20)), (3, 3));
        world.sleep(6 * SECOND).await;
        assert_eq!((a.members().len(), publish(21)), (2, 2));
        assert_eq!(c.members().len(), 1, "the other side is a cluster, too");

        world.mend().await;
        let rejoined = || a.group::<Sinking>("all").len() == 3;
        world.eventually("c rejoins", 60 * SECOND, rejoined).await;
        assert_eq!(publish(22), 3);
        assert_eq!(near.handled().await, [20, 21, 22]);
        assert_eq!(far.handled().await, [22]);
    });
}

#[test]
fn other_members_see_all_memberships_up_to_the_limit() {
    Simulation::new(1).step(STEP).run(async |world| {
        let [a, b, _] = cluster(&world).await;
        let pid = Receiver::<BLOCK>::paused(&b).await.pid;
        let groups = || (0..GROUP_ENTRIES_MAX).map(|number| number.to_string());
        groups().for_each(|group| b.join(&group, pid.upid()).unwrap());
        assert_eq!(b.join("further", pid.upid()), Err(GroupError::TooMany));
        world.sleep(2 * SECOND).await;
        assert!(groups().all(|group| a.group::<Sinking>(&group).len() == 1));
        b.terminate(pid.upid());
        world.sleep(2 * SECOND).await;
        assert!(groups().all(|group| a.group::<Sinking>(&group).is_empty()));
    });
}
