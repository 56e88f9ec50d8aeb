//! Scheduled jobs on a simulated cluster with faults. Every scheduled time has exactly one run,
//! which starts in time unless there was a fault.
//!
//! The test checks the properties that Chronos violated in 2015, when it stopped permanently after
//! a partition and lost runs (<https://aphyr.com/posts/326-jepsen-chronos>).

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cluster_sim::{Cluster, Scheduler, Shape, faults, seeds, simulate};
use cron::schedule::Schedule;
use cron::spec::{Missed, Spec, When};
use cron::timetable::{Existing, Limits, Timetable};
use sdk::prelude::*;
use state::{MemoryStorage, State};

const SECOND: Duration = Duration::from_secs(1);
/// Maximum delay of a run.
const EPSILON: Duration = Duration::from_secs(10);
/// Time for which a restarted master waits for the agents of its predecessor, whose state is lost.
const REREGISTRATION: Duration = Duration::from_secs(60);
/// Time an agent may be unreachable before its runs start elsewhere.
const PATIENCE: Duration = Duration::from_secs(30);
/// Maximum time until the cluster works normally after the last fault. A run whose agent was lost together with the
/// master is given up after [`REREGISTRATION`] and [`PATIENCE`]. Then the runs that have waited for it start.
const RECOVERY: Duration = Duration::from_secs(180);

/// Returns a cluster whose master gives up missing agents after [`REREGISTRATION`].
fn shape() -> Shape {
    let master =
        master::Options { agent_reregister_timeout: REREGISTRATION, ..master::Options::default() };
    Shape { master, ..Shape::default() }
}

/// A job and its expected runs.
struct Job {
    spec: Spec,
    times: u64,
}

fn job(name: &str, schedule: (u64, &str), missed: Missed, command: &str) -> Job {
    let (times, period) = schedule;
    let repeating = format!("R{times}//{period}");
    let when = When::Schedule { repeating, zone: None };
    let mut spec = Spec { epsilon: EPSILON, missed, ..Spec::new(name, when, command) };
    spec.task.need = Resources::new().cpus(0.1).mem_mib(32);
    Job { spec, times }
}

/// Returns jobs of about five minutes: one that must run every time, one that skips late runs, and
/// one that depends on the first.
fn jobs() -> Vec<Job> {
    let child = Spec {
        when: When::After(vec!["all".to_owned()]),
        ..job("child", (0, "PT1S"), Missed::All, "sleep 1").spec
    };
    vec![
        job("all", (40, "PT7S"), Missed::All, "sleep 2"),
        job("skip", (60, "PT5S"), Missed::Skip, "sleep 1"),
        Job { spec: child, times: 40 },
    ]
}

fn start(cluster: &Cluster) -> Scheduler<Timetable> {
    let state = State::new(MemoryStorage::default());
    let limits = Limits { patience: PATIENCE, remembered: 100, ..Limits::default() };
    let info = FrameworkInfo::new("cron");
    cluster.start_kept("cron", info, Some(state), move || Timetable::new(limits))
}

async fn add(cluster: &Cluster, cron: &Scheduler<Timetable>) {
    for job in jobs() {
        let name = job.spec.name.clone();
        loop {
            let (spec, name) = (job.spec.clone(), name.clone());
            let asked = cron.ask(move |timetable, calls| {
                drop(timetable.add(spec, Existing::Stays, calls)); // rejected if an earlier attempt succeeded
                timetable.job(&name).is_some()
            });
            if asked.await == Some(true) {
                break;
            }
            cluster.sleep(SECOND).await;
        }
    }
}

/// Waits until all scheduled times have passed and all runs have ended.
async fn all_over(cluster: &Cluster, cron: &Scheduler<Timetable>) {
    for _ in 0..3_600 {
        let done = cron.ask(|timetable, _| {
            let all = timetable.job("all").unwrap();
            let skip = timetable.job("skip").unwrap();
            let child = timetable.job("child").unwrap();
            let over = |job: &cron::job::Job| job.next_ms().is_none() && job.runs.is_empty();
            over(all) && over(skip) && child.runs.is_empty()
        });
        if done.await == Some(true) {
            return;
        }
        cluster.sleep(SECOND).await;
    }
    let state = cron.ask(|timetable, _| format!("{:#?}", timetable.show("all")));
    panic!("unfinished jobs: {}", state.await.unwrap_or_default());
}

/// Returns the runs whose command completed, by job and timestamp. That no attempt runs twice is
/// checked for all frameworks.
fn finished(cluster: &Cluster) -> BTreeMap<String, BTreeSet<u64>> {
    let mut finished: BTreeMap<String, BTreeSet<u64>> = BTreeMap::new();
    cluster.tape("cron", |tape| {
        for (task_id, told) in tape.tasks() {
            if told.last() == Some(TaskState::Finished) {
                let mut parts = task_id.as_str().split(':').skip(1);
                let stamp = parts.next().unwrap().parse().unwrap();
                let name = parts.nth(1).unwrap().to_owned();
                finished.entry(name).or_default().insert(stamp);
            }
        }
    });
    finished
}

/// Checks all schedules. Faults only occurred between `begin` and `end`, in milliseconds since
/// 1970.
async fn check(cluster: &Cluster, cron: &Scheduler<Timetable>, (begin, end): (u64, u64)) {
    let shown = cron.ask(|timetable, _| ["all", "skip", "child"].map(|name| timetable.show(name)));
    let shown = shown.await.unwrap().map(Option::unwrap);
    let finished = finished(cluster);
    let wrong = begin..end + RECOVERY.as_millis() as u64;
    let epsilon_ms = EPSILON.as_millis() as u64;
    for (job, view) in jobs().into_iter().zip(shown) {
        let name = &job.spec.name;
        let done = &finished[name];
        let (ran, missed) = (view.progress.successes, view.progress.missed);
        assert_eq!(done.len() as u64, ran, "{name}: the reported number of runs is correct");
        assert_eq!(ran + missed, job.times, "{name}: no scheduled time was lost");
        let When::Schedule { repeating, .. } = &view.spec.when else {
            assert_eq!(missed, 0, "{name} must not miss a run");
            continue;
        };
        if job.spec.missed == Missed::All {
            assert_eq!(missed, 0, "{name} misses none");
        }
        // Runs that were due while there were no faults must have started in time.
        let schedule = Schedule::parse(repeating, None, 0).unwrap();
        let starts = view.past.iter().map(|past| (past.due_ms, past.started_ms));
        let starts: BTreeMap<u64, Option<u64>> = starts.collect();
        for due_ms in (0..job.times).map(|index| schedule.at(index).unwrap()) {
            if end > 0 && (wrong.contains(&due_ms) || wrong.contains(&(due_ms + epsilon_ms))) {
                continue;
            }
            let started = starts.get(&due_ms).copied().flatten();
            let late = started.map(|started| started.saturating_sub(due_ms));
            let in_time = late.is_some_and(|late| late <= epsilon_ms);
            assert!(in_time, "{name}: the run due at {due_ms} started at {started:?}");
        }
    }
}

fn now_ms() -> u64 {
    libproc::env::unix_ms()
}

#[test]
fn every_scheduled_time_has_a_run_in_time() {
    simulate(1, Shape::default(), async |cluster| {
        let cron = start(&cluster);
        add(&cluster, &cron).await;
        all_over(&cluster, &cron).await;
        check(&cluster, &cron, (0, 0)).await;
        assert_eq!(cluster.truth(|truth| truth.started()), 140);
    });
}

#[test]
fn schedule_continues_after_a_partition() {
    for seed in seeds(1) {
        simulate(seed, shape(), async move |cluster| {
            let cron = start(&cluster);
            add(&cluster, &cron).await;
            cluster.sleep(20 * SECOND).await;
            let begin = now_ms();
            let host = ["cron", "master", "agent-1"][seed as usize % 3];
            cluster.isolate(host);
            cluster.sleep(Duration::from_secs(20 + 10 * (seed % 8))).await;
            cluster.rejoin(host);
            let end = now_ms();
            all_over(&cluster, &cron).await;
            cluster.settle().await;
            check(&cluster, &cron, (begin, end)).await;
        });
    }
}

#[test]
fn schedule_survives_crashes_of_scheduler_and_master() {
    for seed in seeds(1) {
        simulate(seed, shape(), async move |cluster| {
            let cron = start(&cluster);
            add(&cluster, &cron).await;
            let begin = now_ms();
            for round in 0..8 {
                let host = ["cron", "cron", "master"][round % 3];
                cluster.sleep(Duration::from_millis(3_000 + 370 * round as u64)).await;
                cluster.crash(host).await;
                cluster.sleep(Duration::from_millis(500 + 100 * (seed % 50))).await;
                cluster.restart(host).await;
            }
            let end = now_ms();
            all_over(&cluster, &cron).await;
            cluster.settle().await;
            check(&cluster, &cron, (begin, end)).await;
            let started = cluster.truth(|truth| truth.started());
            let done: usize = finished(&cluster).values().map(BTreeSet::len).sum();
            assert_eq!(started, done as u64, "no agent was lost, so there are no retries");
        });
    }
}

#[test]
fn scheduler_that_crashes_while_it_submits_runs_loses_and_repeats_none() {
    for seed in seeds(1) {
        simulate(seed, shape(), async move |cluster| {
            let cron = start(&cluster);
            add(&cluster, &cron).await;
            let begin = now_ms();
            for round in 0..12 {
                // Runs of `all` are due every seven seconds. The delays cover storing a run, launching
                // it, and the first update of its task.
                let due = cron.ask(|timetable, _| timetable.job("all")?.next_ms());
                let Some(due_ms) = due.await.flatten() else {
                    break;
                };
                let until = due_ms.saturating_sub(now_ms()) + round * (1 + seed % 5);
                cluster.sleep(Duration::from_millis(until)).await;
                cluster.crash("cron").await;
                cluster.restart("cron").await;
                cluster.sleep(SECOND).await;
            }
            let end = now_ms();
            all_over(&cluster, &cron).await;
            cluster.settle().await;
            check(&cluster, &cron, (begin, end)).await;
            let started = cluster.truth(|truth| truth.started());
            let done: usize = finished(&cluster).values().map(BTreeSet::len).sum();
            assert_eq!(started, done as u64, "no run was repeated");
        });
    }
}

#[test]
fn every_scheduled_time_runs_once_despite_random_faults() {
    for seed in seeds(1) {
        simulate(seed, shape(), async move |cluster| {
            let cron = start(&cluster);
            add(&cluster, &cron).await;
            let begin = now_ms();
            let masters = cluster.shape().master_hosts();
            let others = ["agent-1", "agent-2", "agent-3", "cron"].map(str::to_owned);
            let episodes = faults::episodes(seed, &masters, &others, 8, 60 * SECOND);
            faults::play(&cluster, &episodes).await;
            cluster.heal().await;
            let end = now_ms();
            all_over(&cluster, &cron).await;
            check(&cluster, &cron, (begin, end)).await;
        });
    }
}
