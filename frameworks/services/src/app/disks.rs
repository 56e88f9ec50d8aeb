//! Which disk of an agent a persistent volume uses.

use serde::{Deserialize, Serialize};
use small_code::SortIndirect;
use types::{Constraint, DiskSource, DiskSourceKind, Resource, ResourceName, Resources, Scalar};

use super::DataVolume;

/// Kind of a disk, as in Apache Mesos.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DiskKind {
    /// The disk with the work directory of the agent.
    #[default]
    Root,
    /// A directory of the agent, which several volumes can share.
    Path,
    /// A mounted file system, which has only this volume.
    Mount,
}

/// The disks that a persistent volume may use.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskChoice {
    /// Kind of the disk.
    pub kind: DiskKind,
    /// Size of the largest disk to use, in MiB. `None`: any. Only for the kind `Mount`.
    #[serde(default)]
    pub max_mib: Option<u64>,
    /// Constraints on the root directory of the disk, such as `path:LIKE:/mnt/ssd-.*`.
    #[serde(default)]
    pub constraints: Vec<String>,
}

impl DiskKind {
    fn source(self) -> Option<DiskSourceKind> {
        match self {
            DiskKind::Root => None,
            DiskKind::Path => Some(DiskSourceKind::Path),
            DiskKind::Mount => Some(DiskSourceKind::Mount),
        }
    }
}

impl DiskChoice {
    fn allows(&self, source: &DiskSource) -> bool {
        let mut constraints = self.constraints.iter();
        Some(source.kind) == self.kind.source()
            && constraints.all(|it| {
                let constraint = it.parse::<Constraint>();
                constraint.is_ok_and(|it| it.allows(source.root.as_deref(), &[]))
            })
    }
}

impl DataVolume {
    /// Returns the disks that have enough space for the volume, the best one first, with the amount to take. Empty for
    /// a volume in the work directory.
    pub(crate) fn disks(&self, available: &Resources) -> Vec<(Scalar, DiskSource)> {
        let size = Scalar::from_units(self.size_mib);
        let mut disks: Vec<(Scalar, DiskSource)> = Vec::new();
        for resource in available {
            let disk = resource.disk.as_ref();
            let source = disk.and_then(|disk| disk.source.as_ref());
            let Some(source) = source.filter(|source| self.disk.allows(source)) else {
                continue;
            };
            if resource.is_persistent_volume() {
                continue;
            }
            let amount = resource.value.as_scalar().unwrap_or_default();
            match disks.iter_mut().find(|(_, known)| known == source) {
                Some((sum, _)) => *sum += amount,
                None => disks.push((amount, source.clone())),
            }
        }
        let max = self.disk.max_mib.map_or(Scalar::MAX, Scalar::from_units);
        match self.disk.kind {
            // The smallest one: a volume has the whole disk.
            DiskKind::Mount => {
                disks.retain(|(amount, _)| (size..=max).contains(amount));
                disks.sort_indirect_by_key(|(amount, _)| *amount);
            }
            DiskKind::Root | DiskKind::Path => {
                disks.retain(|(amount, _)| *amount >= size);
                disks.sort_indirect_by_key(|(amount, _)| std::cmp::Reverse(*amount));
                disks.iter_mut().for_each(|(amount, _)| *amount = size);
            }
        }
        disks
    }

    /// Returns the unreserved space to request for the volume from an agent. `None`: it has no suitable disk.
    pub(crate) fn space(&self, available: &Resources) -> Option<Resource> {
        if self.disk.kind == DiskKind::Root {
            return Some(Resource::scalar(ResourceName::DISK, Scalar::from_units(self.size_mib)));
        }
        let (amount, source) = self.disks(available).into_iter().next()?;
        Some(Resource::on_disk(source, amount))
    }

    /// Returns a disk that no agent has, to request the kind of the volume.
    pub(crate) fn missing_disk(&self) -> Option<Resource> {
        let source =
            DiskSource { root: None, ..DiskSource::directory(self.disk.kind.source()?, "") };
        Some(Resource::on_disk(source, Scalar::from_units(self.size_mib)))
    }

    /// Returns whether an existing volume can be changed into this one. Its path can change, and also its size, unless
    /// it has a whole disk.
    pub(crate) fn continues(&self, before: &DataVolume) -> bool {
        let keeps_size = self.disk.kind == DiskKind::Mount;
        let size_mib = if keeps_size { self.size_mib } else { before.size_mib };
        let same = DataVolume { size_mib, path: before.path.clone(), ..self.clone() };
        same == *before
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn volume(kind: DiskKind, size_mib: u64) -> DataVolume {
        DataVolume {
            name: "data".to_owned(),
            path: "data".to_owned(),
            size_mib,
            disk: DiskChoice {
                kind,
                max_mib: (kind == DiskKind::Mount).then_some(500),
                constraints: vec!["path:LIKE:/mnt/ssd-.+".to_owned()],
            },
        }
    }

    fn agent() -> Resources {
        let disk = |kind, root: &str, mib| {
            let source = DiskSource::directory(kind, root);
            Resource::on_disk(source, Scalar::from_units(mib))
        };
        let mut all = Resources::new().disk_mib(9_000);
        for resource in [
            disk(DiskSourceKind::Mount, "/mnt/ssd-1", 900),
            disk(DiskSourceKind::Mount, "/mnt/ssd-2", 400),
            disk(DiskSourceKind::Mount, "/mnt/ssd-3", 300),
            disk(DiskSourceKind::Mount, "/mnt/hdd-1", 250),
            disk(DiskSourceKind::Path, "/mnt/ssd-4", 700),
            disk(DiskSourceKind::Path, "/mnt/ssd-5", 800),
        ] {
            all.insert(resource).unwrap();
        }
        all
    }

    #[test]
    fn volume_gets_the_best_disk_of_its_kind() {
        let disks = |kind, size| -> Vec<(u64, String)> {
            let found = volume(kind, size).disks(&agent()).into_iter();
            found.map(|(amount, source)| (amount.units(), source.root.unwrap())).collect()
        };
        let at = |amount, root: &str| (amount, root.to_owned());
        assert_eq!(disks(DiskKind::Mount, 200), [at(300, "/mnt/ssd-3"), at(400, "/mnt/ssd-2")]);
        assert_eq!(disks(DiskKind::Mount, 600), []);
        assert_eq!(disks(DiskKind::Path, 750), [at(750, "/mnt/ssd-5")]);
        assert_eq!(disks(DiskKind::Root, 1), []);
        let space = |kind, size| volume(kind, size).space(&agent()).map(|it| it.to_string());
        assert_eq!(space(DiskKind::Root, 7).unwrap(), "disk:7");
        assert!(space(DiskKind::Path, 7).unwrap().contains("/mnt/ssd-5"));
        assert_eq!(space(DiskKind::Mount, 600), None);
    }

    #[test]
    fn volumes_can_have_another_path_and_without_a_disk_another_size() {
        for (kind, can_change) in
            [(DiskKind::Root, true), (DiskKind::Path, true), (DiskKind::Mount, false)]
        {
            let before = volume(kind, 100);
            assert!(before.continues(&before));
            for size in [50, 200] {
                assert_eq!(volume(kind, size).continues(&before), can_change);
            }
            let elsewhere = DataVolume { path: "/var/lib/data".to_owned(), ..before.clone() };
            assert!(elsewhere.continues(&before));
            let other = DataVolume { name: "other".to_owned(), ..before.clone() };
            assert!(!other.continues(&before));
        }
    }
}
