//! An order service: carts, stock that is held for 15 minutes, payment, a webhook and a live view.
//!
//! ```sh
//! export PAYMENT_URL=http://127.0.0.1:9000/charges PAYMENT_KEY=test WEBHOOK_SECRET=test
//! cargo run -p durable --example shop
//! curl --json '{"quantity": 5}' localhost:8000/stock/pear/restock
//! curl --json '{"article": "pear", "quantity": 2}' localhost:8000/cart/ada/add
//! curl --json '{"address": "1 Main Street"}' localhost:8000/cart/ada/checkout    # prints the id of the order
//! curl -N localhost:8000/live/ID &
//! curl -X POST localhost:8000/order/ID/pay
//! ```
//!
//! `cargo test -p durable --example shop` runs its tests. Read `order.rs` first.
//! `payments.rs` describes what the payment provider has to answer.
#![allow(missing_docs, unreachable_pub, reason = "as a user writes it")]

pub mod cart;
pub mod customer;
pub mod order;
pub mod payments;
pub mod routes;
pub mod stock;
#[cfg(test)]
mod tests;

use durable::prelude::*;

use crate::payments::{HttpProvider, Payments};

/// Returns the entities of the shop. Tests add a fake provider to them, and `main` the real one.
pub fn shop() -> App {
    App::new("shop")
        .entity::<cart::Cart>()
        .entity::<customer::Customer>()
        .entity::<order::Order>()
        .entity::<stock::Stock>()
}

fn main() -> durable::Result {
    let provider = HttpProvider::new(setting("PAYMENT_URL")?, setting("PAYMENT_KEY")?);
    let webhook_secret = setting("WEBHOOK_SECRET")?;
    shop()
        .with(Payments::new(provider))
        .routes(|client| routes::router(client, webhook_secret))
        .serve()
}

/// Reads an environment variable. `tepui actors deploy` sets them with `-e` and `--secret`.
fn setting(name: &str) -> Result<String, Failure> {
    std::env::var(name).map_err(|_| Failure::internal(format!("set the variable {name}")))
}
