//! Deadlines of asks, and deadlocks of handlers that wait for something else than an answer.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::time::Duration;

use futures_util::future::join_all;
use libproc::prelude::*;
use libproc::sim;
use tokio::time::{sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);
/// Timeout in which two handlers of `Buy` complete, and a third one begins.
const WITHIN: Duration = Duration::from_millis(2500);

#[derive(Default)]
struct Shop {
    begun: u32,
}

process! {
    protocol Selling for Shop with ctx {
        const CAPACITY: u32 = 32;
        async fn Buy(&mut self) {
            self.begun += 1;
            sleep(SECOND).await;
        }
        fn Begun(&mut self) -> u32 { std::mem::take(&mut self.begun) }
        fn BuyFromTurn(&mut self, shop: Pid<Selling>) {
            for _ in 0..10 {
                let asked = ctx.ask_within(&shop, Buy {}, WITHIN);
                ctx.defer(asked, |_, _, _| {});
            }
        }
        async fn BuyFromHandler(&mut self, shop: Pid<Selling>) {
            join_all((0..10).map(|_| ctx.ask_within(&shop, Buy {}, WITHIN))).await;
        }
        fn Load(&mut self, data: libproc::Blob) {}
        async fn Flood(&mut self, to: Pid<Selling>, count: u32, bytes: usize) -> Result<(), AskError> {
            sleep(SECOND).await;
            for _ in 0..count {
                ctx.node().send(&to, Load { data: vec![0; bytes].into() }).await?;
            }
            Ok(())
        }
        async fn Deliver(&mut self, to: Pid<Selling>) -> Result<(), AskError> {
            sleep(SECOND).await;
            ctx.node().deliver(&to, Begun {}).await
        }
        /// Returns the errors of a message to many shops.
        async fn Broadcast(&mut self, to: Vec<Pid<Selling>>, asks: bool) -> Vec<AskError> {
            sleep(SECOND).await;
            if asks {
                let answers = join_all(ctx.node().ask_many(&to, &Begun {})).await;
                return answers.into_iter().filter_map(Result::err).collect();
            }
            let receipts = join_all(ctx.node().deliver_many(&to, &Begun {})).await;
            receipts.into_iter().filter_map(Result::err).collect()
        }
    }
}

#[test]
fn asks_that_expire_in_the_mailbox_are_not_begun() {
    sim::check(sim::seeds(2), |seed| {
        sim::run(seed, async |world| {
            let (here, there) = (world.here().await, world.start("there").await);
            let buyer = here.spawn("buyer", Shop::default());
            for node in [&here, &there] {
                let shop = node.spawn("shop", Shop::default());
                let begun = async || {
                    world.sleep(SECOND).await;
                    here.ask(&shop, Begun {}).await.unwrap()
                };
                join_all((0..10).map(|_| here.ask_within(&shop, Buy {}, WITHIN))).await;
                assert_eq!(begun().await, 3);
                here.tell(&buyer, BuyFromTurn { shop: shop.clone() });
                assert_eq!(begun().await, 3);
                here.tell(&buyer, BuyFromHandler { shop: shop.clone() });
                assert_eq!(begun().await, 3);
                // An ask without a limit has no deadline, even if it is dropped.
                join_all((0..10).map(|_| timeout(WITHIN, here.ask(&shop, Buy {})))).await;
                assert_eq!(begun().await, 10);
            }
        });
    });
}

#[test]
fn handlers_that_wait_for_room_or_a_receipt_of_each_other_get_an_error() {
    sim::run(1, async |world| {
        let (here, there) = (world.here().await, world.start("there").await);
        let a = here.spawn("a", Shop::default());
        // Another node holds back 24 MiB before its senders wait.
        for (node, bytes) in [(&here, 0), (&there, 1 << 20)] {
            let b = node.spawn("b", Shop::default());
            let within = 10 * SECOND;
            let deliver =
                |from, to: &Pid<_>| here.ask_within(from, Deliver { to: to.clone() }, within);
            let (one, two) = tokio::join!(deliver(&a, &b), deliver(&b, &a));
            assert!([one.unwrap(), two.unwrap()].contains(&Err(AskError::Deadlock)));

            let count = 100;
            let flood = |from, to: &Pid<_>| {
                here.ask_within(from, Flood { to: to.clone(), count, bytes }, within)
            };
            let (one, two) = tokio::join!(flood(&a, &b), flood(&b, &a));
            assert!([one.unwrap(), two.unwrap()].contains(&Err(AskError::Deadlock)));
            world.sleep(SECOND).await;

            // A receiver that is only slow makes its sender wait.
            (0..3).for_each(|_| here.tell(&b, Buy {}));
            assert_eq!(flood(&a, &b).await, Ok(Ok(())));
            world.sleep(SECOND).await;
        }
    });
}

#[test]
fn handlers_that_send_to_many_and_wait_for_each_other_get_an_error() {
    sim::run(1, async |world| {
        let (here, there) = (world.here().await, world.start("there").await);
        let shop = |node: &Node| node.spawn_anonymous(Shop::default());
        // One receiver on another node gets an ordinary frame, and several share one.
        for (node, others) in [(&here, 2), (&there, 0), (&there, 2)] {
            for asks in [false, true] {
                let broadcast = |from: &Pid<Selling>, to: &Pid<Selling>, node: &Node| {
                    let to = (0..others).map(|_| shop(node)).chain([to.clone()]);
                    let to = to.collect();
                    here.ask_within(from, Broadcast { to, asks }, 10 * SECOND)
                };
                let (a, b) = (shop(&here), shop(node));
                let (one, two) = tokio::join!(broadcast(&a, &b, node), broadcast(&b, &a, &here));
                let mut errors = [one.unwrap(), two.unwrap()].concat();
                errors.dedup();
                assert_eq!(errors, [AskError::Deadlock]);

                // A receiver that is only slow makes its sender wait.
                (0..2).for_each(|_| here.tell(&b, Buy {}));
                assert_eq!(broadcast(&a, &b, node).await, Ok(Vec::new()));
            }
        }
    });
}
