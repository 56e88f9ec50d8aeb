//! Tasks with fakes in place of processes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use durable::prelude::*;
use durable::tasks::{Exit, Offers, Started, Task};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::sleep;

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3600);

#[derive(Default, Serialize, Deserialize)]
struct Job {
    /// The replies, in their order.
    log: Vec<String>,
}

#[entity]
impl Job {
    const IDLE: Duration = Duration::from_secs(10);

    pub fn run(&self, cx: &Cx<Self>, name: Option<String>, task: Task) {
        let run = cx.run(task).on_start(cx.me().begun()).then(cx.me().ended());
        name.map(|name| run.named(name));
    }

    pub fn fan_out(&self, cx: &Cx<Self>, count: u32) {
        (0..count).for_each(|_| _ = cx.run(takes(0)).then(cx.post::<Job>("sum").ended()));
    }

    pub fn cancel(&self, cx: &Cx<Self>, name: String) {
        cx.cancel(name);
    }

    pub fn run_and_fail(&self, cx: &Cx<Self>) -> durable::Result {
        cx.run(takes(0));
        Err(Failure::conflict("as requested"))
    }

    pub fn erase(&self, cx: &Cx<Self>) {
        cx.delete();
    }

    pub fn log(&self) -> Vec<String> {
        self.log.clone()
    }

    fn begun(&mut self, #[reply] started: Started) {
        self.log.push(format!("{} on {}", started.attempt, started.hostname));
    }

    fn ended(&mut self, #[reply] exit: Exit) {
        self.log.push(format!("{:?}", exit.verdict));
    }
}

/// Returns a fake task that takes this many seconds, and then exits with the code in its variable `CODE`.
fn takes(seconds: u64) -> Task {
    Task::argv([seconds.to_string()])
}

/// The variables of the attempts that have begun.
#[derive(Clone, Default)]
struct Attempts(Arc<Mutex<Vec<BTreeMap<String, String>>>>);

impl Attempts {
    fn variables(&self, name: &str) -> Vec<String> {
        self.0
            .lock()
            .unwrap()
            .iter()
            .map(|env| env.get(name).cloned().unwrap_or_default())
            .collect()
    }
}

/// Runs a test. Its last argument returns the number of running attempts.
fn test(
    app: App,
    test: impl AsyncFnOnce(durable::Test, Attempts, &dyn Fn() -> usize) -> durable::Result,
) {
    let (attempts, running) = (Attempts::default(), Arc::new(()));
    let (seen, weak) = (attempts.clone(), Arc::downgrade(&running));
    let fake = move |task: Task| {
        seen.0.lock().unwrap().push(task.env.clone());
        let running = weak.upgrade();
        async move {
            sleep(SECOND * task.argv[0].parse::<u32>().unwrap()).await;
            drop(running);
            Exit::code(task.env.get("CODE").map_or(0, |code| code.parse().unwrap()))
        }
    };
    let app = app.entity::<Job>().fake_tasks(fake);
    let count = || Arc::strong_count(&running) - 1;
    durable::entities::__private::checking_invariants(|| {
        app.test(async |app| test(app, attempts, &count).await)
    });
}

#[test]
fn each_task_has_one_result_also_after_retries_timeouts_and_mistakes() {
    test(App::new("jobs"), async |app, attempts, _| {
        let large = takes(1).env("TEXT", "x".repeat(60_000));
        let cases = [
            (takes(600), vec!["1 on localhost", "Succeeded"]),
            (large.clone(), vec!["1 on localhost", "Succeeded"]),
            (
                takes(1).env("CODE", "3").retries(1),
                vec!["1 on localhost", "2 on localhost", "Failed"],
            ),
            (takes(600).timeout(SECOND), vec!["1 on localhost", "TimedOut"]),
            (takes(1).cpus(f64::NAN), vec!["Invalid"]),
            (Task::argv([""; 0]), vec!["Invalid"]),
            (large.env("MORE", "x".repeat(6000)), vec!["Invalid"]),
        ];
        for (key, (task, _)) in cases.iter().enumerate() {
            app.get::<Job>(key.to_string()).run(None, task.clone()).await?;
        }
        app.get::<Job>("undone").run_and_fail().await.unwrap_err();
        app.pass(100 * SECOND).await;
        app.restart().await;
        app.pass(HOUR).await;
        for (key, (_, expected)) in cases.iter().enumerate() {
            assert_eq!(&app.get::<Job>(key.to_string()).log().await?, expected);
        }
        let mut keys = attempts.variables("TEPUI_TASK_KEY");
        keys.sort();
        assert_eq!((keys.len(), keys.chunk_by(String::eq).count()), (5, 4));
        for prefix in ["tasks/", "pending/"] {
            assert_eq!(app.store().storage().names_after(prefix, "", 1).await.unwrap(), [""; 0]);
        }
        Ok(())
    });
}

#[test]
fn task_that_an_operator_drops_ends_without_a_result() {
    test(App::new("jobs"), async |app, _, running| {
        app.get::<Job>("a").run(None, takes(600)).await?;
        app.pass(5 * SECOND).await;
        let listed = json!(app.store().pending_work("job", "a").await.unwrap());
        let id = listed["rows"][0]["id"].as_str().unwrap();
        assert!(app.store().drop_work("job", "a", id).await.unwrap());
        app.pass(60 * SECOND).await;
        assert_eq!(running(), 0);
        assert_eq!(app.get::<Job>("a").log().await?, ["1 on localhost"]);
        Ok(())
    });
}

#[test]
fn cancelling_replacing_and_deleting_kill_the_task_and_end_its_replies() {
    test(App::new("jobs"), async |app, _, running| {
        let keys = ["cancelled", "replaced", "erased", "deleted"];
        for key in keys {
            app.get::<Job>(key).run(Some("work".into()), takes(600)).await?;
        }
        app.pass(60 * SECOND).await;
        assert_eq!(running(), 4);
        app.get::<Job>("cancelled").cancel("work".into()).await?;
        app.get::<Job>("replaced").run(Some("work".into()), takes(60).env("CODE", "1")).await?;
        app.get::<Job>("erased").erase().await?;
        assert!(app.store().delete("job", "deleted").await.unwrap());
        app.pass(6 * SECOND).await;
        assert_eq!(running(), 1);
        app.pass(HOUR).await;
        let begun = "1 on localhost";
        for (key, expected) in keys.iter().zip([&[begun][..], &[begun, begun, "Failed"], &[], &[]])
        {
            assert_eq!(app.get::<Job>(key).log().await?, expected);
        }
        Ok(())
    });
}

#[test]
fn tasks_start_by_priority_and_age_and_one_that_fits_nowhere_blocks_none() {
    test(App::new("jobs"), async |app, attempts, _| {
        app.agents([]);
        for (name, priority, cpus) in
            [("huge", -20, 64.0), ("b", 0, 1.0), ("c", 0, 0.7), ("d", 5, 1.0), ("a", -1, 1.0)]
        {
            app.get::<Job>("a")
                .run(None, takes(10).env("NAME", name).priority(priority).cpus(cpus))
                .await?;
        }
        app.settle().await;
        app.agents([("one", 1.0)]);
        app.pass(60 * SECOND).await;
        assert_eq!(attempts.variables("NAME"), ["a", "b", "c", "d"]);
        Ok(())
    });
}

#[test]
fn more_tasks_than_the_window_holds_each_run_once() {
    test(App::new("jobs"), async |app, attempts, _| {
        app.agents([]);
        for key in ["a", "b", "c"] {
            app.get::<Job>(key).fan_out(400).await?;
        }
        assert_eq!(app.get::<Job>("a").fan_out(19_601).await.unwrap_err().status(), 507);
        app.agents([("one", 500.0)]);
        app.pass(10 * SECOND).await;
        assert_eq!(
            (app.get::<Job>("sum").log().await?.len(), attempts.variables("").len()),
            (1200, 1200)
        );
        Ok(())
    });
}

#[test]
fn tasks_beyond_the_record_are_listed_replaced_dropped_and_deleted() {
    test(App::new("jobs"), async |app, _, _| {
        app.agents([]);
        let (store, job) = (app.store(), app.get::<Job>("kept"));
        for key in ["kept", "erased", "deleted"] {
            app.get::<Job>(key).fan_out(40).await?;
        }
        for name in ["cancelled", "replaced"] {
            job.run(Some(name.into()), takes(600)).await?;
        }
        app.restart().await;
        job.cancel("cancelled".into()).await?;
        job.run(Some("replaced".into()), takes(1).env("TEXT", "x".repeat(5000))).await?;
        app.get::<Job>("erased").erase().await?;
        app.pass(30 * SECOND).await;
        assert!(store.delete("job", "deleted").await.unwrap());
        let exported = store.export("job", "kept").await.unwrap().unwrap();
        assert_eq!(exported["timers"].as_array().unwrap().len(), 41);
        assert_eq!(
            json!(store.pending_work("job", "kept").await.unwrap())["rows"]
                .as_array()
                .unwrap()
                .len(),
            41
        );
        let rows = store.timers_for("job", "ended").await.unwrap();
        assert!(store.discard(&rows[39]).await.unwrap());
        assert_eq!(store.task_ids("", 100).await.unwrap().len(), 40);
        app.pass(30 * SECOND).await;
        app.agents([("one", 50.0)]);
        app.pass(10 * SECOND).await;
        assert_eq!(app.get::<Job>("sum").log().await?.len(), 39);
        assert_eq!(job.log().await?, ["1 on one", "Succeeded"]);
        for prefix in ["tasks/", "pending/", "overflow/", "due/"] {
            assert_eq!(store.storage().names_after(prefix, "", 1).await.unwrap(), [""; 0]);
        }
        Ok(())
    });
}

#[test]
fn lost_attempt_is_repeated_unless_it_runs_at_most_once() {
    test(App::new("jobs"), async |app, _, _| {
        app.agents([("a", 2.0), ("b", 2.0)]);
        app.get::<Job>("again").run(None, takes(60)).await?;
        app.get::<Job>("once").run(None, takes(60).at_most_once()).await?;
        app.pass(SECOND).await;
        app.lose("a");
        app.pass(HOUR).await;
        assert_eq!(app.get::<Job>("again").log().await?, ["1 on a", "2 on b", "Succeeded"]);
        assert_eq!(app.get::<Job>("once").log().await?, ["1 on a", "Lost"]);
        Ok(())
    });
}

#[derive(Default, Serialize, Deserialize)]
struct Placer {
    panics: bool,
}

#[entity]
impl Placer {
    /// Places a task on the machine with its name, or after a minute on any.
    #[offers]
    fn choose(&self, mut offers: Offers) -> Offers {
        assert!(!self.panics, "as requested");
        for task in offers.waiting() {
            let is_right = |offer: &durable::tasks::Offer| {
                offer.hostname == task.name || task.waited > 60 * SECOND
            };
            if let Some(offer) = offers.fitting(&task).find(is_right) {
                offers.accept(&offer, &task);
            }
        }
        offers
    }

    pub fn set_panics(&mut self, panics: bool) {
        self.panics = panics;
    }
}

#[test]
fn scheduler_places_all_tasks_and_its_panic_only_delays_them() {
    test(App::new("jobs").scheduler::<Placer>("main"), async |app, _, running| {
        app.agents([("a", 1.0), ("b", 1.0), ("c", 1.0)]);
        app.get::<Placer>("main").set_panics(true).await?;
        for (key, name) in [("1", "c"), ("2", "c"), ("3", "b")] {
            app.pass(SECOND).await; // tasks of different entities within a millisecond have any order
            app.get::<Job>(key).run(Some(name.into()), takes(600)).await?;
        }
        app.pass(20 * SECOND).await;
        assert_eq!(running(), 0);
        app.get::<Placer>("main").set_panics(false).await?;
        app.pass(20 * SECOND).await;
        assert_eq!(running(), 2);
        app.pass(HOUR).await;
        for (key, hostname) in [("1", "1 on c"), ("2", "1 on a"), ("3", "1 on b")] {
            assert_eq!(app.get::<Job>(key).log().await?, [hostname, "Succeeded"]);
        }
        Ok(())
    });
}

#[test]
#[should_panic = "answer `sh -c true` with `App::fake_tasks`"]
fn test_without_a_fake_fails() {
    App::new("jobs")
        .entity::<Job>()
        .test(async |app| app.get::<Job>("a").run(None, Task::shell("true")).await);
}
