//! The cost of verifying that a value comes back, beside encoding it only.

use std::collections::HashMap;
use std::hint::black_box;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use values::Purpose;

use crate::Result;

const ROUNDS: usize = 5;
const ROUND: Duration = Duration::from_millis(100);

#[derive(Serialize, Deserialize)]
struct Item {
    name: String,
    cents: u64,
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "type")]
enum Visit {
    Login { from: IpAddr },
}

pub(crate) fn run() -> Result {
    let item = |cents| Item { name: format!("item {cents}"), cents };
    println!(
        "{:<32}{:>8}{:>14}{:>14}{:>8}",
        "value", "bytes", "encoded, µs", "verified, µs", "ratio"
    );
    row("a struct", &item(1000))?;
    row("a list of 100 structs", &(0..100).map(item).collect::<Vec<_>>())?;
    row(
        "a hash map of 100 structs",
        &(0..100).map(|key| (key, item(key))).collect::<HashMap<_, _>>(),
    )?;
    row("a text of 500 KB", &"x".repeat(500_000))?;
    row(
        "100 addresses in tagged enums",
        &(0..100).map(|last| Visit::Login { from: [10, 0, 0, last].into() }).collect::<Vec<_>>(),
    )
}

fn row<T: Serialize + DeserializeOwned>(name: &str, value: &T) -> Result {
    let bytes = values::encode(value, Purpose::Stored)?.len();
    let encoded = fastest_micros(&|| drop(black_box(rmp_serde::to_vec_named(black_box(value)))));
    let verified =
        fastest_micros(&|| drop(black_box(values::encode(black_box(value), Purpose::Stored))));
    println!("{name:<32}{bytes:>8}{encoded:>14.2}{verified:>14.2}{:>8.1}", verified / encoded);
    Ok(())
}

/// Returns the mean duration of `work` in its fastest round.
fn fastest_micros(work: &dyn Fn()) -> f64 {
    let round = |_| {
        let (began, mut count) = (Instant::now(), 0_u32);
        while began.elapsed() < ROUND {
            (0..16).for_each(|_| work());
            count += 16;
        }
        began.elapsed().as_secs_f64() * 1e6 / f64::from(count)
    };
    (0..ROUNDS).map(round).fold(f64::INFINITY, f64::min)
}
