//! Jobs that run on a schedule, or after other jobs. Each scheduled time has exactly one run.
//!
//! [`timetable::Timetable`] is the scheduler, a pure framework. [`server`] serves it to clients:
//! through the protocol of `tepui cron`, and through the REST API of Chronos.
//!
//! ```
//! use cron::spec::{Spec, When};
//! use cron::timetable::{Existing, Limits, Timetable};
//! use sdk::testing::Stage;
//! use std::time::Duration;
//! use types::Resources;
//!
//! let mut stage = Stage::new(1, || Timetable::new(Limits::default()))
//!     .agent("agent-1", Resources::new().cpus(1.0).mem_mib(1024));
//! let every_hour = When::Schedule { repeating: "R//PT1H".to_owned(), zone: None };
//! let job = Spec::new("tidy", every_hour, "sleep 5");
//! stage.visit(|timetable, calls| timetable.add(job, Existing::Stays, calls)).expect("it is a job");
//! stage.run(Duration::from_secs(24 * 3_600 - 1));
//! assert_eq!(stage.framework().job("tidy").expect("it is there").progress.successes, 24);
//! ```

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

mod chronos;
mod crontab;
pub mod due;
pub mod ids;
pub mod import;
pub mod job;
mod metrics;
pub mod protocol;
pub mod schedule;
pub mod server;
pub mod spec;
pub mod timetable;
pub mod view;
mod zones;
