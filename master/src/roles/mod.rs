//! Roles: their quotas, weights and rules, and the resources that they use.

pub(crate) mod quota;
pub(crate) mod resources;
mod rules;
pub(crate) mod usage;
