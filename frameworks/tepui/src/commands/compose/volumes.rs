//! The named volumes of a project: finds those that exist, creates their directories, and waits for their deletion.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use libproc::env::Instant;
use local::temporary;
use services::compose::{Converted, Existing, Project, Target, volumes_root};
use services::path::PathId;
use services::protocol::Volumes;
use services::scheduler::{AppVolume, Unused};
use services::view::AppView;

use super::deployed::State;
use super::project::variables;
use crate::client::Client as Master;
use crate::commands::services::Client;
use crate::output;

/// Maximum time for connected agents to delete volumes.
const DELETION: Duration = Duration::from_secs(120);
/// Time for which a deleted volume must not be listed. The master lists it again if its agent fails to delete it.
const CONFIRMATION: Duration = Duration::from_secs(1);
/// Interval at which the deletion is checked.
const LOOK: Duration = Duration::from_millis(200);

/// Returns the file beside the directory of a volume that contains its name. No such directory has a dot in its own name.
pub(super) fn name_file(directory: &Path) -> PathBuf {
    directory.with_extension("name")
}

/// Returns the subdirectories of a directory, if it can be read.
fn directories_in(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let paths = entries.map(|entry| entry.path());
    paths.filter(|path| path.is_dir()).collect()
}

/// Returns the volumes in the directory of a project, with their names if these were recorded.
pub(super) fn directories_of(project: &Path) -> Vec<(PathBuf, Option<String>)> {
    let named = |path: PathBuf| {
        let name = fs::read_to_string(name_file(&path)).ok();
        (path, name.filter(|name| !name.is_empty()))
    };
    directories_in(project).into_iter().map(named).collect()
}

/// Names the projects with volumes on this machine that belong to no cluster, and so outlast `tepui up --fresh`.
pub(in crate::commands) fn note_kept_directories() {
    let projects = volumes_root(&variables()).map(|root| directories_in(&root));
    let projects = projects.into_iter().flatten();
    for path in projects.filter(|it| !directories_in(it).is_empty()) {
        output::note(&format!(
            "--fresh keeps the shared Compose volumes in {}: `tepui compose -p {} down -v --remove-orphans` deletes them",
            path.display(),
            path.file_name().unwrap_or_default().display()
        ));
    }
}

/// Checks that each named volume gets the data that exists for it, and no other. Returns the volumes that exist.
///
/// # Errors
/// Fails with the first conflict.
pub(super) fn check(
    project: &Project,
    converted: &Converted,
    state: &State,
    target: Target,
) -> Result<Existing> {
    let mut existing = Existing::default();
    // A user has chosen to continue without the abandoned ones.
    let volumes = state.volumes.iter();
    for volume in volumes.filter(|it| it.unused != Some(Unused::Abandoned)) {
        existing.add_volume(&volume.id, &volume.app, &volume.labels);
    }
    let containers = state.views.iter().flat_map(|it| &it.app.container);
    for volume in containers.flat_map(|it| &it.volumes) {
        if let Some(path) = &volume.host_path {
            existing.add_mounted(path.into());
        }
    }
    let own = project.volumes_directory().filter(|_| target.is_local);
    let projects = own.as_deref().and_then(Path::parent).map(directories_in);
    for (path, name) in projects.iter().flatten().flat_map(|it| directories_of(it)) {
        existing.add_directory(path, name);
    }
    for volume in &converted.volumes {
        existing.add_wanted(volume.clone());
    }
    for volume in &converted.volumes {
        let checked = existing.check(&project.name, volume);
        checked.context("nothing was changed")?;
    }
    Ok(existing)
}

/// Creates the directories of this machine that services mount, and records the names of those that are volumes.
///
/// # Errors
/// Fails if a directory or file cannot be created.
pub(super) fn make_directories(converted: &Converted) -> Result<()> {
    for directory in &converted.directories {
        let made = fs::create_dir_all(directory);
        made.with_context(|| format!("could not create {}", directory.display()))?;
    }
    for volume in &converted.volumes {
        let Some(file) = volume.directory.as_deref().map(name_file) else {
            continue;
        };
        if fs::read_to_string(&file).ok().as_ref() != Some(&volume.name) {
            let written = fs::write(&file, &volume.name);
            written.with_context(|| format!("could not write {}", file.display()))?;
        }
    }
    Ok(())
}

/// Warns if the volumes of a project end with the cluster.
///
/// # Errors
/// Fails if the master does not answer.
pub(super) async fn warn_if_temporary(master: &Master, converted: &Converted) -> Result<()> {
    let persistent = converted.volumes.iter().filter(|it| it.directory.is_none());
    let keys: BTreeSet<&str> = persistent.map(|it| it.key.as_str()).collect();
    if keys.is_empty() {
        return Ok(());
    }
    let agents = master.agents().await?;
    let mut addresses = agents.iter().map(|it| it.pid.upid().address());
    if addresses.any(temporary::is_marked) {
        for key in keys {
            output::note(&format!(
                "warning: the volume {key} is deleted when this temporary cluster ends: start `tepui up` with --work-dir to keep it"
            ));
        }
    }
    Ok(())
}

/// Checks that the instances with volumes can end, so that these can be deleted.
///
/// # Errors
/// Fails if the machine of one of them is away.
pub(super) async fn check_machines(master: &Master, views: &[&AppView]) -> Result<()> {
    let agents = master.holdings().await?;
    for agent in agents.iter().filter(|it| it.away_since_ms.is_some()) {
        let is_there = |view: &&&AppView| {
            let mut tasks = view.tasks.iter();
            tasks.any(|it| it.agent_id == agent.agent_id.as_str() && !it.volumes.is_empty())
        };
        if let Some(app) = views.iter().find(is_there).map(|view| &view.app.id) {
            bail!(
                "nothing was changed: {} has volumes of {app}, and is away. Repeat this when it has returned, or run `tepui \
                 services remove {app} --delete-volumes`, which deletes them then",
                agent.hostname
            );
        }
    }
    Ok(())
}

/// Waits until the agents have deleted volumes of a group, and prints them. `before`: those that the scheduler was asked to
/// delete.
///
/// # Errors
/// Fails if a volume is kept, its machine is away, or the deletion takes too long.
pub(in crate::commands) async fn await_deletion(
    client: &Client,
    master: &Master,
    group: &PathId,
    before: &[AppVolume],
) -> Result<()> {
    let mut kept = client.ask(Volumes {}).await?;
    kept.retain(|it| before.iter().any(|volume| volume.id == it.id));
    let is_deleted = |volume: &&AppVolume| !kept.iter().any(|it| it.id == volume.id);
    let deleted: Vec<&AppVolume> = before.iter().filter(is_deleted).collect();
    let (since, mut listed) = (Instant::now(), Instant::now());
    if !deleted.is_empty() {
        master.settled().await?;
    }
    while !deleted.is_empty() {
        let agents = master.holdings().await?;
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
    for agent in master.agents().await? {
        let mut problems = agent.condition.problems.iter();
        let found = problems.find(|it| deleted.iter().any(|volume| it.text.contains(&volume.id)));
        if let Some(problem) = found.filter(|it| it.code == "volume-not-deleted") {
            bail!("{}: {}", agent.hostname, problem.text);
        }
    }
    for volume in deleted {
        output::line(&format!("deleted the volume {}", volume.id))?;
    }
    if !kept.is_empty() {
        let commands = kept.iter();
        let commands = commands.map(|it| format!("\n  tepui volumes {} --destroy", it.id));
        bail!(
            "{group} still has volumes that no service has used since they were abandoned or found. They are only deleted by \
             name:{}",
            commands.collect::<String>()
        );
    }
    Ok(())
}
