//! Tests with types as programs declare them.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

/// Adds the usual derives to each item.
macro_rules! types {
    ($($item:item)*) => { $(#[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize)] $item)* };
}

mod properties;
mod round_trips;
mod upgrades;

/// Reads a field of a patch: a missing one keeps the value, and `null` clears it.
fn present<'de, T: serde::Deserialize<'de>, D: serde::Deserializer<'de>>(
    from: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(from).map(Some)
}

/// Encodes a value as releases up to 0.1.6 did.
fn released(value: &impl serde::Serialize) -> Vec<u8> {
    rmp_serde::to_vec_named(value).unwrap()
}
