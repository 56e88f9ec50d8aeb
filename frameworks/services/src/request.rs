//! Changes that the scheduler checks with agents and the master before it stores them.

use std::collections::{BTreeMap, BTreeSet};

use api::claims::NamedVolume;
use api::images::{ImageFacts, ImageProblem};
use serde::{Deserialize, Serialize};

use crate::path::PathId;
use crate::scheduler::{Deployed, Impossibles, Preview, VolumeOptions};

/// The answer of an agent about the name of an image.
pub type Inspected = Result<ImageFacts, ImageProblem>;

/// A change of apps.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Request {
    /// An app, a list of apps, or a group.
    pub json: String,
    /// Stops deployments that are changing the same apps.
    pub force: bool,
    /// Policy for apps that no agent could run, or whose images do not exist.
    pub impossible: Impossibles,
    /// Exact name of the Compose project that the apps belong to. `None`: they belong to none.
    pub project: Option<String>,
    /// When images get the digests that their tags have now. `None`: each agent resolves the tags itself.
    pub pull: Option<Pull>,
    /// Apps for which [`Pull::Newer`] means [`Pull::Missing`].
    pub pull_if_missing: BTreeSet<PathId>,
    /// Treatment of apps that exist.
    pub existing: Existing,
    /// Apps to remove in the same change. Their volumes are kept.
    pub remove: Vec<PathId>,
    /// Images about which no agent needs to be asked, by name.
    pub images: BTreeMap<String, Inspected>,
    /// Stores only the digests of the project, for its next change.
    pub only_pull: bool,
    /// True if no deployment follows this rehearsal. A registry that does not answer then causes only a warning.
    pub is_dry_run: bool,
    /// Rules for the named volumes of the project.
    pub volumes: VolumeOptions,
    /// Apps that were selected only because others depend on them. For these, [`Pull::Always`] means [`Pull::Newer`].
    pub dependencies: BTreeSet<PathId>,
}

impl Request {
    /// Creates a request for the definitions in this JSON.
    pub fn new(json: String, force: bool, impossible: Impossibles) -> Request {
        Request { json, force, impossible, ..Request::default() }
    }

    /// Returns [`Request::pull`] as it applies to one app.
    pub(crate) fn pull_of(&self, app: &PathId) -> Option<Pull> {
        match self.pull? {
            Pull::Always if self.dependencies.contains(app) => Some(Pull::Newer),
            pull => Some(pull),
        }
    }
}

/// When an app gets the digest that the tag of its image has now. A new app, or one with another tag, always does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Pull {
    /// Unless an app of its project with this image has data, and lacks `forcePullImage`.
    Newer,
    /// In any case.
    Always,
    /// Never.
    Missing,
}

/// Treatment of the apps of a request that exist.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Existing {
    /// Their instances are replaced if the definition has changed.
    #[default]
    Updated,
    /// Their instances are replaced in any case.
    Recreated,
    /// Only their number of instances changes.
    Kept,
}

/// The result of a request.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Applied {
    /// Deployment that carries out the change. `None` for a rehearsal, or if only digests were stored.
    pub deployed: Option<Deployed>,
    /// Effects that the change would have. Empty unless this is a rehearsal.
    pub preview: Preview,
    /// Remarks for the user.
    pub notes: Vec<Note>,
    /// Answers of the agents, for [`Request::images`].
    pub images: BTreeMap<String, Inspected>,
}

/// The volumes and the image for a single task of a service.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Claimed {
    /// The named volumes.
    pub volumes: Vec<NamedVolume>,
    /// Digest of the image. `None`: unknown.
    pub digest: Option<String>,
    /// Remarks for the user.
    pub notes: Vec<Note>,
}

/// A remark about an app of a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Note {
    /// ID of the app.
    pub app: PathId,
    /// True if the app may not work as it is defined.
    pub is_warning: bool,
    /// The remark, for people.
    pub text: String,
}

impl Note {
    pub(crate) fn warning(app: &PathId, text: impl Into<String>) -> Note {
        Note { app: app.clone(), is_warning: true, text: text.into() }
    }

    pub(crate) fn info(app: &PathId, text: impl Into<String>) -> Note {
        Note { is_warning: false, ..Note::warning(app, text) }
    }
}
