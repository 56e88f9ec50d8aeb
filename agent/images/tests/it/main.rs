//! Tests of images from archives, from a real registry and from simulated servers.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod archives;
mod digests;
mod hostile;
mod owners;
mod registry;
mod rig;
mod tokens;
