//! Runs an exact number of operations, for programs that count instructions or system calls.

use std::io;

use crate::ask::{ASKS, MANY_ASKS, Manner};
use crate::channels::{self, Kind};
use crate::stage::{Load, WARM_UP};
use crate::{PATTERNS, ask, big, fork_join, one_way, ping_pong};

/// The patterns that [`repeat`] supports, each with its number of operations at a scale of 1.
pub const COUNTED: [(&str, u64); 7] = [
    ("one-way", one_way::ONE_WAY),
    ("ping-pong", ping_pong::ROUND_TRIPS),
    ("big", big::PINGS * big::PROCESSES as u64),
    ("ask-1", ASKS),
    ("ask-1-task", ASKS),
    ("ask-100-task", MANY_ASKS),
    ("fork-join", fork_join::CHILDREN),
];

/// Runs about `count` operations on one thread, including the warm-up, and records no latencies. A name that ends with
/// `-tokio` selects unbounded channels. `None`: the name is unknown.
pub fn repeat(name: &str, count: u64) -> Option<io::Result<()>> {
    let pattern = name.strip_suffix("-tokio").unwrap_or(name);
    let (_, usual) = COUNTED.iter().find(|(known, _)| *known == pattern)?;
    let load = Load { arbiters: 1, scale: (count as f64 + 0.5) / *usual as f64 / (1.0 + WARM_UP) };
    Some(match name {
        _ if pattern != name => channels::measure(pattern, Kind::Unbounded, load).map(drop),
        "ping-pong" => ping_pong::play(load, false).map(drop),
        "ask-1" => {
            ask::play(load, Manner { asks: ASKS, in_flight: 1, ..Manner::default() }).map(drop)
        }
        _ => (PATTERNS.iter().find(|it| it.name == name)?.run)(load).map(drop),
    })
}
