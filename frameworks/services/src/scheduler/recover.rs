//! Recovery of the scheduler from its stored state.

use std::sync::Arc;

use sdk::{Calls, Kept};
use small_code::{SortedMap, SortedSet};

use super::ServiceScheduler;
use super::service::{Failure, Service};
use crate::app::App;
use crate::deployment::{Definition, Group};
use crate::instance::{Instance, InstanceId};
use crate::path::PathId;
use crate::version::Version;

impl ServiceScheduler {
    pub(super) fn recover(
        &mut self,
        mut kept: Kept,
        calls: &mut Calls,
    ) -> Result<(), state::Error> {
        self.journal.begin(calls.now_ms());
        self.restore_counters(&mut kept)?;
        self.projects.restore(&mut kept)?;
        for (_, (path, group)) in kept.take_all::<(PathId, Group)>("group/")? {
            self.groups.insert(path, group);
        }
        for (_, definition) in kept.take_all::<Definition>("app/")? {
            let path = definition.app.id.clone();
            self.published.set(&path, Some(&definition.app));
            self.service_mut(&path).wanted = Some(definition);
        }
        for (_, (path, at, group)) in kept.take_all::<(PathId, Version, Group)>("removed_group/")? {
            if !self.groups.contains_key(&path) {
                self.removed.insert_group(path, at, group);
            }
        }
        let removed = kept.take_all::<(PathId, Version)>("removed/")?;
        let removed = removed.into_iter().map(|(_, it)| it).collect::<SortedMap<_, _>>();
        for (name, app) in kept.take_all::<Arc<App>>("version/")? {
            let version = last_number(&name).map(Version);
            let removed_at = removed.get(&app.id).filter(|_| self.service(&app.id).is_none());
            if let (Some(at), Some(last)) = (removed_at, version) {
                self.removed.insert(*at, last, app);
                continue;
            }
            let service = self.service_mut(&app.id.clone());
            service.history.extend(version.map(|version| (version, app)));
        }
        for (_, (path, versions)) in kept.take_all::<(PathId, SortedSet<Version>)>("stopped/")? {
            if let Some(service) = self.services.get_mut(&path) {
                service.stopped = versions;
            }
        }
        for (name, mut instance) in kept.take_all::<Instance>("instance/")? {
            let Some(id) = last_number(&name).map(InstanceId) else {
                continue;
            };
            self.counters.instance = self.counters.instance.max(id.0);
            // The system's clock may have been set back since it was stored.
            instance.unseen_ms = instance.unseen_ms.map(|since| since.min(calls.steady_ms()));
            self.service_mut(&instance.app).members.insert(id);
            let agent_id = instance.place.agent_id.clone();
            self.missing.unconfirmed.insert(agent_id);
            self.instances.insert(id, instance);
        }
        for (_, (id, failure)) in kept.take_all::<(InstanceId, Failure)>("failed/")? {
            let Some(app) = self.instances.get(&id).map(|it| it.app.clone()) else { continue };
            self.service_mut(&app).failure = Some(failure.clone());
            self.failed.insert(id, failure);
        }
        self.slots.restore(&mut kept)?;
        self.named.restore(&mut kept)?;
        self.deployments.restore(&mut kept)?;
        for deployment in self.deployments.all().clone().values() {
            for app in deployment.before.keys() {
                self.service_mut(app);
            }
            self.lock_apps(deployment);
        }
        let apps: Vec<PathId> = self.services.keys().cloned().collect();
        for app in apps {
            self.touch(&app, calls);
        }
        Ok(())
    }

    pub(super) fn service_mut(&mut self, path: &PathId) -> &mut Service {
        let new = || Service::new(path.clone());
        self.services.entry(path.clone()).or_insert_with(new)
    }
}

fn last_number(name: &str) -> Option<u64> {
    name.rsplit('/').next()?.parse().ok()
}
