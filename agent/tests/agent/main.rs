//! Tests of the agent with a simulated master and simulated executors. Tests without sockets use
//! virtual time.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod access;
mod authentication;
mod authority;
mod bad_input;
mod client;
mod draining;
mod executor_api;
mod executor_refusals;
mod executors;
mod exporter;
mod files;
mod groups;
mod holdings;
mod killed;
#[path = "../support/mastered.rs"]
mod mastered;
mod operator_api;
mod pages;
mod recovery;
mod registration;
mod rig;
mod simulated;
mod tasks;
