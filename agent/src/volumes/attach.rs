//! Makes persistent volumes available to tasks, as mounts or as links in the sandbox.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use containers::Volume;
use libproc::text::Chain;
use types::{Holding, Resources, VolumeMode};

use super::Volumes;

impl Volumes {
    /// Prepares the persistent volumes in `resources` for a task of `user`, and returns their mounts. If containers have no
    /// mounts, `links` is a sandbox that no task uses yet, in which the volumes become links instead.
    ///
    /// # Errors
    /// The files of a volume are missing, or it cannot be made available at the requested path.
    pub(crate) fn attach(
        &self,
        holdings: &[Holding],
        resources: &Resources,
        user: Option<&str>,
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
            let source = std::path::absolute(&source).unwrap_or(source);
            let target = PathBuf::from(&info.container_path);
            match links {
                Some(sandbox) => link(&source, sandbox, &target)?,
                None => mounts.push(Volume {
                    source,
                    target,
                    read_only: info.mode == VolumeMode::ReadOnly,
                    persistent: true,
                }),
            }
        }
        Ok(mounts)
    }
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
