//! Short patterns to copy, each in one file with its test.
//!
//! ```sh
//! cargo run -p durable --example patterns
//! curl --json '{"wait_s": 60}' localhost:8000/lock/printer/acquire
//! ```
#![allow(missing_docs, unreachable_pub, reason = "as a user writes it")]

pub mod batch;
pub mod cron;
pub mod inbox;
pub mod lock;
pub mod saga;
pub mod session;

use durable::prelude::*;

fn app() -> App {
    App::new("patterns")
        .entity::<batch::Batch>()
        .entity::<cron::Cron>()
        .entity::<inbox::Expense>()
        .entity::<lock::Lock>()
        .entity::<saga::Trip>()
        .entity::<session::Session>()
        .on_start(async |client| client.get::<cron::Cron>("nightly").schedule().await)
}

fn main() -> durable::Result {
    app().serve()
}
