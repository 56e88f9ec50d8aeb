//! The named volumes of a project: compares them with those that exist, and waits for their deletion.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use api::claims::{NamedVolume, Refusal, VolumeChange};
use api::master::{ChangeVolume, GetVolumes};
use libproc::env::Instant;
use local::temporary;
use services::app::App;
use services::compose::{Converted, Project, Target, name_file, volumes_root};
use services::path::PathId;
use services::protocol::Volumes;
use services::scheduler::{AppVolume, VolumeOptions};
use services::view::AppView;
use services::written::Written;
use types::Role;
use types::small_code::Collect;

use super::deployed::State;
use super::project::{Disk, variables};
use crate::client::Client as Master;
use crate::commands::services::Client;
use crate::output;

/// Maximum time for connected agents to delete volumes.
const DELETION: Duration = Duration::from_secs(120);
/// Time for which a deleted volume must not be listed. The master lists it again if its agent fails to delete it.
const CONFIRMATION: Duration = Duration::from_secs(1);
/// Maximum time for the master to learn that the ended instances of a project no longer mount a volume.
const RELEASE: Duration = Duration::from_secs(3);
/// Interval at which the deletion is checked.
const LOOK: Duration = Duration::from_millis(200);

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

/// Returns the named volumes of a role. Masters of earlier releases have none.
///
/// # Errors
/// Fails if the master does not answer.
pub(super) async fn named(master: &Master, role: &Role) -> Result<Vec<NamedVolume>> {
    let mut volumes = match master.ask(GetVolumes { version: None }).await {
        Err(error) if error.kind() == &client::ErrorKind::Unsupported => Vec::new(),
        list => list?.volumes,
    };
    let role = role.for_volumes();
    volumes.retain(|it| it.role == role);
    Ok(volumes)
}

/// Adds the volumes with data to the state, and converts the project again if its directories have volumes, so that they stay
/// in these.
///
/// # Errors
/// Fails if the master does not answer, or a file has become invalid.
pub(super) async fn find_data(
    (master, role): (&Master, &Role),
    (project, converted): (&Project, &mut Converted),
    (state, target): (&mut State, Target),
) -> Result<()> {
    let volumes = named(master, role).await?;
    let names = volumes.iter().map(|it| it.name().to_owned()).collect_set();
    if names.iter().any(|it| project.is_volume_of_path(it)) {
        *converted = project.convert_for_volumes(target, &Disk, &names)?;
    }
    state.written = Written::new(&volumes);
    Ok(())
}

/// Changes to the volumes of a project that the user allows.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Allowed {
    /// Create a volume in place of one with data.
    pub(super) new_volumes: bool,
    /// Use the volumes of services that the file does not contain: they are removed, or the command is a single task.
    pub(super) orphans: bool,
}

/// Makes the checks of volumes that need the file or this machine. Returns what the scheduler needs for the others.
///
/// # Errors
/// Fails if a service would start without its data, or beside its predecessor.
pub(super) async fn check(
    (master, role): (&Master, &Role),
    (project, apps): (&Project, &[App]),
    (state, target): (&State, Target),
    allowed: Allowed,
) -> Result<VolumeOptions> {
    let existing = named(master, role).await?;
    let names = existing.iter().map(|it| it.name().to_owned()).collect_set();
    let present: Vec<&App> = state.views.iter().map(|view| &view.app).collect();
    if !allowed.new_volumes {
        let own = project.volumes_directory().filter(|_| target.is_local);
        let directories = own.as_deref().map(directories_of).unwrap_or_default();
        // Volumes of earlier releases get their names with the claim.
        let is_earlier = |name: &str| {
            let mut earlier = state.volumes.iter().filter(|it| !it.is_named);
            earlier
                .any(|it| it.app.parent().as_str() == project.group() && name.ends_with(&it.name))
        };
        let exists = |name: &str| names.contains(name) || is_earlier(name);
        let checked = project.check_directories((apps, &present), &directories, exists);
        checked.context("nothing was changed")?;
    }
    if !allowed.orphans {
        project.check_orphans(apps, &present).context("nothing was changed")?;
    }
    let mut options = project.volume_options(target, &Disk, &names);
    options.allows_new = allowed.new_volumes;
    let orphans = present.iter().filter(|it| !project.has_app(it.id.as_str()));
    options.orphans = orphans.map(|it| it.id.clone()).collect();
    Ok(options)
}

/// Creates the directories of this machine that services mount.
///
/// # Errors
/// Fails if one cannot be created.
pub(super) fn make_directories(converted: &Converted) -> Result<()> {
    for directory in &converted.directories {
        let made = fs::create_dir_all(directory);
        made.with_context(|| format!("could not create {}", directory.display()))?;
    }
    Ok(())
}

/// Warns if the named volumes of apps end with the cluster.
///
/// # Errors
/// Fails if the master does not answer.
pub(super) async fn warn_if_temporary(
    master: &Master,
    apps: impl Iterator<Item = &App>,
) -> Result<()> {
    let volumes = apps.flat_map(App::externals);
    let names = volumes.map(|(_, it)| it.name_for(1)).collect_set();
    if names.is_empty() {
        return Ok(());
    }
    let agents = master.agents().await?;
    let mut addresses = agents.iter().map(|it| it.pid.upid().address());
    if addresses.any(temporary::is_marked) {
        for name in names {
            output::note(&format!(
                "warning: the volume {name} is deleted when this temporary cluster ends: start `tepui up` with --work-dir to keep it"
            ));
        }
    }
    Ok(())
}

/// Deletes a named volume of its project, and waits until its files are deleted. Returns false if a task still mounts it.
///
/// # Errors
/// Fails if the master or the agent could not delete it.
pub(super) async fn delete(master: &Master, volume: &NamedVolume) -> Result<bool> {
    let since = Instant::now();
    loop {
        let (role, name) = (volume.role.clone(), volume.name().to_owned());
        let change = VolumeChange::Delete { project: volume.label.project.clone() };
        match master.ask_within(ChangeVolume { role, name, change }, DELETION).await? {
            Ok(_) | Err(Refusal::Unknown { .. }) => return Ok(true),
            Err(Refusal::InUse { .. }) if since.elapsed() > RELEASE => return Ok(false),
            Err(Refusal::InUse { .. }) => {}
            Err(refusal) if refusal.is_temporary() && since.elapsed() < DELETION => {}
            Err(refusal) => bail!("the volume {} is not deleted: {refusal}", volume.name()),
        }
        tokio::time::sleep(LOOK).await;
    }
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
