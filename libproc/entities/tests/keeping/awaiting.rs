//! Handlers that `await`: events are stored before anything leaves.

use std::time::Duration;

use entities::{Entity, EntityError, entity};
use libproc::AskError;
use libproc::prelude::*;
use serde::{Deserialize, Serialize};

use crate::gated::{Gate, run};

const SECOND: Duration = Duration::from_secs(1);

#[derive(Default)]
struct Bank {
    asked: u64,
}

process! {
    protocol Charging for Bank with ctx {
        /// Returns the fee after a second.
        async fn Charge(&mut self, amount: u64) -> u64 {
            self.asked += 1;
            tokio::time::sleep(SECOND).await;
            amount / 10
        }
        fn Asked(&mut self) -> u64 { self.asked }
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Order {
    total: u64,
}

impl Entity for Order {
    const KIND: &'static str = "order";
    type Protocol = Orders;
    type Event = u64;
    fn apply(&mut self, amount: u64) {
        self.total += amount;
    }
}

entity! {
    protocol Orders for Order with scope {
        /// Adds an amount and the bank's fee. Returns the total.
        async fn Pay(&mut self, bank: Pid<Charging>, amount: u64) -> Result<u64, AskError> {
            scope.keep(self, amount);
            let fee = scope.ask(&bank, Charge { amount }, 5 * SECOND).await?;
            scope.keep(self, fee);
            Ok(self.total)
        }
        fn Add(&mut self, amount: u64) -> u64 {
            scope.keep(self, amount);
            self.total
        }
        fn Total(&mut self) -> u64 { self.total }
        /// Adds the total of another order.
        async fn Include(&mut self, other: String) -> Result<u64, String> {
            let total = scope.ask_entity::<Order, _>(&other, Total {}).await;
            scope.keep(self, total.map_err(|error| error.to_string())?);
            Ok(self.total)
        }
        /// Asks `other` to include this order, which cannot answer meanwhile.
        async fn Exchange(&mut self, other: String) -> Result<u64, String> {
            let me = scope.key().to_owned();
            let included = scope.ask_entity::<Order, _>(&other, Include { other: me }).await;
            included.map_err(|error| error.to_string())?
        }
        async fn PanicLater(&mut self) {
            scope.keep(self, 1000);
            scope.stored().await;
            scope.keep(self, 5000);
            panic!("as planned")
        }
        async fn Close(&mut self) -> u64 {
            scope.delete();
            scope.stored().await;
            scope.keep(self, 1);
            self.total
        }
        /// Stops waiting for its event after a second.
        async fn AddImpatiently(&mut self, amount: u64) -> u64 {
            scope.keep(self, amount);
            let _ = tokio::time::timeout(SECOND, scope.stored()).await;
            self.total
        }
        async fn Never(&mut self) -> u64 { std::future::pending().await }
    }
}

#[test]
fn events_are_stored_before_asks_and_replies() {
    run(async |node, store, gate, _| {
        let orders = store.host::<Order>().unwrap();
        let bank = node.spawn("bank", Bank::default());
        let pay = |amount| Pay { bank: bank.clone(), amount };
        assert_eq!(orders.ask("a", pay(100)).await, Ok(Ok(110)));

        // The first event cannot be stored, so the bank is not asked.
        gate.send_replace(Gate::Shut);
        let late = Err(EntityError::Ask(AskError::Timeout));
        assert_eq!(orders.ask_within("a", pay(200), SECOND).await, late);
        assert_eq!(node.ask(&bank, Asked {}).await, Ok(1));

        // The second event cannot be stored, so there is no reply.
        gate.send_replace(Gate::Open);
        tokio::time::sleep(SECOND / 2).await;
        gate.send_replace(Gate::Shut);
        let total = orders.ask_within("a", Total {}, 3 * SECOND).await;
        assert_eq!(total, Err(EntityError::Ask(AskError::Timeout)));
        assert_eq!(node.ask(&bank, Asked {}).await, Ok(2));
        gate.send_replace(Gate::Open);
        assert_eq!(orders.ask("a", Total {}).await, Ok(330));
    });
}

#[test]
fn async_handler_keeps_its_place_among_other_messages() {
    run(async |node, store, _, _| {
        let orders = store.host::<Order>().unwrap();
        let bank = node.spawn("bank", Bank::default());
        let order = orders.whereis("a").await.unwrap();
        let pay = |amount| Pay { bank: bank.clone(), amount };
        let added = node.ask(&order, Add { amount: 5 });
        let paid = node.ask(&order, pay(10));
        let more = node.ask(&order, Add { amount: 100 });
        assert_eq!((added.await, paid.await, more.await), (Ok(5), Ok(Ok(16)), Ok(116)));
        for amount in 0..70 {
            orders.ask("a", pay(amount)).await.unwrap().unwrap(); // more events than a record has
        }
        let total = orders.ask("a", Total {}).await;
        // A stop in the middle loses the reply, and keeps the event before the ask.
        let asked = node.ask(&order, pay(1000));
        tokio::time::sleep(SECOND / 2).await;
        node.terminate(order.upid());
        assert_eq!(asked.await, Err(AskError::Lost));
        let after = total.map(|total| total + 1000);
        assert_eq!(orders.ask("a", Total {}).await, after);
    });
}

#[test]
fn entities_that_wait_for_each_other_get_an_error() {
    run(async |_, store, _, _| {
        let orders = store.host::<Order>().unwrap();
        for (key, amount) in [("a", 1), ("b", 2)] {
            orders.ask(key, Add { amount }).await.unwrap();
        }
        let include = |other: &str| Include { other: other.to_owned() };
        assert_eq!(orders.ask("a", include("b")).await, Ok(Ok(3)));
        let exchange = Exchange { other: "b".to_owned() };
        let error = orders.ask("a", exchange).await.unwrap().unwrap_err();
        assert!(error.contains("deadlock"), "{error}");
    });
}

#[test]
fn async_handler_that_panics_keeps_what_was_stored_before() {
    run(async |_, store, _, _| {
        let orders = store.host::<Order>().unwrap();
        let interrupted = Err(EntityError::Ask(AskError::Interrupted));
        assert_eq!(orders.ask("a", PanicLater {}).await, interrupted);
        assert_eq!(orders.ask("a", Total {}).await, Ok(1000));
    });
}

#[test]
fn async_handler_deletes_its_entity() {
    run(async |_, store, _, _| {
        let orders = store.host::<Order>().unwrap();
        assert_eq!(orders.ask("a", Add { amount: 5 }).await, Ok(5));
        assert_eq!(orders.ask("a", Close {}).await, Ok(6));
        assert_eq!(orders.ask("a", Total {}).await, Ok(0));
    });
}

#[test]
fn closed_store_waits_for_async_handlers_up_to_the_limit() {
    run(async |node, store, _, _| {
        let orders = store.host::<Order>().unwrap();
        let bank = node.spawn("bank", Bank::default());
        let (a, b) = (orders.whereis("a").await.unwrap(), orders.whereis("b").await.unwrap());
        let paid = node.ask(&a, Pay { bank, amount: 10 });
        let never = node.ask(&b, Never {});
        let began = tokio::time::Instant::now();
        store.close_within(3 * SECOND).await;
        assert!(began.elapsed() < 4 * SECOND);
        assert_eq!((paid.await, never.await), (Ok(Ok(11)), Err(AskError::Lost)));
    });
}

#[test]
fn reply_waits_for_a_write_that_its_handler_has_stopped_waiting_for() {
    run(async |_, store, gate, _| {
        let orders = store.host::<Order>().unwrap();
        assert_eq!(orders.ask("a", Total {}).await, Ok(0));
        gate.send_replace(Gate::Shut);
        let added = orders.ask_within("a", AddImpatiently { amount: 5 }, 3 * SECOND);
        assert_eq!(added.await, Err(EntityError::Ask(AskError::Timeout)));
        gate.send_replace(Gate::Open);
        assert_eq!(orders.ask("a", Add { amount: 1 }).await, Ok(6));
    });
}
