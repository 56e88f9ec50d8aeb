//! Sends messages to an actor for a second, within a node and between two nodes.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use libproc::prelude::*;

use crate::output;

/// Duration of each measurement.
const DURATION: Duration = Duration::from_secs(1);
/// Number of messages after which the sender waits for the receiver, so that its mailbox cannot overflow.
const BATCH: u64 = 5_000;

struct Adder {
    sum: u64,
}

process! {
    protocol Adding for Adder {
        fn Add(&mut self, number: u64) { self.sum += number; }
        fn Sum(&mut self) -> u64 { self.sum }
    }
}

/// Prints the messages per second. Fails if a sum is wrong.
pub(super) async fn show() -> Result<()> {
    let here = Node::builder().workers(1).bind("127.0.0.1:0").await?;
    let there = Node::builder().workers(1).bind("127.0.0.1:0").await?;
    for (path, node) in [("within a node", &here), ("between two nodes, over TCP", &there)] {
        let adder = node.spawn("adder", Adder { sum: 0 });
        let rate = per_second(&here, &adder).await?;
        output::line(&format!("   {:.2} million messages per second {path}", rate / 1e6))?;
    }
    here.shutdown().await;
    there.shutdown().await;
    output::line(match cfg!(debug_assertions) {
        true => {
            "   ok: the sums are right. This build is not optimized: for real rates, use `cargo run --release`"
        }
        false => {
            "   ok: the sums are right. `tepui bench actors` compares such rates with tokio's channels"
        }
    })
}

/// Sends 1, 2, 3 and so on. Returns the number of messages per second.
async fn per_second(node: &Node, adder: &Pid<Adding>) -> Result<f64> {
    let (began, mut sent) = (Instant::now(), 0);
    while began.elapsed() < DURATION {
        for number in sent + 1..=sent + BATCH {
            node.tell(adder, Add { number });
        }
        sent += BATCH;
        let (sum, expected) = (node.ask(adder, Sum {}).await?, sent * (sent + 1) / 2);
        ensure!(sum == expected, "the sum of {sent} messages is {sum}: expected {expected}");
    }
    Ok(sent as f64 / began.elapsed().as_secs_f64())
}
