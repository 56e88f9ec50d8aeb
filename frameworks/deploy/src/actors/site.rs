//! The cluster on which programs are deployed.

use actors::deployment;
use anyhow::{Result, anyhow};
use client::ClusterClient;
use sdk::programs::{self, Opened, ProgramError, ProgramRefusal};
use services::path::PathId;
use services::protocol::{List, Volumes};
use types::Role;

use super::apps::Apps;
use crate::{Scheduler, Workstation};

/// The connections of an operation.
#[derive(Clone, Copy)]
pub struct Site<'a> {
    pub(super) master: &'a ClusterClient,
    pub(super) services: &'a Scheduler,
    pub(super) role: &'a Role,
    pub(super) here: &'a dyn Workstation,
}

impl<'a> Site<'a> {
    /// Combines the connections. `role`: that of the scheduler, and so of its programs.
    pub fn new(
        master: &'a ClusterClient,
        services: &'a Scheduler,
        role: &'a Role,
        here: &'a dyn Workstation,
    ) -> Site<'a> {
        Site { master, services, role, here }
    }

    /// Reads the group of a program. Fails if it belongs to something else.
    pub async fn apps(&self, name: &str) -> Result<Apps> {
        let group: PathId = deployment::group(name)?.parse()?;
        let list = List { group: group.clone() };
        let views = self.services.ask_patiently(list).await?;
        let volumes = self.services.ask_patiently(Volumes {}).await?;
        Apps::new(name, group, views, volumes)
    }

    /// Asks the master for the key of a program. `None`: it has none.
    pub async fn key(&self, name: &str) -> Result<Option<Opened>> {
        match programs::open(&self.master.sdk(), self.role, name).await {
            Ok(opened) => Ok(Some(opened)),
            Err(ProgramError::Refused(ProgramRefusal::NotFound)) => Ok(None),
            Err(error) => Err(self.key_error(name, error)),
        }
    }

    /// Explains why the master has not returned or changed the key of a program.
    pub(super) fn key_error(&self, name: &str, error: ProgramError) -> anyhow::Error {
        match error {
            ProgramError::NoAnswer(error) => self.master.explain(&error).into(),
            error => anyhow!("{name}: {error}"),
        }
    }
}
