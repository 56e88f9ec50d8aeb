//! The rates of stored events and of posts, compared with that of the log below them.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Instant;

use durable::entities::Store;
use durable::libproc::Node;
use durable::prelude::*;
use futures_util::future::try_join_all;
use replog::{Log, LogOptions, NodeId, Place};
use state::MemoryStorage;

use crate::Result;
use crate::entities::{Add, WithEvents, WithMethods, rate, start};

pub(crate) const ROUNDS: usize = 5;
/// Number of concurrent callers, each with its own entity.
const CALLERS: usize = 512;
/// Number of concurrent appends to the log, and their size in bytes.
const APPENDS: usize = 64;
const ENTRY_BYTES: usize = 128;

/// Returns the number of appends per second to a new log with three replicas.
async fn appends(count: usize) -> Result<f64> {
    let directory = tempfile::tempdir()?;
    let nodes = try_join_all((0..3).map(|_| Node::bind("127.0.0.1:0"))).await?;
    let numbered = || (1..).map(NodeId).zip(&nodes);
    let members: BTreeMap<_, _> = numbered().map(|(id, node)| (id, node.address())).collect();
    let open = |(id, node): (NodeId, _)| {
        let place = Place::Directory(directory.path().join(id.0.to_string()));
        Log::open(node, LogOptions::new("bench", id, members.clone(), place))
    };
    let logs = try_join_all(numbered().map(open)).await?;
    let mut writer = logs[0].writer();
    // The first election can take long while the disk writes the files of earlier rounds.
    if writer.start().await.is_err() {
        writer.start().await?;
    }
    let (left, began) = (Cell::new(count), Instant::now());
    let append = async |_| {
        while let Some(rest) = left.get().checked_sub(1) {
            left.set(rest);
            writer.append(vec![7; ENTRY_BYTES]).await?;
        }
        Ok::<_, replog::LogError>(())
    };
    try_join_all((0..APPENDS).map(append)).await?;
    let rate = count as f64 / began.elapsed().as_secs_f64();
    for node in &nodes {
        node.shutdown().await;
    }
    Ok(rate)
}

/// Makes `count` calls of one kind from this number of `callers`, and returns their rate per second. A post counts
/// when its receiver has handled it.
pub(crate) async fn calls(
    client: &Client,
    kind: &str,
    count: usize,
    callers: usize,
) -> Result<f64> {
    let entity = |key: usize| client.get::<WithMethods>(key.to_string());
    match kind {
        "entity!" => {
            let send =
                |key: usize, _| client.send::<WithEvents, _>(key.to_string(), Add { amount: 1 });
            rate(count, callers, send).await
        }
        "#[entity]" => rate(count, callers, |key, _| entity(key).add(1)).await,
        "posts" => {
            let received = async || {
                let totals =
                    (CALLERS..CALLERS + callers).map(|key| entity(key).total().into_future());
                Ok::<u64, Failure>(try_join_all(totals).await?.iter().sum())
            };
            let (before, began) = (received().await?, Instant::now());
            rate(count, callers, |key, _| entity(key).pass_on((CALLERS + key).to_string())).await?;
            while received().await? < before + count as u64 {}
            Ok(count as f64 / began.elapsed().as_secs_f64())
        }
        _ => Err(format!("unknown kind of call `{kind}`").into()),
    }
}

/// Makes calls of one kind, for a profiler.
pub(crate) async fn only(kind: &str, count: usize) -> Result {
    let (client, _nodes, _directory) = start().await?;
    println!("{:.0} per second", calls(&client, kind, count, CALLERS).await?);
    Ok(())
}

/// Stores events or handles posts on one thread, without a disk, so that their instructions are the same in each run.
pub(crate) async fn in_memory(kind: &str, count: usize) -> std::io::Result<()> {
    let node = Node::builder().workers(1).bind("127.0.0.1:0").await?;
    let store =
        Store::exclusive(&node, MemoryStorage::default()).await.map_err(std::io::Error::other)?;
    let client = App::new("bench").entity::<WithMethods>().host(&node, &store);
    let client = client.map_err(|error| std::io::Error::other(error.into_inner()))?;
    // Waits without a timer, because `.ci/instructions` almost stops the clock.
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
    let entity = |key: usize| client.get::<WithMethods>(key.to_string());
    let called = match kind {
        "event" => rate(count, 16, |key, _| entity(key).add(1)).await,
        "post" => rate(count, 16, |key, _| entity(key).pass_on((16 + key).to_string())).await,
        _ => Err("expected event or post".into()),
    };
    called.map(drop).map_err(|error| std::io::Error::other(error.to_string()))
}

/// Returns the median of the values, and their range.
pub(crate) fn summary(mut values: Vec<f64>, decimals: usize) -> String {
    values.sort_by(f64::total_cmp);
    let (median, low, high) = (values[values.len() / 2], values[0], values[values.len() - 1]);
    format!("{median:.decimals$} ({low:.decimals$} to {high:.decimals$})")
}

pub(crate) async fn compare() -> Result {
    // Each with its number of calls and of callers.
    const KINDS: [(&str, usize, usize); 6] = [
        ("entity!", 32_768, CALLERS),
        ("#[entity]", 32_768, CALLERS),
        ("posts", 10_240, CALLERS),
        ("entity!", 400, 1),
        ("#[entity]", 400, 1),
        ("posts", 400, 1),
    ];
    let (client, _nodes, _directory) = start().await?;
    let (mut of_log, mut of_kinds) = (Vec::new(), KINDS.map(|_| Vec::new()));
    for _ in 0..ROUNDS {
        of_log.push(appends(50_000).await?);
        for ((kind, count, callers), rates) in KINDS.iter().zip(&mut of_kinds) {
            rates.push(calls(&client, kind, *count, *callers).await?);
        }
    }
    println!("work\tat a time\tper second\tratio to the log");
    println!("appends to the log\t{APPENDS}\t{}\t1", summary(of_log.clone(), 0));
    for ((kind, _, callers), rates) in KINDS.iter().zip(of_kinds) {
        let ratios = rates.iter().zip(&of_log).map(|(rate, log)| rate / log).collect();
        println!("{kind}\t{callers}\t{}\t{}", summary(rates, 0), summary(ratios, 2));
    }
    Ok(())
}
