//! Volumes of containers.

use std::path::{Component, Path, PathBuf};

use containers::Volume;
use mesos_api::convert::{TaskMount, VOLUME_DRIVER};
use mesos_api::{self as v1, MountPropagationMode, SandboxPathType, VolumeMode, VolumeSourceType};

use super::{ContainerOwner, FieldError, Setting, refuse, stored_secret};

decide! {
    Volume {
        mode: done "read-only or writable";
        container_path: done "relative to the sandbox, or absolute; created if missing";
        host_path: done "path on the host, or in the sandbox if relative";
        image: refused "images cannot be mounted as volumes: set the image of the container";
        source: within "see VolumeSource";
    }

    VolumeSource {
        kind: checked by source_kind "only HOST_PATH, SANDBOX_PATH, SECRET and DOCKER_VOLUME";
        docker_volume: checked by driver "only named volumes, with the driver tepui; not for executors";
        host_path: within "see HostPath";
        sandbox_path: within "see SandboxPath";
        secret: checked by stored_secret "only REFERENCE, without a key";
        csi_volume: refused "storage plugins are not supported";
    }

    HostPath {
        path: done "mounted into the container";
        mount_propagation: within "see MountPropagation";
    }

    MountPropagation {
        mode: checked by propagation "only HOST_TO_CONTAINER, which is the default";
    }

    SandboxPath {
        kind: checked by sandbox_kind "PARENT only for tasks of a group, whose parent is their executor";
        path: done "created if missing";
    }
}

fn source_kind(kind: &Option<VolumeSourceType>, _: &Setting<'_>) -> Result<(), FieldError> {
    match kind {
        Some(
            VolumeSourceType::HostPath
            | VolumeSourceType::SandboxPath
            | VolumeSourceType::Secret
            | VolumeSourceType::DockerVolume,
        ) => Ok(()),
        Some(other) => refuse(format!(
            "volumes of type {other} are not supported: use HOST_PATH, SANDBOX_PATH, SECRET or DOCKER_VOLUME"
        )),
        None => refuse("the volume has no type"),
    }
}

fn driver(asked: &Option<v1::DockerVolume>, setting: &Setting<'_>) -> Result<(), FieldError> {
    match asked {
        Some(asked) if asked.driver.as_deref() != Some(VOLUME_DRIVER) => {
            refuse(format!("only the volume driver {VOLUME_DRIVER} is supported"))
        }
        Some(_) if setting.whose == ContainerOwner::Executor => {
            refuse("executors of frameworks cannot mount named volumes: use a persistent volume")
        }
        Some(_) | None => Ok(()),
    }
}

/// Checks the mount of a named volume. Returns whether a link in the sandbox can take the place of the mount. `None`:
/// the volume is of another type.
pub(super) fn named(
    volume: &v1::Volume,
    setting: &Setting<'_>,
) -> Option<Result<bool, FieldError>> {
    let is_member = setting.whose == ContainerOwner::Member;
    Some(match TaskMount::of(volume)? {
        Err(why) => refuse(why),
        Ok(TaskMount { role: None, .. }) if setting.whose != ContainerOwner::Executor => {
            refuse("the master has an earlier version, without named volumes: upgrade it")
        }
        // Other tasks of the group could change the files while they are copied.
        Ok(TaskMount { mount, .. }) if is_member && mount.fill_from.is_some() => {
            refuse("tasks of a group cannot fill a volume from the sandbox")
        }
        Ok(TaskMount { mount, .. }) => {
            let is_whole = mount.subpath.is_none() && mount.fill_from.is_none();
            Ok(is_whole && !is_member && !mount.read_only && !mount.path.starts_with('/'))
        }
    })
}

fn propagation(mode: &Option<MountPropagationMode>, _: &Setting<'_>) -> Result<(), FieldError> {
    match mode {
        Some(MountPropagationMode::Bidirectional) => {
            refuse("bidirectional mount propagation is not supported")
        }
        Some(MountPropagationMode::HostToContainer | MountPropagationMode::Unknown) | None => {
            Ok(())
        }
    }
}

fn sandbox_kind(kind: &Option<SandboxPathType>, setting: &Setting<'_>) -> Result<(), FieldError> {
    match kind {
        Some(SandboxPathType::Parent) if setting.whose != ContainerOwner::Member => {
            refuse("PARENT requires a parent container: only tasks of a group have one")
        }
        Some(SandboxPathType::Parent | SandboxPathType::Own | SandboxPathType::Unknown) | None => {
            Ok(())
        }
    }
}

/// Converts a volume. `None`: a named volume, or a file with a secret, which is mounted when the master has sent its
/// content.
///
/// # Errors
/// The volume is not supported.
pub(super) fn requested(volume: &v1::Volume) -> Result<Option<Volume>, String> {
    let error = |why: &str| Err(format!("the volume {:?} {why}", volume.container_path));
    let target = PathBuf::from(&volume.container_path);
    if volume.container_path.is_empty() || leads_out(&target) {
        return error("has no path in the container");
    }
    if is_root(&target) {
        return error("would replace all files of the container");
    }
    let source = match (&volume.host_path, &volume.source) {
        (Some(path), None) => path,
        (None, Some(source)) => match (source.kind, &source.host_path, &source.sandbox_path) {
            (Some(VolumeSourceType::HostPath), Some(path), _) => &path.path,
            // The tasks of a group share the sandbox of their executor.
            (Some(VolumeSourceType::SandboxPath), _, Some(path)) if path.path.starts_with('/') => {
                return error("must have a relative path in the sandbox");
            }
            (Some(VolumeSourceType::SandboxPath), _, Some(path)) => &path.path,
            (Some(VolumeSourceType::Secret | VolumeSourceType::DockerVolume), _, _) => {
                return Ok(None);
            }
            (kind, _, _) => {
                let kind = kind.map_or("unknown", VolumeSourceType::as_str);
                return error(&format!("is of the kind {kind}, and has no source"));
            }
        },
        (None, None) => return error("has no source"),
        (Some(_), Some(_)) => return error("has two sources"),
    };
    let source = PathBuf::from(source);
    if leads_out(&source) {
        return error("has a path with '..'");
    }
    let read_only = volume.mode == VolumeMode::Ro;
    Ok(Some(Volume { source, target, read_only, persistent: false, named: None }))
}

fn leads_out(path: &Path) -> bool {
    path.components().any(|part| part == Component::ParentDir)
}

fn is_root(path: &Path) -> bool {
    path.components().eq([Component::RootDir])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_paths_are_rejected_by_name() {
        let requested = |host_path: Option<&str>, container_path: &str| {
            super::requested(&v1::Volume {
                container_path: container_path.to_owned(),
                host_path: host_path.map(str::to_owned),
                ..v1::Volume::default()
            })
        };
        assert!(requested(Some("/etc"), "conf").is_ok());
        for (source, target) in
            [("../x", "a"), ("/x", "../a"), ("/x", ""), ("/x", "/"), ("/x", "//.")]
        {
            assert!(requested(Some(source), target).is_err());
        }
        let error = requested(None, "data").unwrap_err();
        assert!(error.contains("\"data\""), "{error}");
    }
}
