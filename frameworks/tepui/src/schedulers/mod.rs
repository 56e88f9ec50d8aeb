//! Schedulers with clients: the options to start one, and those that name one.

mod naming;
mod start;
mod uploading;

pub(crate) use naming::{SchedulerFlag, options};
pub(crate) use start::{Kept, StartFlags};
pub(crate) use uploading::upload;
