//! Delivery over a simulated network with failures.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::time::Duration;

use delivery::{Interest, PIECE, Parcel, Replies, RequestId, ask_while_wanted, at_least_once};
use libproc::prelude::*;
use libproc::sim;

protocol! {
    protocol Working {
        message Count {} -> u64;
        message Toil { wanted: Interest } -> ();
        message CalledOff {} -> u64;
        message Weigh { load: Parcel } -> Result<u64, AskError>;
    }
}

#[derive(Default)]
struct Worker {
    count: u64,
    called_off: u64,
}

impl Actor for Worker {
    type Context = Context<Self>;
}
impl Process for Worker {
    type Protocol = Working;
}

impl Handler<Count> for Worker {
    type Result = u64;
    fn handle(&mut self, _: Count, _: &mut Context<Self>) -> u64 {
        self.count += 1;
        self.count
    }
}

impl Handler<Toil> for Worker {
    type Result = Later<()>;
    fn handle(&mut self, Toil { wanted }: Toil, ctx: &mut Context<Self>) -> Later<()> {
        let (answer, later) = Later::new();
        let lost = wanted.lost(ctx.node());
        ctx.defer(lost, |worker, (), _| {
            worker.called_off += 1;
            drop(answer);
        });
        later
    }
}

impl Handler<CalledOff> for Worker {
    type Result = u64;
    fn handle(&mut self, _: CalledOff, _: &mut Context<Self>) -> u64 {
        self.called_off
    }
}

impl Handler<Weigh> for Worker {
    type Result = Later<Result<u64, AskError>>;
    fn handle(&mut self, Weigh { load }: Weigh, ctx: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        let load = load.fetch(ctx.node(), 8 << 20);
        let sum = |load: Vec<u8>| load.iter().map(|byte| u64::from(*byte)).sum();
        ctx.defer(load, move |_, load, _| answer.send(load.map(sum)));
        later
    }
}

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn at_least_once_survives_partitions_and_crashes() {
    sim::check(sim::seeds(3), |seed| {
        sim::run(seed, async |world| {
            world.host("server", async |node: Node| {
                node.spawn("worker", Worker::default());
            });
            let client = world.start("client").await;
            let worker = world.pid::<Working>("worker", "server");
            world.partition_one_way("server", "client");
            let asked = {
                let (client, worker) = (client.clone(), worker.clone());
                tokio::task::spawn_local(async move {
                    at_least_once(&client, &worker, Count {}, 60 * SECOND).await
                })
            };
            world.sleep(3 * SECOND).await;
            world.crash("server").await;
            world.repair("server", "client");
            world.sleep(SECOND).await;
            world.bounce("server").await;
            assert!(asked.await.unwrap().unwrap() >= 1);
        });
    });
}

/// Fails the first request with its error, and all others with `Busy`.
struct Failing(Option<AskError>);

process! {
    protocol Trying for Failing {
        fn Attempt(&mut self) -> () as answer { answer.fail(self.0.take().unwrap_or(AskError::Busy)) }
    }
}

#[test]
fn at_least_once_reports_busy_only_if_no_attempt_may_have_been_handled() {
    use AskError::{Busy, Lost, NoProcess, Overloaded};
    sim::run(1, async |world| {
        let node = world.start("node").await;
        for (first, reported) in [(NoProcess, Busy), (Lost, Lost), (Overloaded, Overloaded)] {
            let (id, began) = (format!("{first:?}"), world.elapsed());
            let failing = node.spawn(&id, Failing(Some(first)));
            assert_eq!(at_least_once(&node, &failing, Attempt {}, SECOND).await, Err(reported));
            assert!(world.elapsed() - began > SECOND / 2, "the request is repeated after {id}");
        }
    });
}

#[test]
fn handler_is_notified_of_cancelled_request() {
    sim::run(1, async |world| {
        let (client, server) = (world.start("client").await, world.start("server").await);
        let worker = server.spawn("worker", Worker::default());
        let toil = |wanted| Toil { wanted };
        let asked = ask_while_wanted(&client, &worker, toil);
        assert!(tokio::time::timeout(SECOND, asked).await.is_err());
        world.sleep(SECOND).await;
        assert_eq!(server.ask(&worker, CalledOff {}).await, Ok(1));

        let asked = ask_while_wanted(&client, &worker, toil);
        let asked = tokio::task::spawn_local(asked);
        world.sleep(SECOND).await;
        assert_eq!(server.ask(&worker, CalledOff {}).await, Ok(1), "it is wanted");
        world.crash("client").await;
        world.sleep(30 * SECOND).await;
        assert_eq!(server.ask(&worker, CalledOff {}).await, Ok(2));
        asked.abort();
    });
}

#[test]
fn parcel_arrives_completely_within_size_limit() {
    sim::run(2, async |world| {
        let (client, server) = (world.start("client").await, world.start("server").await);
        let worker = server.spawn("worker", Worker::default());
        for length in [0, 1, PIECE, 5 * PIECE + 3] {
            let load = Parcel::new(&client, vec![1; length]);
            let sum = client.ask(&worker, Weigh { load }).await;
            assert_eq!(sum, Ok(Ok(length as u64)));
        }
        let long = Parcel::new(&client, vec![1; (8 << 20) + 1]);
        let refused = client.ask(&worker, Weigh { load: long }).await;
        assert_eq!(refused, Ok(Err(AskError::TooLarge)));
        // A parcel that nobody fetches is dropped.
        world.sleep(Duration::from_secs(130)).await;
        assert_eq!(client.process_count(), 0);
    });
}

#[derive(Default)]
struct Account {
    total: u64,
    replies: Replies<u64>,
}

process! {
    protocol Banking for Account {
        fn Deposit(&mut self, request: RequestId) -> u64 {
            self.replies.once(request, || { self.total += 1; self.total })
        }
        async fn DepositSlowly(&mut self, request: RequestId, seconds: u32) -> u64 {
            tokio::time::sleep(SECOND * seconds).await;
            self.replies.once(request, || { self.total += 1; self.total })
        }
        async fn DepositTwice(&mut self, seconds: u32) -> u64 {
            self.total += 2;
            tokio::time::sleep(SECOND * seconds).await;
            self.total
        }
    }
}

#[test]
fn slow_handler_is_not_repeated() {
    sim::check(sim::seeds(2), |seed| {
        sim::run(seed, async |world| {
            let (client, server) = (world.here().await, world.start("server").await);
            let account = server.spawn("account", Account::default());
            let deposit =
                |seconds| at_least_once(&client, &account, DepositTwice { seconds }, 8 * SECOND);
            assert_eq!(deposit(7).await, Ok(2));
            assert_eq!(deposit(9).await, Err(AskError::Timeout));
            assert_eq!(deposit(0).await, Ok(6));
            let unlimited =
                at_least_once(&client, &account, DepositTwice { seconds: 9 }, Duration::MAX);
            assert_eq!(unlimited.await, Ok(8));
        });
    });
}

#[test]
fn repeat_is_refused_once_its_reply_is_forgotten() {
    sim::run(3, async |world| {
        let (client, server) = (world.here().await, world.start("server").await);
        let account = server.spawn("account", Account::default());
        let deposit = |request| at_least_once(&client, &account, Deposit { request }, SECOND);
        let deposit_many = async |count, issued_ms| {
            let deposits = (0..count).map(|_| deposit(RequestId::issued_at(issued_ms)));
            futures_util::future::try_join_all(deposits).await.unwrap();
        };
        let [first, delayed, too_late] = [1000; 3].map(RequestId::issued_at);
        assert_eq!(deposit(first).await, Ok(1));
        deposit_many(999, 2000).await;
        assert_eq!(deposit(first).await, Ok(1));
        deposit_many(1, 2000).await;
        assert_eq!(deposit(first).await, Err(AskError::Expired));
        let (request, seconds) = (first, 1);
        let slowly = client.ask(&account, DepositSlowly { request, seconds });
        assert_eq!(slowly.await, Err(AskError::Expired));
        assert_eq!(deposit(delayed).await, Ok(1002), "the process has kept its state");

        assert_eq!(deposit("invoice-17".into()).await, Ok(1003));
        deposit_many(1001, 602_000).await;
        for request in [first, too_late, "invoice-17".into()] {
            assert_eq!(deposit(request).await, Err(AskError::Expired));
        }
    });
}

#[test]
fn parcel_can_be_fetched_again_while_its_sender_has_it() {
    sim::Simulation::new(4).step(SECOND / 50).run(async |world| {
        let (client, server) = (world.start("client").await, world.start("server").await);
        let worker = server.spawn("worker", Worker::default());
        let load = Parcel::new(&client, vec![1; 1000]);
        for pause in [0, 1, 130] {
            world.sleep(SECOND * pause).await;
            let load = load.clone();
            assert_eq!(client.ask(&worker, Weigh { load }).await, Ok(Ok(1000)));
        }
        let late = Weigh { load }.wire_copy().unwrap();
        world.sleep(SECOND).await;
        assert_eq!(client.ask(&worker, late).await, Ok(Err(AskError::NoParcel)));
        assert_eq!(client.process_count(), 0);
    });
}

#[test]
fn shared_parcel_is_fetched_once_per_node_and_ends_with_its_handle() {
    sim::run(5, async |world| {
        let client = world.start("client").await;
        let servers = [world.start("one").await, world.start("two").await];
        let mut workers = Vec::new();
        for node in servers.iter().chain([&client]) {
            workers.extend((0..3).map(|_| node.spawn_anonymous(Worker::default())));
        }
        let length = 5 * PIECE as u64 + 3;
        let load = Parcel::shared(&client, vec![1; length as usize]);
        let weigh = Weigh { load };
        for _ in 0..2 {
            for sum in client.ask_many(&workers, &weigh) {
                assert_eq!(sum.await, Ok(Ok(length)));
            }
        }
        let mut readings = client.daemon().readings().into_iter();
        let sent = readings.find(|(name, _)| name.ends_with("bytes_sent"));
        assert_eq!(sent.unwrap().1.as_u64().unwrap() / length, 2);

        let mut encoded = Vec::new();
        assert!(weigh.to_wire(&mut encoded));
        drop(weigh);
        world.sleep(SECOND).await;
        let late = Weigh::from_wire(&encoded).unwrap();
        for sum in client.ask_many(&workers, &late) {
            assert_eq!(sum.await, Ok(Err(AskError::NoParcel)));
        }
        world.sleep(SECOND).await;
        for node in servers.iter().chain([&client]) {
            assert_eq!(node.process_count(), 3, "only the workers are left");
        }
    });
}
