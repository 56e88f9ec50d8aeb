//! Adds the targets of inner mounts to the copy of a directory. An agent cannot create them in a read-only mount.

use std::fs::{self, Permissions};
use std::io::Write;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::Result;
use archives::Packer;
use services::app::{Container, Volume};
use services::compose::{Converted, Copied};
use small_code::SortedMap;

/// What is mounted at a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Target {
    Directory,
    File,
}

/// Empty entries by their paths in a copy. A directory comes before its entries.
pub(super) type MountPoints = SortedMap<PathBuf, Target>;

/// Returns the entries that the copy with this name lacks, wherever it is mounted read-only.
pub(super) fn missing(name: &str, converted: &Converted) -> MountPoints {
    let mut points = MountPoints::new();
    let Some(Copied::Path(source)) = converted.copies.get(name) else { return points };
    let is_copy = |mount: &&Volume| mount.host_path.as_deref() == Some(name) && mount.mode == "RO";
    for container in converted.apps.iter().filter_map(|app| app.container.as_ref()) {
        for outer in container.volumes.iter().filter(is_copy) {
            let inner = targets(container, converted).filter_map(|(path, target)| {
                let path = path.strip_prefix(&outer.container_path).ok()?;
                (path != Path::new("")).then_some((path, target))
            });
            let inner = Vec::from_iter(inner);
            for &(path, target) in &inner {
                if inner.iter().any(|(other, _)| *other != path && path.starts_with(other)) {
                    continue; // its target is in that other mount
                }
                let is_missing = |entry: &&Path| source.join(entry).symlink_metadata().is_err();
                for entry in path.ancestors().filter(is_missing) {
                    let target = if entry == path { target } else { Target::Directory };
                    points.insert(entry.to_owned(), target);
                }
            }
        }
    }
    points
}

/// Returns the paths in a container at which something is mounted.
fn targets<'a>(
    container: &'a Container,
    converted: &'a Converted,
) -> impl Iterator<Item = (&'a Path, Target)> {
    let is_file = |source: &String| match converted.copies.get(source) {
        Some(Copied::Path(path)) => path.is_file(),
        Some(_) => true,
        None => source.starts_with('/') && Path::new(source).is_file(),
    };
    let volumes = container.volumes.iter().map(move |mount| {
        let is_file = mount.secret.is_some() || mount.host_path.as_ref().is_some_and(is_file);
        (Path::new(&mount.container_path), if is_file { Target::File } else { Target::Directory })
    });
    let parameters = container.docker.iter().flat_map(|docker| &docker.parameters);
    let in_memory = parameters.filter(|parameter| parameter.key == "tmpfs");
    let in_memory = in_memory.filter_map(|parameter| parameter.value.split(':').next());
    volumes.chain(in_memory.map(|path| (Path::new(path), Target::Directory)))
}

/// Adds the entries to an archive, below its directory `top`.
pub(super) fn pack(points: &MountPoints, top: &str, packer: &mut Packer<impl Write>) -> Result<()> {
    for (path, target) in points {
        let name = Path::new(top).join(path);
        match target {
            Target::File => packer.add_bytes(&[], 0o644, &name)?,
            Target::Directory => {
                let empty = tempfile::tempdir()?;
                fs::set_permissions(&empty, Permissions::from_mode(0o755))?;
                packer.add(empty.path(), &name)?;
            }
        }
    }
    Ok(())
}
