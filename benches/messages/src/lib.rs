//! Benchmarks of messages, within a node and between two nodes, and the tools shared by all
//! benchmarks.
//!
//! Depends only on the crates in `libproc/`, so that its peers can be built without the cluster.

pub mod actors;
mod command;
pub mod measure;
pub mod remote;

pub use command::Benchmark;

/// Names of the benchmarks that only the program `tepui-bench` has. `tepui` checks a name before it builds that
/// program.
pub const SEPARATE: [&str; 16] = [
    "tasks",
    "agent",
    "containers",
    "jobs",
    "services",
    "forwarding",
    "cron",
    "spawn",
    "bank",
    "entities",
    "deploy",
    "allocation",
    "state",
    "calls",
    "failover",
    "schedulers",
];
