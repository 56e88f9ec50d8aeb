//! The list of a customer's orders. An entity like this one serves as an index.

use durable::prelude::*;
use serde::{Deserialize, Serialize};

use crate::cart::Cart;
use crate::order::Order;

#[derive(Default, Serialize, Deserialize)]
pub struct Customer {
    orders: Vec<String>,
}

#[entity]
impl Customer {
    /// Returns the ids of all orders, the oldest first.
    pub fn orders(&self) -> Vec<String> {
        self.orders.clone()
    }

    /// Erases all data of the customer.
    pub fn forget(&self, cx: &Cx<Self>) {
        for id in &self.orders {
            cx.post::<Order>(id).erase();
        }
        cx.post::<Cart>(cx.key()).erase();
        cx.delete();
    }

    // Only `pub` methods are served over HTTP. This one is for other entities.
    pub(crate) fn ordered(&mut self, order: String) {
        self.orders.push(order);
    }
}
