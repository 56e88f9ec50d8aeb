//! Deployed programs and spawned actors: their keys, their health, and the messages that the master relays to them.

mod exits;
pub(crate) mod health;
pub(crate) mod keys;
pub(crate) mod runs;
