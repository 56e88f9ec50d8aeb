//! Properties of work items under random faults, and single decisions.

use std::collections::BTreeMap;
use std::time::Duration;

use types::{CommandInfo, ExecutorId, ExecutorInfo, Offer, Resources, TaskState};

use super::*;
use crate::attempt::Verdict;
use crate::calls::{Call, Calls};
use crate::framework::{Framework, Subscribed, TaskUpdate};
use crate::keeping::Kept;
use crate::placement::{Constraint, Preference};
use crate::post_mortem::FailedTask;
use crate::retry::Retries;
use crate::rolling::Rollout;
use crate::task::Task;
use crate::testing::{Played, Stage, offer, update};

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3_600);

/// Runs commands, and remembers what happened since the last restart.
struct Commands {
    queue: WorkQueue<String>,
    events: Vec<WorkEvent>,
}

fn policy() -> Policy {
    Policy {
        retries: Retries { most: 1_000, longest: 5 * SECOND, ..Retries::default() },
        losses_max: 1_000,
        ..Policy::default()
    }
}

impl Commands {
    fn new(policy: Policy) -> Commands {
        Commands { queue: WorkQueue::new("commands").policy(policy), events: Vec::new() }
    }
}

impl Framework for Commands {
    fn on_restored(&mut self, mut kept: Kept, calls: &mut Calls) -> Result<(), state::Error> {
        self.queue.on_restored(&mut kept, calls)?;
        assert!(kept.is_empty());
        Ok(())
    }

    fn on_subscribed(&mut self, _: Subscribed, calls: &mut Calls) {
        self.queue.on_subscribed(calls);
    }

    fn demand(&self) -> Option<u64> {
        Some(self.queue.demand())
    }

    fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
        let need = Resources::new().cpus(1.0);
        self.queue.on_offers(offers, calls, |item, _| Some(Task::command(&item.work, &need)));
    }

    fn on_update(&mut self, update: TaskUpdate, calls: &mut Calls) {
        self.events.extend(self.queue.on_update(&update, calls));
    }

    fn on_timer(&mut self, token: u64, calls: &mut Calls) {
        self.events.extend(self.queue.on_timer(token, calls));
    }
}

fn stage(seed: u64, policy: Policy) -> Stage<Commands> {
    let room = || Resources::new().cpus(4.0);
    Stage::new(seed, move || Commands::new(policy))
        .agent("a", room())
        .agent("b", room())
        .agent("c", room())
}

/// Adds an item, and retries until it is stored.
fn add(stage: &mut Stage<Commands>, id: &str, command: &str) {
    while stage.framework().queue.get(id).is_none() {
        stage.visit(|it, calls| it.queue.add(id, command.to_owned(), calls));
    }
}

/// Returns how many tasks of each item have finished.
fn finished(stage: &Stage<Commands>) -> BTreeMap<String, u32> {
    let mut finished = BTreeMap::new();
    for (id, actual) in stage.tasks() {
        if actual.state == TaskState::Finished {
            let item = stage.framework().queue.of_task(id).unwrap();
            *finished.entry(item.id.clone()).or_insert(0) += 1;
        }
    }
    finished
}

#[test]
fn every_item_succeeds_once_despite_crashes() {
    use rand::Rng as _;
    for seed in 0..100 {
        let mut stage = stage(seed, policy()).crashing(0.05).script(|_, rng| Played {
            after: Duration::from_millis(rng.random_range(0..20_000)),
            end: match rng.random_range(0..5) {
                0 => TaskState::Failed,
                _ => TaskState::Finished,
            },
        });
        for number in 0..20 {
            add(&mut stage, &format!("ü /{number}"), "any");
        }
        stage.run(5 * SECOND);
        stage.lose_agent("b");
        stage.run(5 * SECOND);
        stage.lose_master();
        let done = stage.until(HOUR, |it| it.queue.open() == 0);
        assert!(done, "seed {seed}: {:?}", stage.framework().queue);
        assert!(stage.crashes() > 0);
        let finished = finished(&stage);
        assert_eq!(finished.len(), 20, "seed {seed}");
        assert!(finished.values().all(|times| *times == 1), "seed {seed}");
        let mut items = stage.framework().queue.items();
        assert!(items.all(|item| item.ended().unwrap().is_success()));
    }
}

#[test]
fn failed_item_is_retried_after_growing_pauses() {
    let retries = Retries { most: 3, first: 10 * SECOND, ..Retries::default() };
    let mut stage = stage(1, Policy { retries, ..Policy::default() });
    add(&mut stage, "bad", "exit 3");
    stage.run(5 * SECOND);
    stage.set_clock(HOUR); // pauses do not depend on the system's clock
    assert!(stage.until(HOUR, |it| it.queue.open() == 0));
    let launched: Vec<_> = stage.tasks().values().map(|it| it.launched_ms).collect();
    let pauses = launched.windows(2).map(|pair| (pair[1] - pair[0]) / 1_000);
    assert_eq!(pauses.collect::<Vec<_>>(), [10, 20, 40]);
    let last = stage.framework().events.last().unwrap();
    assert!(matches!(last, WorkEvent::Ended { id, result } if id == "bad" && !result.is_success()));
    assert!(stage.visit(|it, calls| it.queue.restart("bad", calls)));
    assert_eq!(stage.framework().queue.demand(), 1);
}

#[test]
fn removed_item_does_not_keep_running() {
    for seed in 0..50 {
        let mut stage = stage(seed, policy());
        add(&mut stage, "long", "sleep 3000");
        stage.run(SECOND);
        stage.set_crashing(0.5);
        while stage.framework().queue.get("long").is_some() {
            stage.visit(|it, calls| it.queue.remove("long", calls));
        }
        stage.set_crashing(0.0);
        add(&mut stage, "long", "sleep 3000");
        stage.run(10 * SECOND);
        let states: Vec<_> = stage.tasks().values().map(|it| it.state).collect();
        assert_eq!(states, [TaskState::Killed, TaskState::Running], "{seed}");
    }
}

#[test]
fn killed_item_ends_even_if_the_framework_crashes() {
    for seed in 0..50 {
        let mut stage = stage(seed, policy()).crashing(0.3);
        add(&mut stage, "long", "sleep 3000");
        let is_killed = |stage: &Stage<Commands>| {
            let item = stage.framework().queue.get("long").unwrap();
            item.ended().is_some() || item.launch().is_some_and(Launch::is_ending)
        };
        while !is_killed(&stage) {
            stage.run(SECOND);
            stage.visit(|it, calls| it.queue.kill_with_grace("long", SECOND, calls));
        }
        assert!(stage.until(HOUR, |it| it.queue.open() == 0), "seed {seed}");
        let item = stage.framework().queue.get("long").unwrap();
        assert_eq!(item.ended().unwrap().verdict, Verdict::Killed);
    }
}

/// Launches the item `a` on an offer, and returns its task.
fn launch(queue: &mut WorkQueue<u32>, calls: &mut Calls) -> TaskId {
    let need = Resources::new().cpus(1.0);
    let offers = vec![offer("agent-1", need.clone())];
    queue.on_offers(offers, calls, |_, _| Some(Task::command("x", &need)));
    calls.take();
    queue.task_id("a").unwrap()
}

#[test]
fn task_of_an_unreachable_agent_is_replaced_and_later_killed() {
    let mut queue = WorkQueue::new("q");
    let mut calls = Calls::default().at(1_000);
    queue.add("a", 1, &mut calls);
    let first = launch(&mut queue, &mut calls);
    assert!(queue.on_update(&update(&first, TaskState::Unreachable), &mut calls).is_empty());
    let token = match calls.take()[..] {
        [Call::After { delay, token }] if delay == Policy::default().unreachable_timeout => token,
        ref other => panic!("{other:?}"),
    };
    let mut calls = calls.at(301_000);
    let events = queue.on_timer(token, &mut calls);
    assert!(matches!(events[..], [WorkEvent::Retrying { .. }]));
    let second = launch(&mut queue, &mut calls);
    assert_ne!(first, second);
    queue.on_update(&update(&first, TaskState::Running), &mut calls);
    assert!(matches!(&calls.take()[..], [Call::Kill { task_id, .. }] if *task_id == first));
    queue.on_update(&update(&first, TaskState::Finished), &mut calls);
    assert!(queue.get("a").unwrap().launch().is_some());
    let events = queue.on_update(&update(&second, TaskState::Finished), &mut calls);
    assert!(matches!(&events[..], [WorkEvent::Ended { result, .. }] if result.is_success()));
}

#[test]
fn item_that_must_not_run_twice_is_not_repeated_after_a_loss() {
    let once = Policy { at_most_once: true, ..Policy::default() };
    let mut queue = WorkQueue::new("q");
    let mut calls = Calls::default();
    queue.add_with("a", 1, once, &mut calls);
    let task_id = launch(&mut queue, &mut calls);
    let events = queue.on_update(&update(&task_id, TaskState::Gone), &mut calls);
    assert!(
        matches!(&events[..], [WorkEvent::Ended { result, .. }] if result.verdict == Verdict::Lost)
    );
}

#[test]
fn last_line_of_standard_error_explains_the_end() {
    let mut queue = WorkQueue::new("q");
    let mut calls = Calls::default();
    queue.add_with("a", 1, no_retries(), &mut calls);
    let task_id = launch(&mut queue, &mut calls);
    let failed = FailedTask {
        update: TaskUpdate { exit_code: Some(1), ..update(&task_id, TaskState::Failed) },
        stderr: Some("Traceback\nno module named x\n".to_owned()),
    };
    queue.on_update(&failed.update, &mut calls);
    let events = queue.on_failed(&failed, &mut calls);
    assert_eq!(events[0].to_string(), "a failed: exited with 1: no module named x");
    let ended = queue.get("a").unwrap().ended().unwrap();
    assert_eq!(ended.reason.as_deref(), Some("exited with 1: no module named x"));
}

fn no_retries() -> Policy {
    Policy { retries: Retries::default(), ..Policy::default() }
}

#[test]
fn items_that_do_not_fit_keep_no_others_waiting() {
    let mut queue = WorkQueue::new("q");
    let mut calls = Calls::default();
    for size in std::iter::repeat_n(9, 5_000).chain([1, 1]) {
        queue.push(size, &mut calls);
    }
    let launched = |queue: &mut WorkQueue<u32>, calls: &mut Calls| {
        calls.take();
        let offers = vec![offer("agent-1", Resources::new().cpus(3.0))];
        queue.on_offers(offers, calls, |item, _| {
            let need = Resources::new().cpus(f64::from(item.work));
            Some(Task::command("x", &need))
        });
        calls.so_far().iter().flat_map(Call::tasks).count()
    };
    let counts = [(); 4].map(|()| launched(&mut queue, &mut calls));
    assert_eq!(counts, [0, 0, 2, 0]);
    let waits = queue.waits();
    assert!(waits[0].ends_with("1999 others wait for an agent with cpus:9 free"));
}

#[test]
fn items_that_wait_for_a_preferred_agent_take_no_place() {
    let rules: [Constraint; 1] = ["hostname:MAX_PER:1".parse().unwrap()];
    let need = Resources::new().cpus(1.0);
    let (mut queue, mut calls) = (WorkQueue::new("q"), Calls::default());
    for hostnames in [vec!["near"], vec![]] {
        queue.push(hostnames, &mut calls);
    }
    let offers = vec![offer("far", Resources::new().cpus(9.0))];
    queue.place(offers, &mut calls, |item, fleet, offers| {
        let chosen = fleet.place(offers, &need, &rules, Preference::First).ok()?;
        let task = Task::command("x", &need).near(item.work.clone(), Duration::from_secs(9));
        Some((chosen, task))
    });
    let calls = calls.take();
    let names = calls.iter().flat_map(Call::tasks).map(|task| &*task.name);
    assert_eq!(names.collect::<Vec<_>>(), ["2"]);
}

#[test]
fn items_are_spread_after_a_restart_too() {
    let rule: Constraint = "rack:MAX_PER:1".parse().unwrap();
    let on = |rack: &str| Offer {
        attributes: format!("rack:{rack}").parse().unwrap(),
        ..offer(&format!("agent-{rack}"), Resources::new().cpus(9.0))
    };
    let need = Resources::new().cpus(1.0);
    let launched = |queue: &mut WorkQueue<u32>, calls: &mut Calls| {
        let rules = std::slice::from_ref(&rule);
        queue.place(vec![on("a"), on("b")], calls, |_, fleet, offers| {
            let chosen = fleet.place(offers, &need, rules, Preference::First).ok()?;
            Some((chosen, Task::command("x", &need)))
        });
        let accepts = calls.so_far().iter().filter_map(|call| match call {
            Call::Accept { .. } => Some(call.tasks().count()),
            _ => None,
        });
        accepts.collect::<Vec<_>>()
    };
    let mut queue = WorkQueue::new("q");
    let mut calls = Calls::default();
    for number in 0..3 {
        queue.push(number, &mut calls);
    }
    assert_eq!(launched(&mut queue, &mut calls), [1, 1]);
    let stored = calls.take().into_iter().filter_map(|call| match call {
        Call::Store { name, value } => Some((name, value)),
        _ => None,
    });
    let mut restarted = WorkQueue::new("q");
    let mut kept: Kept = stored.collect();
    restarted.on_restored(&mut kept, &mut calls).unwrap();
    assert_eq!(restarted.demand(), 1);
    assert!(launched(&mut restarted, &mut calls).is_empty());
}

/// Keeps three servers running.
struct Servers {
    queue: WorkQueue<String>,
    rollout: Rollout<String>,
}

impl Framework for Servers {
    fn on_restored(&mut self, mut kept: Kept, calls: &mut Calls) -> Result<(), state::Error> {
        self.rollout = kept.take("rollout")?.unwrap_or(self.rollout.clone());
        self.queue.on_restored(&mut kept, calls)
    }

    fn on_subscribed(&mut self, _: Subscribed, calls: &mut Calls) {
        self.queue.on_subscribed(calls);
    }

    fn demand(&self) -> Option<u64> {
        Some(self.queue.demand())
    }

    fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
        let need = Resources::new().cpus(1.0);
        self.queue.on_offers(offers, calls, |item, _| {
            Some(Task::command(&item.work, &need).health_command("true"))
        });
    }

    fn on_update(&mut self, update: TaskUpdate, calls: &mut Calls) {
        self.queue.on_update(&update, calls);
    }

    fn on_timer(&mut self, token: u64, calls: &mut Calls) {
        self.queue.on_timer(token, calls);
    }

    fn after_turn(&mut self, calls: &mut Calls) {
        if self.queue.roll_out(&mut self.rollout, calls) {
            calls.store("rollout", &self.rollout);
        }
    }
}

/// Advances the time, while servers become healthy whose command does not contain `sick`. Returns the minimum number of
/// servers that were ready.
fn play(stage: &mut Stage<Servers>, seconds: u64) -> usize {
    let mut least = usize::MAX;
    for _ in 0..seconds {
        stage.run(SECOND);
        let running = stage.tasks().values().filter(|it| {
            let command = it.task.command.as_ref().unwrap();
            it.state == TaskState::Running && !command.value.contains("sick")
        });
        let running: Vec<_> = running.map(|it| it.task.task_id.clone()).collect();
        for task_id in running {
            stage.check_health(&task_id, true);
        }
        let instances = stage.framework().queue.instances();
        least = least.min(instances.iter().filter(|it| it.ready).count());
    }
    least
}

fn versions(stage: &Stage<Servers>) -> Vec<String> {
    let instances = stage.framework().queue.instances();
    instances.into_iter().map(|it| it.version).collect()
}

#[test]
fn rolling_update_keeps_servers_healthy_and_rolls_back_a_bad_version() {
    const OLD: &str = "sleep 90000";
    const NEW: &str = "sleep 90001";
    const SICK: &str = "sleep 90002 && echo sick";
    for seed in 0..10 {
        let make = || Servers {
            queue: WorkQueue::new("servers"),
            rollout: Rollout::new(OLD.to_owned(), OLD.to_owned(), 3),
        };
        let mut stage = Stage::new(seed, make)
            .agent("a", Resources::new().cpus(3.0))
            .agent("b", Resources::new().cpus(3.0));
        play(&mut stage, 30);
        assert_eq!(versions(&stage), [OLD; 3]);
        let update = |old: &str, new: &str| {
            let rollout = Rollout::new(old.to_owned(), new.to_owned(), 3);
            rollout.deadline(60 * SECOND)
        };
        let start = |stage: &mut Stage<Servers>, rollout: Rollout<String>| {
            while stage.framework().rollout.version() != rollout.version() {
                let rollout = rollout.clone();
                stage.visit(move |it, calls| {
                    calls.store("rollout", &rollout);
                    it.rollout = rollout;
                });
            }
        };
        stage.set_crashing(0.01);
        start(&mut stage, update(OLD, NEW));
        assert!(play(&mut stage, 120) >= 3, "seed {seed}");
        assert_eq!(versions(&stage), [NEW; 3]);
        start(&mut stage, update(NEW, SICK));
        assert!(play(&mut stage, 600) >= 3, "seed {seed}");
        assert_eq!(versions(&stage), [NEW; 3]);
    }
}

#[test]
fn first_task_leaves_room_for_its_executor() {
    let cpus = |count: f64| Resources::new().cpus(count);
    let id = ExecutorId::new("executor").unwrap();
    let mut executor = ExecutorInfo::custom(id.clone(), CommandInfo::default());
    executor.resources = cpus(1.0);
    let (mut queue, mut calls) = (WorkQueue::new("queue"), Calls::default());
    for _ in 0..9 {
        queue.push((), &mut calls);
    }
    let mut launch = |offer: Offer| {
        calls.take();
        queue.on_offers(vec![offer], &mut calls, |_, _| {
            Some(Task::new(&cpus(1.0)).executor(executor.clone()))
        });
        calls.take().iter().flat_map(Call::tasks).count()
    };
    let mut offered = offer("agent", cpus(3.0));
    assert_eq!(launch(offered.clone()), 2);
    offered.executor_ids.push(id);
    assert_eq!(launch(offered), 3);
}

/// Two queues, and a task of its own, on the same offers.
struct Shared {
    queues: [WorkQueue<String>; 2],
    own: Option<TaskId>,
    retries: usize,
    failures: usize,
}

impl Shared {
    fn new() -> Shared {
        Shared {
            queues: ["first", "second"].map(WorkQueue::new),
            own: None,
            retries: 0,
            failures: 0,
        }
    }
}

impl Framework for Shared {
    fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
        let need = Resources::new().cpus(1.0);
        for queue in &mut self.queues {
            queue
                .on_offers(offers.clone(), calls, |item, _| Some(Task::command(&item.work, &need)));
        }
        for offer in &offers {
            let has_room = calls.left_of(offer).resources.contains(&need);
            if self.own.is_none() && has_room {
                let task = Task::command("sleep 1", &need);
                self.own = calls.accept(offer, [task]).pop();
            }
        }
    }

    fn on_update(&mut self, update: TaskUpdate, calls: &mut Calls) {
        for queue in &mut self.queues {
            let events = queue.on_update(&update, calls);
            let retries = events.iter().filter(|it| matches!(it, WorkEvent::Retrying { .. }));
            self.retries += retries.count();
        }
    }

    fn on_failure(&mut self, _: crate::Failure, _: &mut Calls) {
        self.failures += 1;
    }
}

#[test]
fn queues_share_offers_with_each_other_and_with_other_tasks() {
    let mut stage = Stage::new(1, Shared::new).agent("a", Resources::new().cpus(5.0));
    stage.visit(|shared, calls| {
        for queue in &mut shared.queues {
            for number in 0..6 {
                queue.add(number.to_string(), "sleep 1".to_owned(), calls);
            }
        }
    });
    stage.run(HOUR);
    let shared = stage.framework();
    assert!(shared.queues.iter().all(|queue| queue.open() == 0));
    assert_eq!((stage.tasks().len(), shared.retries), (13, 0));
}

#[test]
fn joined_launches_follow_everything_that_was_stored_for_them() {
    let mut shared = Shared::new();
    let mut calls = Calls::default();
    for queue in &mut shared.queues {
        queue.add("a", "true".to_owned(), &mut calls);
    }
    calls.take();
    let offers = vec![offer("a", Resources::new().cpus(2.0))];
    shared.on_offers(offers, &mut calls);
    let called = calls.take();
    let [Call::Store { .. }, Call::Store { .. }, accept] = &called[..] else {
        panic!("{called:?}");
    };
    assert_eq!(accept.tasks().count(), 2);
    assert_eq!(shared.own, None, "there was no room");
}

#[test]
fn lost_agent_is_reported_to_the_framework() {
    let mut stage = Stage::new(1, Shared::new).agent("a", Resources::new().cpus(1.0));
    stage.run(SECOND);
    assert_eq!(stage.framework().failures, 0);
    stage.lose_agent("a");
    stage.run(SECOND);
    assert_eq!(stage.framework().failures, 1);
}
