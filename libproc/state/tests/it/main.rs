//! Tests that apply to every storage.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod check;
mod contract;
mod files;
mod linearizable;
mod ranges;
mod storages;
