//! Runs a scheduler with a state file as a separate process.

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, bail};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// A running scheduler. Dropping this stops it, and removes its temporary state file.
pub(crate) struct Scheduler {
    child: Child,
    pub(crate) address: String,
    state: PathBuf,
}

impl Scheduler {
    /// Runs `tepui KIND start`, and waits until it prints its address.
    pub(crate) fn start(tepui: &Path, kind: &str, master: &str) -> anyhow::Result<Scheduler> {
        let state = std::env::temp_dir().join(format!("tepui-bench-{kind}-{}", std::process::id()));
        let mut command = Command::new(tepui);
        command.args([kind, "start", "--port=0", "--master", master, "--state"]);
        command.arg(&state);
        let child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn();
        let mut child = child.with_context(|| format!("could not start the {kind} scheduler"))?;
        let output = child.stdout.take();
        let output = output.context("its standard output is a pipe")?;
        let mut line = String::new();
        BufReader::new(output).read_line(&mut line)?;
        let Some((_, address)) = line.trim().split_once('@') else {
            bail!("the {kind} scheduler did not start: {:?}", child.wait()?);
        };
        let address = address.to_owned();
        Ok(Scheduler { child, address, state })
    }
}

impl Drop for Scheduler {
    fn drop(&mut self) {
        let _ = kill(Pid::from_raw(self.child.id().cast_signed()), Signal::SIGINT);
        let _ = self.child.wait();
        let _ = std::fs::remove_file(&self.state);
    }
}
