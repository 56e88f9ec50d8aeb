//! The ends of attempts when a host stops, gets a new lease, or has a blocked worker.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Barrier};

use entities::Store;
use libproc::Node;
use serde::{Deserialize, Serialize};
use state::{Entry, MemoryStorage, Storage, StorageError};
use tokio::time::Instant;

use super::*;
use crate::methods::tasks::{Fake, Task};
use crate::prelude::*;

const SECOND: Duration = Duration::from_secs(1);

#[derive(Default, Serialize, Deserialize)]
struct Job {
    results: Vec<String>,
}

#[entity]
impl Job {
    pub(crate) fn start_task(&self, cx: &Cx<Self>, seconds: u32) {
        cx.run(Task::argv([seconds.to_string()]).at_most_once()).then(cx.me().exited());
    }

    pub(crate) fn start_step(&self, cx: &Cx<Self>, seconds: u32) {
        cx.me().compute(seconds).then(cx.me().computed());
    }

    pub(crate) fn start_blocking(&self, cx: &Cx<Self>) {
        cx.me().block();
    }

    pub(crate) fn results(&self) -> Vec<String> {
        self.results.clone()
    }

    #[step(cpus = 1, concurrency = 1)]
    async fn compute(step: Step, seconds: u32) -> Result<u32> {
        sleep(seconds * SECOND).await;
        Ok(step.attempt())
    }

    /// The first attempt meets the test when it begins, and again before it returns.
    #[step(cpus = 1, concurrency = 1, timeout = "10s")]
    async fn block(step: Step) -> Result<()> {
        if step.attempt() == 1 {
            step.get::<Arc<Barrier>>().wait();
            step.get::<Arc<Barrier>>().wait();
        }
        Ok(())
    }

    fn exited(&mut self, #[reply] exit: Exit) {
        self.results.push(format!("{:?}", exit.verdict));
    }

    fn computed(&mut self, #[reply] attempt: u32) {
        self.results.push(format!("attempt {attempt}"));
    }
}

fn app() -> App {
    App::new("jobs").entity::<Job>()
}

/// Returns tasks that succeed after the seconds in their command.
fn sleeping() -> Fake {
    Fake(Arc::new(|task| {
        Box::pin(async move {
            sleep(task.argv[0].parse::<u32>().unwrap() * SECOND).await;
            Exit::code(0)
        })
    }))
}

/// Runs a test with a simulated clock, on a store with leases.
fn with_runner(app: App, fake: Option<Fake>, test: impl AsyncFnOnce(Client, Handle) -> Result) {
    with_storage(MemoryStorage::default(), app, fake, test);
}

fn with_storage(
    storage: impl Storage,
    app: App,
    fake: Option<Fake>,
    test: impl AsyncFnOnce(Client, Handle) -> Result,
) {
    let tested = libproc::run_paused(async {
        let node = Node::bind("127.0.0.1:0").await?;
        let store = Store::with(&node, storage);
        let client = app.host(&node, &store).unwrap();
        client.allow_tasks();
        store.ready().await;
        Ok(test(client.clone(), spawn(&client, fake.map(Site::of_fakes).unwrap_or_default())).await)
    });
    tested.unwrap().unwrap();
}

#[test]
fn stopping_host_starts_nothing_and_gives_attempts_the_time_of_steps() {
    for (task, step, took, results) in [
        (0, 1, 0, &["Succeeded", "attempt 1"][..]),
        (7, 12, 10, &["Succeeded", "attempt 1"]),
        (60, 60, 20, &["Lost"]),
    ] {
        with_runner(app(), Some(sleeping()), async |client, runner| {
            let job = client.get::<Job>("a");
            job.start_task(task).await?;
            job.start_step(step).await?;
            sleep(2 * SECOND).await;
            let began = Instant::now();
            client.announce_end();
            job.start_task(0).await?;
            job.start_step(0).await?;
            runner.finished().await;
            assert_eq!(began.elapsed().as_secs_f64().round() as u64, took);
            sleep(SECOND).await;
            assert_eq!(job.results().await?, results);
            Ok(())
        });
    }
}

/// A storage in which the variables of tasks cannot be read while the flag is set.
#[derive(Clone, Default)]
struct Failing(MemoryStorage, Arc<AtomicBool>);

type Outcome<T> = BoxFuture<'static, Result<T, StorageError>>;

impl Storage for Failing {
    fn get(&self, name: &str) -> Outcome<Option<Entry>> {
        if name.starts_with("task") && self.1.load(Relaxed) {
            return Box::pin(async {
                Err(StorageError::failed("read", libproc::AskError::Timeout))
            });
        }
        self.0.get(name)
    }

    fn names(&self) -> Outcome<Vec<String>> {
        self.0.names()
    }

    fn commit(&self, changes: Vec<state::Change>) -> Outcome<bool> {
        self.0.commit(changes)
    }
}

#[test]
fn stopping_host_repeats_a_result_until_its_deadline() {
    for (outage, results) in [(10, &["Succeeded"][..]), (30, &[])] {
        let storage = Failing::default();
        with_storage(storage.clone(), app(), Some(sleeping()), async |client, runner| {
            client.get::<Job>("a").start_task(3).await?;
            sleep(2 * SECOND).await;
            client.announce_end();
            storage.1.store(true, Relaxed);
            sleep(outage * SECOND).await;
            storage.1.store(false, Relaxed);
            runner.finished().await;
            sleep(SECOND).await;
            assert_eq!(client.get::<Job>("a").results().await?, results);
            Ok(())
        });
    }
}

#[test]
fn task_outlasts_the_lease_of_its_host_unless_another_host_takes_over() {
    for (is_taken_over, result) in [(false, "Succeeded"), (true, "Lost")] {
        with_runner(app(), Some(sleeping()), async |client, _| {
            client.get::<Job>("a").start_task(30).await?;
            sleep(SECOND).await;
            client.store().clone().close().await;
            if is_taken_over {
                let storage = client.store().storage();
                let mut entry = storage.get("task-runner").await.unwrap().unwrap();
                let expected = Some(entry.version);
                entry.value = [&entry.value[..], b"0"].concat().into();
                storage.commit(vec![state::Change::Set { entry, expected }]).await.unwrap();
            }
            sleep(2 * POLL).await;
            app().kinds.host(client.store()).unwrap();
            sleep(40 * SECOND).await;
            assert_eq!(client.get::<Job>("a").results().await?, [result]);
            Ok(())
        });
    }
}

#[test]
fn worker_is_not_replaced_while_its_attempt_blocks() {
    let barrier = Arc::new(Barrier::new(2));
    with_runner(app().with(barrier.clone()), None, async |client, _| {
        let workers = async || client.store().task_ids("", 9).await.unwrap();
        client.get::<Job>("a").start_blocking().await?;
        sleep(8 * SECOND).await;
        barrier.wait();
        let first = workers().await;
        sleep(70 * SECOND).await;
        assert_eq!((first.len(), &workers().await), (1, &first));
        let rows = client.store().waiting(9).await.unwrap();
        assert!(rows.into_iter().filter_map(|row| row.error).any(|it| it.contains("not respond")));
        barrier.wait();
        while workers().await == first {
            sleep(SECOND).await;
        }
        Ok(())
    });
}
