//! Gives names to the volumes that earlier releases have created for the slots of a project.
//!
//! A claim names such a volume where it is. Its home keeps it for as long as a definition mounts it as a persistent
//! volume, and only the list of the master ends that. So the data is found after a crash at any point.

use std::collections::HashMap;

use api::claims::{NamedVolume, VolumeSource, Wanted, WantedVolume};
use sdk::Calls;
use types::AgentId;

use super::{Fate, Home};
use crate::app::{App, DataVolume, External};
use crate::project::{PROJECT, key_of, keys_by_name, plain, recorded};
use crate::scheduler::{Refused, ServiceScheduler, VolumeOptions};

/// A volume of a slot that has no name yet.
struct Earlier<'a> {
    home: &'a Home,
    volume: &'a DataVolume,
    /// The name that its app has recorded for it. `None`: the release has recorded none.
    name: Option<String>,
}

impl Earlier<'_> {
    fn id(&self) -> String {
        self.home.volume_id(&self.volume.name)
    }

    /// Returns whether it has the data of the volume with this key and name.
    fn is(&self, key: &str, name: &str) -> bool {
        self.name.as_ref().map_or_else(|| self.volume.name == plain(key), |own| own == name)
    }

    fn source(&self) -> VolumeSource {
        VolumeSource::Adopt { agent_id: self.home.agent_id.clone(), id: self.id() }
    }
}

impl ServiceScheduler {
    /// Returns whether a volume of a home has a name. A copy on another machine has none.
    pub(super) fn is_named(&self, home: &Home, volume: &str) -> bool {
        let mut named = self.named.with_id(&home.volume_id(volume)).iter();
        named.any(|it| it.agent_id == home.agent_id || home.fate == Fate::Kept)
    }

    /// Returns the machine on which a slot has persistent volumes that its definition mounts.
    pub(in crate::scheduler) fn machine_with_data(&self, app: &App, slot: u32) -> Option<&AgentId> {
        let home = self.slots.home(&app.id, slot).filter(|home| home.has_data)?;
        let is_unnamed = home.volumes.iter().any(|it| !self.is_named(home, &it.name));
        is_unnamed.then_some(&home.agent_id)
    }

    /// Returns the unnamed volumes that earlier releases have created for an app's project.
    fn earlier_volumes(&self, app: &App) -> Vec<Earlier<'_>> {
        let (Some(project), group) = (app.labels.get(PROJECT), app.id.parent()) else {
            return Vec::new();
        };
        let homes = self.slots.homes.values().filter(|it| !it.volumes.is_empty());
        let mut earlier = Vec::new();
        for home in homes.filter(|it| it.fate == Fate::Kept && it.app.parent() == group) {
            let labels = self.last_app_of(home).map(|it| &it.labels);
            if labels.is_some_and(|it| it.get(PROJECT) != Some(project)) {
                continue;
            }
            let held = self.slots.held_by(home);
            let exists = |it: &&DataVolume| home.has_data || home.is_held(it, &held);
            let unnamed = home.volumes.iter().filter(|it| !self.is_named(home, &it.name));
            earlier.extend(unnamed.filter(exists).map(|volume| {
                let name = labels.and_then(|it| recorded(it, &volume.name));
                Earlier { home, volume, name: name.map(|(_, name)| name) }
            }));
        }
        earlier
    }

    /// Keeps a persistent volume for each instance of an app that an earlier release has given one each. Returns their
    /// keys.
    pub(crate) fn keep_separate_volumes(&self, app: &mut App) -> Vec<String> {
        if self.slots.of_app(&app.id).filter(|it| !it.volumes.is_empty()).count() < 2 {
            return Vec::new();
        }
        let (earlier, mut kept) = (self.earlier_volumes(app), Vec::new());
        for (name, key) in keys_by_name(app) {
            let own = earlier.iter().filter(|it| it.home.app == app.id && it.is(&key, &name));
            if let [first, _, ..] = own.collect::<Vec<_>>()[..] {
                app.make_persistent(&name, first.volume);
                kept.push(key);
            }
        }
        kept
    }

    /// Changes a claim so that it names the volumes which an earlier release has created for its apps.
    ///
    /// # Errors
    /// Fails if several volumes have data for one name, or a new one would take the place of one with data.
    pub(in crate::scheduler) fn adopt_earlier(
        &self,
        apps: &[&App],
        options: &VolumeOptions,
        wanted: &mut Wanted,
    ) -> Result<(), Refused> {
        let Some(first) = apps.iter().find(|app| app.labels.contains_key(PROJECT)) else {
            return Ok(());
        };
        let group = first.id.parent();
        let mut found = self.slots.found.values().filter(|it| it.app.parent() == group);
        if let Some(choice) = found.find_map(|it| self.slots.choice(&it.app, it.slot)) {
            return Err(Refused::Undecided(choice));
        }
        let mut left = self.earlier_volumes(first);
        let is_separate = |it: &Earlier<'_>| {
            let app = apps.iter().find(|app| app.id == it.home.app);
            app.is_some_and(|app| it.volume.among(&app.data_volumes()).is_some())
        };
        left.retain(|it| !is_separate(it));
        if left.is_empty() {
            return Ok(());
        }
        let named: HashMap<&str, &NamedVolume> =
            self.named.own().map(|it| (it.name(), it)).collect();
        let keys: HashMap<String, String> = apps.iter().flat_map(|it| keys_by_name(it)).collect();
        let mut new = Vec::new();
        for volume in &mut wanted.volumes {
            let key = keys.get(&volume.name);
            let is_it = |it: &mut Earlier<'_>| key.is_some_and(|key| it.is(key, &volume.name));
            let own: Vec<Earlier<'_>> = left.extract_if(.., is_it).collect();
            match (&own[..], named.get(volume.name.as_str())) {
                ([], Some(_)) => {}
                ([], None) => new.push(volume.clone()),
                ([only], None) => volume.source = only.source(),
                (_, other) => {
                    let slots = own.iter().map(|it| it.home.name()).collect();
                    let other = other.map(|it| it.hostname.clone());
                    return Err(Refused::SeveralVolumes {
                        name: volume.name.clone(),
                        slots,
                        other,
                    });
                }
            }
        }
        let project = wanted.project.clone().unwrap_or_default();
        // Services that are not changed keep their volumes.
        left.retain(|it| {
            let name = it.name.clone().unwrap_or_else(|| format!("{project}_{}", it.volume.name));
            let is_orphan = !options.allows_new && options.orphans.contains(&it.home.app);
            let is_changed = apps.iter().any(|app| app.id == it.home.app);
            !options.declared.contains(&name)
                && (self.service(&it.home.app).is_none() || is_changed || is_orphan)
        });
        for earlier in left {
            let path = &earlier.volume.path;
            let Some(new) = new.iter().find(|it| it.paths.contains(path)) else {
                continue;
            };
            let key = &earlier.volume.name;
            if !wanted.allows_new_volumes {
                let (name, key, slot) = (new.name.clone(), key.clone(), earlier.home.name());
                return Err(Refused::LeftVolume { name, key, slot, path: path.clone() });
            }
            // Only the definition that is now replaced has recorded its name.
            let name = earlier.name.clone().unwrap_or_else(|| format!("{project}_{key}"));
            if !named.contains_key(name.as_str()) && wanted.volumes.iter().all(|it| it.name != name)
            {
                let mut volume = WantedVolume::new(name);
                (volume.source, volume.paths) = (earlier.source(), vec![path.clone()]);
                wanted.volumes.push(volume);
            }
        }
        Ok(())
    }

    /// Checks that the client may use the volumes that a claim names.
    ///
    /// # Errors
    /// Fails if one belongs to another user.
    pub(in crate::scheduler) fn check_adopter(
        &self,
        wanted: &Wanted,
        calls: &Calls,
    ) -> Result<(), Refused> {
        for volume in &wanted.volumes {
            let VolumeSource::Adopt { id, .. } = &volume.source else {
                continue;
            };
            for home in self.slots.homes.values().filter(|it| it.volume_ids().any(|it| it == *id)) {
                let owned = calls.check_owner(home.user.as_deref());
                owned.map_err(|why| Refused::LeftByOther(home.app.clone(), why))?;
            }
        }
        Ok(())
    }

    /// Takes the volumes that have a name from their homes, once no definition mounts them as persistent volumes.
    pub(super) fn hand_over_named(&mut self, calls: &mut Calls) {
        let without_named = |(variable, home): (&String, &Home)| {
            let is_named = |it: &DataVolume| self.is_named(home, &it.name);
            home.volumes.iter().find(|it| is_named(it))?;
            let service = self.services.get(&home.app).filter(|_| home.fate == Fate::Kept);
            let mut mounted = Vec::new();
            if let Some(service) = service {
                let aimed = self.aim(&home.app).map(|(_, definition)| definition);
                let apps = service.wanted.iter().chain(aimed);
                mounted.extend(apps.flat_map(|it| it.app.data_volumes()));
                let instances = service.members.iter().filter_map(|id| self.instances.get(id));
                mounted.extend(instances.filter_map(|it| self.mounted_by(it)).flatten());
            }
            let mut home = home.clone();
            let handed =
                home.volumes.extract_if(.., |it| is_named(it) && it.among(&mounted).is_none());
            let handed: Vec<String> = handed.map(|it| it.name).collect();
            home.has_data &= !home.volumes.is_empty();
            home.named.extend_from_slice(&handed);
            (!handed.is_empty()).then(|| (variable.clone(), home))
        };
        let changed: Vec<(String, Home)> = self.slots.records().filter_map(without_named).collect();
        for (variable, home) in changed {
            self.require_format(2, calls);
            self.slots.take(&variable, calls);
            self.slots.put(home, calls);
        }
    }

    /// Returns the named volume of a project in place of which a persistent volume of an app would be created.
    fn successor_of(&self, app: &App, volume: &DataVolume) -> Option<&NamedVolume> {
        let project = app.labels.get(PROJECT)?;
        // A home keeps a volume for some time after it has got a name.
        let stored = self.stored(&app.id).map(App::data_volumes).unwrap_or_default();
        let is_kept =
            |home: &Home| volume.among(&stored).is_some() || !self.is_named(home, &volume.name);
        if self.slots.of_app(&app.id).any(|home| home.knows(volume) && is_kept(home)) {
            return None;
        }
        let own = self.named.all().filter(|it| it.label.project.as_ref() == Some(project));
        let is_same = |it: &NamedVolume| key_of(&it.id) == volume.name;
        let is_there =
            |entry: &String| entry.split(":subpath=").next() == Some(volume.path.as_str());
        let replaced = own.filter(|it| is_same(it) || it.label.paths.iter().any(is_there));
        replaced.filter(|it| !it.label.is_abandoned).max_by_key(|it| is_same(it))
    }

    /// Lets an earlier definition of an app mount its volumes by the names that they have got since.
    pub(super) fn follow_named(&self, app: &mut App) {
        for volume in app.data_volumes() {
            let named = self.successor_of(app, &volume).filter(|it| key_of(&it.id) == volume.name);
            if let Some(named) = named {
                app.make_external(&volume, External::named(named.name()));
            }
        }
    }

    /// Checks that no persistent volume of an app would take the place of a named one, as in the apps of earlier
    /// clients.
    ///
    /// # Errors
    /// Fails with the first such volume.
    pub(in crate::scheduler) fn check_not_named(&self, app: &App) -> Result<(), Refused> {
        match app.data_volumes().iter().find_map(|it| self.successor_of(app, it)) {
            Some(named) => Err(Refused::NowNamed(app.id.clone(), named.name().to_owned())),
            None => Ok(()),
        }
    }
}
