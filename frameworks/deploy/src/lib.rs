//! Not stable yet: operations of several requests to a cluster. The commands of `tepui` and the simulations call them.
//!
//! An operation reads facts, makes a pure plan, and carries it out. If the plan is refused, the error is a [`Refusal`],
//! and nothing has changed. Refusals of the scheduler are a [`client::Error`].

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]
#![deny(clippy::print_stdout, clippy::print_stderr)]

pub mod actors;
pub mod compose;
pub mod published;
mod refusal;
pub mod uploading;
mod workstation;

pub use refusal::{Code, Refusal};
pub use workstation::{Disk, Workstation};

/// The client of a scheduler of services.
pub type Scheduler = client::SchedulerClient<services::scheduler::ServiceScheduler>;
