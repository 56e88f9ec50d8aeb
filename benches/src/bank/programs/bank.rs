//! The bank of the README. With the variable `BANK_PROBES`, it also has timers, a method that computes, and streams.

use std::time::{Duration, SystemTime};

use axum::extract::State;
use axum::response::{IntoResponse, Sse, sse};
use durable::prelude::*;
use futures_util::StreamExt as _;

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Account {
    total: u64,
}

#[entity]
impl Account {
    pub fn deposit(&mut self, amount: u32) -> u64 {
        self.total += u64::from(amount);
        self.total
    }

    pub fn transfer(&mut self, cx: &Cx<Self>, to: String, amount: u32) -> Result<(), Failure> {
        let rest = self.total.checked_sub(amount.into());
        self.total = rest.ok_or(Failure::conflict("not enough money"))?;
        cx.post::<Account>(&to).deposit(amount); // stored with the new total, handled exactly once
        Ok(())
    }
}

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Timer {
    late_us: Option<u64>,
}

#[entity]
impl Timer {
    const IDLE: Duration = Duration::from_millis(200);

    pub fn start(&mut self, cx: &Cx<Self>, millis: u64) {
        let delay = Duration::from_millis(millis);
        cx.me().fire(SystemTime::now() + delay).after(delay);
    }

    fn fire(&mut self, due: SystemTime) {
        self.late_us = Some(due.elapsed().unwrap_or_default().as_micros() as u64);
    }

    pub fn late_us(&self) -> Option<u64> {
        self.late_us
    }
}

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Worker {
    calls: u64,
}

#[entity]
impl Worker {
    pub fn compute(&mut self, steps: u64) -> u64 {
        let mix =
            |hash: u64, step: u64| (hash.rotate_left(5) ^ step).wrapping_mul(0x0100_0000_01b3);
        std::hint::black_box((0..steps).fold(self.calls, mix));
        self.calls += 1;
        self.calls
    }
}

async fn totals(State(client): State<Client>) -> impl IntoResponse {
    Sse::new(client.watch::<Account>("0").map(|it| sse::Event::default().json_data(it.total)))
}

pub(crate) fn main() -> durable::Result {
    let mut app = App::new("bank").entity::<Account>();
    if std::env::var_os("BANK_PROBES").is_some() {
        let routes = axum::Router::new().route("/totals", axum::routing::get(totals));
        app = app.entity::<Timer>().entity::<Worker>().routes(|client| routes.with_state(client));
    }
    app.serve()
}
