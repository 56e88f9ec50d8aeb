//! Replacements for the parts of the standard library that generate the most code for each type.
//!
//! This crate is internal. Public interfaces use the collections of the standard library.

pub mod map;
pub mod set;
mod sorting;

pub use map::SortedMap;
pub use set::SortedSet;
pub use sorting::{Collect, SortIndirect};
