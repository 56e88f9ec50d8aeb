//! Offers: passes the requests of frameworks to the allocator, turns its decisions into offers, and launches tasks
//! on those that are accepted.

mod accept;
pub(crate) mod allocator_client;
pub(crate) mod allocator_process;
mod from_allocator;
pub(crate) mod held_offers;
mod kept_room;
mod launch;
mod named_tasks;
mod requests;
pub(crate) mod validation;
