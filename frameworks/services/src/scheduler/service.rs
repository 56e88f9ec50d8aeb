//! An app with its instances, as the scheduler sees it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use small_code::SortedSet;

use super::Refused;
use super::backoff::Backoff;
use crate::app::App;
use crate::deployment::{ActionKind, Definition, DeploymentId};
use crate::instance::{Instance, InstanceId};
use crate::path::PathId;
use crate::version::Version;

/// Maximum number of versions that are kept of an app.
const HISTORY_MAX: usize = 25;

/// An app, its instances, and what they wait for.
#[derive(Debug, Clone)]
pub struct Service {
    /// ID of the app.
    pub path: PathId,
    /// Current definition. `None`: the app is removed, and its last instances are ending.
    pub wanted: Option<Definition>,
    /// Definitions by version, including the current one.
    pub history: BTreeMap<Version, Arc<App>>,
    /// Versions of `history` whose update was stopped by another change. A rollback skips them.
    pub(super) stopped: SortedSet<Version>,
    /// Instances of the app.
    pub members: BTreeSet<InstanceId>,
    /// Deployment that is changing the app.
    pub lock: Option<DeploymentId>,
    /// Index of the step of that deployment that changes the app, and the change.
    pub(super) step: Option<(usize, ActionKind)>,
    /// Apps whose start waits for a state of this one.
    pub(super) awaited_by: BTreeSet<PathId>,
    /// Number of instances that are missing.
    pub missing: u32,
    /// Number of instances to launch as soon as resources are offered: 0 during the delay after a
    /// failure.
    pub due: u32,
    /// Time since which there are instances to launch, in milliseconds since 1970.
    pub due_since_ms: u64,
    /// The last instance that ended without having been told to.
    pub failure: Option<Failure>,
    /// Number of instances that ended without having been told to, since the scheduler started.
    pub failures: u64,
    pub(super) backoff: Backoff,
}

/// The unrequested end of an instance.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Failure {
    /// ID of its task.
    pub task_id: String,
    /// Final task state, such as `TASK_FAILED`.
    pub state: String,
    /// Reason for the end, for people.
    pub message: String,
    /// Host name of its agent.
    pub hostname: String,
    /// ID of its agent.
    pub agent_id: String,
    /// Time of the end, in milliseconds since 1970.
    pub at_ms: u64,
    /// Version of the configuration that it ran.
    pub config: Version,
    /// True if its program has not started, for example because its image does not exist.
    #[serde(default)]
    pub is_unstarted: bool,
    /// Reason in its last update. `None`: there was none, or the scheduler has an earlier version.
    #[serde(default)]
    pub reason: Option<types::Reason>,
    /// Launch time, in milliseconds since 1970. 0 from schedulers of earlier versions, like the following fields.
    #[serde(default)]
    pub launched_ms: u64,
    /// Number of instances with this configuration whose programs have failed, at most ten minutes apart.
    #[serde(default)]
    pub count: u64,
    /// Time of the first of these failures, in milliseconds since 1970.
    #[serde(default)]
    pub first_ms: u64,
}

impl Service {
    pub(super) fn new(path: PathId) -> Service {
        Service {
            path,
            wanted: None,
            history: BTreeMap::new(),
            stopped: SortedSet::new(),
            members: BTreeSet::new(),
            lock: None,
            step: None,
            awaited_by: BTreeSet::new(),
            missing: 0,
            due: 0,
            due_since_ms: 0,
            failure: None,
            failures: 0,
            backoff: Backoff::default(),
        }
    }

    /// Adds a version. Returns the versions that are dropped for it.
    pub(super) fn remember(&mut self, version: Version, app: Arc<App>) -> Vec<Version> {
        self.history.insert(version, app);
        let mut forgotten = Vec::new();
        while self.history.len() > HISTORY_MAX {
            forgotten.extend(self.history.pop_first().map(|(version, _)| version));
        }
        forgotten
    }

    /// Returns the definitions to which a rollback can return, the newest first.
    pub(super) fn deployed(&self) -> impl Iterator<Item = &Arc<App>> {
        let newest = self.history.iter().rev();
        let deployed = newest.filter(|(version, _)| !self.stopped.contains(version));
        deployed.map(|(_, app)| app)
    }

    /// Returns the definition that a rollback restores: the previous release, with the present number of instances if
    /// the app was scaled since. Only the scaling is undone if it is in progress, has stopped the app, or is the only
    /// change.
    pub(super) fn previous(&self) -> Option<App> {
        let Some(wanted) = &self.wanted else {
            return self.deployed().next().map(|app| App::clone(app));
        };
        // A restart adds a version with the same definition.
        let last = self.deployed().find(|app| **app != wanted.app)?;
        let is_scaling = self.lock.is_some() && matches!(self.step, Some((_, ActionKind::Scale)));
        let is_same = |app: &App| app.runs_like(&wanted.app) && app.has_policies_of(&wanted.app);
        let release = self.deployed().find(|app| !is_same(app));
        match release.filter(|_| !is_scaling && wanted.app.instances > 0) {
            Some(release) if is_same(last) => {
                Some(App { instances: wanted.app.instances, ..App::clone(release) })
            }
            Some(_) | None => Some(App::clone(last)),
        }
    }

    /// Returns the definition that was in force at the time of a version. `None`: the app did not exist.
    ///
    /// # Errors
    /// Fails if the definition may have been deleted, because only the latest versions are kept.
    pub(crate) fn at(&self, version: Version) -> Result<Option<&Arc<App>>, Refused> {
        match self.history.range(..=version).next_back() {
            Some((_, app)) => Ok(Some(app)),
            None if self.history.len() < HISTORY_MAX => Ok(None),
            None => Err(Refused::NoSuchVersion(self.path.clone(), version)),
        }
    }

    /// Returns the definition that an instance runs, or the current one if that version is no longer kept.
    pub(crate) fn definition_of(&self, instance: &Instance) -> Option<&Arc<App>> {
        let wanted = self.wanted.as_ref().map(|wanted| &wanted.app);
        self.history.get(&instance.config).or(wanted)
    }

    /// Returns the end of the delay after a failure, by the [steady clock](sdk::Calls::steady_ms),
    /// if it has not passed.
    pub fn delayed_until(&self, now_ms: u64) -> Option<u64> {
        self.backoff.until(now_ms)
    }
}

/// Keys of the stored records.
pub(super) mod variable {
    use super::{PathId, Version};

    /// Replaces the slashes, which separate the levels of keys.
    fn plain(path: &PathId) -> String {
        path.joined("_")
    }

    pub(in crate::scheduler) fn app(path: &PathId) -> String {
        format!("app/{}", plain(path))
    }

    pub(in crate::scheduler) fn version(path: &PathId, version: Version) -> String {
        format!("version/{}/{:016}", plain(path), version.0)
    }

    pub(in crate::scheduler) fn stopped(path: &PathId) -> String {
        format!("stopped/{}", plain(path))
    }

    pub(in crate::scheduler) fn removed(path: &PathId) -> String {
        format!("removed/{}", plain(path))
    }

    pub(in crate::scheduler) fn removed_group(path: &PathId) -> String {
        format!("removed_group/{}", plain(path))
    }

    pub(in crate::scheduler) fn slot(path: &PathId, slot: u32) -> String {
        format!("slot/{}/{slot}", plain(path))
    }

    pub(in crate::scheduler) fn found(path: &PathId, slot: u32) -> String {
        format!("found/{}/{slot}", plain(path))
    }

    pub(in crate::scheduler) fn volume(name: &str) -> String {
        format!("volume/{name}")
    }

    pub(in crate::scheduler) fn group(path: &PathId) -> String {
        format!("group/{}", plain(path))
    }

    pub(in crate::scheduler) fn project(group: &PathId) -> String {
        format!("project/{}", plain(group))
    }

    pub(in crate::scheduler) fn instance(id: crate::instance::InstanceId) -> String {
        format!("instance/{:016}", id.0)
    }

    pub(in crate::scheduler) fn failed(id: crate::instance::InstanceId) -> String {
        format!("failed/{:016}", id.0)
    }

    pub(in crate::scheduler) fn progress(id: crate::deployment::DeploymentId) -> String {
        format!("progress/{:016}", id.0)
    }

    pub(in crate::scheduler) fn deployment(id: crate::deployment::DeploymentId) -> String {
        format!("deployment/{:016}", id.0)
    }
}
