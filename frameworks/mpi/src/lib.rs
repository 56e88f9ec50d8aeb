//! Runs MPI programs on a cluster. All their processes, called ranks, start together or not at all,
//! and when one fails, all end.
//!
//! [`Gang`] is the scheduler, a pure framework: it gathers offers until all ranks have room,
//! launches them, and decides why they ended. [`Mpiexec`] is the launcher of MPICH, which connects
//! the ranks: it names a proxy for each agent, which runs as a task. `tepui mpi run` puts the two
//! together. [`job`] runs a program as a job of the queue instead.
//!
//! ```
//! use mpi::{Gang, News, Plan, Program};
//! use sdk::testing::Stage;
//! use std::time::Duration;
//! use types::Resources;
//!
//! let (tell, mut news) = tokio::sync::mpsc::unbounded_channel();
//! let plan = Plan::new("pi", Program::Shell("./pi".to_owned()), 3);
//! plan.check()?;
//! let room = || Resources::new().cpus(2.0).mem_mib(1024);
//! let mut stage = Stage::new(1, move || Gang::new(plan.clone(), 1, tell.clone()))
//!     .agent("agent-1", room())
//!     .agent("agent-2", room());
//! stage.run(Duration::from_secs(1));
//! assert!(matches!(news.try_recv(), Ok(News::Subscribed)));
//! assert!(matches!(news.try_recv(), Ok(News::Placed { ranks, .. }) if ranks == [2, 1]));
//! # Ok::<(), mpi::BadPlan>(())
//! ```

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

mod gang;
pub mod job;
mod mpiexec;
pub mod placement;
mod plan;
mod scripts;
mod verdict;

pub use gang::{Gang, Member, News};
pub use mpiexec::{Launching, Mpiexec, MpiexecError};
pub use plan::{BadPlan, Plan, Program, RANKS_MAX};
pub use scripts::DEATH;
pub use verdict::{Death, Evidence, NOT_RUN, TIME_UP, Verdict};
