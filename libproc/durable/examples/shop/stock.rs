//! The stock of one article. Each piece is free, held for an order, or sold.

use std::collections::BTreeMap;

use durable::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize)]
pub struct Stock {
    free: u64,
    sold: u64,
    /// Quantities by order.
    held: BTreeMap<String, u64>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Count {
    pub free: u64,
    pub held: u64,
    pub sold: u64,
}

#[entity]
impl Stock {
    pub fn restock(&mut self, quantity: u32) {
        self.free += u64::from(quantity);
    }

    pub fn count(&self) -> Count {
        Count { free: self.free, held: self.held.values().sum(), sold: self.sold }
    }

    /// Sets pieces aside for an order. Returns false if there are too few.
    pub(crate) fn hold(&mut self, order: String, quantity: u32) -> bool {
        let Some(free) = self.free.checked_sub(quantity.into()) else {
            return false;
        };
        self.free = free;
        self.held.insert(order, quantity.into());
        true
    }

    pub(crate) fn sell(&mut self, order: String) {
        self.sold += self.held.remove(&order).unwrap_or(0);
    }

    pub(crate) fn release(&mut self, order: String) {
        self.free += self.held.remove(&order).unwrap_or(0);
    }
}
