//! Tests of `durable`, as its users write programs.
#![allow(clippy::unwrap_used, reason = "a test may panic")]
#![allow(unreachable_pub, reason = "`pub` serves a method over HTTP")]

mod creation;
mod design;
mod endings;
mod large_states;
mod machines;
mod memory;
mod methods;
mod mistakes;
mod office;
mod parking;
mod planted;
mod processes;
mod refusals;
mod running;
mod scheduling;
mod simulated;
mod stores;
mod tasks;
mod traces;
mod values;
mod versions;
mod workers;

// The tests of the examples. Cargo builds an example either as a program or as a test, and `running` needs the program.
#[allow(dead_code, reason = "only its tests run")]
#[path = "../../examples/agent/main.rs"]
mod agent;
#[allow(dead_code, reason = "only its tests run")]
#[path = "../../examples/shop/main.rs"]
mod example;
#[allow(dead_code, reason = "only its tests run")]
#[path = "../../examples/frameworks/main.rs"]
mod frameworks;
#[allow(dead_code, reason = "only its tests run")]
#[path = "../../examples/patterns/main.rs"]
mod patterns;
use example::{cart, customer, order, payments, shop, stock};
