//! Schedulers with clients: the options to start one, and the client.

mod belonging;
mod client;
mod find;
mod standby;
mod start;
mod uploading;

pub(crate) use client::{Client, DeskFlag};
pub(crate) use start::{Kept, StartFlags};
