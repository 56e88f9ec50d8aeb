//! Entities on simulated nodes: no entity runs twice, and histories are linearizable.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod administration;
mod awaiting;
mod bank;
mod checking;
mod cut_off;
mod deployed;
mod deployment;
mod faults;
mod hosts;
mod in_memory;
mod lateness;
mod leases;
mod limits;
mod moving;
mod planted;
mod purse;
mod register;
mod telling;
mod transfers;
mod versions;
mod waiting;
