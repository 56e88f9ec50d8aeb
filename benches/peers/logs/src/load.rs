//! The load that all systems receive: each client sends its next write when the last is confirmed.

use std::time::{Duration, Instant};

use anyhow::Result;
use message_benches::measure::latency::Latency;

/// The value of each write.
pub static VALUE: [u8; 256] = [7; 256];

/// Numbers of concurrent clients.
pub const IN_FLIGHT: [usize; 2] = [1, 64];

/// Returns the latencies of one client that writes from `began` for `duration`.
pub async fn repeat<F: Future<Output = Result<()>>>(
    began: Instant,
    duration: Duration,
    mut write: impl FnMut() -> F,
) -> Result<Latency> {
    let mut latency = Latency::new();
    let mut since = Instant::now();
    loop {
        write().await?;
        let now = Instant::now();
        latency.record((now - since).as_nanos() as u64);
        if now - began >= duration {
            return Ok(latency);
        }
        since = now;
    }
}

/// The result of all clients.
pub struct Rate {
    pub per_second: f64,
    pub p99_micros: f64,
}

impl Rate {
    /// Merges the latencies of clients that have just finished.
    pub fn of(began: Instant, clients: &[Latency]) -> Rate {
        let seconds = began.elapsed().as_secs_f64();
        let mut all = Latency::new();
        for client in clients {
            all.merge(client);
        }
        Rate { per_second: all.count() as f64 / seconds, p99_micros: all.at(0.99) as f64 / 1e3 }
    }
}
