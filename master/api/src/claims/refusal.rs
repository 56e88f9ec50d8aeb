//! Reasons why the master refuses a claim, a change of a volume, or a mount.

use serde::{Deserialize, Serialize};
use types::{InvalidMount, ResourceName, Role, Scalar, TaskId};

use super::{LeftData, VolumeState};
use crate::services::{PortOfMachines, PortUser};

/// The reason why a claim, a change of a volume, or a mount is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages explain the fields")]
pub enum Refusal {
    /// A daemon, another framework or another role has the port.
    #[error("the port {port} {}", user.refusal())]
    Port { port: PortOfMachines, user: PortUser },
    /// The role, or one above it, would use more than its limit.
    #[error(
        "the role {role} has a limit of {name}:{limit}, of which its tasks, reservations and volumes use {name}:{used}, so it \
         cannot get {name}:{more} more: release some (see `tepui admin reservations {role}`), or ask an operator to raise the \
         limit with `tepui admin quota {role}`"
    )]
    OverLimit { role: Role, name: ResourceName, limit: Scalar, used: Scalar, more: Scalar },
    /// A name or a path is invalid.
    #[error(transparent)]
    Invalid(#[from] InvalidMount),
    /// No volume has the name.
    #[error(
        "the role {role} has no volume {name}: create it with `tepui volumes {name} --create --role={role}`"
    )]
    Unknown { role: Role, name: String },
    /// No volume has the name, but one has had it.
    #[error(
        "the volume {name} was renamed to {now}: use that name, undo the rename with `tepui volumes {now} \
         --rename={name}`, or create an empty volume with `tepui volumes {name} --create` or `tepui compose up \
         --new-volumes`"
    )]
    Renamed { name: String, now: String },
    /// The volume with the id of a mount no longer has a place in its role.
    #[error(
        "the volume {name} was abandoned or deleted: see `tepui volumes`, and deploy again to use the one that has the name now. \
         For an empty one, use `tepui compose up --new-volumes`, or first `tepui volumes {name} --create`"
    )]
    Replaced { name: String },
    /// Another volume has the name.
    #[error(
        "the volume {name} exists on {host}: choose another name, or rename it with `tepui volumes {name} --rename=NEW`"
    )]
    NameTaken { name: String, host: String },
    /// The persistent volume that is to get a name does not exist in the role, or has another name.
    #[error(
        "the volume with the id {id} cannot become {name}, because its role does not have it, or it has another name: see \
         `tepui volumes`"
    )]
    NotAdoptable { name: String, id: String },
    /// A project would get a new volume, and stop using one with data.
    #[error("{0}")]
    LeavesData(LeftData),
    /// Tasks cannot start with the volume.
    #[error("{}", not_ready(name, host, *state))]
    NotReady { name: String, host: String, state: VolumeState },
    /// The volume is on another machine than the task.
    #[error("the volume {name} is on {host}, so tasks that mount it have to run there")]
    Elsewhere { name: String, host: String },
    /// No volume with the name is on the chosen machine.
    #[error("the volume {name} is not on {host}, but on {}", hosts.join(" and "))]
    NotOnHost { name: String, host: String, hosts: Vec<String> },
    /// The volume belongs to another user of the operating system.
    #[error(
        "the volume {name} belongs to the user {owner}, so tasks of {user} cannot mount it: add --run-as={owner}, or use \
         another volume"
    )]
    OtherUser { name: String, owner: String, user: String },
    /// The volume does not belong to the project that deletes it.
    #[error(
        "the volume {name} does not belong to the project {project}: `tepui volumes {name} --destroy` deletes it"
    )]
    OtherProject { name: String, project: String },
    /// An operation of Mesos would delete a named volume.
    #[error(
        "the volume has the name {name}, so only a deletion by name deletes it: use `tepui volumes {name} --destroy`"
    )]
    HasName { name: String },
    /// Tasks mount the volume that is to be deleted.
    #[error("the volume {name} is in use: end {} first", tasks_text(tasks))]
    InUse { name: String, tasks: Vec<TaskId> },
    /// Volumes on different machines are connected by the services that mount them. Each pair is a name and a host.
    #[error(
        "{} would have to run on one machine, but the volume {} is on {}, and {} is on {}: move one of them (see \"Moving a \
         volume\" in docs/VOLUMES.md), or do not mount both",
        services.join(", "), one.0, one.1, other.0, other.1
    )]
    Apart { services: Vec<String>, one: (String, String), other: (String, String) },
    /// A constraint excludes the machine of an existing volume.
    #[error(
        "the constraint {constraint} of {service} excludes {host}, which has its volume {name}: remove the constraint, or move \
         the data (see \"Moving a volume\" in docs/VOLUMES.md)"
    )]
    Excluded { service: String, constraint: String, name: String, host: String },
    /// No machine satisfies the constraints of all services that a new volume connects.
    #[error(
        "no machine for the volume {name} satisfies {}: change the constraints, or add such a machine",
        constraints.join(" and ")
    )]
    NoMachine { name: String, constraints: Vec<String> },
    /// No suitable machine has enough of a resource. `most`: the amount of the best one.
    #[error(
        "the volume {name} and its services need {resource}:{needed} on one machine, but at most {resource}:{most} is \
         available: request less, or make room"
    )]
    NoRoom { name: String, resource: ResourceName, needed: Scalar, most: Scalar },
    /// The files of a volume without a limit take more space than the role could reserve.
    #[error(
        "the files of the volume {name} take more space than the role {role} or the disk of {host} has left, so the role gets \
         no new volumes: delete files, or raise the limit with `tepui admin quota {role}`"
    )]
    Outgrown { role: Role, name: String, host: String },
    /// No agent that takes tasks supports named volumes, or the one with this host name does not.
    #[error("{}", unsupported(host.as_deref()))]
    Unsupported { host: Option<String> },
    /// The master has just started, and agents may still report volumes.
    #[error("the master has just started, and waits for its agents: try again in a moment")]
    NotYet,
    /// The client lacks a permission, or the request contradicts itself.
    #[error("{0}")]
    Denied(String),
    /// The agent or the registry could not make the change.
    #[error("{0}")]
    Failed(String),
}

impl Refusal {
    /// Returns whether the same request is likely to succeed in a few seconds.
    pub fn is_temporary(&self) -> bool {
        matches!(self, Refusal::NotYet)
    }
}

fn tasks_text(tasks: &[TaskId]) -> String {
    match tasks {
        [] => "its tasks".to_owned(),
        [one] => format!("the task {one}"),
        [first, others @ ..] => format!("the task {first} and {} more", others.len()),
    }
}

fn unsupported(host: Option<&str>) -> String {
    match host {
        Some(host) => format!("the agent on {host} does not support named volumes: upgrade it"),
        None => "no active agent supports named volumes: start or upgrade one".to_owned(),
    }
}

fn not_ready(name: &str, host: &str, state: VolumeState) -> String {
    let command = format!("tepui volumes {name}");
    match state {
        VolumeState::Ready | VolumeState::Away => format!(
            "the volume {name} is on {host}, which is away: wait for it, or free the name with `{command} --rename=NEW`"
        ),
        VolumeState::MachineRemoved => format!(
            "the volume {name} was on {host}, which was removed: start an agent with its work directory, or give the data up \
             with `{command} --destroy`"
        ),
        VolumeState::Missing => format!(
            "the files of the volume {name} are missing on {host}: restore them, or give them up with `{command} --destroy`"
        ),
        VolumeState::Stale => format!(
            "{host} has an older copy of the volume {name}: restore the newer one, or accept this one with `{command} \
             --use={host}`"
        ),
        VolumeState::Duplicate => format!(
            "several machines have a volume {name}: compare them with `{command}`, and choose one with `{command} --use=HOST`"
        ),
    }
}
