//! The cart of a customer. Its key is the name of the customer.

use std::collections::BTreeMap;
use std::time::UNIX_EPOCH;

use durable::prelude::*;
use serde::{Deserialize, Serialize};

use crate::customer::Customer;
use crate::order::Order;

#[derive(Default, Serialize, Deserialize)]
pub struct Cart {
    /// Quantities by article.
    lines: BTreeMap<String, u32>,
    checkouts: u64,
}

#[entity]
impl Cart {
    pub fn add(&mut self, article: String, quantity: u32) -> Result<(), Failure> {
        // The article becomes the key of its stock.
        if article.is_empty() || article.len() > 64 {
            return Err(Failure::bad_request("an article has 1 to 64 bytes"));
        }
        let line = self.lines.entry(article).or_default();
        *line =
            line.checked_add(quantity).ok_or(Failure::bad_request("the quantity is too large"))?;
        Ok(())
    }

    /// Turns the cart into an order, and returns its id.
    pub fn checkout(&mut self, cx: &Cx<Self>, address: String) -> Result<String, Failure> {
        if self.lines.is_empty() {
            return Err(Failure::conflict("the cart is empty"));
        }
        self.checkouts += 1;
        // The time keeps ids unique after a customer was erased, which resets the count.
        let seconds = cx.now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let id = format!("{}-{seconds}-{}", cx.key(), self.checkouts);
        // Both posts are stored together with the empty cart, so no crash can separate them.
        cx.post::<Customer>(cx.key()).ordered(id.clone());
        cx.post::<Order>(&id).place(address, std::mem::take(&mut self.lines));
        Ok(id)
    }

    pub(crate) fn erase(&self, cx: &Cx<Self>) {
        cx.delete();
    }
}
