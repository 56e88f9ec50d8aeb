//! The parts of `tepui run`: one command on the cluster, as one or many tasks.

pub(crate) mod attachments;
pub(crate) mod outcome;
pub(crate) mod printer;
pub(crate) mod replaced;
pub(crate) mod runner;
pub(crate) mod session;
pub(crate) mod streams;
pub(crate) mod waiting;
