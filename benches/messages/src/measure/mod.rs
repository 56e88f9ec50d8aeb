//! Tools shared by all benchmarks: results, latencies, rounds, plots and reports.

pub mod machine;
pub mod output;
pub mod page;
pub mod plot;
pub mod progress;
pub mod ratio;

pub use message_patterns::measure::{cpu, latency, pace, reading, spread};
