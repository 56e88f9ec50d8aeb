//! Agents: how they register, return and leave, and their maintenance.

pub(crate) mod awaited;
mod backlog;
mod draining;
mod from_agent;
mod health;
mod identity;
pub(crate) mod leaving;
mod liveness;
pub(crate) mod machines;
mod maintenance;
pub(crate) mod recall;
pub(crate) mod recovered;
mod removal;
pub(crate) mod reregistration;
pub(crate) mod too_old;
pub(crate) mod transitions;
