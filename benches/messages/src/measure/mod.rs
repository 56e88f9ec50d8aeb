//! Tools shared by all benchmarks: results, latencies, rounds, plots and reports.

pub mod progress;

pub use ::measure::{latency, machine, output, pace, page, plot, ratio, reading, spread};
pub use message_patterns::measure::cpu;
