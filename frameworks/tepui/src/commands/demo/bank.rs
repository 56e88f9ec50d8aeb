//! The stateful actors of the demo: accounts that transfer money to each other.

#![allow(unreachable_pub, reason = "only `pub` methods are served over HTTP, and on the page")]

use durable::prelude::*;

/// Name of the program.
pub(super) const NAME: &str = "bank";

/// An account. Its key is its name.
#[derive(Default, serde::Serialize, serde::Deserialize)]
pub(super) struct Account {
    total: u64,
}

#[entity]
impl Account {
    pub fn deposit(&mut self, amount: u32) {
        self.total += u64::from(amount);
    }

    pub fn transfer(&mut self, cx: &Cx<Self>, to: String, amount: u32) -> Result<(), Failure> {
        let rest = self.total.checked_sub(amount.into());
        self.total = rest.ok_or(Failure::conflict("not enough money"))?;
        cx.post::<Account>(&to).deposit(amount); // stored with the new total, handled exactly once
        Ok(())
    }

    pub fn total(&self) -> u64 {
        self.total
    }
}

pub(super) fn app() -> App {
    App::new(NAME).entity::<Account>()
}
