//! Measures appends with three replicas on one disk, alternating with plain writes and flushes.

use std::collections::VecDeque;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;
use bytes::Bytes;
use replog::{Log, LogError};
use serde_json::{Value as Json, json};

use super::replicas::Replicas;
use super::{Args, floor, quantiles_text, rated, say};
use crate::measure::latency::Latency;

/// Share of the time that is not counted, as a warm-up.
const WARM_UP: f64 = 0.2;

/// Number of alternations between the disk and the log, because the speed of a shared disk varies.
const TURNS: u32 = 5;

/// Number of replicas. They share one disk.
const REPLICAS: usize = 3;

/// Results for one kind of append, over all turns.
#[derive(Default)]
struct Done {
    per_second: f64,
    latency: Option<Latency>,
}

impl Done {
    /// Adds the result of a turn.
    fn add(&mut self, (per_second, latency): (f64, Latency)) {
        self.per_second += per_second / f64::from(TURNS);
        match &mut self.latency {
            Some(all) => all.merge(&latency),
            None => self.latency = Some(latency),
        }
    }

    fn latency(&self) -> Latency {
        self.latency.clone().unwrap_or_default()
    }
}

pub(super) fn measure(args: &Args, place: &Path) -> Result<Json> {
    let turn = Duration::from_secs(args.seconds) / TURNS;
    let mut patterns = Vec::new();
    for size in args.sizes.iter().copied() {
        let directory = place.join(format!("appends-{size}"));
        let replicas = Replicas::start(&directory, REPLICAS as u64)?;
        let (mut bare, mut shared) = (Done::default(), Done::default());
        let mut log: Vec<Done> = args.outstanding.iter().map(|_| Done::default()).collect();
        for _ in 0..TURNS {
            bare.add(floor::measure(place, size, turn)?);
            shared.add(floor::measure_together(place, size, turn, REPLICAS)?);
            for (outstanding, done) in args.outstanding.iter().copied().zip(&mut log) {
                let leader = replicas.leader()?;
                let append = async move |_, log| append(log, size, outstanding, turn).await;
                done.add(replicas.on(leader, append)??);
            }
        }
        replicas.end()?;
        std::fs::remove_dir_all(&directory)?;
        say(
            args,
            &format!(
                "{size} B, plain write and flush: {:.0} per second; {}",
                bare.per_second,
                quantiles_text(&bare.latency())
            ),
        )?;
        say(
            args,
            &format!(
                "{size} B, {REPLICAS} plain writers on this disk: {:.0} per second each, {:.0} % of \
                 bare; {}",
                shared.per_second,
                shared.per_second / bare.per_second * 100.0,
                quantiles_text(&shared.latency())
            ),
        )?;
        let single = args.outstanding.iter().position(|outstanding| *outstanding == 1);
        let single = single.map(|at| log[at].per_second);
        let mut measured = Vec::new();
        for (outstanding, done) in args.outstanding.iter().zip(&log) {
            let times_single = single.map(|single| done.per_second / single);
            let of_bare = done.per_second / bare.per_second;
            say(
                args,
                &format!(
                    "{size} B, {outstanding} outstanding: {:.0} a second, {:.0} % of bare, \
                     {:.1} MB/s{}; {}",
                    done.per_second,
                    of_bare * 100.0,
                    done.per_second * size as f64 / 1e6,
                    times_single.map(|times| format!(", {times:.1}x one")).unwrap_or_default(),
                    quantiles_text(&done.latency())
                ),
            )?;
            let mut figures = rated(done.per_second, &done.latency());
            figures["outstanding"] = (*outstanding).into();
            figures["times_one_outstanding"] = json!(times_single);
            figures["of_bare"] = json!(of_bare);
            measured.push(figures);
        }
        patterns.push(json!({
            "bytes": size,
            "bare": rated(bare.per_second, &bare.latency()),
            "three_writers": rated(shared.per_second, &shared.latency()),
            "log": measured,
        }));
    }
    Ok(Json::Array(patterns))
}

/// Appends entries for `time`, with `outstanding` at the same time. Returns the number per second
/// and their latencies.
async fn append(
    log: Log,
    size: usize,
    outstanding: usize,
    time: Duration,
) -> Result<(f64, Latency), LogError> {
    let mut writer = log.writer();
    writer.start().await?;
    let data = Bytes::from(vec![7; size]);
    let mut latency = Latency::new();
    let mut under_way = VecDeque::with_capacity(outstanding);
    let began = Instant::now();
    let warm = began + time.mul_f64(WARM_UP);
    let end = warm + time;
    loop {
        while under_way.len() < outstanding {
            under_way.push_back((Instant::now(), writer.append(data.clone())));
        }
        let Some((since, append)) = under_way.pop_front() else {
            break;
        };
        append.await?;
        let now = Instant::now();
        if now >= end {
            break;
        }
        if now >= warm {
            latency.record((now - since).as_nanos() as u64);
        }
    }
    Ok((latency.count() as f64 / time.as_secs_f64(), latency))
}
