//! Messages between the components of a cluster, with one protocol per receiver.
//!
//! | module | receiver | senders |
//! | --- | --- | --- |
//! | [`master`] | the master | schedulers, agents, operators |
//! | [`agent`] | an agent | the master, executors, operators |
//! | [`executor`] | an executor | its agent |
//! | [`session`] | a process next to a task | the client of the session |
//! | [`scheduler`] | the scheduler of a framework | the master |
//! | [`work`] | the process that reports the work of a scheduler | the master |
//! | [`uploads`] | the keeper of a master's uploads | agents, other masters |
//!
//! [`web_session`] carries sessions of clients that are not nodes. [`explain`] describes why tasks wait. [`secrets`]
//! encrypts the values of secrets between two processes. [`services`] describes published ports and the routes to their
//! tasks. [`authority`] defines who may send which message, and as which user a caller may run commands. [`access`]
//! contains the rules for what each client may do. [`audit`] records who has changed what. [`problems`] decides what
//! is out of order. [`claims`] describes the ports and named volumes that a role requests. [`role_rules`] limits
//! the tasks of a role, and [`usage`] sums the resources that they have held. [`machine`] checks addresses and disks.
//!
//! Master and agent only depend on these protocols, not on each other. External clients use the public v1
//! API of Apache Mesos, in the crate `mesos-api`.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]
#![warn(clippy::match_bool)]

pub mod access;
pub mod agent;
pub mod audit;
pub mod authentication;
pub mod authority;
pub mod certificates;
pub mod claims;
pub mod clock;
pub mod ensemble;
pub mod error_code;
pub mod executor;
pub mod explain;
pub mod images;
pub mod kept_room;
pub mod machine;
pub mod master;
pub mod plan;
pub mod problems;
pub mod programs;
pub mod role_rules;
pub mod runs;
pub mod scheduler;
pub mod secrets;
pub mod services;
pub mod session;
pub mod uploads;
pub mod usage;
pub mod web_session;
pub mod work;

/// Id of the master's process on its node.
pub const MASTER: &str = "master";
/// Id of the agent's process on its node.
pub const AGENT: &str = "agent";
/// Version of this software, as `X.Y.Z`.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
/// Version of the releases whose standby masters and schedulers do not report theirs.
pub const UNREPORTED_VERSION: &str = "0.1.0";
/// Default port of a master.
pub const MASTER_PORT: u16 = 5050;
/// Default port of an agent.
pub const AGENT_PORT: u16 = 5051;
/// Default port on which the forwarders of different machines connect to each other.
pub const FORWARDER_PORT: u16 = 5049;
