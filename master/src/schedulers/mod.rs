//! Schedulers: their subscriptions, their calls, and their failover.

pub(crate) mod failover;
pub(crate) mod from_scheduler;
mod subscription;
