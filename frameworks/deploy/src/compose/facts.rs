//! Reads the facts for a plan: the state of the cluster, and the files and images of a project.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anyhow::{Result, anyhow};
use api::master::AgentSummary;
use client::ClusterClient;
use services::app::{Flaw, Flaws};
use services::compose::{Converted, Project, Target};
use services::request::Inspected;
use services::scheduler::VolumeOptions;
use small_code::Collect as _;
use types::Role;

use super::built::{self, Building};
use super::state::{State, role_and_user};
use super::uploads::Outgoing;
use super::{copies, logins, secrets, volumes};
use crate::{Code, Disk, Refusal, Scheduler, Workstation};

/// The parties of an operation.
#[derive(Clone, Copy)]
pub(super) struct Site<'a> {
    pub(super) cluster: &'a ClusterClient,
    /// `None`: the cluster has none.
    pub(super) scheduler: Option<&'a Scheduler>,
    pub(super) here: &'a dyn Workstation,
}

/// The input of a plan.
#[derive(Default)]
pub(super) struct Facts {
    /// The project, with the selected services.
    pub(super) project: Project,
    pub(super) converted: Converted,
    pub(super) state: State,
    pub(super) agents: Vec<AgentSummary>,
    pub(super) role: Role,
    /// User of the scheduler. `None`: unknown.
    pub(super) default_user: Option<String>,
    /// User of the apps that name none. `None`: the scheduler or the master determines it.
    pub(super) submitter: Option<String>,
    pub(super) uploads: Outgoing,
    /// Images about which no agent needs to be asked, by name.
    pub(super) images: BTreeMap<String, Inspected>,
    /// Volumes of the services that are not selected.
    pub(super) other_volumes: VolumeOptions,
    /// Directories in which earlier releases have stored volumes, with their recorded names.
    pub(super) directories: Vec<(PathBuf, Option<String>)>,
    /// External secrets that the master does not list.
    pub(super) missing_secrets: Vec<String>,
    /// Remarks about the files of the project.
    pub(super) notes: Vec<String>,
    /// True if edited directories stay in their volumes.
    pub(super) ignores_edits: bool,
}

impl Facts {
    /// Reads the state of the cluster, converts the selected services, and packs their files. Shows nothing.
    pub(super) async fn read(site: Site<'_>, project: Project) -> Result<Facts> {
        Facts::read_with(site, project, false).await
    }

    /// Like [`Facts::read`], with a value for [`Facts::ignores_edits`].
    pub(super) async fn read_with(
        site: Site<'_>,
        project: Project,
        ignores_edits: bool,
    ) -> Result<Facts> {
        let Site { cluster, scheduler, here } = site;
        let mut facts =
            Facts { project, ignores_edits, agents: cluster.agents().await?, ..Facts::default() };
        facts.submitter = cluster.submitter();
        if let Some(scheduler) = scheduler {
            facts.state = State::read(scheduler, &facts.project).await?;
            (facts.role, facts.default_user) = role_and_user(scheduler, cluster).await?;
            facts.submitter = scheduler.submitter().await;
        }
        facts.state.add_named(cluster, &facts.role).await?;
        let (target, names) = (target(here, &facts.agents), facts.volume_names());
        copies::convert(&mut facts, |project| {
            here.convert(project, target, &names).map_err(unsupported)
        })?;
        facts.converted.store_in(&facts.role);
        facts.other_volumes = facts.project.volume_options(target, &Disk, &names);
        facts.directories = volumes::earlier_directories(&facts.project, target);
        facts.missing_secrets = secrets::missing(cluster, &facts.role, &facts.converted).await;
        Ok(facts)
    }

    pub(super) fn volume_names(&self) -> BTreeSet<String> {
        self.state.named.iter().map(|volume| volume.name().to_owned()).collect_set()
    }

    /// Shows the warnings and remarks about the files. Refuses warnings if `is_strict`.
    pub(super) fn show(&self, here: &dyn Workstation, is_strict: bool) -> Result<(), Refusal> {
        warn(here, &self.converted.warnings, is_strict)?;
        self.notes.iter().for_each(|text| here.note(text));
        Ok(())
    }

    /// Builds images, and finds the logins for the others. `named`: the services on the command line. `keeps_images`:
    /// deployed services get no newer image.
    pub(super) async fn add_images(
        &mut self,
        site: Site<'_>,
        building: Building,
        named: &[String],
        keeps_images: bool,
    ) -> Result<()> {
        Box::pin(built::complete(site, self, building, named)).await?;
        Box::pin(logins::complete(site, self, keeps_images)).await;
        self.uploads.check(site.cluster, &self.role).await
    }

    /// Creates the directories, uploads and secrets that the apps need.
    pub(super) async fn provide(&self, site: Site<'_>) -> Result<()> {
        volumes::make_directories(&self.converted)?;
        self.uploads.send(site, &self.role).await?;
        secrets::store(site.cluster, &self.converted.files).await
    }
}

/// Returns whether all agents run on this machine.
pub(super) fn target(here: &dyn Workstation, agents: &[AgentSummary]) -> Target {
    let is_local = |agent: &AgentSummary| here.is_local(agent.pid.upid().address());
    Target { is_local: !agents.is_empty() && agents.iter().all(is_local) }
}

/// Returns the error for keys that are invalid or not supported.
pub fn unsupported(Flaws(flaws): Flaws) -> anyhow::Error {
    let line = |flaw: &Flaw| format!("\n  {}: {}", flaw.path.trim_start_matches('/'), flaw.error);
    anyhow!("the project cannot run on the cluster:{}", flaws.iter().map(line).collect::<String>())
}

/// Shows the warnings of a conversion. Refuses them if `is_strict`.
pub fn warn(here: &dyn Workstation, warnings: &[Flaw], is_strict: bool) -> Result<(), Refusal> {
    for Flaw { path, error } in warnings {
        match path.trim_start_matches('/') {
            "" => here.note(&format!("warning: {error}")),
            path => here.note(&format!("warning: {path}: {error}")),
        }
    }
    refuse_warnings(is_strict && !warnings.is_empty())
}

pub(super) fn refuse_warnings(is_refused: bool) -> Result<(), Refusal> {
    if is_refused { Err(Code::Warnings.unchanged("--strict allows no warnings")) } else { Ok(()) }
}
