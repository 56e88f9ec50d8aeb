//! Measures stored events and posted messages, with three replicas that flush to one disk.
//!
//! Each replica, each host and the client is a node on its own thread, connected over loopback.

mod nodes;

use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use clap::ValueEnum;
use entities::{Condition, Entities, Entity, EntityError, RequestId, Store, entity};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use tokio::task::JoinSet;

use crate::log::{floor, quantiles, quantiles_text, rated};
use crate::measure::latency::Latency;
use crate::measure::machine::Machine;
use crate::measure::output;

/// Size in bytes of the plain writes that the results are compared with.
const PLAIN_WRITE: usize = 256;
/// Maximum time until all posted messages are handled, and the interval at which this is checked.
const DRAINED: Duration = Duration::from_secs(120);
const CHECK: Duration = Duration::from_millis(5);

/// Options of the benchmark.
#[derive(Debug, Clone, clap::Args)]
pub struct Args {
    /// Workloads to run
    #[arg(long, value_enum, value_delimiter = ',', default_value = "counter,transfer")]
    pub workloads: Vec<Workload>,
    /// Numbers of concurrent requests
    #[arg(long, value_delimiter = ',', default_value = "1,512", value_parser = clap::value_parser!(u32).range(1..=65_536))]
    pub outstanding: Vec<u32>,
    /// Number of entities
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(2..=100_000))]
    pub keys: u32,
    /// Number of nodes that host them
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=16))]
    pub hosts: u32,
    /// Send each request with an id, so that its reply is stored too
    #[arg(long)]
    pub once: bool,
    /// Duration of each measurement, in seconds
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=3600))]
    pub seconds: u64,
    /// Directory for the files, on the disk to be measured [default: a temporary directory]
    #[arg(long, value_name = "DIRECTORY")]
    pub dir: Option<PathBuf>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// What each request does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Workload {
    /// A counter per key: one stored event
    Counter,
    /// A transfer between keys: two stored events and a posted message
    Transfer,
}

/// Origin of the times in messages. All nodes are in this process.
static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
/// Times from the request for a transfer until its receiver handles the posted message.
static ARRIVALS: LazyLock<Mutex<Latency>> = LazyLock::new(Mutex::default);

fn now_ns() -> u64 {
    ORIGIN.elapsed().as_nanos() as u64
}

#[derive(Default, Serialize, Deserialize)]
struct Account {
    total: i64,
}

impl Entity for Account {
    const KIND: &'static str = "account";
    type Protocol = Banking;
    type Event = i64;
    fn apply(&mut self, change: i64) {
        self.total += change;
    }
}

entity! {
    protocol Banking for Account with scope {
        /// Adds 1, or transfers 1 to the account `to`.
        fn Change(&mut self, to: Option<String>, sent_ns: u64) {
            scope.keep(self, if to.is_some() { -1 } else { 1 });
            if let Some(to) = to {
                scope.post::<Account, _>(&to, Credit { sent_ns });
            }
        }
        fn Credit(&mut self, sent_ns: u64) {
            scope.keep(self, 1);
            ARRIVALS.lock().record(now_ns().saturating_sub(sent_ns));
        }
        fn Total(&mut self) -> i64 { self.total }
    }
}

/// Runs the benchmark and prints the results.
///
/// # Errors
/// Fails if files cannot be created, a request fails, or the totals do not match the requests.
pub fn run(args: &Args) -> Result<()> {
    let parent = args.dir.clone().unwrap_or_else(std::env::temp_dir);
    let place = tempfile::tempdir_in(&parent);
    let place =
        place.with_context(|| format!("could not create a directory in {}", parent.display()))?;
    let (per_second, latency) =
        floor::measure(place.path(), PLAIN_WRITE, Duration::from_secs(args.seconds) / 5)?;
    say(
        args,
        &format!("plain write and flush: {per_second:.0} per second; {}", quantiles_text(&latency)),
    )?;
    let mut measured = Vec::new();
    for (number, workload) in args.workloads.iter().enumerate() {
        measured.extend(measure(args, *workload, &place.path().join(number.to_string()))?);
    }
    if args.json {
        let bare = rated(per_second, &latency);
        let report = json!({"machine": Machine::here(), "bare": bare, "entities": measured});
        output::line(serde_json::to_string_pretty(&report)?)?;
    }
    Ok(())
}

fn say(args: &Args, line: &str) -> Result<()> {
    if !args.json {
        output::line(line)?;
    }
    Ok(())
}

/// Measures a workload on a new store.
fn measure(args: &Args, workload: Workload, place: &Path) -> Result<Vec<Json>> {
    nodes::with_cluster::<Account, _>(place, args.hosts, async |node| {
        let (store, accounts) = (Store::of_members(node), Entities::of(node));
        let mut expected = sum(&accounts, args.keys).await?; // starts all entities
        let mut measured = Vec::new();
        for &outstanding in &args.outstanding {
            let began = Instant::now();
            let latency = load(args, workload, &accounts, outstanding).await?;
            await_mail(&store).await?;
            let per_second = latency.count() as f64 / began.elapsed().as_secs_f64();
            let arrivals = std::mem::take(&mut *ARRIVALS.lock());
            let mut figures = rated(per_second, &latency);
            (figures["workload"], figures["outstanding"]) = (json!(workload), json!(outstanding));
            let replies = quantiles_text(&latency);
            let line = match workload {
                Workload::Counter => {
                    expected += latency.count() as i64;
                    format!(
                        "counter, {outstanding} outstanding: {per_second:.0} events per second; {replies}"
                    )
                }
                Workload::Transfer => {
                    figures["until_handled"] = quantiles(&arrivals);
                    format!(
                        "transfer, {outstanding} outstanding: {per_second:.0} posts and {:.0} events per second; \
                         {replies}\n  until the receiver handles it: {}",
                        2.0 * per_second,
                        quantiles_text(&arrivals)
                    )
                }
            };
            let found = sum(&accounts, args.keys).await?;
            ensure!(found == expected, "the totals add up to {found} instead of {expected}");
            say(args, &line)?;
            measured.push(figures);
        }
        Ok(measured)
    })
}

/// Sends requests for the duration of a measurement, and returns their latencies.
async fn load(
    args: &Args,
    workload: Workload,
    accounts: &Entities<Account>,
    outstanding: u32,
) -> Result<Latency> {
    let until = Instant::now() + Duration::from_secs(args.seconds);
    let (keys, once, mut clients) = (u64::from(args.keys), args.once, JoinSet::new());
    let latency = std::rc::Rc::new(std::cell::RefCell::new(Latency::new()));
    for client in 0..u64::from(outstanding) {
        let (accounts, latency) = (accounts.clone(), latency.clone());
        clients.spawn_local(async move {
            // The clients take turns with the keys, so that few requests share a commit.
            for number in (client..).step_by(outstanding as usize) {
                let (since, key) = (Instant::now(), (number % keys).to_string());
                if since >= until {
                    break;
                }
                let to = (workload == Workload::Transfer)
                    .then(|| ((number + keys / 2) % keys).to_string());
                let change = Change { to, sent_ns: now_ns() };
                match once {
                    true => accounts.ask_once(&key, RequestId::new(), change).await?,
                    false => accounts.ask(&key, change).await?,
                }
                latency.borrow_mut().record_since(since);
            }
            Ok::<(), EntityError>(())
        });
    }
    while let Some(done) = clients.join_next().await {
        done??;
    }
    Ok(latency.take())
}

/// Waits until all posted messages are handled, and their events are stored.
async fn await_mail(store: &Store) -> Result<()> {
    let until = Instant::now() + DRAINED;
    while !matches!(store.condition().await, Condition::Serving(usage) if usage.mail_bytes == 0) {
        if Instant::now() >= until {
            bail!("the posted messages were not handled within {DRAINED:?}");
        }
        tokio::time::sleep(CHECK).await;
    }
    Ok(())
}

/// Returns the sum of all totals.
async fn sum(accounts: &Entities<Account>, keys: u32) -> Result<i64> {
    const CLIENTS: u32 = 256;
    let (mut clients, mut sum) = (JoinSet::new(), 0);
    for client in 0..CLIENTS {
        let accounts = accounts.clone();
        clients.spawn_local(async move {
            let mut sum = 0;
            for key in (client..keys).step_by(CLIENTS as usize) {
                sum += accounts.ask(&key.to_string(), Total {}).await?;
            }
            Ok::<i64, EntityError>(sum)
        });
    }
    while let Some(part) = clients.join_next().await {
        sum += part??;
    }
    Ok(sum)
}
