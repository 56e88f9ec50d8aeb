//! Messages between `tepui services` and the scheduler of services.

use std::net::SocketAddr;
use std::time::Duration;

use libproc::protocol;
use sdk::server::CodedError;
use types::AgentId;

use crate::deployment::DeploymentId;
use crate::journal::Event;
use crate::launchers::WaitingTask;
use crate::path::PathId;
use crate::project::Project;
use crate::request::{Applied, Claimed, Request};
use crate::scheduler::{AppVolume, Deployed, Impossibles, LeftVolumes, Preview, VolumeOptions};
use crate::version::Version;
use crate::view::{AppView, DeploymentView};

/// ID of the scheduler's process on its node.
pub const SERVICES: &str = "services";
/// Default port of the scheduler's node, the same as Marathon's.
pub const SERVICES_PORT: u16 = 8_080;

protocol! {
    /// Requests to a scheduler of services. An answer is sent only after the change is stored, so
    /// it holds after a crash.
    pub protocol Serving {
        /// Deploys the definitions in this JSON: an app, a list of apps, or a group.
        message Apply { json: String, force: bool, impossible: Impossibles } -> Result<Deployed, String>;
        /// Deploys the definitions in this JSON, and also replaces the instances of apps that have not changed.
        message Recreate { json: String, force: bool } -> Result<Deployed, String>;
        /// Returns what the same [`Apply`] would change, without changing it.
        message Foresee { json: String, force: bool, impossible: Impossibles } -> Result<Preview, String>;
        /// Resolves the images of a change, checks it with agents and the master, and deploys it.
        message Deploy { request: Request } -> Result<Applied, String>;
        /// Returns what the same [`Deploy`] would change or refuse, without changing anything.
        message Rehearse { request: Request } -> Result<Applied, String>;
        /// Returns the Compose project that has this group.
        message ShowProject { group: PathId } -> Result<Option<Project>, String>;
        /// Deletes the record of a Compose project, with the digests of its images. No effect while it has apps.
        message ForgetProject { group: PathId } -> Result<(), String>;
        /// Gives apps without instances the number that they last had. The same deployment replaces the instances of
        /// the apps in `restarted`, so that all dependencies hold. `force`: stops deployments that are changing any of
        /// them.
        message Resume { apps: Vec<PathId>, restarted: Vec<PathId>, force: bool } -> Result<Deployed, String>;
        /// Sets the time between SIGTERM and SIGKILL for the present instances of apps, which the next change will end.
        message SetStopTimeout { apps: Vec<PathId>, timeout: Duration } -> Result<(), String>;
        /// Returns the apps of a group, or one app.
        message List { group: PathId } -> Result<Vec<AppView>, String>;
        /// Returns an app.
        message Show { app: PathId } -> Result<AppView, String>;
        /// Returns the apps with instances on an agent, and for each what the end of these
        /// instances waits for.
        message Vacating { agent_id: AgentId } -> Result<Vec<(PathId, Vec<String>)>, String>;
        /// Returns the apps of which instances would stop without the agent, because no other one can run them, and the
        /// number of these instances.
        message Stranded { agent_id: AgentId } -> Result<Vec<(PathId, u32)>, String>;
        /// Returns the persistent volumes of all apps, also of those that were removed.
        message Volumes {} -> Result<Vec<AppVolume>, String>;
        /// Claims the named volumes of the app in this JSON for a task of the client, and chooses its image, without
        /// storing the app.
        message ClaimVolumes { json: String, options: VolumeOptions } -> Result<Claimed, String>;
        /// Returns the addresses that a new instance in this group would find in `TEPUI_PEERS`.
        message Peers { group: PathId } -> Result<Vec<SocketAddr>, String>;
        /// Changes the number of instances of an app.
        message Scale { app: PathId, instances: u32, force: bool } -> Result<Deployed, String>;
        /// Replaces all instances of an app.
        message Restart { app: PathId, force: bool } -> Result<Deployed, String>;
        /// Replaces all instances of several apps, in the order of their dependencies.
        message RestartAll { apps: Vec<PathId>, force: bool } -> Result<Deployed, String>;
        /// Deploys an earlier version of an app. `None`: the version before the current one.
        message RollBack { app: PathId, version: Option<Version>, force: bool } -> Result<Deployed, String>;
        /// Like [`RollBack`] without a version, if the last change of the app still has the version `from`. Otherwise
        /// it changes nothing and returns `None`, so that several clients can undo the same change.
        message Revert { app: PathId, from: Version } -> Result<Option<Deployed>, String>;
        /// Removes an app, or a group with everything in it. Without `volumes`, apps with persistent volumes are
        /// refused.
        message Remove {
            path: PathId,
            force: bool,
            #[serde(default)]
            volumes: Option<LeftVolumes>,
        } -> Result<Deployed, String>;
        /// Starts a slot without its data, on any machine. Its volumes stay where they are.
        message AbandonSlot { app: PathId, slot: u32 } -> Result<(), String>;
        /// Starts a slot with a volume that no instance uses, or decides that it keeps its present one. `to`: the app
        /// that gets the volume, if not the one that had it. `host`: host name or ID of the agent, if several have a
        /// copy. Schedulers whose [`Volumes`] have no `agent_id` ignore both. Returns the name of the slot and the
        /// machine with the volume.
        message ReattachVolume {
            volume: String,
            #[serde(default)]
            to: Option<PathId>,
            #[serde(default)]
            host: Option<String>,
        } -> Result<(String, String), String>;
        /// Returns the deployments in progress.
        message Deployments {} -> Result<Vec<DeploymentView>, String>;
        /// Stops a deployment and restores the definitions from before it. Returns the deployment
        /// that restores them.
        message Undo { id: DeploymentId } -> Result<Deployed, String>;
        /// Stops a deployment and leaves its apps as they are.
        message Abandon { id: DeploymentId } -> Result<(), String>;
        /// Returns the events after this number, and the number to send with the next request.
        /// `None`: events from now on. Waits up to 10 s for an event.
        message Events { after: Option<u64> } -> Result<(u64, Vec<Event>), String>;
        /// [`Deploy`], whose refusal has a code.
        message DeployCoded { first: Deploy } -> Result<Applied, CodedError>;
        /// [`Rehearse`], whose refusal has a code.
        message RehearseCoded { first: Rehearse } -> Result<Applied, CodedError>;
        /// [`ClaimVolumes`], whose refusal has a code.
        message ClaimVolumesCoded { first: ClaimVolumes } -> Result<Claimed, CodedError>;
        /// [`Remove`], whose refusal has a code.
        message RemoveCoded { first: Remove } -> Result<Deployed, CodedError>;
        /// [`Scale`], whose refusal has a code.
        message ScaleCoded { first: Scale } -> Result<Deployed, CodedError>;
        /// Returns the first tasks of deployed programs that wait, and have this name: `PROGRAM/KIND/KEY`, or
        /// `PROGRAM/KIND/KEY/NAME`. For `PROGRAM` alone, returns all ended tasks whose kept files are not stored.
        message FindWaiting { name: String } -> Result<Vec<WaitingTask>, CodedError>;
    }
}

api::rights! {
    /// Rights that the messages need.
    RIGHTS of Serving {
        Read: Foresee, Rehearse, RehearseCoded, ShowProject, List, Show, Vacating, Stranded, Volumes, Peers;
        Read: Deployments, Events, FindWaiting;
        Write: Apply, Deploy, DeployCoded, ForgetProject, Resume, SetStopTimeout, Recreate, Scale, ScaleCoded;
        Write: Restart, RestartAll, RollBack, Revert, Remove, RemoveCoded, AbandonSlot, ClaimVolumes;
        Write: ClaimVolumesCoded, ReattachVolume, Undo, Abandon;
    }
}
