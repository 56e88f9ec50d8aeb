//! Loads of stored events and of posts, for the benchmark of PostgreSQL, profilers and instruction counts.

use std::time::Instant;

use durable::entities::Store;
use durable::libproc::Node;
use durable::prelude::*;
use futures_util::future::try_join_all;
use state::MemoryStorage;

use crate::Result;
use crate::entities::{Add, WithEvents, WithMethods, rate, start};

/// Number of concurrent callers, each with its own entity.
const CALLERS: usize = 512;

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
