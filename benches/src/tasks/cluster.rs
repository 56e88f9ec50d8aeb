//! A cluster of real processes: one master and its agents.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread;

use anyhow::{Context, bail};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// More resources than the machine has, so that they do not limit the rate.
const RESOURCES: &str = "cpus:1000;mem:1000000";

pub(crate) struct Cluster {
    up: Child,
    master: String,
}

impl Cluster {
    /// Starts a cluster with one agent on free ports.
    pub(crate) fn start(tepui: &Path) -> anyhow::Result<Cluster> {
        Cluster::start_with(tepui, 1, RESOURCES)
    }

    /// Starts a cluster on free ports, with these resources for each agent.
    pub(crate) fn start_with(
        tepui: &Path,
        agents: u32,
        resources: &str,
    ) -> anyhow::Result<Cluster> {
        Cluster::start_as(tepui, agents, resources, &[])
    }

    /// Like [`start_with`](Cluster::start_with), but agents are marked as unreachable after two
    /// seconds.
    pub(crate) fn start_watched(
        tepui: &Path,
        agents: u32,
        resources: &str,
    ) -> anyhow::Result<Cluster> {
        let soon = [("MESOS_AGENT_PING_TIMEOUT", "1secs"), ("MESOS_MAX_AGENT_PING_TIMEOUTS", "2")];
        Cluster::start_as(tepui, agents, resources, &soon)
    }

    /// Starts a cluster with one agent that runs tasks in Linux containers.
    pub(crate) fn start_in_containers(tepui: &Path) -> anyhow::Result<Cluster> {
        Cluster::start_as(tepui, 1, RESOURCES, &[("MESOS_CONTAINERIZER", "linux")])
    }

    fn start_as(
        tepui: &Path,
        agents: u32,
        resources: &str,
        variables: &[(&str, &str)],
    ) -> anyhow::Result<Cluster> {
        let mut command = Command::new(tepui);
        let resources = format!("--agent-resources={resources}");
        let agents = format!("--agents={agents}");
        command.args(["up", "--port=0", "--no-schedulers", &agents, &resources]);
        command.envs(variables.iter().copied());
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut up = command.spawn().context("could not start tepui up")?;
        let output = up.stdout.take().context("its standard output is a pipe")?;
        let mut lines = BufReader::new(output).lines();
        for line in lines.by_ref() {
            let line = line?;
            if let Some((_, master)) = line.split_once("TEPUI_MASTER=") {
                let master = master.trim().to_owned();
                // Keep reading, so that the process never blocks on its output.
                thread::spawn(move || lines.for_each(drop));
                return Ok(Cluster { up, master });
            }
        }
        bail!("tepui up exited before the cluster was ready: {}", up.wait()?)
    }

    pub(crate) fn master(&self) -> &str {
        &self.master
    }

    /// Suspends an agent (SIGSTOP).
    pub(crate) fn stop_an_agent(&self) -> anyhow::Result<Stopped> {
        for pid in children(self.up.id())? {
            let command = fs::read_to_string(format!("/proc/{pid}/cmdline"))?;
            if command.split('\0').nth(1) == Some("agent") {
                signal(Signal::SIGSTOP, pid)?;
                return Ok(Stopped(pid));
            }
        }
        bail!("there is no agent process")
    }

    /// Returns the resident memory of the master, and of the agent with its zygote, in MiB.
    pub(crate) fn resident_mib(&self) -> anyhow::Result<(f64, f64)> {
        let (mut master, mut agent) = (0.0, 0.0);
        for pid in children(self.up.id())? {
            let command = fs::read_to_string(format!("/proc/{pid}/cmdline"))?;
            match command.split('\0').nth(1) {
                Some("master") => master = resident(pid)?,
                Some("agent") => {
                    agent = resident(pid)?;
                    for zygote in children(pid)? {
                        agent += resident(zygote)?;
                    }
                }
                _ => {}
            }
        }
        Ok((master, agent))
    }
}

/// A suspended agent.
pub(crate) struct Stopped(u32);

impl Stopped {
    /// Resumes the agent.
    pub(crate) fn go_on(self) -> anyhow::Result<()> {
        signal(Signal::SIGCONT, self.0)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // `tepui up` stops its cluster on SIGINT. Killing it would leave the daemons running.
        let _ = kill(Pid::from_raw(self.up.id().cast_signed()), Signal::SIGINT);
        let _ = self.up.wait();
    }
}

fn signal(signal: Signal, pid: u32) -> anyhow::Result<()> {
    kill(Pid::from_raw(pid.cast_signed()), signal)
        .with_context(|| format!("could not signal process {pid}"))
}

pub(crate) fn children(pid: u32) -> anyhow::Result<Vec<u32>> {
    let mut children = Vec::new();
    for task in fs::read_dir(format!("/proc/{pid}/task"))? {
        let text = fs::read_to_string(task?.path().join("children"))?;
        children.extend(text.split_whitespace().filter_map(|pid| pid.parse::<u32>().ok()));
    }
    Ok(children)
}

fn resident(pid: u32) -> anyhow::Result<f64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kib = line.and_then(|line| line.split_whitespace().next()).context("a resident size")?;
    Ok(kib.parse::<f64>()? / 1024.0)
}
