//! Keeps services running: a number of instances of each, with rolling upgrades, health checks and
//! DNS names.
//!
//! [`scheduler::ServiceScheduler`] makes the decisions, as a pure framework without I/O. [`server`]
//! serves its clients: the protocol of `tepui services`, and Marathon's HTTP API.
//!
//! ```
//! use sdk::testing::Stage;
//! use serde_json::json;
//! use services::app::read_app;
//! use services::path::PathId;
//! use services::scheduler::{Change, ServiceScheduler};
//! use std::time::Duration;
//! use types::{Resources, Role};
//!
//! let mut stage = Stage::new(1, || ServiceScheduler::new(Role::any()))
//!     .agent("agent-1", Resources::new().cpus(4.0).mem_mib(4096).ports(31_000..=32_000));
//! let web = json!({"id": "/web", "cmd": "sleep 1000", "instances": 3});
//! let web = read_app(web, &PathId::root()).expect("it is an app");
//! let change = Change { apps: [(web.id.clone(), Some(web))].into(), ..Change::default() };
//! stage.visit(|scheduler, calls| scheduler.change(change, calls)).expect("nothing is against it");
//! assert!(stage.until(Duration::from_secs(60), |scheduler| scheduler.deployments().is_empty()));
//! assert_eq!(stage.framework().instances().len(), 3);
//! ```

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

pub mod app;
pub mod compose;
pub mod definition;
pub mod deployment;
pub mod difference;
pub mod dns;
pub mod group;
pub mod instance;
pub mod journal;
pub mod launchers;
mod marathon;
mod metrics;
pub mod outcome;
pub mod path;
pub mod project;
pub mod protocol;
pub mod request;
pub mod scheduler;
pub mod server;
pub mod version;
pub mod view;
pub mod written;

/// Former names of [`scheduler`] and its main type.
#[deprecated = "renamed to `scheduler`"]
pub mod roster {
    pub use crate::scheduler::ServiceScheduler as Roster;
    pub use crate::scheduler::*;
}
