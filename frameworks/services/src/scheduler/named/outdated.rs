//! Finds stored apps that no longer match their volumes, as after a rename or the restore of a snapshot. Pure.

use api::claims::NamedVolume;
use types::VolumeWriter;

use super::{Unmountable, common_machine, names_of};
use crate::app::App;
use crate::deployment::ActionKind;
use crate::request::Existing;
use crate::scheduler::draft::Draft;
use crate::scheduler::{Refused, ServiceScheduler};

impl ServiceScheduler {
    /// Returns the image with which a stored app has written a volume, if none of its versions has that image.
    pub(super) fn unknown_writer<'a>(
        &self,
        app: &App,
        volume: &'a NamedVolume,
    ) -> Option<&'a VolumeWriter> {
        let service = self.service(&app.id).filter(|_| volume.has_data())?;
        let mut writers = volume.label.writers.iter();
        let writer = writers.find(|it| it.app == app.id.as_str() && !it.digest.is_empty())?;
        let versions = service.wanted.iter().map(|it| &it.app).chain(service.history.values());
        let is_known = versions.filter_map(|it| it.as_writer()).any(|it| {
            it.image == writer.image && (it.digest.is_empty() || it.digest == writer.digest)
        });
        (!is_known).then_some(writer)
    }

    /// Checks that the volume for a name has not been written by an unknown version of an app.
    fn check_writer(&self, app: &App, name: &str) -> Result<(), Unmountable> {
        let volume = self.named.bound_to(name).ok();
        let writer = volume.and_then(|it| self.unknown_writer(app, it));
        let Some((writer, own)) = writer.zip(app.as_writer()) else { return Ok(()) };
        let own = if own.digest.is_empty() { own.image } else { own.image + "@" + &own.digest };
        let last = format!("{}@{}", writer.image, writer.digest);
        Err(Unmountable::OtherImage { name: name.to_owned(), last, own })
    }

    /// Returns whether an unknown version of an app has written one of the volumes of its stored definition.
    pub(in crate::scheduler) fn is_outdated(&self, app: &App) -> bool {
        let stored = self.service(&app.id).and_then(|it| it.wanted.as_ref());
        stored.is_some_and(|it| {
            names_of(&it.app).any(|name| self.check_writer(&it.app, &name).is_err())
        })
    }

    /// Checks that an instance would start with the present data of its app, and with an image that can read it.
    ///
    /// # Errors
    /// Fails if another volume with data has taken the name of one of its volumes, or an unknown version has written one.
    pub(in crate::scheduler) fn check_current(
        &self,
        app: &App,
        slot: u32,
    ) -> Result<(), Unmountable> {
        for (_, external) in app.externals() {
            let name = external.name_for(slot);
            self.check_name(&name)?;
            self.check_writer(app, &name)?;
        }
        Ok(())
    }

    /// Checks that a name of stored apps has not passed from their volume to another one with data.
    fn check_name(&self, name: &str) -> Result<(), Unmountable> {
        let Some(volume) = self.named.renamed(name) else { return Ok(()) };
        let is_successor =
            |it: &NamedVolume| it.name() == name && it.role == volume.role && it.has_data();
        if self.named.all().any(is_successor) {
            let (name, now) = (name.to_owned(), volume.name().to_owned());
            return Err(Unmountable::Renamed { name, now });
        }
        Ok(())
    }

    /// Checks that the instances which a change without a claim starts would not wait for a decision of the user. They may wait for
    /// a machine or a claim.
    ///
    /// # Errors
    /// Fails with the first such instance.
    pub(super) fn check_startable(&self, app: &App, kind: ActionKind) -> Result<(), Refused> {
        let stored = self.service(&app.id).and_then(|it| it.wanted.as_ref()).map(|it| &*it.app);
        let kept = stored.filter(|_| kind == ActionKind::Scale).map_or(0, |it| it.instances);
        // The claim that follows the change records another image.
        let keeps_image = stored.is_some_and(|it| it.as_writer() == app.as_writer());
        let check = |slot: u32| {
            let mut volumes = Vec::new();
            for name in app.externals().map(|(_, it)| it.name_for(slot)) {
                if !self.named.bound.contains_key(&name) {
                    volumes.extend(self.with_name(&name));
                    continue;
                }
                volumes.push(self.named.bound_to(&name)?);
                self.check_name(&name)?;
                if keeps_image {
                    self.check_writer(app, &name)?;
                }
            }
            common_machine(&volumes).map(drop)
        };
        (kept + 1..=app.instances).try_for_each(|slot| {
            check(slot).map_err(|why| Refused::Unmountable(app.id.clone(), slot, Box::new(why)))
        })
    }

    /// Checks that a request which chooses no images does not record an outdated one in the volumes.
    ///
    /// # Errors
    /// Fails with the first app that would keep such an image.
    pub(in crate::scheduler) fn check_kept_images(&self, draft: &Draft) -> Result<(), String> {
        if draft.request.pull.is_some() && draft.request.existing != Existing::Kept {
            return Ok(());
        }
        for app in draft.change.apps.values().flatten() {
            if self.wanted(&app.id).is_ok_and(|it| it.as_writer() == app.as_writer()) {
                names_of(app)
                    .try_for_each(|name| self.check_writer(app, &name))
                    .map_err(|why| format!("{} is not changed, because {why}", app.id))?;
            }
        }
        Ok(())
    }
}
