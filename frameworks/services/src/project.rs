//! Compose projects as the scheduler knows them: the labels of their apps, and the record that outlives these.

mod volumes;

use std::collections::{BTreeMap, BTreeSet};

use api::images::ImageFacts;
use serde::{Deserialize, Serialize};

use crate::app::App;
use crate::path::PathId;

pub use volumes::{SecondWriter, add_image_volumes};
pub(crate) use volumes::{instance_of, key_of, keys_by_name, mount_around};
pub(crate) use volumes::{name_part, own_volume, plain, recorded};

/// Label of an app with the name of its service in the Compose file.
pub const SERVICE: &str = "com.docker.compose.service";
/// Label of an app with a JSON object: the name of each of its named volumes, by their keys.
pub(crate) const VOLUMES: &str = "tepui.compose.volumes";
/// Label of an app with the name of its project.
pub const PROJECT: &str = "com.docker.compose.project";
/// Label of a service that others wait for with `service_healthy`. Its instances only complete after they have been
/// healthy.
pub(crate) const AWAITED_HEALTHY: &str = "tepui.compose.awaited-healthy";

/// A Compose project. It is kept after `down`, until `down -v`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Project {
    /// Exact name. Several names have the same group, such as `my-shop` and `my_shop`.
    pub name: String,
    /// Images that the apps run, or will run after the next `up`. All entries with one name change together. They only
    /// differ after the rollback of one app, or if 0.1.5 has stored them.
    pub images: BTreeMap<PathId, Pinned>,
    /// Apps that have written files as a user of the machines, which the user of their image may be unable to read.
    pub as_submitter: BTreeSet<PathId>,
    /// Apps that were stored while their images were unknown, and so may lack the volumes of these.
    pub uninspected: BTreeSet<PathId>,
    /// IDs of the volumes with data that the file did not use at the last `up`. They do not hold back new volumes.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unused_volumes: BTreeSet<String>,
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
    /// Unused. 0.1.5 has stored the volumes and directories of the app here.
    pub data: BTreeSet<String>,
    /// True from `compose pull` until the next `up`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_pulled: bool,
}

impl Pinned {
    /// Describes the image of an app. `None`: it has none.
    pub(crate) fn of(app: &App, facts: ImageFacts) -> Option<Pinned> {
        let image = app.docker()?.image.clone();
        Some(Pinned { image, facts, has_data: app.has_data(), ..Pinned::default() })
    }
}

impl App {
    /// Returns what a definition shows of its image. Volumes of instances count as those of the image, so that none is
    /// dropped.
    pub(crate) fn image_facts(&self) -> ImageFacts {
        let mut facts = ImageFacts::default();
        self.pinned_digest().unwrap_or_default().clone_into(&mut facts.digest);
        let own = self.externals().filter(|(_, it)| it.is_per_instance());
        facts.volumes = own.map(|(it, _)| it.container_path.clone()).collect();
        facts
    }
}

impl Project {
    /// Returns the entries with the name of an app's image.
    pub(crate) fn with_image_of<'a>(
        &'a self,
        app: &App,
    ) -> impl Iterator<Item = (&'a PathId, &'a Pinned)> {
        self.images.iter().filter(|(_, it)| app.has_image(&it.image))
    }

    /// Returns the image that was chosen for the name of an app's image, and the app of that entry. If entries differ,
    /// that of the app itself counts, and then one with data.
    pub fn image_for(&self, app: &App) -> Option<(&PathId, &Pinned)> {
        let all = self.with_image_of(app);
        all.max_by_key(|(id, it)| (**id == app.id, !it.facts.digest.is_empty(), it.has_data))
    }

    /// Former form of [`image_for`](Self::image_for).
    #[deprecated = "use `image_for`"]
    pub fn pinned_for(
        &self,
        app: &App,
        _id_of: impl Fn(&str) -> Option<String>,
    ) -> Option<(&PathId, &Pinned)> {
        self.image_for(app)
    }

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
