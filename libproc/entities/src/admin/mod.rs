//! The requests of operators, and the check of a new version. None of them needs a running entity.

pub(crate) mod backups;
pub(crate) mod check;
mod ended;
pub(crate) mod exporting;
pub(crate) mod failed_posts;
pub(crate) mod finding;
mod health;
mod kept;
pub(crate) mod levels;
pub(crate) mod overview;
pub(crate) mod pending;
pub(crate) mod tasks;
pub(crate) mod waiting;
pub(crate) mod workers;
