//! Claims of a role for what outlives its apps: ports of all machines, and volumes with names.
//!
//! A scheduler sends a [`Claim`](crate::master::Claim) before it stores apps. The master grants all of it or nothing.
//! Tasks then refer to a volume with a [`VolumeMount`], and do not consume it, so any number of them can mount it.

mod refusal;
mod successors;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use types::{AgentId, Constraint, FrameworkId, Resources, Role, Scalar, TaskId};
use types::{VolumeLabel, VolumeMount, VolumeService, VolumeWriter};

pub use crate::services::PortOfMachines;
pub use refusal::Refusal;
pub use successors::LeftData;

/// The content of a claim.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Wanted {
    /// Role of the tasks. Its volumes are in [`Role::for_volumes`].
    pub role: Role,
    /// Framework that sends the claim. `None`: a command does, which cannot claim ports.
    pub framework_id: Option<FrameworkId>,
    /// Compose project that owns new volumes. `None`: only a deletion by name deletes them.
    pub project: Option<String>,
    /// User of the operating system that runs the tasks, and owns new volumes. `None`: the user of the agent.
    pub user: Option<String>,
    /// Ports to publish. The framework resolves conflicts among its own services.
    pub ports: Vec<PortOfMachines>,
    /// Volumes to use.
    pub volumes: Vec<WantedVolume>,
    /// Services that mount the volumes. They determine the machines of new ones.
    pub mounters: Vec<Mounter>,
    /// Names of other volumes that the project still uses, or has left earlier. Its remaining ones count as left now.
    pub retained: Vec<String>,
    /// Allows a new volume although one with data has had its name, or the project leaves one with data.
    pub allows_new_volumes: bool,
    /// Returns the result without a change. New volumes then have an empty id.
    pub dry_run: bool,
}

impl Wanted {
    /// Creates an empty claim.
    pub fn new(role: Role) -> Wanted {
        Wanted { role, ..Wanted::default() }
    }
}

/// A volume in a claim.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct WantedVolume {
    /// Name of the volume.
    pub name: String,
    /// Action if no volume has the name.
    pub source: VolumeSource,
    /// Maximum size of the files in MiB. An existing volume grows to it, and never shrinks. `None`: a new volume has no
    /// limit.
    pub size: Option<Scalar>,
    /// Paths at which the project mounts the volume.
    pub paths: Vec<String>,
    /// Value of [`VolumeLabel::services`].
    pub services: BTreeSet<VolumeService>,
    /// Value of [`VolumeLabel::origin`] for a new volume.
    pub origin: Option<String>,
    /// Services that will write to the volume, for [`VolumeLabel::writers`].
    pub writers: Vec<VolumeWriter>,
}

impl WantedVolume {
    /// Describes a volume without a limit, which is created if it is missing.
    pub fn new(name: impl Into<String>) -> WantedVolume {
        WantedVolume { name: name.into(), ..WantedVolume::default() }
    }
}

/// Action of a claim if no volume has the name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum VolumeSource {
    /// Creates an empty volume.
    #[default]
    Create,
    /// Uses the volume of a role above, or fails.
    Existing,
    /// Gives the name to a persistent volume of the role. Its files, size and reservation are unchanged.
    Adopt {
        /// Agent that has the volume.
        agent_id: AgentId,
        /// Id of the persistent volume.
        id: String,
    },
}

/// Tasks that mount volumes, and thus run on their machine: a service, or one instance with volumes of its own.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Mounter {
    /// Name of the service. Constraints such as `hostname:UNIQUE` apply among mounters with the same one.
    pub service: String,
    /// Names of volumes in the claim.
    pub volumes: Vec<String>,
    /// Rules for the machine.
    pub constraints: Vec<Constraint>,
    /// CPUs and memory of the tasks.
    pub need: Resources,
}

impl Mounter {
    /// Describes a service without volumes and constraints.
    pub fn new(service: impl Into<String>) -> Mounter {
        Mounter { service: service.into(), ..Mounter::default() }
    }
}

/// A change of a named volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum VolumeChange {
    /// Gives the volume another name, also while its machine is away. An abandoned volume is usable again.
    Rename(String),
    /// Renames the volume to `NAME.abandoned-TIME`, so that a new one can take its place. Volumes that belong together
    /// get the same text for the time.
    Abandon(String),
    /// Accepts the files on one machine as the valid ones, and abandons all other volumes with the name.
    Use {
        /// Host name or id of the agent.
        host: String,
    },
    /// Limits the volume to this size in MiB.
    Resize(Scalar),
    /// Deletes the volume and its files.
    Delete {
        /// Project to which the volume has to belong. `None`: any.
        project: Option<String>,
    },
}

/// Whether tasks can start with a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum VolumeState {
    /// Tasks can start.
    Ready,
    /// The agent is not connected.
    Away,
    /// The agent was removed from the cluster, and no other one has the volume.
    MachineRemoved,
    /// The agent does not have the files.
    Missing,
    /// The agent has an older copy: fewer tasks have started on it than the masters have recorded.
    Stale,
    /// Another volume of the role has the same name.
    Duplicate,
}

/// A volume with a name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NamedVolume {
    /// Role of the volume. Tasks of this role and of those below it can mount it.
    pub role: Role,
    /// Id of the persistent volume. Only copies of it have the same one.
    pub id: String,
    /// Agent that has the files.
    pub agent_id: AgentId,
    /// Host name of the agent.
    pub hostname: String,
    /// Name and history.
    pub label: VolumeLabel,
    /// Reserved disk space in MiB.
    pub size: Scalar,
    /// Size of the files at the last measurement. `None`: unknown.
    pub used_bytes: Option<u64>,
    /// Whether tasks can start with it.
    pub state: VolumeState,
    /// Tasks that mount it and have not ended.
    pub tasks: Vec<TaskId>,
}

impl NamedVolume {
    /// Describes a ready volume without tasks. `machine`: id and host name of its agent.
    pub fn new(
        role: Role,
        id: impl Into<String>,
        machine: (AgentId, String),
        label: VolumeLabel,
    ) -> NamedVolume {
        let (agent_id, hostname) = machine;
        NamedVolume {
            role,
            id: id.into(),
            agent_id,
            hostname,
            label,
            size: Scalar::default(),
            used_bytes: None,
            state: VolumeState::Ready,
            tasks: Vec::new(),
        }
    }

    /// Returns the name of the volume.
    pub fn name(&self) -> &str {
        &self.label.name
    }

    /// Returns whether a task has ever started with the volume.
    pub fn has_data(&self) -> bool {
        self.label.starts > 0
    }

    /// Returns whether the volume has no limit, and its files take more than is reserved for it.
    pub fn is_outgrown(&self) -> bool {
        !self.label.is_limited && self.used_bytes.is_some_and(|it| it >> 20 > self.size.units())
    }

    /// Returns the constraint for tasks that mount the volume.
    pub fn constraint(&self) -> Constraint {
        Constraint::on_agent(&self.agent_id)
    }

    /// Checks that tasks can start with the volume.
    ///
    /// # Errors
    /// The volume is not [ready](VolumeState::Ready).
    pub fn check_ready(&self) -> Result<(), Refusal> {
        if self.state == VolumeState::Ready {
            return Ok(());
        }
        Err(Refusal::NotReady {
            name: self.label.name.clone(),
            host: self.hostname.clone(),
            state: self.state,
        })
    }

    /// Checks that a task of this user may mount the volume. `None`: the user of the agent.
    ///
    /// # Errors
    /// The volume belongs to another user.
    pub fn check_user(&self, user: Option<&str>) -> Result<(), Refusal> {
        if self.label.allows(user) {
            return Ok(());
        }
        Err(Refusal::OtherUser {
            name: self.label.name.clone(),
            owner: self.label.user.clone().unwrap_or_default(),
            user: user.unwrap_or_default().to_owned(),
        })
    }
}

/// The named volumes that a client may see.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct VolumeList {
    /// Version of the list. Changes of `tasks`, `used_bytes` and of a positive number of `starts` keep it.
    pub version: u64,
    /// The volumes, by role and name.
    pub volumes: Vec<NamedVolume>,
}

impl VolumeList {
    /// Creates a list.
    pub fn new(version: u64, volumes: Vec<NamedVolume>) -> VolumeList {
        VolumeList { version, volumes }
    }
}

/// Returns the volume that a task of `role` gets for a mount. By name, that of the nearest role is found.
///
/// # Errors
/// The role has no such volume, or the one with the id of the mount was abandoned or deleted.
pub fn find<'a>(
    volumes: impl IntoIterator<Item = &'a NamedVolume>,
    role: &Role,
    mount: &VolumeMount,
) -> Result<&'a NamedVolume, Refusal> {
    let role = role.for_volumes();
    let is_meant = |volume: &&NamedVolume| match &mount.id {
        Some(id) => volume.id == *id && !volume.label.is_abandoned,
        None => volume.label.name == mount.name,
    };
    let own = Vec::from_iter(volumes.into_iter().filter(|it| role.is_within(&it.role)));
    let name = mount.name.clone();
    let had_name =
        |it: &&NamedVolume| !it.label.is_abandoned && it.label.former_names.contains(&name);
    match own.iter().copied().filter(is_meant).max_by_key(|volume| volume.role.as_str().len()) {
        Some(volume) => Ok(volume),
        None if mount.id.is_some() => Err(Refusal::Replaced { name }),
        None => match own.into_iter().find(had_name) {
            Some(renamed) => Err(Refusal::Renamed { now: renamed.name().to_owned(), name }),
            None => Err(Refusal::Unknown { role, name }),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mount_finds_the_nearest_role_or_exactly_its_id() {
        let volume = |role: &str, name: &str, id: &str| {
            let machine = ("a".parse().unwrap(), "n1".to_owned());
            NamedVolume::new(role.parse().unwrap(), id, machine, VolumeLabel::new(name))
        };
        let mut volumes = [
            volume("shop", "data", "1"),
            volume("shop/dev", "data", "2"),
            volume("services", "data", "3"),
            volume("shop", "data.abandoned-2026-12-26", "4"),
        ];
        volumes[3].label.is_abandoned = true;
        let found = |role: &str, id: Option<&str>| {
            let mut mount = VolumeMount::new("data", "/data");
            mount.id = id.map(str::to_owned);
            find(&volumes, &role.parse().unwrap(), &mount).ok().map(|it| it.id.as_str())
        };
        assert_eq!(found("shop/dev/ada", None), Some("2"));
        assert_eq!(found("shop/prod", None), Some("1"));
        assert_eq!(found("*", None), Some("3"));
        assert_eq!(found("shopping", None), None);
        assert_eq!(found("shop/dev", Some("1")), Some("1"));
        assert_eq!(found("shop", Some("2")), None);
        assert_eq!(found("shop", Some("4")), None);
        volumes[0].label.rename("files".to_owned());
        let renamed = find(&volumes, &volumes[0].role, &VolumeMount::new("data", "/data"));
        assert!(matches!(renamed, Err(Refusal::Renamed { now, .. }) if now == "files"));
    }
}
