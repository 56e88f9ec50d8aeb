//! Measures how the time of a search in an index grows with the number of entities in a file.

use std::time::Instant;

use durable::Index;
use durable::entities::Store;
use durable::libproc::Node;
use durable::prelude::*;
use serde::{Deserialize, Serialize};
use state::FileStorage;

use crate::Result;
use crate::entities::rate;

/// Number of the orders of each customer, and of the searches whose median is reported.
const ORDERS: usize = 50;
const SEARCHES: usize = 201;

#[derive(Default, Serialize, Deserialize)]
struct Order {
    customer: usize,
}

const OF_CUSTOMER: Index<Order, (usize, ())> =
    Index::new("customer", |order| Some((order.customer, ())));

#[entity(indexes(OF_CUSTOMER))]
impl Order {
    pub(crate) fn place(&mut self, customer: usize) -> u64 {
        self.customer = customer;
        1
    }
}

pub(crate) async fn run() -> Result {
    let mut smallest = None;
    for count in [10_000, 1_000_000] {
        let (directory, node) = (tempfile::tempdir()?, Node::bind("127.0.0.1:0").await?);
        let store = Store::exclusive(&node, FileStorage::open(directory.path().join("data"))?)
            .await?
            .memory(1 << 30);
        let client = App::new("shop")
            .entity::<Order>()
            .host(&node, &store)
            .map_err(|error| format!("{error:?}"))?;
        let customers = count / ORDERS;
        let place = |_, number: usize| {
            client.get::<Order>(number.to_string()).place(number % customers).at_most_once()
        };
        rate(count, 500, place).await?;
        let mut times = Vec::new();
        for search in 0..SEARCHES {
            let began = Instant::now();
            let page = client.find(OF_CUSTOMER, search * 7919 % customers).await?;
            times.push(began.elapsed());
            if page.items.len() != ORDERS {
                return Err(format!("a search has found {} orders", page.items.len()).into());
            }
        }
        times.sort_unstable();
        let time = times[SEARCHES / 2];
        let ratio = time.div_duration_f64(*smallest.get_or_insert(time));
        println!(
            "{count} entities: {time:.1?} to find {ORDERS} of them, {ratio:.2} of the first time"
        );
        node.shutdown().await;
    }
    Ok(())
}
