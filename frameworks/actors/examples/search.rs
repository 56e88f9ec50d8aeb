//! A search with early stopping: trials train in parallel, the first to converge wins, and the others are stopped.

#![allow(missing_docs, unreachable_pub, reason = "as a user writes it")]

use std::time::Duration;

use actors::app::*;
use futures_util::future::select_all;

pub struct Trial(f64);

#[actor]
impl Trial {
    #[spawn(cpus = 1)]
    fn new(rate: f64) -> Self {
        Self(rate)
    }

    /// Returns the rate once the loss is small. With a bad rate, that takes hours.
    pub fn train(&self) -> f64 {
        let mut loss = 1.0;
        while loss > 0.01 {
            loss *= 1.0 - self.0;
            std::thread::sleep(Duration::from_millis(20)); // stands for an epoch
        }
        self.0
    }
}

pub async fn search(cluster: &Cluster, rates: [f64; 3]) -> actors::Result<f64> {
    let team = cluster.spawn_team(rates.map(Trial::remote)).await?;
    let calls = team.pids().iter().map(|trial| cluster.at(trial).train().into_future());
    let (best, ..) = select_all(calls).await;
    team.pids().iter().for_each(|trial| cluster.stop(trial));
    Ok(best?)
}

fn main() -> actors::Result {
    App::new("search").actor::<Trial>().run(async |cluster| {
        for rates in [[1e-6, 1e-5, 0.3], [1e-7, 0.5, 1e-8]] {
            println!("the best rate is {}", search(&cluster, rates).await?);
        }
        Ok(())
    })
}
