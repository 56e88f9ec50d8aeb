//! Measures schedulers connected over HTTP: memory per scheduler, time to the first offers, and time to reconcile many
//! tasks.

use std::fmt;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::ensure;
use serde::Serialize;
use serde_json::json;
use types::FrameworkId;

use super::client::{Client, request};
use super::crowd::{Crowd, Size, framework_id};
use super::master::Master;
use super::{Output, quantile};
use crate::measure::progress::Progress;
use crate::measure::reading::median;

const PATH: &str = "POST /api/v1/scheduler";

/// Options of the benchmark.
#[derive(Debug, Clone, clap::Args)]
pub struct Args {
    /// Number of schedulers connected at the same time
    #[arg(long, default_value_t = 1_000)]
    pub schedulers: usize,
    /// Number of subscriptions to measure per round, one after another
    #[arg(long, default_value_t = 100)]
    pub subscriptions: usize,
    /// Number of tasks that one scheduler reconciles per round
    #[arg(long, default_value_t = 100_000)]
    pub tasks: usize,
    /// Number of rounds, each with a new master. The report contains medians
    #[arg(long, default_value_t = 3)]
    pub rounds: usize,
    /// Where to write the report
    #[command(flatten)]
    pub output: Output,
}

/// Results: the median memory per scheduler, and quantiles over the subscriptions of all rounds.
#[derive(Debug, Clone, Serialize)]
pub struct Report {
    schedulers: usize,
    /// Resident memory of the master per scheduler.
    bytes_each: f64,
    /// Time from sending SUBSCRIBE to receiving the first OFFERS, on a cluster with one idle agent.
    first_offers_p50_ms: f64,
    /// See `first_offers_p50_ms`.
    first_offers_p99_ms: f64,
    /// The baseline: time to read an empty page over a new connection.
    health_p50_ms: f64,
    tasks: usize,
    /// Time until a scheduler has received the states of all its tasks.
    reconciled_ms: f64,
}

/// Runs the benchmark with the program `tepui`, and prints the results.
///
/// # Errors
/// Fails if the master does not start, or gives an unexpected answer.
pub fn run(tepui: &Path, args: &Args) -> anyhow::Result<()> {
    args.output.show(&measure(tepui, args)?)
}

fn measure(tepui: &Path, args: &Args) -> anyhow::Result<Report> {
    let rounds = args.rounds.max(1);
    let progress = Progress::new(3 * rounds);
    let (mut offers, mut health, mut each) = (Vec::new(), Vec::new(), Vec::new());
    let mut reconciled = Vec::new();
    for _ in 0..rounds {
        progress.next("subscriptions, one after another");
        let master = Master::start(tepui)?;
        let _crowd = Crowd::gather(&master.upid, Size::new(1, 0), false)?;
        let address = master.address();
        for _ in 0..args.subscriptions.max(1) {
            offers.push(first_offers(address)?.as_secs_f64() * 1e3);
            let began = Instant::now();
            Client::connect(address)?.get(&request("GET /master/health", &[], b""))?;
            health.push(began.elapsed().as_secs_f64() * 1e3);
        }
        progress.done();
        progress.next("schedulers that stay");
        each.push(bytes_each(&master, args.schedulers.max(1))?);
        progress.done();
        drop(master);
        progress.next("reconciliation");
        reconciled.push(reconcile(tepui, args.tasks.max(1))?.as_secs_f64() * 1e3);
        progress.done();
    }
    Ok(Report {
        schedulers: args.schedulers,
        bytes_each: median(each),
        first_offers_p50_ms: quantile(&mut offers, 0.5),
        first_offers_p99_ms: quantile(&mut offers, 0.99),
        health_p50_ms: quantile(&mut health, 0.5),
        tasks: args.tasks,
        reconciled_ms: median(reconciled),
    })
}

/// Returns the growth of the master's memory for each of `count` schedulers.
fn bytes_each(master: &Master, count: usize) -> anyhow::Result<f64> {
    let before = master.resident_bytes()?;
    let mut schedulers = Vec::new();
    for number in 0..count {
        let mut client = Client::connect(master.address())?;
        subscribe(&mut client, &format!("scheduler-{number}"), None)?;
        schedulers.push(client);
    }
    Ok((master.resident_bytes()? - before) / count as f64)
}

/// Measures the time until a scheduler knows the states of all its tasks, which run on 100 agents.
fn reconcile(tepui: &Path, tasks: usize) -> anyhow::Result<Duration> {
    let master = Master::start(tepui)?;
    let size = Size { frameworks: 1, ..Size::new(100, tasks) };
    let _crowd = Crowd::gather(&master.upid, size, false)?;
    let id = framework_id(0);
    let mut client = Client::connect(master.address())?;
    let stream_id = subscribe(&mut client, "reconciles", Some(&id))?;
    let call = json!({
        "type": "RECONCILE", "framework_id": {"value": id.as_str()}, "reconcile": {"tasks": []},
    });
    let began = Instant::now();
    send(master.address(), &stream_id, &call)?;
    let mut known = 0;
    while known < tasks {
        client.body.clear();
        ensure!(client.chunk()?, "the stream ended after {known} of {tasks} tasks");
        let event = client.body.windows(8).take(64);
        known += usize::from(event.into_iter().any(|part| part == b"\"UPDATE\""));
    }
    Ok(began.elapsed())
}

/// Sends a call of a subscribed scheduler.
fn send(address: SocketAddr, stream_id: &str, call: &serde_json::Value) -> anyhow::Result<()> {
    let headers = [("Content-Type", "application/json"), ("Mesos-Stream-Id", stream_id)];
    let mut client = Client::connect(address)?;
    client.send(&request(PATH, &headers, call.to_string().as_bytes()))?;
    let (kind, status) = (&call["type"], client.head()?.status);
    ensure!(status == 202, "unexpected response to {kind}: {status}");
    Ok(())
}

/// Subscribes, and reads the first event. `id`: of a known framework.
fn subscribe(client: &mut Client, name: &str, id: Option<&FrameworkId>) -> anyhow::Result<String> {
    let mut call = json!({"type": "SUBSCRIBE", "subscribe": {"framework_info": {
        "user": "nobody", "name": name, "roles": ["*"],
        "capabilities": [{"type": "MULTI_ROLE"}],
    }}});
    if let Some(id) = id {
        let id = json!({"value": id.as_str()});
        call["framework_id"] = id.clone();
        call["subscribe"]["framework_info"]["id"] = id;
    }
    let json = "application/json";
    let headers = [("Content-Type", json), ("Accept", json)];
    client.send(&request(PATH, &headers, call.to_string().as_bytes()))?;
    let head = client.head()?;
    ensure!(head.status == 200, "unexpected response to SUBSCRIBE: {}", head.status);
    client.body.clear();
    ensure!(client.chunk()?, "the stream ended before the first event");
    Ok(head.stream_id.unwrap_or_default())
}

/// Measures the time from SUBSCRIBE to the first offers, and then tears down the framework.
fn first_offers(address: SocketAddr) -> anyhow::Result<Duration> {
    let mut client = Client::connect(address)?;
    let began = Instant::now();
    let stream_id = subscribe(&mut client, "first-offers", None)?;
    let record = client.body.splitn(2, |byte| *byte == b'\n').nth(1);
    let subscribed: serde_json::Value = serde_json::from_slice(record.unwrap_or_default())?;
    loop {
        client.body.clear();
        ensure!(client.chunk()?, "the stream ended before the first offers");
        let text = String::from_utf8_lossy(&client.body);
        if text.contains("\"OFFERS\"") {
            break;
        }
    }
    let elapsed = began.elapsed();
    let id = &subscribed["subscribed"]["framework_id"];
    let teardown = json!({"type": "TEARDOWN", "framework_id": id});
    send(address, &stream_id, &teardown)?;
    Ok(elapsed)
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (count, kb) = (self.schedulers, self.bytes_each / 1e3);
        writeln!(f, "{count} schedulers: {kb:.1} KB each (limit 100)")?;
        writeln!(
            f,
            "first offers: p50 {:.2} ms, p99 {:.2} ms (limit 20); an empty page {:.2} ms",
            self.first_offers_p50_ms, self.first_offers_p99_ms, self.health_p50_ms
        )?;
        let (tasks, ms) = (self.tasks, self.reconciled_ms);
        write!(f, "reconciliation of {tasks} tasks: {ms:.0} ms")
    }
}
