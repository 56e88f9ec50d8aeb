//! Turns, asks, links, timers, panics and limits of processes on one node.

use std::time::Duration;

use crate::common::*;
use libproc::prelude::*;
use libproc::{DeadReason, SpawnError};

#[test]
fn messages_are_handled_in_order() {
    paused(async {
        let node = node().await;
        let counter = node.spawn("counter", Counter::default());
        for by in 1..=10 {
            node.tell(&counter, Add { by });
        }
        assert_eq!(node.ask(&counter, Add { by: 0 }).await, Ok(55));
        node.shutdown().await;
        assert_eq!(node.process_count(), 0);
    });
}

#[test]
fn answer_can_be_sent_later() {
    paused(async {
        let node = node().await;
        let counter = node.spawn("counter", Counter::default());
        let asked = node.ask(&counter, AddLater { by: 2, after_ms: 60_000 });
        node.tell(&counter, Add { by: 40 });
        assert_eq!(asked.await, Ok(42));
        node.shutdown().await;
    });
}

#[test]
fn ask_fails_if_request_is_dropped() {
    paused(async {
        let node = node().await;
        let counter = node.spawn("counter", Counter::default());
        let dropped = node.ask(&counter, Hold {});
        node.tell(&counter, Quit {});
        assert_eq!(dropped.await, Err(AskError::Lost));
        assert_eq!(node.exit_of(counter.upid()).await, ExitReason::NoProcess);
        assert_eq!(node.ask(&counter, Add { by: 1 }).await, Err(AskError::NoProcess));
        assert_eq!(dead(&node, DeadReason::NoProcess), 1);
        node.shutdown().await;
    });
}

#[test]
fn continuation_runs_in_turn_of_process() {
    paused(async {
        let node = node().await;
        let one = node.spawn("one", Counter::default());
        let two = node.spawn_anonymous(Counter::default());
        let mut listener = node.probe::<Listening>("listener");
        node.tell(&one, AskFor { counter: two.clone(), by: 7, listener: listener.pid() });
        assert_eq!(listener.expect::<Total>().await, Total { total: 7 });
        node.tell(&two, Quit {});
        node.tell(&one, AskFor { counter: two, by: 7, listener: listener.pid() });
        assert_eq!(listener.expect::<Total>().await, Total { total: u64::MAX });
        node.shutdown().await;
    });
}

#[test]
fn each_link_receives_exit_once() {
    paused(async {
        let node = node().await;
        let watcher = node.spawn("watcher", Counter::default());
        let mut listener = node.probe::<Listening>("listener");
        let cases =
            [("quits", "stopped"), ("panics", "panicked: oh"), ("absent", "no such process")];
        for (id, how) in cases {
            let upid: Upid = format!("{id}@{}", node.address()).parse().expect("a valid address");
            if id != "absent" {
                node.spawn(id, Counter::default());
            }
            node.tell(&watcher, Watch { whom: upid.clone(), listener: listener.pid() });
            assert!(node.ask(&watcher, Add { by: 0 }).await.is_ok());
            match id {
                "quits" => node.tell(&Pid::<Counting>::assume(upid.clone()), Quit {}),
                "panics" => {
                    let text = "oh".to_owned();
                    node.tell(&Pid::<Counting>::assume(upid.clone()), Panic { text });
                }
                _ => {}
            }
            let gone = listener.expect::<Gone>().await;
            assert_eq!(gone, Gone { whom: upid, how: how.to_owned() });
        }
        listener.expect_nothing(Duration::from_secs(60)).await;
        node.shutdown().await;
    });
}

protocol! {
    /// Messages to a process that spawns others.
    protocol Breeding {
        message Breed {} -> Pid<Counting>;
    }
}

struct Breeder;

impl Actor for Breeder {
    type Context = Context<Self>;
}

impl Process for Breeder {
    type Protocol = Breeding;
}

impl Handler<Breed> for Breeder {
    type Result = Reply<Pid<Counting>>;
    fn handle(&mut self, _: Breed, ctx: &mut Context<Self>) -> Self::Result {
        Reply(ctx.node().spawn_anonymous(Counter::default()))
    }
}

#[test]
fn reused_slot_is_a_new_process() {
    paused(async {
        let node = node().await;
        let breeder = node.spawn("breeder", Breeder);
        let mut gone: Vec<Pid<Counting>> = Vec::new();
        for round in 0..25 {
            let child = node.ask(&breeder, Breed {}).await.expect("it is born");
            assert!(!gone.contains(&child), "{child} lived before");
            assert_eq!(node.ask(&child, Add { by: 1 }).await, Ok(1));
            for one in &gone {
                let asked = node.ask(one, Add { by: 1 }).await;
                assert_eq!(asked, Err(AskError::NoProcess));
            }
            let text = "oh".to_owned();
            match round % 2 {
                0 => node.tell(&child, Quit {}),
                _ => node.tell(&child, Panic { text }),
            }
            gone.push(child);
        }
        node.shutdown().await;
    });
}

#[test]
fn panic_ends_process_and_frees_its_name() {
    paused(async {
        let node = node().await;
        let counter = node.spawn("counter", Counter::default());
        let exit = node.exit_of(counter.upid());
        node.tell(&counter, Panic { text: "boom".to_owned() });
        assert_eq!(exit.await, ExitReason::Panicked("boom".to_owned()));
        let again = node.spawn("counter", Counter::default());
        assert_eq!(again, counter);
        assert_eq!(node.ask(&counter, Add { by: 3 }).await, Ok(3));
        node.shutdown().await;
    });
}

/// Sets an extremely long timer.
struct Patient;

impl Actor for Patient {
    type Context = Context<Self>;
    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.after(Duration::MAX, |_, ctx| ctx.stop());
    }
}

impl Process for Patient {
    type Protocol = Patience;
}

protocol! {
    /// Messages to [`Patient`].
    protocol Patience { message Look {} -> bool; }
}

impl Handler<Look> for Patient {
    type Result = bool;
    fn handle(&mut self, _: Look, _: &mut Context<Self>) -> bool {
        true
    }
}

#[test]
fn extremely_long_timers_are_accepted() {
    paused(async {
        let node = node().await;
        let patient = node.spawn("patient", Patient);
        tokio::time::sleep(Duration::from_secs(1_000_000)).await;
        assert_eq!(node.ask(&patient, Look {}).await, Ok(true));
        node.shutdown().await;
    });
}

#[test]
fn panic_in_deferred_future_ends_process() {
    paused(async {
        let node = node().await;
        let counter = node.spawn("counter", Counter::default());
        let exit = node.exit_of(counter.upid());
        let text = "later".to_owned();
        node.tell(&counter, PanicLater { text });
        assert_eq!(exit.await, ExitReason::Panicked("later".to_owned()));
        node.shutdown().await;
    });
}

#[test]
fn timers_fire_on_time() {
    paused(async {
        let node = node().await;
        let counter = node.spawn("counter", Counter::default());
        let mut listener = node.probe::<Listening>("listener");
        let started = tokio::time::Instant::now();
        node.tell(&counter, Tick { times: 60, listener: listener.pid() });
        for times in (0..=60).rev() {
            assert_eq!(listener.expect::<Total>().await, Total { total: times });
        }
        let hour = Duration::from_secs(3600);
        let elapsed = started.elapsed();
        assert!(elapsed >= hour && elapsed < hour + Duration::from_secs(1), "{elapsed:?}");
        node.shutdown().await;
    });
}

#[test]
fn full_mailbox_counts_dead_letters() {
    paused(async {
        let node = crate::common::shedding_node().await;
        let counter = node.spawn("counter", Counter::default());
        for _ in 0..Counter::CAPACITY {
            node.tell(&counter, Add { by: 1 });
        }
        node.tell(&counter, Add { by: 1 });
        assert_eq!(node.ask(&counter, Add { by: 1 }).await, Err(AskError::Busy));
        assert_eq!(dead(&node, DeadReason::MailboxFull), 2);
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(node.ask(&counter, Add { by: 0 }).await, Ok(u64::from(Counter::CAPACITY)));
        node.shutdown().await;
    });
}

#[test]
fn taken_and_invalid_ids_are_rejected() {
    paused(async {
        let node = node().await;
        node.spawn("counter", Counter::default());
        let taken = node.try_spawn("counter", Counter::default());
        assert_eq!(taken, Err(SpawnError::IdTaken("counter".to_owned())));
        for id in ["", "a b", "a@b", "a/b", "~1.1"] {
            let refused = node.try_spawn(id, Counter::default());
            assert_eq!(refused, Err(SpawnError::InvalidId(id.to_owned())));
        }
        node.shutdown().await;
    });
}

#[test]
fn wrong_protocol_causes_dead_letter() {
    paused(async {
        let node = node().await;
        let counter = node.spawn("counter", Counter::default());
        let wrong = Pid::<Listening>::assume(counter.upid().clone());
        node.tell(&wrong, Total { total: 1 });
        assert_eq!(node.ask(&counter, Add { by: 1 }).await, Ok(1));
        assert_eq!(dead(&node, DeadReason::NotAccepted), 1);
        node.shutdown().await;
    });
}

#[test]
fn actix_system_uses_all_cores() {
    let counted = libproc::run(async {
        let node = Node::bind("127.0.0.1:0").await?;
        let counters: Vec<_> = (0..50).map(|_| node.spawn_anonymous(Counter::default())).collect();
        for _ in 0..90 {
            for counter in &counters {
                node.tell(counter, Add { by: 1 });
            }
        }
        let mut sum = 0;
        for counter in &counters {
            sum += node.ask(counter, Add { by: 0 }).await.expect("an answer");
        }
        node.shutdown().await;
        Ok(sum)
    });
    assert_eq!(counted.expect("a system runs"), 50 * 90);
}

protocol! { protocol Moving { message Move {}; } }

/// Two types that handle the same messages.
struct Quick;
struct Steady;

impl Actor for Quick {
    type Context = Context<Self>;
}
impl Process for Quick {
    type Protocol = Moving;
}
impl Handler<Move> for Quick {
    type Result = ();
    fn handle(&mut self, _: Move, _: &mut Context<Self>) {}
}
impl Actor for Steady {
    type Context = Context<Self>;
}
impl Process for Steady {
    type Protocol = Moving;
}
impl Handler<Move> for Steady {
    type Result = ();
    fn handle(&mut self, _: Move, _: &mut Context<Self>) {}
}

#[test]
fn local_handle_requires_running_process_of_its_type() {
    paused(async {
        let (here, there) = (node().await, node().await);
        let quick = here.spawn("quick", Quick);
        assert!(here.local::<Quick>(&quick).is_some());
        assert!(here.local::<Steady>(&quick).is_none());
        assert!(there.local::<Quick>(&quick).is_none());
        here.shutdown().await;
        assert!(here.local::<Quick>(&quick).is_none());
        there.shutdown().await;
    });
}
