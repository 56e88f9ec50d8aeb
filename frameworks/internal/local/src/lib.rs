//! A cluster on this machine: masters, agents and schedulers as child processes. Stopping it leaves
//! no process and no temporary file behind.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

mod directory;
mod hosts;
mod machine;
mod member;
mod plan;
mod reaper;
mod schedulers;
pub mod task_ports;
pub mod temporary;

use std::fmt;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use api::master::{AgentState, AgentSummary};
use client::ClusterClient;
use tokio::net::TcpSocket;
use types::ResourceName;

pub use directory::{Directory, Fate, new_key, usual_path};
pub use machine::AgentResources;
use machine::Machine;
pub use member::{Exit, Member};
pub use plan::{AGENTS_MAX, MASTERS_MAX, Plan, Schedulers};
pub use reaper::{Reaper, children};
use task_ports::PortClaim;

/// Maximum time for a cluster to start.
pub const START: Duration = Duration::from_secs(60);
/// Interval at which the master is asked for its agents.
const POLL: Duration = Duration::from_millis(10);

/// A cluster on this machine.
pub struct Cluster {
    plan: Plan,
    machine: Machine,
    /// Keeps the ports of tasks. `None`: other clusters use all ranges.
    _ports: Option<PortClaim>,
    directory: Directory,
    /// Sockets that mark the agents of a temporary cluster.
    marks: Vec<UnixDatagram>,
    /// Sockets that reserve the ports of several masters.
    reserved_ports: Vec<TcpSocket>,
    /// Masters, followed by agents.
    members: Vec<Member>,
    /// Schedulers, if the plan has any.
    schedulers: Vec<Member>,
    /// Address of the masters for clients. `None`: they have not been started.
    master: Option<String>,
}

/// A process of the cluster that exited unexpectedly.
#[derive(Debug)]
pub struct Died {
    what: String,
    exit: Exit,
    log: PathBuf,
    tail: String,
    /// True if the remaining masters and agents are enough for the cluster to continue.
    pub is_bearable: bool,
    /// What the cluster lacks to continue. `None`: nothing.
    missing: Option<String>,
}

impl Died {
    fn new(member: &Member, exit: Exit, missing: Option<String>) -> Died {
        Died {
            what: format!("{} (pid {})", member.name(), member.pid()),
            exit,
            log: member.log().to_owned(),
            tail: member.log_tail(),
            is_bearable: missing.is_none(),
            missing,
        }
    }

    /// Returns the note for a caller that lets the cluster continue.
    pub fn survived(&self) -> String {
        format!("{self}\nThe others continue.")
    }

    /// Returns the error of a caller that stops the cluster.
    pub fn fatal(&self) -> anyhow::Error {
        match &self.missing {
            Some(missing) => anyhow::anyhow!("{self}\nThe whole cluster is stopped: {missing}."),
            None => anyhow::anyhow!("{self}\nThe whole cluster is stopped."),
        }
    }
}

impl fmt::Display for Died {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} exited unexpectedly with {}", self.what, self.exit)?;
        if self.tail.is_empty() {
            write!(f, "; its log, {}, is empty", self.log.display())?;
        } else {
            let log = self.log.display();
            write!(f, "; the end of its log, {log}:\n{}", self.tail)?;
        }
        Ok(())
    }
}

impl Cluster {
    /// Prepares a cluster. Starts no processes yet.
    ///
    /// # Errors
    /// Fails if a port is in use, or the directory cannot be created.
    pub fn new(plan: Plan) -> Result<Cluster> {
        plan.check_ports()?;
        let directory = Directory::make(plan.work_dir.as_deref(), plan.keep)?;
        Cluster::in_directory(plan, directory)
    }

    /// Prepares a cluster in a directory, in place of that of its plan. The caller has checked the ports.
    ///
    /// # Errors
    /// Fails if the resources of the machine cannot be detected.
    pub fn in_directory(plan: Plan, directory: Directory) -> Result<Cluster> {
        let mut machine = Machine::detect(directory.path())
            .context("could not detect the resources of this machine")?;
        let ports;
        (machine.ports, ports) = task_ports::claim(machine.ports);
        Ok(Cluster {
            plan,
            machine,
            _ports: ports,
            directory,
            marks: Vec::new(),
            reserved_ports: Vec::new(),
            members: Vec::new(),
            schedulers: Vec::new(),
            master: None,
        })
    }

    /// Starts the masters and agents, and waits until all agents have registered. `progress` receives
    /// descriptions of the current step.
    ///
    /// The caller has to watch for processes that exit meanwhile, and has to call
    /// [`stop`](Cluster::stop) after an error.
    ///
    /// # Errors
    /// Fails if a process cannot be started, or the start takes too long.
    pub async fn start(&mut self, progress: &dyn Fn(String)) -> Result<Vec<AgentSummary>> {
        match tokio::time::timeout(START, self.bring_up(progress)).await {
            Ok(agents) => agents,
            Err(_) => bail!(
                "the agents did not register within {} s; the end of the log of the master:\n{}",
                START.as_secs(),
                self.members.first().map(Member::log_tail).unwrap_or_default()
            ),
        }
    }

    async fn bring_up(&mut self, progress: &dyn Fn(String)) -> Result<Vec<AgentSummary>> {
        progress(match self.plan.masters {
            1 => "starting the master".to_owned(),
            _ => "starting the masters".to_owned(),
        });
        let masters = self.start_masters().await?;
        self.master = Some(masters.clone());
        for number in 1..=self.plan.agents {
            let name = format!("agent-{number}");
            let mut flags = self.plan.listen_flags(self.plan.agent_port(number));
            flags.push(flag("master", &masters));
            flags.push(flag("forwarder-port", 0)); // the agents share the machine
            flags.push(flag("resources", self.resources(number).to_flag()));
            let hostname = hosts::hostname(self.directory.path(), number, self.plan.ip)?;
            flags.extend(hostname.map(|name| flag("hostname", name)));
            self.start_member(&name, "agent", flags)?;
        }
        for member in &mut self.members {
            let address = member.address().await?;
            if self.directory.fate() == Fate::Deleted {
                self.marks.extend(temporary::mark(address));
            }
        }
        self.registered(masters, progress).await
    }

    /// Starts the masters, and returns their address for clients.
    async fn start_masters(&mut self) -> Result<String> {
        let ports;
        (ports, self.reserved_ports) = self.plan.master_ports()?;
        let key_file = match &self.plan.key_file {
            Some(file) => file.clone(),
            None => self.directory.key_file()?,
        };
        let key_file = flag("secrets-key-file", key_file.display());
        let [port] = ports[..] else {
            let places = ports.iter().map(|port| self.plan.address(*port));
            let places: Vec<String> = places.collect();
            let list = places.join(",");
            for (number, port) in (1..).zip(&ports) {
                let mut flags = self.plan.listen_flags(*port);
                flags.push(flag("masters", &list));
                flags.push(key_file.clone());
                self.start_member(&format!("master-{number}"), "master", flags)?;
            }
            return Ok(list);
        };
        let mut flags = self.plan.listen_flags(port);
        flags.push(key_file);
        let address = self.start_member("master", "master", flags)?.address();
        Ok(address.await?.to_string())
    }

    /// Starts a process of the cluster with a work directory of its own.
    fn start_member(
        &mut self,
        name: &str,
        command: &str,
        mut flags: Vec<String>,
    ) -> Result<&mut Member> {
        flags.push(flag("work-dir", self.directory.make_for(name)?.display()));
        let log = self.directory.log(name);
        let member = Member::start(&self.plan, name, command, &flags, &[], &log)?;
        self.members.push(member);
        self.members.last_mut().context("no member was started")
    }

    async fn registered(
        &self,
        masters: String,
        progress: &dyn Fn(String),
    ) -> Result<Vec<AgentSummary>> {
        let mut options = client::Options::default();
        (options.master, options.security) = (Some(masters), self.plan.security.clone());
        let wanted = usize::from(self.plan.agents);
        let client = loop {
            match ClusterClient::new(options.clone()).await {
                Ok(client) => break client,
                // Several masters need some time to elect a leader.
                Err(error) if self.plan.masters > 1 => progress(error.to_string()),
                Err(error) => return Err(error.into()),
            }
        };
        loop {
            let mut agents = client.agents().await?;
            agents.retain(|agent| agent.state == AgentState::Active);
            progress(format!("{} of {wanted} agents registered", agents.len()));
            if agents.len() >= wanted {
                return Ok(agents);
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Returns the resources of an agent. `number` counts from 1.
    fn resources(&self, number: u16) -> AgentResources {
        let (index, count) = (u64::from(number) - 1, u64::from(self.plan.agents));
        let mut given = match &self.plan.resources {
            Some(given) => given.share(index, count, &self.machine),
            None => {
                AgentResources { resources: self.machine.share(index, count), named: Vec::new() }
            }
        };
        // The first agent offers the GPUs of the machine. Otherwise all agents would assign them.
        if index > 0 && !given.named.contains(&ResourceName::GPUS) {
            given.named.push(ResourceName::GPUS);
        }
        given
    }

    /// Returns a warning if the agents offer more CPUs than the machine has.
    pub fn overcommit(&self) -> Option<String> {
        match self.plan.resources {
            Some(_) => None,
            None => self.machine.overcommit(u64::from(self.plan.agents)),
        }
    }

    /// Returns the plan of the cluster.
    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    /// Returns the address of the masters for clients, once they have been started.
    pub fn master(&self) -> Option<&str> {
        self.master.as_deref()
    }

    /// Returns the number of masters.
    pub fn masters(&self) -> usize {
        usize::from(self.plan.masters)
    }

    /// Returns the masters, followed by the agents.
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// Returns all processes.
    pub fn processes(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().chain(&self.schedulers)
    }

    /// Returns the directory of the cluster.
    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Returns what happens to the directory at the end.
    pub fn fate(&self) -> Fate {
        self.directory.fate()
    }

    /// Records the exit of a process. Returns what to print if it belonged to the cluster.
    pub fn died(&mut self, pid: i32, exit: Exit) -> Option<Died> {
        if let Some(one) = self.schedulers.iter_mut().find(|one| one.pid() == pid) {
            one.has_ended();
            return Some(Died::new(one, exit, None));
        }
        let masters = self.masters().min(self.members.len());
        let index = self.members.iter().position(|member| member.pid() == pid)?;
        self.members[index].has_ended();
        let running = |members: &[Member]| members.iter().filter(|it| it.is_running()).count();
        let (is_bearable, missing) = match index < masters {
            true => {
                let (left, quorum) = (running(&self.members[..masters]), masters / 2 + 1);
                let missing = match masters {
                    1 => "there is no other master".to_owned(),
                    _ => format!(
                        "only {left} of {masters} masters are left, and {quorum} are \
                     required"
                    ),
                };
                (left >= quorum, missing)
            }
            false => {
                let left = running(&self.members[masters..]);
                (left > 0, "there is no other agent".to_owned())
            }
        };
        let member = &self.members[index];
        Some(Died::new(member, exit, (!is_bearable).then_some(missing)))
    }

    /// Stops the schedulers, the agents and the masters, in this order, then processes that they
    /// have left behind. Deletes a temporary directory.
    ///
    /// # Errors
    /// Fails if the directory cannot be deleted.
    pub async fn stop(self, reaper: &mut Reaper) -> Result<()> {
        Cluster::stop_all(vec![self], reaper).await
    }

    /// [`stop`](Cluster::stop) for all clusters of this process.
    ///
    /// # Errors
    /// Fails if a directory cannot be deleted.
    pub async fn stop_all(mut clusters: Vec<Cluster>, reaper: &mut Reaper) -> Result<()> {
        let (mut masters, mut agents) = (Vec::new(), Vec::new());
        let mut schedulers = Vec::new();
        for cluster in &mut clusters {
            schedulers.append(&mut cluster.schedulers);
            let count = cluster.masters().min(cluster.members.len());
            agents.extend(cluster.members.split_off(count));
            masters.append(&mut cluster.members);
        }
        reaper.end(&mut schedulers).await;
        reaper.end(&mut agents).await;
        reaper.end(&mut masters).await;
        reaper.end_orphans().await;
        let mut removed = clusters.into_iter().map(|cluster| cluster.directory.remove());
        removed.try_for_each(|removed| removed)
    }
}

fn flag(name: &str, value: impl fmt::Display) -> String {
    format!("--{name}={value}")
}
