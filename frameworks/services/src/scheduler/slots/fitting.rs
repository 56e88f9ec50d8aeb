//! Checks that the volumes of an app, which may be left from a removed one, fit its new definition.

use sdk::Calls;

use super::{Fate, Home};
use crate::app::{App, DataVolume, DiskKind};
use crate::path::PathId;
use crate::scheduler::{Refused, ServiceScheduler};

impl ServiceScheduler {
    /// Checks that an app can use the volumes that exist for its ID.
    ///
    /// # Errors
    /// Fails if the app needs other or smaller volumes, excludes their machine, or needs a choice between volumes.
    pub(in crate::scheduler) fn check_volumes(&self, app: &App) -> Result<(), Refused> {
        self.check_found(app)?;
        if app.keeps_data() {
            self.check_constraints(app)?;
        }
        // The present definition can have other volumes than its instances, because an update was undone. That must not
        // prevent other changes.
        let wanted = self.wanted(&app.id);
        if wanted.is_ok_and(|wanted| wanted.data_volumes() == app.data_volumes()) {
            return Ok(());
        }
        let mut homes = self.slots.of_app(&app.id);
        if !homes.all(|home| app.continues_volumes(&self.present_volumes(home, app))) {
            return Err(Refused::OtherVolumes(app.id.clone()));
        }
        let mut pairs = app
            .data_volumes()
            .into_iter()
            .zip(self.smallest_volumes(app));
        let is_smaller = |(now, (_, before)): &(DataVolume, (&Home, DataVolume))| {
            now.size_mib < before.size_mib && now.disk.kind != DiskKind::Mount
        };
        match pairs.find(is_smaller) {
            Some((now, (home, before))) => Err(Refused::LargerVolume {
                app: app.id.clone(),
                volume: home.volume_id(&before.name),
                hostname: home.hostname.clone(),
                size_mib: before.size_mib,
                wanted_mib: now.size_mib,
            }),
            None => Ok(()),
        }
    }

    /// Checks that an app, if it exists, can use a home that it would get.
    ///
    /// # Errors
    /// Fails if its definition has other volumes.
    pub(super) fn check_home(&self, home: &Home) -> Result<(), Refused> {
        let wanted = self.wanted(&home.app).ok();
        match wanted.is_none_or(|app| app.continues_volumes(&self.present_volumes(home, &app))) {
            true => Ok(()),
            false => Err(Refused::OtherVolumes(home.app.clone())),
        }
    }

    /// Checks that the client may use or delete the volumes of removed apps. `path`: a removed app, or a group with removed
    /// apps.
    ///
    /// # Errors
    /// Fails if the volumes belong to another user.
    pub(in crate::scheduler) fn check_left_volumes(
        &self,
        path: &PathId,
        calls: &Calls,
    ) -> Result<(), Refused> {
        let homes = self.slots.homes.values();
        let left = homes.filter(|it| it.app.is_in(path) && self.service(&it.app).is_none());
        for home in left.filter(|it| it.fate != Fate::Deleted) {
            let checked = calls.check_owner(home.user.as_deref());
            checked.map_err(|why| Refused::LeftByOther(home.app.clone(), why))?;
        }
        Ok(())
    }

    /// Adapts an earlier definition of an app to its volumes, which may have been enlarged since.
    pub(crate) fn keep_volume_sizes(&self, mut app: App) -> App {
        let smallest = self.smallest_volumes(&app).into_iter();
        let smallest: Vec<DataVolume> = smallest.map(|(_, volume)| volume).collect();
        app.enlarge_volumes(&smallest);
        app
    }

    /// Returns each volume of an app with its smallest size among the instances, and the home that has this size. Other
    /// instances may have larger volumes, because an update was undone before it had enlarged all of them. These volumes
    /// keep their size, whatever the definition says.
    fn smallest_volumes(&self, app: &App) -> Vec<(&Home, DataVolume)> {
        let is_used = |home: &&Home| home.slot <= app.instances;
        let has_used = self.slots.of_app(&app.id).any(|home| is_used(&home));
        let homes = self.slots.of_app(&app.id);
        let homes = homes.filter(|home| is_used(home) || !has_used);
        let mut smallest: Vec<(&Home, DataVolume)> = Vec::new();
        for home in homes {
            for (place, volume) in self.present_volumes(home, app).into_iter().enumerate() {
                match smallest.get_mut(place) {
                    Some(known) if known.1.size_mib <= volume.size_mib => {}
                    Some(known) => *known = (home, volume),
                    None => smallest.push((home, volume)),
                }
            }
        }
        smallest
    }

    /// Returns the volumes of a home in the order of a definition. They have the sizes of their last definition, or less if
    /// an operator has shrunk them.
    fn present_volumes(&self, home: &Home, app: &App) -> Vec<DataVolume> {
        let wanted = app.data_volumes();
        let present = home.volumes.iter().map(|volume| {
            let size_mib = self.slots.size_of(home, &volume.name);
            let mut present = DataVolume {
                size_mib: volume.size_mib.min(size_mib.unwrap_or(u64::MAX)),
                ..volume.clone()
            };
            // Agents do not know by which rules the disk of a volume was chosen.
            let mut wanted = wanted.iter().filter(|_| volume.path.is_empty());
            let same = wanted.find(|it| it.name == volume.name && it.disk.kind == volume.disk.kind);
            if let Some(same) = same {
                present.disk = same.disk.clone();
                if same.disk.kind == DiskKind::Mount {
                    present.size_mib = present.size_mib.min(same.size_mib);
                }
            }
            present
        });
        let mut present: Vec<DataVolume> = present.collect();
        present.sort_by_key(|volume| wanted.iter().position(|it| it.name == volume.name));
        present
    }
}
