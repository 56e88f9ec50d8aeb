//! Measures all patterns, and prints each result as soon as it is known.

use std::io::{Write, stdout};
use std::time::Instant;

use crate::{IDLE, Outcome, TIMED, play, start_node};

/// Duration of a measurement, in seconds.
const SECONDS: f64 = 0.3;
/// Number of operations in the warm-up, whose duration determines the size of the measurement.
const WARM_UP: u64 = 50_000;
/// Number of idle processes.
const PROCESSES: u64 = 100_000;

pub(crate) async fn print() -> Outcome {
    if cfg!(debug_assertions) {
        eprintln!("This is a debug build, which is many times slower: add --release.");
    }
    // First, because later the heap would have free memory to reuse.
    let bytes = bytes_each().await?;
    writeln!(stdout(), "Messages within a node, on one thread:")?;
    for (name, what) in TIMED {
        let count = (SECONDS / seconds_each(name, WARM_UP).await?) as u64;
        let seconds = seconds_each(name, count.max(WARM_UP)).await?;
        let (nanoseconds, millions) = (seconds * 1e9, 1e-6 / seconds);
        let figures = format!("{nanoseconds:6.0} ns {millions:6.1} million/s");
        writeln!(stdout(), "{name:10} {what:36} {figures}")?;
    }
    let (name, what) = IDLE;
    let bytes = bytes.map_or("unknown without /proc".to_owned(), |bytes| format!("{bytes:6} B"));
    writeln!(stdout(), "{name:10} {what:36} {bytes}")?;
    let more =
        "More patterns and threads: `tepui bench actors`. Between nodes: `tepui bench remote`.";
    Ok(writeln!(stdout(), "{more}")?)
}

/// Returns the time per operation of a pattern, on a new node.
async fn seconds_each(pattern: &str, count: u64) -> Outcome<f64> {
    let node = start_node().await?;
    let began = Instant::now();
    play(&node, pattern, count).await?;
    let took = began.elapsed();
    node.shutdown().await;
    Ok(took.as_secs_f64() / count as f64)
}

/// Returns the memory per idle process. `None` if the system does not report it.
async fn bytes_each() -> Outcome<Option<u64>> {
    let node = start_node().await?;
    let before = resident_bytes();
    play(&node, IDLE.0, PROCESSES).await?;
    let both = resident_bytes().zip(before);
    node.shutdown().await;
    Ok(both.map(|(after, before)| after.saturating_sub(before) / PROCESSES))
}

/// Returns the resident memory of this OS process, without its code.
fn resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"))?;
    let kib: u64 = line.split_whitespace().next()?.parse().ok()?;
    Some(kib * 1024)
}
