//! No app leaves a volume with data unnoticed, whichever request changes it.

use std::collections::{BTreeSet, HashSet};

use api::claims::{NamedVolume, Refusal, Wanted};

use super::{VolumeOptions, names_of, service_of};
use crate::app::App;
use crate::path::PathId;
use crate::project::PROJECT;
use crate::scheduler::plan::Plan;
use crate::scheduler::{Change, Refused, ServiceScheduler};

impl ServiceScheduler {
    /// Applies the rule of claims to a change without one: no other volume takes the place of one with data. Also checks that
    /// the new instances can mount their volumes.
    ///
    /// # Errors
    /// Fails with the first volume that prevents the change.
    pub(in crate::scheduler) fn check_unclaimed_volumes(&self, plan: &Plan) -> Result<(), Refused> {
        let apps = plan.apps.values().filter_map(|(it, _)| Some(&*it.as_ref()?.app));
        let apps: Vec<&App> = apps.filter(|app| app.keeps_data()).collect();
        apps.iter().try_for_each(|app| self.check_reused_names(app))?;
        let is_unbound = |app: &&&App| names_of(app).any(|it| !self.named.bound.contains_key(&it));
        let changed: Vec<&PathId> = plan.apps.keys().collect();
        let groups: HashSet<PathId> =
            apps.iter().filter(is_unbound).map(|it| it.id.parent()).collect();
        for group in groups {
            let mut own: Vec<&App> = apps.clone();
            own.retain(|it| it.id.parent() == group);
            let wanted = self.claim_of(&own, &changed, &VolumeOptions::default())?;
            own.iter()
                .filter(is_unbound)
                .try_for_each(|app| self.check_successors(app, &wanted))?;
        }
        for (definition, kind) in plan.apps.values().filter(|_| self.slots.knows_disks) {
            if let Some(definition) = definition.as_ref().filter(|it| it.app.has_named_volumes()) {
                self.check_startable(&definition.app, *kind)?;
            }
        }
        Ok(())
    }

    /// Checks that a claim takes no renamed volume from an app that the change does not contain. A name stands for the same volume
    /// in all apps, so that app would change to the volume that has the name now.
    ///
    /// # Errors
    /// An unchanged app still mounts a renamed volume by a name in the claim.
    pub(super) fn check_bystanders(&self, wanted: &Wanted, change: &Change) -> Result<(), Refused> {
        for name in wanted.volumes.iter().map(|it| &it.name) {
            let Some(renamed) = self.named.renamed(name).filter(|it| it.has_data()) else {
                continue;
            };
            let mut others = self.definitions().filter(|it| !change.apps.contains_key(&it.id));
            if let Some(app) = others.find(|app| names_of(app).any(|it| it == *name)) {
                let (app, now) = (app.id.clone(), renamed.name().to_owned());
                return Err(Refused::HeldName { app, name: name.clone(), now });
            }
        }
        Ok(())
    }

    /// Checks that an app does not return to a name that has passed to the data of others since.
    fn check_reused_names(&self, app: &App) -> Result<(), Refused> {
        let service = self.service(&app.id);
        let stored = service.and_then(|it| it.wanted.as_ref()).map(|it| &*it.app);
        let before = HashSet::<String>::from_iter(stored.into_iter().flat_map(names_of));
        let after = BTreeSet::from_iter(names_of(app));
        let leaves_volume = before.iter().any(|it| !after.contains(it));
        let had = |name: &&String| {
            let history = service.into_iter().flat_map(|it| it.history.values());
            let mut earlier = history.chain(self.removed.last(&app.id));
            earlier.any(|it| names_of(it).any(|it| it == **name))
        };
        for name in after.iter().filter(|it| !before.contains(*it)).filter(had) {
            let Some(volume) = self.with_name(name).filter(|it| it.has_data()) else { continue };
            let (services, mut all) = (&volume.label.services, self.named.all());
            let was_renamed =
                all.any(|it| it.role == volume.role && it.label.former_names.contains(name));
            // Otherwise the app may only return to a volume that it has shared with these services.
            let is_doubtful = was_renamed || leaves_volume && !services.is_empty();
            let project = volume.label.project.as_ref();
            let is_own = project.is_none_or(|it| Some(it) == app.labels.get(PROJECT))
                && services.iter().any(|it| it.name == service_of(app));
            if is_doubtful && !is_own {
                return Err(Refused::ReusedName(app.id.clone(), name.clone()));
            }
        }
        Ok(())
    }

    /// Checks the volumes of a claim that would be created for an app.
    fn check_successors(&self, app: &App, wanted: &Wanted) -> Result<(), Refused> {
        let stored = self.service(&app.id).and_then(|it| it.wanted.as_ref()).map(|it| &*it.app);
        // A new app is accepted before the master has listed the volumes, and waits for them.
        let has_run = stored.is_some() || self.removed.last(&app.id).is_some();
        if has_run && wanted.project.is_some() && !self.slots.knows_disks {
            return Err(Refused::NoVolumeList);
        }
        let (role, names) = (self.slot_role(), HashSet::<String>::from_iter(names_of(app)));
        let new = wanted.volumes.iter().filter(|it| names.contains(&it.name));
        let new = new.filter(|it| !self.named.bound.contains_key(&it.name));
        let new: Vec<_> =
            new.filter(|it| self.named.all().all(|one| one.name() != it.name)).collect();
        // An app that only gets more instances has left the data of its present ones on purpose, but not that of the new ones.
        let has_mounts = stored.is_some_and(|it| it.externals().eq(app.externals()));
        let added = new.iter().flat_map(|it| &it.services).filter_map(|it| it.instance);
        let added: HashSet<u32> = added.collect();
        let is_of_added = |volume: &NamedVolume| {
            volume.label.services.iter().filter_map(|it| it.instance).any(|it| added.contains(&it))
        };
        let mounted = stored.into_iter().flat_map(names_of);
        let mounted: Vec<&String> = mounted.filter_map(|it| self.named.bound.get(&it)).collect();
        // Outside of projects, only a rename takes data away from a name.
        let is_left = |it: &NamedVolume| match &wanted.project {
            Some(_) => it.label.project == wanted.project && (!has_mounts || is_of_added(it)),
            None => it.label.is_renamed && mounted.contains(&&it.id),
        };
        let existing = self.named.all().filter(|it| it.role == role);
        wanted.check_successors(&new, existing, is_left).map_err(|refusal| match refusal {
            Refusal::LeavesData(left) => Refused::EmptyVolume { app: app.id.clone(), left },
            refusal => Box::new(refusal).into(),
        })
    }
}
