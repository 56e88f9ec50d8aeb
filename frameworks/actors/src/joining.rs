//! Connects a run with the deployment of its program, which hosts its entities.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use libproc::{Node, Pid, Upid};
use sdk::MasterClient;
use sdk::programs::{self, Opened, ProgramError, ProgramRefusal};
use tokio::time::{Instant, sleep};
use types::Role;

use crate::error::{Error, Result};
use crate::member::JOIN;
use crate::protocol::{ListKinds, RESIDENT, Residing};

/// Time that a host has to answer.
const ANSWER: Duration = Duration::from_secs(2);
/// Pause before the master is asked again for the tasks.
const AGAIN: Duration = Duration::from_millis(250);

/// The deployment that a run needs.
pub(crate) struct Wanted<'a> {
    pub(crate) master: &'a MasterClient,
    /// The masters, as the user has named them.
    pub(crate) cluster: &'a str,
    pub(crate) role: Role,
    pub(crate) name: &'a str,
    /// Path of the executable.
    pub(crate) path: &'a str,
    pub(crate) kinds: Vec<String>,
}

/// What the tasks of a deployment have answered.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Hosted {
    /// A host has all kinds.
    All,
    /// No host that has answered has all kinds. One of them lacks this one.
    Without(String),
    /// No host has answered.
    Unknown,
}

impl Wanted<'_> {
    /// Returns the key and the tasks of the deployment.
    pub(crate) async fn open(&self) -> Result<Opened> {
        let Wanted { name, cluster, .. } = self;
        match programs::open(self.master, &self.role, name).await {
            Ok(opened) => Ok(opened),
            Err(ProgramError::Refused(ProgramRefusal::NotFound)) => Err(Error::new(format!(
                "{name} has entities, and is not deployed on {cluster}{}: run {}",
                self.in_role(),
                self.command()
            ))),
            Err(error) => Err(Error::new(format!(
                "{name} has entities, and cannot open its deployment on {cluster}: {error}"
            ))),
        }
    }

    /// Makes `node` a member of the deployment, once one of its hosts has all kinds.
    pub(crate) async fn join(&self, node: &Node, mut seeds: Vec<SocketAddr>) -> Result {
        let (Wanted { name, cluster, .. }, until) = (self, Instant::now() + JOIN);
        loop {
            match hosted(node, &seeds, &self.kinds).await {
                Hosted::All => return Ok(node.cluster(seeds)?),
                Hosted::Without(kind) => {
                    return Err(Error::new(format!(
                        "the version of {name} that is deployed on {cluster} lacks the kind `{kind}`: run {}",
                        self.command()
                    )));
                }
                Hosted::Unknown if Instant::now() < until => sleep(AGAIN).await,
                Hosted::Unknown if seeds.is_empty() => {
                    return Err(Error::new(format!(
                        "{name} has entities, and has no running tasks on {cluster}: see tepui status, or run {}",
                        self.command()
                    )));
                }
                Hosted::Unknown => {
                    let seeds: Vec<String> = seeds.iter().map(SocketAddr::to_string).collect();
                    return Err(Error::new(format!(
                        "no deployed host of {name} answers: see tepui status, and check that this machine can reach {}",
                        seeds.join(", ")
                    )));
                }
            }
            // Hosts may have moved, and a new leader does not know all tasks yet.
            seeds = self.open().await?.seeds();
        }
    }

    fn in_role(&self) -> String {
        match self.role == Role::any() {
            true => String::new(),
            false => format!(" in the role {}", self.role),
        }
    }

    fn command(&self) -> String {
        let mut command = format!("tepui actors deploy {}", self.path);
        if self.path.rsplit('/').next() != Some(self.name) {
            command += &format!(" --name={}", self.name);
        }
        if self.role != Role::any() {
            command += &format!(" --role={}", self.role);
        }
        command
    }
}

/// Asks the tasks at these addresses whether they host `kinds`. During an upgrade, only some of them may.
pub(crate) async fn hosted(node: &Node, tasks: &[SocketAddr], kinds: &[String]) -> Hosted {
    let hosts = tasks.iter().filter_map(|at| Upid::new(RESIDENT, *at).ok());
    let ask = async |host| {
        let host = Pid::<Residing>::assume(host);
        node.ask_within(&host, ListKinds {}, ANSWER).await
    };
    let mut answers: FuturesUnordered<_> = hosts.map(ask).collect();
    let mut hosted = Hosted::Unknown;
    while let Some(answer) = answers.next().await {
        // Replicas do not have this process.
        let Ok(has) = answer else { continue };
        match kinds.iter().find(|kind| !has.contains(kind)) {
            Some(kind) => hosted = Hosted::Without(kind.clone()),
            None => return Hosted::All,
        }
    }
    hosted
}
