//! Priorities, dependencies and preferred agents.

use std::time::Duration;

use types::{CommandInfo, ExecutorId, ExecutorInfo, Offer, Resources};

use super::*;
use crate::calls::Call;
use crate::keeping::Kept;
use crate::task::Task;
use crate::testing::{Stage, offer};
use crate::work::{Policy, Worker};

const SECOND: Duration = Duration::from_secs(1);
const NUMBERS: [&str; 9] = ["1", "2", "3", "4", "5", "6", "7", "8", "9"];

/// Squares numbers, and adds them up when all are squared.
struct Squares(WorkQueue<()>);

impl Squares {
    fn new() -> Squares {
        let policy = Policy { losses_max: 1_000, ..Policy::default() };
        Squares(WorkQueue::new("squares").policy(policy).keep_results())
    }

    fn sum(&self) -> Option<&[u8]> {
        Some(&self.0.get("sum")?.ended()?.data)
    }
}

impl Worker for Squares {
    type Work = ();

    fn queue(&self) -> &WorkQueue<()> {
        &self.0
    }

    fn queue_mut(&mut self) -> &mut WorkQueue<()> {
        &mut self.0
    }

    fn on_started(&mut self, kept: Kept, calls: &mut Calls) -> Result<(), state::Error> {
        assert!(kept.is_empty());
        for number in NUMBERS {
            self.0.add(number, (), calls);
        }
        let added = self.0.add_after("sum", (), NUMBERS, calls);
        assert!(added.is_ok());
        Ok(())
    }

    fn task(&self, item: &WorkItem<()>, _: &Offer) -> Option<Task> {
        let squares = self.0.dependencies(&item.id);
        let squares: Vec<Vec<u8>> =
            squares.map(|square| square.ended().unwrap().data.clone()).collect();
        let data = match squares.len() {
            0 => item.id.clone().into_bytes(),
            _ => squares.join(&b' '),
        };
        let id = ExecutorId::new("calculator").unwrap();
        let executor = ExecutorInfo::custom(id, CommandInfo::default());
        let need = Resources::new().cpus(1.0);
        Some(Task::new(&need).executor(executor).data(data))
    }

    fn on_idle(&mut self, calls: &mut Calls) {
        calls.stop();
    }
}

#[test]
fn results_reach_the_items_after_them_despite_crashes() {
    for seed in 0..50 {
        let mut stage = Stage::new(seed, Squares::new)
            .agent("a", Resources::new().cpus(3.0))
            .agent("b", Resources::new().cpus(3.0))
            .commands(|_| "sleep 5")
            .results(|task| {
                let text = std::str::from_utf8(&task.data).unwrap();
                let numbers: Vec<u32> = text.split(' ').map(|it| it.parse().unwrap()).collect();
                let result = match numbers[..] {
                    [number] => number * number,
                    _ => numbers.iter().sum(),
                };
                result.to_string().into_bytes()
            })
            .crashing(0.05);
        stage.run(7 * SECOND);
        stage.lose_agent("a");
        stage.run(600 * SECOND);
        assert!(stage.has_stopped(), "seed {seed}");
        assert_eq!(stage.framework().sum(), Some(&b"285"[..]), "seed {seed}");
    }
}

/// Launches items on an agent with room for `cpus` tasks, and returns their ids.
fn launch<T>(queue: &mut WorkQueue<T>, cpus: f64, calls: &mut Calls) -> Vec<String> {
    let need = Resources::new().cpus(1.0);
    let offers = vec![offer("agent", Resources::new().cpus(cpus))];
    calls.take();
    queue.on_offers(offers, calls, |_, _| Some(Task::command("x", &need)));
    let called = calls.take();
    let tasks = called.iter().flat_map(Call::tasks);
    tasks.map(|task| task.name.clone()).collect()
}

#[test]
fn urgent_items_start_first() {
    let (mut queue, mut calls) = (WorkQueue::new("q").priority(|work| *work), Calls::default());
    for (id, priority) in [("a", 0), ("b", 9), ("c", 9), ("d", -1)] {
        queue.add(id, priority, &mut calls);
    }
    queue.change("d", |priority| *priority = 10, &mut calls);
    assert_eq!(launch(&mut queue, 3.0, &mut calls), ["d", "b", "c"]);
    assert_eq!(queue.demand(), 1);
}

#[test]
fn items_end_with_those_that_they_wait_for_and_restart_with_them() {
    let (mut queue, mut calls) = (WorkQueue::new("q"), Calls::default());
    queue.add("a", (), &mut calls);
    for (id, other) in [("b", "a"), ("c", "b")] {
        assert_eq!(queue.add_after(id, (), [other], &mut calls), Ok(true));
    }
    assert_eq!(queue.demand(), 1);
    let lines =
        ["1 item waits for free resources", "b waits for a to succeed, and 1 more for others"];
    assert_eq!(queue.waits(), lines);
    let requests = queue.requests(|_| Resources::new().cpus(1.0));
    let waits_for = requests.iter().map(|it| it.waits_for.as_deref());
    let expected = [None, Some("a to succeed"), Some("b to succeed")];
    assert_eq!(waits_for.collect::<Vec<_>>(), expected);
    let events = queue.kill("a", &mut calls);
    let told: Vec<_> = events.iter().map(ToString::to_string).collect();
    let expected = [
        "a has ended: killed before it started",
        "b has ended: a has not succeeded",
        "c has ended: b has not succeeded",
    ];
    assert_eq!((told.as_slice(), queue.open()), (&expected.map(String::from)[..], 0));
    let failed = Err(DependencyError::Failed("a".to_owned()));
    assert_eq!(queue.add_after("d", (), ["a"], &mut calls), failed);
    let unknown = Err(DependencyError::Unknown("x".to_owned()));
    assert_eq!(queue.add_after("d", (), ["x"], &mut calls), unknown);
    assert!(queue.restart("c", &mut calls));
    assert_eq!((queue.open(), queue.demand()), (3, 1));
    queue.remove("a", &mut calls);
    assert_eq!(launch(&mut queue, 3.0, &mut calls), ["b"]);
}

#[test]
fn restarted_item_holds_back_those_after_it() {
    let (mut queue, mut calls) = (WorkQueue::new("q"), Calls::default());
    queue.add("map", (), &mut calls);
    queue.add_after("reduce", (), ["map"], &mut calls).unwrap();
    let finish = |queue: &mut WorkQueue<()>, calls: &mut Calls| {
        assert_eq!(launch(queue, 3.0, calls), ["map"]);
        let task_id = queue.task_id("map").unwrap();
        let finished = crate::testing::update(&task_id, types::TaskState::Finished);
        queue.on_update(&finished, calls);
    };
    finish(&mut queue, &mut calls);
    assert_eq!(queue.demand(), 1);
    assert!(queue.restart("map", &mut calls), "its result was lost");
    finish(&mut queue, &mut calls);
    assert_eq!(launch(&mut queue, 3.0, &mut calls), ["reduce"]);
}

#[test]
fn tasks_wait_for_preferred_agents_for_a_limited_time() {
    let need = Resources::new().cpus(1.0);
    let launched = |at_ms: u64, hostname: &str| {
        let mut queue = WorkQueue::new("q");
        let mut calls = Calls::default().at(1_000);
        queue.add("a", (), &mut calls);
        let mut calls = calls.at(at_ms);
        calls.take();
        let offer = Offer { hostname: hostname.to_owned(), ..offer("agent", need.clone()) };
        queue.on_offers(vec![offer], &mut calls, |_, _| {
            Some(Task::command("x", &need).near(["near"], 3 * SECOND))
        });
        match &calls.take()[..] {
            [Call::Store { .. }, Call::Accept { .. }] => None,
            [Call::Decline { filters, .. }] => Some(filters.refuse),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(launched(2_000, "near"), None);
    assert_eq!(launched(2_000, "far"), Some(2 * SECOND));
    assert_eq!(launched(4_000, "far"), None);
}

#[test]
fn restart_revives_the_items_that_have_ended_with_it() {
    let (mut queue, mut calls) = (WorkQueue::new("q"), Calls::default());
    let items: [(&str, &[&str]); 6] = [
        ("build", &[]),
        ("lint", &[]),
        ("test", &["build"]),
        ("deploy", &["build", "test"]),
        ("publish", &["build", "lint"]),
        ("unwanted", &["build"]),
    ];
    for (id, others) in items {
        queue.add_after(id, (), others, &mut calls).unwrap();
    }
    for id in ["unwanted", "build", "lint"] {
        queue.kill(id, &mut calls);
    }
    let open = |queue: &WorkQueue<()>| {
        let open = queue.items().filter(|item| item.ended().is_none());
        open.map(|item| item.id.clone()).collect::<Vec<_>>()
    };
    assert!(queue.restart("build", &mut calls));
    assert_eq!(open(&queue), ["build", "test", "deploy"]);
    assert_eq!((queue.open(), queue.demand()), (3, 1));
    assert!(queue.restart("lint", &mut calls));
    assert_eq!(open(&queue), ["build", "lint", "test", "deploy", "publish"]);
}

/// Runs items with a priority, a number of CPUs, and a duration in seconds.
struct Batch(WorkQueue<(i32, u32, u64)>);

impl Worker for Batch {
    type Work = (i32, u32, u64);

    fn queue(&self) -> &WorkQueue<Self::Work> {
        &self.0
    }

    fn queue_mut(&mut self) -> &mut WorkQueue<Self::Work> {
        &mut self.0
    }

    fn task(&self, item: &WorkItem<Self::Work>, offer: &Offer) -> Option<Task> {
        let (_, cpus, seconds) = item.work;
        let need = Resources::new().cpus(f64::from(cpus));
        let task = Task::command(format!("sleep {seconds}"), &need);
        task.fits(offer).then_some(task)
    }
}

/// Returns agents with four CPUs, on which `first` runs, then an urgent item with `cpus` waits, and small ones behind
/// it.
fn overtaken(agents: u32, first: (u32, u64), cpus: u32, small: u64) -> Stage<Batch> {
    let make = || Batch(WorkQueue::new("q").priority(|work: &(i32, u32, u64)| work.0));
    let add = |stage: Stage<Batch>, number| {
        stage.agent(&format!("n{number}"), Resources::new().cpus(4.0))
    };
    let mut stage = (0..agents).fold(Stage::new(1, make), add);
    stage.visit(|batch, calls| {
        batch.0.push((0, first.0, first.1), calls);
        for number in 0..small {
            batch.0.push((0, 1, 7 + number * 5 % 7), calls);
        }
    });
    stage.run(SECOND);
    stage.visit(|batch, calls| batch.0.add("large", (1, cpus, 1), calls));
    stage
}

#[test]
fn large_item_starts_despite_a_stream_of_small_ones() {
    for (agents, small) in [(1, 400), (5, 400), (1, 2 * TRIED_MAX as u64)] {
        let mut stage = overtaken(agents, (1, 9), 4, small);
        let has_ended = |batch: &Batch| batch.0.get("large").unwrap().ended().is_some();
        assert!(stage.until(30 * SECOND, has_ended), "{agents} {small}");
    }
}

#[test]
fn offer_is_used_for_the_item_that_it_names() {
    let (mut queue, mut calls) = (WorkQueue::<f64>::new("q"), Calls::default());
    for (id, cpus) in [("retried", 1.0), ("large", 4.0)] {
        queue.add(id, cpus, &mut calls);
    }
    let mut offer = crate::testing::offer("n1", Resources::new().cpus(4.0));
    offer.request = serde_json::from_str(r#"{"request": "large", "count": 1}"#).unwrap();
    queue.on_offers(vec![offer], &mut calls, |item, _| {
        Some(Task::command("true", &Resources::new().cpus(item.work)))
    });
    let is_launched = |id| queue.get(id).unwrap().launch().is_some();
    assert_eq!((is_launched("retried"), is_launched("large")), (false, true));
}

#[test]
fn no_agent_is_kept_for_an_item_that_cannot_start() {
    for (first, cpus) in [((1, 9), 5), ((1, 1_000_000), 4)] {
        let mut stage = overtaken(1, first, cpus, 30);
        assert!(stage.until(130 * SECOND, |batch| batch.0.open() <= 2));
        stage.run(20 * SECOND);
        assert_eq!(stage.tasks().len(), 31);
    }
}

#[test]
fn agent_is_released_if_an_overtaking_item_does_not_end() {
    let mut stage = overtaken(1, (1, 9), 4, 0);
    stage.run(SECOND);
    stage.visit(|batch, calls| batch.0.add("endless", (0, 1, 1_000_000), calls));
    stage.run(20 * SECOND);
    stage.visit(|batch, calls| batch.0.add("small", (0, 1, 1), calls));
    let has_ended = |batch: &Batch| batch.0.get("small").unwrap().ended().is_some();
    assert!(!stage.until(1_700 * SECOND, has_ended));
    assert!(stage.until(200 * SECOND, has_ended));
}
