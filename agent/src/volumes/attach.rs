//! Makes persistent volumes available to tasks, as mounts or as links in the sandbox.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use containers::{NamedMount, Volume};
use libproc::text::Chain;
use mesos_api::convert::TaskMount;
use types::{Holding, Resources, Role, VolumeFiles, VolumeMode};

use super::Volumes;
use crate::sandbox::Sandbox;
use crate::team_ids::user_name;

impl Volumes {
    /// Prepares the persistent volumes in `resources` for a task of `user`, and returns their mounts. If containers
    /// have no mounts, `links` is a sandbox that no task uses yet, in which the volumes become links instead.
    /// `has_image`: the owner of a volume follows from the image. Otherwise it is the user of each task, as in Apache
    /// Mesos.
    ///
    /// # Errors
    /// The files of a volume are missing, or it cannot be made available at the requested path.
    pub(crate) fn attach(
        &self,
        holdings: &[Holding],
        resources: &Resources,
        (user, has_image): (Option<&str>, bool),
        links: Option<&Path>,
    ) -> Result<Vec<Volume>, String> {
        let mut mounts = Vec::new();
        for volume in resources.iter().filter(|it| it.is_persistent_volume()) {
            let holding = holdings.iter().find(|holding| holding.is_volume(volume));
            let prepared = self.prepare(holding.ok_or("the volume was destroyed")?, user);
            let source = prepared.map_err(|error| Chain(&error).to_string())?;
            let info = volume.disk.as_ref().and_then(|it| it.volume.as_ref());
            let Some((source, info)) = source.zip(info) else {
                continue; // valid volumes have both
            };
            if !has_image && info.mode == VolumeMode::ReadWrite {
                Sandbox::at(&source).make(user).map_err(|error| Chain(&error).to_string())?;
            }
            let source = std::path::absolute(&source).unwrap_or(source);
            let target = PathBuf::from(&info.container_path);
            match links {
                Some(sandbox) => link(&source, sandbox, &target)?,
                None => mounts.push(Volume {
                    source,
                    target,
                    read_only: info.mode == VolumeMode::ReadOnly,
                    persistent: true,
                    named: None,
                }),
            }
        }
        Ok(mounts)
    }

    /// Prepares the named volumes of a task of `role`, as [`attach`](Volumes::attach) does with persistent ones.
    ///
    /// # Errors
    /// A volume does not exist or belongs to another role, or its files are missing.
    pub(crate) fn attach_named(
        &self,
        holdings: &[Holding],
        requested: &[TaskMount],
        (role, user): (&Role, Option<&str>),
        links: Option<&Path>,
    ) -> Result<Vec<Volume>, String> {
        let mut mounts = Vec::new();
        for one in requested {
            let mount = &one.mount;
            // A master of an earlier version has not checked role and user.
            let is_allowed = |holding: &&Holding| {
                one.role.as_ref().is_some_and(|owner| role.for_volumes().is_within(owner))
                    && holding.label.as_ref().is_some_and(|label| label.allows(user.map(user_name)))
            };
            let holding = holdings.iter().find(|it| is_mounted_by(it, one)).filter(is_allowed);
            let unknown = || format!("the agent has no volume {} for this task", mount.name);
            let holding = holding.ok_or_else(unknown)?;
            let prepared = self.prepare(holding, user);
            let source =
                prepared.map_err(|error| Chain(&error).to_string())?.ok_or_else(unknown)?;
            let source = std::path::absolute(&source).unwrap_or(source);
            let target = PathBuf::from(&mount.path);
            if let Some(sandbox) = links {
                link(&source, sandbox, &target)?;
                continue;
            }
            let has_origin = holding.label.as_ref().is_some_and(|label| label.origin.is_some());
            if holding.files == VolumeFiles::Unused && (has_origin || mount.fill_from.is_some()) {
                containers::mark_unfilled(&source).map_err(|error| {
                    format!("could not make the volume {}: {error}", mount.name)
                })?;
            }
            let mut named = NamedMount::default();
            named.subpath = mount.subpath.as_ref().map(PathBuf::from);
            named.fill_from = mount.fill_from.as_ref().map(PathBuf::from);
            named.no_copy = mount.no_copy;
            let (read_only, named) = (mount.read_only, Some(named));
            mounts.push(Volume { source, target, read_only, persistent: true, named });
        }
        Ok(mounts)
    }
}

/// Returns whether a holding is the named volume of a mount.
pub(crate) fn is_mounted_by(holding: &Holding, mount: &TaskMount) -> bool {
    let id = mount.role.as_ref().zip(mount.mount.id.as_deref());
    id.is_some_and(|(role, id)| holding.has_id(role, id))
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
    use super::*;

    #[test]
    fn volumes_are_linked_at_relative_paths() {
        let sandbox = tempfile::tempdir().unwrap();
        let make = |target: &str| link(Path::new("/srv/data"), sandbox.path(), Path::new(target));
        make("a/data").unwrap();
        assert_eq!(fs::read_link(sandbox.path().join("a/data")).unwrap(), Path::new("/srv/data"));
        assert!(make("a/data").unwrap_err().contains("two volumes"));
        assert!(make("/data").unwrap_err().contains("relative to the sandbox"));
    }
}
