//! Items for the code of `#[entity]`.

pub mod probes;

use std::time::Duration;

pub use entities::__private::{Method, NoEvent, PreparedStep, codec};
pub use values::{Decoder, decoder};

pub use crate::client::Target;
pub use crate::cx::{Recipient, change, finish, read};
pub use crate::step::{StepResult, prepare_step, step_outcome};

/// Time for which the id of a call is valid. Calls are repeated for a minute, and clocks may differ by another.
pub const REPLIES: Duration = Duration::from_secs(120);

pub fn unknown_step(name: &str) -> PreparedStep {
    Err(format!("this version has no step `{name}`"))
}

/// # Panics
/// Always, so that the reminder is kept and reported.
pub fn unknown_reminder(name: &str) {
    panic!(
        "an earlier version has set the reminder `{name}`: keep its `fn reminded` in the block of `#[entity]`"
    );
}
