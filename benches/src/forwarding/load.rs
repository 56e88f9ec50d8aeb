//! A client that sends HTTP requests on many connections, and counts those that fail.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use serde::Serialize;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::runtime::Builder;
use tokio::time::timeout;

use super::server::HELLO;
use crate::measure::latency::Latency;

/// Maximum time for a request.
const PATIENCE: Duration = Duration::from_secs(30);

/// How requests are sent.
#[derive(Debug, Clone, Copy)]
pub(super) struct Load {
    /// Number of concurrent connections.
    pub(super) connections: usize,
    /// Whether connections stay open after a request.
    pub(super) keep_alive: bool,
}

/// Results of a load.
#[derive(Debug, Clone, Default, Serialize)]
pub(super) struct Seen {
    pub(super) requests: u64,
    pub(super) failed: u64,
    per_second: f64,
    p50_ms: f64,
    p99_ms: f64,
}

impl Load {
    /// Sends requests for some time.
    pub(super) fn run_for(self, to: SocketAddr, time: Duration) -> anyhow::Result<Seen> {
        let stop = Arc::new(AtomicBool::new(false));
        let stopper = stop.clone();
        let timer = std::thread::spawn(move || {
            std::thread::sleep(time);
            stopper.store(true, Relaxed);
        });
        let seen = self.run(to, &stop)?;
        timer.join().ok().context("the timer failed")?;
        Ok(seen)
    }

    /// Sends requests until `stop` is set.
    pub(super) fn run(self, to: SocketAddr, stop: &Arc<AtomicBool>) -> anyhow::Result<Seen> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let began = Instant::now();
        let (latency, failed) = runtime.block_on(async {
            let clients = (0..self.connections).map(|_| {
                let stop = stop.clone();
                tokio::spawn(async move { client(to, self.keep_alive, &stop).await })
            });
            let (mut latency, mut failed) = (Latency::new(), 0);
            for client in clients.collect::<Vec<_>>() {
                if let Ok((own, own_failed)) = client.await {
                    latency.merge(&own);
                    failed += own_failed;
                }
            }
            (latency, failed)
        });
        let ms = |quantile| latency.at(quantile) as f64 / 1e6;
        Ok(Seen {
            requests: latency.count() + failed,
            failed,
            per_second: latency.count() as f64 / began.elapsed().as_secs_f64(),
            p50_ms: ms(0.5),
            p99_ms: ms(0.99),
        })
    }
}

async fn client(to: SocketAddr, keep_alive: bool, stop: &AtomicBool) -> (Latency, u64) {
    let (mut latency, mut failed, mut open) = (Latency::new(), 0, None);
    while !stop.load(Relaxed) {
        let since = Instant::now();
        match timeout(PATIENCE, ask(to, &mut open)).await {
            Ok(Ok(())) => latency.record_since(since),
            Ok(Err(_)) | Err(_) => {
                failed += 1;
                open = None;
            }
        }
        if !keep_alive {
            open = None;
        }
    }
    (latency, failed)
}

/// Sends a request on an open connection, or on a new one.
async fn ask(to: SocketAddr, open: &mut Option<TcpStream>) -> std::io::Result<()> {
    let stream = match open {
        Some(stream) => stream,
        None => {
            let stream = TcpStream::connect(to).await?;
            stream.set_nodelay(true)?;
            open.insert(stream)
        }
    };
    stream.write_all(b"GET / HTTP/1.1\r\nHost: bench\r\n\r\n").await?;
    let mut answer = [0; HELLO.len()];
    stream.read_exact(&mut answer).await?;
    Ok(())
}

/// Receives a large stream. Returns its rate in MB/s.
pub(super) fn stream(from: SocketAddr, bytes: u64) -> anyhow::Result<f64> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut stream = TcpStream::connect(from).await?;
        let request = format!("GET /{bytes} HTTP/1.1\r\nHost: bench\r\n\r\n");
        stream.write_all(request.as_bytes()).await?;
        let (mut left, mut buffer, began) = (bytes, vec![0; 256 << 10], Instant::now());
        while left > 0 {
            let count = stream.read(&mut buffer).await?;
            anyhow::ensure!(count > 0, "the stream ended {left} bytes too early");
            left = left.saturating_sub(count as u64);
        }
        Ok(bytes as f64 / 1e6 / began.elapsed().as_secs_f64())
    })
}

impl fmt::Display for Seen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Seen { failed, per_second, p50_ms, p99_ms, .. } = self;
        write!(f, "{per_second:.0} requests/s (p50 {p50_ms:.2} ms, p99 {p99_ms:.2} ms")?;
        match failed {
            0 => f.write_str(")"),
            failed => write!(f, ", {failed} failed)"),
        }
    }
}
