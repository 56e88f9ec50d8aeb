//! Frequent requests, expressed as changes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use sdk::Calls;
use sdk::server::Action;
use small_code::{Collect as _, SortedMap, SortedSet};

use super::backoff::Backoff;
use super::{Change, Deployed, Refused, Service, ServiceScheduler};
use crate::app::App;
use crate::instance::InstanceId;
use crate::path::PathId;
use crate::version::Version;

impl ServiceScheduler {
    /// Changes the number of instances of an app. As for a removal, 0 instances stop a deployment of only this app.
    ///
    /// # Errors
    /// See [`ServiceScheduler::change`].
    pub fn scale(
        &mut self,
        app: &PathId,
        instances: u32,
        force: bool,
        calls: &mut Calls,
    ) -> Result<Deployed, Refused> {
        let force = force || instances == 0 && self.changes_only(&[app].into());
        let app = App { instances, ..self.wanted(app)? };
        self.change(Change { force, ..Change::of([app]) }, calls)
    }

    /// Gives apps without instances the number that they last had, and replaces the instances of those in `restarted`,
    /// in the order of their dependencies.
    pub(crate) fn start_again(
        &mut self,
        paths: &[PathId],
        restarted: &[PathId],
        force: bool,
        calls: &mut Calls,
    ) -> Result<Deployed, Refused> {
        let mut apps = Vec::new();
        for path in paths {
            let history = self.service(path).into_iter().flat_map(|it| it.history.values());
            let instances = history.map(|it| it.instances).rfind(|it| *it > 0).unwrap_or(0);
            apps.push(App { instances, ..self.wanted(path)? });
        }
        for path in restarted {
            apps.push(self.wanted(path)?);
        }
        let restart = restarted.iter().cloned().collect_set();
        self.change(Change { restart, force, ..Change::of(apps) }, calls)
    }

    /// Sets the time between SIGTERM and SIGKILL for the present instances of apps.
    pub(crate) fn set_stop_timeout(
        &mut self,
        apps: &[PathId],
        timeout: Duration,
        calls: &Calls,
    ) -> Result<(), Refused> {
        self.check_owners(apps, calls)?;
        self.stop_timeouts.retain(|id, _| self.instances.contains_key(id));
        let services = apps.iter().filter_map(|app| self.services.get(app));
        self.stop_timeouts.extend(services.flat_map(|it| &it.members).map(|id| (*id, timeout)));
        Ok(())
    }

    /// Replaces all instances of apps, and of the apps in groups, in the order of their dependencies.
    ///
    /// # Errors
    /// Fails if one of the apps or groups does not exist; see also [`ServiceScheduler::change`].
    pub fn restart(
        &mut self,
        paths: &[PathId],
        force: bool,
        calls: &mut Calls,
    ) -> Result<Deployed, Refused> {
        let is_missing = |path: &&PathId| self.services_in(path).next().is_none();
        if let Some(missing) = paths.iter().find(is_missing) {
            return Err(Refused::NoSuchApp(missing.clone()));
        }
        let services = paths.iter().flat_map(|path| self.services_in(path));
        let wanted = services.filter_map(|it| it.wanted.as_ref());
        let change = Change::of(wanted.map(|wanted| App::clone(&wanted.app)));
        let change = Change { restart: change.apps.keys().cloned().collect_set(), force, ..change };
        self.change(change, calls)
    }

    /// Deploys an earlier version of an app. `None`: the last one that runs something else and whose update was not
    /// stopped, or during a deployment the one that is in service. A deployment of only this app is stopped. Removed
    /// apps are brought back. For a group, the last deployment that changes nothing else is undone while it is in
    /// progress, and later the removal of its apps.
    ///
    /// # Errors
    /// See [`ServiceScheduler::change`].
    pub fn bring_back(
        &mut self,
        app: &PathId,
        version: Option<Version>,
        force: bool,
        calls: &mut Calls,
    ) -> Result<Deployed, Refused> {
        let Some(service) = self.service(app) else {
            let is_deployed = self.deployments.within(app).next().is_some();
            return match is_deployed && version.is_none() {
                true => self.restore_group(app, calls),
                false => self.restore_removed(app, version, force, calls),
            };
        };
        let found = match version {
            Some(version) => service.history.get(&version).map(|app| App::clone(app)),
            None => match self.in_service(service) {
                Some(app) => Some(App::clone(app)),
                None => service.previous(),
            },
        };
        // The return from an update that has not succeeded is never refused for its user.
        if let Some(found) = found.as_ref().filter(|_| !force && self.in_service(service).is_none())
        {
            self.check_image_user(found)?;
        }
        let force = force || self.changes_only(&[app].into());
        let missing = || match version {
            Some(version) => Refused::NoSuchVersion(app.clone(), version),
            None => Refused::NoEarlierVersion(app.clone()),
        };
        let app = self.keep_volume_sizes(found.ok_or_else(missing)?);
        self.change(Change { force, ..Change::of([app]) }, calls)
    }

    /// Stops the deployments of a group, and restores the definitions from before them. If the update before has
    /// failed, too, apps return to the definitions that are in service instead.
    fn restore_group(&mut self, group: &PathId, calls: &mut Calls) -> Result<Deployed, Refused> {
        let (mut back, mut groups) = (BTreeMap::new(), BTreeMap::new());
        for deployment in self.deployments.within(group) {
            back.extend(deployment.before.clone());
            groups.extend(deployment.groups_before.clone());
        }
        let in_service = back.iter().filter_map(|(path, before)| {
            let app = self.in_service(self.service(path)?)?;
            let is_last = before.as_ref().is_some_and(|it| it.app.runs_like(app));
            (!is_last).then(|| self.keep_volume_sizes(App::clone(app)))
        });
        let change = Change::of(in_service);
        back.retain(|path, _| !change.apps.contains_key(path));
        let change = Change { back, groups, force: true, ..change };
        self.change(change, calls)
    }

    /// [Brings back](ServiceScheduler::bring_back) the previous definition of an app, if its last change has the
    /// version `from`. Otherwise returns `None`.
    pub(crate) fn revert(
        &mut self,
        app: &PathId,
        from: Version,
        calls: &mut Calls,
    ) -> Result<Option<Deployed>, Refused> {
        let wanted = self.service(app).and_then(|it| it.wanted.as_ref());
        let Some(wanted) = wanted.filter(|it| it.version == from) else {
            return Ok(None);
        };
        // If the change has only scaled the app, the release stays.
        let before = self.service(app).and_then(|it| it.history.range(..from).next_back());
        let scaled = before.filter(|(_, it)| **it != wanted.app && it.runs_like(&wanted.app));
        let version = scaled.map(|(version, _)| *version);
        self.bring_back(app, version, true, calls).map(Some)
    }

    /// Returns the earlier definition that instances still run while a deployment replaces them.
    fn in_service<'a>(&self, service: &'a Service) -> Option<&'a Arc<App>> {
        let wanted = service.wanted.as_ref().filter(|_| service.lock.is_some())?;
        let members = service.members.iter().filter_map(|id| self.instance(*id));
        let ready = members.filter(|it| it.is_ready() && it.config != wanted.config);
        let ran = service.history.get(&ready.map(|it| it.config).max()?)?;
        // The number of instances may have changed since.
        let mut earlier = service.history.range(..wanted.version).rev();
        earlier.find_map(|(_, app)| app.runs_like(ran).then_some(app))
    }

    /// Removes an app, or a group with everything in it.
    ///
    /// # Errors
    /// Fails if neither exists; see also [`ServiceScheduler::change`].
    pub fn remove(
        &mut self,
        path: &PathId,
        force: bool,
        calls: &mut Calls,
    ) -> Result<Deployed, Refused> {
        let apps = self.services_in(path).map(|service| (service.path.clone(), None)).collect_map();
        let groups = self.groups().keys().filter(|group| group.is_in(path));
        let groups = groups.map(|group| (group.clone(), None)).collect_map();
        if apps.is_empty() && groups.is_empty() && !path.is_root() {
            return Err(Refused::NoSuchApp(path.clone()));
        }
        let force = force || self.changes_only(&apps.keys().collect::<SortedSet<_>>());
        let change = Change { apps, groups, force, ..Change::default() };
        self.change(change, calls)
    }

    /// Returns whether the deployments of these apps change no others. Then they can be stopped without asking.
    pub(super) fn changes_only(&self, apps: &SortedSet<&PathId>) -> bool {
        let mut locks = apps.iter().filter_map(|app| self.services.get(*app)?.lock);
        locks.all(|id| {
            let deployment = self.deployments().get(&id);
            deployment.is_none_or(|it| it.before.keys().all(|app| apps.contains(app)))
        })
    }

    /// Ends instances, which are then replaced. Instances that are ending already are not affected.
    pub fn end_instances(&mut self, ids: &[InstanceId], calls: &mut Calls) {
        for id in ids {
            self.end(*id, calls);
        }
        let apps = ids.iter().filter_map(|id| Some(self.instance(*id)?.app.clone()));
        for app in apps.collect::<SortedSet<_>>() {
            self.touch(&app, calls);
        }
    }

    /// Ends instances and reduces the number of instances of their apps accordingly.
    ///
    /// # Errors
    /// See [`ServiceScheduler::change`].
    pub fn end_and_scale(
        &mut self,
        ids: &[InstanceId],
        force: bool,
        calls: &mut Calls,
    ) -> Result<Deployed, Refused> {
        let mut apps: SortedMap<PathId, App> = SortedMap::new();
        for id in ids.iter().collect::<SortedSet<_>>() {
            let instance = self.instance(*id).filter(|instance| !instance.killing);
            let Some(path) = instance.map(|instance| instance.app.clone()) else {
                continue;
            };
            if let Ok(wanted) = self.wanted(&path) {
                let app = apps.entry(path).or_insert(wanted);
                app.instances = app.instances.saturating_sub(1);
            }
        }
        self.check_locks(apps.keys(), force)?;
        for id in ids {
            self.end(*id, calls);
        }
        self.change(Change { force, ..Change::of(apps.into_values()) }, calls)
    }

    /// Ends the delay before failed instances of an app are started again.
    ///
    /// # Errors
    /// Fails if the app does not exist.
    pub fn end_delay(&mut self, app: &PathId, calls: &mut Calls) -> Result<(), Refused> {
        calls.audit([Action::change("retry_app", app)]);
        self.check_owners([app], calls)?;
        if !self.services.contains_key(app) {
            return Err(Refused::NoSuchApp(app.clone()));
        }
        self.reset_delay(app, calls);
        Ok(())
    }

    pub(super) fn reset_delay(&mut self, app: &PathId, calls: &mut Calls) {
        if let Some(service) = self.services.get_mut(app) {
            service.backoff = Backoff::default();
        }
        self.touch(app, calls);
    }

    /// Returns the current definition of an app.
    ///
    /// # Errors
    /// Fails if the app does not exist.
    pub fn wanted(&self, app: &PathId) -> Result<App, Refused> {
        let wanted = self.service(app).and_then(|service| service.wanted.as_ref());
        let wanted = wanted.ok_or_else(|| Refused::NoSuchApp(app.clone()))?;
        Ok(App::clone(&wanted.app))
    }
}

impl Change {
    /// Creates a change of these apps only.
    pub fn of(apps: impl IntoIterator<Item = App>) -> Change {
        Change {
            apps: apps.into_iter().map(|app| (app.id.clone(), Some(app))).collect_map(),
            ..Change::default()
        }
    }
}
