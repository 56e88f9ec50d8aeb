//! Frameworks with executors of their own.

use std::time::Duration;

use cluster_sim::{Shape, faults, seeds, simulate};
use executor::Executor;
use sdk::prelude::*;
use sdk::work::{Policy, WorkItem, WorkQueue, Worker};

const COUNT: u64 = 40;

/// Squares the number in the data of each task.
struct Squarer;

impl Executor for Squarer {
    fn launch(&mut self, task: TaskInfo, calls: &mut executor::Calls<'_, Self>) {
        calls.run(task, |task| {
            let text = String::from_utf8_lossy(&task.data).into_owned();
            let number: u64 = text.parse().map_err(|_| format!("{text} is no number"))?;
            Ok((number * number).to_string())
        });
    }
}

/// Has numbers squared.
struct Squares(WorkQueue<()>);

impl Squares {
    fn new() -> Squares {
        let policy = Policy {
            losses_max: 1_000,
            unreachable_timeout: Duration::from_secs(30),
            ..Policy::default()
        };
        Squares(WorkQueue::new("squares").policy(policy).keep_results())
    }

    /// Returns the results. `None`: some are missing.
    fn results(&self) -> Option<Vec<(String, Vec<u8>)>> {
        let results = self.0.items().map(|item| {
            let ended = item.ended()?;
            assert!(ended.is_success(), "{ended:?}");
            Some((item.id.clone(), ended.data.clone()))
        });
        results.collect()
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

    fn on_started(&mut self, _: Kept, calls: &mut Calls) -> Result<(), StateError> {
        for number in 0..COUNT {
            self.0.add(number.to_string(), (), calls);
        }
        Ok(())
    }

    fn task(&self, item: &WorkItem<()>, _: &Offer) -> Option<Task> {
        let id = ExecutorId::new("squarer").expect("a valid id");
        let mut executor = ExecutorInfo::custom(id, CommandInfo::shell("exec ./squarer"));
        executor.resources = Resources::new().mem_mib(32);
        let need = Resources::new().cpus(1.0).mem_mib(32);
        Some(Task::new(&need).executor(executor).data(item.id.as_str()))
    }
}

#[test]
fn results_of_executors_survive_random_faults() {
    for seed in seeds(2) {
        let shape = Shape::default().executor("squarer", || Squarer);
        simulate(seed, shape, async move |cluster| {
            let info = FrameworkInfo::new("squares");
            let squares = cluster.start_stored("squares", info, Squares::new);
            let masters = cluster.shape().master_hosts();
            let mut others = cluster.shape().agent_hosts();
            others.push("squares".to_owned());
            let minute = Duration::from_secs(60);
            let episodes = faults::episodes(seed, &masters, &others, 6, minute);
            faults::play(&cluster, &episodes).await;
            cluster.heal().await;
            let results = loop {
                let results = squares.ask(|squares, _| squares.results()).await;
                match results.flatten() {
                    Some(results) => break results,
                    None => cluster.sleep(Duration::from_secs(1)).await,
                }
            };
            assert_eq!(results.len() as u64, COUNT);
            for (number, square) in results {
                let number: u64 = number.parse().unwrap();
                assert_eq!(square, (number * number).to_string().into_bytes());
            }
            cluster.settle().await;
        });
    }
}

#[test]
fn unknown_executor_is_reported() {
    simulate(1, Shape::default(), async |cluster| {
        let squares = cluster.start("squares", FrameworkInfo::new("squares"), Squares::new);
        let lost = || cluster.tape("squares", |tape| tape.count(TaskState::Failed) > 0);
        let minute = Duration::from_secs(60);
        cluster.eventually("a task fails", minute, lost).await;
        assert!(squares.visit(|_, calls| calls.stop()));
    });
}
