//! Persistent volumes of tasks: their directories, their files, and where tasks find them.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use api::master::AgentProblem;
use containers::Volume;
use libproc::Context;
use libproc::text::Chain;
use types::{Holding, Operation, Resource, Resources, TaskId, VolumeFiles, VolumeMode};

use crate::agent::Agent;
use crate::agent_state::{Executor, NotConverted, NotRemoved};
use crate::volumes::Discarded;

/// Share of its size from which a volume counts as full, in percent.
const FULL_PERCENT: u64 = 95;

impl Agent {
    /// Makes the persistent volumes in `resources` available to a task of `user`, and returns their mounts. If containers
    /// have none, the volumes become links in the sandbox, which no task uses yet.
    ///
    /// # Errors
    /// The files of a volume are missing, or it cannot be made available at the requested path.
    pub(super) fn volumes_for(
        &self,
        resources: &Resources,
        user: Option<&str>,
        sandbox: Option<&Path>,
    ) -> Result<Vec<Volume>, String> {
        let mut mounts = Vec::new();
        for volume in resources.iter().filter(|it| it.is_persistent_volume()) {
            let mut holdings = self.state.holdings().iter();
            let holding = holdings.find(|holding| holding.is_volume(volume));
            let holding = holding.ok_or("the volume was destroyed")?;
            let prepared = self.volumes.prepare(holding, user);
            let source = prepared.map_err(|error| Chain(&error).to_string())?;
            let disk = volume.disk.as_ref();
            let (Some(source), Some(place)) = (source, disk.and_then(|it| it.volume.as_ref()))
            else {
                continue; // valid volumes have both
            };
            let source = std::path::absolute(&source).unwrap_or(source);
            let target = PathBuf::from(&place.container_path);
            if self.options.containerizer.abilities().mounts {
                mounts.push(Volume {
                    source,
                    target,
                    read_only: place.mode == VolumeMode::ReadOnly,
                    persistent: true,
                });
            } else if let Some(sandbox) = sandbox {
                link(&source, sandbox, &target)?;
            }
        }
        Ok(mounts)
    }

    /// Returns the mounts of the persistent volumes of a task in a group.
    pub(super) fn volumes_of_member(
        &self,
        executor: &Executor,
        task_id: &TaskId,
    ) -> Result<Vec<Volume>, String> {
        match executor.tasks.get(task_id) {
            Some(task) => {
                let user = self.user_for(task.user.as_deref())?;
                self.volumes_for(&task.resources, user.as_deref(), None)
            }
            None => Ok(Vec::new()),
        }
    }

    /// Moves the files of volumes away that are being destroyed. On success, `discarded` contains them.
    pub(super) fn discard_volumes(
        &self,
        operation: &Operation,
        number: u64,
        discarded: &mut Vec<Discarded>,
    ) -> Result<(), NotConverted> {
        let Operation::Destroy { volumes } = operation else {
            return Ok(());
        };
        self.state.check_conversion(operation)?;
        for volume in volumes {
            let moved = self.volumes.discard(volume, number);
            let moved = moved.map_err(|error| NotRemoved(error.to_string()))?;
            discarded.extend(moved);
        }
        Ok(())
    }

    /// Looks for the files of all volumes, measures them, and reports changes.
    pub(super) fn examine_volumes(&self, ctx: &mut Context<Self>) {
        let holdings = self.state.holdings().iter();
        let used = holdings.filter(|it| it.files != VolumeFiles::Unused);
        let used: Vec<Holding> = used.cloned().collect();
        if used.is_empty() {
            return;
        }
        let volumes = self.volumes.clone();
        let examined = tokio::task::spawn_blocking(move || {
            let examine = |it: Holding| Some((it.volume()?.clone(), volumes.examine(&it)));
            used.into_iter().filter_map(examine).collect::<Vec<_>>()
        });
        ctx.defer(examined, |agent, found, ctx| {
            // Fails only if the examination panics.
            if agent.state.volumes_examined(&found.unwrap_or_default()) {
                for problem in agent.missing_volumes() {
                    tracing::error!(problem = problem.text, "a volume is missing");
                }
                agent.report_health(ctx);
                agent.report_holdings(ctx);
            }
        });
    }

    /// Returns a problem for each disk that is missing, and for each volume that is missing, full, or could not be deleted.
    pub(super) fn volume_problems(&self) -> impl Iterator<Item = AgentProblem> {
        let disks = self.state.total().iter();
        let disks: BTreeSet<PathBuf> = disks
            .filter_map(|it| self.volumes.missing_disk(it))
            .collect();
        let missing = disks.into_iter().map(|root| AgentProblem {
            code: "disk-missing".to_owned(),
            text: format!(
                "the disk of {} is missing, so no task can use volumes there. Mount it, or remove it from --resources of the \
                 agent",
                root.display()
            ),
            blocks_tasks: false,
        });
        let undeleted = self.volumes.undeleted().into_iter();
        let undeleted = undeleted.map(|(directory, error)| AgentProblem {
            code: "volume-not-deleted".to_owned(),
            text: format!(
                "could not delete the files of a volume: {error}. Remove {} as root",
                directory.display()
            ),
            blocks_tasks: false,
        });
        missing
            .chain(undeleted)
            .chain(self.missing_volumes())
            .chain(self.full_volumes())
    }

    /// Returns a problem for each volume that is full. If the file system has no quotas, files can exceed the size.
    fn full_volumes(&self) -> impl Iterator<Item = AgentProblem> {
        let holdings = self.state.holdings().iter();
        let full = holdings.filter_map(|holding| full(holding.volume()?, &holding.files));
        full.map(|text| AgentProblem {
            code: "volume-full".to_owned(),
            text,
            blocks_tasks: false,
        })
    }

    /// Returns a problem for each volume whose files are missing.
    fn missing_volumes(&self) -> impl Iterator<Item = AgentProblem> {
        let holdings = self.state.holdings().iter();
        let missing = holdings.filter(|it| it.files == VolumeFiles::Missing);
        let missing = missing.filter_map(Holding::volume);
        let missing = missing.filter(|volume| self.volumes.missing_disk(volume).is_none());
        missing.map(|volume| {
            let id = volume.persistence_id().unwrap_or_default();
            let role = volume.reservation_role().map_or("*", |role| role.as_str());
            let directory = self.volumes.directory(volume).unwrap_or_default();
            let text = format!(
                "the files of the volume {id} of the role {role} are missing, so no task can use it. Mount or restore {}, or \
                 destroy the volume: `tepui volumes {id} --destroy`",
                directory.display()
            );
            AgentProblem {
                code: "volume-missing".to_owned(),
                text,
                blocks_tasks: false,
            }
        })
    }
}

/// Returns the description of the problem if a volume is full.
fn full(volume: &Resource, files: &VolumeFiles) -> Option<String> {
    let VolumeFiles::Present(Some(bytes)) = files else {
        return None;
    };
    let (used_mib, size_mib) = (bytes >> 20, volume.value.as_scalar()?.units());
    let id = volume.persistence_id()?;
    let is_full = size_mib > 0 && used_mib * 100 >= size_mib * FULL_PERCENT;
    is_full.then(|| {
        format!(
            "the volume {id} is full: it has {size_mib} MiB, and its files take {used_mib} MiB. Delete some, or make it larger: \
             in the definition of its service, or with `tepui volumes {id} --size=SIZE` while no task uses it"
        )
    })
}

/// Creates a link to a volume in a new sandbox.
fn link(source: &Path, sandbox: &Path, target: &Path) -> Result<(), String> {
    if target.is_absolute() {
        return Err(format!(
            "the path {} of the volume requires an agent with --isolation=filesystem/linux: use a path relative to the sandbox",
            target.display()
        ));
    }
    let link = sandbox.join(target);
    let made = match link.parent() {
        Some(above) => fs::create_dir_all(above),
        None => Ok(()),
    };
    match made.and_then(|()| symlink(source, &link)) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            Err(format!("{} is the path of two volumes", target.display()))
        }
        made => made.map_err(|error| format!("could not link the volume: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use types::{Reservation, Role};

    use super::*;

    #[test]
    fn full_volumes_are_reported() {
        let reservation = Reservation::dynamic(Role::new("db").unwrap(), None);
        let volume = Resource::persistent_volume("data", 100, "data", reservation).unwrap();
        let of_size = |mib: u64| full(&volume, &VolumeFiles::Present(Some(mib << 20)));
        assert_eq!(of_size(94), None);
        assert!(of_size(95).unwrap().contains("its files take 95 MiB"));
        assert!(of_size(205).is_some());
        assert_eq!(full(&volume, &VolumeFiles::Present(None)), None);
        assert_eq!(full(&volume, &VolumeFiles::Missing), None);
    }

    #[test]
    fn volumes_are_linked_at_relative_paths() {
        let sandbox = tempfile::tempdir().unwrap();
        let make = |target: &str| link(Path::new("/srv/data"), sandbox.path(), Path::new(target));
        make("a/data").unwrap();
        assert_eq!(
            fs::read_link(sandbox.path().join("a/data")).unwrap(),
            Path::new("/srv/data")
        );
        assert!(make("a/data").unwrap_err().contains("two volumes"));
        assert!(
            make("/data")
                .unwrap_err()
                .contains("relative to the sandbox")
        );
    }
}
