//! Sends and receives the posts of a running entity.

pub(crate) mod attempts;
pub(crate) mod inbox;
pub(crate) mod sending;
