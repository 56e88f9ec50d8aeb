//! Keeps the volumes of homes in line with definitions that add and drop volumes.
//!
//! A missing volume of a home with data is lost data. So an added volume is only recorded once a task has run with it.
//! One that the app no longer mounts stays recorded for as long as its agent has it.

use sdk::Calls;

use super::listing::is_connected;
use super::{Fate, Home};
use crate::app::DataVolume;
use crate::instance::Instance;
use crate::path::PathId;
use crate::scheduler::ServiceScheduler;

impl ServiceScheduler {
    /// Returns the volumes in the definition of an app, or in its last one if it was removed. `None`: it is unknown.
    pub(super) fn last_volumes(&self, app: &PathId) -> Option<Vec<DataVolume>> {
        let wanted = self.service(app).and_then(|it| it.wanted.as_ref());
        let last = wanted.map(|it| &it.app).or(self.removed.last(app))?;
        Some(last.data_volumes())
    }

    /// Returns the volumes that an instance mounts. `None`: its definition is unknown.
    pub(super) fn mounted_by(&self, instance: &Instance) -> Option<Vec<DataVolume>> {
        let history = &self.services.get(&instance.app)?.history;
        Some(history.get(&instance.config)?.data_volumes())
    }

    fn instances_in(&self, app: &PathId) -> impl Iterator<Item = &Instance> {
        let members = self.services.get(app).map(|it| &it.members);
        let members = members.into_iter().flatten();
        members.filter_map(|id| self.instances.get(id))
    }

    /// Records the added volumes with which instances of an app have run.
    pub(in crate::scheduler) fn record_added_volumes(&mut self, app: &PathId, calls: &mut Calls) {
        let with_added = |instance: &Instance| {
            let home = self.home_of(instance)?;
            let mut added = self.mounted_by(instance)?;
            added.retain(|it| !home.knows(it));
            (!added.is_empty()).then(|| Home {
                volumes: home.volumes.iter().cloned().chain(added).collect(),
                ..home.clone()
            })
        };
        let started = self.instances_in(app).filter(|it| it.started_ms.is_some());
        for home in started.filter_map(with_added).collect::<Vec<_>>() {
            self.slots.put(home, calls);
        }
    }

    /// Forgets volumes that were deleted after their app had dropped them. If they return to it, they are new.
    pub(super) fn forget_dropped_volumes(&mut self, calls: &mut Calls) {
        let without_deleted = |home: &Home| {
            let machine = self.slots.machines.get(&home.agent_id);
            let held = &machine.filter(|it| is_connected(it.state))?.holdings.of(home);
            let (mut volumes, missing): (Vec<_>, Vec<_>) =
                (home.volumes.iter().cloned()).partition(|it| home.is_held(it, held));
            if volumes.is_empty() || missing.is_empty() {
                return None;
            }
            let mut mounted = self.last_volumes(&home.app)?;
            let instances = self.instances_in(&home.app);
            mounted.extend(instances.filter_map(|it| self.mounted_by(it)).flatten());
            let lost = missing.into_iter();
            volumes.extend(lost.filter(|it| it.among(&mounted).is_some()));
            (volumes.len() < home.volumes.len()).then(|| Home { volumes, ..home.clone() })
        };
        let homes = self.slots.homes.values().filter(|it| it.fate == Fate::Kept);
        for home in homes.filter_map(without_deleted).collect::<Vec<_>>() {
            self.slots.put(home, calls);
        }
    }
}
