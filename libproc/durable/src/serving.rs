//! Serves the entities of a program over HTTP.

pub(crate) mod entity_kinds;
pub(crate) mod file_relay;
pub(crate) mod gateway;
pub(crate) mod local_tasks;
#[cfg(feature = "openapi")]
#[doc(hidden)]
pub mod openapi;
pub(crate) mod task_endpoint;
