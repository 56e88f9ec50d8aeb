//! Measures compare-and-swap. Each client has its own variable, and all share one connection to the
//! leader.

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::TryStreamExt as _;
use futures::stream::FuturesUnordered;
use message_benches::measure::cpu::processor_time;

use super::cluster::Cluster;
use super::{Client, System};
use crate::load::{self, IN_FLIGHT, Rate};

/// The result of one measurement.
pub(super) struct Swaps {
    pub(super) rate: Rate,
    /// Processor time of this process. Near 100, the client would limit the rate.
    pub(super) client_percent: f64,
}

/// A variable and its last version.
struct Variable<'a, C: Client> {
    client: &'a C,
    name: String,
    version: Cell<Option<C::Version>>,
}

impl<'a, C: Client> Variable<'a, C> {
    fn absent(client: &'a C, name: String) -> Self {
        Variable { client, name, version: Cell::new(None) }
    }

    async fn swap(&self) -> Result<()> {
        let version = self.client.swap(&self.name, self.version.get()).await?;
        let version = version.context("a write with the current version was rejected")?;
        self.version.set(Some(version));
        Ok(())
    }

    /// Verifies that the system compares versions.
    async fn check(&self) -> Result<()> {
        let outdated = self.version.get();
        self.swap().await?;
        let version = self.client.swap(&self.name, outdated).await?;
        ensure!(version.is_none(), "a write with an old version succeeded");
        Ok(())
    }
}

/// Returns the resident memory of the replicas in MB after this number of writes.
pub(super) async fn memory_after(cluster: &Cluster<impl System>, writes: usize) -> Result<f64> {
    let (leader, clients) = cluster.connect().await?;
    let [.., in_flight] = IN_FLIGHT;
    let write = async |number| {
        let variable = Variable::absent(&clients[leader], format!("first/{number}"));
        for _ in 1..writes / in_flight {
            variable.swap().await?;
        }
        variable.check().await
    };
    let writers: FuturesUnordered<_> = (0..in_flight).map(write).collect();
    writers.try_collect::<()>().await?;
    Ok(cluster.resident_bytes()? as f64 / 1e6)
}

pub(super) async fn measure(
    cluster: &Cluster<impl System>,
    round: u32,
    in_flight: usize,
    duration: Duration,
) -> Result<Swaps> {
    let (leader, clients) = cluster.connect().await?;
    let (began, used) = (Instant::now(), processor_time());
    let write = async |number| {
        let variable = Variable::absent(&clients[leader], format!("{round}/{in_flight}/{number}"));
        load::repeat(began, duration, || variable.swap()).await
    };
    let writers: FuturesUnordered<_> = (0..in_flight).map(write).collect();
    let latencies: Vec<_> = writers.try_collect().await?;
    Ok(Swaps {
        client_percent: 100.0 * (processor_time() - used).div_duration_f64(began.elapsed()),
        rate: Rate::of(began, &latencies),
    })
}
