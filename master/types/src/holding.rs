//! Reservations and volumes that frameworks and operators have made on an agent.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{DiskInfo, FrameworkId, Persistence, Reservation, ReservationKind, Resource};
use crate::{ResourceError, ResourceName, Resources, Scalar, Value, Volume, VolumeMode};

/// A persistent volume, or resources with the same dynamic reservation, with their history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holding {
    /// The volume, or all other resources with this reservation.
    pub resources: Resources,
    /// Framework that made the reservation or volume. `None`: an operator, or unknown.
    #[serde(default)]
    pub framework_id: Option<FrameworkId>,
    /// Time of its creation, in milliseconds since 1970. `None`: unknown.
    #[serde(default)]
    pub since_ms: Option<u64>,
    /// When a task last started or ended that uses it, in milliseconds since 1970. `None`: never.
    #[serde(default)]
    pub used_ms: Option<u64>,
    /// What is known of the files of a volume.
    #[serde(default)]
    pub files: VolumeFiles,
    /// Name and history of a volume. `None`: it has no name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<crate::VolumeLabel>,
}

/// The files of a persistent volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum VolumeFiles {
    /// No task has used the volume yet, so there is no directory.
    #[default]
    Unused,
    /// The directory exists. Contains the size of all files in bytes, or `None` if it is unknown.
    Present(Option<u64>),
    /// The directory does not exist any more, or its disk is not mounted.
    Missing,
}

/// Identifies a holding: its reservations, and the volume. `None`: it is not a volume.
type Key = (Vec<Reservation>, Option<Box<DiskInfo>>);

fn key(resource: &Resource) -> Key {
    let volume = resource.disk.clone().filter(|disk| disk.persistence.is_some());
    (resource.reservations.clone(), volume)
}

impl Holding {
    /// Returns the holdings in the total resources of an agent, without their history.
    pub fn all(total: &Resources) -> Vec<Holding> {
        Self::update(&[], total, None, None)
    }

    /// Returns the holdings after the total resources of an agent have changed. Those in `before`
    /// keep their history. The others belong to `framework_id` since `now_ms`.
    pub fn update(
        before: &[Holding],
        total: &Resources,
        framework_id: Option<&FrameworkId>,
        now_ms: Option<u64>,
    ) -> Vec<Holding> {
        let mut known: BTreeMap<Key, &Holding> = BTreeMap::new();
        for holding in before {
            if let Some(first) = holding.resources.iter().next() {
                known.insert(key(first), holding);
            }
        }
        let mut found: BTreeMap<Key, Resources> = BTreeMap::new();
        for resource in total.0.iter().filter(|resource| resource.is_held()) {
            let resources = found.entry(key(resource)).or_default();
            resources.add_valid(resource.clone());
        }
        let holding = |(key, resources)| match known.get(&key) {
            Some(known) => Holding { resources, ..Holding::clone(known) },
            None => Holding {
                resources,
                framework_id: framework_id.cloned(),
                since_ms: now_ms,
                used_ms: None,
                files: VolumeFiles::Unused,
                label: None,
            },
        };
        found.into_iter().map(holding).collect()
    }

    /// Returns the persistent volume. `None`: the holding is a reservation.
    pub fn volume(&self) -> Option<&Resource> {
        let first = self.resources.iter().next();
        first.filter(|resource| resource.is_persistent_volume())
    }

    /// Returns whether this is the same volume.
    pub fn is_volume(&self, volume: &Resource) -> bool {
        self.volume().is_some_and(|own| key(own) == key(volume))
    }

    /// Returns whether this is the volume with this id in this role.
    pub fn has_id(&self, role: &crate::Role, id: &str) -> bool {
        let volume = self.volume();
        volume.is_some_and(|it| {
            it.persistence_id() == Some(id) && it.reservation_role() == Some(role)
        })
    }

    /// Returns whether some resources include a part of this holding.
    pub fn is_used_by(&self, resources: &Resources) -> bool {
        let Some(own) = self.resources.iter().next().map(key) else {
            return false;
        };
        resources.iter().any(|resource| key(resource) == own)
    }
}

impl Resource {
    /// Describes a persistent volume of `mib` MiB in reserved disk space. `path` is its path in the
    /// container: absolute, or relative to the sandbox. Tasks can mount it at other paths, too.
    ///
    /// # Errors
    ///
    /// Fails when the id cannot be the name of a directory, or the path leads out of the sandbox.
    pub fn persistent_volume(
        id: impl Into<String>,
        mib: u64,
        path: impl Into<String>,
        reservation: Reservation,
    ) -> Result<Resource, ResourceError> {
        let disk = DiskInfo {
            persistence: Some(Persistence {
                id: id.into(),
                principal: reservation.principal.clone(),
            }),
            volume: Some(Volume {
                mode: VolumeMode::ReadWrite,
                container_path: path.into(),
                host_path: None,
            }),
            source: None,
        };
        let volume = Resource {
            disk: Some(Box::new(disk)),
            reservations: vec![reservation],
            ..Resource::scalar(ResourceName::DISK, Scalar::from_units(mib))
        };
        volume.validate()?;
        Ok(volume)
    }

    /// Returns the id of a persistent volume. `None`: the resource is not one.
    pub fn persistence_id(&self) -> Option<&str> {
        let persistence = self.disk.as_ref()?.persistence.as_ref()?;
        Some(&persistence.id)
    }

    /// Returns an amount of the disk space from which a volume was created: on the same disk, with the same
    /// reservations.
    #[must_use]
    pub fn space(&self, amount: Scalar) -> Resource {
        Resource { value: Value::Scalar(amount), ..self.without_volume() }
    }

    /// Returns whether an operation has reserved the resource, or made a volume of it.
    pub fn is_held(&self) -> bool {
        let is_dynamic = |it: &Reservation| it.kind == ReservationKind::Dynamic;
        self.is_persistent_volume() || self.reservations.iter().any(is_dynamic)
    }

    /// Returns the resource as the agent was configured: without dynamic reservations and volume.
    fn as_configured(&self) -> Resource {
        let mut plain = self.without_volume();
        plain.reservations.retain(|it| it.kind == ReservationKind::Static);
        plain
    }

    /// Returns the disk space from which a volume was created.
    pub(crate) fn without_volume(&self) -> Resource {
        let mut disk = self.clone();
        disk.shared = false;
        if let Some(info) = &mut disk.disk {
            info.persistence = None;
            info.volume = None;
        }
        disk.disk = disk.disk.filter(|info| info.source.is_some());
        disk
    }
}

impl Resources {
    /// Returns the resources that operations have reserved or made volumes of.
    pub fn held(&self) -> Resources {
        self.filter(Resource::is_held)
    }

    /// Returns the resources as the agent was configured: without dynamic reservations and volumes.
    pub fn as_configured(&self) -> Resources {
        Resources::from_valid(self.0.iter().map(Resource::as_configured).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Role;

    fn reserved(text: &str, role: &str) -> Resources {
        let reservation = Reservation::dynamic(Role::new(role).unwrap(), None);
        let plain: Resources = text.parse().unwrap();
        plain.push_reservation(&reservation).unwrap()
    }

    fn volume(id: &str, path: &str) -> Resources {
        let reservation = Reservation::dynamic(Role::new("db").unwrap(), None);
        let volume = Resource::persistent_volume(id, 10, path, reservation);
        Resources::new().with(volume.unwrap())
    }

    #[test]
    fn holdings_keep_their_history() {
        let framework = FrameworkId::new("f").unwrap();
        let plain: Resources = "cpus:4;cpus(static):1;disk:90".parse().unwrap();
        let total = &plain + &reserved("cpus:1;mem:5", "db") + &volume("a", "data");
        let mut first = Holding::update(&[], &total, Some(&framework), Some(7));
        assert_eq!(first.len(), 2);
        assert_eq!(first[0].resources, reserved("cpus:1;mem:5", "db"));
        assert_eq!(first[1].volume().unwrap().name, ResourceName::DISK);
        assert!(first[1].is_used_by(&volume("a", "/elsewhere")));
        assert!(!first[0].is_used_by(&volume("a", "data")));
        first[0].used_ms = Some(8);
        let total = &plain + &reserved("mem:5", "db") + &reserved("cpus:1", "web");
        let then = Holding::update(&first, &total, None, Some(9));
        let history = |it: &Holding| (it.framework_id.is_some(), it.since_ms, it.used_ms);
        let histories: Vec<_> = then.iter().map(history).collect();
        assert_eq!(histories, [(true, Some(7), Some(8)), (false, Some(9), None)]);
    }

    #[test]
    fn configured_resources_follow_from_the_total() {
        let total: Resources = "cpus:4;cpus(a):1;disk:90".parse().unwrap();
        let held = reserved("cpus:2;disk:5", "db") + &volume("a", "data");
        assert_eq!((&total + &held).held(), held);
        let configured: Resources = "cpus:6;cpus(a):1;disk:105".parse().unwrap();
        assert_eq!((&total + &held).as_configured(), configured);
    }
}
