//! Disks and persistent volumes.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};

use serde::{Deserialize, Serialize};

use crate::Labels;

/// Properties of a disk resource that is more than an amount of space.
///
/// Comparisons ignore `volume` and the principal, as in Apache Mesos: a task can mount a persistent
/// volume at another path than the one at which it was created.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct DiskInfo {
    /// Set for a persistent volume, which is kept after its task has ended.
    pub persistence: Option<Persistence>,
    /// Mount of the volume in a container.
    pub volume: Option<Volume>,
    /// Device of the disk. `None`: the work directory of the agent.
    pub source: Option<DiskSource>,
}

/// Identity of a persistent volume.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Persistence {
    /// Id of the volume, unique for its role and agent.
    pub id: String,
    /// Principal that created the volume. `None`: unknown.
    pub principal: Option<String>,
}

/// A mount of a volume in a container.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Volume {
    /// Whether the container may write to the volume.
    pub mode: VolumeMode,
    /// Path in the container: absolute, or relative to the sandbox.
    pub container_path: String,
    /// Path on the agent, for a volume that mounts an existing directory.
    pub host_path: Option<String>,
}

/// Access mode of a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum VolumeMode {
    /// Read and write access.
    ReadWrite,
    /// Read-only access.
    ReadOnly,
}

/// Device of a disk.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct DiskSource {
    /// Kind of device.
    pub kind: DiskSourceKind,
    /// Root directory, for the kinds `Path` and `Mount`.
    pub root: Option<String>,
    /// Id assigned by the storage provider.
    pub id: Option<String>,
    /// Profile with which the storage provider created it.
    pub profile: Option<String>,
    /// Name of the storage provider.
    pub vendor: Option<String>,
    /// Additional information from the storage provider.
    pub metadata: Labels,
}

/// Kind of a disk device.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum DiskSourceKind {
    /// A directory. Its space can be divided.
    Path,
    /// A mounted file system, allocated as a whole.
    Mount,
    /// A block device, allocated as a whole.
    Block,
    /// Storage not yet converted to one of the other kinds. Allocated as a whole if it has an id.
    Raw,
}

impl DiskSource {
    /// Describes a disk of the kind `Path` or `Mount` by its root directory.
    pub fn directory(kind: DiskSourceKind, root: impl Into<String>) -> Self {
        Self {
            kind,
            root: Some(root.into()),
            id: None,
            profile: None,
            vendor: None,
            metadata: Labels::new(),
        }
    }
}

impl PartialEq for DiskInfo {
    fn eq(&self, other: &Self) -> bool {
        self.identity() == other.identity()
    }
}

impl Eq for DiskInfo {}

impl PartialOrd for DiskInfo {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for DiskInfo {
    fn cmp(&self, other: &Self) -> Ordering {
        self.identity().cmp(&other.identity())
    }
}

impl Hash for DiskInfo {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.identity().hash(state);
    }
}

impl DiskInfo {
    /// Returns the properties that distinguish disks: the id of the volume, and the device.
    fn identity(&self) -> (Option<&str>, Option<&DiskSource>) {
        let volume = self.persistence.as_ref().map(|volume| volume.id.as_str());
        (volume, self.source.as_ref())
    }

    /// Returns whether the disk is a mounted file system, which is allocated as a whole.
    pub fn is_mount(&self) -> bool {
        let source = self.source.as_ref();
        source.is_some_and(|source| source.kind == DiskSourceKind::Mount)
    }

    /// Returns whether two disks with the same description can be merged into a larger one.
    pub(crate) fn is_divisible(&self) -> bool {
        let whole = self.source.as_ref().is_some_and(|source| match source.kind {
            DiskSourceKind::Path => false,
            DiskSourceKind::Mount | DiskSourceKind::Block => true,
            DiskSourceKind::Raw => source.id.is_some(),
        });
        self.persistence.is_none() && !whole
    }

    /// Returns all strings, to check their sizes.
    pub(crate) fn texts(&self) -> impl Iterator<Item = &str> {
        let persistence = self.persistence.iter();
        let persistence = persistence.flat_map(|p| [Some(&p.id), p.principal.as_ref()]);
        let volume = self.volume.iter();
        let volume = volume.flat_map(|v| [Some(&v.container_path), v.host_path.as_ref()]);
        let source = self.source.iter().flat_map(|s| [&s.root, &s.id, &s.profile, &s.vendor]);
        let source = source.map(Option::as_ref);
        persistence.chain(volume).chain(source).flatten().map(String::as_str)
    }
}

impl fmt::Display for DiskSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.kind {
            DiskSourceKind::Path => "PATH",
            DiskSourceKind::Mount => "MOUNT",
            DiskSourceKind::Block => "BLOCK",
            DiskSourceKind::Raw => "RAW",
        })?;
        match (&self.root, &self.id) {
            (Some(root), _) => write!(f, ":{root}"),
            (None, Some(id)) => write!(f, "({id})"),
            (None, None) => Ok(()),
        }
    }
}

impl fmt::Display for DiskInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut comma = "";
        if let Some(source) = &self.source {
            write!(f, "{source}")?;
            comma = ",";
        }
        if let Some(persistence) = &self.persistence {
            write!(f, "{comma}{}", persistence.id)?;
            comma = ",";
        }
        if let Some(volume) = &self.volume {
            let mode = match volume.mode {
                VolumeMode::ReadWrite => "rw",
                VolumeMode::ReadOnly => "ro",
            };
            write!(f, "{comma}{}:{mode}", volume.container_path)?;
        }
        Ok(())
    }
}
