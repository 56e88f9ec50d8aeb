//! Finds the host of an entity, and sends it notifications. Knows neither the store nor the types of entities.

pub(crate) mod error;
pub(crate) mod feed;
pub(crate) mod followers;
pub(crate) mod lost;
pub(crate) mod protocol;
pub(crate) mod rendezvous;
pub(crate) mod router;
