//! The named volumes of a project: compares them with those that exist, and waits for their deletion.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use api::claims::{NamedVolume, Refusal, VolumeChange};
use api::master::{AgentSummary, ChangeVolume};
use client::ClusterClient;
use libproc::env::Instant;
use services::app::App;
use services::compose::{Converted, Project, Target, name_file};
use services::path::PathId;
use services::protocol::Volumes;
use services::scheduler::{AppVolume, Preview, VolumeOptions};
use small_code::SortedSet;

use super::facts::Facts;
use super::waiting::LOOK;
use crate::{Code, Scheduler, Workstation};

/// Maximum time for connected agents to delete volumes.
const DELETION: Duration = Duration::from_secs(120);
/// Time for which a deleted volume must not be listed. The master lists it again if its agent fails to delete it.
const CONFIRMATION: Duration = Duration::from_secs(1);
/// Maximum time for the master to learn that the ended instances of a project no longer mount a volume.
const RELEASE: Duration = Duration::from_secs(3);

/// Returns the subdirectories of a directory, if it can be read.
pub fn directories_in(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let paths = entries.map(|entry| entry.path());
    paths.filter(|path| path.is_dir()).collect()
}

/// Returns the directories in which earlier releases have stored volumes, with their names if these were recorded. On
/// other clusters, they belong to a project of the same name on this machine.
pub(super) fn earlier_directories(
    project: &Project,
    target: Target,
) -> Vec<(PathBuf, Option<String>)> {
    let named = |path: PathBuf| {
        let name = fs::read_to_string(name_file(&path)).ok();
        (path, name.filter(|name| !name.is_empty()))
    };
    let own = project.volumes_directory().filter(|_| target.is_local);
    own.into_iter().flat_map(|own| directories_in(&own)).map(named).collect()
}

/// Returns the rules by which the scheduler checks the volumes of `apps`. Unless `allows_new`, refuses a new volume in
/// place of a directory of an earlier release.
pub(super) fn options(
    facts: &Facts,
    apps: &[App],
    allows_new: bool,
) -> Result<VolumeOptions, crate::Refusal> {
    let Facts { project, state, .. } = facts;
    let present = Vec::from_iter(state.views.iter().map(|view| &view.app));
    if !allows_new {
        // Volumes of earlier releases get their names with the claim.
        let earlier = state
            .volumes
            .iter()
            .filter(|it| !it.is_named && it.app.parent().as_str() == project.group());
        let names = facts.volume_names();
        let exists = |name: &str| {
            names.contains(name) || earlier.clone().any(|volume| name.ends_with(&volume.name))
        };
        let checked = project.check_directories((apps, &present), &facts.directories, exists);
        checked.map_err(|why| Code::DataElsewhere.unchanged(why))?;
    }
    let mut options = facts.other_volumes.clone();
    options.allows_new = allows_new;
    options.orphans = present
        .iter()
        .map(|app| app.id.clone())
        .filter(|id| !project.has_app(id.as_str()))
        .collect();
    Ok(options)
}

/// Creates the directories of this machine that services mount.
pub(super) fn make_directories(converted: &Converted) -> Result<()> {
    for directory in &converted.directories {
        let made = fs::create_dir_all(directory);
        made.with_context(|| format!("could not create {}", directory.display()))?;
    }
    Ok(())
}

/// Warns if the named volumes of a change end with the cluster.
pub(super) fn warn_if_temporary(
    here: &dyn Workstation,
    agents: &[AgentSummary],
    preview: &Preview,
) {
    let volumes =
        preview.apps.iter().filter_map(|change| change.after.as_ref()).flat_map(App::externals);
    let names = volumes.map(|(_, volume)| volume.name_for(1)).collect::<SortedSet<_>>();
    if names.is_empty() || !agents.iter().any(|agent| here.is_temporary(agent.pid.upid().address()))
    {
        return;
    }
    for name in names {
        here.note(&format!(
            "warning: the volume {name} is deleted when this temporary cluster ends: start `tepui up` with --work-dir \
             to keep it"
        ));
    }
}

/// Deletes a named volume of its project, and waits until its files are deleted. Returns false if a task still mounts
/// it.
pub(super) async fn delete(cluster: &ClusterClient, volume: &NamedVolume) -> Result<bool> {
    let since = Instant::now();
    loop {
        let (role, name) = (volume.role.clone(), volume.name().to_owned());
        let change = VolumeChange::Delete { project: volume.label.project.clone() };
        match cluster.ask_within(ChangeVolume { role, name, change }, DELETION).await? {
            Ok(_) | Err(Refusal::Unknown { .. }) => return Ok(true),
            Err(Refusal::InUse { .. }) if since.elapsed() > RELEASE => return Ok(false),
            Err(Refusal::InUse { .. }) => {}
            Err(refusal) if refusal.is_temporary() && since.elapsed() < DELETION => {}
            Err(refusal) => bail!("the volume {} is not deleted: {refusal}", volume.name()),
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// Waits until the agents have deleted volumes of a group, and prints them. `before`: those that the scheduler was
/// asked to delete.
pub async fn await_deletion(
    scheduler: &Scheduler,
    cluster: &ClusterClient,
    here: &dyn Workstation,
    group: &PathId,
    before: &[AppVolume],
) -> Result<()> {
    let mut kept = scheduler.ask(Volumes {}).await?;
    kept.retain(|it| before.iter().any(|volume| volume.id == it.id));
    let is_deleted = |volume: &&AppVolume| !kept.iter().any(|it| it.id == volume.id);
    let deleted: Vec<&AppVolume> = before.iter().filter(is_deleted).collect();
    let (since, mut listed) = (Instant::now(), Instant::now());
    if !deleted.is_empty() {
        cluster.settled().await?;
    }
    while !deleted.is_empty() {
        let agents = cluster.holdings().await?;
        let held = agents.iter().flat_map(|agent| {
            let held = agent.holdings.iter();
            held.filter_map(move |it| Some((agent, it.holding.volume()?.persistence_id()?)))
        });
        let mut left = held.filter(|(_, id)| deleted.iter().any(|it| it.id == *id));
        let connected = left.clone().find(|(it, _)| it.away_since_ms.is_none());
        let Some((agent, id)) = connected.or_else(|| left.next()) else {
            if listed.elapsed() > CONFIRMATION {
                break;
            }
            tokio::time::sleep(LOOK).await;
            continue;
        };
        let host = &agent.hostname;
        if agent.away_since_ms.is_some() {
            bail!(
                "the volume {id} is not deleted yet, because {host} is away: it is deleted when that machine returns"
            );
        }
        if since.elapsed() > DELETION {
            bail!(
                "the volume {id} on {host} is not deleted after {} s: see `tepui status`, and the log of its agent",
                DELETION.as_secs()
            );
        }
        tokio::time::sleep(LOOK).await;
        listed = Instant::now();
    }
    for agent in cluster.agents().await? {
        let mut problems = agent.condition.problems.iter();
        let found = problems.find(|it| deleted.iter().any(|volume| it.text.contains(&volume.id)));
        if let Some(problem) = found.filter(|it| it.code == "volume-not-deleted") {
            bail!("{}: {}", agent.hostname, problem.text);
        }
    }
    for volume in deleted {
        here.line(&format!("deleted the volume {}", volume.id))?;
    }
    if !kept.is_empty() {
        let commands = kept.iter();
        let commands = commands.map(|it| format!("\n  tepui volumes {} --destroy", it.id));
        bail!(
            "{group} still has volumes that no service has used since they were abandoned or found. They are only \
             deleted by name:{}",
            commands.collect::<String>()
        );
    }
    Ok(())
}
