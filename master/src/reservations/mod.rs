//! Reservations and persistent volumes: the operations by which frameworks and operators change them.

pub(crate) mod conversion;
pub(crate) mod converting;
pub(crate) mod holdings;
pub(crate) mod limits;
pub(crate) mod need;
pub(crate) mod operations;
