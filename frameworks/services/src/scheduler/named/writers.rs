//! Keeps an app on the kind of user who has written its volumes.

use api::claims::NamedVolume;

use super::names_of;
use crate::app::App;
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

    /// Returns the stored definition of an app, or that of the removed app whose persistent volumes it gets.
    fn last_writer(&self, app: &App) -> Option<&App> {
        let gets_data = || {
            !app.data_volumes().is_empty() && self.slots.of_app(&app.id).any(|home| home.has_data)
        };
        self.stored(&app.id).or_else(|| self.last_definition(&app.id).filter(|_| gets_data()))
    }

    /// Returns the stored definition of an app, or that of the removed app whose data it gets, in volumes of either
    /// kind.
    pub(in crate::scheduler) fn last_with_data(&self, app: &App) -> Option<&App> {
        let has_data =
            |name: &String| self.named.with_name(name).is_some_and(NamedVolume::has_data);
        let shares = |last: &&App| {
            names_of(app).filter(has_data).any(|name| names_of(last).any(|it| it == name))
        };
        self.last_writer(app).or_else(|| self.last_definition(&app.id).filter(shares))
    }

    /// Checks that an app which has written its data as the user of its image keeps that user.
    ///
    /// # Errors
    /// Fails if the app would run as the user of the machines.
    pub(in crate::scheduler) fn check_image_user(&self, app: &App) -> Result<(), Refused> {
        if app.docker().is_none() || !app.writes_as_submitter() {
            return Ok(());
        }
        let has_files_of_image = match self.last_with_data(app) {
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
}
