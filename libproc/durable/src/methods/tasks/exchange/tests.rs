//! The answers of a host to reports that are late, repeated, or from a launcher of 0.1.7.

use libproc::Node;
use state::MemoryStorage;

use super::*;
use crate::prelude::*;
use crate::tasks::Phase;

#[derive(Default, Serialize, Deserialize)]
struct Server {
    replies: Vec<String>,
}

#[entity]
impl Server {
    pub(crate) fn launch(&self, cx: &Cx<Self>, name: String, task: Task, is_watched: bool) {
        let run = cx.run(task).named(name).on_start(cx.me().begun()).then(cx.me().ended());
        if is_watched {
            run.on_change(cx.me().changed());
        }
    }

    pub(crate) fn stop_task(&self, cx: &Cx<Self>, name: String) {
        cx.stop(name);
    }

    pub(crate) fn take_replies(&mut self) -> Vec<String> {
        std::mem::take(&mut self.replies)
    }

    fn begun(&mut self, #[reply] started: Started) {
        self.replies.push(started.hostname);
    }

    fn changed(&mut self, #[reply] status: Status) {
        self.replies.push(format!("{:?} at {}", status.phase, status.places[0].address));
    }

    fn ended(&mut self, #[reply] exit: Exit) {
        self.replies.push(format!("{:?} {:?}", exit.verdict, exit.whole_stdout()));
    }

    #[offers]
    fn choose(&self, offers: Offers) -> Offers {
        offers
    }
}

struct Host(Client);

impl Host {
    async fn launch(&self, name: &str, task: Task, is_watched: bool) -> Result {
        self.0.get::<Server>("a").launch(name.into(), task, is_watched).await
    }

    async fn stop(&self, name: &str) -> Result {
        self.0.get::<Server>("a").stop_task(name.into()).await
    }

    /// Returns the orders for a report, and the replies that the entity has received.
    async fn ask(&self, mut report: Report) -> (Orders, String) {
        let orders = answer(&self.0, &mut report).await.unwrap();
        tokio::time::sleep(Duration::from_secs(1)).await;
        (orders, self.0.get::<Server>("a").take_replies().await.unwrap().join(", "))
    }

    /// Returns a list with the id of the newest task.
    async fn newest(&self) -> Vec<String> {
        vec![self.ask(report()).await.0.added.pop().unwrap().id]
    }
}

fn with_host(level: Level, test: impl AsyncFnOnce(Host) -> Result) {
    let tested = libproc::run_paused(async {
        let node = Node::bind("127.0.0.1:0").await?;
        let store = Store::with(&node, MemoryStorage::default()).starting_at(level);
        let client = App::new("web").entity::<Server>().host(&node, &store).unwrap();
        client.allow_tasks();
        store.ready().await;
        Ok(test(Host(client)).await)
    });
    tested.unwrap().unwrap();
}

fn task() -> Task {
    Task::shell("serve")
}

fn report() -> Report {
    Report { revision: REVISION, room_bytes: ADDED_BYTES_MAX, ..Report::default() }
}

fn with_exit(ids: &[String], exit: Exit) -> Report {
    let event = Event { id: ids[0].clone(), started: None, status: None, exit: Some(exit) };
    Report { begun: ids.to_vec(), events: vec![event], ..report() }
}

#[test]
fn late_and_repeated_statuses_call_no_method() {
    for text in [String::new(), "x".repeat(60_000)] {
        with_host(Level::Four, async |host| {
            host.launch("a", task().env("TEXT", text), true).await?;
            let ids = host.newest().await;
            for (time_ms, phase, is_confirmed, expected) in [
                (900_000, Phase::Starting, true, "m, Starting at 10.0.0.1"),
                (900_000, Phase::Ready, true, "Ready at 10.0.0.1"),
                (902_000, Phase::Ready, true, ""),
                (901_000, Phase::Unhealthy, false, ""),
                (1000, Phase::Draining, true, "Draining at 10.0.0.1"), // the clock was set back
            ] {
                let place = crate::tasks::Place::new("m".into(), [10, 0, 0, 1].into(), vec![80]);
                let status = Some(Status::new(1, phase, vec![place]));
                let started = Some(Started::new("m".into(), 1));
                let events = vec![Event { id: ids[0].clone(), started, status, exit: None }];
                let (orders, replies) =
                    host.ask(Report { time_ms, events, begun: ids.clone(), ..report() }).await;
                assert_eq!((orders.confirmed == ids, &*replies), (is_confirmed, expected));
            }
            Ok(())
        });
    }
}

#[test]
fn stopped_task_has_one_exit_and_only_after_its_end() {
    // The second task is large, and in the overflow of its entity.
    for (others, bytes) in [(0, 0), (33, 60_000)] {
        with_host(Level::Four, async |host| {
            for name in 0..others {
                host.launch(&name.to_string(), task(), false).await?;
            }
            for is_running in [true, false] {
                host.launch("a", task().env("TEXT", "x".repeat(bytes)), false).await?;
                let ids = host.newest().await;
                for name in ["a", "a", "unknown"] {
                    host.stop(name).await?;
                }
                let obeyed = || Report { stopped: ids.clone(), ..report() };
                // The first report may be older than the launch.
                for report in [report(), Report { begun: ids.clone(), ..obeyed() }] {
                    let (orders, replies) = host.ask(report).await;
                    assert_eq!((&orders.stopped, &*replies), (&ids, ""));
                    assert_eq!((orders.forgotten.len(), orders.added.len()), (0, others));
                }
                let (last, expected) = match is_running {
                    true => {
                        (with_exit(&ids, Exit::stopped().stdout("bye")), "Stopped Some(\"bye\")")
                    }
                    false => (obeyed(), "Stopped None"),
                };
                assert_eq!(host.ask(last).await.1, expected);
                assert_eq!(host.ask(obeyed()).await.1, "");
                assert_eq!(host.0.store().task_ids("", 99).await.unwrap().len(), others);
            }
            Ok(())
        });
    }
}

#[test]
fn earlier_launcher_gets_only_plain_tasks_and_kills_stopped_ones() {
    with_host(Level::Four, async |host| {
        host.launch("options", task().volume("b", "data"), false).await?;
        host.launch("watched", task(), true).await?;
        host.launch("plain", task(), false).await?;
        let (orders, _) = host.ask(Report { revision: 0, ..report() }).await;
        assert_eq!(Vec::from_iter(orders.added.iter().map(Added::path)), ["server/a/plain"]);
        assert!(orders.needs_upgrade);
        host.stop("plain").await?;
        let ids = vec![orders.added[0].id.clone()];
        let (orders, _) = host.ask(Report { revision: 0, begun: ids.clone(), ..report() }).await;
        assert_eq!((&orders.forgotten, orders.stopped.len()), (&ids, 0));
        let (orders, _) = host.ask(report()).await;
        assert_eq!((orders.added.len(), orders.stopped, orders.needs_upgrade), (2, ids, false));
        Ok(())
    });
}

#[test]
fn level_three_stores_nothing_that_earlier_hosts_would_ignore() {
    with_host(Level::Three, async |host| {
        for refused in [
            host.launch("a", task().ports(1), false).await,
            host.launch("a", task(), true).await,
            host.stop("a").await,
        ] {
            assert!(refused.unwrap_err().message().contains("level 4"));
        }
        host.launch("a", task(), false).await?;
        let report = with_exit(&host.newest().await, Exit::code(0).stdout("42"));
        assert_eq!(host.ask(report).await.1, "Succeeded None");
        Ok(())
    });
}

#[test]
#[should_panic = "already has a scheduler"]
fn second_scheduler_fails_at_the_start() {
    drop(App::new("web").scheduler::<Server>("a").scheduler::<Server>("b"));
}
