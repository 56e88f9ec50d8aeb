//! Entities on one node or two, most of them with a paused clock.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod awaiting;
mod design;
mod exporting;
mod gated;
mod grouped;
mod large;
mod levels;
mod panics;
mod released;
mod replies;
mod serving;
mod stopping;
mod watching;
