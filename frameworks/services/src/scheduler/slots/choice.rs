//! Users choose the volumes with which a slot starts.

use sdk::Calls;
use sdk::server::Action;

use super::obstacle::Obstacle;
use super::{Fate, Home, Slots};
use crate::app::App;
use crate::instance::InstanceId;
use crate::path::PathId;
use crate::scheduler::service::variable;
use crate::scheduler::{Refused, ServiceScheduler};

/// Returns the flag that selects a home among its copies. Copies of a disk can have the same host name.
fn host_flag(home: &Home, copies: &[&Home]) -> String {
    let namesakes = copies.iter().filter(|it| it.hostname == home.hostname);
    match namesakes.count() > 1 {
        true => format!("--host={}", home.agent_id),
        false => format!("--host={}", home.hostname),
    }
}

impl Slots {
    /// Returns the homes that have a volume, with the names of their variables.
    fn with_volume(&self, id: &str) -> Vec<(&String, &Home)> {
        let has_it =
            |home: &Home| home.fate != Fate::Deleted && home.volume_ids().any(|it| it == id);
        self.records().filter(|(_, home)| has_it(home)).collect()
    }

    /// Returns the command that chooses a home.
    fn command_for(&self, home: &Home) -> String {
        let id = home.volume_ids().next().unwrap_or_default();
        let copies: Vec<&Home> = self.with_volume(&id).into_iter().map(|it| it.1).collect();
        match copies.len() > 1 {
            true => format!("`tepui services reattach {id} {}`", host_flag(home, &copies)),
            false => format!("`tepui services reattach {id}`"),
        }
    }

    /// Describes the choice that a slot waits for, with its commands. `None`: nothing was found for the slot.
    pub(super) fn choice(&self, app: &PathId, slot: u32) -> Option<String> {
        let found = self.found_for(app, slot);
        let name = found.first()?.1.name();
        let present = self.home(app, slot).filter(|home| home.has_data);
        let uses = found.iter().map(|(_, home)| {
            let what = match present.is_some_and(|it| it.is_copy_of(home)) {
                true => "the copy",
                false => "the data",
            };
            format!("{} uses {what} on {}", self.command_for(home), home.hostname)
        });
        let uses = uses.collect::<Vec<_>>().join(", ");
        Some(match present {
            Some(home) if !self.machines.contains_key(&home.agent_id) => format!(
                "{name} had its data on an agent on {} that is no longer registered, and does not start until you choose the \
                 newest data: {uses}, {} waits for that machine",
                home.hostname,
                self.command_for(home)
            ),
            Some(home) => format!(
                "{name} has data in several places, and does not start again until you choose the newest: {} keeps the data \
                 that it has had on {}, {uses}",
                self.command_for(home),
                home.hostname
            ),
            None => format!(
                "{name} has data of which the scheduler has no record, and does not start until you choose: {uses}, `tepui \
                 services abandon {name}` starts with empty volumes"
            ),
        })
    }

    /// Stores the found homes of a slot as abandoned.
    fn abandon_found(&mut self, app: &PathId, slot: u32, calls: &mut Calls) {
        let found = self.found_for(app, slot).into_iter();
        for name in found.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.retire(&name, Fate::Abandoned, calls);
        }
    }
}

impl ServiceScheduler {
    /// Checks that no slot that a definition adds would get empty volumes in place of found ones.
    ///
    /// # Errors
    /// Fails with the choice that the first such slot needs.
    pub(super) fn check_found(&self, app: &App) -> Result<(), Refused> {
        let before = self.wanted(&app.id).ok().filter(App::keeps_data);
        let added = before.map_or(0, |it| it.instances) + 1..=app.instances;
        let found = self.slots.found.values();
        let found = found.filter(|it| it.app == app.id && added.contains(&it.slot));
        let mut empty = found.filter(|it| self.slots.home(&it.app, it.slot).is_none());
        match empty.find_map(|it| self.slots.choice(&it.app, it.slot)) {
            Some(choice) if app.keeps_data() => Err(Refused::Undecided(choice)),
            Some(_) | None => Ok(()),
        }
    }

    /// Starts a slot without its data, on any machine. The volumes stay where they are.
    ///
    /// # Errors
    /// Fails if the slot has no data, or its instance runs.
    pub fn abandon_slot(
        &mut self,
        app: &PathId,
        slot: u32,
        calls: &mut Calls,
    ) -> Result<(), Refused> {
        let name = format!("{}.{slot}", app.joined("_"));
        calls.audit([Action::change("abandon_instance", name)]);
        self.check_owners([app], calls)?;
        self.check_left_volumes(app, calls)?;
        let found = self.slots.found_for(app, slot).first().map(|it| it.1);
        let home = match (self.slots.home(app, slot), found) {
            (Some(home), _) => home,
            (None, Some(found)) => {
                check_user_of(found, calls)?;
                found
            }
            (None, None) => {
                return Err(Refused::NoSuchSlot {
                    app: app.clone(),
                    slot,
                    known: self.slots.of_app(app).map(Home::name).collect(),
                });
            }
        };
        if self.is_running(app, slot) {
            return Err(Refused::SlotInUse(home.name(), home.hostname.clone()));
        }
        self.abandon_volumes(app, slot, calls);
        self.touch(app, calls);
        Ok(())
    }

    /// Returns whether a slot has an instance whose agent answers.
    pub(in crate::scheduler) fn is_running(&self, app: &PathId, slot: u32) -> bool {
        self.occupants_of(app, slot).iter().any(|id| {
            let instance = self.instances.get(id);
            instance.is_some_and(|it| it.unseen_ms.is_none() && !self.is_missing(it))
        })
    }

    /// Starts a slot with a volume that no instance uses, on the machine that has it. The slot abandons its other
    /// volumes. Returns the home.
    ///
    /// # Errors
    /// See [`ServiceScheduler::reattach_to`].
    pub fn reattach(&mut self, volume: &str, calls: &mut Calls) -> Result<Home, Refused> {
        self.reattach_to(volume, None, None, calls)
    }

    /// Like [`reattach`](Self::reattach). `to`: the app whose slot with the same number gets the volume. It need not
    /// exist yet. `None`: the app that had the volume. `host`: host name or ID of the agent, if several have a copy.
    ///
    /// # Errors
    /// Fails if the volume is in use, does not fit the definition of the app, or is on a machine that cannot run the
    /// instance. Then the present instance continues.
    pub fn reattach_to(
        &mut self,
        volume: &str,
        to: Option<&PathId>,
        host: Option<&str>,
        calls: &mut Calls,
    ) -> Result<Home, Refused> {
        calls.audit([Action::change("reattach_volume", volume)]);
        calls.check_access()?;
        let (name, chosen) = self.select(volume, host)?;
        let home = chosen.given_to(to.unwrap_or(&chosen.app));
        let (app, slot) = (&home.app, home.slot);
        self.check_owners([app], calls)?;
        self.check_left_volumes(app, calls)?;
        if chosen.fate == Fate::Kept && chosen.app == *app {
            if self.is_in_use(&chosen) && self.slots.found_for(app, slot).is_empty() {
                return Err(Refused::NotAbandoned(volume.to_owned()));
            }
            self.slots.abandon_found(app, slot, calls);
            self.touch(app, calls);
            return Ok(chosen);
        }
        check_user_of(&chosen, calls)?;
        let runs = || !self.occupants_of(&chosen.app, slot).is_empty();
        if chosen.fate == Fate::Kept && (self.is_in_use(&chosen) || runs()) {
            return Err(Refused::VolumeInUse(volume.to_owned(), chosen.app));
        }
        self.check_home(&home)?;
        if self.slots.home(app, slot).is_some() {
            self.check_machine(&home, volume)?;
        }
        self.slots.take(&name, calls);
        if chosen.app != *app {
            self.slots.abandon_found(&chosen.app, slot, calls);
        }
        self.abandon_volumes(app, slot, calls);
        self.slots.put(home.clone(), calls);
        self.touch(app, calls);
        Ok(home)
    }

    /// Returns the only home with a volume on a machine, and the name of its variable.
    fn select(&self, volume: &str, host: Option<&str>) -> Result<(String, Home), Refused> {
        let all = self.slots.with_volume(volume);
        let is_there =
            |it: &Home| host.is_none_or(|host| it.hostname == host || it.agent_id.as_str() == host);
        let mut selected = all.iter().filter(|(_, home)| is_there(home));
        match (selected.next(), selected.next()) {
            (Some(&(name, home)), None) => Ok((name.clone(), home.clone())),
            _ if all.is_empty() => Err(Refused::NotAbandoned(volume.to_owned())),
            _ => {
                let copies: Vec<&Home> = all.iter().map(|it| it.1).collect();
                let flags = copies.iter().map(|it| host_flag(it, &copies));
                Err(Refused::WhichCopy(volume.to_owned(), flags.collect()))
            }
        }
    }

    /// Checks that the machine of a home can run the instance that the home would replace.
    fn check_machine(&self, home: &Home, volume: &str) -> Result<(), Refused> {
        let (volume, host) = (volume.to_owned(), home.hostname.clone());
        if self.machine_obstacle(home).is_some() {
            return Err(Refused::HomeAway(volume, host));
        }
        // The resources of an instance on the same machine become free.
        let occupants = self.occupants_of(&home.app, home.slot);
        let mut occupants = occupants.iter().filter_map(|id| self.instances.get(id));
        let moves = occupants.any(|it| it.is_ready() && it.place.agent_id != home.agent_id);
        let app = self.wanted(&home.app).ok().filter(|_| moves);
        match app.and_then(|app| self.lack(home, &app, &[])) {
            Some(Obstacle::Room(lacks)) => Err(Refused::NoRoom(volume, host, lacks)),
            _ => Ok(()),
        }
    }

    /// Returns the instance in a slot, if there is one.
    fn occupants_of(&self, app: &PathId, slot: u32) -> Vec<InstanceId> {
        let members = self.services.get(app).map(|service| &service.members);
        let is_in_slot = |id: &&InstanceId| {
            let instance = self.instances.get(*id);
            instance.is_some_and(|it| it.slot == Some(slot))
        };
        let members = members.into_iter().flatten();
        members.filter(is_in_slot).copied().collect()
    }

    /// Lets a slot abandon its volumes, also found ones. Its instance ends, at the latest when its agent returns.
    fn abandon_volumes(&mut self, app: &PathId, slot: u32, calls: &mut Calls) {
        for id in self.occupants_of(app, slot) {
            if let Some(instance) = self.instances.get_mut(&id) {
                instance.slot = None;
                calls.store(variable::instance(id), &*instance);
            }
            self.end(id, calls);
        }
        self.slots.part(app, slot, Fate::Abandoned, calls);
        self.slots.abandon_found(app, slot, calls);
    }
}

/// Checks that the client may decide about the volumes of a home. A present app with the same ID can belong to another
/// user.
fn check_user_of(home: &Home, calls: &Calls) -> Result<(), Refused> {
    let owned = calls.check_owner(home.user.as_deref());
    owned.map_err(|why| Refused::LeftByOther(home.app.clone(), why))
}
