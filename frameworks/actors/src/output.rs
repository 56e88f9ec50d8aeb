//! Brings the output of actors to the terminal of their run.
//!
//! A host reads its own standard output and error ([`capture`]), and names the actor that has written each line
//! ([`turns`]). It [forwards](forwarding) the lines to the overseer, which passes them to the [`terminal`]. Host and
//! terminal each have a [`backlog`] that drops its oldest lines, so no actor waits for the network or the terminal.

mod backlog;
pub(crate) mod capture;
mod crashes;
mod flushing;
pub(crate) mod forwarding;
pub(crate) mod terminal;
#[cfg(test)]
mod tests;
pub(crate) mod turns;

pub(crate) use backlog::Batch;
