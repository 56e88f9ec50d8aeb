//! Measures how soon the instances of a lost agent are replaced, after the loss has been detected.

use std::fmt;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, bail, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde::Serialize;
use serde_json::{Value, json};
use services::version::Version;

use crate::measure::reading::median;
use crate::tasks::cluster::Cluster;

/// Number of instances on three agents.
const INSTANCES: usize = 30;

/// Medians over all rounds.
#[derive(Debug, Clone, Serialize)]
pub(super) struct Recovery {
    /// Number of lost instances.
    lost: f64,
    /// Time from when the scheduler knows that an agent is unreachable until the first replacement
    /// is running.
    first_ms: f64,
    /// Time until as many instances are running as before.
    all_ms: f64,
}

pub(super) fn measure(tepui: &Path, rounds: usize) -> anyhow::Result<Recovery> {
    let (mut lost, mut first, mut all) = (Vec::new(), Vec::new(), Vec::new());
    for round in 0..rounds {
        eprintln!("round {} of {rounds}", round + 1);
        let seen = once(tepui)?;
        lost.push(seen.lost);
        first.push(seen.first_ms);
        all.push(seen.all_ms);
    }
    Ok(Recovery { lost: median(lost), first_ms: median(first), all_ms: median(all) })
}

fn once(tepui: &Path) -> anyhow::Result<Recovery> {
    let cluster = Cluster::start_watched(tepui, 3, "cpus:32;mem:100000")?;
    let scheduler = Program::start(tepui, &["start", "--port=0", "--master", cluster.master()])?;
    let line = scheduler.line(|line| line.starts_with("services@"))?;
    let address = line.trim_start_matches("services@").to_owned();
    let run = [
        "run",
        "--wait",
        "--cpus=0.1",
        "--mem=16",
        &format!("--instances={INSTANCES}"),
        "--services",
        &address,
        "web",
        "exec sleep 100000",
    ];
    let done = Command::new(tepui).arg("services").args(run).stdout(Stdio::null()).status()?;
    ensure!(done.success(), "the app did not start");
    let events = Program::start(tepui, &["events", "--all", "--services", &address])?;
    let agent = cluster.stop_an_agent()?;
    let seen = follow(&events);
    agent.go_on()?;
    seen
}

/// Reads the event stream until as many instances are running as before.
fn follow(events: &Program) -> anyhow::Result<Recovery> {
    let (mut known_ms, mut running, mut lost, mut first_ms) = (None, 0_usize, 0_usize, None);
    loop {
        let line = events.line(|line| line.contains("status_update_event"))?;
        let event: Value = serde_json::from_str(&line)?;
        let at: Version = event["timestamp"].as_str().context("a time")?.parse()?;
        match (event["taskStatus"].as_str(), known_ms) {
            (Some("TASK_UNREACHABLE"), _) => {
                known_ms.get_or_insert(at.0);
                running -= 1;
                lost += 1;
            }
            (Some("TASK_RUNNING"), known_ms) => {
                running += 1;
                let Some(known_ms) = known_ms else { continue };
                let passed = at.0.saturating_sub(known_ms) as f64;
                first_ms.get_or_insert(passed);
                if running == INSTANCES {
                    return Ok(Recovery {
                        lost: lost as f64,
                        first_ms: first_ms.unwrap_or(passed),
                        all_ms: passed,
                    });
                }
            }
            _ => {}
        }
    }
}

/// A running `tepui services …` command. Killed when dropped.
pub(crate) struct Program {
    child: Child,
    lines: std::cell::RefCell<BufReader<std::process::ChildStdout>>,
}

impl Program {
    pub(crate) fn start(tepui: &Path, words: &[&str]) -> anyhow::Result<Program> {
        let mut command = Command::new(tepui);
        command.arg("services").args(words);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut child = command.spawn().with_context(|| format!("could not start {words:?}"))?;
        let output = child.stdout.take().context("its standard output is a pipe")?;
        let lines = BufReader::new(output).into();
        Ok(Program { child, lines })
    }

    pub(crate) fn line(&self, is_wanted: impl Fn(&str) -> bool) -> anyhow::Result<String> {
        loop {
            let mut line = String::new();
            if self.lines.borrow_mut().read_line(&mut line)? == 0 {
                bail!("the command exited: {}", json!(self.child.id()));
            }
            if is_wanted(&line) {
                return Ok(line.trim().to_owned());
            }
        }
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        let _ = kill(Pid::from_raw(self.child.id().cast_signed()), Signal::SIGINT);
        let _ = self.child.wait();
    }
}

impl fmt::Display for Recovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Recovery { lost, first_ms, all_ms } = self;
        write!(
            f,
            "an agent is lost with {lost:.0} instances: once that is known, the first runs elsewhere \
             after {first_ms:.0} ms, and all after {all_ms:.0} ms"
        )
    }
}
