//! All commands, each in a file of its own.

mod access;
pub(crate) mod actors;
pub(crate) mod admin;
pub(crate) mod agent;
pub(crate) mod agents;
pub(crate) mod attach;
pub(crate) mod bench;
pub(crate) mod certs;
pub(crate) mod changes;
pub(crate) mod check;
pub(crate) mod completions;
pub(crate) mod compose;
pub(crate) mod cp;
pub(crate) mod cron;
pub(crate) mod daemon;
pub(crate) mod debug;
pub(crate) mod demo;
pub(crate) mod drain;
pub(crate) mod example;
pub(crate) mod exec;
pub(crate) mod explain;
pub(crate) mod forwarder;
pub(crate) mod frameworks;
pub(crate) mod hadoop;
pub(crate) mod hidden;
pub(crate) mod java_library;
pub(crate) mod job;
pub(crate) mod jobs;
pub(crate) mod keygen;
pub(crate) mod kill;
pub(crate) mod log;
pub(crate) mod logs;
pub(crate) mod man;
pub(crate) mod master;
pub(crate) mod mpi;
pub(crate) mod ps;
mod reservations;
mod rules;
pub(crate) mod run;
pub(crate) mod schedulers;
pub(crate) mod script;
pub(crate) mod secrets;
pub(crate) mod services;
pub(crate) mod setup;
pub(crate) mod simulate;
pub(crate) mod snapshot;
pub(crate) mod status;
pub(crate) mod teardown;
mod token;
pub(crate) mod top;
pub(crate) mod up;
pub(crate) mod uploads;
pub(crate) mod volumes;

use std::future::Future;
use std::pin::{Pin, pin};

use anyhow::Result;

/// Runs a client command on the current thread.
pub(crate) fn alone<T>(command: impl Future<Output = Result<T>>) -> Result<T> {
    alone_dyn(pin!(command))
}

/// Takes a trait object, so that the runtime's code is not compiled for each command.
fn alone_dyn<T>(command: Pin<&mut dyn Future<Output = Result<T>>>) -> Result<T> {
    libproc::run_alone(async { Ok(command.await) })?
}

/// Runs a daemon with a worker thread for each CPU core.
pub(crate) fn on_every_core<T>(daemon: impl Future<Output = Result<T>>) -> Result<T> {
    libproc::run(async { Ok(daemon.await) })?
}
