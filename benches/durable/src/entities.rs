//! Calls to entities with large states, and with many delayed posts.

use std::cell::Cell;
use std::time::{Duration, Instant};

use durable::Call;
use durable::entities::{Entity, Store};
use durable::libproc::Node;
use durable::prelude::*;
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use tempfile::TempDir;

use crate::Result;

/// Number of times that a request is timed. The median counts.
const ROUNDS: usize = 9;
const HOUR: Duration = Duration::from_secs(3600);

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct WithMethods {
    total: u64,
    #[serde(default, skip_serializing_if = "<[u8]>::is_empty")]
    padding: ByteBuf,
}

#[entity]
impl WithMethods {
    pub(crate) fn add(&mut self, amount: u64) -> u64 {
        self.total += amount;
        self.total
    }

    pub(crate) fn total(&self) -> u64 {
        self.total
    }

    pub(crate) fn pass_on(&mut self, cx: &Cx<Self>, to: String) -> u64 {
        cx.post::<WithMethods>(&to).add(1);
        self.total += 1;
        self.total
    }

    fn pad(&mut self, bytes: usize) {
        self.padding.resize(bytes, 7);
    }

    fn add_later(&self, cx: &Cx<Self>) -> u64 {
        cx.me().add(1).after(HOUR);
        self.total
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct WithEvents {
    total: u64,
}

impl Entity for WithEvents {
    const KIND: &'static str = "with_events";
    type Protocol = Adding;
    type Event = u64;
    fn apply(&mut self, amount: u64) {
        self.total += amount;
    }
}

durable::entities::entity! { pub(crate) protocol Adding for WithEvents with scope {
    fn Add(&mut self, amount: u64) -> u64 {
        scope.keep(self, amount);
        self.total
    }
} }

/// Starts three replicas, and hosts both kinds beside the first one. The nodes run until the runtime ends.
pub(crate) async fn start() -> Result<(Client, Vec<Node>, TempDir)> {
    let directory = tempfile::tempdir()?;
    let nodes = try_join_all((0..3).map(|_| Node::bind("127.0.0.1:0"))).await?;
    let mut stores = Vec::new();
    for (number, node) in nodes.iter().enumerate() {
        let replicas = nodes.iter().map(Node::address);
        stores.push(Store::open(node, replicas, directory.path().join(number.to_string())).await?);
    }
    let app = App::new("bench").entity::<WithMethods>().entity::<WithEvents>();
    let client = app.host(&nodes[0], &stores[0]).map_err(|error| format!("{error:?}"))?;
    stores[0].ready().await;
    Ok((client, nodes, directory))
}

/// Makes `count` calls, `at_once` at a time, and returns their rate per second. `call` gets the number of its caller,
/// and its own.
pub(crate) async fn rate(
    count: usize,
    at_once: usize,
    call: impl Fn(usize, usize) -> Call<u64>,
) -> Result<f64> {
    let (next, began) = (Cell::new(0), Instant::now());
    let caller = async |caller| {
        while next.get() < count {
            call(caller, next.replace(next.get() + 1)).await?;
        }
        Ok::<_, Failure>(())
    };
    try_join_all((0..at_once).map(caller)).await?;
    Ok(count as f64 / began.elapsed().as_secs_f64())
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// Changes 16 entities whose states have one size.
pub(crate) async fn states() -> Result {
    let (client, _nodes, _directory) = start().await?;
    println!("bytes of a state\tchanges per s\tMB per s");
    for (bytes, count) in [(0, 10_000), (1 << 10, 10_000), (64 << 10, 2000), ((1 << 20) - 100, 200)]
    {
        let entity = |key: usize| client.get::<WithMethods>(key.to_string());
        try_join_all((0..16).map(|key| entity(key).pad(bytes).into_future())).await?;
        let rate = rate(count, 16, |key, _| entity(key).add(1)).await?;
        println!("{bytes}\t{rate:.0}\t{:.1}", rate * bytes as f64 / 1e6);
    }
    Ok(())
}

/// Gives more and more entities a delayed post, which adds each of them to the index of reminders.
pub(crate) async fn delays() -> Result {
    let (client, _nodes, _directory) = start().await?;
    println!("delayed posts that wait\tnew ones per s");
    let mut waiting = 0;
    for total in [1000, 10_000, 30_000, 100_000] {
        let call = |_, number: usize| {
            client.get::<WithMethods>((waiting + number).to_string()).add_later()
        };
        println!("{waiting} to {total}\t{:.0}", rate(total - waiting, 32, call).await?);
        waiting = total;
    }
    Ok(())
}

/// Measures the requests of the page of a program, with more and more entities in the store.
pub(crate) async fn page() -> Result {
    let (client, _nodes, _directory) = start().await?;
    client.get::<WithMethods>("model").add(1).await?;
    let store = client.store();
    let mut entries = store.snapshot().await?.entries;
    entries.retain(|entry| entry.name.contains("/model"));
    let (kind, mut count) = (WithMethods::KIND, 0);
    println!(
        "entities\tms to find keys\tms to read a state\tms to list waiting work\tms to count, in the background"
    );
    for total in [10_000, 1_000_000] {
        // Copies of one entity: calls would also keep each of them in the memory of the host.
        for first in (count..total).step_by(1000) {
            let copies = (first..first + 1000).flat_map(|key| {
                entries.iter().map(move |entry| {
                    let mut entry = entry.clone();
                    entry.name = entry.name.replace("/model", &format!("/{key}"));
                    state::Change::Set { entry, expected: None }
                })
            });
            assert!(store.storage().commit(copies.collect()).await?, "the keys are new");
        }
        count = total;
        let keys =
            timed(async || Ok(store.keys_with_prefix(kind, "77", "", 51).await?.len() == 51))
                .await?;
        let read = timed(async || Ok(store.read::<WithMethods>("7777").await?.is_some())).await?;
        let waiting = timed(async || Ok(store.waiting(201).await?.is_empty())).await?;
        let counting = timed(async || Ok(store.count(kind).await? == total + 1)).await?;
        println!("{total}\t{keys:.2}\t{read:.2}\t{waiting:.2}\t{counting:.0}");
    }
    Ok(())
}

/// Returns the median time of a request in milliseconds. The request returns whether its answer is right.
async fn timed(request: impl AsyncFn() -> Result<bool>) -> Result<f64> {
    let mut times = Vec::new();
    for _ in 0..ROUNDS {
        let began = Instant::now();
        assert!(request().await?, "the answer is wrong");
        times.push(began.elapsed().as_secs_f64() * 1e3);
    }
    Ok(median(times))
}
