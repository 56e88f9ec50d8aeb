//! Tests a master and its allocator with simulated agents, schedulers and operators, in virtual
//! time.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod agents;
mod authority;
mod chaos;
mod elections;
mod failover;
mod frameworks;
mod history;
mod holdings;
mod http;
mod identity;
mod kept_room;
mod layers;
mod making_room;
mod network;
mod offers;
mod operators;
mod preemption;
mod recall;
mod reconciliation;
mod registry;
mod requests;
mod reregistration;
mod role_rules;
mod secrets;
mod services;
mod tasks;
mod transitions;
mod uploads;
mod world;
