//! A cluster with one scheduler that a test can kill and start again.

use std::marker::PhantomData;
use std::path::Path;

use nix::sys::signal::Signal;
use serde_json::Value as Json;

use crate::daemons;
use crate::support::{Cluster, Done, Program, exchange, finish, http};

/// A kind of scheduler.
pub(crate) trait Kind {
    /// Its command.
    const NAME: &str;
    /// Additional options of `start`.
    const FLAGS: &[&str] = &[];
    /// True if it is stopped with SIGTERM before its cluster. Otherwise it is killed afterwards.
    const STOPS_FIRST: bool = false;
}

/// A cluster with a scheduler, and a directory for files.
pub(crate) struct Scheduler<K: Kind> {
    pub(crate) cluster: Cluster,
    /// `None`: the scheduler is not running.
    pub(crate) program: Option<Program>,
    pub(crate) address: String,
    place: tempfile::TempDir,
    kind: PhantomData<K>,
}

impl<K: Kind> Scheduler<K> {
    /// Starts a cluster with these options, and the scheduler.
    pub(crate) fn start(flags: &[&str]) -> Self {
        let mut scheduler = Scheduler {
            cluster: Cluster::start(flags),
            program: None,
            address: String::new(),
            place: tempfile::tempdir().unwrap(),
            kind: PhantomData,
        };
        scheduler.start_again();
        scheduler
    }

    pub(crate) fn start_again(&mut self) {
        let state = format!("--state={}", self.path().join("state").display());
        let words = [&[K::NAME, "start", "--port=0", &state], K::FLAGS].concat();
        let program = self.cluster.start_program(&words);
        self.address = program.address(K::NAME);
        self.program = Some(program);
    }

    /// Kills the scheduler with SIGKILL, as a crash would.
    pub(crate) fn kill(&mut self) {
        self.program.take().unwrap().end_by(Signal::SIGKILL);
    }

    /// Stops the scheduler with SIGTERM, if it runs.
    pub(crate) fn stop(&mut self) {
        if let Some(program) = self.program.take() {
            program.end_by(Signal::SIGTERM);
        }
    }

    /// Starts another agent, and waits until it has registered.
    pub(crate) fn add_agent(&self, cpus: u32) -> Program {
        let Cluster { place, master, .. } = &self.cluster;
        let folder = format!("{}/agent-of-{cpus}", self.path().display());
        let resources = format!("--resources=cpus:{cpus};mem:512");
        let agent = daemons::agent(place, master, &folder, &[&resources, "--containerizer=posix"]);
        agent.error_line(|line| line.contains("registered"));
        agent
    }

    pub(crate) fn path(&self) -> &Path {
        self.place.path()
    }

    /// Runs a subcommand of the scheduler's command.
    pub(crate) fn run(&self, words: &[&str]) -> Done {
        let mut command = self.cluster.command(&[&[K::NAME], words].concat());
        command.env(format!("TEPUI_{}", K::NAME.to_uppercase()), &self.address);
        finish(command)
    }

    /// Runs a subcommand that must succeed, and returns its output.
    pub(crate) fn succeed(&self, words: &[&str]) -> String {
        let done = self.run(words);
        assert_eq!(done.code, Some(0), "{words:?}: {}", done.stderr);
        done.text()
    }

    pub(crate) fn http(&self, method: &str, path: &str, body: &str) -> (u16, String) {
        http(&self.address, method, path, body)
    }

    pub(crate) fn json(&self, method: &str, path: &str, body: &Json) -> (u16, Json) {
        let answer = exchange(&self.address, method, path, &body.to_string());
        (answer.status, answer.json())
    }
}

impl<K: Kind> Drop for Scheduler<K> {
    fn drop(&mut self) {
        if K::STOPS_FIRST {
            self.stop();
        }
    }
}
