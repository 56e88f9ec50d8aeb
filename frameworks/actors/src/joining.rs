//! Connects a run with the deployment of its program, which hosts its entities.

use std::net::SocketAddr;
use std::time::Duration;

use durable::hosting::{Hosted, JOIN, hosted};
use libproc::Node;
use sdk::MasterClient;
use sdk::programs::{self, Opened, ProgramError, ProgramRefusal};
use tokio::time::{Instant, sleep};
use types::Role;

use crate::error::{Error, Result};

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

    /// Tells the user that the entities of a run are not those of its own executable.
    pub(crate) fn notice(&self) -> String {
        format!(
            "{} uses the data and the code of the entities that are deployed on {}{}: after you edit them, run {}",
            self.name,
            self.cluster,
            self.in_role(),
            self.command()
        )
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
