//! Tests of the shop. They need no cluster, and their clock is simulated.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use durable::Test;
use durable::prelude::*;

use crate::cart::Cart;
use crate::customer::Customer;
use crate::order::{HOLD, Order, Status};
use crate::payments::{Answer, Charge, Payments, Provider};
use crate::shop;
use crate::stock::{Count, Stock};

const MINUTE: Duration = Duration::from_secs(60);

/// A provider whose first attempts go wrong. It records the idempotency key of each attempt.
#[derive(Clone)]
struct Fake {
    keys: Arc<Mutex<Vec<String>>>,
    /// Number of attempts that get no answer: the first one times out, and the others fail.
    failures: usize,
    decision: Charge,
}

impl Fake {
    fn new(failures: usize, decision: Charge) -> Fake {
        Fake { keys: Arc::default(), failures, decision }
    }

    fn shop(&self) -> App {
        shop().with(Payments::new(self.clone()))
    }

    fn keys(&self) -> Vec<String> {
        self.keys.lock().expect("no test has panicked").clone()
    }
}

impl Provider for Fake {
    fn charge(&self, _: String, idempotency_key: String) -> Answer {
        self.keys.lock().expect("no test has panicked").push(idempotency_key);
        let (attempt, Fake { failures, decision, .. }) = (self.keys().len(), self.clone());
        Box::pin(async move {
            match attempt {
                _ if attempt > failures => Ok(decision),
                1 => std::future::pending().await,
                _ => Err("connection refused".into()),
            }
        })
    }
}

/// Lets a customer order this many of five pears, and returns the id of the order.
async fn order_pears(shop: &Test, quantity: u32) -> Result<String, Failure> {
    shop.get::<Stock>("pear").restock(5).await?;
    let cart = shop.get::<Cart>("ada");
    cart.add("pear".into(), quantity).await?;
    let id = cart.checkout("1 Main Street".into()).await?;
    shop.settle().await;
    Ok(id)
}

async fn outcome(shop: &Test, order: &str) -> Result<(Status, Count), Failure> {
    let status = shop.get::<Order>(order).get().await?.status;
    Ok((status, shop.get::<Stock>("pear").count().await?))
}

#[test]
fn unpaid_order_expires() {
    shop().test(async |shop| {
        let id = order_pears(&shop, 2).await?;
        shop.pass(HOLD - MINUTE).await;
        let held = Count { free: 3, held: 2, sold: 0 };
        assert_eq!(outcome(&shop, &id).await?, (Status::Reserved, held));

        shop.pass(MINUTE).await;
        let free = Count { free: 5, held: 0, sold: 0 };
        assert_eq!(outcome(&shop, &id).await?, (Status::Cancelled, free));
        Ok(())
    });
}

#[test]
fn order_without_enough_stock_cannot_be_paid() {
    shop().test(async |shop| {
        let id = order_pears(&shop, 6).await?;
        let refusal = shop.get::<Order>(&id).pay().await;
        assert_eq!(refusal, Err(Failure::conflict("the order is Cancelled")));
        Ok(())
    });
}

#[test]
fn slow_and_failing_provider_gets_one_key() {
    let provider = Fake::new(12, Charge::Accepted);
    provider.shop().test(async |shop| {
        let id = order_pears(&shop, 2).await?;
        shop.get::<Order>(&id).pay().await?;
        shop.pass(4 * HOLD).await;
        let sold = Count { free: 3, held: 0, sold: 2 };
        assert_eq!(outcome(&shop, &id).await?, (Status::Charged, sold));
        Ok(())
    });
    let keys = provider.keys();
    assert_eq!(keys, vec![keys[0].clone(); 13]);
}

#[test]
fn declined_payment_frees_the_goods() {
    Fake::new(0, Charge::Declined).shop().test(async |shop| {
        let id = order_pears(&shop, 2).await?;
        shop.get::<Order>(&id).pay().await?;
        shop.settle().await;
        let free = Count { free: 5, held: 0, sold: 0 };
        assert_eq!(outcome(&shop, &id).await?, (Status::Cancelled, free));
        Ok(())
    });
}

#[test]
fn webhook_can_come_early_and_twice() {
    Fake::new(1, Charge::Accepted).shop().test(async |shop| {
        let id = order_pears(&shop, 2).await?;
        let order = shop.get::<Order>(&id);
        order.pay().await?;
        order.settle().await?;
        shop.pass(MINUTE).await;
        order.settle().await?;
        let sold = Count { free: 3, held: 0, sold: 2 };
        assert_eq!(outcome(&shop, &id).await?, (Status::Paid, sold));
        Ok(())
    });
}

#[test]
fn customer_who_is_erased_during_a_payment_leaves_no_hold() {
    Fake::new(1, Charge::Accepted).shop().test(async |shop| {
        let id = order_pears(&shop, 2).await?;
        shop.get::<Order>(&id).pay().await?;
        shop.get::<Customer>("ada").forget().await?;
        shop.pass(MINUTE).await;
        let sold = Count { free: 3, held: 0, sold: 2 };
        assert_eq!(outcome(&shop, &id).await?, (Status::Unknown, sold));
        assert_eq!(shop.get::<Customer>("ada").orders().await?, [""; 0]);
        Ok(())
    });
}
