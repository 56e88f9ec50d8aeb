//! Compares the consensus protocols alone, in the setup of openraft's own benchmark: three replicas
//! and their clients are tasks of one tokio runtime, logs are in memory, and messages are not
//! encoded.

mod ours;
mod raft;
mod raft_store;

use std::time::{Duration, Instant};

use anyhow::Result;
use futures::future::try_join_all;
use tokio::runtime::Builder;

use crate::Args;
use crate::load::{self, IN_FLIGHT, Rate};
use crate::table::{Table, Target};

/// The version in `Cargo.toml`.
const PEER: &str = "openraft 0.10.0-alpha.37";
/// Ids of the replicas.
const IDS: [u64; 3] = [1, 2, 3];

/// Election timeout in milliseconds. It is long, so that a busy machine does not change the leader.
const ELECTION_MS: u64 = 10_000;

/// The leader of a log.
trait Leader: Clone + Send + Sync + 'static {
    /// Starts all replicas on the current runtime, and waits for their election.
    async fn start() -> Result<Self>;

    /// Appends a value, and waits until it is chosen.
    fn append(&self) -> impl Future<Output = Result<()>> + Send;
}

/// Measures both protocols in alternation.
pub fn measure(args: &Args, table: &mut Table) -> Result<()> {
    for _ in 0..args.rounds {
        for in_flight in IN_FLIGHT {
            let rates = [
                best_rate::<ours::Ours>(in_flight, args.duration())?,
                best_rate::<raft::OpenRaft>(in_flight, args.duration())?,
            ];
            let figure = format!("appends in memory, {in_flight} in flight: per second");
            table.add(&figure, PEER, Target::AtLeast(1.5), rates);
        }
    }
    Ok(())
}

/// Returns the appends per second with one thread or with a thread per core, whichever is higher.
fn best_rate<L: Leader>(in_flight: usize, duration: Duration) -> Result<f64> {
    let mut best = 0.0;
    for mut builder in [Builder::new_current_thread(), Builder::new_multi_thread()] {
        let runtime = builder.enable_time().build()?;
        let rate = runtime.block_on(rate::<L>(in_flight, duration / 2))?;
        best = rate.per_second.max(best);
    }
    Ok(best)
}

async fn rate<L: Leader>(in_flight: usize, duration: Duration) -> Result<Rate> {
    let leader = L::start().await?;
    leader.append().await?;
    let began = Instant::now();
    let clients = (0..in_flight).map(|_| {
        let leader = leader.clone();
        tokio::spawn(async move { load::repeat(began, duration, || leader.append()).await })
    });
    let latencies = try_join_all(clients).await?;
    let latencies = latencies.into_iter().collect::<Result<Vec<_>>>()?;
    Ok(Rate::of(began, &latencies))
}
