//! Asks the daemons of a machine before and after its setup.

use std::collections::BTreeSet;
use std::future::ready;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use api::master::{AgentState, FrameworkState};
use client::Options;
use election::HostPort;
use futures_util::stream::{self, StreamExt as _};
use libproc::{AskError, Denied};
use sdk::SecurityFiles;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::settings::Member;
use super::units::{AGENT, MASTER, SCHEDULERS};
use crate::client::Client;
use crate::commands::check::peers;

/// Maximum time for the daemons to start, elect a leader and register.
const START: Duration = Duration::from_secs(60);
/// Maximum time for a master to accept a connection.
const CONNECT: Duration = Duration::from_secs(2);
/// Pause between two checks.
const POLL: Duration = Duration::from_millis(100);
/// Maximum number of nodes whose secret is checked at the same time.
const ASKED_AT_ONCE: usize = 16;

async fn listens(address: SocketAddr) -> bool {
    matches!(timeout(CONNECT, TcpStream::connect(address)).await, Ok(Ok(_)))
}

/// Checks that the cluster which the package has started on this machine has no tasks. They would end with its agent.
pub(super) async fn check_idle(credentials: &SecurityFiles) -> Result<()> {
    let mut options = Options::default();
    options.security = credentials.clone();
    let listed = async { Client::new(options).await?.tasks(None, false).await };
    let why = match listed.await {
        Ok(tasks) if tasks.is_empty() => return Ok(()),
        Ok(tasks) => format!("`tepui ps` lists {}", tasks.len()),
        Err(error) => format!("they cannot be listed ({error})"),
    };
    bail!(
        "the agent gets a new address, which ends its tasks, and {why}. To end them all: `systemctl kill --kill-who=main \
         --signal=USR1 {AGENT}`"
    )
}

/// Checks that no running master or agent would be cut off if this machine kept only the first of its secrets.
pub(super) async fn check_new_secret(
    member: &Member,
    masters: &[(HostPort, SocketAddr)],
    credentials: &SecurityFiles,
) -> Result<()> {
    let mut nodes = Vec::from_iter(masters.iter().map(|(name, at)| (name.host.clone(), *at)));
    let mut options = Options::default();
    options.master = Some(member.masters.clone());
    options.security = credentials.clone();
    // Without a leader, only the masters are known.
    let agents = async { Client::patient(options, CONNECT).await?.agents().await };
    for agent in agents.await.unwrap_or_default() {
        nodes.push((agent.hostname, agent.pid.upid().address()));
    }
    let mut new = credentials.clone();
    new.secrets.truncate(1);
    let new = &new.load()?;
    let asked = stream::iter(nodes).map(async |(name, address)| {
        let answer = peers::ask(address, new).await;
        matches!(answer, Ok(Err(AskError::Denied(Denied::WrongSecret)))).then_some(name)
    });
    let lacking: BTreeSet<String> =
        asked.buffer_unordered(ASKED_AT_ONCE).filter_map(ready).collect().await;
    ensure!(
        lacking.is_empty(),
        "the new secret is missing on {}. Print the file again with `tepui setup --masters={} > join`, and run \
         `tepui setup join` there first",
        Vec::from_iter(lacking).join(", "),
        member.masters
    );
    Ok(())
}

/// Waits until the master of this machine listens, if it has one.
pub(super) async fn wait_for_master(member: &Member) -> Result<()> {
    let until = Instant::now() + START;
    while member.is_master() && !listens((member.ip, api::MASTER_PORT).into()).await {
        ensure!(Instant::now() < until, "the master does not start: {}", advice(MASTER));
        sleep(POLL).await;
    }
    Ok(())
}

/// Waits until the machine is part of the cluster, or only waits for other masters. Returns which of these is the case.
pub(super) async fn wait(
    member: &Member,
    masters: &[(HostPort, SocketAddr)],
    credentials: &SecurityFiles,
) -> Result<String> {
    let until = Instant::now() + START;
    let mut absent = Vec::new();
    for (host, address) in masters {
        if !listens(*address).await {
            absent.push(host.host.as_str());
        }
    }
    let daemons = if member.is_master() { "master, agent and schedulers" } else { "agent" };
    let mut options = Options::default();
    options.master = Some(member.masters.clone());
    options.security = credentials.clone();
    let waiting = || {
        format!(
            "started the {daemons}. A new cluster begins when all masters run, and {} cannot be reached yet: run `tepui setup \
             FILE` there, with the file of `--masters`. If you have, open port {} in the firewalls",
            absent.join(" and "),
            api::MASTER_PORT
        )
    };
    if absent.len() * 2 > masters.len() {
        return Ok(waiting());
    }
    // A cluster that has begun needs only a majority.
    let client =
        match Client::patient(options, if absent.is_empty() { START } else { CONNECT }).await {
            Ok(client) => client,
            Err(_) if !absent.is_empty() => return Ok(waiting()),
            Err(error) => {
                bail!("{error}. All masters must be set up with the same file: {}", advice(MASTER))
            }
        };
    while let Err(error) = check_registered(&client, member).await {
        ensure!(Instant::now() < until, "{error:#}");
        sleep(POLL).await;
    }
    Ok(format!("started the {daemons}: this machine is part of the cluster {}", member.masters))
}

/// Checks that the agent of this machine has registered, and on a master the schedulers too.
async fn check_registered(client: &Client, member: &Member) -> Result<()> {
    let agents = client.agents().await?;
    let mut connected = agents
        .iter()
        .filter(|it| !matches!(it.state, AgentState::Disconnected | AgentState::Unreachable));
    ensure!(
        connected.any(|it| it.pid.upid().address().ip() == member.ip),
        "the agent does not register: {}",
        advice(AGENT)
    );
    if member.is_master() {
        let frameworks = client.frameworks().await?;
        let active = frameworks.iter().filter(|it| it.state == FrameworkState::Active);
        let kinds: Vec<&str> =
            active.filter_map(|it| it.info.labels.get(sdk::server::LABEL)).collect();
        let has_all = ["services", "jobs", "cron"].iter().all(|kind| kinds.contains(kind));
        ensure!(has_all, "the schedulers do not register: {}", advice(SCHEDULERS));
    }
    Ok(())
}

fn advice(unit: &str) -> String {
    format!("run `tepui check`, and see `journalctl -u {unit}`")
}
