//! `tepui compose down -v`: deletes the volumes that the file covers, and names the others.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use anyhow::{Result, bail};
use api::claims::{NamedVolume, VolumeState};
use services::compose::{Deletion, Project, name_file};
use services::path::PathId;
use services::protocol::Remove;
use services::scheduler::{AppVolume, LeftVolumes, Unused};
use types::Role;
use types::small_code::Collect;

use super::deployed::State;
use super::project::target;
use super::volumes;
use crate::client::Client as Master;
use crate::commands::services::Client;
use crate::output;

/// The volumes in the group of a project, divided into those to delete and those to keep.
#[derive(Debug, Default)]
pub(super) struct Plan {
    deleted_named: Vec<NamedVolume>,
    /// Names of the named volumes to keep, each with the reason.
    kept_named: Vec<(String, String)>,
    /// Names of the volumes that the file declares, but the project does not own, each with the reason.
    foreign: Vec<(String, String)>,
    /// Persistent volumes of apps, which earlier releases have created.
    deleted: Vec<AppVolume>,
    kept: Vec<AppVolume>,
    /// Directory of the project on this machine. `None`: it has none on this cluster.
    directory: Option<PathBuf>,
    deleted_directories: Vec<PathBuf>,
    kept_directories: Vec<PathBuf>,
}

/// Returns whether a volume is deleted with its app. The others are only deleted by their ids.
fn follows_app(volume: &&AppVolume) -> bool {
    volume.unused != Some(Unused::Abandoned) && !volume.undecided
}

impl Plan {
    /// Divides the volumes. `is_all`: also deletes those of the project that the file does not declare.
    ///
    /// # Errors
    /// Fails if only some volumes of an app would be deleted, or the machine of one is away.
    pub(super) async fn new(
        (master, role): (&Master, &Role),
        project: &Project,
        state: &State,
        is_all: bool,
    ) -> Result<Plan> {
        let group: PathId = project.group().parse()?;
        let deletion = Deletion::new(project, is_all);
        let is_covered = |volume: &AppVolume| {
            let view = state.views.iter().find(|it| it.app.id == volume.app);
            // Schedulers of earlier versions report neither the agent nor the labels.
            let reported = volume.agent_id.as_ref().map(|_| &volume.labels);
            let labels = reported.or(view.map(|it| &it.app.labels));
            deletion.covers_volume(&volume.id, &volume.app, labels)
        };
        // Without a file, only the services tell which volumes are external.
        let mounted = state.views.iter().flat_map(|it| it.app.externals());
        let external = mounted.filter(|(_, it)| it.must_exist && !deletion.declares(&it.name));
        let external = external.map(|(_, it)| it.name.as_str()).collect_set();
        let mut plan = Plan::default();
        for volume in volumes::named(master, role).await? {
            if volume.label.project.as_ref() != Some(&project.name) {
                let reason = match &volume.label.project {
                    Some(owner) => format!("belongs to the project {owner}"),
                    None => "was created by name".to_owned(),
                };
                let name = Some(volume.name()).filter(|it| deletion.declares(it));
                plan.foreign.extend(name.map(|it| (it.to_owned(), reason)));
                continue;
            }
            let mut mounts = state.volumes.iter().filter(|it| it.id == volume.id);
            let other = mounts.find(|it| it.unused.is_none() && !it.app.is_in(&group));
            let reason = other.map(|it| format!("{} mounts", it.app));
            let kept = external.contains(volume.name()).then_some("is external");
            match kept.or(deletion.keeps_volume(&volume)).map(str::to_owned).or(reason) {
                Some(reason) => plan.kept_named.push((volume.name().to_owned(), reason)),
                None if volume.state == VolumeState::Away => bail!(
                    "nothing was changed: {} has the volume {}, and is away. Repeat this when it has returned, or leave out -v",
                    volume.hostname,
                    volume.name()
                ),
                None => plan.deleted_named.push(volume),
            }
        }
        let inside = state.volumes.iter().filter(|it| it.app.is_in(&group) && !it.is_named);
        (plan.deleted, plan.kept) = inside.cloned().partition(is_covered);
        let apps = plan.apps();
        for kept in plan.kept.iter().filter(follows_app) {
            if let Some(app) = apps.iter().find(|app| kept.app.is_in(app)) {
                bail!(
                    "nothing was changed: the volumes of {app} can only be deleted together, and the file does not declare {}. \
                     `tepui services remove {app} --delete-volumes` deletes all of them",
                    kept.id
                );
            }
        }
        let views = state.views.iter().filter(|it| apps.contains(&it.app.id));
        volumes::check_machines(master, &views.collect::<Vec<_>>()).await?;
        // On other clusters, the directory belongs to a project of the same name on this machine.
        if target(master).await?.is_local {
            plan.directory = project.volumes_directory();
        }
        let directories = plan.directory.as_deref().map(volumes::directories_of);
        for (path, name) in directories.unwrap_or_default() {
            match deletion.covers_directory(&path, name.as_deref()) {
                true => plan.deleted_directories.push(path),
                false => plan.kept_directories.push(path),
            }
        }
        Ok(plan)
    }

    /// Returns the apps whose volumes are deleted.
    fn apps(&self) -> BTreeSet<PathId> {
        let deleted = self.deleted.iter().filter(follows_app);
        deleted.map(|it| it.app.clone()).collect_set()
    }

    /// Returns whether the removal of the group can delete all of its volumes.
    pub(super) fn covers_group(&self) -> bool {
        self.kept.is_empty()
    }

    /// Returns whether no volume of the project is kept.
    pub(super) fn covers_project(&self) -> bool {
        self.kept.is_empty() && self.kept_named.is_empty()
    }

    /// Deletes the volumes after the group was removed, and prints what is deleted and what is kept.
    ///
    /// # Errors
    /// Fails if a volume cannot be deleted.
    pub(super) async fn finish(
        &self,
        client: &Client,
        master: &Master,
        project: &Project,
    ) -> Result<()> {
        for path in self.apps().into_iter().filter(|_| !self.covers_group()) {
            let remove = Remove { path, force: true, volumes: Some(LeftVolumes::Deleted) };
            client.ask(remove).await?;
        }
        let mut kept_named = [&self.kept_named[..], &self.foreign].concat();
        for volume in &self.deleted_named {
            match volumes::delete(master, volume).await? {
                true => output::line(&format!("deleted the volume {}", volume.name()))?,
                false => kept_named.push((volume.name().to_owned(), "a task mounts".to_owned())),
            }
        }
        for (name, reason) in &kept_named {
            output::note(&format!(
                "kept the volume {name}, which {reason}: `tepui volumes {name} --destroy` deletes it"
            ));
        }
        for path in &self.deleted_directories {
            agent::sandbox::remove(path)?;
            // Earlier versions have not written this file.
            let _ = fs::remove_file(name_file(path));
            output::line(&format!("deleted the volume {}", path.display()))?;
        }
        if let Some(directory) = &self.directory
            && self.kept_directories.is_empty()
        {
            agent::sandbox::remove(directory)?;
        }
        for volume in &self.kept {
            let AppVolume { id, app, .. } = volume;
            let command = match follows_app(&volume) {
                true => format!("services remove {app} --delete-volumes"),
                false => format!("volumes {id} --destroy"),
            };
            output::note(&format!(
                "kept the volume {id}, which belongs to another file, profile or app: `tepui {command}` deletes it"
            ));
        }
        for path in &self.kept_directories {
            output::note(&format!(
                "kept the volume {}, which belongs to another file or profile: `tepui compose -p {} down -v --remove-orphans` \
                 deletes all volumes of the project",
                path.display(),
                project.name
            ));
        }
        let group: PathId = project.group().parse()?;
        volumes::await_deletion(client, master, &group, &self.deleted).await?;
        if kept_named.is_empty() && self.kept.is_empty() && self.kept_directories.is_empty() {
            output::line(&format!("{group} has no volumes left"))?;
        }
        Ok(())
    }
}
