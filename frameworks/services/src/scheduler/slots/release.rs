//! How slots give up their homes: when an app gets smaller or is removed.

use sdk::Calls;
use sdk::server::Action;
use types::{Resource, TaskRequest};

use super::start::release;
use super::{Fate, Home, at};
use crate::instance::InstanceId;
use crate::path::PathId;
use crate::scheduler::launch::Room;
use crate::scheduler::{Change, Deployed, Refused, ServiceScheduler};

/// What happens to the persistent volumes of a removed app.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LeftVolumes {
    /// They wait for an app with the same ID.
    Kept,
    /// They are deleted with their data.
    Deleted,
}

impl ServiceScheduler {
    /// Returns requests for the resources to release. A framework can only release resources that are offered to it.
    pub(in crate::scheduler) fn release_requests(&self) -> impl Iterator<Item = TaskRequest> {
        let homes = self.slots.homes.values().filter(|home| !self.is_in_use(home));
        homes.filter_map(|home| {
            let deletes = home.fate == Fate::Deleted;
            let is_surplus = |it: &Resource| deletes || !it.is_persistent_volume();
            let need = self.slots.held_by(home).filter(is_surplus);
            // The master tells requests apart by name, and a slot can have abandoned homes, or copies on other agents.
            let (slot, mark, agent) = (home.name(), &home.mark, &home.agent_id);
            let name = format!("resources of {slot}-{mark} on {agent}");
            (!need.is_empty()).then(|| TaskRequest {
                role: self.slot_role(),
                constraints: vec![at(&home.agent_id)],
                ..TaskRequest::new(name, need, 1)
            })
        })
    }

    /// Returns whether a home keeps its reservations: its slot is in use.
    pub(super) fn is_in_use(&self, home: &Home) -> bool {
        let service = self.services.get(&home.app);
        let wanted = service.and_then(|service| service.wanted.as_ref());
        let is_complete = |id: &InstanceId| {
            self.instances.get(id).is_some_and(|it| it.complete && it.slot == Some(home.slot))
        };
        let may_complete = service.filter(|_| home.volumes.is_empty());
        home.fate == Fate::Kept
            && may_complete.is_none_or(|it| !it.members.iter().any(is_complete))
            && wanted.is_some_and(|it| it.app.keeps_data() && home.slot <= it.app.instances)
    }

    /// Releases the resources of slots that are not in use, and deletes volumes as users have asked.
    pub(in crate::scheduler) fn release_homes(&self, rooms: &mut [Room]) {
        for home in self.slots.homes.values().filter(|home| !self.is_in_use(home)) {
            // Other agents can have copies of the volumes.
            let rooms = rooms.iter_mut();
            for room in rooms.filter(|it| it.offer.agent_id == home.agent_id) {
                let operations = release(home, &room.offer, home.fate == Fate::Deleted);
                if !operations.is_empty() {
                    room.operations.extend(operations);
                    room.offer.resources = room.offer.resources.filter(|it| !home.has(it));
                }
            }
        }
    }

    /// Deletes the volumes of instances when they have ended. Their slots start without data.
    pub(crate) fn wipe(&mut self, ids: &[InstanceId], calls: &mut Calls) {
        for id in ids {
            if let Some(instance) = self.instances.get(id)
                && let Some(slot) = instance.slot
            {
                self.slots.part(&instance.app, slot, Fate::Deleted, calls);
            }
        }
    }

    /// Removes an app, or a group with everything in it, and decides about persistent volumes.
    ///
    /// # Errors
    /// Fails if there are persistent volumes and `volumes` is `None`; see also [`ServiceScheduler::remove`].
    pub fn remove_with_volumes(
        &mut self,
        path: &PathId,
        force: bool,
        volumes: Option<LeftVolumes>,
        calls: &mut Calls,
    ) -> Result<Deployed, Refused> {
        let homes = self.slots.homes.values().filter(|it| !it.volumes.is_empty());
        let mut homes = homes.filter(|it| it.app.is_in(path) && it.fate == Fate::Kept);
        if volumes.is_none()
            && let Some(home) = homes.next()
        {
            let names: Vec<&str> = home.volumes.iter().map(|it| it.name.as_str()).collect();
            let (name, names, host) = (home.name(), names.join(" and "), &home.hostname);
            return Err(Refused::HasVolumes(format!("{name} has the volume {names} on {host}")));
        }
        let has_volumes = homes.next().is_some();
        let deletes = volumes == Some(LeftVolumes::Deleted);
        let deletion = || [Action::change("delete_volumes", path)];
        if deletes {
            calls.audit(deletion());
            self.check_left_volumes(path, calls)?;
        }
        let deployed = match self.remove(path, force, calls) {
            // The apps were removed before, and left their volumes.
            Err(Refused::NoSuchApp(_)) if deletes && has_volumes => {
                let deployed = self.change(Change::default(), calls)?;
                calls.audit(deletion());
                deployed
            }
            removed => removed?,
        };
        if deletes {
            self.delete_volumes(path, calls);
        }
        Ok(deployed)
    }

    /// Deletes the volumes of apps that were removed.
    fn delete_volumes(&mut self, path: &PathId, calls: &mut Calls) {
        let homes = self.slots.homes.values();
        let homes = homes.filter(|home| home.app.is_in(path) && home.fate == Fate::Kept);
        let slots: Vec<_> = homes.map(|home| (home.app.clone(), home.slot)).collect();
        for (app, slot) in slots {
            self.slots.part(&app, slot, Fate::Deleted, calls);
        }
    }
}
