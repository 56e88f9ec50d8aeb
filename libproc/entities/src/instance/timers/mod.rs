//! Runs the stored timers and steps of a running entity.

pub(crate) mod due;
pub(crate) mod steps;
