//! The order of exits and messages, and the guarantees of supervisors: at their limits and beyond them.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::net::SocketAddr;
use std::time::Duration;

use libproc::prelude::*;
use libproc::sim::{self, Simulation, World};
use libproc::{
    AwaitChildren, Backoff, ChildSpec, ChildState, Children, MemberInfo, Placement, Restart,
    Supervising, Supervisor,
};

const SECOND: Duration = Duration::from_secs(1);
/// Interval at which the simulated network advances.
const STEP: Duration = Duration::from_millis(10);
/// Silence limit of the nodes in a cluster.
const SILENCE: Duration = Duration::from_secs(3);

struct Worker;

process! {
    protocol Working for Worker with ctx {
        /// Sends `count` reports, and exits.
        fn Finish(&mut self, to: Pid<Watching>, count: u32) {
            (0..count).for_each(|_| ctx.tell(&to, Report {}));
            ctx.stop();
        }
        fn Fail(&mut self) { ctx.fail("on demand") }
    }
}

impl Spawnable for Worker {
    const KIND: &'static str = "worker";
    type Args = ();
    fn from_args((): ()) -> Worker {
        Worker
    }
}

/// Takes a millisecond for each report.
#[derive(Default)]
struct Watcher {
    reports: u32,
    /// For each exit, the number of reports that were handled before it.
    exits: Vec<u32>,
}

process! {
    protocol Watching for Watcher with ctx {
        const CAPACITY: u32 = 8;
        async fn Report(&mut self) {
            tokio::time::sleep(Duration::from_millis(1)).await;
            self.reports += 1;
        }
        fn Link(&mut self, worker: Pid<Working>, count: u32, pause: bool) {
            ctx.link(worker.upid());
            ctx.tell(&worker, Finish { to: ctx.pid(), count });
            if pause {
                ctx.wait(tokio::time::sleep(SECOND), |_, (), _| {});
            }
        }
        fn Spawn(&mut self, at: SocketAddr, count: u32) {
            let spawned = ctx.spawn_on::<Worker>(at, "worker", ());
            ctx.defer(spawned, move |_, worker, ctx| {
                ctx.tell(&worker.unwrap(), Finish { to: ctx.pid(), count });
            });
        }
        /// Returns the number of reports and the exits, and starts over.
        fn Seen(&mut self) -> (u32, Vec<u32>) {
            (std::mem::take(&mut self.reports), std::mem::take(&mut self.exits))
        }
    }
}

impl Handler<Exited> for Watcher {
    type Result = ();
    fn handle(&mut self, _: Exited, _: &mut Context<Self>) {
        self.exits.push(self.reports);
    }
}

/// Fails in `started`.
struct Broken;

process! {
    protocol Breaking for Broken with ctx {
        started(&mut self) { ctx.fail("cannot start") }
        fn Ping(&mut self) {}
    }
}

impl Spawnable for Broken {
    const KIND: &'static str = "broken";
    type Args = ();
    fn from_args((): ()) -> Broken {
        Broken
    }
}

fn simulate(seeds: u64, script: impl AsyncFn(World) + Clone + 'static) {
    sim::check(sim::seeds(seeds), |seed| {
        let script = script.clone();
        let simulation = Simulation::new(seed).step(STEP);
        simulation.run(async move |world| script(world).await);
    });
}

#[test]
fn exit_follows_the_messages_of_its_process_unless_they_wait() {
    simulate(2, async |world| {
        let (a, b) = (world.start("a").await, world.start("b").await);
        b.offer::<Worker>();
        let watcher = a.spawn("watcher", Watcher::default());
        let seen = async || {
            world.sleep(3 * SECOND).await;
            a.ask(&watcher, Seen {}).await.unwrap()
        };
        let link = |count, pause| {
            let worker = b.spawn("worker", Worker);
            a.tell(&watcher, Link { worker, count, pause });
        };
        // Beyond the capacity, the connection holds back the messages, and the exit behind them.
        for count in [1, 8, 9, 200] {
            link(count, false);
            assert_eq!(seen().await, (count, vec![count]));
        }
        link(4, true);
        assert_eq!(seen().await, (4, vec![0]), "a paused mailbox handles exits");

        let at = b.address();
        for count in [1, 8, 9, 200] {
            a.tell(&watcher, Spawn { at, count });
            assert_eq!(seen().await, (count, vec![count]));
        }
    });
}

#[test]
fn each_linked_spawn_has_an_exit_while_that_of_its_predecessor_is_held_back() {
    simulate(2, async |world| {
        let (a, b) = (world.start("a").await, world.start("b").await);
        b.offer::<Worker>();
        b.offer::<Broken>();
        let (watcher, at) = (a.spawn("watcher", Watcher::default()), b.address());
        a.tell(&watcher, Spawn { at, count: 1000 });
        world.sleep(SECOND / 2).await;
        a.local::<Watcher>(&watcher).unwrap().run(move |_, ctx| {
            let spawned = ctx.spawn_on::<Broken>(at, "worker", ());
            ctx.defer(spawned, |_, spawned, _| assert!(spawned.is_ok()));
        });
        world.sleep(10 * SECOND).await;
        assert_eq!(a.ask(&watcher, Seen {}).await, Ok((1000, vec![1000; 2])));
    });
}

/// Returns true if the supervisor is running.
async fn is_running(node: &Node, supervisor: &Pid<Supervising>) -> bool {
    node.ask(supervisor, Children {}).await.is_ok()
}

#[test]
fn supervisor_gives_up_only_beyond_its_limit() {
    simulate(2, async |world| {
        let node = world.start("a").await;
        let backoff = Backoff::new().most(SECOND / 10);
        let supervisor = Supervisor::one_for_all()
            .limit(3, 10 * SECOND)
            .child(ChildSpec::local("worker", || Worker).backoff(backoff))
            .child(ChildSpec::local("sibling", || Worker));
        let supervisor = node.spawn("supervisor", supervisor);
        let exit = node.exit_of(supervisor.upid());
        let fail = async |times| {
            for _ in 0..times {
                world.sleep(SECOND).await;
                node.tell(&world.pid::<Working>("worker", "a"), Fail {});
            }
            world.sleep(SECOND).await;
        };
        // Restarts of the sibling do not count, nor do those before the period.
        for _ in 0..2 {
            world.sleep(10 * SECOND).await;
            fail(3).await;
            assert!(is_running(&node, &supervisor).await);
        }
        fail(1).await;
        assert!(matches!(exit.await, ExitReason::Failed(_)));
        assert_eq!(node.process_count(), 0);
    });
}

#[test]
fn lost_node_counts_as_one_restart() {
    simulate(1, async |world| {
        let (a, b) = (world.start("a").await, world.start("b").await);
        b.offer::<Worker>();
        let mut supervisors = Vec::new();
        for limit in [1, 0] {
            let mut supervisor = Supervisor::one_for_one().limit(limit, 60 * SECOND);
            for child in 0..4 {
                let (id, at) = (format!("{limit}-{child}"), Placement::node(b.address()));
                supervisor = supervisor.child(ChildSpec::placed::<Worker>(&id, at, &()).unwrap());
            }
            let supervisor = a.spawn(&format!("supervisor-{limit}"), supervisor);
            a.ask(&supervisor, AwaitChildren {}).await.unwrap();
            supervisors.push(supervisor);
        }
        // The attempts to start them there again do not count.
        world.crash("b").await;
        world.sleep(30 * SECOND).await;
        assert!(is_running(&a, &supervisors[0]).await);
        assert!(!is_running(&a, &supervisors[1]).await);
    });
}

#[test]
fn child_waits_for_a_predecessor_that_fails_to_start() {
    simulate(1, async |world| {
        for (host, supervisor) in [
            ("a", Supervisor::rest_for_one()),
            ("b", Supervisor::one_for_all()),
            ("c", Supervisor::one_for_one()),
        ] {
            let node = world.start(host).await;
            let supervisor = supervisor
                .child(ChildSpec::local("first", || Broken))
                .child(ChildSpec::local("second", || Worker));
            let supervisor = node.spawn("supervisor", supervisor);
            world.sleep(SECOND).await;
            let children = node.ask(&supervisor, Children {}).await.unwrap();
            assert_eq!(children[1].state, ChildState::Waiting, "{host}");
        }
    });
}

#[test]
fn transient_child_is_not_restarted_after_the_shutdown_of_its_node() {
    simulate(2, async |world| {
        let (a, b) = (world.start("a").await, world.start("b").await);
        b.offer::<Worker>();
        let child = ChildSpec::placed::<Worker>("worker", Placement::node(b.address()), &());
        let child = child.unwrap().restart(Restart::Transient);
        let supervisor = Supervisor::one_for_one().child(child);
        let supervisor = a.spawn("supervisor", supervisor);
        a.ask(&supervisor, AwaitChildren {}).await.unwrap();
        b.shutdown().await;
        world.sleep(SECOND).await;
        let children = a.ask(&supervisor, Children {}).await.unwrap();
        assert_eq!(children[0].state, ChildState::Stopped, "{children:?}");
    });
}

/// How a supervisor ends before a new one takes over.
#[derive(Clone, Copy)]
enum Replacement {
    Terminated,
    Panicked,
    /// Terminated after it has lost the child.
    AfterLoss,
    /// Terminated, and the new one has another id.
    Renamed,
}

/// Cuts off the node of a placed child, and returns the largest number of instances until it has moved.
async fn most_instances(world: &World, replacement: Option<Replacement>) -> usize {
    let hosts = ["a", "b", "c"];
    for (host, role) in hosts.into_iter().zip(["supervisor", "worker", "worker"]) {
        let builder = Node::builder().seeds([world.address("a")]).silence(SILENCE);
        let builder = builder.member(MemberInfo::new().role(role));
        world.host_with(host, builder, async |node: Node| node.offer::<Worker>());
    }
    let a = world.node("a").await;
    a.members_when(|members| members.len() == 3).await;
    let supervise = || {
        let anywhere = Placement::round_robin().role("worker");
        let child = ChildSpec::placed::<Worker>("worker", anywhere, &()).unwrap();
        Supervisor::one_for_one().child(child)
    };
    let instances = || {
        let runs = |host: &&str| {
            let node = world.node_if_up(host).unwrap();
            node.local::<Worker>(&world.pid("worker", host)).is_some()
        };
        hosts.into_iter().filter(runs).collect::<Vec<_>>()
    };
    let supervisor = a.spawn("supervisor", supervise());
    a.ask(&supervisor, AwaitChildren {}).await.unwrap();
    let first = instances()[0];
    for host in hosts.into_iter().filter(|host| *host != first) {
        world.partition(first, host);
    }
    if let Some(replacement) = replacement {
        let (exit, mut id) = (a.exit_of(supervisor.upid()), "supervisor");
        let local = a.local::<Supervisor>(&supervisor).unwrap();
        match replacement {
            Replacement::Terminated => {}
            Replacement::Panicked => drop(local.with(|_, _| -> u8 { panic!("on demand") }).await),
            Replacement::AfterLoss => {
                world.reset("a", first);
                world.sleep(SECOND / 10).await;
            }
            Replacement::Renamed => id = "other",
        }
        a.terminate(supervisor.upid());
        exit.await;
        a.spawn(id, supervise());
    }
    let mut most = 0;
    for _ in 0..150 {
        world.sleep(SECOND / 10).await;
        most = most.max(instances().len());
    }
    assert!(matches!(instances()[..], [host] if host != first));
    most
}

#[test]
fn placed_child_runs_once_also_if_its_supervisor_is_restarted() {
    use Replacement::{AfterLoss, Panicked, Terminated};
    for replacement in [None, Some(Terminated), Some(Panicked), Some(AfterLoss)] {
        simulate(1, async move |world| {
            assert_eq!(most_instances(&world, replacement).await, 1);
        });
    }
}

#[test]
fn supervisor_with_another_id_does_not_wait_for_a_lost_child() {
    simulate(1, async |world| {
        assert_eq!(most_instances(&world, Some(Replacement::Renamed)).await, 2);
    });
}
