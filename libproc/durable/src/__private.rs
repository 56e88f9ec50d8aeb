//! Items for the code of `#[entity]`, and for the crates `actors` and `tepui`.

pub mod probes;

use std::time::Duration;

pub use entities::__private::{Method, NoEvent, PreparedStep, codec};
pub use values::{Decoder, decoder};

pub use crate::client::{Target, client_of};
pub use crate::cx::{Recipient, change, finish, read};
pub use crate::entity_kinds::EntityKinds;
pub use crate::error::{Error, Result};
pub use crate::inspector::inspect_store;
pub use crate::local::{STORE_VARIABLE, run_on_database};
pub use crate::member::{Access, Instance, JOIN, KEY_VARIABLE, Protection, Settings};
pub use crate::peers::{Credentials, Peers};
pub use crate::resident::run as run_host;
pub use crate::step::{StepResult, prepare_step, step_outcome};
pub use crate::tokens::{OPERATOR_HEADER, access_of_database, rotate_token};
pub use crate::witness::{Hosted, hosted};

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
