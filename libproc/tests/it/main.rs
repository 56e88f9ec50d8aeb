//! All tests that do not need their own program. Each additional program would take as long to
//! build as this one.

#[path = "../common/mod.rs"]
mod common;

mod asks_of_tasks;
mod awaiting;
mod between_nodes;
mod bursts;
mod busy;
#[cfg(feature = "sim")]
mod busy_simulation;
mod cluster;
#[cfg(feature = "sim")]
mod cluster_simulation;
#[cfg(feature = "sim")]
mod connections;
#[cfg(feature = "sim")]
mod dead_letters;
#[cfg(feature = "sim")]
mod deadlock_simulation;
mod delegation;
mod delivering;
mod destructors;
mod encoding;
#[cfg(feature = "sim")]
mod exits_simulation;
#[cfg(feature = "sim")]
mod filters;
mod garbage;
mod hostile;
mod http;
mod impostors;
mod layers;
mod links;
#[cfg(feature = "sim")]
mod links_simulation;
mod logs;
#[cfg(feature = "sim")]
mod many_simulation;
#[cfg(feature = "sim")]
mod members_simulation;
mod methods;
mod metrics;
mod mistakes;
mod mixing;
mod names;
mod overflow;
mod pages;
#[cfg(feature = "sim")]
mod pausing;
mod pending_connections;
mod pressure;
mod process_macro;
mod processes;
#[cfg(feature = "sim")]
mod queues_simulation;
mod remote;
#[cfg(feature = "sim")]
mod rest;
mod runtimes;
mod secret;
#[cfg(feature = "sim")]
mod semantics;
#[cfg(feature = "sim")]
mod simulation;
mod slow_consumers;
mod spawn_on;
mod substitutes;
#[cfg(feature = "sim")]
mod successors_simulation;
#[cfg(feature = "sim")]
mod supervision;
mod timers;
mod tls;
mod versions;
#[cfg(feature = "sim")]
mod waiting_simulation;
