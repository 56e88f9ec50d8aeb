//! Tells, asks, message order and load between two nodes over real sockets.

use std::time::Duration;

use crate::common::*;
use libproc::DeadReason;
use libproc::prelude::*;

#[test]
fn tell_and_ask_work_across_nodes() {
    alone(async {
        let (here, there) = (node().await, node().await);
        let counter = there.spawn("counter", Counter::default());
        let known: Pid<Counting> = counter.to_string().parse().expect("an address is a value");
        for by in 1..=100 {
            here.tell(&known, Add { by });
        }
        assert_eq!(here.ask(&known, Add { by: 0 }).await, Ok(5050));
        here.shutdown().await;
        there.shutdown().await;
    });
}

#[test]
fn messages_stay_in_order_under_load() {
    alone(async {
        let (here, there) = (node().await, node().await);
        let mut probe = there.probe::<Listening>("probe");
        for total in 0..20_000 {
            here.tell(&probe.pid(), Total { total });
        }
        for total in 0..20_000 {
            assert_eq!(probe.expect::<Total>().await, Total { total });
        }
        here.shutdown().await;
        there.shutdown().await;
    });
}

#[derive(Default)]
struct Recorder {
    next: u64,
}

process! {
    protocol Recording for Recorder {
        fn Note(&mut self, number: u64) { self.record(number) }
        fn Remark(&mut self, number: u64) { self.record(number) }
        fn Check(&mut self, number: u64) -> u64 { self.record(number); self.next }
    }
}

impl Recorder {
    /// Messages may be missing, but never late.
    fn record(&mut self, number: u64) {
        assert!(number >= self.next, "{number} after {}", self.next);
        self.next = number + 1;
    }
}

struct Burster(Pid<Recording>);

process! {
    protocol Bursting for Burster with ctx {
        /// Sends `count` messages in bursts of different lengths, with others in between. Returns the number
        /// of those that have arrived.
        fn Burst(&mut self, count: u64) -> u64 as answer {
            let mut burst = 0;
            let mut left = 0;
            for number in 0..count - 1 {
                match left {
                    0 => {
                        burst += 1;
                        left = burst % 40;
                        match burst % 3 {
                            0 => { let _ = ctx.ask(&self.0, Check { number }); }
                            _ => ctx.tell(&self.0, Remark { number }),
                        }
                    }
                    _ => {
                        left -= 1;
                        ctx.tell(&self.0, Note { number });
                    }
                }
            }
            let last = ctx.ask(&self.0, Check { number: count - 1 });
            ctx.defer(last, |_, last, _| answer.send(last.unwrap_or(0)));
        }
    }
}

#[test]
fn bursts_stay_in_order() {
    alone(async {
        let (here, there) = (node().await, node().await);
        let recorder = there.spawn("recorder", Recorder::default());
        let burster = here.spawn("burster", Burster(recorder));
        let count = 20_000;
        assert_eq!(here.ask(&burster, Burst { count }).await, Ok(count));
        assert_eq!(there.dead_letters().map(|(_, count)| count).sum::<u64>(), 0);
        here.shutdown().await;
        there.shutdown().await;
    });
}

/// Sends a message to a counter and forwards the reply.
struct Guest {
    host: Pid<Counting>,
    listener: Pid<Listening>,
}

impl Actor for Guest {
    type Context = Context<Self>;
    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.tell(&self.host, Greet {});
    }
}

impl Process for Guest {
    type Protocol = Listening;
}

impl Handler<Total> for Guest {
    type Result = ();
    fn handle(&mut self, total: Total, ctx: &mut Context<Self>) {
        assert_eq!(ctx.sender(), Some(self.host.upid()));
        ctx.tell(&self.listener, total);
    }
}

impl Handler<Gone> for Guest {
    type Result = ();
    fn handle(&mut self, gone: Gone, ctx: &mut Context<Self>) {
        ctx.tell(&self.listener, gone);
    }
}

#[test]
fn reply_reaches_remote_sender() {
    alone(async {
        let (here, there) = (node().await, node().await);
        let host = there.spawn("counter", Counter::default());
        // Processes with the same id on different nodes are independent.
        here.spawn("counter", Counter::default());
        assert_eq!(there.ask(&host, Add { by: 5 }).await, Ok(5));
        here.tell(&host, Greet {}); // sent from outside any process: there is no reply
        let mut listener = here.probe::<Listening>("listener");
        here.spawn_anonymous(Guest { host: host.clone(), listener: listener.pid() });
        here.spawn("guest", Guest { host, listener: listener.pid() });
        for _ in 0..2 {
            assert_eq!(listener.expect::<Total>().await, Total { total: 5 });
        }
        here.shutdown().await;
        there.shutdown().await;
    });
}

#[test]
fn simultaneous_dials_use_one_connection() {
    alone(async {
        for _ in 0..20 {
            let (here, there) = (node().await, node().await);
            let mut at_here = here.probe::<Listening>("probe");
            let mut at_there = there.probe::<Listening>("probe");
            for total in 0..10 {
                here.tell(&at_there.pid(), Total { total });
                there.tell(&at_here.pid(), Total { total });
            }
            for total in 0..10 {
                assert_eq!(at_there.expect::<Total>().await, Total { total });
                assert_eq!(at_here.expect::<Total>().await, Total { total });
            }
            here.shutdown().await;
            there.shutdown().await;
        }
    });
}

#[test]
fn failed_ask_contains_reason() {
    alone(async {
        let (here, there) = (node().await, node().await);
        let counter = there.spawn("counter", Counter::default());
        let nowhere: Pid<Counting> = "counter@127.0.0.1:1".parse().expect("a valid address");
        assert_eq!(here.ask(&nowhere, Add { by: 1 }).await, Err(AskError::Refused));
        let absent: Pid<Counting> =
            format!("absent@{}", there.address()).parse().expect("a valid address");
        assert_eq!(here.ask(&absent, Add { by: 1 }).await, Err(AskError::NoProcess));
        let wrong = Pid::<CountingLater>::assume(counter.upid().clone());
        assert_eq!(here.ask(&wrong, Add2 { by: 1 }).await, Err(AskError::NotAccepted));
        let bytes = "x".repeat(17 << 20);
        assert_eq!(here.ask(&counter, Store { bytes }).await, Err(AskError::TooLarge));
        let bytes = "x".repeat(9 << 20);
        assert_eq!(here.ask(&counter, Store { bytes }).await, Ok(9 << 20));
        let held = here.ask(&counter, Hold {});
        assert_eq!(here.ask(&counter, Add { by: 0 }).await, Ok(1));
        there.terminate(counter.upid());
        assert_eq!(held.await, Err(AskError::Lost));
        here.shutdown().await;
        there.shutdown().await;
    });
}

#[test]
fn successor_with_another_protocol_receives_messages() {
    alone(async {
        let (here, there) = (node().await, node().await);
        let probe = there.probe::<Listening>("one");
        let known: Pid<Counting> = probe.pid().to_string().parse().expect("an address is a value");
        let refused = here.ask(&known, Add { by: 1 }).await;
        assert_eq!(refused, Err(AskError::NotAccepted));
        let exit = there.exit_of(known.upid());
        there.terminate(known.upid());
        exit.await;
        there.spawn("one", Counter::default());
        assert_eq!(here.ask(&known, Add { by: 2 }).await, Ok(2));
        here.shutdown().await;
        there.shutdown().await;
    });
}

#[test]
fn slow_receiver_loses_only_counted_messages() {
    alone(async {
        let (here, there) = (node().await, node().await);
        let counter = there.spawn("counter", Counter::default());
        here.tell(&counter, Slow { ms: 50 });
        for _ in 0..50_000 {
            here.tell(&counter, Add { by: 1 });
        }
        let total = here.ask(&counter, Add { by: 0 }).await.expect("an answer");
        let lost = dead(&there, DeadReason::MailboxFull) + dead(&here, DeadReason::PeerBusy);
        assert_eq!(total + lost, 50_001);
        here.shutdown().await;
        there.shutdown().await;
    });
}

#[test]
fn multithreaded_nodes_communicate() {
    let total = libproc::run(async {
        let here = Node::builder().workers(2).bind("127.0.0.1:0").await?;
        let there = Node::builder().workers(2).bind("127.0.0.1:0").await?;
        let counters: Vec<_> =
            (0..20).map(|n| there.spawn(&format!("counter{n}"), Counter::default())).collect();
        let mut total = 0;
        for _ in 0..200 {
            for counter in &counters {
                here.tell(counter, Add { by: 1 });
            }
        }
        for counter in &counters {
            total += here.ask(counter, Add { by: 0 }).await.expect("an answer");
        }
        here.shutdown().await;
        there.shutdown().await;
        Ok(total)
    });
    assert_eq!(total.expect("a system runs"), 20 * 200);
}

#[test]
fn ask_to_silent_process_ends_after_the_limit_of_its_node() {
    alone(async {
        let builder = Node::builder().silence(Duration::from_millis(90));
        let here = builder.ask_limit(Duration::from_millis(200)).bind("127.0.0.1:0");
        let (here, there) = (here.await.expect("a port is free"), node().await);
        let counter = there.spawn("counter", Counter::default());
        assert_eq!(here.ask(&counter, Hold {}).await, Err(AskError::Timeout));
        // A limit of its own has precedence, and the process is still asked.
        let long = Duration::from_secs(50);
        let after_ms = 600;
        let later = here.ask_within(&counter, AddLater { by: 1, after_ms }, long);
        assert_eq!(later.await, Ok(1));
        here.shutdown().await;
        there.shutdown().await;
    });
}
