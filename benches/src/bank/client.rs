//! Calls accounts with `POST /account/KEY/METHOD`, which all systems serve, and checks the total of each one.

use std::cell::{Cell, RefCell};
use std::hash::{BuildHasher as _, RandomState};
use std::net::SocketAddr;
use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures_util::future::try_join_all;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::{Case, Workload};
use crate::measure::latency::Latency;

/// Maximum time for a request, for the start of a server, and until a transfer has arrived.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
/// Number of connections on which accounts are filled and checked.
const CHECKERS: usize = 64;
/// Exceeds the keys of all other accounts.
const FIRST_NEW_KEY: usize = 1_000_000;

/// Repeats `attempt` until it succeeds, for at most [`TIMEOUT`].
pub(super) async fn retry<T>(mut attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    let began = Instant::now();
    loop {
        match attempt().await {
            Err(_) if began.elapsed() < TIMEOUT => sleep(Duration::from_millis(10)).await,
            result => return result,
        }
    }
}

pub(super) fn random() -> u64 {
    RandomState::new().hash_one(())
}

/// Returns a header line with a new key of the size of a UUID.
pub(super) fn idempotency_key() -> String {
    format!("Idempotency-Key: {:016x}{:016x}\r\n", random(), random())
}

#[derive(Clone)]
pub(super) struct Endpoint {
    pub(super) address: SocketAddr,
    /// Header lines of all requests.
    pub(super) headers: String,
}

impl Endpoint {
    pub(super) fn local(port: u16) -> Endpoint {
        Endpoint { address: ([127, 0, 0, 1], port).into(), headers: "Host: 127.0.0.1\r\n".into() }
    }

    pub(super) async fn connect(&self) -> Result<Connection> {
        let stream = TcpStream::connect(self.address).await?;
        stream.set_nodelay(true)?;
        let stream = BufReader::with_capacity(1024, stream);
        Ok(Connection { stream, headers: self.headers.clone(), line: String::new() })
    }

    /// Returns a connection on which an account has answered.
    pub(super) async fn ping(&self) -> Result<Connection> {
        let mut connection = self.connect().await?;
        connection.deposit(0, 0, "").await.and(Ok(connection))
    }
}

/// An HTTP/1.1 connection. It does little, because the client shares the processors with the servers.
pub(super) struct Connection {
    stream: BufReader<TcpStream>,
    headers: String,
    line: String,
}

impl Connection {
    /// Sends JSON, and returns the body of a successful response.
    pub(super) async fn post(&mut self, path: &str, header: &str, json: &str) -> Result<String> {
        let request = format!(
            "POST {path} HTTP/1.1\r\n{}{header}Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{json}",
            self.headers,
            json.len()
        );
        self.stream.write_all(request.as_bytes()).await?;
        let response = timeout(TIMEOUT, self.response()).await;
        let response = response.unwrap_or_else(|late| Err(late.into()));
        response.with_context(|| format!("POST {path} failed"))
    }

    /// Returns the new total.
    pub(super) async fn deposit(&mut self, key: usize, amount: u32, header: &str) -> Result<i64> {
        let (path, json) = (format!("/account/{key}/deposit"), format!(r#"{{"amount":{amount}}}"#));
        Ok(self.post(&path, header, &json).await?.trim().parse()?)
    }

    /// Requests a stream, and returns the status of the response.
    pub(super) async fn get(&mut self, path: &str) -> Result<u16> {
        let request = format!("GET {path} HTTP/1.1\r\n{}\r\n", self.headers);
        self.stream.write_all(request.as_bytes()).await?;
        timeout(TIMEOUT, self.status()).await?
    }

    pub(super) async fn line(&mut self) -> Result<&str> {
        self.line.clear();
        let count = self.stream.read_line(&mut self.line).await?;
        ensure!(count > 0, "the server closed the connection");
        Ok(self.line.trim_end())
    }

    async fn status(&mut self) -> Result<u16> {
        Ok(self.line().await?.split(' ').nth(1).context("the response has no status")?.parse()?)
    }

    async fn response(&mut self) -> Result<String> {
        let (status, mut length) = (self.status().await?, None);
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
}

/// The accounts of a system, with the totals that follow from the confirmed requests.
pub(super) struct Ledger {
    endpoint: Endpoint,
    totals: Vec<Cell<i64>>,
    /// Key of the next new account.
    next_key: Cell<usize>,
}

impl Ledger {
    /// Creates accounts with enough money for all transfers.
    pub(super) async fn open(endpoint: Endpoint, keys: usize) -> Result<Ledger> {
        let totals = vec![Cell::new(u32::MAX.into()); keys];
        let ledger = Ledger { endpoint, totals, next_key: Cell::new(FIRST_NEW_KEY) };
        ledger
            .for_each(0..keys, async |it, key| it.deposit(key, u32::MAX, "").await.map(drop))
            .await?;
        Ok(ledger)
    }

    /// Calls random accounts for some time. Returns the requests per second, and their latencies.
    pub(super) async fn measure(&self, case: Case, time: Duration) -> Result<(f64, Latency)> {
        // One after the other, because a full listen queue would delay a connection by a second.
        let mut connections = Vec::new();
        for _ in 0..case.connections {
            connections.push(self.endpoint.ping().await?);
        }
        let (began, latency, keys) =
            (Instant::now(), RefCell::new(Latency::new()), self.totals.len());
        let first_new = self.next_key.get();
        let load = async |mut connection: Connection| {
            let mut receiver = None;
            while began.elapsed() < time {
                let header = if case.once { idempotency_key() } else { String::new() };
                let (since, key) = (Instant::now(), random() as usize % keys);
                if case.workload == Workload::NewKeys {
                    let new = self.next_key.replace(self.next_key.get() + 1);
                    connection.deposit(new, 1, &header).await?;
                } else if case.workload == Workload::Transfer {
                    let from = (key + 1 + random() as usize % (keys - 1)) % keys;
                    let json = format!(r#"{{"amount":1,"to":"{key}"}}"#);
                    connection.post(&format!("/account/{from}/transfer"), &header, &json).await?;
                    self.totals[from].update(|total| total - 1);
                    receiver = Some(key);
                } else {
                    connection.deposit(key, 1, &header).await?;
                }
                self.totals[key]
                    .update(|total| total + i64::from(case.workload != Workload::NewKeys));
                latency.borrow_mut().record_since(since);
            }
            anyhow::Ok(receiver.map(|key| (connection, key)))
        };
        let last = try_join_all(connections.into_iter().map(load)).await?.into_iter().flatten();
        // The clock runs until the last transfers have arrived, so that a backlog does not count as throughput.
        try_join_all(last.map(async |(mut it, key)| self.check(&mut it, key).await)).await?;
        let (elapsed, latency) = (began.elapsed(), latency.take());
        let used = if case.workload == Workload::NewKeys {
            first_new..self.next_key.get()
        } else {
            0..keys
        };
        self.for_each(used, async |connection, key| self.check(connection, key).await).await?;
        Ok((latency.count() as f64 / elapsed.as_secs_f64(), latency))
    }

    /// Returns the times from the request for a transfer until a call sees its arrival. Each connection has a receiver
    /// of its own.
    pub(super) async fn arrivals(&self, case: Case, time: Duration) -> Result<Latency> {
        let (began, latency, keys) =
            (Instant::now(), RefCell::new(Latency::new()), self.totals.len());
        let transfer = async |number: usize| {
            let (from, to) = (number % keys, keys + number);
            let mut connection = self.endpoint.connect().await?;
            let mut total = connection.deposit(to, 0, "").await?;
            loop {
                let header = if case.once { idempotency_key() } else { String::new() };
                let (since, json) = (Instant::now(), format!(r#"{{"amount":1,"to":"{to}"}}"#));
                connection.post(&format!("/account/{from}/transfer"), &header, &json).await?;
                self.totals[from].update(|total| total - 1);
                total += 1;
                while connection.deposit(to, 0, "").await? != total {
                    ensure!(since.elapsed() < TIMEOUT, "a transfer to {to} has not arrived");
                }
                latency.borrow_mut().record_since(since);
                if began.elapsed() >= time {
                    return Ok(());
                }
            }
        };
        try_join_all((0..case.connections as usize).map(transfer)).await?;
        Ok(latency.take())
    }

    /// Waits until an account has the expected total. The bank has no method that only reads.
    async fn check(&self, connection: &mut Connection, key: usize) -> Result<()> {
        let expected = self.totals.get(key).map_or(1, Cell::get); // a new account has had one deposit
        retry(async || {
            let total = connection.deposit(key, 0, "").await?;
            ensure!(total == expected, "account {key} has {total} instead of {expected}");
            Ok(())
        })
        .await
    }

    async fn for_each(
        &self,
        keys: Range<usize>,
        visit: impl AsyncFn(&mut Connection, usize) -> Result<()>,
    ) -> Result<()> {
        let visit_part = async |first| {
            let mut connection = self.endpoint.connect().await?;
            for key in keys.clone().skip(first).step_by(CHECKERS) {
                visit(&mut connection, key).await?;
            }
            Ok(())
        };
        try_join_all((0..CHECKERS).map(visit_part)).await.map(drop)
    }
}
