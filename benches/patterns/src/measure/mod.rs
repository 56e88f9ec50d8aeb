//! Results of measurements, and the clocks and counters that they come from.

pub mod cpu;
pub mod resident;

pub use ::measure::{latency, pace, reading, spread};
