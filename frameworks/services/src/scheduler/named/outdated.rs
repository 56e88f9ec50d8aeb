//! Finds stored apps that are older than what their volumes record, as after a snapshot was restored. Pure.

use api::claims::NamedVolume;
use types::VolumeWriter;

use super::{Unmountable, names_of};
use crate::app::App;
use crate::request::Existing;
use crate::scheduler::ServiceScheduler;
use crate::scheduler::draft::Draft;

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
            let volume = self.named.bound_to(&name)?;
            let is_successor =
                |it: &NamedVolume| it.name() == name && it.role == volume.role && it.has_data();
            if volume.name() != name && self.named.all().any(is_successor) {
                return Err(Unmountable::Renamed { name, now: volume.name().to_owned() });
            }
            self.check_writer(app, &name)?;
        }
        Ok(())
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
                    .map_err(|why| format!("nothing was changed: {} {why}", app.id))?;
            }
        }
        Ok(())
    }
}
