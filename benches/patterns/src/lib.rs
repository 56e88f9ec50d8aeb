//! Message patterns between processes of one node, which are common benchmarks of actor systems.
//!
//! `quick-bench`, `tepui bench actors` and `benches/peers` all run these definitions.

mod ask;
mod big;
mod burn;
pub mod channels;
mod client_server;
mod counted;
mod dispatch_defer;
mod fork_join;
mod many_links;
pub mod measure;
mod memory;
mod million;
mod one_way;
mod ping_pong;
mod ring;
pub mod stage;
mod timers;

use std::io;

pub use counted::{COUNTED, repeat};
use measure::reading::Reading;
pub use stage::Load;

/// A message pattern.
pub struct Pattern {
    /// Name on the command line and in tables.
    pub name: &'static str,
    /// Description.
    pub about: &'static str,
    /// Runs the pattern once, and returns its results.
    pub run: fn(Load) -> io::Result<Vec<Reading>>,
}

/// All patterns, in the order of the results.
pub const PATTERNS: &[Pattern] = &[
    Pattern {
        name: "ping-pong",
        about: "200,000 round trips between two processes",
        run: ping_pong::run,
    },
    Pattern {
        name: "one-way",
        about: "2,000,000 messages from one process to another, in bursts of 1000",
        run: one_way::one_way,
    },
    Pattern {
        name: "fan-in",
        about: "500,000 messages from each of four processes to one",
        run: one_way::fan_in,
    },
    Pattern {
        name: "ring",
        about: "a token passed around 1000 processes: 1,000,000 hops",
        run: ring::run,
    },
    Pattern {
        name: "fork-join",
        about: "100,000 processes are started, receive a message and stop",
        run: fork_join::run,
    },
    Pattern {
        name: "big",
        about: "100 processes, each sends 5000 pings to random others",
        run: big::run,
    },
    Pattern {
        name: "ask-1",
        about: "200,000 requests from one process to another, one at a time",
        run: ask::one,
    },
    Pattern {
        name: "ask-100",
        about: "500,000 requests from one process to another, 100 at a time",
        run: ask::many,
    },
    Pattern {
        name: "ask-1-task",
        about: "like ask-1, from an async task instead of a process",
        run: ask::one_from_task,
    },
    Pattern {
        name: "ask-100-task",
        about: "like ask-100, from 100 async tasks",
        run: ask::many_from_tasks,
    },
    Pattern {
        name: "ask-paced",
        about: "20,000 requests per second for two seconds, without waiting for responses",
        run: ask::paced,
    },
    Pattern {
        name: "burn",
        about: "64 processes with 1000 messages each, which take 4.5 us",
        run: burn::run,
    },
    Pattern { name: "memory", about: "100,000 idle processes", run: memory::anonymous },
    Pattern {
        name: "memory-named",
        about: "100,000 processes with names, after one message each",
        run: memory::named,
    },
    Pattern {
        name: "memory-linked",
        about: "like memory-named, each process linked to another",
        run: memory::linked,
    },
    Pattern {
        name: "memory-named-peak",
        about: "like memory-named, after all 100,000 messages waited at the same time",
        run: memory::named_all_at_once,
    },
    Pattern {
        name: "memory-linked-peak",
        about: "like memory-linked, after all 100,000 messages waited at the same time",
        run: memory::linked_all_at_once,
    },
    Pattern {
        name: "timers",
        about: "like ask-1, with 100,000 pending timers in both processes, and with timeouts",
        run: timers::run,
    },
    Pattern {
        name: "million",
        about: "1,000,000 processes at the same time are started, receive a message and stop",
        run: million::run,
    },
    Pattern {
        name: "client-server",
        about: "libprocess's ClientServer: 8 clients with 10,000 requests each, 250 at a time",
        run: client_server::run,
    },
    Pattern {
        name: "throughput",
        about: "libprocess's ThroughputPerformance: a pair of processes per thread, 1000 pings at a time",
        run: client_server::throughput,
    },
    Pattern {
        name: "dispatch-defer",
        about: "libprocess's DispatchDefer: 100,000 requests of a process to itself, with 40 KiB of state",
        run: dispatch_defer::run,
    },
    Pattern {
        name: "many-links",
        about: "libprocess's LargeNumberOfLinks: 10,000 short-lived processes on a node with 5000 links",
        run: many_links::run,
    },
];
