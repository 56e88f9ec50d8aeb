//! The macro `entity!`, and the methods that only its handlers use. `#[entity]` needs none of this.

pub(crate) mod async_handlers;
pub(crate) mod async_scope;
pub(crate) mod definition;
pub(crate) mod groups;
pub(crate) mod once;
pub(crate) mod posts;
pub(crate) mod scope;
pub(crate) mod timers;
