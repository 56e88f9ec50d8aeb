//! Inputs that the tests of several crates use.

mod every_message;
pub mod released;
pub mod strange;
