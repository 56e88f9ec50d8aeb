//! The record of a Compose project, which outlives its apps.

use std::collections::{BTreeMap, BTreeSet};

use api::images::ImageFacts;
use serde::{Deserialize, Serialize};

use crate::path::PathId;

/// A Compose project. It is kept after `down`, until `down -v`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Project {
    /// Exact name. Several names have the same group, such as `my-shop` and `my_shop`.
    pub name: String,
    /// Images that the apps run, or will run after the next `up`.
    pub images: BTreeMap<PathId, Pinned>,
    /// Apps that have written files as a user of the machines, which the user of their image may be unable to read.
    pub as_submitter: BTreeSet<PathId>,
}

/// The image of an app of a project.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Pinned {
    /// Name of the image as in the file.
    pub image: String,
    /// The image that was chosen for this name.
    pub facts: ImageFacts,
    /// True if the app had data, which another version of the image may not read.
    pub has_data: bool,
}

impl Project {
    /// Checks that a project of this name may use the group. Without apps, only a project with data holds its group.
    ///
    /// # Errors
    /// Returns a message if the record belongs to another project.
    pub fn check_name(&self, name: &str, group: &PathId, has_apps: bool) -> Result<(), String> {
        let owner = &self.name;
        match owner != name && (has_apps || self.images.values().any(|it| it.has_data)) {
            false => Ok(()),
            true => Err(format!(
                "the projects {name} and {owner} would both be the group {group}, which belongs to {owner}: give this project \
                 another name with -p NAME, or add -p {owner} if you mean that one"
            )),
        }
    }
}
