//! `down -v`: deletes the volumes that the file covers, and names the others.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use anyhow::Result;
use api::claims::{NamedVolume, VolumeState};
use client::ClusterClient;
use services::compose::{Deletion, Project, Target, name_file};
use services::path::PathId;
use services::protocol::Remove;
use services::scheduler::{AppVolume, LeftVolumes, Unused};
use small_code::{Collect as _, SortedSet};

use super::state::State;
use super::volumes;
use crate::{Code, Refusal, Scheduler, Workstation};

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
    /// Divides the volumes. `away`: IDs of the agents that are away. `is_all`: also deletes the volumes of the project
    /// that the file does not declare.
    pub(super) fn new(
        project: &Project,
        group: &PathId,
        state: &State,
        away: &[String],
        is_all: bool,
    ) -> Result<Plan, Refusal> {
        let deletion = Deletion::new(project, is_all);
        let is_covered = |volume: &AppVolume| {
            let view = state.view(volume.app.as_str());
            // Schedulers of earlier versions report neither the agent nor the labels.
            let reported = volume.agent_id.as_ref().map(|_| &volume.labels);
            let labels = reported.or(view.map(|it| &it.app.labels));
            deletion.covers_volume(&volume.id, &volume.app, labels)
        };
        // Without a file, only the services tell which volumes are external.
        let mounted = state.views.iter().flat_map(|it| it.app.externals());
        let external = mounted.filter(|(_, it)| it.must_exist && !deletion.declares(&it.name));
        let external = external.map(|(_, it)| it.name.as_str()).collect::<SortedSet<_>>();
        let mut plan = Plan::default();
        for volume in &state.named {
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
            let other = mounts.find(|it| it.unused.is_none() && !it.app.is_in(group));
            let reason = other.map(|it| format!("{} mounts", it.app));
            let kept = external.contains(volume.name()).then_some("is external");
            match kept.or(deletion.keeps_volume(volume)).map(str::to_owned).or(reason) {
                Some(reason) => plan.kept_named.push((volume.name().to_owned(), reason)),
                None if volume.state == VolumeState::Away => {
                    return Err(Code::MachineAway.unchanged(format!(
                        "{} has the volume {}, and is away. Repeat this when it has returned, or leave out -v",
                        volume.hostname,
                        volume.name()
                    )));
                }
                None => plan.deleted_named.push(volume.clone()),
            }
        }
        let inside = state.volumes.iter().filter(|it| it.app.is_in(group) && !it.is_named);
        (plan.deleted, plan.kept) = inside.cloned().partition(is_covered);
        let apps = plan.apps();
        for kept in plan.kept.iter().filter(follows_app) {
            if let Some(app) = apps.iter().find(|app| kept.app.is_in(app)) {
                return Err(Code::PartialDeletion.unchanged(format!(
                    "the volumes of {app} can only be deleted together, and the file does not declare {}. `tepui \
                     services remove {app} --delete-volumes` deletes all of them",
                    kept.id
                )));
            }
        }
        let mut tasks =
            state.views.iter().flat_map(|view| &view.tasks).filter(|task| apps.contains(&task.app));
        if let Some(task) =
            tasks.find(|task| away.contains(&task.agent_id) && !task.volumes.is_empty())
        {
            let (host, app) = (&task.host, &task.app);
            return Err(Code::MachineAway.unchanged(format!(
                "{host} has volumes of {app}, and is away. Repeat this when it has returned, or run `tepui services \
                 remove {app} --delete-volumes`, which deletes them then"
            )));
        }
        Ok(plan)
    }

    /// Divides the directories in which earlier releases have stored volumes.
    pub(super) fn add_directories(&mut self, project: &Project, target: Target, is_all: bool) {
        self.directory = project.volumes_directory().filter(|_| target.is_local);
        let deletion = Deletion::new(project, is_all);
        for (path, name) in volumes::earlier_directories(project, target) {
            match deletion.covers_directory(&path, name.as_deref()) {
                true => self.deleted_directories.push(path),
                false => self.kept_directories.push(path),
            }
        }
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
    pub(super) async fn carry_out(
        &self,
        scheduler: &Scheduler,
        cluster: &ClusterClient,
        here: &dyn Workstation,
        project: &Project,
    ) -> Result<()> {
        for path in self.apps().into_iter().filter(|_| !self.covers_group()) {
            let remove = Remove { path, force: true, volumes: Some(LeftVolumes::Deleted) };
            scheduler.ask(remove).await?;
        }
        let mut kept_named = [&self.kept_named[..], &self.foreign].concat();
        for volume in &self.deleted_named {
            match volumes::delete(cluster, volume).await? {
                true => here.line(&format!("deleted the volume {}", volume.name()))?,
                false => kept_named.push((volume.name().to_owned(), "a task mounts".to_owned())),
            }
        }
        for (name, reason) in &kept_named {
            here.note(&format!(
                "kept the volume {name}, which {reason}: `tepui volumes {name} --destroy` deletes it"
            ));
        }
        for path in &self.deleted_directories {
            agent::sandbox::remove(path)?;
            // Earlier versions have not written this file.
            let _ = fs::remove_file(name_file(path));
            here.line(&format!("deleted the volume {}", path.display()))?;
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
            here.note(&format!(
                "kept the volume {id}, which belongs to another file, profile or app: `tepui {command}` deletes it"
            ));
        }
        for path in &self.kept_directories {
            here.note(&format!(
                "kept the volume {}, which belongs to another file or profile: `tepui compose -p {} down -v \
                 --remove-orphans` deletes all volumes of the project",
                path.display(),
                project.name
            ));
        }
        let group: PathId = project.group().parse()?;
        volumes::await_deletion(scheduler, cluster, here, &group, &self.deleted).await?;
        if kept_named.is_empty() && self.kept.is_empty() && self.kept_directories.is_empty() {
            here.line(&format!("{group} has no volumes left"))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use services::compose::PROJECT;

    use super::super::fixtures::{facts, volume};
    use super::*;

    fn plan(state: &State) -> Result<Plan, Code> {
        let project = facts(json!({"db": {"volumes": ["data:/data"]}})).project;
        Plan::new(&project, &"/shop".parse().unwrap(), state, &[], false)
            .map_err(|refusal| refusal.code)
    }

    #[test]
    fn machine_of_a_deleted_volume_must_be_connected() {
        let mut state =
            State { named: vec![volume("shop_data"), volume("shop_other")], ..State::default() };
        state.named[1].state = VolumeState::Away;
        assert_eq!(plan(&state).unwrap().deleted_named, state.named[..1]);
        state.named[0].state = VolumeState::Away;
        assert_eq!(plan(&state).err(), Some(Code::MachineAway));
    }

    #[test]
    fn volumes_of_an_earlier_app_are_only_deleted_together() {
        let earlier = |key: &str| {
            let id = format!("shop_db.1.{key}-6b2c");
            let volume =
                json!({"id": id, "app": "/shop/db", "agent_id": "a", "labels": {PROJECT: "shop"}});
            serde_json::from_value(volume).unwrap()
        };
        let mut state = State { volumes: vec![earlier("data")], ..State::default() };
        assert!(plan(&state).unwrap().covers_group());
        state.volumes.push(earlier("logs"));
        assert_eq!(plan(&state).err(), Some(Code::PartialDeletion));
    }
}
