//! Steps that run in workers: with a simulated clock, and on the threads of the example `farm`.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use durable::Test;
use durable::entities::__private::Claim;
use durable::entities::Store;
use durable::libproc::{Node, run_alone};
use durable::prelude::*;
use durable::tasks::{Exit, Task, Verdict};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use test_rig::http::try_request;
use test_rig::{Program, eventually};
use tokio::time::sleep;

use crate::planted::Stalling;

const SECOND: Duration = Duration::from_secs(1);

/// The numbers of the attempts that each entity has had. Each running attempt holds a reference.
type Attempts = Arc<Mutex<BTreeMap<String, Vec<u32>>>>;

#[derive(Default, Serialize, Deserialize)]
struct Frame {
    progress: u32,
    results: Vec<usize>,
}

#[entity]
impl Frame {
    pub fn start(&self, cx: &Cx<Self>, seconds: u32, scene: String) {
        cx.me().render(seconds, scene).named("work").then(cx.me().rendered());
    }

    pub fn start_many(&self, cx: &Cx<Self>, count: u32) {
        (0..count).for_each(|_| _ = cx.me().tile().then(cx.post::<Frame>("sum").rendered()));
    }

    pub fn run_command(&self, cx: &Cx<Self>) {
        cx.run(Task::shell("true").cpus(2.0)).then(cx.me().exited());
    }

    pub fn cancel(&self, cx: &Cx<Self>) {
        cx.cancel("work");
    }

    pub fn state(&self) -> (u32, Vec<usize>) {
        (self.progress, self.results.clone())
    }

    /// The scene says how the first attempt fails.
    #[step(cpus = 2, concurrency = 8, timeout = "5m")]
    async fn render(step: Step, seconds: u32, scene: String) -> Result<usize, String> {
        let attempts = step.get::<Attempts>().clone();
        attempts.lock().unwrap().entry(step.entity_key().into()).or_default().push(step.attempt());
        match (scene.as_str(), step.attempt()) {
            ("panic", 1) => panic!("as requested"),
            ("error", 1) => return Err("as requested".into()),
            ("hang", 1) => std::future::pending().await,
            _ => {}
        }
        sleep(seconds * SECOND).await;
        let _ = step.entity::<Frame>().note(step.attempt()).await;
        Ok(scene.len())
    }

    #[step(
        cpus = 0.5,
        mem = "1GB",
        constraint = "rack:IS:a",
        constraint = "disk:IS:ssd",
        concurrency = 400
    )]
    async fn tile() -> Result<usize, String> {
        sleep(30 * SECOND).await;
        Ok(1)
    }

    fn note(&mut self, attempt: u32) {
        self.progress = attempt;
    }

    fn rendered(&mut self, #[reply] bytes: usize) {
        self.results.push(bytes);
    }

    fn exited(&mut self, #[reply] exit: Exit) {
        self.results.push(exit.code.unwrap() as usize);
    }
}

fn test(test: impl AsyncFnOnce(Test, &Attempts) -> durable::Result) {
    let attempts = Attempts::default();
    let app = App::new("film")
        .entity::<Frame>()
        .with(attempts.clone())
        .fake_tasks(async |_| Exit::code(7));
    durable::entities::__private::checking_invariants(|| {
        app.test(async |app| test(app, &attempts).await)
    });
}

fn running(attempts: &Attempts) -> usize {
    Arc::strong_count(attempts) - 2
}

async fn workers(app: &Test) -> usize {
    app.store().task_ids("", usize::MAX).await.unwrap().len()
}

#[test]
fn failed_attempts_are_repeated_and_each_step_has_one_result() {
    test(async |app, attempts| {
        app.get::<Frame>("at once").start(0, "x".into()).await?;
        app.settle().await;
        assert_eq!(app.get::<Frame>("at once").state().await?, (1, vec![1]));
        let large = "x".repeat(900_000);
        for scene in ["panic", "error", "hang", &large] {
            app.get::<Frame>(&scene[..4]).start(1, scene.into()).await?;
        }
        app.pass(400 * SECOND).await;
        for (key, attempt, bytes) in
            [("pani", 2, 5), ("erro", 2, 5), ("hang", 2, 4), ("xxxx", 1, 900_000)]
        {
            assert_eq!(app.get::<Frame>(key).state().await?, (attempt, vec![bytes]), "{key}");
            assert_eq!(attempts.lock().unwrap()[key], Vec::from_iter(1..=attempt));
        }
        for prefix in ["tasks/", "queued/", "pending/"] {
            assert_eq!(app.store().storage().names_after(prefix, "", 1).await.unwrap(), [""; 0]);
        }
        Ok(())
    });
}

#[test]
fn workers_double_up_to_their_limit_and_end_without_work() {
    test(async |app, attempts| {
        assert_eq!(workers(&app).await, 0);
        for key in 0..20 {
            app.get::<Frame>(key.to_string()).start(20, String::new()).await?;
        }
        let mut counts = Vec::new();
        for _ in 0..5 {
            app.pass(SECOND / 2).await;
            counts.push(running(attempts));
            app.pass(SECOND / 2).await;
        }
        assert_eq!(counts, [1, 2, 4, 8, 8]);
        app.pass(70 * SECOND).await;
        assert_eq!(attempts.lock().unwrap().len(), 20);
        assert_eq!((running(attempts), workers(&app).await), (0, 8));
        app.pass(60 * SECOND).await;
        assert_eq!(workers(&app).await, 0);
        Ok(())
    });
}

#[test]
fn step_without_workers_is_failed_work_until_one_starts_or_it_is_cancelled() {
    test(async |app, _| {
        let errors = async || {
            let rows = app.store().waiting(10).await.unwrap();
            assert!(rows.iter().all(|row| row.is_problem() && row.key == "frame.Render"));
            String::from_iter(rows.into_iter().filter_map(|row| row.error))
        };
        let fail = async |exit: Exit| {
            let id = app.store().task_ids("", 1).await.unwrap().remove(0);
            let exit = values::encode(&exit, values::Purpose::Reply).unwrap();
            assert!(app.store().report_task(&id, None, Some(exit), Vec::new()).await);
            app.pass(5 * SECOND).await;
        };
        let frame = app.get::<Frame>("a");
        app.agents([("small", 1.0)]);
        frame.start(100, String::new()).await?;
        app.pass(50 * SECOND).await;
        assert_eq!(errors().await, "");
        app.pass(15 * SECOND).await;
        assert!(errors().await.contains("no worker has started"));
        frame.cancel().await?;
        app.pass(5 * SECOND).await;
        assert_eq!(errors().await, "");

        frame.start(100, String::new()).await?;
        app.pass(2 * SECOND).await;
        fail(Exit::code(0)).await;
        assert!(errors().await.contains("without calling `serve`"));
        fail(Exit::new(Verdict::Invalid, "a secret is missing")).await;
        app.restart().await;
        app.pass(5 * SECOND).await;
        assert_eq!(errors().await, "a worker cannot start: a secret is missing");
        // This step then waits behind the other one, which is not a failure.
        app.get::<Frame>("b").start(0, String::new()).await?;
        app.agents([("large", 2.0)]);
        app.pass(70 * SECOND).await;
        assert_eq!(errors().await, "");
        Ok(())
    });
}

#[test]
fn pool_holds_the_largest_number_of_workers() {
    test(async |app, _| {
        for key in ["a", "b"] {
            app.get::<Frame>(key).start_many(300).await?;
        }
        app.pass(20 * SECOND).await;
        assert_eq!(workers(&app).await, 400);
        app.pass(100 * SECOND).await;
        assert_eq!(app.get::<Frame>("sum").state().await?.1.len(), 600);
        Ok(())
    });
}

#[test]
fn workers_make_room_for_other_tasks_when_idle_and_after_ten_minutes() {
    test(async |app, _| {
        app.agents([("a", 2.0)]);
        for (key, steps, seconds) in [("idle", 1, 10), ("busy", 100, 630)] {
            for step in 0..steps {
                app.get::<Frame>(format!("{key}{step}"))
                    .start(if steps > 1 { 20 } else { 1 }, String::new())
                    .await?;
            }
            app.pass(SECOND / 10).await;
            app.get::<Frame>(key).run_command().await?;
            app.pass(seconds * SECOND).await;
            assert_eq!(app.get::<Frame>(key).state().await?.1, [7], "{key}");
        }
        Ok(())
    });
}

#[test]
fn only_the_loss_of_a_machine_repeats_an_attempt_and_cancelling_ends_it() {
    for seed in durable::libproc::sim::seeds(8) {
        test(async |app, attempts| {
            let (mut chance, loses_machines) = (StdRng::seed_from_u64(seed), seed % 2 == 1);
            let (machines, mut results) = ([("a", 4.0), ("b", 4.0), ("c", 2.0)], BTreeMap::new());
            app.agents(machines);
            for key in 0..30 {
                app.get::<Frame>(key.to_string())
                    .start(chance.random_range(0..30), "abc".into())
                    .await?;
                results.insert(key, vec![3]);
                match chance.random_range(0..8) {
                    0 | 1 => app.restart().await,
                    2 if loses_machines => app.lose(machines[chance.random_range(0..3)].0),
                    3 => {
                        let key = chance.random_range(0..=key);
                        let frame = app.get::<Frame>(key.to_string());
                        frame.cancel().await?;
                        results.insert(key, frame.state().await?.1);
                    }
                    _ => app.agents(machines),
                }
                app.pass(SECOND * chance.random_range(0..4000) / 1000).await;
                assert!(running(attempts) <= 5, "seed {seed}");
            }
            app.agents(machines);
            app.get::<Frame>("cancelled").start(200, String::new()).await?;
            app.pass(190 * SECOND).await;
            assert_eq!(running(attempts), 1, "seed {seed}");
            app.get::<Frame>("cancelled").cancel().await?;
            app.pass(2 * SECOND).await;
            assert_eq!(running(attempts), 0, "seed {seed}");
            for (key, expected) in results {
                assert_eq!(
                    app.get::<Frame>(key.to_string()).state().await?.1,
                    expected,
                    "seed {seed}: {key}"
                );
            }
            let is_repeated = attempts.lock().unwrap().values().any(|numbers| numbers != &[1]);
            assert!(loses_machines || !is_repeated, "seed {seed}: {attempts:?}");
            app.pass(70 * SECOND).await;
            assert_eq!(workers(&app).await, 0, "seed {seed}");
            Ok(())
        });
    }
}

#[test]
fn worker_gets_a_step_only_with_its_version_and_after_the_assignment_is_stored() {
    let claims = run_alone(async {
        tokio::time::pause();
        let node = durable::hosting::private_node(Node::builder()).await.unwrap();
        let storage = Stalling::new(state::MemoryStorage::default());
        let store = Store::exclusive(&node, storage.clone()).await.unwrap();
        let client = App::new("film").entity::<Frame>().host(&node, &store).unwrap();
        client.allow_tasks();
        store.ready().await;
        storage.stall_commits_with("unstored");
        let mut claims = Vec::new();
        for (worker, version) in [("stored", ""), ("outdated", "earlier"), ("unstored", "")] {
            client.get::<Frame>(&worker[..1]).start(0, String::new()).await.unwrap();
            sleep(SECOND).await;
            claims.push(
                store.step_queue(("frame", "Render"), worker, version).claim().await.unwrap(),
            );
        }
        assert!(storage.take_stalled());
        Ok(claims)
    });
    assert!(matches!(claims.unwrap()[..], [Claim::Assigned(_), Claim::OtherVersion, Claim::Empty]));
}

#[test]
fn farm_builds_in_order_while_its_steps_block_and_continues_after_a_crash() {
    let directory = tempfile::tempdir().unwrap();
    let start = || {
        let mut command = Command::new(test_rig::built::example("farm"));
        command.current_dir(&directory).arg("--listen=127.0.0.1:0");
        let program = Program::start(command);
        let line = program.line(|line| line.starts_with("farm serves http://"));
        (program, line.split(['/', ',']).nth(2).unwrap().to_owned())
    };
    let request = |at: &str, line: &str, body: Value| {
        try_request(at, line, &[], body.to_string().as_bytes()).unwrap().ok_json()
    };
    let (program, at) = start();
    for (key, seconds, after) in
        [("app", 0, vec!["lib"]), ("lib", 3, vec![]), ("never", 0, vec!["app", "killed"])]
    {
        request(
            &at,
            &format!("POST /job/{key}/submit"),
            json!({"seconds": seconds, "toolchain": "gcc", "after": after}),
        );
    }
    request(&at, "POST /job/killed/kill", json!({}));
    let job = |at: &str, key: &str| request(at, &format!("GET /job/{key}"), json!({}));
    eventually("the first job reports progress", || job(&at, "lib")["percent"] != 0);
    drop(program);
    let (_program, at) = start();
    eventually("the last job is built", || !job(&at, "app")["result"].is_null());
    assert!(job(&at, "app")["result"]["Ok"].as_str().unwrap().ends_with("(lib:cold())"));
    assert_eq!(job(&at, "never")["result"], json!({"Err": "killed was killed"}));
}
