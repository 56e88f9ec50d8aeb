//! Tasks after their launch: reports their states, and stops them at their time limit or to make room.

pub(crate) mod preemption;
mod reconcile;
mod reconciliation;
pub(crate) mod status;
mod time_limits;
