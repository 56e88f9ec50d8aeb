//! Keeps an app on the image that has written its volumes, and records other images in them.

use std::collections::BTreeMap;

use api::claims::{NamedVolume, Wanted};
use api::images::ImageFacts;
use sdk::Calls;
use types::VolumeWriter;

use super::names_of;
use crate::app::App;
use crate::path::PathId;
use crate::project::Pinned;
use crate::request::{Existing, Note, Pull};
use crate::scheduler::draft::Draft;
use crate::scheduler::plan::Plan;
use crate::scheduler::{Change, Refused, ServiceScheduler};
use crate::written::Written;

impl ServiceScheduler {
    /// Returns the volumes with data, if a change can concern any.
    pub(in crate::scheduler) fn written_for(&self, change: &Change) -> Written {
        let mut apps = change.apps.values().flatten();
        match apps.any(|app| app.has_named_volumes() || app.docker().is_some()) {
            true => Written::new(self.named.all()),
            false => Written::default(),
        }
    }

    /// Returns whether an app without a stored definition gets persistent volumes with data.
    fn gets_left_volumes(&self, app: &App) -> bool {
        self.service(&app.id).is_none_or(|it| it.wanted.is_none())
            && !app.data_volumes().is_empty()
            && self.slots.of_app(&app.id).any(|it| it.has_data)
    }

    /// Returns the stored definition of an app, or that of the removed app whose persistent volumes it gets.
    pub(in crate::scheduler) fn last_writer(&self, app: &App) -> Option<&App> {
        let stored = self.service(&app.id).and_then(|it| it.wanted.as_ref()).map(|it| &it.app);
        let removed = || self.removed.last(&app.id).filter(|_| self.gets_left_volumes(app));
        stored.or_else(removed).map(|it| &**it)
    }

    /// Checks that an app which has written its data as the user of its image keeps that user.
    ///
    /// # Errors
    /// Fails if the app would run as the user of the machines.
    pub(in crate::scheduler) fn check_image_user(&self, app: &App) -> Result<(), Refused> {
        if app.docker().is_none() || !app.writes_as_submitter() {
            return Ok(());
        }
        let has_files_of_image = match self.last_writer(app) {
            Some(last) => last.has_image_user() && last.has_data(),
            None => Written::new(self.named.all()).mounted_by(app).any(|volume| {
                let mut writers = volume.label.writers.iter();
                writers.any(|it| it.app == app.id.as_str() && !it.as_submitter)
            }),
        };
        match has_files_of_image {
            true => Err(Refused::LeavesImageUser(app.id.clone())),
            false => Ok(()),
        }
    }

    /// Returns a warning if an app returns to a tag that has changed, or gets persistent volumes of an unknown image.
    fn doubt_about_image(&self, app: &App, image: &str) -> Option<String> {
        let last = self.last_writer(app);
        if self.gets_left_volumes(app) {
            let is_known =
                last.is_some_and(|it| it.pinned_digest().is_some() || !it.has_image_of(app));
            return (!is_known).then(|| {
                format!(
                    "it is unknown which image has written the data in its persistent volumes: check that this version of {image} \
                     can read it, or name the right one by its tag or digest"
                )
            });
        }
        last.filter(|it| app.has_data() && !it.has_image_of(app))?;
        let mut history = self.service(&app.id)?.history.values().rev();
        let earlier = history.find(|it| it.has_image_of(app))?.pinned_digest()?;
        (app.pinned_digest() != Some(earlier)).then(|| {
            format!(
                "{image} has changed since it last ran with this data: to run that version, name the image {image}@{earlier}"
            )
        })
    }

    /// Returns the image that the project of an app has chosen for it.
    fn own_pin(&self, app: &App) -> Option<&Pinned> {
        let pinned = self.project(&app.id.parent())?.images.get(&app.id);
        pinned.filter(|it| app.has_image(&it.image))
    }

    /// Returns whether the stored definition of an app has the same image, mounts a volume, and is not older than its data.
    fn runs_with(&self, app: &App, volume: &NamedVolume) -> bool {
        let stored = self.service(&app.id).and_then(|it| it.wanted.as_ref());
        let stored = stored.filter(|_| self.unknown_writer(app, volume).is_none());
        stored.filter(|it| it.app.has_image_of(app)).is_some_and(|it| {
            names_of(&it.app).any(|name| self.named.bound.get(&name) == Some(&volume.id))
        })
    }

    /// Returns the image that has written the volumes of an app. `None`: they record none of this name, or the app has a newer
    /// choice for the same data. `is_known`: it has had an image of this name, whose volumes it keeps.
    pub(in crate::scheduler) fn image_of_data(
        &self,
        app: &App,
        written: &Written,
        is_known: bool,
    ) -> Option<ImageFacts> {
        let pinned = self.own_pin(app);
        let mut own = written.of_first_instance(app);
        own.retain(|volume| match self.service(&app.id).and_then(|it| it.wanted.as_ref()) {
            _ if !is_known => true,
            Some(stored) => {
                self.unknown_writer(app, volume).is_some()
                    && names_of(&stored.app).any(|it| it == volume.name())
            }
            None => pinned.is_some_and(|it| it.data.contains(&volume.id)),
        });
        let mut volumes = written.mounted_by(app).chain(own);
        let writer = volumes.find_map(|volume| {
            let writer = app.writer_with_image(volume)?;
            // An update of another service with the same image does not update this one.
            let is_of_other = writer.app != app.id.as_str()
                && pinned.is_some_and(|it| it.data.contains(&volume.id));
            (!is_of_other && !self.runs_with(app, volume)).then_some(writer)
        })?;
        let mut facts = ImageFacts::default();
        (facts.digest, facts.volumes) = (writer.digest.clone(), writer.volumes.clone());
        Some(facts)
    }

    /// Warns about apps that get data from an unknown image, or from another version of theirs, without a request for it.
    pub(in crate::scheduler) fn note_other_writers(&self, draft: &mut Draft) {
        if draft.request.pull.is_none() {
            return;
        }
        for app in draft.change.apps.values().flatten() {
            let (Some(docker), pinned) = (app.docker(), self.own_pin(app)) else { continue };
            let is_stored = self.service(&app.id).is_some();
            let is_kept = is_stored && draft.request.existing == Existing::Kept;
            let is_chosen = docker.force_pull_image || docker.image.contains('@');
            let is_asked = draft.request.pull_of(&app.id) == Some(Pull::Always);
            if is_kept || is_chosen || is_asked || pinned.is_some_and(|it| it.is_pulled) {
                continue;
            }
            let image = &docker.image;
            if let Some(text) = self.doubt_about_image(app, image) {
                draft.notes.push(Note::warning(&app.id, text));
                continue;
            }
            for volume in draft.written.mounted_by(app).filter(|it| !self.runs_with(app, it)) {
                let name = volume.name();
                let is_other = |it: &&VolumeWriter| {
                    !it.digest.is_empty() && app.pinned_digest() != Some(it.digest.as_str())
                };
                let is_unknown = volume.label.writers.is_empty()
                    && !pinned.is_some_and(|it| it.data.contains(&volume.id));
                let text = match app.writer_with_image(volume).filter(is_other) {
                    Some(VolumeWriter { app, digest, .. }) => format!(
                        "{app} has written the volume {name} with another version of {image}: to run that one, name the image \
                         {image}@{digest}"
                    ),
                    None if is_unknown => format!(
                        "it is unknown which image has written the data in the volume {name}: check that this version of {image} \
                         can read it, or name the right one by its tag or digest"
                    ),
                    None => continue,
                };
                draft.notes.push(Note::warning(&app.id, text));
                break;
            }
        }
    }

    /// Adds the volumes of their images to the writers in a claim. `images`: those that replace the ones of their projects.
    pub(in crate::scheduler) fn describe_images(
        &self,
        wanted: &mut Wanted,
        images: &BTreeMap<PathId, ImageFacts>,
    ) {
        for writer in wanted.volumes.iter_mut().flat_map(|it| &mut it.writers) {
            let Ok(app) = writer.app.parse::<PathId>() else { continue };
            let pinned = || Some(&self.project(&app.parent())?.images.get(&app)?.facts);
            if let Some(facts) = images.get(&app).or_else(pinned) {
                writer.volumes.clone_from(&facts.volumes);
            }
        }
    }

    /// Records the images of stored apps in volumes that they have got without a claim.
    pub(super) fn record_writers(&mut self, volumes: &[NamedVolume], calls: &mut Calls) {
        let mounts =
            |app: &App| names_of(app).any(|name| volumes.iter().any(|it| it.name() == name));
        let apps = self.definitions().filter(|app| mounts(app) && !self.is_outdated(app));
        for app in Vec::from_iter(apps.map(|app| app.id.clone())) {
            self.named.tried.remove(&app);
            self.named.unrecorded.insert(app);
        }
        self.claim_unbound(calls);
    }

    /// Notes the apps that a change without a claim gives another image, user or volume, so that a claim follows.
    pub(in crate::scheduler) fn note_new_writers(&mut self, plan: &Plan) {
        for (path, (definition, _)) in &plan.apps {
            let stored = self.service(path).and_then(|it| it.wanted.as_ref());
            let is_same = |app: &App| {
                stored.is_some_and(|it| {
                    it.app.as_writer() == app.as_writer() && it.app.volumes() == app.volumes()
                })
            };
            match definition.as_ref().map(|it| &*it.app) {
                Some(app) if is_same(app) => {}
                Some(app) if app.has_named_volumes() && app.docker().is_some() => {
                    self.named.unrecorded.insert(path.clone());
                    self.named.tried.remove(path);
                }
                Some(_) | None => _ = self.named.unrecorded.remove(path),
            }
        }
    }
}
