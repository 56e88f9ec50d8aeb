//! Measures the time from a fault of the leader until another replica confirms a write.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use nix::sys::signal::Signal;
use tokio::time::{interval, sleep};

use super::cluster::Cluster;
use super::{Client as _, ELECTION_MS, System};

/// Interval between new writes to each remaining replica. Earlier writes are not awaited, because
/// etcd forwards them to the failed leader, and replies only after seconds.
const PROBE: Duration = Duration::from_millis(5);
/// Maximum duration of a failover.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Sends `signal` to the leader, restarts it afterwards, and returns the failover in milliseconds.
pub(super) async fn measure(
    cluster: &mut Cluster<impl System>,
    signal: Signal,
    round: u32,
) -> Result<f64> {
    // A replica that was restarted needs heartbeats to find the leader and to catch up.
    sleep(Duration::from_millis(ELECTION_MS)).await;
    let (leader, mut clients) = cluster.connect().await?;
    // Both systems count a write as a sign of life of the leader.
    let name = format!("{signal}/{round}");
    clients.remove(leader).swap(&name, None).await?;
    cluster.signal(leader, signal)?;
    let began = Instant::now();
    let mut ticks = interval(PROBE);
    let mut writes = FuturesUnordered::new();
    let mut count = 0;
    loop {
        tokio::select! {
            _ = ticks.tick() => {
                ensure!(began.elapsed() < TIMEOUT, "no write succeeded within {TIMEOUT:?}");
                for client in &clients {
                    count += 1;
                    let name = format!("{name}/{count}");
                    writes.push(async move { client.swap(&name, None).await });
                }
            }
            Some(written) = writes.next() => {
                if matches!(written, Ok(Some(_))) {
                    break;
                }
            }
        }
    }
    let took = began.elapsed();
    cluster.restart(leader)?;
    cluster.connect().await?;
    Ok(took.as_secs_f64() * 1e3)
}
