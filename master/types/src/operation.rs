//! Operations that frameworks perform on offered resources.

use serde::{Deserialize, Serialize};

use crate::{ExecutorInfo, Resource, ResourceError, Resources, Scalar, TaskInfo, Value};

/// An operation on an offer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[allow(clippy::large_enum_variant, reason = "there are a few of them at a time, in one list")]
pub enum Operation {
    /// Launches tasks.
    Launch {
        /// The tasks.
        tasks: Vec<TaskInfo>,
    },
    /// Launches a group of tasks with one executor. Either all of them start or none.
    LaunchGroup {
        /// The executor. It is started unless it is already running.
        executor: ExecutorInfo,
        /// The tasks, without executors.
        tasks: Vec<TaskInfo>,
    },
    /// Reserves resources.
    Reserve {
        /// The resources after the operation. The last reservation is the new one.
        resources: Resources,
    },
    /// Removes reservations.
    Unreserve {
        /// The resources before the operation. The last reservation is removed.
        resources: Resources,
    },
    /// Creates persistent volumes.
    Create {
        /// The volumes after the operation.
        volumes: Resources,
    },
    /// Destroys persistent volumes and deletes their data.
    Destroy {
        /// The volumes before the operation.
        volumes: Resources,
    },
    /// Changes the size of a persistent volume. Its files remain. Masters of releases until December 2026 cannot read
    /// this operation.
    Resize {
        /// The volume before the operation.
        volume: Resource,
        /// New size in MiB. Disk space with the same reservations is added or remains.
        size: Scalar,
    },
}

/// How an operation changes resources.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Conversion {
    /// Resources that are removed.
    pub consumed: Resources,
    /// Resources that replace them.
    pub converted: Resources,
}

impl Operation {
    /// Returns the name of the operation in the API of Mesos.
    pub const fn name(&self) -> &'static str {
        match self {
            Operation::Launch { .. } => "LAUNCH",
            Operation::LaunchGroup { .. } => "LAUNCH_GROUP",
            Operation::Reserve { .. } => "RESERVE",
            Operation::Unreserve { .. } => "UNRESERVE",
            Operation::Create { .. } => "CREATE",
            Operation::Destroy { .. } => "DESTROY",
            Operation::Resize { volume, size } => match &volume.value {
                Value::Scalar(before) if before.thousandths() > size.thousandths() => {
                    "SHRINK_VOLUME"
                }
                _ => "GROW_VOLUME",
            },
        }
    }

    /// Returns the operation that adds disk space to a volume.
    ///
    /// # Errors
    ///
    /// Fails when the space has other reservations than the volume, or is on another disk.
    pub fn grow(volume: Resource, addition: &Resource) -> Result<Operation, ResourceError> {
        let amount = addition.value.as_scalar().unwrap_or_default();
        if *addition != volume.space(amount) || amount.is_zero() {
            return Err(ResourceError::Operation {
                operation: "GROW_VOLUME",
                resource: format!("{volume} with the addition {addition}"),
            });
        }
        let size = volume.value.as_scalar().unwrap_or_default() + amount;
        Ok(Operation::Resize { volume, size })
    }

    /// Returns the operation that removes disk space from a volume.
    ///
    /// # Errors
    ///
    /// Fails when nothing would be left of the volume.
    pub fn shrink(volume: Resource, amount: Scalar) -> Result<Operation, ResourceError> {
        let size = volume.value.as_scalar().unwrap_or_default() - amount;
        if size.is_zero() || amount.is_zero() {
            return Err(ResourceError::Operation {
                operation: "SHRINK_VOLUME",
                resource: format!("{volume} without {amount} MiB"),
            });
        }
        Ok(Operation::Resize { volume, size })
    }

    /// Returns the operations that replace the dynamic reservations of `source` by those of `target`, for example to
    /// give resources to another role.
    ///
    /// # Errors
    ///
    /// Fails when both are not the same resources, or when either has several kinds of reservations.
    pub fn replace_reservations(
        source: &Resources,
        target: &Resources,
    ) -> Result<Vec<Operation>, ResourceError> {
        let differs = || ResourceError::Operation {
            operation: "RESERVE",
            resource: format!("{target}, whose source is {source}"),
        };
        let of = |resources: &Resources| {
            let first = resources.iter().next().map(|it| it.reservations.clone());
            let first = first.unwrap_or_default();
            let same = resources.iter().all(|it| it.reservations == first);
            same.then_some(first)
        };
        let (Some(before), Some(after)) = (of(source), of(target)) else {
            return Err(differs());
        };
        if source.without_reservations() != target.without_reservations() {
            return Err(differs());
        }
        let common = before.iter().zip(&after).take_while(|(a, b)| a == b);
        let common = common.count();
        let (mut resources, mut operations) = (source.clone(), Vec::new());
        for _ in common..before.len() {
            let popped = resources.pop_reservation();
            operations.push(Operation::Unreserve { resources });
            resources = popped;
        }
        for reservation in &after[common..] {
            resources = resources.push_reservation(reservation)?;
            operations.push(Operation::Reserve { resources: resources.clone() });
        }
        Ok(operations)
    }

    /// Returns whether the operation launches tasks.
    pub const fn launches(&self) -> bool {
        matches!(self, Operation::Launch { .. } | Operation::LaunchGroup { .. })
    }

    /// Returns how the operation changes resources. `None` for launches, which leave them
    /// unchanged.
    ///
    /// # Errors
    ///
    /// Fails when the operation does not support this kind of resource.
    pub fn conversion(&self) -> Result<Option<Conversion>, ResourceError> {
        match self {
            Operation::Launch { .. } | Operation::LaunchGroup { .. } => Ok(None),
            Operation::Reserve { resources } => {
                self.require(resources, Resource::is_dynamically_reserved)?;
                let consumed = resources.pop_reservation();
                Ok(Some(Conversion { consumed, converted: resources.clone() }))
            }
            Operation::Unreserve { resources } => {
                let plain = |r: &Resource| r.is_dynamically_reserved() && !r.is_persistent_volume();
                self.require(resources, plain)?;
                let converted = resources.pop_reservation();
                Ok(Some(Conversion { consumed: resources.clone(), converted }))
            }
            Operation::Create { volumes } => {
                self.require(volumes, is_whole_volume)?;
                volumes.validate()?;
                Ok(Some(Conversion { consumed: emptied(volumes), converted: volumes.clone() }))
            }
            Operation::Destroy { volumes } => {
                self.require(volumes, is_whole_volume)?;
                Ok(Some(Conversion { consumed: volumes.clone(), converted: emptied(volumes) }))
            }
            Operation::Resize { volume, size } => self.resize(volume, *size).map(Some),
        }
    }

    /// Returns how a new size of a volume changes resources.
    fn resize(&self, volume: &Resource, size: Scalar) -> Result<Conversion, ResourceError> {
        let before = volume.value.as_scalar().unwrap_or_default();
        let is_resizable = |it: &Resource| {
            let differs = !size.is_zero() && size != before;
            differs && is_whole_volume(it) && it.space(before).is_divisible()
        };
        let consumed = Resources::from_valid(vec![volume.clone()]);
        self.require(&consumed, is_resizable)?;
        let resized = Resource { value: Value::Scalar(size), ..volume.clone() };
        let space = |amount| Resources::from_valid(vec![volume.space(amount)]);
        Ok(Conversion {
            consumed: consumed + space(size - before),
            converted: Resources::from_valid(vec![resized]) + space(before - size),
        })
    }

    fn require(
        &self,
        resources: &Resources,
        holds: impl Fn(&Resource) -> bool,
    ) -> Result<(), ResourceError> {
        match resources.iter().find(|resource| !holds(resource)) {
            Some(wrong) => Err(ResourceError::Operation {
                operation: self.name(),
                resource: wrong.to_string(),
            }),
            None => Ok(()),
        }
    }
}

impl Resources {
    /// Returns the resources after an operation. Launches leave them unchanged.
    ///
    /// # Errors
    ///
    /// Fails when the operation does not support this kind of resource, or needs resources that are
    /// not available.
    pub fn apply(&self, operation: &Operation) -> Result<Resources, ResourceError> {
        let Some(conversion) = operation.conversion()? else {
            return Ok(self.clone());
        };
        let rest = self.checked_sub(&conversion.consumed);
        let rest = rest.ok_or_else(|| ResourceError::NotContained {
            missing: conversion.consumed.to_string(),
            available: self.to_string(),
        })?;
        Ok(rest + conversion.converted)
    }
}

fn is_whole_volume(resource: &Resource) -> bool {
    let volume = resource.disk.as_ref().and_then(|disk| disk.volume.as_ref());
    resource.is_persistent_volume()
        && volume.is_some_and(|volume| volume.host_path.is_none())
        && !resource.is_unreserved()
}

/// Returns the disk space from which volumes are created.
fn emptied(volumes: &Resources) -> Resources {
    Resources::from_valid(volumes.iter().map(Resource::without_volume).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{DiskInfo, Persistence, Reservation, ResourceName, Role, Scalar, Volume};
    use crate::{DiskSource, DiskSourceKind, VolumeMode};

    fn resources(text: &str) -> Resources {
        text.parse().unwrap()
    }

    fn reserved(text: &str) -> Resources {
        let reservation = Reservation::dynamic(Role::new("db").unwrap(), Some("ops".into()));
        resources(text).push_reservation(&reservation).unwrap()
    }

    fn volume(id: &str, mib: u64) -> Resource {
        let volume =
            Volume { mode: VolumeMode::ReadWrite, container_path: "data".into(), host_path: None };
        let persistence = Some(Persistence { id: id.into(), principal: None });
        let disk = DiskInfo { persistence, volume: Some(volume), source: None };
        Resource {
            disk: Some(Box::new(disk)),
            reservations: reserved("disk:1").iter().next().unwrap().reservations.clone(),
            ..Resource::scalar(ResourceName::DISK, Scalar::from_units(mib))
        }
    }

    #[test]
    fn unreserving_reverts_reserving() {
        let total = resources("cpus:4;mem:100");
        let reserve = Operation::Reserve { resources: reserved("cpus:1") };
        let after = total.apply(&reserve).unwrap();
        assert_eq!(after, resources("cpus:3;mem:100") + reserved("cpus:1"));
        let unreserve = Operation::Unreserve { resources: reserved("cpus:1") };
        assert_eq!(after.apply(&unreserve).unwrap(), total);
    }

    #[test]
    fn reservation_can_be_replaced() {
        let of = |roles: &[&str]| {
            let reserve = |resources: Resources, role: &&str| {
                let reservation = Reservation::dynamic(Role::new(*role).unwrap(), None);
                resources.push_reservation(&reservation).unwrap()
            };
            roles.iter().fold(resources("cpus:1"), reserve)
        };
        let names = |source, target| {
            let operations = Operation::replace_reservations(&source, &target).unwrap();
            let after = operations.iter().try_fold(source, |all, it| all.apply(it));
            assert_eq!(after, Ok(target));
            let names = operations.iter().map(Operation::name);
            names.collect::<Vec<_>>()
        };
        assert_eq!(names(of(&["a"]), of(&["b"])), ["UNRESERVE", "RESERVE"]);
        assert_eq!(names(of(&["a"]), of(&["a", "a/x"])), ["RESERVE"]);
        assert_eq!(names(of(&["a", "a/x"]), of(&["a"])), ["UNRESERVE"]);
        let other = Operation::replace_reservations(&of(&["a"]), &reserved("cpus:2"));
        assert!(other.is_err());
    }

    #[test]
    fn destroying_reverts_creating() {
        let total = reserved("cpus:1;disk:100");
        let volumes = Resources::new().with(volume("a", 30)).with(volume("b", 30));
        let after = total.apply(&Operation::Create { volumes: volumes.clone() }).unwrap();
        assert_eq!(after, reserved("cpus:1;disk:40") + &volumes);
        assert_eq!(after.apply(&Operation::Destroy { volumes }).unwrap(), total);
    }

    #[test]
    fn resized_volume_takes_and_returns_reserved_space() {
        let space = |mib: &str| reserved(mib).iter().next().unwrap().clone();
        let total = reserved("disk:70").with(volume("a", 30));
        let grow = Operation::grow(volume("a", 30), &space("disk:20")).unwrap();
        let larger = total.apply(&grow).unwrap();
        assert_eq!(larger, reserved("disk:50").with(volume("a", 50)));
        let shrink = Operation::shrink(volume("a", 50), Scalar::from_units(20)).unwrap();
        assert_eq!(larger.apply(&shrink).unwrap(), total);
        assert_eq!((grow.name(), shrink.name()), ("GROW_VOLUME", "SHRINK_VOLUME"));
        let too_much = Operation::grow(volume("a", 30), &space("disk:71")).unwrap();
        assert!(total.apply(&too_much).is_err());
        let unreserved = resources("disk:20").iter().next().unwrap().clone();
        assert!(Operation::grow(volume("a", 30), &unreserved).is_err());
        assert!(Operation::shrink(volume("a", 30), Scalar::from_units(30)).is_err());
    }

    #[test]
    fn destroyed_volume_keeps_its_device() {
        let mut mounted = volume("a", 30);
        if let Some(disk) = &mut mounted.disk {
            disk.source = Some(DiskSource::directory(DiskSourceKind::Mount, "/mnt/a"));
        }
        let total = Resources::new().with(mounted.clone());
        let shrink = Operation::shrink(mounted, Scalar::from_units(1)).unwrap();
        assert!(total.apply(&shrink).is_err(), "the disk cannot be divided");
        let destroy = Operation::Destroy { volumes: total.clone() };
        let empty = total.apply(&destroy).unwrap();
        assert!(empty.persistent_volumes().is_empty());
        assert_eq!(empty.total_disk_mib(), Scalar::from_units(30));
        assert_eq!(empty.apply(&Operation::Create { volumes: total.clone() }).unwrap(), total);
    }

    #[test]
    fn operation_requires_available_resources() {
        let total = resources("cpus:4");
        let reserve = Operation::Reserve { resources: reserved("cpus:5") };
        assert!(matches!(total.apply(&reserve), Err(ResourceError::NotContained { .. })));
        assert_eq!(total.apply(&Operation::Launch { tasks: vec![] }).unwrap(), total);
    }

    #[test]
    fn operation_rejects_other_kinds_of_resources() {
        let volumes = Resources::new().with(volume("a", 30));
        for wrong in [
            Operation::Reserve { resources: resources("cpus:1") },
            Operation::Unreserve { resources: resources("cpus(db):1") },
            Operation::Unreserve { resources: volumes.clone() },
            Operation::Create { volumes: reserved("disk:5") },
            Operation::Destroy { volumes: reserved("disk:5") },
            Operation::Create { volumes: volumes.with(volume("a", 30)) },
        ] {
            assert!(wrong.conversion().is_err(), "{wrong:?}");
        }
    }
}
