//! Processes that pause their mailbox.

use std::time::Duration;

use crate::common::*;
use libproc::prelude::*;
use libproc::{DeadReason, Overflow};

const SECOND: Duration = Duration::from_secs(1);

protocol! {
    /// Messages to a process that can pause its mailbox.
    pub protocol Gating {
        message Item { sender: u64, number: u64 };
        message Close { seconds: u64 };
        message CloseForAnswer { counter: Pid<Counting> };
        message Numbers {} -> Vec<u64>;
    }
}

macro_rules! gate {
    ($name:ident, $overflow:expr) => {
        #[derive(Default)]
        struct $name {
            numbers: Vec<u64>,
        }

        impl Actor for $name {
            type Context = Context<Self>;
        }

        impl Process for $name {
            type Protocol = Gating;
            const CAPACITY: u32 = 4;
            const OVERFLOW: Overflow = $overflow;
        }

        impl Handler<Item> for $name {
            type Result = ();
            fn handle(&mut self, Item { number, .. }: Item, ctx: &mut Context<Self>) {
                assert!(!ctx.is_paused());
                self.numbers.push(number);
            }
        }

        impl Handler<Close> for $name {
            type Result = ();
            fn handle(&mut self, Close { seconds }: Close, ctx: &mut Context<Self>) {
                ctx.pause();
                ctx.after(seconds as u32 * SECOND, |_, ctx| ctx.resume());
            }
        }

        impl Handler<CloseForAnswer> for $name {
            type Result = ();
            fn handle(&mut self, message: CloseForAnswer, ctx: &mut Context<Self>) {
                let asked = ctx.ask(&message.counter, Add { by: 100 });
                ctx.wait(asked, |gate, total, _| gate.numbers.extend(total));
            }
        }

        impl Handler<Numbers> for $name {
            type Result = Reply<Vec<u64>>;
            fn handle(&mut self, _: Numbers, _: &mut Context<Self>) -> Self::Result {
                Reply(self.numbers.clone())
            }
        }
    };
}

gate!(Gate, Overflow::Block);
gate!(NewestGate, Overflow::DropOldest);

fn item(number: u64) -> Item {
    Item { sender: 0, number }
}

#[test]
fn messages_wait_in_order_while_mailbox_is_paused() {
    paused(async {
        let node = node().await;
        let gate = node.spawn("gate", Gate::default());
        let counter = node.spawn("counter", Counter::default());
        node.tell(&gate, item(1));
        node.tell(&gate, Close { seconds: 1 });
        node.tell(&gate, item(2));
        let began = tokio::time::Instant::now();
        assert_eq!(node.ask(&gate, Numbers {}).await, Ok(vec![1, 2]));
        assert!(began.elapsed() >= SECOND);
        node.tell(&gate, CloseForAnswer { counter });
        node.tell(&gate, item(3));
        assert_eq!(node.ask(&gate, Numbers {}).await, Ok(vec![1, 2, 100, 3]));
        node.shutdown().await;
    });
}

#[test]
fn full_paused_mailbox_follows_its_policy() {
    paused(async {
        let node = crate::common::shedding_node().await;
        let gate = node.spawn("gate", Gate::default());
        let newest = node.spawn("newest", NewestGate::default());
        for gate in [&gate, &newest] {
            node.tell(gate, Close { seconds: 5 });
            tokio::time::sleep(SECOND).await;
            for number in 1..=6 {
                node.tell(gate, item(number));
                tokio::time::sleep(SECOND / 10).await;
            }
        }
        assert_eq!(dead(&node, DeadReason::MailboxFull), 4);
        // Waits for room, which there is after the pause.
        assert_eq!(node.send(&gate, item(7)).await, Ok(()));
        tokio::time::sleep(5 * SECOND).await;
        assert_eq!(node.ask(&gate, Numbers {}).await, Ok(vec![1, 2, 3, 4, 7]));
        assert_eq!(node.ask(&newest, Numbers {}).await, Ok(vec![3, 4, 5, 6]));
        node.shutdown().await;
    });
}

#[test]
fn paused_process_can_be_stopped() {
    paused(async {
        let node = node().await;
        let gate = node.spawn("gate", Gate::default());
        node.tell(&gate, Close { seconds: 1000 });
        node.tell(&gate, item(1));
        let asked = node.ask(&gate, Numbers {});
        let waiting = tokio::time::timeout(SECOND, node.ask(&gate, Numbers {})).await;
        assert!(waiting.is_err(), "the mailbox is paused");
        let exit = node.exit_of(gate.upid());
        node.terminate(gate.upid());
        assert_eq!(exit.await, ExitReason::Stopped);
        assert_eq!(asked.await, Err(AskError::NoProcess));
        node.shutdown().await;
    });
}

/// A process that begins with a pause.
struct Page;

impl Actor for Page {
    type Context = Context<Self>;
    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.pause();
        ctx.after(SECOND / 10, |_, ctx| ctx.resume());
    }
}

impl Process for Page {
    type Protocol = Listening;
    fn routes(routes: &mut Routes<Self>) {
        routes.get("paused", |_, _, ctx| http::Response::text(ctx.is_paused()));
    }
}

impl Handler<Total> for Page {
    type Result = ();
    fn handle(&mut self, _: Total, _: &mut Context<Self>) {}
}

impl Handler<Gone> for Page {
    type Result = ();
    fn handle(&mut self, _: Gone, _: &mut Context<Self>) {}
}

#[test]
fn http_requests_wait_while_mailbox_is_paused() {
    alone(async {
        let node = node().await;
        node.spawn("page", Page);
        assert_eq!(web::body(&node, "/page/paused").await, "false");
        node.shutdown().await;
    });
}

/// A process that waits for something in most of its handlers.
struct Juggler {
    counter: Pid<Counting>,
    random: u64,
    waits_for: u32,
    last: [u64; SENDERS as usize],
    handled: u64,
}

const SENDERS: u64 = 3;
const ITEMS: u64 = 200;

impl Juggler {
    fn random(&mut self, below: u64) -> u64 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005) + 1;
        (self.random >> 33) % below
    }

    fn wait_for_something(&mut self, ctx: &mut Context<Self>) {
        let ms = Duration::from_millis(self.random(3));
        self.waits_for += 1;
        match self.random(4) {
            0 => {
                let asked = ctx.ask(&self.counter, Add { by: 1 });
                ctx.wait(asked, |juggler, total, _| {
                    total.expect("the counter is alive");
                    juggler.waits_for -= 1;
                });
            }
            1 => ctx.wait(tokio::time::sleep(ms), |juggler, (), _| juggler.waits_for -= 1),
            2 => ctx.wait(std::future::ready(()), |juggler, (), ctx| {
                juggler.waits_for -= 1;
                if juggler.random(2) == 0 {
                    juggler.wait_for_something(ctx);
                }
            }),
            _ => {
                ctx.pause();
                ctx.after(ms, |juggler, ctx| {
                    juggler.waits_for -= 1;
                    ctx.resume();
                });
            }
        }
    }
}

protocol! {
    /// Messages to [`Juggler`].
    protocol Juggling {
        message Ball { sender: u64, number: u64 };
        message Handled {} -> u64;
    }
}

impl Actor for Juggler {
    type Context = Context<Self>;
}

impl Process for Juggler {
    type Protocol = Juggling;
    const CAPACITY: u32 = 8;
}

impl Handler<Ball> for Juggler {
    type Result = ();
    fn handle(&mut self, Ball { sender, number }: Ball, ctx: &mut Context<Self>) {
        assert_eq!(self.waits_for, 0, "no message is handled during a pause");
        let last = &mut self.last[sender as usize];
        assert_eq!(*last + 1, number);
        *last = number;
        self.handled += 1;
        for _ in 0..self.random(3) {
            self.wait_for_something(ctx);
        }
    }
}

impl Handler<Handled> for Juggler {
    type Result = u64;
    fn handle(&mut self, _: Handled, _: &mut Context<Self>) -> u64 {
        self.handled
    }
}

#[test]
fn pauses_neither_lose_nor_reorder_messages() {
    for random in 0..20 {
        paused(async move {
            let node = node().await;
            let juggler = Juggler {
                counter: node.spawn("counter", Counter::default()),
                random,
                waits_for: 0,
                last: [0; SENDERS as usize],
                handled: 0,
            };
            let juggler = node.spawn("juggler", juggler);
            let send = |sender| {
                let (node, juggler) = (node.clone(), juggler.clone());
                tokio::task::spawn_local(async move {
                    for number in 1..=ITEMS {
                        let sent = node.send(&juggler, Ball { sender, number }).await;
                        assert_eq!(sent, Ok(()), "seed {random}");
                    }
                })
            };
            for sender in (0..SENDERS).map(send).collect::<Vec<_>>() {
                sender.await.expect("all messages are sent");
            }
            let handled = loop {
                match node.ask(&juggler, Handled {}).await {
                    Err(AskError::Busy) => tokio::time::sleep(SECOND).await,
                    handled => break handled,
                }
            };
            assert_eq!(handled, Ok(SENDERS * ITEMS), "seed {random}");
            node.shutdown().await;
        });
    }
}
