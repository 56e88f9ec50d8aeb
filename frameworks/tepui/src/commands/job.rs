//! The command of `tepui up -- COMMAND`.

use std::env;
use std::ffi::OsString;
use std::process::Command;

use anyhow::{Context as _, Result};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use os::executable;

/// Variables that name schedulers.
const SCHEDULER_VARIABLES: [&str; 3] = ["TEPUI_JOBS", "TEPUI_CRON", "TEPUI_SERVICES"];

/// A running command.
#[derive(Debug)]
pub(crate) struct Job {
    pid: i32,
}

impl Job {
    /// Starts a command with the address of the master, the credentials for it and other
    /// `variables` in its environment. It receives SIGTERM when this program exits.
    ///
    /// # Errors
    /// Fails if no process can be started. An invalid command shows in its exit code.
    pub(crate) fn start(
        command: &[String],
        master: &str,
        security: &sdk::SecurityFiles,
        variables: Vec<(&'static str, String)>,
    ) -> Result<Job> {
        let executable = executable();
        let mut job = Command::new(&executable);
        job.arg("child-of").arg(std::process::id().to_string()).arg("--");
        match command {
            [script] => job.args(["sh", "-c", script]),
            words => job.args(words),
        };
        // They may name the schedulers of another cluster.
        for variable in SCHEDULER_VARIABLES {
            job.env_remove(variable);
        }
        job.env("TEPUI_MASTER", master)
            .env("MESOS_MASTER", master)
            .envs(security.variables())
            .envs(variables);
        if let Some(path) = path_with(env::var_os("PATH"), &executable) {
            job.env("PATH", path);
        }
        let child = job.spawn().context("could not start the command")?;
        Ok(Job { pid: child.id().cast_signed() })
    }

    /// Returns its process id.
    pub(crate) fn pid(&self) -> i32 {
        self.pid
    }

    /// Sends a signal to the command.
    pub(crate) fn signal(&self, signal: Signal) {
        // The process id cannot belong to another process yet: nobody has waited for this one.
        let _ = kill(Pid::from_raw(self.pid), signal);
    }
}

/// Returns the search path with the directory of this program at its end.
fn path_with(path: Option<OsString>, executable: &std::path::Path) -> Option<OsString> {
    let directory = executable.parent()?.to_owned();
    let path = path.unwrap_or_default();
    env::join_paths(env::split_paths(&path).chain([directory])).ok()
}
