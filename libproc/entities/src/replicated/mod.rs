//! The store that is a replicated log: its replicas, and their client.

pub(crate) mod members;
pub(crate) mod replica;
pub(crate) mod replicas;
pub(crate) mod served;
pub(crate) mod usage;
