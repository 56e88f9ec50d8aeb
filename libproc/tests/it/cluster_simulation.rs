//! A cluster of five nodes with network partitions and crashes. Members and groups must converge,
//! supervisors must never start a child twice, and runs must be repeatable.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use crate::common::*;
use libproc::prelude::*;
use libproc::sim::{History, history, simulation_in_steps, turmoil};
use libproc::{ChildSpec, MemberInfo, Placement, Supervisor};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng};

const HOSTS: [&str; 5] = ["a", "b", "c", "d", "e"];
/// Interval at which the simulated network advances.
const STEP: Duration = Duration::from_millis(5);
/// Silence limit of the nodes. Short, so that connections break often.
const SILENCE: Duration = Duration::from_secs(2);
/// Duration of the period with faults.
const TROUBLE: Duration = Duration::from_secs(60);
/// How long the result must remain stable after the faults.
const STAYS: Duration = Duration::from_secs(10);
/// Time limit for recovery.
const HEALED: Duration = Duration::from_secs(100);

/// The actual state of the simulation, which no node knows.
#[derive(Default)]
struct Truth {
    /// Living children, by the node on which they run.
    children: RefCell<BTreeSet<SocketAddr>>,
    /// Number of processes started so far.
    count: Cell<u32>,
    /// Children that were running at the same time.
    twins: RefCell<Vec<String>>,
    nodes: RefCell<BTreeMap<&'static str, Node>>,
    /// Number of starts per host.
    starts: RefCell<BTreeMap<&'static str, u32>>,
    done: Cell<bool>,
}

thread_local! {
    static TRUTH: RefCell<Rc<Truth>> = RefCell::default();
}

/// A child of which the cluster may have only one.
struct Only;

impl Actor for Only {
    type Context = Context<Self>;
    fn started(&mut self, ctx: &mut Context<Self>) {
        let truth = TRUTH.with_borrow(Rc::clone);
        let mut children = truth.children.borrow_mut();
        if !children.is_empty() {
            let twins = format!("{} beside {children:?}", ctx.upid());
            truth.twins.borrow_mut().push(twins);
        }
        children.insert(ctx.upid().address());
        truth.count.set(truth.count.get() + 1);
    }
    fn stopped(&mut self, ctx: &mut Context<Self>) {
        let truth = TRUTH.with_borrow(Rc::clone);
        truth.children.borrow_mut().remove(&ctx.upid().address());
    }
}

impl Process for Only {
    type Protocol = CountingLater;
}

impl Handler<Add2> for Only {
    type Result = u64;
    fn handle(&mut self, Add2 { by }: Add2, _: &mut Context<Self>) -> u64 {
        by
    }
}

impl Handler<Reset> for Only {
    type Result = ();
    fn handle(&mut self, _: Reset, _: &mut Context<Self>) {}
}

impl Spawnable for Only {
    const KIND: &'static str = "only";
    type Args = ();
    fn from_args((): ()) -> Only {
        Only
    }
}

/// A host whose node joins through two others, with a process that joins and leaves a group.
async fn host(name: &'static str, truth: Rc<Truth>) -> turmoil::Result {
    *truth.starts.borrow_mut().entry(name).or_default() += 1;
    let address = |host: &str| SocketAddr::from((turmoil::lookup(host), 5050));
    // The child runs on another node than its supervisor.
    let role = if name == "a" { "boss" } else { "worker" };
    let node = Node::builder()
        .seeds([address("a"), address("b")])
        .member(MemberInfo::new().name(name).role(role))
        .silence(SILENCE)
        .bind(&address(name).to_string())
        .await?;
    truth.nodes.borrow_mut().insert(name, node.clone());
    node.offer::<Only>();
    let stays = node.spawn("stays", Counter::default());
    node.join("workers", stays.upid()).expect("the process is local");
    if name == "a" {
        let placement = Placement::round_robin().role("worker");
        let only = ChildSpec::placed::<Only>("only", placement, &()).expect("encoding succeeds");
        node.spawn("supervisor", Supervisor::one_for_one().limit(100, TROUBLE).child(only));
    }
    let mut chance = libproc::env::rng();
    while !truth.done.get() {
        let brief = node.spawn("brief", Counter::default());
        node.join("workers", brief.upid()).expect("the process is local");
        tokio::time::sleep(Duration::from_millis(chance.random_range(100..8000))).await;
        node.terminate(brief.upid());
        node.exit_of(brief.upid()).await;
    }
    std::future::pending().await
}

/// Checks that every node has the correct members and group.
fn is_well(truth: &Truth) -> Result<(), String> {
    let nodes = truth.nodes.borrow();
    let addresses: BTreeSet<_> = nodes.values().map(Node::address).collect();
    let workers: BTreeSet<_> = addresses.iter().map(|address| format!("stays@{address}")).collect();
    for (name, node) in nodes.iter() {
        let members = node.members();
        let seen: BTreeSet<_> = members.iter().map(|member| member.address).collect();
        if seen != addresses {
            return Err(format!("{name} sees {seen:?}"));
        }
        for member in members {
            let there = nodes.values().find(|node| node.address() == member.address);
            let known = there.map(|node| node.members());
            let own = known.into_iter().flatten();
            let own = own.into_iter().find(|own| own.address == member.address);
            if own != Some(member) {
                return Err(format!("{name} knows an older one"));
            }
        }
        let group = node.group::<Counting>("workers");
        let group: BTreeSet<_> = group.iter().map(ToString::to_string).collect();
        if group != workers {
            return Err(format!("{name} has {group:?} in the group"));
        }
    }
    Ok(())
}

fn run(seed: u64) -> (History, Vec<String>) {
    let limit = TROUBLE + HEALED + Duration::from_secs(60);
    let mut sim = simulation_in_steps(seed, limit, STEP);
    let truth = Rc::new(Truth::default());
    TRUTH.set(truth.clone());
    for name in HOSTS {
        let truth = truth.clone();
        sim.host(name, move || host(name, truth.clone()));
    }
    let mut chance = StdRng::seed_from_u64(seed);
    let mut next = Duration::from_secs(5);
    let mut down: BTreeMap<usize, Duration> = BTreeMap::new();
    let mut cut = None;
    let mut events = Vec::new();
    let mut well = None;
    while sim.elapsed() < TROUBLE + HEALED {
        sim.step().expect("the simulation succeeds");
        let now = sim.elapsed();
        let crashed: Vec<_> = down.keys().copied().collect();
        for host in crashed {
            if down[&host] <= now {
                down.remove(&host);
                events.push(format!("{now:?} {} is back", HOSTS[host]));
                sim.bounce(HOSTS[host]);
            }
        }
        if let Some((_, child)) = cut.take_if(|(at, _)| *at <= now) {
            sim.partition("a", child);
        }
        if now < TROUBLE && now >= next {
            next = now + Duration::from_millis(chance.random_range(500..6000));
            let (one, other) = (chance.random_range(0..5), chance.random_range(0..5));
            let kind = chance.random_range(0..10);
            events.push(format!("{now:?} {kind} {} {}", HOSTS[one], HOSTS[other]));
            match kind {
                // The supervisor's host is never crashed, because the child ends with it.
                0..3 if one != 0 && !down.contains_key(&one) => {
                    sim.crash(HOSTS[one]);
                    let address = SocketAddr::from((sim.lookup(HOSTS[one]), 5050));
                    truth.children.borrow_mut().remove(&address);
                    truth.nodes.borrow_mut().remove(HOSTS[one]);
                    let back = now + Duration::from_millis(chance.random_range(10..20_000));
                    down.insert(one, back);
                }
                3..5 if one != other => sim.partition(HOSTS[one], HOSTS[other]),
                5 if one != other => sim.partition_oneway(HOSTS[one], HOSTS[other]),
                6 | 7 => {
                    // The supervisor loses contact first, the child a little later.
                    let child = truth.children.borrow().first().copied();
                    if let Some(child) = child {
                        sim.partition_oneway(child.ip(), "a");
                        cut = Some((now + SILENCE * 9 / 10, child.ip()));
                        next = now + SILENCE * 5;
                    }
                }
                8 => (0..5)
                    .filter(|host| *host != one)
                    .for_each(|host| sim.partition(HOSTS[one], HOSTS[host])),
                _ => heal(&sim),
            }
        }
        if now >= TROUBLE && !truth.done.get() {
            heal(&sim);
            cut = None;
            truth.done.set(true);
        }
        let quiet = now >= TROUBLE && down.is_empty();
        if quiet && well.is_none() && is_well(&truth).is_ok() {
            well = Some(now - TROUBLE);
        }
        let settled = truth.children.borrow().len() == 1;
        if settled && well.is_some_and(|well| now > TROUBLE + well + STAYS) {
            break; // the result has remained stable
        }
    }
    let count = truth.count.get();
    events.push(format!("{count} children, well {well:?} after the last repair"));
    let state = is_well(&truth);
    assert_eq!(state, Ok(()), "seed {seed}: {events:#?}");
    assert_eq!(truth.twins.take(), [""; 0], "seed {seed}: {events:#?}");
    let children = truth.children.borrow().len();
    assert_eq!(children, 1, "seed {seed}: the child lives somewhere; {events:#?}");
    truth.nodes.borrow_mut().clear();
    (history(), events)
}

fn heal(sim: &turmoil::Sim<'_>) {
    for (n, one) in HOSTS.iter().enumerate() {
        for other in &HOSTS[n + 1..] {
            sim.repair(*one, *other);
            sim.repair_oneway(*one, *other);
            sim.repair_oneway(*other, *one);
        }
    }
}

#[test]
fn cluster_recovers_from_faults_without_duplicate_children() {
    for seed in libproc::sim::seeds(2) {
        let (first, events) = run(seed);
        println!("seed {seed}: {} letters, {}", first.letters, events[events.len() - 1]);
        assert_eq!(run(seed).0, first, "seed {seed} replays");
    }
}

/// Waits until the group has `count` members.
async fn grouped(node: &Node, count: usize) {
    while node.group::<Counting>("workers").len() != count {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Two of three nodes cannot reach each other. Both remain members, because the third one reaches
/// both.
fn apart(seed: u64) -> History {
    let mut sim = simulation_in_steps(seed, Duration::from_secs(300), STEP);
    let truth = Rc::new(Truth::default());
    truth.done.set(true);
    for name in ["b", "c"] {
        let truth = truth.clone();
        sim.host(name, move || host(name, truth.clone()));
    }
    sim.client("a", async move {
        let address = |host: &str| SocketAddr::from((turmoil::lookup(host), 5050));
        let node = Node::builder().seeds([address("b")]).silence(SILENCE);
        let node = node.bind(&address("a").to_string()).await?;
        grouped(&node, 2).await;
        turmoil::partition("a", "c");
        grouped(&node, 1).await;
        tokio::time::sleep(Duration::from_secs(30)).await;
        assert_eq!(node.members().len(), 3, "the third hears both");
        assert_eq!(node.group::<Counting>("workers").len(), 1);
        turmoil::repair("a", "c");
        grouped(&node, 2).await;
        Ok(())
    });
    sim.run().expect("the simulation succeeds");
    history()
}

#[test]
fn unreachable_processes_leave_groups() {
    for seed in 0..2 {
        assert_eq!(apart(seed), apart(seed), "seed {seed} replays");
    }
}
