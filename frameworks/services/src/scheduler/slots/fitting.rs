//! Checks that the volumes of an app, which may be left from a removed one, fit its new definition.

use sdk::Calls;

use super::{Fate, Home};
use crate::app::{App, DataVolume, DiskKind};
use crate::path::PathId;
use crate::project::PROJECT;
use crate::scheduler::{Refused, ServiceScheduler};

impl ServiceScheduler {
    /// Checks that an app can use the volumes that exist for its ID.
    ///
    /// # Errors
    /// Fails if the app renames volumes, has none, needs other disks or smaller volumes, excludes their machine, or
    /// needs a choice between volumes.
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
        let volumes = app.data_volumes();
        // The claim of a project decides about its earlier volumes.
        let is_claimed = app.has_named_volumes() && app.labels.contains_key(PROJECT);
        let mut homes = self.slots.of_app(&app.id);
        if volumes.is_empty() && !is_claimed && homes.any(|it| !it.volumes.is_empty()) {
            return Err(match app.has_named_volumes() {
                true => Refused::OnlyNamedVolumes(app.id.clone()),
                false => Refused::NoVolumes(app.id.clone()),
            });
        }
        for home in self.slots.of_app(&app.id) {
            self.check_names(home, app)?;
            self.check_disks(home, app)?;
        }
        for (home, before) in self.smallest_volumes(app) {
            if let Some(now) = before.among(&volumes)
                && now.size_mib < before.size_mib
                && now.disk.kind != DiskKind::Mount
            {
                return Err(Refused::LargerVolume {
                    app: app.id.clone(),
                    volume: home.volume_id(&before.name),
                    hostname: home.hostname.clone(),
                    size_mib: before.size_mib,
                    wanted_mib: now.size_mib,
                });
            }
        }
        Ok(())
    }

    /// Checks that a definition does not both drop a volume of a home and add a new one.
    fn check_names(&self, home: &Home, app: &App) -> Result<(), Refused> {
        let now = app.data_volumes();
        // The last definition says nothing about a home that has come from another app.
        let is_its = |last: &Vec<DataVolume>| last.iter().any(|it| home.knows(it));
        let last = self.last_volumes(&app.id).filter(is_its);
        let last = last.as_ref().unwrap_or(&home.volumes);
        let is_dropped = |it: &&DataVolume| home.knows(it) && it.among(&now).is_none();
        let is_added = |it: &&DataVolume| !home.knows(it) && it.among(last).is_none();
        match (last.iter().find(is_dropped), now.iter().find(is_added)) {
            (Some(dropped), Some(added)) => Err(Refused::RenamedVolume {
                app: app.id.clone(),
                dropped: dropped.name.clone(),
                added: added.name.clone(),
            }),
            _ => Ok(()),
        }
    }

    /// Checks that the volumes of a home are on the disks that a definition asks for.
    fn check_disks(&self, home: &Home, app: &App) -> Result<(), Refused> {
        let present = self.present_volumes(home, app);
        let fits = |now: &DataVolume| now.among(&present).is_none_or(|it| now.continues(it));
        match app.data_volumes().iter().all(fits) {
            true => Ok(()),
            false => Err(Refused::OtherVolumes(app.id.clone())),
        }
    }

    /// Checks that an app, if it exists, can use a home that it would get.
    ///
    /// # Errors
    /// Fails if its definition has no volumes, one that the home lacks, or other disks.
    pub(super) fn check_home(&self, home: &Home) -> Result<(), Refused> {
        let Ok(app) = self.wanted(&home.app) else {
            return Ok(());
        };
        if !app.keeps_data() {
            return Err(Refused::MountsNoVolume(app.id));
        }
        match app.data_volumes().into_iter().find(|it| !home.knows(it)) {
            Some(volume) => Err(Refused::LacksVolume { app: app.id, volume: volume.name }),
            None => self.check_disks(home, &app),
        }
    }

    /// Checks that the client may use or delete the volumes of removed apps. `path`: a removed app, or a group with
    /// removed apps.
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
        for home in left.filter(|it| it.fate != Fate::Deleted && !it.volumes.is_empty()) {
            let checked = calls.check_owner(home.user.as_deref());
            checked.map_err(|why| Refused::LeftByOther(home.app.clone(), why))?;
        }
        Ok(())
    }

    /// Adapts an earlier definition of an app to its volumes, which may have been enlarged or named since.
    pub(crate) fn keep_volume_sizes(&self, mut app: App) -> App {
        let smallest = self.smallest_volumes(&app).into_iter();
        let smallest: Vec<DataVolume> = smallest.map(|(_, volume)| volume).collect();
        app.enlarge_volumes(&smallest);
        self.follow_named(&mut app);
        app
    }

    /// Returns each volume of an app with its smallest size among the instances, and the home that has this size. Other
    /// instances may have larger volumes, because an update was undone before it had enlarged all of them. These
    /// volumes keep their size, whatever the definition says.
    fn smallest_volumes(&self, app: &App) -> Vec<(&Home, DataVolume)> {
        let is_used = |home: &&Home| home.slot <= app.instances;
        let has_used = self.slots.of_app(&app.id).any(|home| is_used(&home));
        let homes = self.slots.of_app(&app.id);
        let homes = homes.filter(|home| is_used(home) || !has_used);
        let mut smallest: Vec<(&Home, DataVolume)> = Vec::new();
        for home in homes {
            for volume in self.present_volumes(home, app) {
                match smallest.iter_mut().find(|it| it.1.name == volume.name) {
                    Some(known) if known.1.size_mib <= volume.size_mib => {}
                    Some(known) => *known = (home, volume),
                    None => smallest.push((home, volume)),
                }
            }
        }
        smallest
    }

    /// Returns the volumes of a home. They have the sizes of their last definition, or less if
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
        present.collect()
    }
}
