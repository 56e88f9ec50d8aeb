//! Follows stored states without starting their entities.

pub(crate) mod changes;
pub(crate) mod events;
pub(crate) mod watching;
