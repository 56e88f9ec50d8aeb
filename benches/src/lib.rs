//! Benchmarks of tepui, with other software or the limits of the machine for comparison.
//!
//! All results are medians of interleaved runs. Compare ratios, because absolute times differ
//! between machines.

pub mod agents;
pub mod allocation;
pub mod api;
pub mod bank;
pub mod containers;
pub mod cron;
pub mod forwarding;
pub mod jobs;
pub mod log;
pub mod masters;
mod scheduler;
pub mod services;
pub mod spawn;
pub mod tasks;

use common_features as _; // only selects features; Cargo would report it as unused
pub use message_benches::{actors, measure, remote};
