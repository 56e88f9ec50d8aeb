//! Mounts of named volumes. In a container, each is a volume of the type `DOCKER_VOLUME` with the driver `tepui`.

use types::{Role, VolumeMount};

use super::task::TaskRest;
use super::{FieldError, from_opaque, to_opaque};
use crate::{ContainerInfo, ContainerType, DockerVolume, Parameter, Parameters};
use crate::{Volume, VolumeMode, VolumeSource, VolumeSourceType};

/// The driver of named volumes.
pub const VOLUME_DRIVER: &str = "tepui";

/// The mount of a named volume in the container of a task.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TaskMount {
    /// The volume and its path.
    pub mount: VolumeMount,
    /// Role of the volume. The master sets it and the id at the launch, whatever the framework has sent. `None`: it has
    /// not.
    pub role: Option<Role>,
}

impl TaskMount {
    /// Reads a volume of a container. `None`: it is not of the type `DOCKER_VOLUME`.
    pub fn of(volume: &Volume) -> Option<Result<TaskMount, String>> {
        let source = volume.source.as_ref()?;
        (source.kind == Some(VolumeSourceType::DockerVolume)).then(|| TaskMount::read(volume))
    }

    fn read(volume: &Volume) -> Result<TaskMount, String> {
        let named = volume.source.as_ref().and_then(|source| source.docker_volume.as_ref());
        let named = named.filter(|it| it.driver.as_deref() == Some(VOLUME_DRIVER));
        let Some(named) = named.filter(|_| volume.host_path.is_none()) else {
            return Err(format!(
                "the volume at {:?} needs a name, no host path, and the driver {VOLUME_DRIVER}: other drivers are not supported",
                volume.container_path
            ));
        };
        let mut mount = VolumeMount::new(&named.name, &volume.container_path);
        mount.read_only = volume.mode == VolumeMode::Ro;
        let mut role = None;
        for Parameter { key, value } in named.driver_options.iter().flat_map(|it| &it.parameter) {
            match (key.as_str(), value.as_str()) {
                ("id", _) => mount.id = Some(value.clone()),
                ("role", _) => role = value.parse().ok(),
                ("subpath", _) => mount.subpath = Some(value.clone()),
                ("fill-from", _) => mount.fill_from = Some(value.clone()),
                ("nocopy", "true" | "false") => mount.no_copy = value == "true",
                _ => {
                    return Err(format!(
                        "unknown option {key}={value} of the volume {}: expected id, subpath, fill-from or nocopy=true",
                        named.name
                    ));
                }
            }
        }
        mount.validate().map_err(|error| error.to_string())?;
        Ok(TaskMount { mount, role })
    }

    /// Returns the named volumes of a task. `opaque`: its opaque fields.
    ///
    /// # Errors
    /// A volume has another driver, an unknown option, or an invalid name or path.
    pub fn of_task(opaque: &types::Opaque) -> Result<Vec<TaskMount>, String> {
        let rest: TaskRest = from_opaque(opaque);
        let volumes = rest.container.iter().flat_map(|container| &container.volumes);
        volumes.filter_map(TaskMount::of).collect()
    }

    /// Returns the opaque fields of a task with these named volumes, in place of those that it has.
    ///
    /// # Errors
    /// The fields are too large.
    pub fn set_in(
        opaque: &types::Opaque,
        mounts: &[TaskMount],
    ) -> Result<types::Opaque, FieldError> {
        let mut rest: TaskRest = from_opaque(opaque);
        let container = rest.container.get_or_insert_with(|| {
            Box::new(ContainerInfo { kind: ContainerType::Mesos, ..ContainerInfo::default() })
        });
        container.volumes.retain(|volume| TaskMount::of(volume).is_none());
        container.volumes.extend(mounts.iter().map(|it| volume(&it.mount, it.role.as_ref())));
        to_opaque(&rest)
    }
}

impl From<&VolumeMount> for Volume {
    fn from(mount: &VolumeMount) -> Volume {
        volume(mount, None)
    }
}

fn volume(mount: &VolumeMount, role: Option<&Role>) -> Volume {
    let options = [
        ("id", mount.id.as_deref()),
        ("role", role.map(Role::as_str)),
        ("subpath", mount.subpath.as_deref()),
        ("fill-from", mount.fill_from.as_deref()),
        ("nocopy", mount.no_copy.then_some("true")),
    ];
    let option = |(key, value): (&str, Option<&str>)| {
        Some(Parameter { key: key.to_owned(), value: value?.to_owned() })
    };
    let parameter = options.into_iter().filter_map(option).collect();
    Volume {
        mode: if mount.read_only { VolumeMode::Ro } else { VolumeMode::Rw },
        container_path: mount.path.clone(),
        source: Some(Box::new(VolumeSource {
            kind: Some(VolumeSourceType::DockerVolume),
            docker_volume: Some(DockerVolume {
                driver: Some(VOLUME_DRIVER.to_owned()),
                name: mount.name.clone(),
                driver_options: Some(Parameters { parameter }),
            }),
            ..VolumeSource::default()
        })),
        ..Volume::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mounts_survive_the_opaque_fields_and_other_drivers_are_refused() {
        let mut mount: VolumeMount = "data:/data:ro,nocopy,subpath=a".parse().unwrap();
        (mount.id, mount.fill_from) = (Some("data-1".to_owned()), Some("seed".to_owned()));
        let mounts = [TaskMount { mount: mount.clone(), role: "shop".parse().ok() }];
        let once = TaskMount::set_in(&types::Opaque::new(), &mounts).unwrap();
        let twice = TaskMount::set_in(&once, &mounts).unwrap();
        assert_eq!(TaskMount::of_task(&twice).unwrap(), mounts);
        let mut other = Volume::from(&mount);
        let named = other.source.as_mut().unwrap().docker_volume.as_mut().unwrap();
        named.driver = Some("rexray".to_owned());
        assert!(TaskMount::of(&other).unwrap().unwrap_err().contains("other drivers"));
    }
}
