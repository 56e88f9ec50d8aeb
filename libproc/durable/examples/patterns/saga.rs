//! Books a flight, a hotel and a car, or none of them. The caller waits for the outcome.

use std::time::Duration;

use durable::Promise;
use durable::prelude::*;
use serde::{Deserialize, Serialize};

const PARTS: [&str; 3] = ["flight", "hotel", "car"];

#[derive(Default, Serialize, Deserialize)]
pub struct Trip {
    city: String,
    /// References of the bookings so far.
    booked: Vec<String>,
    /// `None`: the trip has not begun.
    caller: Option<Promise<Vec<String>>>,
}

#[entity]
impl Trip {
    pub fn book(&mut self, cx: &Cx<Self>, city: String) -> Result<Promise<Vec<String>>, Failure> {
        if self.caller.is_some() {
            return Err(Failure::conflict("this trip has already begun"));
        }
        // The saga continues after this timeout, so its error must not claim that nothing was booked.
        let caller = cx.promise(
            Duration::from_secs(3600),
            Failure::new(504, "the trip is still being booked"),
        );
        (self.city, self.caller) = (city, Some(caller));
        self.book_next(cx);
        Ok(caller)
    }

    /// `None`: the provider has refused.
    #[step]
    async fn reserve(part: String, city: String) -> std::io::Result<Option<String>> {
        Ok((part != "car" || city != "Venice").then(|| format!("{part} in {city}"))) // a real step asks the provider
    }

    fn reserved(&mut self, cx: &Cx<Self>, #[reply] reference: Option<String>) {
        match reference {
            Some(reference) => {
                self.booked.push(reference);
                self.book_next(cx);
            }
            None => self.undo_next(cx, ()),
        }
    }

    #[step]
    async fn give_back(_reference: String) -> std::io::Result<()> {
        Ok(())
    }

    fn undo_next(&mut self, cx: &Cx<Self>, #[reply] _done: ()) {
        match self.booked.pop() {
            Some(reference) => _ = cx.me().give_back(reference).then(cx.me().undo_next()),
            None => self.finish(cx, Err(Failure::conflict("a part of the trip is not available"))),
        }
    }

    pub fn booked(&self) -> Vec<String> {
        self.booked.clone()
    }
}

impl Trip {
    fn book_next(&self, cx: &Cx<Self>) {
        match PARTS.get(self.booked.len()) {
            Some(part) => {
                _ = cx.me().reserve((*part).into(), self.city.clone()).then(cx.me().reserved())
            }
            None => self.finish(cx, Ok(self.booked.clone())),
        }
    }

    fn finish(&self, cx: &Cx<Self>, outcome: durable::Result<Vec<String>>) {
        if let Some(caller) = self.caller {
            cx.resolve(caller, outcome);
        }
    }
}

#[test]
fn caller_gets_all_bookings_or_the_reason_for_none() {
    super::app().test(async |app| {
        assert_eq!(
            app.get::<Trip>("1").book("Oslo".into()).await?,
            ["flight in Oslo", "hotel in Oslo", "car in Oslo"]
        );
        assert_eq!(app.get::<Trip>("2").book("Venice".into()).await.unwrap_err().status(), 409);
        assert!(app.get::<Trip>("2").booked().await?.is_empty());
        Ok(())
    });
}
