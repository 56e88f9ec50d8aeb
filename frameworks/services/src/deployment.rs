//! Deployments: changes of apps, carried out in steps, which can be undone.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::app::App;
use crate::path::PathId;
use crate::version::Version;

/// Unique number of a deployment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct DeploymentId(pub u64);

/// The definition of an app, with the versions of its last changes.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Definition {
    /// The app.
    pub app: Arc<App>,
    /// Version of the last change of any kind.
    pub version: Version,
    /// Version of the last change other than scaling. Instances with another one are outdated.
    pub config: Version,
    /// Version of the last change of the number of instances.
    pub scaled: Version,
}

/// A group that was defined itself, not only by the paths of its apps.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// Apps and groups that must run before any app in the group.
    pub dependencies: Vec<PathId>,
}

/// A deployment in progress.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Deployment {
    /// ID of the deployment.
    pub id: DeploymentId,
    /// Version of the definitions that it deploys.
    pub version: Version,
    /// Previous definition of each changed app; `None` for a new app.
    pub before: BTreeMap<PathId, Option<Definition>>,
    /// Definitions that apps keep until their step, in place of the previous ones, which were not deployed: another
    /// deployment was stopped before it reached them. `None`: the app has had no instances yet.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub held: BTreeMap<PathId, Option<Definition>>,
    /// Previous definition of each changed group; `None` for a new group.
    pub groups_before: BTreeMap<PathId, Option<Group>>,
    /// Steps, each of which begins when the one before is complete. Their actions are sorted by app.
    pub steps: Vec<Vec<Action>>,
    /// Index of the current step.
    pub current: usize,
}

/// The current step of a deployment. It is stored alone, because the deployment grows with the number of steps.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Progress {
    /// Number of apps of the deployment. The steps are numbered anew when a newer deployment takes over apps.
    pub(crate) apps: usize,
    /// Index of the current step.
    pub(crate) current: usize,
}

/// A change to one app, as a part of a step.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Action {
    /// Kind of the change.
    pub kind: ActionKind,
    /// App that is changed.
    pub app: PathId,
}

/// The kind of a change to an app.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ActionKind {
    /// The first instances are started.
    #[serde(rename = "StartApplication")]
    Start,
    /// The number of instances changes.
    #[serde(rename = "ScaleApplication")]
    Scale,
    /// The instances are replaced.
    #[serde(rename = "RestartApplication")]
    Restart,
    /// All instances are ended.
    #[serde(rename = "StopApplication")]
    Stop,
}

/// The state of an app within a deployment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Turn {
    /// The deployment has not reached the step of the app.
    Waits,
    /// The current step makes this change to the app.
    Now(ActionKind),
    /// The step of the app is complete, or the deployment does not change it.
    Done,
}

impl Deployment {
    /// Returns the state of an app within the deployment.
    pub fn turn(&self, app: &PathId) -> Turn {
        self.turn_at(self.find(app))
    }

    /// Returns the state of an app that has this step and change.
    pub(crate) fn turn_at(&self, step: Option<(usize, ActionKind)>) -> Turn {
        match step {
            Some((step, _)) if step > self.current => Turn::Waits,
            Some((step, kind)) if step == self.current => Turn::Now(kind),
            Some(_) | None => Turn::Done,
        }
    }

    /// Returns the change of an app if its step is not complete.
    pub(crate) fn unfinished(&self, app: &PathId) -> Option<ActionKind> {
        let (step, kind) = self.find(app)?;
        (step >= self.current).then_some(kind)
    }

    /// Returns the definition that an app keeps until its step. `None`: it has had none.
    pub(crate) fn until_step(&self, app: &PathId) -> Option<&Definition> {
        let before = self.held.get(app).or_else(|| self.before.get(app))?;
        before.as_ref()
    }

    /// Returns the index of the step that changes an app, and the change.
    fn find(&self, app: &PathId) -> Option<(usize, ActionKind)> {
        let mut steps = self.steps.iter().enumerate();
        steps.find_map(|(place, step)| {
            let found = step.binary_search_by(|action| action.app.cmp(app)).ok()?;
            Some((place, step[found].kind))
        })
    }

    /// Returns what is left to do if a newer deployment takes over some apps. Apps that depend on these continue to
    /// wait for them. `layers`: all apps, in the order of their dependencies. `None`: nothing is left.
    pub(crate) fn without(
        &self,
        is_taken: impl Fn(&PathId) -> bool,
        layers: &[Vec<PathId>],
    ) -> Option<Deployment> {
        let is_left = |app: &PathId| self.before.contains_key(app) && !is_taken(app);
        let action = |app: &PathId| {
            let kind = self.unfinished(app)?;
            let app = app.clone();
            Some(Action { kind, app })
        };
        // Removed apps are in no layer.
        let stops = self.before.keys().filter(|app| is_left(app));
        let stops = stops.filter_map(action);
        let stops: Vec<Action> = stops.filter(|it| it.kind == ActionKind::Stop).collect();
        let layers = layers.iter().map(|layer| layer.iter().filter_map(action).collect());
        let steps = std::iter::once(stops).chain(layers);
        let steps = steps.filter(|step: &Vec<Action>| !step.is_empty());
        let mut steps: Vec<Vec<Action>> = steps.collect();
        let has_left = |step: &Vec<Action>| step.iter().any(|action| is_left(&action.app));
        let last = steps.iter().rposition(has_left)?;
        steps.truncate(last + 1);
        let mut left = Deployment { steps, current: 0, ..self.clone() };
        left.before.retain(|app, _| !is_taken(app));
        left.held.retain(|app, _| !is_taken(app));
        Some(left)
    }

    /// Returns whether the deployment waits for apps that a newer one has taken over.
    pub(crate) fn waits_for_others(&self) -> bool {
        let mut actions = self.steps.iter().flatten();
        actions.any(|action| !self.before.contains_key(&action.app))
    }

    /// Returns the changes of the current step.
    pub fn actions(&self) -> &[Action] {
        self.steps.get(self.current).map_or(&[], Vec::as_slice)
    }
}

impl fmt::Display for DeploymentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl std::str::FromStr for DeploymentId {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<DeploymentId, Self::Err> {
        text.parse().map(DeploymentId)
    }
}
