//! Runs a master and an agent as separate processes. The agent can be killed and restarted.

use std::fmt;
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use api::agent::{AgentReport, GetAgent};
use libproc::{Node, Pid};
use nix::sys::signal::{Signal, kill};
use serde::Serialize;
use types::TaskState;

use super::megabytes;
use super::sleepers::Sleepers;
use crate::tasks::cluster::children;

/// Maximum time for each operation.
const PATIENCE: Duration = Duration::from_secs(120);
/// More resources than the machine has, so that they are no limit.
const RESOURCES: &str = "--resources=cpus:10000;mem:10000000;disk:1000;ports:[31000-32000]";

/// Memory of a process, in MB.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub(super) struct Memory {
    /// Resident set size. Shared pages count fully.
    resident_mb: f64,
    /// Proportional set size. Shared pages are divided among the processes that use them.
    proportional_mb: f64,
    /// Pages that no other process uses.
    private_mb: f64,
}

impl Memory {
    fn of(pid: u32) -> anyhow::Result<Memory> {
        let text = fs::read_to_string(format!("/proc/{pid}/smaps_rollup"))?;
        Ok(Memory {
            resident_mb: megabytes(&text, "Rss:")?,
            proportional_mb: megabytes(&text, "Pss:")?,
            private_mb: megabytes(&text, "Private_Dirty:")? + megabytes(&text, "Private_Clean:")?,
        })
    }

    fn add(self, other: Memory) -> Memory {
        Memory {
            resident_mb: self.resident_mb + other.resident_mb,
            proportional_mb: self.proportional_mb + other.proportional_mb,
            private_mb: self.private_mb + other.private_mb,
        }
    }
}

impl fmt::Display for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Memory { resident_mb, proportional_mb, private_mb } = self;
        write!(
            f,
            "{resident_mb:.2} MB resident, {proportional_mb:.2} proportional, {private_mb:.2} private"
        )
    }
}

pub(super) struct Daemons {
    tepui: PathBuf,
    place: PathBuf,
    master: Child,
    master_address: String,
    agent: Child,
    agent_address: SocketAddr,
}

fn pid(child: &Child) -> nix::unistd::Pid {
    nix::unistd::Pid::from_raw(child.id().cast_signed())
}

/// Starts a daemon, and returns its process and address.
fn start(tepui: &Path, words: &[&str]) -> anyhow::Result<(Child, String)> {
    let mut command = Command::new(tepui);
    command.args(words).stdin(Stdio::null());
    command.stdout(Stdio::piped()).stderr(Stdio::null());
    let mut child = command.spawn().context("could not start tepui")?;
    let output = child.stdout.take().context("its standard output is a pipe")?;
    let line = BufReader::new(output).lines().next();
    let line = line.with_context(|| format!("tepui {} ended", words[0]))??;
    let (_, address) = line.split_once('@').context("an address")?;
    Ok((child, address.to_owned()))
}

impl Daemons {
    pub(super) fn start(tepui: &Path) -> anyhow::Result<Daemons> {
        let name = format!("tepui-agent-bench-{}", std::process::id());
        let place = std::env::temp_dir().join(name);
        fs::create_dir_all(&place)?;
        let (master, master_address) = start(tepui, &["master", "--ip=127.0.0.1", "--port=0"])?;
        let (agent, address) = start_agent(tepui, &place, &master_address, 0)?;
        Ok(Daemons {
            tepui: tepui.to_owned(),
            place,
            master,
            master_address,
            agent,
            agent_address: address.parse()?,
        })
    }

    pub(super) fn master(&self) -> &str {
        &self.master_address
    }

    pub(super) fn agent(&self) -> SocketAddr {
        self.agent_address
    }

    pub(super) fn start_agent(&mut self) -> anyhow::Result<()> {
        let port = self.agent_address.port();
        (self.agent, _) = start_agent(&self.tepui, &self.place, &self.master_address, port)?;
        Ok(())
    }

    pub(super) fn kill_agent(&mut self) -> anyhow::Result<()> {
        self.agent.kill()?;
        self.agent.wait()?;
        Ok(())
    }

    /// Runs `tasks` sleeping tasks, and waits until all are running.
    pub(super) fn sleep(&self, tasks: usize) -> anyhow::Result<Sleepers> {
        let sleepers = Sleepers::start(&self.master_address, tasks);
        self.await_all_back(tasks)?;
        Ok(sleepers)
    }

    /// Waits until all tasks are running and their executors are connected to the agent.
    pub(super) fn await_all_back(&self, tasks: usize) -> anyhow::Result<()> {
        let until = Instant::now() + PATIENCE;
        loop {
            let running = self.ask()?.map_or(0, |report| {
                let tasks = report.tasks.iter();
                let running = tasks.filter(|task| task.state == TaskState::Running).count();
                if report.registered && report.awaited == 0 { running } else { 0 }
            });
            if running == tasks {
                return Ok(());
            }
            ensure!(Instant::now() < until, "only {running} of {tasks} tasks are running");
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    fn ask(&self) -> anyhow::Result<Option<AgentReport>> {
        let agent: Pid<api::agent::Agenting> = format!("agent@{}", self.agent_address).parse()?;
        let asked = libproc::run_alone(async {
            let node = Node::bind("127.0.0.1:0").await?;
            let answer =
                tokio::time::timeout(Duration::from_secs(10), node.ask(&agent, GetAgent {}));
            let answer = answer.await.ok().and_then(Result::ok);
            node.shutdown().await;
            Ok(answer)
        });
        Ok(asked?)
    }

    /// Returns the memory of the agent.
    pub(super) fn agent_memory(&self) -> anyhow::Result<Memory> {
        Memory::of(self.agent.id())
    }

    /// Returns the memory of its zygotes.
    pub(super) fn zygote_memory(&self) -> anyhow::Result<Memory> {
        let mut sum = Memory::default();
        for zygote in children(self.agent.id())? {
            sum = sum.add(Memory::of(zygote)?);
        }
        Ok(sum)
    }

    /// Returns the mean memory of the executors.
    pub(super) fn shim_memory(&self) -> anyhow::Result<Memory> {
        let (mut sum, mut count) = (Memory::default(), 0.0);
        for zygote in children(self.agent.id())? {
            for executor in children(zygote)? {
                sum = sum.add(Memory::of(executor)?);
                count += 1.0;
            }
        }
        if count == 0.0 {
            bail!("there are no executors");
        }
        Ok(Memory {
            resident_mb: sum.resident_mb / count,
            proportional_mb: sum.proportional_mb / count,
            private_mb: sum.private_mb / count,
        })
    }
}

fn start_agent(
    tepui: &Path,
    place: &Path,
    master: &str,
    port: u16,
) -> anyhow::Result<(Child, String)> {
    let (master, port) = (format!("--master={master}"), format!("--port={port}"));
    let work_dir = format!("--work-dir={}", place.display());
    start(tepui, &["agent", "--ip=127.0.0.1", &port, &master, &work_dir, RESOURCES])
}

impl Drop for Daemons {
    fn drop(&mut self) {
        // SIGUSR1 unregisters the agent, which ends all tasks.
        let _ = kill(pid(&self.agent), Signal::SIGUSR1);
        let _ = self.agent.wait();
        let _ = kill(pid(&self.master), Signal::SIGTERM);
        let _ = self.master.wait();
        let _ = fs::remove_dir_all(&self.place);
    }
}
