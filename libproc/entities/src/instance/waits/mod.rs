//! Tracks the handlers of `entity!` that wait in memory. Methods of `#[entity]` never wait, and need none of this.

pub(crate) mod memory_timers;
pub(crate) mod open_posts;
pub(crate) mod open_reminders;
pub(crate) mod reminders;
