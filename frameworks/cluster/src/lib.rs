//! Runs a complete cluster in one OS process: on a simulated network with reproducible faults and invariant checks,
//! or on the real network.
//!
//! A simulation consists of a master, agents and frameworks, each on a host of its own, with a virtual clock. Only
//! the execution of commands is simulated ([`agent::simulated`] describes which ones); everything else is production
//! code. A script starts frameworks, cuts links, crashes hosts, and checks the result:
//!
//! ```
//! use std::time::Duration;
//! use cluster_sim::{Shape, Workload};
//! use types::FrameworkInfo;
//!
//! cluster_sim::simulate(1, Shape::default(), async |cluster| {
//!     let storm = Workload::new(30, 1);
//!     cluster.start("storm", FrameworkInfo::new("storm"), storm.scheduler());
//!     cluster.sleep(Duration::from_secs(5)).await;
//!     cluster.crash("master").await;
//!     cluster.sleep(Duration::from_secs(20)).await;
//!     cluster.settle().await;
//!     cluster.eventually("all is done", Duration::from_secs(600), || storm.is_done()).await;
//! });
//! ```
//!
//! # Invariants
//! At all times:
//!
//! - no task runs twice, and no agent uses more resources than it has ([`truth`])
//! - frameworks receive no update after the final state of a task, and no wrong final state ([`tape`])
//! - the master does not allocate resources twice
//! - nothing panics
//!
//! After [`Cluster::settle`]: master and agents agree on all tasks, every update is acknowledged, and frameworks know
//! the final state of each of their tasks.
//!
//! # Reproducing a failure
//! Everything depends on the seed, including faults ([`faults`]). A failed simulation prints its seed and the command
//! that repeats it. `TEPUI_SEED=n` runs a single seed, `TEPUI_SEEDS=n` sets the number of seeds, and `RUST_LOG` enables
//! logs.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

mod cluster;
pub mod faults;
mod hosts;
mod real;
mod record;
mod settled;
mod simulation;
pub mod tape;
mod trace;
pub mod truth;
mod workload;

pub use cluster::{Cluster, Scheduler};
pub use hosts::{Shape, Software};
pub use libproc::sim::{History, check, seeds};
pub use real::{Real, real};
pub use simulation::{Outcome, simulate};
pub use workload::Workload;

/// Former name of [`Workload`].
#[deprecated = "it is called Workload"]
pub type Storm = Workload;
