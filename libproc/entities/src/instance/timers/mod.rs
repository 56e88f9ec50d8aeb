//! Runs the stored timers and steps of a running entity.

pub(crate) mod attempt;
pub(crate) mod due;
pub(crate) mod steps;
mod tasks;
mod workers;
