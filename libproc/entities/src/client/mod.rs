//! Calls entities by their keys, and repeats the calls that were lost.

pub(crate) mod asking;
pub(crate) mod entities;
pub(crate) mod outcomes;
pub(crate) mod single;
pub(crate) mod subscribing;
