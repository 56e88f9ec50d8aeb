//! State of a framework: values are stored before anything that depends on them takes effect.
//!
//! ```text
//! a turn: stores A, launches T, acknowledges U     T and U wait until A is stored
//! next turn: stores B, answers V                   V waits until B is stored
//! ```
//! Changes that arrive during a commit go together into the next one, so a slow disk delays many turns as little as
//! one. Effects keep their order.

mod format;
mod keeper;
mod moving;
mod owner;
mod place;
mod restore;
mod shell;

pub(crate) use keeper::Keeper;
pub(crate) use moving::forgotten;
pub use moving::{ForgottenState, clear_state, fill_state, is_used};
pub use owner::ForeignState;
pub(crate) use owner::Newcomer;
pub use place::{BadPlace, KeptIn};
pub use restore::Kept;
pub use restore::RestoreError;
pub(crate) use restore::{Restored, restore};
pub(crate) use shell::{Effect, Keeping};

/// Variable that changes with each start. All commits check it, so earlier instances cannot store
/// anything.
const LIFE: &str = "life";
/// Variable with the id of the framework.
const FRAMEWORK_ID: &str = "framework-id";
/// Prefix for the variables of the framework.
const OF_AUTHOR: &str = "kept/";

/// Returns the name under which a variable of the framework is stored.
fn of_author(name: &str) -> String {
    format!("{OF_AUTHOR}{name}")
}
