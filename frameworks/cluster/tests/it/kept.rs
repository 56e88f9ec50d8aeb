//! Frameworks with persistent state survive crashes without losing any of it.

use std::collections::BTreeMap;
use std::time::Duration;

use cluster_sim::{Cluster, Scheduler, Shape, seeds, simulate};
use sdk::prelude::*;
use serde::{Deserialize, Serialize};
use state::{MemoryStorage, State};

const MINUTE: Duration = Duration::from_secs(60);

/// Runs each command successfully once. Same framework as in `sdk::guide::state`.
#[derive(Default)]
struct Jobs(BTreeMap<u32, Job>);

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
struct Job {
    tries: u32,
    at: At,
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
enum At {
    Waits,
    Runs,
    Done,
}

impl Jobs {
    fn add(&mut self, number: u32, calls: &mut Calls) {
        let job = Job { tries: 0, at: At::Waits };
        calls.store(number.to_string(), &job);
        self.0.insert(number, job);
    }

    fn done(&self) -> usize {
        self.0.values().filter(|job| job.at == At::Done).count()
    }
}

fn task_id(number: u32, tries: u32) -> TaskId {
    TaskId::new(format!("{number}.{tries}")).unwrap()
}

impl Framework for Jobs {
    fn on_restored(&mut self, mut kept: Kept, _: &mut Calls) -> Result<(), state::Error> {
        for (name, job) in kept.take_all("")? {
            self.0.insert(name.parse().unwrap(), job);
        }
        Ok(())
    }

    fn on_subscribed(&mut self, _: Subscribed, calls: &mut Calls) {
        let runs = self.0.iter().filter(|(_, job)| job.at == At::Runs);
        let ids: Vec<_> = runs.map(|(number, job)| task_id(*number, job.tries)).collect();
        if !ids.is_empty() {
            calls.reconcile(ids);
        }
    }

    fn demand(&self) -> Option<u64> {
        Some(self.0.values().filter(|job| job.at == At::Waits).count() as u64)
    }

    fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
        let need = Resources::new().cpus(1.0).mem_mib(64);
        for offer in offers {
            let room = offer.resources.count(&need) as usize;
            let waiting = self.0.iter_mut().filter(|(_, job)| job.at == At::Waits);
            let mut tasks = Vec::new();
            for (number, job) in waiting.take(room) {
                job.at = At::Runs;
                calls.store(number.to_string(), job);
                let seconds = 1 + number % 7;
                let task = Task::command(format!("sleep {seconds}"), &need);
                tasks.push(task.id(task_id(*number, job.tries)));
            }
            calls.accept(&offer, tasks);
        }
    }

    fn on_update(&mut self, update: TaskUpdate, calls: &mut Calls) {
        let (number, tries) = update.task_id.as_str().split_once('.').unwrap();
        let Some(job) = self.0.get_mut(&number.parse().unwrap()) else {
            return;
        };
        if job.at != At::Runs || job.tries.to_string() != tries {
            return;
        }
        match update.state {
            TaskState::Finished => job.at = At::Done,
            TaskState::Staging | TaskState::Starting | TaskState::Running | TaskState::Killing => {
                return;
            }
            _ => {
                calls.kill(&update.task_id); // in case it is only unreachable
                job.at = At::Waits;
                job.tries += 1;
            }
        }
        calls.store(number, job);
    }
}

async fn done(jobs: &Scheduler<Jobs>) -> usize {
    jobs.ask(|jobs, _| jobs.done()).await.unwrap_or(0)
}

/// Adds jobs, and retries until each is stored.
async fn add(cluster: &Cluster, jobs: &Scheduler<Jobs>, count: u32) {
    for number in 0..count {
        while jobs.ask(move |jobs, calls| jobs.add(number, calls)).await.is_none() {
            cluster.sleep(Duration::from_millis(100)).await;
        }
    }
}

async fn all_done(cluster: &Cluster, jobs: &Scheduler<Jobs>, count: usize) {
    for _ in 0..600 {
        if done(jobs).await == count {
            return;
        }
        cluster.sleep(Duration::from_secs(1)).await;
    }
    panic!("{} of {count} are done", done(jobs).await);
}

#[test]
fn framework_resumes_after_repeated_crashes() {
    for seed in seeds(2) {
        simulate(seed, Shape::default(), async |cluster| {
            let state = State::new(MemoryStorage::default());
            let info = FrameworkInfo::new("jobs");
            let jobs = cluster.start_kept("jobs", info, Some(state), Jobs::default);
            add(&cluster, &jobs, 60).await;
            for round in 0..6 {
                cluster.sleep(Duration::from_millis(700 + 300 * round)).await;
                cluster.crash("jobs").await;
                cluster.sleep(Duration::from_millis(200)).await;
                cluster.restart("jobs").await;
            }
            all_done(&cluster, &jobs, 60).await;
            cluster.settle().await;
            cluster.tape("jobs", |tape| {
                assert_eq!(tape.subscriptions(), 7);
                assert_eq!(tape.count(TaskState::Finished), 60, "each once");
                assert_eq!(tape.tasks().len(), 60, "no task was launched again");
            });
        });
    }
}

#[test]
fn framework_keeps_its_state_after_the_failover_timeout() {
    simulate(1, Shape::default(), async |cluster| {
        let state = State::new(MemoryStorage::default());
        let mut info = FrameworkInfo::new("jobs");
        info.failover_timeout = Duration::from_secs(10);
        let jobs = cluster.start_kept("jobs", info, Some(state), Jobs::default);
        add(&cluster, &jobs, 60).await;
        cluster.sleep(Duration::from_secs(2)).await;
        cluster.crash("jobs").await;
        cluster.sleep(MINUTE).await;
        cluster.expect_another_id("jobs");
        cluster.restart("jobs").await;
        all_done(&cluster, &jobs, 60).await;
    });
}

#[test]
fn loss_of_master_and_agent_loses_no_job() {
    for seed in seeds(2) {
        simulate(seed, Shape::default(), async |cluster| {
            let state = State::new(MemoryStorage::default());
            let info = FrameworkInfo::new("jobs");
            let jobs = cluster.start_kept("jobs", info, Some(state), Jobs::default);
            add(&cluster, &jobs, 40).await;
            cluster.sleep(Duration::from_secs(2)).await;
            cluster.crash("master").await;
            cluster.sleep(Duration::from_secs(3)).await;
            cluster.crash("jobs").await;
            cluster.restart("master").await;
            cluster.crash("agent-2").await;
            cluster.sleep(Duration::from_secs(1)).await;
            cluster.settle().await;
            all_done(&cluster, &jobs, 40).await;
        });
    }
}

#[test]
fn newer_instance_with_the_same_state_replaces_the_older() {
    simulate(1, Shape::default(), async |cluster| {
        let state = State::new(MemoryStorage::default());
        let info = || FrameworkInfo::new("jobs");
        let first = cluster.start_kept("first", info(), Some(state.clone()), Jobs::default);
        add(&cluster, &first, 10).await;
        let second = cluster.start_kept("second", info(), Some(state), Jobs::default);
        all_done(&cluster, &second, 10).await;
        // The first instance notices at its next store that it has been replaced.
        let stored = first.ask(|jobs, calls| jobs.add(99, calls)).await;
        assert_eq!(stored, None, "the replaced instance cannot store anything");
        cluster.eventually("the first one ends", MINUTE, || cluster.is_retired("first")).await;
        assert_eq!(done(&second).await, 10);
    });
}
