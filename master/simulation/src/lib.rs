//! Simulates a cluster with the allocator of the master, in virtual time.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

mod cluster;
mod outcome;
mod trace;

pub use cluster::simulate;
pub use outcome::{Outcome, RoleOutcome};
pub use trace::{AgentRecord, Record, RoleRecord, TasksRecord, parse, recorded, text};
