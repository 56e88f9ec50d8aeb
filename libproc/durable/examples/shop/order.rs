//! An order: it holds its goods, charges the customer once, and expires if it is not paid.
//!
//! ```text
//! Reserving → Reserved → Charging → Charged → Paid
//!     └──────────┴──────────┴─→ Cancelled
//! ```

use std::collections::BTreeMap;
use std::time::Duration;

use durable::prelude::*;
use serde::{Deserialize, Serialize};

use crate::payments::{Charge, Payments, ProviderError};
use crate::stock::Stock;

/// Time for which the goods of an unpaid order are held.
pub const HOLD: Duration = Duration::from_secs(15 * 60);

#[derive(Debug, Default, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum Status {
    /// The order was never placed, or was erased.
    #[default]
    Unknown,
    Reserving,
    Reserved,
    /// The provider may have taken the money, so the order can neither expire nor be cancelled.
    Charging,
    Charged,
    /// The provider's webhook has reported that the money has arrived.
    Paid,
    Cancelled,
}

#[derive(Default, Clone, Serialize, Deserialize)]
pub struct Order {
    pub status: Status,
    address: String,
    /// Quantities by article.
    lines: BTreeMap<String, u32>,
    /// Number of lines whose goods are held.
    lines_held: usize,
    /// True if the order is deleted as soon as the provider has answered.
    is_erased: bool,
}

#[entity]
impl Order {
    // With PostgreSQL as the store, orders can be queried.
    const SQL: bool = true;

    pub fn get(&self) -> Order {
        self.clone()
    }

    pub(crate) fn place(&mut self, cx: &Cx<Self>, address: String, lines: BTreeMap<String, u32>) {
        for (article, &quantity) in &lines {
            // A method never waits. The reply arrives later, as a message to `held`.
            cx.post::<Stock>(article).hold(cx.key().into(), quantity).then(cx.me().held());
        }
        cx.me().expire().after(HOLD).named("expiry");
        *self = Order { status: Status::Reserving, address, lines, ..Order::default() };
    }

    fn held(&mut self, cx: &Cx<Self>, #[reply] is_held: bool) {
        // Other messages may have been handled since the post, so check the status first.
        if self.status != Status::Reserving {
            return;
        }
        if !is_held {
            return self.release(cx);
        }
        self.lines_held += 1;
        if self.lines_held == self.lines.len() {
            self.status = Status::Reserved;
        }
    }

    pub fn cancel(&mut self, cx: &Cx<Self>) -> Result<(), Failure> {
        if !self.is_open() {
            return Err(Failure::conflict(format!("the order is {:?}", self.status)));
        }
        self.release(cx);
        Ok(())
    }

    fn expire(&mut self, cx: &Cx<Self>) {
        if self.is_open() {
            self.release(cx);
        }
    }

    /// Begins the payment. The status shows its outcome.
    pub fn pay(&mut self, cx: &Cx<Self>) -> Result<(), Failure> {
        if self.status != Status::Reserved {
            return Err(Failure::conflict(format!("the order is {:?}", self.status)));
        }
        self.status = Status::Charging;
        cx.cancel("expiry");
        cx.me().charge(cx.key().into()).then(cx.me().charged());
        Ok(())
    }

    /// A step is repeated after each `Err` and each crash. Its key stays the same, so the provider charges once.
    #[step]
    async fn charge(step: Step, order: String) -> Result<Charge, ProviderError> {
        step.get::<Payments>().charge(order, step.key().into()).await
    }

    fn charged(&mut self, cx: &Cx<Self>, #[reply] charge: Charge) {
        match charge {
            Charge::Declined => self.release(cx),
            Charge::Accepted => {
                for article in self.lines.keys() {
                    cx.post::<Stock>(article).sell(cx.key().into());
                }
                cx.count("orders_charged", 1);
                // The webhook can overtake the provider's answer.
                if self.status != Status::Paid {
                    self.status = Status::Charged;
                }
            }
        }
        self.lines_held = 0;
        if self.is_erased {
            cx.delete();
        }
    }

    /// Called by the webhook, which the provider may send several times.
    pub(crate) fn settle(&mut self) {
        if matches!(self.status, Status::Charging | Status::Charged) {
            self.status = Status::Paid;
        }
    }

    pub(crate) fn erase(&mut self, cx: &Cx<Self>) {
        if self.is_open() {
            self.release(cx);
        }
        // Goods are still held only during a payment. Deleting the order would also delete its step.
        self.is_erased = true;
        if self.lines_held == 0 {
            cx.delete();
        }
    }
}

// Methods in a block without `#[entity]` are helpers, not messages.
impl Order {
    fn is_open(&self) -> bool {
        matches!(self.status, Status::Reserving | Status::Reserved)
    }

    /// Cancels the order. Posts to one entity keep their order, so each `release` follows its `hold`.
    fn release(&mut self, cx: &Cx<Self>) {
        for article in self.lines.keys() {
            cx.post::<Stock>(article).release(cx.key().into());
        }
        cx.cancel("expiry");
        (self.status, self.lines_held) = (Status::Cancelled, 0);
    }
}
