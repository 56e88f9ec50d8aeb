//! Tools shared by all benchmarks: results, latencies, rounds, plots and reports.

pub mod cpu;
pub mod latency;
pub mod machine;
pub mod output;
pub mod pace;
pub mod page;
pub mod plot;
pub mod progress;
pub mod ratio;
pub mod reading;
pub mod spread;
