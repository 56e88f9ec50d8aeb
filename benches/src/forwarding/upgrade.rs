//! Restarts all instances of a service under load, and counts the requests that fail.

use std::fmt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;

use anyhow::{Context as _, ensure};
use serde::Serialize;

use super::load::{Load, Seen};
use crate::services::Program;
use crate::tasks::cluster::Cluster;

/// Number of instances, on as many agents.
const INSTANCES: u32 = 3;
/// Number of times that all instances are restarted.
const RESTARTS: usize = 3;

/// Observations during the restarts.
#[derive(Debug, Clone, Serialize)]
pub(super) struct Upgrade {
    keep_alive: bool,
    restarts: usize,
    load: Seen,
}

pub(super) fn measure(tepui: &Path, load: Load) -> anyhow::Result<Upgrade> {
    let cluster = Cluster::start_with(tepui, INSTANCES, "cpus:32;mem:100000")?;
    let scheduler = Program::start(tepui, &["start", "--port=0", "--master", cluster.master()])?;
    let line = scheduler.line(|line| line.starts_with("services@"))?;
    let services = line.trim_start_matches("services@").to_owned();
    let port = std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
    let this = std::env::current_exe()?;
    let command = format!("exec '{}' web-server --port=$PORT0", this.display());
    let run = |words: &[&str]| {
        let mut program = Command::new(tepui);
        program.arg("services").args(&words[..1]).args(["--services", &services]).args(&words[1..]);
        let done = program.stdout(Stdio::null()).status()?;
        ensure!(done.success(), "tepui services {} failed", words.join(" "));
        Ok(())
    };
    let (published, instances) = (format!("-p={port}:80"), format!("--instances={INSTANCES}"));
    run(&["run", "--wait", "--cpus=0.1", "--mem=16", &published, &instances, "web", &command])?;
    let stop = Arc::new(AtomicBool::new(false));
    let loading = thread::spawn({
        let stop = stop.clone();
        move || load.run(([127, 0, 0, 1], port).into(), &stop)
    });
    let restarted = (0..RESTARTS).try_for_each(|_| run(&["restart", "--wait", "web"]));
    stop.store(true, Relaxed);
    let seen = loading.join().ok().context("the load failed")??;
    restarted?;
    Ok(Upgrade { keep_alive: load.keep_alive, restarts: RESTARTS * INSTANCES as usize, load: seen })
}

impl fmt::Display for Upgrade {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let connections = match self.keep_alive {
            true => "on open connections",
            false => "each on a new connection",
        };
        let Seen { requests, failed, .. } = self.load;
        let restarts = self.restarts;
        write!(
            f,
            "{restarts} instances restarted under load: {failed} of {requests} requests failed, {connections}"
        )
    }
}
