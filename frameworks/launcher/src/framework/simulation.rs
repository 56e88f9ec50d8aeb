//! A real program and its launcher on a simulated cluster: each event alone, and all of them by seed.
#![allow(unreachable_pub, reason = "as a user writes it")]

use durable::entities::{Snapshot, Store};
use durable::hosting::private_node;
use durable::prelude::*;
use durable::tasks::Task;
use durable::tasks::exchange::poll;
use libproc::Node;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use sdk::testing::Stage as Cluster;
use serde::{Deserialize, Serialize};
use state::MemoryStorage;
use tokio::sync::watch;
use types::TaskState::{self, Finished, Killed};

use super::*;
use crate::terms::tests::terms;

/// Interval at which the launcher asks a host.
const TICK: Duration = Duration::from_millis(500);

#[derive(Default, Serialize, Deserialize)]
struct Job {
    /// The number of each task that has ended, with its verdict.
    results: Vec<(u32, Verdict)>,
}

#[entity]
impl Job {
    pub fn submit(&self, cx: &Cx<Self>, number: u32, task: Task) {
        cx.run(task).named("run").then(cx.me().ended(number));
    }

    pub fn cancel(&self, cx: &Cx<Self>) {
        cx.cancel("run");
    }

    pub fn results(&self) -> Vec<(u32, Verdict)> {
        self.results.clone()
    }

    fn ended(&mut self, number: u32, #[reply] exit: Exit) {
        self.results.push((number, exit.verdict));
    }
}

/// A mistake that the properties must reveal. It is added to the exchange.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Planted {
    /// A host repeats the tasks of an earlier answer, without reading the store.
    AnswerFromMemory,
    /// The launcher takes a missing answer for an empty store.
    SilenceIsEmpty,
    /// Each task is sent only once, also if that answer is lost.
    NoSecondScan,
    /// The end of a task is reported for the next one with its name.
    MatchByName,
    /// The launcher takes the permitted secrets from the task.
    TrustTheAnswer,
    /// The launcher of a removed program leaves nothing for its successor.
    RemovalForgets,
}

struct World {
    cluster: Cluster<Launcher>,
    storage: MemoryStorage,
    /// `None`: no host runs, or none reaches the store.
    host: Option<(Node, Client)>,
    /// `None`: the program is removed.
    terms: Option<Terms>,
    /// False while the scheduler of services has a version without launchers.
    has_launcher: bool,
    /// Probability that an answer is lost.
    loss: f64,
    chance: StdRng,
    planted: Option<Planted>,
    /// All tasks that the hosts have sent.
    sent: Vec<Added>,
}

/// Returns a task whose command has its number.
fn task(number: u32, seconds: u32) -> Task {
    Task::shell(format!("sleep {seconds}; echo task-{number}-"))
}

fn simulate<T>(seed: u64, planted: Option<Planted>, run: impl AsyncFnOnce(&mut World) -> T) -> T {
    let simulated = libproc::run_alone(async {
        tokio::time::pause();
        let mut world = World {
            cluster: super::tests::cluster(seed),
            storage: MemoryStorage::default(),
            host: None,
            terms: Some(terms()),
            has_launcher: true,
            loss: 0.0,
            chance: StdRng::seed_from_u64(seed),
            planted,
            sent: Vec::new(),
        };
        world.start_host(None).await;
        let result = run(&mut world).await;
        world.stop_host().await;
        Ok(result)
    });
    simulated.unwrap()
}

impl World {
    async fn stop_host(&mut self) {
        if let Some((node, client)) = self.host.take() {
            client.store().clone().close_within(Duration::ZERO).await;
            node.shutdown().await;
        }
    }

    /// Replaces the host. With a backup, also the store.
    async fn start_host(&mut self, backup: Option<&Snapshot>) {
        self.stop_host().await;
        let node = private_node(Node::builder()).await.unwrap();
        if let Some(backup) = backup {
            self.storage = MemoryStorage::default();
            Store::with(&node, self.storage.clone()).restore(backup).await.unwrap();
        }
        let store = Store::exclusive(&node, self.storage.clone()).await.unwrap();
        let client = App::new("retz").entity::<Job>().host(&node, &store).unwrap();
        client.allow_tasks();
        store.ready().await;
        self.host = Some((node, client));
    }

    fn client(&self) -> &Client {
        &self.host.as_ref().unwrap().1
    }

    /// Gives the entity with the number of the task this task.
    async fn submit(&self, number: u32, task: Task) {
        self.client().get::<Job>(number.to_string()).submit(number, task).await.unwrap();
    }

    async fn verdicts(&self, key: u32) -> Vec<Verdict> {
        let results = self.client().get::<Job>(key.to_string()).results().await.unwrap();
        results.into_iter().map(|(_, verdict)| verdict).collect()
    }

    /// Returns the states of all attempts of a task, in the order of their launches.
    fn attempts(&self, number: u32) -> Vec<TaskState> {
        let (text, all) = (format!("task-{number}-"), self.cluster.tasks().values());
        let mut own =
            Vec::from_iter(all.filter(|it| format!("{:?}", it.task.command).contains(&text)));
        own.sort_by_key(|attempt| attempt.launched_ms);
        own.iter().map(|attempt| attempt.state).collect()
    }

    /// `None`: no answer arrives.
    async fn answer(&mut self, mut report: Report) -> Option<Orders> {
        if self.planted == Some(Planted::MatchByName) {
            for event in &mut report.events {
                let entity = self.sent.iter().find(|it| it.id == event.id).map(|it| &it.entity);
                let latest = self.sent.iter().rfind(|it| Some(&it.entity) == entity);
                event.id.clone_from(&latest?.id);
            }
        }
        let mut orders = poll(&self.host.as_ref()?.1, watch::channel(()).1, report).await.ok()?;
        match self.planted {
            Some(Planted::AnswerFromMemory) => orders.added.extend(self.sent.last().cloned()),
            Some(Planted::NoSecondScan) => {
                orders.added.retain(|new| self.sent.iter().all(|it| it.id != new.id))
            }
            Some(Planted::TrustTheAnswer) => {
                let wanted = orders.added.iter().flat_map(|it| it.task.secrets.values().cloned());
                self.terms.as_mut()?.secrets.extend(wanted);
            }
            _ => {}
        }
        self.sent.extend(orders.added.iter().cloned());
        (!self.chance.random_bool(self.loss)).then_some(orders)
    }

    async fn exchange(&mut self) {
        let (terms, crashes) = (self.terms.clone(), self.cluster.crashes());
        let report = self.cluster.visit(|launcher, calls| {
            launcher.set_terms(terms, calls);
            if self.planted == Some(Planted::RemovalForgets) {
                launcher
                    .unreported
                    .clone()
                    .iter()
                    .for_each(|id| launcher.remove_unreported(id, calls));
            }
            launcher.report(calls).0
        });
        let (events, forgotten) = (report.events.clone(), report.begun.clone());
        let orders = if self.terms.is_some() { self.answer(report).await } else { None };
        let empty = || {
            (self.planted == Some(Planted::SilenceIsEmpty))
                .then(|| Orders { forgotten, ..Orders::default() })
        };
        if let Some(orders) = orders.or_else(empty).filter(|_| self.cluster.crashes() == crashes) {
            let terms = self.terms.clone();
            self.cluster.visit(|launcher, calls| {
                launcher.set_terms(terms, calls);
                launcher.obey(&events, orders, calls);
            });
        }
    }

    async fn pass(&mut self, seconds: u32) {
        for _ in 0..2 * seconds {
            if self.has_launcher {
                self.exchange().await;
            }
            self.cluster.run(TICK);
            tokio::time::sleep(TICK).await;
        }
    }
}

/// Starts task 0, and task 1 with `at_most_once`, which take 30 s. Checks their attempts and verdicts after an event.
fn check_event(event: impl AsyncFnOnce(&mut World), expected: [(&[TaskState], Verdict); 2]) {
    simulate(1, None, async |world| {
        world.submit(0, task(0, 30)).await;
        world.submit(1, task(1, 30).at_most_once()).await;
        world.pass(5).await;
        event(world).await;
        world.pass(60).await;
        for (number, (attempts, verdict)) in (0..).zip(expected) {
            assert_eq!(
                (&world.attempts(number)[..], world.verdicts(number).await),
                (attempts, vec![verdict]),
                "{number}"
            );
        }
    });
}

const UNDISTURBED: [(&[TaskState], Verdict); 2] = [(&[Finished], Verdict::Succeeded); 2];

#[test]
fn tasks_continue_without_hosts_or_store_and_their_results_wait() {
    let event = async |world: &mut World| {
        world.stop_host().await;
        world.pass(3600).await;
        world.start_host(None).await;
    };
    check_event(event, UNDISTURBED);
}

#[test]
fn task_of_a_lost_machine_gets_another_attempt() {
    let event = async |world: &mut World| {
        let agents = SortedSet::from_iter(
            world.cluster.tasks().values().map(|it| it.task.agent_id.to_string()),
        );
        agents.iter().for_each(|agent| world.cluster.lose_agent(agent));
    };
    check_event(
        event,
        [(&[TaskState::Gone, Finished], Verdict::Succeeded), (&[TaskState::Gone], Verdict::Lost)],
    );
}

#[test]
fn tasks_continue_through_failovers_of_the_masters_and_the_launcher() {
    let event = async |world: &mut World| {
        world.cluster.lose_master();
        world.pass(1).await;
        world.cluster.crash();
    };
    check_event(event, UNDISTURBED);
}

#[test]
fn tasks_continue_through_an_upgrade_and_a_rollback() {
    let event = async |world: &mut World| {
        for terms in [Terms { secrets: BTreeSet::new(), ..terms() }, terms()] {
            world.terms = Some(terms);
            world.start_host(None).await;
            world.pass(3).await;
        }
    };
    check_event(event, UNDISTURBED);
}

#[test]
fn tasks_wait_while_the_cluster_has_no_launchers() {
    let event = async |world: &mut World| {
        world.has_launcher = false;
        world.submit(2, task(2, 1)).await;
        world.pass(600).await;
        assert_eq!((world.attempts(2), world.verdicts(0).await), (vec![], vec![]));
        world.cluster.crash();
        world.has_launcher = true;
        world.pass(20).await;
        assert_eq!(world.verdicts(2).await, [Verdict::Succeeded]);
    };
    check_event(event, UNDISTURBED);
}

#[test]
fn tasks_of_a_removed_program_count_as_lost_when_it_returns() {
    let event = async |world: &mut World| {
        world.terms = None;
        world.pass(5).await;
        assert!(world.cluster.framework().is_empty());
        world.terms = Some(terms());
    };
    check_event(event, [(&[Killed, Finished], Verdict::Succeeded), (&[Killed], Verdict::Lost)]);
}

#[test]
fn restored_store_decides_which_tasks_run() {
    let event = async |world: &mut World| {
        let backup = world.client().store().snapshot().await.unwrap();
        world.submit(2, task(2, 1000)).await;
        world.pass(40).await;
        world.start_host(Some(&backup)).await;
        world.pass(10).await;
        assert_eq!((world.attempts(2), world.verdicts(2).await), (vec![Killed], vec![]));
    };
    // The launcher gives the repeated attempt the next number.
    check_event(event, [(&[Finished, Finished], Verdict::Succeeded), (&[Finished], Verdict::Lost)]);
}

#[test]
fn tasks_wait_for_room_and_one_that_fits_nowhere_blocks_none() {
    let event = async |world: &mut World| {
        world.submit(2, task(2, 1).cpus(64.0)).await;
        for number in 3..9 {
            world.submit(number, task(number, 10).cpus(4.0)).await;
        }
        world.pass(60).await;
        let requests = world.cluster.visit(|launcher, calls| launcher.requests(calls)).unwrap();
        assert_eq!(
            Vec::from_iter(requests.iter().map(|it| (&*it.name, it.count))),
            [("task retz/job/2", 1)]
        );
        assert!((3..9).all(|number| world.attempts(number) == [Finished]));
    };
    check_event(event, UNDISTURBED);
}

#[test]
fn endless_time_limits_and_long_keys_give_valid_requests() {
    simulate(1, None, async |world| {
        let huge = task(0, 1).cpus(64.0);
        world.submit(0, huge.clone().timeout(Duration::MAX)).await;
        world.client().get::<Job>("k".repeat(151)).submit(1, huge.cpus(65.0)).await.unwrap();
        world.pass(5).await;
        let requests = world.cluster.visit(|launcher, calls| launcher.requests(calls)).unwrap();
        assert_eq!(Vec::from_iter(requests.iter().map(|it| it.validate().is_ok())), [true; 2]);
        assert!(requests.iter().any(|it| it.name.ends_with(&"k".repeat(151))));
    });
}

/// Submits, replaces and cancels tasks between events that must repeat nothing. Returns the violated property.
async fn check_properties(world: &mut World) -> Result<(), &'static str> {
    world.loss = 0.3;
    world.cluster.set_crashing(0.02);
    world.submit(99, task(99, 0).secret("KEY", "foreign")).await;
    // The task that each entity waits for, and whether each cancelled or replaced task had its result by then.
    let (mut wanted, mut dropped) = (SortedMap::new(), SortedMap::new());
    for number in 0..60 {
        let key = world.chance.random_range(0..8);
        let (job, seconds) =
            (world.client().get::<Job>(key.to_string()), world.chance.random_range(0..12));
        let before = if world.chance.random_bool(0.85) {
            job.submit(number, task(number, seconds)).await.unwrap();
            wanted.insert(key, number)
        } else {
            job.cancel().await.unwrap();
            wanted.remove(&key)
        };
        let results = job.results().await.unwrap();
        dropped.extend(before.map(|number| (number, results.iter().any(|it| it.0 == number))));
        match world.chance.random_range(0..12) {
            0 => world.cluster.lose_master(),
            1 => world.cluster.crash(),
            2 => {
                world.stop_host().await;
                world.pass(20).await;
                world.start_host(None).await;
            }
            _ => {}
        }
        let pause = world.chance.random_range(0..3);
        world.pass(pause).await;
    }
    world.loss = 0.0;
    world.cluster.set_crashing(0.0);
    world.pass(90).await;

    let mut results = Vec::new();
    for key in 0..8 {
        results.extend(world.client().get::<Job>(key.to_string()).results().await.unwrap());
    }
    let count = |number| results.iter().filter(|it| **it == (number, Verdict::Succeeded)).count();
    let finished =
        |number| world.attempts(number).iter().filter(|state| **state == Finished).count();
    let properties = [
        (world.attempts(99).is_empty(), "tasks get only deployed secrets"),
        (
            wanted.values().all(|number| !world.attempts(*number).contains(&Killed)),
            "only unwanted tasks are killed",
        ),
        ((0..60).all(|number| finished(number) <= 1), "finished tasks never restart"),
        (
            dropped.iter().all(|(number, had_result)| count(*number) == usize::from(*had_result)),
            "no result follows a cancellation",
        ),
        (
            results.iter().all(|(number, _)| finished(*number) == 1),
            "each result is that of its own task",
        ),
        (wanted.values().all(|number| count(*number) == 1), "each feasible task has one result"),
        (world.cluster.framework().is_empty(), "an idle program has no tasks"),
    ];
    properties.into_iter().find(|(holds, _)| !holds).map_or(Ok(()), |(_, property)| Err(property))
}

/// Works off tasks with `at_most_once` through outages, removals and restarts. Returns the violated property.
async fn check_at_most_once(world: &mut World) -> Result<(), &'static str> {
    const ROUNDS: u32 = 8;
    const TASKS: u32 = 5;
    world.loss = 0.2;
    for round in 0..ROUNDS {
        // Three run at a time, so the others start during the event.
        for number in round * TASKS..(round + 1) * TASKS {
            let seconds = world.chance.random_range(0..4);
            world.submit(number, task(number, seconds).cpus(4.0).at_most_once()).await;
        }
        world.pass(1).await;
        // A removal is an outage with `--tasks=false`.
        let [has_outage, turns_off, restarts] = [1, 2, 4].map(|bit| round & bit != 0);
        if has_outage {
            world.stop_host().await;
            let seconds = world.chance.random_range(1..8);
            world.pass(seconds).await;
        }
        if turns_off {
            world.terms = None;
            world.exchange().await;
            let seconds = world.chance.random_range(0..3);
            world.pass(seconds).await;
        }
        if restarts {
            world.cluster.crash();
        }
        if has_outage {
            world.start_host(None).await;
        }
        world.terms = Some(terms());
        world.pass(3).await;
    }
    world.loss = 0.0;
    world.pass(60).await;
    for number in 0..ROUNDS * TASKS {
        match (&world.attempts(number)[..], &world.verdicts(number).await[..]) {
            ([Finished], [Verdict::Succeeded]) | ([_], [Verdict::Lost]) => {}
            ([_], _) => return Err("each task has one true result"),
            _ => return Err("each task starts once"),
        }
    }
    world.cluster.crash();
    let launcher = world.cluster.framework();
    (launcher.is_empty() && launcher.unreported.is_empty()).then_some(()).ok_or("no record is left")
}

/// Returns true if a check fails with a planted fault.
fn is_found(
    seed: u64,
    planted: Planted,
    check: impl AsyncFnOnce(&mut World) -> Result<(), &'static str> + std::panic::UnwindSafe,
) -> bool {
    match std::panic::catch_unwind(move || simulate(seed, Some(planted), check)) {
        Ok(checked) => checked.is_err(),
        // The simulated master panics if a task id is used again.
        Err(panic) => panic.downcast::<String>().unwrap().ends_with("is launched twice"),
    }
}

#[test]
fn at_most_once_holds_by_seed() {
    for seed in libproc::sim::seeds(6) {
        assert_eq!(simulate(seed, None, check_at_most_once), Ok(()), "seed {seed}");
    }
}

#[test]
fn properties_hold_by_seed() {
    for seed in libproc::sim::seeds(12) {
        assert_eq!(simulate(seed, None, check_properties), Ok(()), "seed {seed}");
    }
}

#[test]
fn each_planted_fault_is_found() {
    use Planted::*;
    for planted in [AnswerFromMemory, SilenceIsEmpty, NoSecondScan, MatchByName, TrustTheAnswer] {
        assert!((0..30).any(|seed| is_found(seed, planted, check_properties)), "{planted:?}");
    }
    assert!((0..6).any(|seed| is_found(seed, RemovalForgets, check_at_most_once)));
}
