//! Reasons for rejecting requests.

use std::fmt;

use api::claims::{LeftData, Refusal};
use sdk::placement::Impossible;
use sdk::server::CodedError;

use super::{APPS_MAX, Unmountable};
use crate::app::Flaws;
use crate::deployment::DeploymentId;
use crate::path::PathId;
use crate::version::{BadVersion, Version};

/// Reason for rejecting a request.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum Refused {
    /// A definition is invalid.
    #[error("{0}")]
    Flaws(#[from] Flaws),
    /// The app does not exist.
    #[error("there is no app {0}")]
    NoSuchApp(PathId),
    /// The group does not exist.
    #[error("there is no group {0}")]
    NoSuchGroup(PathId),
    /// The app has no such version, or too many newer ones.
    #[error("{0} has no version {1}: it may have been replaced by newer ones")]
    NoSuchVersion(PathId, Version),
    /// The text is not a version.
    #[error(transparent)]
    InvalidVersion(#[from] BadVersion),
    /// The app has only had one version.
    #[error("{0} has no earlier version that was deployed completely")]
    NoEarlierVersion(PathId),
    /// The deployment does not exist.
    #[error("there is no deployment {0}: it may have ended")]
    NoSuchDeployment(DeploymentId),
    /// An app of this ID exists already.
    #[error("the app {0} exists already")]
    Exists(PathId),
    /// A group of this ID exists already.
    #[error("the group {0} exists already: change it with PUT")]
    GroupExists(PathId),
    /// An app and a group would have the same ID, or an app would be inside another.
    #[error("{0} would be an app and a group: rename one of them")]
    Ambiguous(PathId),
    /// Deployments in progress are changing some of the apps.
    #[error("{} is being changed by deployment {}: wait for it, undo it with `tepui services rollback --deployment={}`, or change the app anyway with --force (over HTTP: ?force=true)", .apps[0], list(.deployments), .deployments[0])]
    Locked {
        /// Apps that are being changed; at least one.
        apps: Vec<PathId>,
        /// Deployments that change them.
        deployments: Vec<DeploymentId>,
    },
    /// Apps depend on each other.
    #[error("apps depend on each other: {}", circle(.0))]
    Cycle(Vec<PathId>),
    /// A dependency does not exist.
    #[error("{app} depends on {missing}, which does not exist{}", relative(.app, .missing))]
    NoDependency {
        /// App or group that has the dependency.
        app: PathId,
        /// Missing app or group.
        missing: PathId,
    },
    /// No registered agent could run the app.
    #[error("no registered agent can run {app}: {why}")]
    Impossible {
        /// ID of the app.
        app: PathId,
        /// Requirement that no agent meets.
        why: Impossible,
    },
    /// Another app publishes the port on all machines.
    #[error("port {port} is published by {app}: choose another port")]
    PortTaken {
        /// The published port.
        port: api::services::PortOfMachines,
        /// App that has the port.
        app: PathId,
    },
    /// The ports of the app cannot be published on all machines.
    #[error("could not publish the ports of {0}: {1}")]
    NotPublished(PathId, sdk::NotPublished),
    /// A persistent volume of the app would need another disk.
    #[error(
        "a persistent volume of {0} cannot change its disk: keep its type, maxSize and constraints, and its size if the type \
         is mount. To move the data, add a volume with another name, copy the files with `tepui exec`, and then \
         take the former one out of the definition"
    )]
    OtherVolumes(PathId),
    /// One change would take a persistent volume from the app and add another.
    #[error(
        "{app} would start with the empty volume {added} in place of {dropped}. Keep the name {dropped}, or make two changes: \
         first add {added} at a path of its own, and copy the files that it needs with `tepui exec`. Then take \
         {dropped} out of the definition, which keeps its data"
    )]
    RenamedVolume {
        /// ID of the app.
        app: PathId,
        /// Name of the volume that the app would no longer mount.
        dropped: String,
        /// Name of the new volume.
        added: String,
    },
    /// The app has persistent volumes, and its definition has none.
    #[error(
        "{0} has data in persistent volumes, and would start without any. Keep one of them in the definition, or first run \
         `tepui services remove {0} --keep-volumes`: then the data waits until the volumes return to the definition"
    )]
    NoVolumes(PathId),
    /// The app has persistent volumes, and its definition has only named ones.
    #[error(
        "{0} has data in persistent volumes, which a named volume does not take over. Keep them in the definition, with \
         their sizes. Or save the files with `tepui cp` while the app runs with them, delete them with `tepui services remove \
         {0} --delete-volumes --wait`, and then repeat this change"
    )]
    OnlyNamedVolumes(PathId),
    /// The master has refused a claim for named volumes, or a change of one.
    #[error(transparent)]
    Volume(#[from] Box<Refusal>),
    /// The scheduler does not know yet which volumes exist.
    #[error(
        "the scheduler waits for the master to list the volumes of its agents: see `tepui status`, and try again"
    )]
    NoVolumeList,
    /// An earlier release has created several volumes that would get the same name.
    #[error(
        "{} data for the volume {name}{}: give each its own key and `name` in the file, or run `tepui compose stop`, and \
         then `tepui services abandon INSTANCE` for each instance whose data is not needed. That keeps its files",
        have(.slots),
        .other.as_ref().map_or_else(String::new, |host| format!(", and another volume on {host} has this name"))
    )]
    SeveralVolumes {
        /// The name.
        name: String,
        /// Names of the slots that have the volumes.
        slots: Vec<String>,
        /// Machine of the volume that has the name already. `None`: the name is free.
        other: Option<String>,
    },
    /// A new named volume would take the place of one that an earlier release has created.
    #[error(
        "the new volume {name} would be empty, while {slot} has data at {path} in the volume with the key {key}: run `up` once \
         with the former key and `name`, and rename the volume with `tepui volumes OLD --rename={name}`, or start without the \
         data with `tepui compose up --new-volumes`"
    )]
    LeftVolume {
        /// Name of the new volume.
        name: String,
        /// Key of the earlier volume.
        key: String,
        /// Name of the slot that has it.
        slot: String,
        /// Path in the container.
        path: String,
    },
    /// A task cannot mount the volume with this key, because each instance of the app has its own.
    #[error(
        "each instance of {0} has a volume {1} of its own: run the command in one of them with `tepui compose exec`, or without \
         volumes with --no-volumes"
    )]
    SeparateVolumes(PathId, String),
    /// A persistent volume of the app would take the place of the named volume of its project.
    #[error(
        "{0} would start with an empty volume, while its project has data in the volume {1}: run `tepui compose up` of release \
         0.1.5 or later"
    )]
    NowNamed(PathId, String),
    /// A change such as a rollback would mount a new, empty volume where a volume with data was mounted before.
    #[error("{app} is not changed, because {left}")]
    EmptyVolume {
        /// ID of the app.
        app: PathId,
        /// The new volumes, and those with data.
        left: LeftData,
    },
    /// The instance with this number could not mount its named volumes after the change.
    #[error("{0} is not changed, because instance {1} could not start: {2}")]
    Unmountable(PathId, u32, Box<Unmountable>),
    /// The first app is to end while the second one waits until it is healthy or complete.
    #[error(
        "{1} waits for {0}, and would start without it: name both in the command, or end {1} first"
    )]
    Awaited(PathId, PathId),
    /// Two services of a Compose project would have the same name.
    #[error(
        "{app} and {other} would both have the name {name}, which can lead to only one of them, whatever their networks are: give \
         the name to one of them in the file, and run `tepui compose up` for both. If {other} is no longer needed, end it with \
         `tepui compose down SERVICE` or `up --remove-orphans`"
    )]
    SharedName {
        /// The name.
        name: String,
        /// ID of the app that changes.
        app: PathId,
        /// ID of the other app.
        other: PathId,
    },
    /// A change would give other data to an app that it does not contain.
    #[error(
        "{app} still mounts the volume {now} by its former name {name}, and would lose it: first deploy {app} with the name {now}, \
         or remove it. To give it the other volume too, deploy it in the same command"
    )]
    HeldName {
        /// ID of that app.
        app: PathId,
        /// Name in its definition.
        name: String,
        /// Present name of its volume.
        now: String,
    },
    /// The volume to abandon has been renamed since its app was deployed.
    #[error(
        "{app} mounts the volume {now} by its former name {name}: first deploy it with the name {now}, or undo the rename"
    )]
    AbandonsRenamed {
        /// ID of the app.
        app: PathId,
        /// Name in its definition.
        name: String,
        /// Present name of its volume.
        now: String,
    },
    /// An earlier definition of an app would mount the data of another service, because a name has passed to another
    /// volume.
    #[error(
        "{0} is not changed, because the volume {1} now has the data of other services: see `tepui volumes`, and deploy it with \
         the volume that you mean, by `tepui compose up` or `tepui services run`"
    )]
    ReusedName(PathId, String),
    /// The app has written its data as the user of its image, and would run as the user of the machines.
    #[error(
        "{0} has written its volumes as the user of its image, and may be unable to read them as the user of the machines: keep \
         --image-user (in a file: the parameter image-user). To change the user, first give all users access with `tepui exec \
         {0} -- chmod -R a+rwX PATH`, and then add --force"
    )]
    LeavesImageUser(PathId),
    /// The app that would get volumes has no persistent ones in its definition.
    #[error("{0} has no persistent volumes: add them to its definition first")]
    MountsNoVolume(PathId),
    /// The volumes to reattach do not include one that the app mounts.
    #[error(
        "{app} would start with an empty volume {volume}, because the volumes to reattach have none of this name: take it out \
         of the definition first, and add it again afterwards"
    )]
    LacksVolume {
        /// ID of the app.
        app: PathId,
        /// Name of the volume.
        volume: String,
    },
    /// A persistent volume of the app would get smaller.
    #[error(
        "the volume {volume} on {hostname} has {size_mib} MiB, and a new definition cannot make it smaller. Set its \
         size to {size_mib} or more, or shrink it first, while no instance uses it: `tepui services scale {app} 0`, then \
         `tepui volumes {volume} --size={wanted_mib}`"
    )]
    LargerVolume {
        /// ID of the app.
        app: PathId,
        /// ID of the volume.
        volume: String,
        /// Machine with the volume.
        hostname: String,
        /// Present size in MiB.
        size_mib: u64,
        /// Size in the new definition, in MiB.
        wanted_mib: u64,
    },
    /// A removed app of another user has left volumes.
    #[error(
        "the volumes of the removed app {0} belong to another user: {1}. For an app of your own, choose another ID"
    )]
    LeftByOther(PathId, sdk::NotAllowed),
    /// The app has persistent volumes, and the request does not say what happens to them.
    #[error("{0}: add --keep-volumes, or --delete-volumes to delete the data for good")]
    HasVolumes(String),
    /// The app has no slot with this number.
    #[error("{app} has no instance number {slot} with persistent volumes{}", others(.known))]
    NoSuchSlot {
        /// ID of the app.
        app: PathId,
        /// Requested number.
        slot: u32,
        /// Names of the slots that exist.
        known: Vec<String>,
    },
    /// The volume does not exist, or its instance has it already.
    #[error(
        "no service has left a volume {0} unused: `tepui volumes` lists those that can be reattached"
    )]
    NotAbandoned(String),
    /// An agent has volumes for a new instance, of which the scheduler has no record. Contains the description of the
    /// choice.
    #[error("{0}")]
    Undecided(String),
    /// The request does not select exactly one copy of the volume. Contains the flags that do.
    #[error("could not tell which machine's volume {0} is meant: add {flags}", flags = .1.join(" or "))]
    WhichCopy(String, Vec<String>),
    /// Another app uses the volume.
    #[error(
        "{1} still uses the volume {0}: remove it first with `tepui services remove {1} --keep-volumes --wait`"
    )]
    VolumeInUse(String, PathId),
    /// The machine with the volume lacks resources for the instance.
    #[error(
        "the volume {0} is on {1}, which needs {2} free for the instance: make room there first"
    )]
    NoRoom(String, String, String),
    /// A new constraint excludes the machine with the data of an instance.
    #[error(
        "the constraint {constraint} excludes {hostname}, which has the data of {slot}, and volumes do not move. Copy the \
         data with `tepui cp`, and leave the machine with `tepui services scale --wait {app} 0` and `tepui services abandon \
         {slot}` before this change"
    )]
    Excluded {
        /// ID of the app.
        app: PathId,
        /// Name of the slot.
        slot: String,
        /// Machine with the data.
        hostname: String,
        /// The constraint.
        constraint: String,
    },
    /// The machine with an abandoned volume cannot run the instance.
    #[error(
        "the volume {0} is on {1}, which takes no tasks now: reattach it when `tepui agents` lists {1} as active"
    )]
    HomeAway(String, String),
    /// The instance in the slot may be running.
    #[error(
        "{0} runs on {1}, with its data: end it first. If {1} has just failed, repeat this in 20 seconds"
    )]
    SlotInUse(String, String),
    /// The client must not run tasks as this user.
    #[error(transparent)]
    NotAllowed(#[from] sdk::NotAllowed),
    /// The maximum number of apps is reached.
    #[error("the maximum number of apps is reached: {APPS_MAX}")]
    Full,
}

impl Refused {
    /// Returns the code for messages, which also determines the status of HTTP.
    pub(crate) fn code(&self) -> &'static str {
        match self {
            Refused::NoSuchApp(_)
            | Refused::NoSuchGroup(_)
            | Refused::NoSuchVersion(..)
            | Refused::InvalidVersion(_)
            | Refused::NoEarlierVersion(_)
            | Refused::NoSuchDeployment(_)
            | Refused::NoSuchSlot { .. }
            | Refused::NotAbandoned(_) => CodedError::NOT_FOUND,
            Refused::Exists(_)
            | Refused::GroupExists(_)
            | Refused::Locked { .. }
            | Refused::SlotInUse(..)
            | Refused::Undecided(_)
            | Refused::WhichCopy(..)
            | Refused::VolumeInUse(..)
            | Refused::NoRoom(..)
            | Refused::Excluded { .. }
            | Refused::HomeAway(..) => CodedError::CONFLICT,
            Refused::NotAllowed(_) | Refused::LeftByOther(..) => CodedError::FORBIDDEN,
            Refused::EmptyVolume { .. } | Refused::LeftVolume { .. } => CodedError::NEW_VOLUMES,
            Refused::Volume(refusal) => match **refusal {
                Refusal::LeavesData(_) | Refusal::Renamed { .. } | Refusal::Replaced { .. } => {
                    CodedError::NEW_VOLUMES
                }
                Refusal::NotYet => CodedError::TRY_AGAIN,
                _ => CodedError::REFUSED,
            },
            Refused::NoVolumeList => CodedError::TRY_AGAIN,
            _ => CodedError::REFUSED,
        }
    }
}

impl From<Refused> for CodedError {
    fn from(refused: Refused) -> CodedError {
        CodedError::new(refused.code(), refused.to_string())
    }
}

impl From<Refusal> for Refused {
    fn from(refusal: Refusal) -> Refused {
        Refused::Volume(Box::new(refusal))
    }
}

fn others(slots: &[String]) -> String {
    match slots {
        [] => String::new(),
        slots => format!(": choose {}", slots.join(" or ")),
    }
}

fn have(slots: &[String]) -> String {
    format!("{} {}", slots.join(" and "), if slots.len() == 1 { "has" } else { "have" })
}

fn list(ids: &[DeploymentId]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// Explains a missing dependency that was written as a relative path without `..`.
fn relative(app: &PathId, missing: &PathId) -> String {
    let inside = missing.as_str().strip_prefix(app.as_str());
    match inside.filter(|_| missing.is_in(app)) {
        Some(inside) => format!(": relative paths start at {app} itself, so write ..{inside}"),
        None => String::new(),
    }
}

fn circle(apps: &[PathId]) -> impl fmt::Display {
    let names = apps.iter().chain(apps.first()).map(PathId::as_str);
    names.collect::<Vec<_>>().join(" → ")
}
