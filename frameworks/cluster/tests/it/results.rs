//! Results of tasks that end while schedulers, masters or agents restart. The tape of each framework checks that every
//! end arrives once, with its exit code and data.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api::master::{AgentState, GetAgents};
use cluster_sim::faults::{self, Fault};
use cluster_sim::truth::End;
use cluster_sim::{Cluster, Scheduler, Shape, seeds, simulate};
use sdk::prelude::*;
use serde::{Deserialize, Serialize};
use types::AgentId;

const SECOND: Duration = Duration::from_secs(1);

/// A command, and how far it is.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Job {
    command: String,
    attempt: u32,
    progress: Progress,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
enum Progress {
    Waits,
    Runs(AgentId),
    /// The last attempt has ended with this exit code and data.
    Ended(Option<i32>, Vec<u8>),
}

/// Runs commands, and stores their results. Commands run again if their task is lost, or if its agent is unreachable:
/// the agent may never return.
struct Jobs {
    jobs: BTreeMap<String, Job>,
    count: usize,
}

impl Jobs {
    fn new(count: usize) -> Jobs {
        let jobs = BTreeMap::new();
        Jobs { jobs, count }
    }

    fn set(&mut self, name: &str, progress: Progress, calls: &mut Calls) {
        if let Some(job) = self.jobs.get_mut(name) {
            job.attempt += u32::from(progress == Progress::Waits);
            job.progress = progress;
            calls.store(format!("job/{name}"), job);
        }
    }

    fn is_done(&self) -> bool {
        let mut jobs = self.jobs.values();
        jobs.all(|job| matches!(job.progress, Progress::Ended(..)))
    }
}

fn task_id(name: &str, job: &Job) -> TaskId {
    TaskId::new(format!("{name}.{}", job.attempt)).unwrap()
}

impl Framework for Jobs {
    fn on_restored(&mut self, mut kept: Kept, calls: &mut Calls) -> Result<(), StateError> {
        for (name, job) in kept.take_all("job/")? {
            self.jobs.insert(name["job/".len()..].to_owned(), job);
        }
        for number in self.jobs.len()..self.count {
            let name = number.to_string();
            let (seconds, code) = (number % 9 * 4, number % 3);
            let command = format!("answer {name}; sleep {seconds}; exit {code}");
            let (attempt, progress) = (0, Progress::Waits);
            let job = Job { command, attempt, progress };
            calls.store(format!("job/{name}"), &job);
            self.jobs.insert(name, job);
        }
        Ok(())
    }

    fn on_subscribed(&mut self, _: Subscribed, calls: &mut Calls) {
        let running = self.jobs.iter().filter_map(|(name, job)| match &job.progress {
            Progress::Runs(agent_id) => Some((task_id(name, job), agent_id.clone())),
            Progress::Waits | Progress::Ended(..) => None,
        });
        calls.reconcile_on(running.collect::<Vec<_>>());
    }

    fn demand(&self) -> Option<u64> {
        let waits = |job: &&Job| job.progress == Progress::Waits;
        Some(self.jobs.values().filter(waits).count() as u64)
    }

    fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
        let need = Resources::new().cpus(0.5).mem_mib(64);
        for offer in offers {
            let room = offer.resources.count(&need).min(4) as usize;
            let waiting = self.jobs.iter();
            let waiting = waiting.filter(|(_, job)| job.progress == Progress::Waits);
            let waiting: Vec<_> = waiting.take(room).map(|(name, _)| name.clone()).collect();
            let mut tasks = Vec::new();
            for name in waiting {
                self.set(&name, Progress::Runs(offer.agent_id.clone()), calls);
                let job = &self.jobs[&name];
                let task = Task::command(&job.command, &need);
                tasks.push(task.id(task_id(&name, job)).data(name));
            }
            calls.accept(&offer, tasks);
        }
    }

    fn on_update(&mut self, update: TaskUpdate, calls: &mut Calls) {
        let (name, _) = update.task_id.as_str().split_once('.').unwrap();
        let job = &self.jobs[name];
        let is_current = task_id(name, job) == update.task_id;
        if !is_current || !matches!(job.progress, Progress::Runs(_)) {
            return;
        }
        match update.state {
            TaskState::Finished | TaskState::Failed => {
                let ended = Progress::Ended(update.exit_code, update.data.clone());
                self.set(name, ended, calls);
            }
            TaskState::Unreachable | TaskState::Unknown => self.set(name, Progress::Waits, calls),
            state if state.is_terminal() => self.set(name, Progress::Waits, calls),
            _ => {}
        }
    }
}

fn start(cluster: &Cluster, count: usize) -> Scheduler<Jobs> {
    let info = FrameworkInfo::new("jobs");
    cluster.start_stored("jobs", info, move || Jobs::new(count))
}

/// Waits until all commands have ended, and checks their results.
async fn finish(cluster: &Cluster, scheduler: &Scheduler<Jobs>) {
    for _ in 0..1_800 {
        if scheduler.ask(|jobs, _| jobs.is_done()).await == Some(true) {
            break;
        }
        cluster.sleep(SECOND).await;
    }
    let jobs = scheduler.ask(|jobs, _| jobs.jobs.clone()).await;
    for (number, job) in jobs.expect("the scheduler answers") {
        let code = number.parse::<i32>().unwrap() % 3;
        let result = Progress::Ended(Some(code), number.into_bytes());
        assert_eq!(job.progress, result);
    }
}

/// Checks that the framework has received the result of each task that ended on one of the present agents. Only an
/// agent that crashed, and has a new id since then, may have lost results.
async fn check_results(cluster: &Cluster) {
    let agents = cluster.ask(GetAgents {}).await.expect("the master answers");
    let active = agents.into_iter().filter(|agent| agent.state == AgentState::Active);
    let agents: BTreeSet<_> = active.map(|agent| agent.agent_id).collect();
    let (id, tasks) = cluster.tape("jobs", |tape| (tape.id().cloned(), tape.tasks().clone()));
    let id = id.expect("the framework is subscribed");
    for (task_id, told) in tasks {
        let is_present = told.agent_id.as_ref().is_some_and(|id| agents.contains(id));
        let state = match cluster.truth(|truth| truth.ended(&(id.clone(), task_id.clone()))) {
            Some(End::Exited(0)) if is_present => TaskState::Finished,
            Some(End::Exited(_)) if is_present => TaskState::Failed,
            _ => continue,
        };
        assert_eq!(told.last(), Some(state), "the result of task {task_id}");
    }
}

#[test]
fn killed_scheduler_gets_the_results_of_tasks_that_ended_meanwhile() {
    for seed in seeds(4) {
        simulate(seed, Shape::default(), async move |cluster| {
            let scheduler = start(&cluster, 24);
            for round in 0..4 {
                cluster.sleep(2 * SECOND).await;
                cluster.crash("jobs").await;
                cluster.sleep(4 * SECOND).await;
                // The scheduler asks the master before the agents repeat their updates.
                let slow = |agent| {
                    let (master, longest) = ("master".to_owned(), Duration::from_millis(200));
                    Fault::Slow(master, format!("agent-{agent}"), longest)
                };
                for agent in 1..=3 {
                    slow(agent).begin(&cluster).await;
                }
                if round % 2 == 1 {
                    cluster.crash("master").await;
                    cluster.restart("master").await;
                }
                cluster.restart("jobs").await;
            }
            finish(&cluster, &scheduler).await;
            cluster.settle().await;
            // No agent was lost, so nothing ran twice.
            cluster.tape("jobs", |tape| assert_eq!(tape.tasks().len(), 24));
        });
    }
}

#[test]
fn results_survive_random_faults_of_all_parts() {
    for seed in seeds(4) {
        let shape = Shape {
            masters: if seed % 4 < 2 { 1 } else { 3 },
            checkpoints: seed % 2 == 1,
            ..Shape::default()
        };
        simulate(seed, shape, async move |cluster| {
            let scheduler = start(&cluster, 60);
            let masters = cluster.shape().master_hosts();
            let mut others = cluster.shape().agent_hosts();
            others.extend(["jobs", "jobs"].map(str::to_owned));
            let episodes = faults::episodes(seed, &masters, &others, 12, 60 * SECOND);
            faults::play(&cluster, &episodes).await;
            cluster.heal().await;
            finish(&cluster, &scheduler).await;
            cluster.settle().await;
            check_results(&cluster).await;
        });
    }
}
