//! Reads and commits the stored forms on any [`Storage`](state::Storage), under a lease.

pub(crate) mod abandoning;
pub(crate) mod builds;
pub(crate) mod catalog;
pub(crate) mod checked_builds;
pub(crate) mod commit;
pub(crate) mod constraints;
mod creation;
pub(crate) mod entity_store;
pub(crate) mod erasing;
pub(crate) mod error;
pub(crate) mod journal;
pub(crate) mod lease;
pub(crate) mod leases;
pub(crate) mod loading;
pub(crate) mod opening;
pub(crate) mod outcomes;
pub(crate) mod overflow;
pub(crate) mod permits;
pub(crate) mod published;
pub(crate) mod raising;
pub(crate) mod replies;
pub(crate) mod reply_share;
pub(crate) mod spared;
pub(crate) mod stuck;
pub(crate) mod sweeping;
pub(crate) mod timer_index;
pub(crate) mod unloaded_replies;
