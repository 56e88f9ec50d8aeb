//! A pool: each item goes to an idle member of a team, and the results arrive in the order of their completion.

#![allow(missing_docs, unreachable_pub, reason = "as a user writes it")]

use actors::app::*;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;

pub struct Worker;

#[actor]
impl Worker {
    #[spawn(cpus = 1)]
    fn new() -> Self {
        Self
    }

    pub fn count_primes(&self, from: u64, to: u64) -> usize {
        (from.max(2)..to).filter(|number| (2..=number.isqrt()).all(|by| number % by != 0)).count()
    }
}

pub async fn count_primes(cluster: &Cluster, thousands: u64) -> actors::Result<usize> {
    let team = cluster.spawn_team((0..4).map(|_| Worker::remote())).await?;
    let call = |item| team.any().count_primes(item * 1000, (item + 1) * 1000).into_future();
    let (mut results, mut total) = (FuturesUnordered::from_iter((0..thousands).map(call)), 0);
    while let Some(count) = results.next().await {
        total += count?;
    }
    Ok(total)
}

fn main() -> actors::Result {
    App::new("pool").actor::<Worker>().run(async |cluster| {
        println!("{} primes are below a million", count_primes(&cluster, 1000).await?);
        Ok(())
    })
}
