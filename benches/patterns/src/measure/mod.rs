//! Results of measurements, and the clocks and counters that they come from.

pub mod cpu;
pub mod latency;
pub mod pace;
pub mod reading;
pub mod resident;
pub mod spread;
