#![doc = include_str!("../README.md")]

pub mod latency;
pub mod pace;
pub mod reading;
pub mod spread;

#[cfg(feature = "report")]
mod load;
#[cfg(feature = "report")]
pub mod machine;
#[cfg(feature = "report")]
pub mod output;
#[cfg(feature = "report")]
pub mod page;
#[cfg(feature = "report")]
pub mod plot;
#[cfg(feature = "report")]
pub mod ratio;

#[cfg(feature = "report")]
pub use load::{Error, Load, Measurement, Report, Round};
