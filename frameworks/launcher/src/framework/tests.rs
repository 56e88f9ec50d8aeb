//! A launcher on a simulated cluster, with a model of its program.

use durable::tasks::Task;
use proptest::prelude::*;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use sdk::testing::Stage as Cluster;
use types::{Resources, TaskState};

use super::*;
use crate::terms::tests::terms;

const SECOND: Duration = Duration::from_secs(1);

pub(super) fn cluster(seed: u64) -> Cluster<Launcher> {
    let room = Resources::new().cpus(4.0).mem_mib(4096);
    let cluster = Cluster::new(seed, || Launcher::new("retz", Arc::default()));
    ["a", "b", "c"].into_iter().fold(cluster, |cluster, name| cluster.agent(name, room.clone()))
}

pub(super) fn added(number: u32, name: Option<&str>, task: Task) -> Added {
    Added {
        id: format!("0/80/{number:032x}"),
        entity: "job/1".into(),
        name: name.map(Into::into),
        task,
        attempts: 0,
        is_watched: false,
    }
}

/// The store of a program.
#[derive(Default)]
struct Program {
    tasks: BTreeMap<String, Added>,
    results: BTreeMap<String, Verdict>,
    /// `None`: it has no scheduler. Otherwise that accepts only offers of this machine.
    only_on: Option<&'static str>,
}

impl Program {
    fn run(&mut self, added: Added) -> String {
        let id = added.id.clone();
        self.tasks.insert(id.clone(), added);
        id
    }

    fn answer(&mut self, report: &Report) -> Orders {
        for Event { id, started, exit, .. } in &report.events {
            if let Some((task, started)) = self.tasks.get_mut(id).zip(started.as_ref()) {
                task.attempts = started.attempt;
            }
            if let Some(exit) = exit.as_ref().filter(|_| self.tasks.remove(id).is_some()) {
                self.results.insert(id.clone(), exit.verdict);
            }
        }
        let gone = |ids: &[String]| {
            ids.iter().filter(|id| !self.tasks.contains_key(*id)).cloned().collect()
        };
        let is_known = |id| {
            [&report.waiting, &report.begun, &report.stopping].iter().any(|ids| ids.contains(id))
        };
        let mut accepted = Vec::new();
        if let Some(offers) = &report.offers {
            let right =
                offers.all().into_iter().filter(|offer| Some(&*offer.hostname) == self.only_on);
            // More than fit, and also tasks that are running.
            accepted.extend(
                right.flat_map(|offer| self.tasks.keys().map(move |id| (id.clone(), offer.number))),
            );
        }
        Orders {
            confirmed: report.events.iter().map(|event| event.id.clone()).collect(),
            forgotten: gone(&report.begun),
            withdrawn: gone(&report.waiting),
            added: self.tasks.values().filter(|task| !is_known(&task.id)).cloned().collect(),
            has_scheduler: self.only_on.is_some(),
            accepted,
            ..Orders::default()
        }
    }

    /// Exchanges one report. The answer arrives after a delay. `None`: it is lost.
    fn exchange(&mut self, cluster: &mut Cluster<Launcher>, delay: Option<Duration>) {
        let crashes = cluster.crashes();
        let report = cluster.visit(|launcher, calls| {
            launcher.set_terms(Some(terms()), calls);
            launcher.report(calls).0
        });
        let orders = self.answer(&report);
        cluster.run(delay.unwrap_or(SECOND));
        if delay.is_some() && cluster.crashes() == crashes {
            cluster.visit(|launcher, calls| launcher.obey(&report.events, orders, calls));
        }
    }

    fn serve(&mut self, cluster: &mut Cluster<Launcher>, seconds: u32) {
        (0..4 * seconds).for_each(|_| self.exchange(cluster, Some(SECOND / 4)));
    }
}

/// Returns the states of all attempts of a task.
fn states(cluster: &Cluster<Launcher>, id: &str) -> Vec<TaskState> {
    cluster
        .tasks()
        .iter()
        .filter(|(task_id, _)| task_id.as_str().contains(key(id)))
        .map(|(_, it)| it.state)
        .collect()
}

#[test]
fn each_wanted_task_finishes_once_despite_crashes_silence_and_lost_answers() {
    for seed in libproc::sim::seeds(6) {
        let (mut cluster, mut chance) = (cluster(seed).crashing(0.03), StdRng::seed_from_u64(seed));
        let (mut program, mut ids, mut cancelled) =
            (Program::default(), Vec::new(), BTreeSet::new());
        for number in 0..60 {
            ids.push(program.run(added(
                number,
                None,
                Task::shell(format!("sleep {}", chance.random_range(0..20))),
            )));
            match chance.random_range(0..20) {
                0 => cluster.lose_master(),
                1 => cluster.run(600 * SECOND),
                2..6 => cancelled.extend(
                    program.tasks.remove(&ids[chance.random_range(0..ids.len())]).map(|it| it.id),
                ),
                _ => {}
            }
            program.exchange(
                &mut cluster,
                chance.random_bool(0.7).then(|| SECOND / chance.random_range(1..9)),
            );
        }
        cluster.set_crashing(0.0);
        program.serve(&mut cluster, 150);
        for id in ids.iter().filter(|id| !cancelled.contains(*id)) {
            assert_eq!(program.results.get(id), Some(&Verdict::Succeeded), "seed {seed}");
            assert_eq!(states(&cluster, id), [TaskState::Finished], "seed {seed}");
        }
        assert!(cluster.tasks().values().all(|task| task.state.is_terminal()), "seed {seed}");
        cluster.crash();
        assert!(cluster.framework().is_empty(), "seed {seed}: a record is left");
    }
}

#[test]
fn replacement_starts_after_the_end_of_the_replaced_task() {
    let (mut cluster, mut program) = (cluster(1), Program::default());
    let old = program.run(added(1, Some("run"), Task::shell("sleep 1000")));
    program.serve(&mut cluster, 3);
    let new = program.run(added(2, Some("run"), Task::shell("sleep 1")));
    program.serve(&mut cluster, 10);
    assert_eq!(states(&cluster, &new), []);
    program.tasks.remove(&old);
    program.serve(&mut cluster, 10);
    assert_eq!(
        [&old, &new].map(|id| states(&cluster, id)),
        [[TaskState::Killed], [TaskState::Finished]]
    );
}

#[test]
fn tasks_of_a_removed_program_are_killed_and_count_as_lost() {
    let (mut cluster, mut program) = (cluster(1), Program::default());
    let again = program.run(added(1, None, Task::shell("sleep 20")));
    let once = program.run(added(2, None, Task::shell("sleep 20").at_most_once()));
    program.serve(&mut cluster, 3);
    cluster.visit(|launcher, calls| launcher.set_terms(None, calls));
    assert!(cluster.until(10 * SECOND, Launcher::is_empty));
    program.serve(&mut cluster, 30);
    assert_eq!([&again, &once].map(|id| program.results[id]), [Verdict::Succeeded, Verdict::Lost]);
    assert_eq!(states(&cluster, &again), [TaskState::Killed, TaskState::Finished]);
}

#[test]
fn scheduler_gets_only_what_fits_and_holds_no_offer_while_it_is_silent() {
    let (mut cluster, mut program) =
        (cluster(1), Program { only_on: Some("c"), ..Program::default() });
    (0..9)
        .for_each(|number| _ = program.run(added(number, None, Task::shell("sleep 5").cpus(2.0))));
    program.exchange(&mut cluster, Some(SECOND));
    assert!(cluster.until(5 * SECOND, |launcher| !launcher.held.is_empty()));
    assert!(cluster.until(3 * SECOND, |launcher| launcher.held.is_empty()));
    program.serve(&mut cluster, 90);
    assert_eq!((program.results.len(), cluster.tasks().len()), (9, 9));
    assert!(cluster.tasks().values().all(|it| it.task.agent_id.as_str() == "c"));
}

#[test]
fn flood_of_tasks_stays_within_the_limits() {
    for (bytes, secret) in [(0, "db"), (0, "missing"), (60_000, "db")] {
        let mut cluster = Cluster::new(1, || Launcher::new("retz", Arc::default()));
        for round in 0..4 {
            let task = Task::shell("true").env("TEXT", "x".repeat(bytes)).secret("S", secret);
            let added =
                (0..900).map(|number| added(1000 * round + number, None, task.clone())).collect();
            cluster.visit(|launcher, calls| {
                launcher.set_terms(Some(terms()), calls);
                launcher.obey(&[], Orders { added, ..Orders::default() }, calls);
            });
        }
        let Launcher { tasks, bytes, .. } = cluster.framework();
        assert!(
            (100..=WAITING_MAX).contains(&tasks.len()) && *bytes <= BYTES_MAX,
            "{} {bytes}",
            tasks.len()
        );
    }
}

fn any_id() -> impl Strategy<Value = String> {
    prop_oneof![4 => (0..6_u32).prop_map(|number| format!("0/80/{number:032x}")), 1 => ".{0,70}"]
}

fn any_added() -> impl Strategy<Value = Added> {
    let text =
        || prop_oneof![3 => Just("db".to_owned()), 1 => ".{0,12}", 1 => "tepui.program-key.retz"];
    let cpus = prop_oneof![3 => 0.0..5.0, 1 => any::<f64>()];
    let numbers = (
        cpus,
        prop_oneof![Just(64), any::<u64>()],
        any::<u32>(),
        proptest::option::of(any::<Duration>()),
    );
    let texts = (text(), text(), proptest::option::of(".{0,12}"));
    (any_id(), ".{0,80}", proptest::option::of("[ab]"), numbers, texts).prop_map(
        |(id, entity, name, numbers, texts)| {
            let mut task =
                Task::shell("sleep 2").cpus(numbers.0).mem_mib(numbers.1).retries(numbers.2);
            (task.timeout, task.constraints) = (numbers.3, texts.2.into_iter().collect());
            Added {
                id,
                entity,
                name,
                task: task.secret(texts.0, texts.1),
                attempts: numbers.2,
                is_watched: false,
            }
        },
    )
}

fn any_orders() -> impl Strategy<Value = Orders> {
    let ids = || proptest::collection::vec(any_id(), 0..2);
    let (added, accepted) = (
        proptest::collection::vec(any_added(), 0..8),
        proptest::collection::vec((any_id(), 0..9_u64), 0..8),
    );
    (ids(), ids(), ids(), added, any::<bool>(), accepted).prop_map(
        |(confirmed, forgotten, withdrawn, added, has_scheduler, accepted)| Orders {
            confirmed,
            forgotten,
            withdrawn,
            added,
            has_scheduler,
            accepted,
            ..Orders::default()
        },
    )
}

proptest! {
    #[test]
    fn no_answer_causes_a_panic_or_gains_a_right(answers in proptest::collection::vec(any_orders(), 1..8)) {
        let mut cluster = cluster(1);
        for mut orders in answers {
            // Skips tasks that have ended: they could reuse a task id, which only the simulated master rejects.
            for (id, _) in cluster.tasks().iter().filter(|(_, it)| it.state.is_terminal()) {
                let ended = record::attempt_of(id).map(|(key, ..)| key);
                orders.added.retain(|added| !is_valid(&added.id) || Some(key(&added.id)) != ended);
            }
            cluster.visit(|launcher, calls| {
                launcher.set_terms(Some(terms()), calls);
                let events = launcher.report(calls).0.events;
                launcher.obey(&events, orders, calls);
            });
            cluster.run(SECOND);
        }
        for launched in cluster.tasks().values() {
            let text = format!("{:?}", launched.task);
            prop_assert!(text.contains(r#"user: Some("ada")"#), "{text}");
            prop_assert!(!text.contains(r#"name: "tepui.program-key"#), "{text}");
        }
        cluster.visit(|launcher, calls| launcher.set_terms(None, calls));
        prop_assert!(cluster.until(60 * SECOND, Launcher::is_empty));
        prop_assert_eq!((cluster.framework().bytes, cluster.framework().named.len()), (0, 0));
    }
}
