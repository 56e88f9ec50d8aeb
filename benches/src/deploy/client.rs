//! Calls accounts with `POST /account/KEY/MESSAGE`, which both systems serve, and checks their totals.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::entities::Workload;
use crate::measure::latency::Latency;

/// Maximum time for a request, and until all transfers have arrived.
const PATIENCE: Duration = Duration::from_secs(60);
/// Number of connections on which the totals are read.
const READERS: u32 = 64;

/// An HTTP/1.1 connection. It does little, because the client shares the processors with the servers.
struct Connection {
    stream: BufReader<TcpStream>,
    line: String,
}

impl Connection {
    async fn open(address: SocketAddr) -> Result<Connection> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (stream, line) = (BufReader::new(stream), String::new());
        Ok(Connection { stream, line })
    }

    /// Sends JSON, and returns the body of a successful response.
    async fn post(&mut self, path: &str, json: &str) -> Result<String> {
        let request = format!(
            "POST {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{json}",
            json.len()
        );
        self.stream.write_all(request.as_bytes()).await?;
        let response = timeout(PATIENCE, self.response()).await;
        let response = response.unwrap_or_else(|late| Err(late.into()));
        response.with_context(|| format!("POST {path} failed"))
    }

    async fn line(&mut self) -> Result<&str> {
        self.line.clear();
        let count = self.stream.read_line(&mut self.line).await?;
        ensure!(count > 0, "the server closed the connection");
        Ok(self.line.trim_end())
    }

    async fn response(&mut self) -> Result<String> {
        let status = self.line().await?.split(' ').nth(1);
        let status: u16 = status.context("the response has no status")?.parse()?;
        let mut length = None;
        while let Some((name, value)) = self.line().await?.split_once(':') {
            if name.eq_ignore_ascii_case("content-length") {
                length = Some(value.trim().parse()?);
            }
        }
        let mut body = vec![0; length.context("the response has no length")?];
        self.stream.read_exact(&mut body).await?;
        let body = String::from_utf8(body)?;
        ensure!((200..300).contains(&status), "{status} {body}");
        Ok(body)
    }

    async fn total(&mut self, key: u32) -> Result<i64> {
        let total = self.post(&format!("/account/{key}/Total"), "{}").await?;
        Ok(total.trim().parse()?)
    }
}

fn runtime() -> Result<Runtime> {
    Ok(Builder::new_current_thread().enable_all().build()?)
}

/// Sends one request with JSON. Fails unless it succeeds.
pub(super) fn post(address: SocketAddr, path: &str, json: &str) -> Result<()> {
    let posted = async { Connection::open(address).await?.post(path, json).await };
    runtime()?.block_on(posted).map(drop)
}

/// Fails unless an account answers.
pub(super) fn ask_total(address: SocketAddr) -> Result<()> {
    post(address, "/account/0/Total", "{}")
}

/// The result of one measurement.
pub(super) struct Measured {
    pub(super) per_second: f64,
    pub(super) latency: Latency,
}

/// The client of a system whose accounts were empty at first.
pub(super) struct Client {
    runtime: Runtime,
    address: SocketAddr,
    keys: u32,
    /// Sum of all confirmed deposits.
    deposited: i64,
}

impl Client {
    pub(super) fn new(address: SocketAddr, keys: u32) -> Result<Client> {
        Ok(Client { runtime: runtime()?, address, keys, deposited: 0 })
    }

    /// Sends requests for some time. The rate includes the time until the receivers of transfers have them.
    pub(super) fn measure(
        &mut self,
        workload: Workload,
        connections: u32,
        time: Duration,
    ) -> Result<Measured> {
        let began = Instant::now();
        let load = self.load(workload, connections, began + time);
        let latency = self.runtime.block_on(load)?;
        if workload == Workload::Counter {
            self.deposited += latency.count() as i64;
        }
        // Reading the totals takes time as well, so the reading that finds them complete does not count.
        let mut elapsed = began.elapsed();
        loop {
            let (sum, deposited) = (self.runtime.block_on(self.sum())?, self.deposited);
            if sum == deposited {
                break;
            }
            elapsed = began.elapsed();
            ensure!(
                workload == Workload::Transfer && sum < deposited && elapsed < time + PATIENCE,
                "the totals add up to {sum} instead of {deposited}"
            );
        }
        let per_second = latency.count() as f64 / elapsed.as_secs_f64();
        Ok(Measured { per_second, latency })
    }

    async fn load(&self, workload: Workload, connections: u32, until: Instant) -> Result<Latency> {
        let (address, keys, mut clients) = (self.address, u64::from(self.keys), JoinSet::new());
        for first in 0..u64::from(connections) {
            clients.spawn(async move {
                let (mut connection, mut times) = (Connection::open(address).await?, Vec::new());
                // The connections take turns with the keys, so that few requests wait for the same account.
                for number in (first..).step_by(connections as usize) {
                    let (since, key) = (Instant::now(), number % keys);
                    if since >= until {
                        break;
                    }
                    let (message, json) = match workload {
                        Workload::Counter => ("Deposit", r#"{"amount":1}"#.to_owned()),
                        Workload::Transfer => {
                            let to = (number + keys / 2) % keys;
                            ("Transfer", format!(r#"{{"amount":1,"to":"{to}"}}"#))
                        }
                    };
                    let path = format!("/account/{key}/{message}");
                    connection.post(&path, &json).await?;
                    times.push(since.elapsed().as_nanos() as u64);
                }
                anyhow::Ok(times)
            });
        }
        let mut latency = Latency::new();
        while let Some(times) = clients.join_next().await {
            times??.into_iter().for_each(|time| latency.record(time));
        }
        Ok(latency)
    }

    async fn sum(&self) -> Result<i64> {
        let (address, keys, mut readers) = (self.address, self.keys, JoinSet::new());
        for first in 0..READERS {
            readers.spawn(async move {
                let (mut connection, mut sum) = (Connection::open(address).await?, 0);
                for key in (first..keys).step_by(READERS as usize) {
                    sum += connection.total(key).await?;
                }
                anyhow::Ok(sum)
            });
        }
        readers.join_all().await.into_iter().sum()
    }
}
