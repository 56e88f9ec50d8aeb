//! The simulated machines of `App::test`.

use std::time::Duration;

use durable::prelude::*;
use durable::tasks::{Exit, Offers, Status, Task};
use durable::{Machine, Test};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3600);

#[derive(Default, Serialize, Deserialize)]
struct Lab {
    /// The replies that the test has not read yet.
    news: Vec<String>,
}

#[entity]
impl Lab {
    pub fn run(&self, cx: &Cx<Self>, name: String, task: Task) {
        cx.run(task)
            .named(&name)
            .on_change(cx.me().changed(name.clone()))
            .then(cx.me().ended(name));
    }

    pub fn stop(&self, cx: &Cx<Self>, name: String) {
        cx.stop(name);
    }

    pub fn hourly(&self, cx: &Cx<Self>) {
        self.run(cx, "x".into(), takes(1));
        cx.me().hourly().after(HOUR);
    }

    pub fn release(&self, cx: &Cx<Self>, address: String) {
        cx.release_file(&address);
    }

    pub fn close(&self, cx: &Cx<Self>) {
        cx.delete();
    }

    pub fn take_news(&mut self) -> Vec<String> {
        std::mem::take(&mut self.news)
    }

    #[offers]
    fn choose(&self, mut offers: Offers) -> Offers {
        for task in offers.waiting() {
            assert_ne!(task.name, "panic");
            if let Some(offer) = offers.fitting(&task).next() {
                offers.accept(&offer, &task);
            }
        }
        offers
    }

    fn changed(&mut self, name: String, #[reply] status: Status) {
        let hostnames = String::from_iter(status.places.into_iter().map(|it| it.hostname));
        self.news.push(format!("{name} {:?} {hostnames}", status.phase).trim().into());
    }

    fn ended(&mut self, name: String, #[reply] exit: Exit) {
        self.news.push(format!("{name} {:?}", exit.verdict));
        self.news.extend(exit.files.into_values());
    }
}

fn takes(seconds: u32) -> Task {
    Task::argv([seconds.to_string()])
}

fn endless() -> Task {
    takes(1_000_000)
}

fn machines() -> [Machine; 3] {
    [("a", "r1", 512), ("b", "r1", 512), ("c", "r2", 4096)]
        .map(|(name, rack, mem)| Machine::new(name).cpus(2.0).mem_mib(mem).attribute("rack", rack))
}

fn test(has_scheduler: bool, test: impl AsyncFnOnce(&Test)) {
    let app = App::new("lab").entity::<Lab>().fake_tasks(async |task: Task| {
        sleep(task.argv[0].parse::<u32>().unwrap() * SECOND).await;
        Exit::code(task.env.contains_key("FAILS").into()).file("out", vec![7; (1 << 20) + 1])
    });
    let app = if has_scheduler { app.scheduler::<Lab>("main") } else { app };
    app.test(async |app| {
        app.machines(machines());
        test(&app).await;
        Ok(())
    });
}

/// Returns the replies of the next seconds.
async fn news(app: &Test, seconds: u32) -> String {
    app.pass(seconds * SECOND).await;
    app.get::<Lab>("1").take_news().await.unwrap().join(", ")
}

async fn run(app: &Test, name: &str, task: Task) -> String {
    app.get::<Lab>("1").run(name.into(), task).await.unwrap();
    news(app, 1).await
}

#[test]
fn tasks_follow_resources_and_constraints_with_and_without_a_scheduler() {
    for has_scheduler in [false, true] {
        for (task, expected) in [
            (endless().constraint("hostname:IS:c"), ["x Ready c", "y Ready c", ""]),
            (endless().constraint("rack:UNLIKE:.1").cpus(2.0), ["x Ready c", "", ""]),
            (endless().constraint("rack:UNIQUE"), ["x Ready a", "y Ready c", ""]),
            (endless().constraint("disk:IS:ssd"), ["", "", ""]),
            (endless().constraint("rack:WITH:db"), ["x Invalid", "y Invalid", "z Invalid"]),
            (endless().mem_mib(3000), ["x Ready c", "", ""]),
            (endless().volume("v", "data"), ["x Ready a", "y Ready a", ""]),
            (endless().nodes(2).per_node(2), ["x Ready aabb", "", ""]),
            (endless().nodes(2).constraint("rack:UNIQUE"), ["x Ready ac", "y Ready ac", ""]),
        ] {
            test(has_scheduler, async |app| {
                for (name, expected) in ["x", "y", "z"].into_iter().zip(expected) {
                    assert_eq!(run(app, name, task.clone()).await, expected, "{task:?}");
                }
            });
        }
    }
}

#[test]
fn agents_without_attributes_only_check_hostnames() {
    test(false, async |app| {
        app.agents([("a", 1.0), ("b", 1.0)]);
        let task = endless().constraint("rack:IS:r9").constraint("hostname:IS:b");
        assert_eq!(run(app, "x", task).await, "x Ready b");
    });
}

#[test]
fn replacement_keeps_its_room_and_stop_ends_waiting_and_running_tasks() {
    for has_scheduler in [false, true] {
        test(has_scheduler, async |app| {
            let pinned = || endless().cpus(2.0).constraint("hostname:IS:b");
            run(app, "x", pinned()).await;
            assert_eq!(run(app, "y", pinned().priority(-5)).await, "");
            assert_eq!(run(app, "x", pinned()).await, "x Ready b");
            assert_eq!(run(app, "z", endless()).await, "z Ready a");
            for name in ["y", "x"] {
                app.get::<Lab>("1").stop(name.into()).await.unwrap();
                assert_eq!(news(app, 1).await, format!("{name} Stopped"));
            }
        });
    }
}

#[test]
fn retry_prefers_another_machine() {
    test(false, async |app| {
        assert_eq!(run(app, "x", takes(2).env("FAILS", "").retries(2)).await, "x Ready a");
        assert_eq!(news(app, 20).await, "x Waiting, x Ready b, x Waiting, x Ready c, x Failed");
    });
}

#[test]
fn only_unlimited_retries_outlast_eleven_losses_and_reset_their_pause() {
    for (retries, attempts, last) in [(u32::MAX, 2, "x Ready a"), (99, 1, "x Lost")] {
        test(false, async |app| {
            let pinned = |task: Task| task.constraint("hostname:IS:a").retries(retries);
            run(app, "x", pinned(takes(61)).env("FAILS", "").retry_wait(10 * SECOND)).await;
            assert_eq!(news(app, 146).await.matches("Ready").count(), attempts);
            let mut replies = run(app, "x", pinned(endless())).await;
            for _ in 0..11 {
                app.lose("a");
                app.pass(SECOND).await;
                app.machines(machines());
                replies = news(app, 1).await;
            }
            assert!(replies.ends_with(last), "{replies}");
        });
    }
}

#[test]
fn unhealthy_task_recovers_or_restarts_in_its_room() {
    test(false, async |app| {
        app.set_healthy("lab/1/x", false);
        assert_eq!(
            run(app, "x", endless().cpus(2.0).health_tcp().retries(1)).await,
            "x Starting a"
        );
        run(app, "y", endless().constraint("hostname:IS:a").priority(-5)).await;
        assert_eq!(news(app, 19).await, "");
        for (is_healthy, seconds, expected) in [
            (true, 2, "x Ready a"),
            (false, 2, "x Unhealthy a"),
            (true, 2, "x Ready a"),
            (false, 10, "x Unhealthy a, x Waiting, x Starting a"),
        ] {
            app.set_healthy("lab/1/x", is_healthy);
            assert_eq!(news(app, seconds).await, expected);
        }
    });
}

#[test]
fn drained_task_runs_until_the_deadline_and_then_waits_for_its_volume() {
    test(false, async |app| {
        run(app, "x", endless().volume("v", "data")).await;
        app.drain("a", 30 * SECOND);
        assert_eq!(news(app, 25).await, "x Draining a");
        assert_eq!(run(app, "y", endless()).await, "y Ready b");
        assert_eq!(news(app, 10).await, "x Waiting");
        app.machines(machines());
        assert_eq!(news(app, 1).await, "x Ready a");
    });
}

#[test]
fn silent_machine_delays_results_and_then_loses_its_attempts() {
    for (seconds, expected) in [(100, "x Succeeded"), (1000, "x Ready b, x Succeeded")] {
        test(false, async |app| {
            run(app, "x", takes(10)).await;
            app.silence("a", seconds * SECOND);
            assert_eq!(news(app, 70).await, "");
            assert_eq!(news(app, 10).await, "x Unreachable a");
            assert_eq!(news(app, 310).await, expected);
        });
    }
}

#[test]
fn kept_file_of_a_fake_is_read_whole() {
    test(false, async |app| {
        let news = run(app, "x", takes(0).keep("out")).await;
        let file = app.read_file(news.rsplit(' ').next().unwrap()).await.unwrap();
        assert_eq!(file.bytes().await.unwrap().len(), (1 << 20) + 1);
    });
}

#[test]
fn kept_file_is_held_until_it_is_released_or_its_entity_is_deleted() {
    for is_deleted in [false, true] {
        test(false, async move |app| {
            let news = run(app, "x", takes(0).keep("out")).await;
            let (lab, address) = (app.get::<Lab>("1"), news.rsplit(' ').next().unwrap().to_owned());
            let held = async || Vec::from_iter(app.store().kept_files().await.unwrap());
            assert_eq!(held().await, std::slice::from_ref(&address));
            match is_deleted {
                true => lab.close().await.unwrap(),
                false => lab.release(address).await.unwrap(),
            }
            assert!(held().await.is_empty());
        });
    }
}

#[test]
#[should_panic = "the `#[offers]` method has failed"]
fn panic_of_the_scheduler_fails_the_test() {
    test(true, async |app| drop(run(app, "panic", endless()).await));
}

#[test]
fn clock_jumps_between_hourly_tasks() {
    test(false, async |app| {
        app.get::<Lab>("1").hourly().await.unwrap();
        tokio::select! {
            news = news(app, 24 * 3600 - 60) => assert_eq!(news.matches("Succeeded").count(), 24),
            // A jump counts as one second here.
            () = async { for _ in 0..24 * 60 { sleep(SECOND).await } } => panic!("the clock has not jumped"),
        }
    });
}
