//! Simulates a cluster with the allocator of the master, in virtual time.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

mod cluster;
mod outcome;
pub mod swf;
mod trace;

pub use cluster::{Frameworks, simulate, simulate_period, simulate_until};
pub use outcome::{JobClass, JobSize, Outcome, RoleOutcome, Waits};
pub use trace::{AgentRecord, Record, RoleRecord, TasksRecord, parse, recorded, text};
