//! Tests of the allocator through its public interface.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod agents;
mod bookings;
mod changed;
mod cluster;
mod converting;
mod fairness;
mod filters;
mod frameworks;
mod gangs;
mod helpers;
mod idle;
mod implied;
mod kept;
mod model;
mod neighbors;
mod offers;
mod priorities;
mod properties;
mod quotas;
mod regressions;
mod requests;
mod sequences;
mod victims;
