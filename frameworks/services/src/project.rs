//! The record of a Compose project, which outlives its apps.

use std::collections::{BTreeMap, BTreeSet};

use api::images::ImageFacts;
use serde::{Deserialize, Serialize};

use crate::app::App;
use crate::compose::add_image_volumes;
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
    /// Apps that were stored while their images were unknown, and so may lack the volumes of these.
    pub uninspected: BTreeSet<PathId>,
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
    /// IDs of the named volumes of the app, and paths of the directories to which it can write.
    pub data: BTreeSet<String>,
    /// True from `compose pull` until the next `up`. The image then replaces the one that has written the data.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_pulled: bool,
}

/// Returns the value of [`Pinned::data`] for an app. `id_of`: returns the ID of the volume with a name, if that exists.
pub(crate) fn data_of(app: &App, id_of: impl Fn(&str) -> Option<String>) -> BTreeSet<String> {
    let slots = 1..=app.instances.max(1);
    let names = app.externals().flat_map(|(_, it)| slots.clone().map(|slot| it.name_for(slot)));
    let writable = app.volumes().iter().filter(|it| it.mode != "RO");
    let directories = writable.filter_map(|it| it.host_path.clone());
    names
        .filter_map(|name| id_of(&name))
        .chain(directories.filter(|it| it.starts_with('/')))
        .collect()
}

impl App {
    /// Returns what a definition shows of its image. Volumes of instances count as those of the image, so that none is dropped.
    pub(crate) fn image_facts(&self) -> ImageFacts {
        let mut facts = ImageFacts::default();
        self.pinned_digest().unwrap_or_default().clone_into(&mut facts.digest);
        let own = self.externals().filter(|(_, it)| it.is_per_instance());
        facts.volumes = own.map(|(it, _)| it.container_path.clone()).collect();
        facts
    }
}

impl Project {
    /// Returns the image that was chosen for an app, and the app for which it was: this one, or else one that had an image of the
    /// same name and some of the same data. `id_of`: returns the ID of the volume with a name, if that exists.
    pub fn pinned_for(
        &self,
        app: &App,
        id_of: impl Fn(&str) -> Option<String>,
    ) -> Option<(&PathId, &Pinned)> {
        let own = self.images.get_key_value(&app.id).filter(|(_, it)| app.has_image(&it.image));
        own.or_else(|| {
            self.images.iter().filter(|(_, it)| app.has_image(&it.image)).find(|(_, it)| {
                let mut app = app.clone();
                add_image_volumes(&mut app, &it.facts.volumes);
                !it.data.is_disjoint(&data_of(&app, &id_of))
            })
        })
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
