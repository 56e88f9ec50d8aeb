//! Messages to many processes: they cross the network once per node, and have the same effects as single ones.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::sync::Arc;
use std::time::Duration;

use crate::common::dead;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, join_all};
use libproc::prelude::*;
use libproc::sim::{self, Simulation, World};
use libproc::trace::{self, TraceContext};
use libproc::{Blob, DeadReason, NodeBuilder, Overflow};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use serde::{Deserialize, Deserializer, Serialize};

const SECOND: Duration = Duration::from_secs(1);
/// Interval at which the simulated network advances.
const STEP: Duration = Duration::from_millis(5);
/// Size of a large message, in bytes.
const LARGE: usize = 100_000;
/// Mailbox capacity of a [`Sink`].
const CAPACITY: u32 = 8;

/// A field that cannot be decoded if it is 1, and panics when it is decoded if it is 2.
#[derive(Debug, Clone, PartialEq, Serialize)]
struct Flaw(u8);

impl<'de> Deserialize<'de> for Flaw {
    fn deserialize<D: Deserializer<'de>>(reader: D) -> Result<Flaw, D::Error> {
        match u8::deserialize(reader)? {
            1 => Err(serde::de::Error::custom("flawed")),
            2 => std::panic::resume_unwind(Box::new("flawed")),
            other => Ok(Flaw(other)),
        }
    }
}

protocol! {
    protocol Sinking {
        message Item { number: u32, flaw: Flaw, load: Blob } -> u32;
    }
}

fn item(number: u32, bytes: usize) -> Item {
    let (flaw, load) = (Flaw(0), vec![0; bytes].into());
    Item { number, flaw, load }
}

/// The number and size of a handled message, whether a process has sent it, and its trace.
type Handled = (u32, usize, bool, Option<u128>);
type Log = Arc<Mutex<Vec<Handled>>>;

/// Records its messages, and answers with their count.
struct Sink<const REJECTS: bool>(Log);

impl<const REJECTS: bool> Actor for Sink<REJECTS> {
    type Context = Context<Self>;
}

impl<const REJECTS: bool> Process for Sink<REJECTS> {
    type Protocol = Sinking;
    const CAPACITY: u32 = if REJECTS { CAPACITY } else { 4096 };
    const OVERFLOW: Overflow = if REJECTS { Overflow::Reject } else { Overflow::Block };
}

impl<const REJECTS: bool> Handler<Item> for Sink<REJECTS> {
    type Result = u32;
    fn handle(&mut self, item: Item, ctx: &mut Context<Self>) -> u32 {
        let trace = trace::current().map(TraceContext::trace_id);
        let mut log = self.0.lock();
        log.push((item.number, item.load.len(), ctx.sender().is_some(), trace));
        log.len() as u32
    }
}

/// Sends a burst of messages to one process, and then a message to all of them.
struct Publisher;

process! { protocol Publishing for Publisher with ctx {
    fn Publish(&mut self, to: Vec<Pid<Sinking>>, number: u32, singly: bool) {
        (0..6).for_each(|_| ctx.tell(&to[0], item(number, 1)));
        if singly {
            to.iter().for_each(|to| ctx.tell(to, item(number, 2)));
        } else {
            ctx.tell_many(&to, &item(number, 2));
        }
    }
} }

fn simulate<T: 'static>(seed: u64, script: impl AsyncFnOnce(World) -> T + 'static) -> T {
    let simulation = Simulation::new(seed).step(STEP);
    simulation.run(async move |world| script(world).await)
}

async fn start(world: &World, host: &str, builder: NodeBuilder) -> Node {
    world.host_with(host, builder, async |_| {});
    world.node(host).await
}

fn sinks(node: &Node, count: usize, log: &Log) -> Vec<Pid<Sinking>> {
    let sink = |_| node.spawn_anonymous(Sink::<false>(log.clone()));
    (0..count).map(sink).collect()
}

/// Returns the size of all that a node has sent, in large messages.
fn crossings(node: &Node) -> u64 {
    let mut readings = node.daemon().readings().into_iter();
    let sent = readings.find(|(name, _)| name.ends_with("bytes_sent"));
    sent.unwrap().1.as_u64().unwrap() / LARGE as u64
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Way {
    Singly,
    Many,
    /// The receiving nodes do not support the frame.
    ManyToEarlierRelease,
}

/// All effects of a run.
#[derive(Debug, PartialEq)]
struct Effects {
    handled: Vec<Vec<Handled>>,
    answers: Vec<Result<u32, AskError>>,
    dead_letters: Vec<Vec<(DeadReason, u64)>>,
}

/// Sends messages of all kinds to processes of all kinds. The seed selects the same ones for each `way`.
async fn effects(world: World, way: Way) -> Effects {
    let builder = match way {
        Way::ManyToEarlierRelease => Node::builder().without_many(),
        Way::Singly | Way::Many => Node::builder(),
    };
    let nodes = [
        world.start("a").await,
        start(&world, "b", builder.clone()).await,
        start(&world, "c", builder).await,
    ];
    let unreachable = world.start("d").await;
    world.partition("a", "d");
    let mut all = sinks(&unreachable, 2, &Log::default());
    let (mut logs, mut paused) = (Vec::new(), Vec::new());
    for node in &nodes {
        let [one, two, full] = [(); 3].map(|()| Log::default());
        all.extend([sinks(node, 1, &one), sinks(node, 1, &two)].concat());
        let pid = node.spawn("full", Sink::<true>(full.clone()));
        let local = node.local::<Sink<true>>(&pid).unwrap();
        local.run(|_, ctx| ctx.pause());
        let other_protocol = node.spawn("other", Publisher).upid().clone();
        let missing = Upid::new("missing", node.address()).unwrap();
        all.extend([pid, Pid::assume(other_protocol), Pid::assume(missing)]);
        logs.extend([one, two, full]);
        paused.push(local);
    }
    let (a, singly) = (&nodes[0], way == Way::Singly);
    let publisher = a.spawn("publisher", Publisher);
    world.sleep(SECOND).await;

    let mut random = StdRng::seed_from_u64(world.seed());
    let mut answers: Vec<BoxFuture<'static, Result<u32, AskError>>> = Vec::new();
    for number in 0..60 {
        let count = random.random_range(1..20);
        let any = |_| all[random.random_range(0..all.len())].clone();
        let to: Vec<_> = (0..count).map(any).collect();
        let mut item = item(number, [0, 100, 20_000][random.random_range(0..3)]);
        item.flaw = Flaw(random.random_range(0..12));
        let context = TraceContext::from_bytes(&[number as u8 + 1; 25]);
        let before = trace::replace(context.filter(|_| random.random_bool(0.3)));
        let kind = random.random_range(0..4);
        let each = to.iter().map(|to| (to, item.clone()));
        let zero = |receipt: Result<(), AskError>| receipt.map(|()| 0);
        match (kind, singly) {
            (0, true) => each.for_each(|(to, item)| a.tell(to, item)),
            (0, false) => _ = a.tell_many(&to, &item),
            (1, true) => answers.extend(each.map(|(to, item)| a.ask(to, item).boxed())),
            (1, false) => answers.extend(a.ask_many(&to, &item).into_iter().map(|it| it.boxed())),
            (2, true) => answers.extend(each.map(|(to, it)| a.deliver(to, it).map(zero).boxed())),
            (2, false) => {
                let receipts = a.deliver_many(&to, &item).into_iter();
                answers.extend(receipts.map(|receipt| receipt.map(zero).boxed()));
            }
            _ => {}
        }
        trace::replace(before);
        if kind == 3 {
            let publish = Publish { to, number, singly };
            a.ask(&publisher, publish).await.unwrap();
        }
        if random.random_bool(0.1) {
            world.sleep(4 * STEP).await;
        }
    }
    world.sleep(10 * SECOND).await;
    for local in paused {
        local.run(|_, ctx| ctx.resume());
    }
    world.sleep(SECOND).await;
    let dead_letters = |node: &Node| node.dead_letters().collect();
    Effects {
        answers: join_all(answers).await,
        handled: logs.iter().map(|log| log.lock().clone()).collect(),
        dead_letters: nodes.iter().map(dead_letters).collect(),
    }
}

#[test]
fn processes_see_the_same_messages_and_errors_with_and_without_many() {
    let seen = Mutex::new((Vec::new(), Vec::new()));
    sim::check(sim::seeds(6), |seed| {
        let run = |way| simulate(seed, async move |world| effects(world, way).await);
        let singly = run(Way::Singly);
        assert_eq!(run(Way::Many), singly);
        assert_eq!(run(Way::ManyToEarlierRelease), singly);
        let (answers, handled) = &mut *seen.lock();
        answers.extend(singly.answers);
        handled.extend(singly.handled.concat());
    });
    if sim::seeds(6).len() < 6 {
        return; // a single seed need not have all cases
    }
    let (answers, handled) = seen.into_inner();
    use AskError::{Busy, NoProcess, NotAccepted, Undecodable};
    for error in [Busy, NoProcess, NotAccepted, Undecodable] {
        assert!(answers.contains(&Err(error.clone())), "{error:?}");
    }
    assert!(handled.iter().any(|it| it.2) && handled.iter().any(|it| it.3.is_some()));
}

#[test]
fn message_to_64_processes_on_4_nodes_crosses_the_network_4_times() {
    simulate(1, async |world| {
        let builder = Node::builder().seeds([world.address("a")]);
        let (a, log) = (start(&world, "a", builder.clone()).await, Log::default());
        let mut all = Vec::new();
        for host in ["b", "c", "d", "e"] {
            let node = start(&world, host, builder.clone()).await;
            for pid in sinks(&node, 16, &log) {
                node.join("all", pid.upid()).unwrap();
                all.push(pid);
            }
        }
        let is_known = || a.group::<Sinking>("all").len() == 64;
        world.eventually("all join", 20 * SECOND, is_known).await;
        assert_eq!(a.tell_group::<Sinking, _>("all", &item(0, LARGE)), 64);
        let is_handled = || log.lock().len() == 64;
        world.eventually("all receive", SECOND, is_handled).await;
        assert_eq!(crossings(&a), 4);

        // This node has no connections yet, and the processes of the nodes alternate.
        let stranger = world.start("stranger").await;
        all.sort_by_key(|pid| pid.upid().id().to_owned());
        let answers = join_all(stranger.ask_many(&all, &item(1, LARGE))).await;
        assert!(answers.iter().all(Result::is_ok));
        assert_eq!((crossings(&stranger), log.lock().len()), (4, 128));
    });
}

#[test]
fn node_of_earlier_release_receives_single_frames() {
    simulate(1, async |world| {
        let a = world.start("a").await;
        let earlier = start(&world, "b", Node::builder().without_many()).await;
        let all = sinks(&earlier, 5, &Log::default());
        // Before the handshake, and after it.
        for expected in [5, 10] {
            let answers = join_all(a.ask_many(&all, &item(0, LARGE))).await;
            assert!(answers.iter().all(Result::is_ok));
            assert_eq!(crossings(&a), expected);
        }
    });
}

#[test]
fn message_to_more_processes_than_a_frame_allows_is_split() {
    simulate(1, async |world| {
        let (a, b) = (world.start("a").await, world.start("b").await);
        let all = sinks(&b, 1025, &Log::default());
        // The history of a simulation encodes each handled message, so the large one is for no process.
        let missing = vec![world.pid::<Sinking>("missing", "b"); 700];
        let answers = join_all(a.ask_many(&all, &item(0, 10))).await;
        assert!(answers.len() == 1025 && answers.iter().all(Result::is_ok));
        let answers = join_all(a.ask_many(&missing, &item(0, LARGE))).await;
        assert_eq!(answers, vec![Err(AskError::NoProcess); 700]);
        assert_eq!(crossings(&a), 2);
        let answers = join_all(a.ask_many(&all[..2], &item(0, 16 << 20))).await;
        assert_eq!(answers, vec![Err(AskError::TooLarge); 2]);
    });
}

#[test]
fn tell_group_does_not_count_members_whose_message_it_has_dropped() {
    for builder in [Node::builder(), Node::builder().without_many()] {
        simulate(1, async move |world| {
            let (seeds, log) = ([world.address("a")], Log::default());
            let small = Node::builder().seeds(seeds).peer_buffer(3 * LARGE);
            let a = start(&world, "a", small).await;
            let b = start(&world, "b", builder.seeds(seeds)).await;
            for pid in sinks(&b, 5, &log) {
                b.join("all", pid.upid()).unwrap();
            }
            let pid = a.spawn("full", Sink::<true>(log.clone()));
            a.join("all", pid.upid()).unwrap();
            let is_known = || a.group::<Sinking>("all").len() == 6;
            world.eventually("all join", 20 * SECOND, is_known).await;
            let publish = |number| a.tell_group::<Sinking, _>("all", &item(number, LARGE));
            let reached: usize = (0..20).map(publish).sum();
            world.sleep(2 * SECOND).await;
            assert_eq!(log.lock().len(), reached);
            let [busy, full] =
                [DeadReason::PeerBusy, DeadReason::MailboxFull].map(|reason| dead(&a, reason));
            assert!(busy > 0 && full > 0);
            assert_eq!(reached as u64 + busy + full, 20 * 6);
        });
    }
}

#[test]
fn paused_process_does_not_keep_a_message_from_the_others() {
    simulate(1, async |world| {
        let a = start(&world, "a", Node::builder().shed_load()).await;
        let b = world.start("b").await;
        let (slow, log) = (Log::default(), Log::default());
        let all = [sinks(&b, 1, &slow), sinks(&b, 2, &log)].concat();
        let local = b.local::<Sink<false>>(&all[0]).unwrap();
        local.run(|_, ctx| ctx.pause());
        world.sleep(SECOND).await;
        for _ in 0..4096 {
            b.tell(&all[0], item(0, 0));
        }
        let mut rounds = 0;
        while a.tell_many(&all, &item(1, 1 << 20)) == 3 {
            rounds += 1;
            assert!(rounds < 40, "each held copy counts");
            world.sleep(20 * STEP).await;
        }
        local.run(|_, ctx| ctx.resume());
        world.sleep(5 * SECOND).await;
        assert_eq!(dead(&a, DeadReason::MailboxFull), 1);
        assert_eq!(log.lock().len(), 2 * (rounds + 1));
        assert_eq!(slow.lock().len(), 4096 + rounds);
    });
}
