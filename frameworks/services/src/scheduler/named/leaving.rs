//! No change both creates a volume and stops using or writing one with data, unless the user allows it. Pure.

use std::collections::HashSet;

use api::claims::{NamedVolume, Refusal, VolumeSource, Wanted};
use small_code::SortedSet;

use super::{VolumeOptions, names_of, service_of};
use crate::app::{App, External};
use crate::deployment::ActionKind;
use crate::path::PathId;
use crate::project::PROJECT;
use crate::scheduler::draft::Draft;
use crate::scheduler::plan::Plan;
use crate::scheduler::{Change, Refused, ServiceScheduler};

/// Names of volumes as definitions have them. One with `{instance}` also covers the instances that are scaled away.
#[derive(Default)]
struct Names<'a>(HashSet<&'a str>);

impl<'a> Names<'a> {
    fn of(apps: impl IntoIterator<Item = &'a App>) -> Names<'a> {
        let volumes = apps.into_iter().flat_map(App::externals);
        Names(volumes.map(|(_, volume)| volume.name.as_str()).collect())
    }

    fn covers(&self, name: &str) -> bool {
        let is_digit = |place: usize| name.as_bytes()[place].is_ascii_digit();
        let mut numbers =
            (0..name.len()).filter(|at| is_digit(*at) && (*at == 0 || !is_digit(at - 1)));
        self.0.contains(name)
            || numbers.any(|start| {
                let rest = name[start..].trim_start_matches(|c: char| c.is_ascii_digit());
                self.0.contains(format!("{}{{instance}}{rest}", &name[..start]).as_str())
            })
    }

    /// Returns whether a volume has one of these names, or has had it.
    fn have_covered(&self, volume: &NamedVolume) -> bool {
        self.covers(volume.name()) || volume.label.former_names.iter().any(|name| self.covers(name))
    }
}

/// Returns a path at which all instances of an app can write to a volume.
fn written_at<'a>(app: &'a App, volume: &NamedVolume) -> Option<&'a str> {
    let is_same = |name: &String| name == volume.name() || volume.label.former_names.contains(name);
    let (mount, _) = app.externals().find(|(mount, it)| mount.mode != "RO" && is_same(&it.name))?;
    Some(&mount.container_path)
}

/// The volumes of a project that nothing uses after a request.
#[derive(Default)]
pub(in crate::scheduler) struct UnusedVolumes<'a> {
    /// Those that the request stops using.
    pub(in crate::scheduler) left: Vec<&'a NamedVolume>,
    /// Those that were already unused after the last `up`.
    pub(in crate::scheduler) earlier: Vec<&'a NamedVolume>,
}

impl ServiceScheduler {
    /// Returns the names that the apps of projects lose. `changed`: their new definitions, or `None` for a removal.
    fn dropped<'a>(
        &self,
        changed: impl Iterator<Item = (&'a PathId, Option<&'a App>)>,
    ) -> Names<'_> {
        let mut dropped = Names::default();
        for (id, app) in changed {
            let last = self.last_definition(id).filter(|last| last.labels.contains_key(PROJECT));
            let kept = Names::of(app);
            dropped.0.extend(Names::of(last).0.into_iter().filter(|name| !kept.0.contains(name)));
        }
        dropped
    }

    /// Returns the volumes that neither `kept` covers, nor a stored app mounts that `continues`.
    fn not_mounted<'a>(
        &'a self,
        mut kept: Names<'a>,
        continues: impl Fn(&App) -> bool,
    ) -> impl Iterator<Item = &'a NamedVolume> {
        let stored = self.services.keys().filter_map(|id| self.stored(id));
        for app in stored.filter(|app| app.has_named_volumes() && continues(app)) {
            kept.0.extend(Names::of([app]).0);
            kept.0.extend(names_of(app).filter_map(|name| Some(self.named.renamed(&name)?.name())));
        }
        self.named.own().filter(move |it| !it.label.is_abandoned && !kept.covers(it.name()))
    }

    /// Returns the volumes that the apps or the project of a request have used, and that nothing uses afterwards.
    pub(in crate::scheduler) fn unused_after<'a>(&'a self, draft: &'a Draft) -> UnusedVolumes<'a> {
        let (changed, options) = (&draft.change.apps, &draft.request.volumes);
        let mut kept = Names::of(changed.values().flatten());
        // Other services would get this new volume unchecked with their next `up`, so only the file counts.
        let is_shared = options.missing.iter().any(|other| kept.covers(&other.name));
        kept.0.extend(options.retained.iter().map(String::as_str));
        // A single task does not mount the volumes of instances, which keep them.
        for task in changed.values().flatten().filter(|_| draft.is_task) {
            let is_free =
                |path: &String| task.externals().all(|(it, _)| it.container_path != *path);
            let mounts = self.last_definition(&task.id).into_iter().flat_map(App::externals);
            let own = mounts
                .filter(|(it, volume)| volume.is_per_instance() && is_free(&it.container_path));
            kept.0.extend(own.map(|(_, volume)| volume.name.as_str()));
        }
        let project = draft.request.project.as_ref();
        let is_of_project = |app: &App| project.is_some() && app.labels.get(PROJECT) == project;
        let continues = |app: &App| {
            let is_leaving = options.orphans.contains(&app.id) || is_shared && is_of_project(app);
            !changed.contains_key(&app.id) && !is_leaving
        };
        // A rollback can have mounted an unused volume again. For removed apps of a project, its record decides.
        let present =
            changed.iter().filter(|(id, _)| project.is_none() || self.stored(id).is_some());
        let dropped = self.dropped(present.map(|(id, app)| (id, app.as_ref())));
        let known = self.definitions().chain(self.removed.apps().map(|app| &**app));
        let used = Names::of(known.filter(|app| is_of_project(app)));
        let record = draft.group.as_ref().and_then(|group| self.project(group));
        let mut unused = UnusedVolumes::default();
        for volume in self.not_mounted(kept, continues) {
            let is_own = project.is_some() && volume.label.project.as_ref() == project;
            if dropped.have_covered(volume) {
                unused.left.push(volume);
            } else if record.is_some_and(|record| record.unused_volumes.contains(&volume.id)) {
                unused.earlier.push(volume);
            } else if is_own || used.have_covered(volume) {
                unused.left.push(volume);
            }
        }
        unused
    }

    /// Checks the volumes that a claim would create. `left`: those that its change stops using.
    fn check_exchange(&self, wanted: &Wanted, left: &[&NamedVolume]) -> Result<(), Refusal> {
        let existing = self.named.own().map(NamedVolume::name).collect::<SortedSet<_>>();
        let new = wanted.volumes.iter().filter(|volume| volume.source == VolumeSource::Create);
        let new = Vec::from_iter(new.filter(|volume| !existing.contains(volume.name.as_str())));
        let left = left.iter().map(|volume| &volume.id).collect::<SortedSet<_>>();
        // A volume that loses its writer can still be part of the claim, so the rule gets an empty one.
        let mut empty = Wanted::new(self.role.clone());
        empty.project.clone_from(&wanted.project);
        empty.check_successors(&new, self.named.own(), |volume| left.contains(&volume.id))
    }

    /// Checks the new volumes of a request. The master repeats this for volumes of the project that it has not listed
    /// yet.
    pub(super) fn check_new_volumes(
        &self,
        wanted: &mut Wanted,
        draft: &Draft,
    ) -> Result<(), Refusal> {
        if wanted.allows_new_volumes || wanted.volumes.is_empty() {
            return Ok(());
        }
        let UnusedVolumes { mut left, earlier } = self.unused_after(draft);
        let own = self
            .named
            .own()
            .filter(|it| wanted.project.is_some() && it.label.project == wanted.project);
        let others = own.filter(|volume| left.iter().all(|left| left.id != volume.id));
        wanted.retained = others.map(|volume| volume.name().to_owned()).collect();
        let existing = self.named.own().map(NamedVolume::name).collect::<SortedSet<_>>();
        if wanted.volumes.iter().any(|volume| !existing.contains(volume.name.as_str())) {
            let used = self.named.own().filter(|it| earlier.iter().all(|other| other.id != it.id));
            let apps = self.replaced_apps(draft);
            let mounted = Names::of(apps.iter().copied());
            let used = used.filter(|volume| volume.has_data() && mounted.have_covered(volume));
            left.extend(used.filter(|volume| self.loses_writer(volume, &apps, draft)));
        }
        self.check_exchange(wanted, &left)
    }

    /// Returns the last definitions of the services that a request changes, and of those that its file lacks.
    fn replaced_apps(&self, draft: &Draft) -> Vec<&App> {
        let (options, project) = (&draft.request.volumes, draft.request.project.as_ref());
        let is_missing = |app: &&App| match &options.unselected {
            Some(unselected) => !unselected.contains(&app.id),
            None => !options.is_partial,
        };
        let removed = self.removed.apps().map(|app| &**app).filter(is_missing);
        let removed = removed
            .filter(|app| app.labels.get(PROJECT) == project && self.stored(&app.id).is_none());
        let ids = draft.change.apps.keys().chain(&options.orphans);
        let apps = ids.filter_map(|id| self.last_definition(id)).chain(removed);
        apps.filter(|app| app.labels.contains_key(PROJECT)).collect()
    }

    /// Returns whether one of the `earlier` apps stops writing to a volume, and either is its last writer or continues
    /// with a new volume. The second case covers backup tools that mount the volume without `:ro`.
    fn loses_writer(&self, volume: &NamedVolume, earlier: &[&App], draft: &Draft) -> bool {
        let (changed, options) = (&draft.change.apps, &draft.request.volumes);
        let mounts = |app: &App| Names::of([app]).have_covered(volume);
        let stored = || self.services.keys().filter_map(|id| self.stored(id));
        let unchanged = stored()
            .filter(|app| !changed.contains_key(&app.id) && !options.orphans.contains(&app.id));
        let has_writer = || {
            let mut apps = changed.values().flatten().chain(unchanged.clone());
            options.written.iter().any(|name| name == volume.name())
                || apps.any(|app| written_at(app, volume).is_some())
        };
        let is_new = |mount: &External| self.named.with_name(&mount.name_for(1)).is_none();
        let added =
            || changed.values().flatten().filter(|app| self.last_definition(&app.id).is_none());
        earlier.iter().any(|last| {
            let Some(path) = written_at(last, volume) else { return false };
            if let Some(Some(app)) = changed.get(&last.id) {
                return !mounts(app)
                    && (!has_writer() || app.externals().any(|(_, it)| is_new(it)));
            }
            // The label names the services of the last claim. Others were removed before that, unless all are down.
            let is_recent = volume.label.services.iter().any(|it| it.name == service_of(last));
            if !has_writer() {
                return is_recent || !stored().any(mounts);
            }
            // A renamed service is recognized by its path.
            let mut successors = added().flat_map(App::externals);
            is_recent
                && successors.any(|(mount, it)| mount.container_path == path && is_new(it))
                && added().all(|app| written_at(app, volume) != Some(path))
        })
    }

    /// Checks the volumes of a change without a claim, such as scaling or a rollback.
    ///
    /// # Errors
    /// Fails if a new volume takes the place of one with data, or new instances could not mount theirs.
    pub(in crate::scheduler) fn check_unclaimed_volumes(&self, plan: &Plan) -> Result<(), Refused> {
        let changed = plan.apps.iter().map(|(id, (new, _))| (id, new.as_ref().map(|it| &*it.app)));
        let apps = Vec::from_iter(
            changed.clone().filter_map(|(_, app)| app).filter(|app| app.keeps_data()),
        );
        apps.iter().try_for_each(|app| self.check_reused_names(app))?;
        let is_unbound = |name: &String| self.named.id_of(name).is_none();
        let mut groups = HashSet::new();
        for app in apps.iter().filter(|app| names_of(app).any(|name| is_unbound(&name))) {
            // A new app is accepted before the master has listed the volumes, and waits for them.
            let has_run =
                self.last_definition(&app.id).is_some() && app.labels.contains_key(PROJECT);
            if has_run && !self.slots.knows_disks {
                return Err(Refused::NoVolumeList);
            }
            let group = app.id.parent();
            if !groups.insert(group.clone()) {
                continue;
            }
            let own = Vec::from_iter(apps.iter().copied().filter(|app| app.id.parent() == group));
            let ids = Vec::from_iter(plan.apps.keys());
            let mut wanted = self.claim_of(&own, &ids, &VolumeOptions::default())?;
            let names = own
                .iter()
                .flat_map(|app| names_of(app))
                .filter(is_unbound)
                .collect::<SortedSet<_>>();
            wanted.volumes.retain(|volume| names.contains(&volume.name));
            let dropped = self.dropped(changed.clone().filter(|(id, _)| id.parent() == group));
            let left =
                self.not_mounted(Names::of(apps.clone()), |app| !plan.apps.contains_key(&app.id));
            let left = Vec::from_iter(left.filter(|volume| dropped.have_covered(volume)));
            self.check_exchange(&wanted, &left).map_err(|refusal| match refusal {
                Refusal::LeavesData(left) => Refused::EmptyVolume { app: app.id.clone(), left },
                refusal => refusal.into(),
            })?;
        }
        for app in apps.iter().filter(|_| self.slots.knows_disks) {
            let is_scaled = plan.apps[&app.id].1 == ActionKind::Scale;
            let kept = self.stored(&app.id).filter(|_| is_scaled).map_or(0, |app| app.instances);
            for slot in kept + 1..=app.instances {
                let checked = self.named.check_startable(app, slot);
                checked.map_err(|why| Refused::Unmountable(app.id.clone(), slot, Box::new(why)))?;
            }
        }
        Ok(())
    }

    /// Checks that a claim takes no renamed volume from an app that the change does not contain. A name stands for the
    /// same volume in all apps, so that app would change to the volume that has the name now.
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
        let before =
            HashSet::<String>::from_iter(self.stored(&app.id).into_iter().flat_map(names_of));
        let after = SortedSet::from_iter(names_of(app));
        let leaves_volume = before.iter().any(|it| !after.contains(it));
        let had = |name: &&String| {
            let history = service.into_iter().flat_map(|it| it.history.values());
            let mut earlier = history.chain(self.removed.last(&app.id));
            earlier.any(|it| names_of(it).any(|it| it == **name))
        };
        for name in after.iter().filter(|it| !before.contains(*it)).filter(had) {
            let Some(volume) = self.named.with_name(name).filter(|it| it.has_data()) else {
                continue;
            };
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
}
