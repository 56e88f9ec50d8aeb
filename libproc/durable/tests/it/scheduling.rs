//! Timers and steps, with a simulated clock.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use durable::Test;
use durable::entities::Work;
use durable::prelude::*;
use serde::{Deserialize, Serialize};

const SECOND: Duration = Duration::from_secs(1);
const DAY: Duration = Duration::from_secs(24 * 3600);

#[derive(Default, Serialize, Deserialize)]
struct Clock {
    rung: Vec<String>,
}

/// True while steps fail.
#[derive(Clone, Default)]
struct IsDown(Arc<AtomicBool>);

#[entity]
impl Clock {
    pub fn set(&self, cx: &Cx<Self>, name: String, text: String, delay: Duration) {
        cx.me().ring(text).after(delay).named(name);
    }

    pub fn unset(&self, cx: &Cx<Self>, name: String) {
        cx.cancel(name);
    }

    pub fn start(&self, cx: &Cx<Self>, text: String, takes: Duration) {
        cx.me().fetch(text, takes).named("fetch").then(cx.me().fetched("got".into()));
    }

    pub fn erase(&self, cx: &Cx<Self>, starts: bool) {
        if starts {
            cx.me().fetch(String::new(), SECOND);
        }
        cx.delete();
    }

    /// Sets timers with one delay, after this number of posts to itself.
    pub fn plan(&self, cx: &Cx<Self>, posts: u32, actions: Vec<String>, delay: Duration) {
        for _ in 0..posts {
            cx.me().ring("post".into());
        }
        for action in actions {
            cx.me().act(action.clone()).after(delay).named(action);
        }
    }

    fn act(&mut self, cx: &Cx<Self>, action: String) -> Result<(), Failure> {
        self.rung.push(action.clone());
        match action.as_str() {
            "cancel" => cx.cancel("x"),
            "replace" => self.set(cx, "x".into(), "new".into(), SECOND),
            "delete" => cx.delete(),
            "fail" => return Err(Failure::conflict("as requested")),
            other => assert_ne!(other, "panic", "as requested"),
        }
        Ok(())
    }

    /// Starts a step that ends long before the last post, which may cancel it.
    pub fn race(&self, cx: &Cx<Self>, cancels: String) {
        self.plan(cx, 200, Vec::new(), SECOND);
        cx.me().unset(cancels);
        self.start(cx, "it".into(), Duration::ZERO);
    }

    pub fn rung(&self) -> Vec<String> {
        self.rung.clone()
    }

    fn ring(&mut self, text: String) {
        self.rung.push(text);
    }

    fn fetched(&mut self, #[reply] text: String, prefix: String) {
        self.rung.push(format!("{prefix} {text}"));
    }

    #[step]
    async fn fetch(step: &Step, text: String, takes: Duration) -> std::io::Result<String> {
        tokio::time::sleep(takes).await;
        assert!(text != "panic" || step.attempt() > 1, "as requested");
        match step.get::<IsDown>().0.load(Ordering::Relaxed) {
            true => Err(std::io::Error::other("connection refused")),
            false => Ok(format!("{text} in attempt {}", step.attempt())),
        }
    }
}

fn clocks(is_down: &IsDown) -> App {
    App::new("clocks").entity::<Clock>().with(is_down.clone())
}

async fn rung_after(test: &Test, time: Duration) -> Vec<String> {
    test.pass(time).await;
    test.get::<Clock>("a").rung().await.unwrap()
}

#[test]
fn timers_are_replaced_and_cancelled_by_name() {
    clocks(&IsDown::default()).test(async |test| {
        let clock = test.get::<Clock>("a");
        for (name, text, days) in
            [("x", "replaced", 1), ("x", "x", 300), ("y", "y", 2), ("z", "z", 3)]
        {
            clock.set(name.into(), text.into(), days * DAY).await?;
        }
        clock.set("never".into(), "never".into(), Duration::MAX).await?;
        clock.unset("z".into()).await?;
        assert_eq!(rung_after(&test, 2 * DAY - SECOND).await, [""; 0]);
        assert_eq!(rung_after(&test, 2 * SECOND).await, ["y"]);
        assert_eq!(rung_after(&test, 365 * DAY).await, ["y", "x"]);

        clock.set("x".into(), "deleted".into(), DAY).await?;
        clock.erase(false).await?;
        assert_eq!(rung_after(&test, 2 * DAY).await, [""; 0]);
        assert!(clock.erase(true).await.is_err(), "the step would never run");
        Ok(())
    });
}

#[test]
fn timers_of_unloaded_entities_are_on_time() {
    clocks(&IsDown::default()).test(async |test| {
        for seconds in 700..705 {
            let (began, delay) = (tokio::time::Instant::now(), seconds * SECOND);
            test.get::<Clock>("a").set("x".into(), "x".into(), delay).await?;
            // The entity unloads at the second check for idleness.
            test.pass(delay / 2).await;
            test.pass(delay / 2).await;
            assert!(began.elapsed() < delay + SECOND / 20, "{:?}", began.elapsed());
        }
        assert_eq!(rung_after(&test, Duration::ZERO).await.len(), 5);
        Ok(())
    });
}

fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

#[test]
fn due_timers_run_in_order_and_can_still_be_cancelled() {
    for (actions, expected, failures) in [
        ("warn lock erase", "warn lock erase", 0),
        ("cancel x y", "cancel y", 0),
        ("replace x y", "replace y new", 0),
        ("delete x", "", 0),
        ("y fail panic x", "y x", 2),
    ] {
        clocks(&IsDown::default()).test(async |test| {
            test.get::<Clock>("a").plan(0, words(actions), DAY).await?;
            assert_eq!(rung_after(&test, DAY + 9 * SECOND).await, words(expected));
            let rows = test.store().waiting(9).await.unwrap();
            assert_eq!(rows.len(), failures);
            for row in rows {
                assert_eq!((row.what, &*row.name), (Work::FailedPost, "Act"));
                assert!(test.store().discard(&row).await.unwrap());
            }
            Ok(())
        });
    }
}

#[test]
fn retry_runs_a_failed_timer_unless_it_was_cancelled() {
    for action in ["fail", "panic"] {
        // A timer that runs again fails again.
        for (change, failures) in
            [("other", 1), ("cancel", 0), ("replace", 0), ("delete", 0), ("repeat", 1)]
        {
            clocks(&IsDown::default()).test(async |test| {
                let (clock, store) = (test.get::<Clock>("a"), test.store());
                clock.plan(0, words(action), SECOND).await?;
                test.pass(9 * SECOND).await;
                match change {
                    "cancel" => clock.unset(action.into()).await?,
                    "replace" => clock.set(action.into(), "new".into(), SECOND).await?,
                    "delete" => clock.erase(false).await?,
                    "repeat" => clock.plan(0, words(action), SECOND).await?,
                    other => clock.unset(other.into()).await?,
                }
                test.pass(9 * SECOND).await;
                test.restart().await;
                let rows = store.waiting(9).await.unwrap();
                let cancelled =
                    rows.iter().filter(|row| row.error.as_ref().unwrap().contains("cancelled"));
                assert_eq!(cancelled.count(), usize::from(change != "other"), "{action} {change}");
                for row in rows {
                    assert!(store.retry(&row).await.unwrap());
                }
                test.pass(60 * SECOND).await;
                let rows = store.waiting(9).await.unwrap();
                assert_eq!(rows.len(), failures, "{action} {change}");
                for row in rows {
                    assert!(store.discard(&row).await.unwrap());
                }
                Ok(())
            });
        }
    }
}

#[test]
fn overdue_timers_run_before_the_call_that_starts_their_entity() {
    clocks(&IsDown::default()).test(async |test| {
        let actions: Vec<String> = (0..900).map(|number| number.to_string()).collect();
        test.get::<Clock>("a").plan(0, actions.clone(), DAY).await?;
        for _ in 0..4 {
            test.pass(DAY / 8).await;
        }
        tokio::time::advance(DAY).await;
        assert_eq!(test.get::<Clock>("a").rung().await?, actions);
        Ok(())
    });
}

#[test]
fn result_of_a_step_follows_earlier_posts_which_can_cancel_it() {
    for (cancels, expected) in [("fetch", &[][..]), ("other", &["got it in attempt 1"])] {
        clocks(&IsDown::default()).test(async |test| {
            test.get::<Clock>("a").race(cancels.into()).await?;
            assert_eq!(rung_after(&test, SECOND).await[200..], *expected);
            Ok(())
        });
    }
}

#[test]
fn too_many_timers_are_refused() {
    clocks(&IsDown::default()).test(async |test| {
        let set =
            |name: u8| test.get::<Clock>("a").set(name.to_string(), "x".repeat(1_000_000), DAY);
        for name in (0..16).chain([15]) {
            set(name).await?;
        }
        assert_eq!(set(16).await.unwrap_err().status(), 507);
        Ok(())
    });
}

#[test]
fn step_runs_beside_methods_and_only_its_latest_start_counts() {
    clocks(&IsDown::default()).test(async |test| {
        let clock = test.get::<Clock>("a");
        clock.start("replaced".into(), 10 * SECOND).await?;
        clock.start("slow".into(), 25 * SECOND).await?;
        assert_eq!(rung_after(&test, 24 * SECOND).await, [""; 0]);
        assert_eq!(rung_after(&test, 2 * SECOND).await, ["got slow in attempt 1"]);

        clock.start("cancelled".into(), 10 * SECOND).await?;
        clock.unset("fetch".into()).await?;
        test.get::<Clock>("b").start("panic".into(), SECOND).await?;
        assert_eq!(rung_after(&test, DAY).await.len(), 1);
        assert_eq!(test.get::<Clock>("b").rung().await?, ["got panic in attempt 2"]);
        Ok(())
    });
}

#[test]
fn failing_step_is_listed_and_can_be_retried_or_dropped() {
    let is_down = IsDown(Arc::new(AtomicBool::new(true)));
    clocks(&is_down).test(async |test| {
        for key in ["a", "b"] {
            test.get::<Clock>(key).start(key.into(), Duration::ZERO).await?;
        }
        test.pass(200 * SECOND).await;
        let mut rows = test.store().waiting(9).await.unwrap();
        rows.sort_by_key(|row| row.key.clone());
        let row = &rows[0];
        assert_eq!((rows.len(), row.what, &*row.name, row.attempts), (2, Work::Step, "Fetch", 8));
        assert!(
            row.age >= Some(199 * SECOND) && row.error.as_deref() == Some("connection refused")
        );

        is_down.0.store(false, Ordering::Relaxed);
        assert!(test.store().retry(&rows[0]).await.unwrap());
        assert!(test.store().discard(&rows[1]).await.unwrap());
        assert_eq!(rung_after(&test, 10 * SECOND).await, ["got a in attempt 9"]);
        test.pass(DAY).await;
        assert_eq!(test.get::<Clock>("b").rung().await?, [""; 0]);
        assert!(test.store().waiting(9).await.unwrap().is_empty());
        assert_eq!(test.store().next_work().await.unwrap(), None);
        Ok(())
    });
}
