//! The job queue on a simulated cluster with faults. No job is lost, and no run is started twice
//! except as a retry.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::collections::BTreeMap;
use std::time::Duration;

use api::explain::ExplainQuery;
use api::master::Explain;
use cluster_sim::{Cluster, Scheduler, Shape, faults, seeds, simulate};
use jobs::ids::JobId;
use jobs::job::Outcome;
use jobs::queue::{Limits, Queue};
use jobs::spec::{After, Array, Command, JobRef, On, Spec};
use sdk::prelude::*;
use sdk::{TaskSpec, merge_requests};
use state::{MemoryStorage, State};
use types::Priority;

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3_600);

fn limits() -> Limits {
    Limits { patience: Duration::from_secs(30), ..Limits::default() }
}

/// Returns a small workflow: an array, a job that depends on it, and another array that depends on
/// that job.
fn flow() -> Vec<Spec> {
    let spec = |key: &str, line: &str, runs, after: Option<&str>| {
        let after = after.map(|key| After { job: JobRef::Key(key.to_owned()), on: On::Success });
        Spec {
            key: Some(key.to_owned()),
            task: TaskSpec { need: Resources::new().cpus(0.5).mem_mib(64), ..TaskSpec::default() },
            array: Some(Array { first: 1, last: runs }),
            after: after.into_iter().collect(),
            ..Spec::new(Command::Shell(line.to_owned()))
        }
    };
    vec![
        spec("split", "sleep 4", 30, None),
        spec("merge", "sleep 2", 1, Some("split")),
        spec("report", "sleep 3", 10, Some("merge")),
    ]
}

fn start(cluster: &Cluster) -> Scheduler<Queue> {
    let state = State::new(MemoryStorage::default());
    let info = FrameworkInfo::new("jobs");
    cluster.start_kept("jobs", info, Some(state), || Queue::new(limits()))
}

/// Submits jobs until the queue confirms them. Their keys prevent duplicates.
async fn submit(cluster: &Cluster, jobs: &Scheduler<Queue>, specs: Vec<Spec>) -> Vec<JobId> {
    let keys: Vec<String> = specs.iter().map(|spec| spec.key.clone().unwrap()).collect();
    loop {
        let (specs, keys) = (specs.clone(), keys.clone());
        let asked = jobs.ask(move |queue, calls| {
            drop(queue.submit(specs, calls)); // rejected if an earlier attempt succeeded
            keys.iter().map(|key| queue.by_key(key)).collect::<Option<Vec<_>>>()
        });
        if let Some(Some(ids)) = asked.await {
            return ids;
        }
        cluster.sleep(SECOND).await;
    }
}

async fn open(jobs: &Scheduler<Queue>) -> Option<u64> {
    jobs.ask(|queue, _| queue.open()).await
}

async fn all_over(cluster: &Cluster, jobs: &Scheduler<Queue>) {
    all_over_except(0, cluster, jobs).await;
}

/// Waits until all runs except for `left` have ended.
async fn all_over_except(left: u64, cluster: &Cluster, jobs: &Scheduler<Queue>) {
    for _ in 0..2 * HOUR.as_secs() {
        if open(jobs).await == Some(left) {
            return;
        }
        cluster.sleep(SECOND).await;
    }
    panic!("{:?} runs are unfinished", open(jobs).await);
}

/// Returns a job that has to run beside a task that does not exist.
fn lonely(key: &str, cpus: f64, runs: u32) -> Spec {
    Spec {
        key: Some(key.to_owned()),
        task: TaskSpec {
            need: Resources::new().cpus(cpus).mem_mib(64),
            constraints: vec!["hostname:WITH:nothing".parse().unwrap()],
            ..TaskSpec::default()
        },
        array: Some(Array { first: 1, last: runs }),
        ..Spec::new(Command::Shell("true".to_owned()))
    }
}

/// Checks how many waiting runs the master reports. The queue repeats its requests every ten seconds.
async fn check_waiting(cluster: &Cluster, jobs: &Scheduler<Queue>, runs: &[u64]) {
    cluster.sleep(15 * SECOND).await;
    let wanted = jobs.ask(|queue, _| merge_requests(Queue::requests(queue)));
    let wanted = wanted.await.unwrap().into_iter();
    let wanted: BTreeMap<String, u64> = wanted.map(|it| (it.name, it.count.into())).collect();
    assert!(wanted.values().eq(runs), "{wanted:?}");
    let query = ExplainQuery::default();
    let known = cluster.ask(Explain { query }).await.unwrap().unwrap();
    let known: BTreeMap<String, u64> = known.into_iter().map(|it| (it.name, it.waiting)).collect();
    assert_eq!(known, wanted);
}

/// Returns how often the command of each run completed, according to the agents.
fn finished(cluster: &Cluster) -> BTreeMap<String, u32> {
    let mut finished = BTreeMap::new();
    cluster.tape("jobs", |tape| {
        for (task_id, told) in tape.tasks() {
            if told.last() == Some(TaskState::Finished) {
                let (run, _) = task_id.as_str().rsplit_once('-').unwrap();
                *finished.entry(run.to_owned()).or_insert(0) += 1;
            }
        }
    });
    finished
}

async fn check(cluster: &Cluster, jobs: &Scheduler<Queue>, ids: Vec<JobId>) {
    let outcomes = jobs.ask(move |queue, _| {
        let runs = ids.iter().flat_map(|id| &queue.job(*id).unwrap().runs);
        runs.map(|run| run.over().unwrap().outcome).collect::<Vec<_>>()
    });
    let outcomes = outcomes.await.unwrap();
    assert_eq!(outcomes, vec![Outcome::Succeeded; 41]);
    let finished = finished(cluster);
    assert_eq!(finished.len(), 41, "no job is lost");
}

#[test]
fn workflow_runs_each_job_once() {
    simulate(1, Shape::default(), async |cluster| {
        let jobs = start(&cluster);
        let ids = submit(&cluster, &jobs, flow()).await;
        all_over(&cluster, &jobs).await;
        check(&cluster, &jobs, ids).await;
        assert_eq!(cluster.truth(|truth| truth.started()), 41);
    });
}

#[test]
fn crashes_of_the_queue_repeat_no_run() {
    for seed in seeds(2) {
        simulate(seed, Shape::default(), async move |cluster| {
            let jobs = start(&cluster);
            let ids = submit(&cluster, &jobs, flow()).await;
            for round in 0..8 {
                cluster.sleep(Duration::from_millis(900 + 250 * round)).await;
                cluster.crash("jobs").await;
                cluster.sleep(Duration::from_millis(100 + 10 * (seed % 20))).await;
                cluster.restart("jobs").await;
            }
            all_over(&cluster, &jobs).await;
            cluster.settle().await;
            check(&cluster, &jobs, ids).await;
            assert!(finished(&cluster).values().all(|times| *times == 1));
            assert_eq!(cluster.truth(|truth| truth.started()), 41, "there were no retries");
        });
    }
}

#[test]
fn master_failover_repeats_no_run() {
    for seed in seeds(1) {
        simulate(seed, Shape::default(), async |cluster| {
            let jobs = start(&cluster);
            let ids = submit(&cluster, &jobs, flow()).await;
            cluster.sleep(3 * SECOND).await;
            cluster.crash("master").await;
            cluster.sleep(5 * SECOND).await;
            cluster.restart("master").await;
            all_over(&cluster, &jobs).await;
            check(&cluster, &jobs, ids).await;
            assert_eq!(cluster.truth(|truth| truth.started()), 41, "there were no retries");
        });
    }
}

#[test]
fn runs_of_a_lost_agent_are_retried_elsewhere() {
    for seed in seeds(1) {
        simulate(seed, Shape::default(), async |cluster| {
            let jobs = start(&cluster);
            let ids = submit(&cluster, &jobs, flow()).await;
            cluster.sleep(3 * SECOND).await;
            cluster.crash("agent-2").await;
            all_over(&cluster, &jobs).await;
            check(&cluster, &jobs, ids).await;
        });
    }
}

#[test]
fn all_jobs_end_despite_random_faults() {
    for seed in seeds(2) {
        simulate(seed, Shape::default(), async move |cluster| {
            let jobs = start(&cluster);
            let waiting = vec![lonely("small", 0.1, 3), lonely("large", 0.2, 5)];
            submit(&cluster, &jobs, waiting).await;
            let ids = submit(&cluster, &jobs, flow()).await;
            let masters = cluster.shape().master_hosts();
            let others = ["agent-1", "agent-2", "agent-3", "jobs"].map(str::to_owned);
            let episodes = faults::episodes(seed, &masters, &others, 8, 60 * SECOND);
            faults::play(&cluster, &episodes).await;
            cluster.heal().await;
            all_over_except(8, &cluster, &jobs).await;
            check(&cluster, &jobs, ids).await;
            // If the runs ended before the last fault, the queue may not have subscribed again yet.
            cluster.settle().await;
            check_waiting(&cluster, &jobs, &[3, 5]).await;
        });
    }
}

/// Returns preemptible work for the whole cluster, and jobs on several machines that need its room.
fn urgent_flow() -> Vec<Spec> {
    let spec = |key: &str, cpus, runs: u32, nodes, urgency| Spec {
        key: Some(key.to_owned()),
        task: TaskSpec {
            need: Resources::new().cpus(cpus).mem_mib(64),
            urgency,
            ..TaskSpec::default()
        },
        array: Some(Array { first: 0, last: runs - 1 }),
        nodes,
        ..Spec::new(Command::Shell("sleep 8".to_owned()))
    };
    vec![
        spec("batch", 1.0, 30, 0, Priority::Low),
        spec("train", 2.0, 3, 3, Priority::High),
        spec("solve", 2.0, 4, 2, Priority::Normal),
    ]
}

#[test]
fn jobs_on_several_machines_end_despite_evictions_and_faults() {
    for seed in seeds(2) {
        simulate(seed, Shape::default(), async move |cluster| {
            let jobs = start(&cluster);
            let ids = submit(&cluster, &jobs, urgent_flow()).await;
            let masters = cluster.shape().master_hosts();
            let others = ["agent-1", "agent-2", "agent-3", "jobs"].map(str::to_owned);
            let episodes = faults::episodes(seed, &masters, &others, 6, 60 * SECOND);
            faults::play(&cluster, &episodes).await;
            cluster.heal().await;
            all_over(&cluster, &jobs).await;
            let outcomes = jobs.ask(move |queue, _| {
                let runs = ids.iter().flat_map(|id| &queue.job(*id).unwrap().runs);
                let outcomes = runs.map(|run| run.over().unwrap().outcome);
                outcomes.collect::<Vec<_>>()
            });
            assert_eq!(outcomes.await.unwrap(), vec![Outcome::Succeeded; 37]);
        });
    }
}
