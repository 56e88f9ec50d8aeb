//! One running entity. [`shell`] lists its parts.

pub(crate) mod activity;
pub(crate) mod audit;
pub(crate) mod backlog;
pub(crate) mod calls;
pub(crate) mod direct;
pub(crate) mod entity;
pub(crate) mod handler;
pub(crate) mod invariants;
pub(crate) mod isolation;
pub(crate) mod kind;
pub(crate) mod life;
pub(crate) mod limits;
pub(crate) mod method;
pub(crate) mod once;
pub(crate) mod origin;
pub(crate) mod posts;
pub(crate) mod promises;
pub(crate) mod scope;
pub(crate) mod shell;
pub(crate) mod site;
pub(crate) mod stopping;
pub(crate) mod subscribers;
pub(crate) mod timers;
pub(crate) mod transaction;
pub(crate) mod waits;
pub(crate) mod writing;
