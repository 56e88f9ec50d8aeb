//! Busy processes in a simulation, where a filter determines the handling time.

use std::time::Duration;

use crate::common::*;
use libproc::prelude::*;
use libproc::sim::{self, World};

const MS: Duration = Duration::from_millis(1);
/// Number of queued messages: five seconds of work.
const LETTERS: u64 = 5_000;
/// Maximum time for an answer that waits only for a few milliseconds of work and for the network.
const SOON: Duration = Duration::from_millis(150);

/// Returns a busy counter, an idle one on the same node, and the node that keeps the first one
/// busy.
async fn crowded(world: &World) -> (Pid<Counting>, Pid<Counting>, Node) {
    let (crowd, there) = (world.start("crowd").await, world.start("there").await);
    drop(there.filter::<Greet>().slow_all(MS));
    let busy = there.spawn("busy", Counter::default());
    let idle = there.spawn("idle", Counter::default());
    assert_eq!(crowd.ask(&busy, Add { by: 1 }).await, Ok(1));
    for _ in 0..LETTERS {
        crowd.tell(&busy, Greet {});
    }
    (busy, idle, crowd)
}

async fn answers_soon(world: &World, from: &Node, to: &Pid<Counting>) {
    for _ in 0..20 {
        let asked = world.elapsed();
        from.ask(to, Add { by: 1 }).await.expect("the process is alive");
        let took = world.elapsed().saturating_sub(asked);
        assert!(took < SOON, "{to} answered after {took:?}");
    }
}

#[test]
fn busy_process_serves_senders_fairly() {
    sim::run(1, async |world| {
        let (busy, _, _crowd) = crowded(&world).await;
        let quiet = world.start("quiet").await;
        answers_soon(&world, &quiet, &busy).await;
    });
}

#[test]
fn busy_process_does_not_delay_others_on_connection() {
    sim::run(1, async |world| {
        let (_, idle, crowd) = crowded(&world).await;
        answers_soon(&world, &crowd, &idle).await;
    });
}

#[test]
fn idle_process_waits_for_one_of_many_busy_ones() {
    // One message of each takes longer than `SOON`.
    const BUSY: u64 = 300;
    sim::run(1, async |world| {
        let (crowd, there) = (world.start("crowd").await, world.start("there").await);
        drop(there.filter::<Greet>().slow_all(MS));
        let idle = there.spawn("idle", Counter::default());
        for number in 0..BUSY {
            let busy = there.spawn(&format!("busy-{number}"), Counter::default());
            for _ in 0..20 {
                crowd.tell(&busy, Greet {});
            }
        }
        world.sleep(Duration::from_secs(1)).await; // all of them are known to be busy
        answers_soon(&world, &crowd, &idle).await;
    });
}

protocol! {
    /// Messages to [`Talker`].
    protocol Talking {
        message Talk { to: Pid<Talking> };
        message Tell { number: u64 };
        message Last {} -> u64;
        message Heard {} -> Vec<u64>;
    }
}

/// Asks and links, or sends many messages, answers and exits.
#[derive(Default)]
struct Talker {
    heard: Vec<u64>,
}

/// Messages sent before the answer.
const SAID: u64 = 500;

impl Actor for Talker {
    type Context = Context<Self>;
}

impl Process for Talker {
    type Protocol = Talking;
}

impl Handler<Talk> for Talker {
    type Result = ();
    fn handle(&mut self, Talk { to }: Talk, ctx: &mut Context<Self>) {
        ctx.link(to.upid());
        let last = ctx.ask(&to, Last {});
        ctx.defer(last, |this, last, _| this.heard.extend(last));
    }
}

impl Handler<Tell> for Talker {
    type Result = ();
    fn handle(&mut self, Tell { number }: Tell, _: &mut Context<Self>) {
        self.heard.push(number);
    }
}

impl Handler<Last> for Talker {
    type Result = u64;
    fn handle(&mut self, _: Last, ctx: &mut Context<Self>) -> u64 {
        for number in 0..SAID {
            ctx.reply::<Talking, _>(Tell { number });
        }
        ctx.stop();
        SAID
    }
}

impl Handler<Heard> for Talker {
    type Result = Reply<Vec<u64>>;
    fn handle(&mut self, _: Heard, _: &mut Context<Self>) -> Self::Result {
        Reply(self.heard.clone())
    }
}

impl Handler<Exited> for Talker {
    type Result = ();
    fn handle(&mut self, _: Exited, _: &mut Context<Self>) {
        self.heard.push(SAID + 1);
    }
}

#[test]
fn busy_process_receives_messages_answer_and_exit_in_order() {
    sim::run(1, async |world| {
        let (here, there) = (world.start("here").await, world.start("there").await);
        drop(here.filter::<Tell>().slow_all(MS));
        let (asker, asked) =
            (here.spawn("asker", Talker::default()), there.spawn("asked", Talker::default()));
        here.tell(&asker, Talk { to: asked });
        world.sleep(Duration::from_secs(2)).await;
        let expected: Vec<u64> = (0..=SAID + 1).collect();
        assert_eq!(here.ask(&asker, Heard {}).await, Ok(expected));
    });
}
