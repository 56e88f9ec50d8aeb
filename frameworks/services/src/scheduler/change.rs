//! Changes of apps and groups. A change is accepted or rejected as a whole, and a deployment
//! carries it out.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sdk::Calls;
use sdk::server::Action as Audited;
use small_code::{Collect as _, SortedSet};

use super::backoff::Backoff;
use super::plan::Plan;
use super::removed::take_last;
use super::service::variable;
use super::{Refused, Service, ServiceScheduler, graph};
use crate::app::App;
use crate::deployment::{Action, ActionKind, Definition, Deployment, DeploymentId, Group};
use crate::path::PathId;
use crate::version::Version;

/// Maximum number of apps.
pub const APPS_MAX: usize = 100_000;

/// Number of failures in a row after which a rollback does not return to a version.
const FAILURES: u64 = 3;

/// A requested change.
#[derive(Debug, Clone, Default)]
pub struct Change {
    /// New definitions of apps; `None` removes an app.
    pub apps: BTreeMap<PathId, Option<App>>,
    /// Earlier definitions to restore; `None` removes an app that did not exist then.
    pub back: BTreeMap<PathId, Option<Definition>>,
    /// New definitions of groups; `None` removes a group, but not its apps.
    pub groups: BTreeMap<PathId, Option<Group>>,
    /// Apps whose instances are replaced even if the definition stays the same.
    pub restart: BTreeSet<PathId>,
    /// Stops deployments that are changing the same apps, and starts failed instances without further delay.
    pub force: bool,
    /// Policy for apps that no agent could run.
    pub impossible: Impossibles,
}

/// Policy for apps that no registered agent could run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Impossibles {
    /// The apps wait for a suitable agent to register.
    #[default]
    Wait,
    /// The change is rejected.
    Refused,
}

/// An accepted change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Deployed {
    /// Deployment that carries out the change.
    pub id: DeploymentId,
    /// Version of all definitions in the change.
    pub version: Version,
}

impl ServiceScheduler {
    /// Applies a change as a whole, or rejects it.
    ///
    /// # Errors
    /// Returns the first reason against the change.
    pub fn change(&mut self, change: Change, calls: &mut Calls) -> Result<Deployed, Refused> {
        self.carry_out(change, false, calls)
    }

    /// Applies a change for which the master has granted a claim.
    pub(super) fn change_claimed(
        &mut self,
        change: Change,
        calls: &mut Calls,
    ) -> Result<Deployed, Refused> {
        self.carry_out(change, true, calls)
    }

    /// Applies a change. Unless it `is_claimed`, checks its volumes as a claim would, and claims them afterwards.
    fn carry_out(
        &mut self,
        change: Change,
        is_claimed: bool,
        calls: &mut Calls,
    ) -> Result<Deployed, Refused> {
        let requested = change.apps.keys().chain(change.back.keys());
        calls.audit(requested.map(|app| Audited::change("deploy_app", app)));
        let plan = self.prepare(&change, calls)?;
        if plan.apps.is_empty() {
            // The plan names no owners, but the request still starts or joins a deployment.
            let in_groups = change.groups.keys().flat_map(|group| self.services_in(group));
            let apps = change.apps.keys().chain(in_groups.map(|service| &service.path));
            self.check_owners(apps, calls)?;
        }
        calls.audit(self.named(&plan));
        if !is_claimed {
            self.check_unclaimed(&plan)?;
        }
        let deployed = match self.already_deploying(&change, &plan) {
            Some(deployment) => {
                let (id, version) = (deployment.id, deployment.version);
                Deployed { id, version }
            }
            None => {
                let locked = self.check_locks(plan.all(), change.force)?;
                self.next_version(calls);
                let held = self.held(&plan);
                for app in plan.apps.keys() {
                    self.note_stopped_update(app, calls);
                }
                for id in &locked {
                    self.hand_over(*id, &plan, calls);
                }
                let deployed = self.apply_plan(plan, held, change.groups, calls);
                for id in locked {
                    self.resume(id, calls);
                }
                self.advance_waiting(calls);
                deployed
            }
        };
        self.list_uploads_of(change.apps.keys());
        self.unbind_unused(calls);
        self.claim_unbound(calls);
        if change.force {
            self.retry(change.apps.keys(), calls);
        }
        Ok(deployed)
    }

    /// Returns the apps of a plan that the deployment in progress has not reached, with the definitions that they keep
    /// until their step of the new deployment.
    fn held(&self, plan: &Plan) -> BTreeMap<PathId, Option<Definition>> {
        let held = plan.all().filter_map(|app| {
            let (deployment, wanted) = self.waiting(app)?;
            let mut held = deployment.until_step(app).cloned();
            let new = plan.apps.get(app).and_then(|(new, _)| new.as_ref());
            // If the change only scales this app, the new number of instances applies at once.
            if let (Some(held), Some(new), 1) = (&mut held, new, plan.apps.len())
                && new.config == wanted.config
                && held.app.instances > 0
            {
                let instances = new.app.instances;
                held.app = Arc::new(App { instances, ..App::clone(&held.app) });
            }
            Some((app.clone(), held))
        });
        held.collect_map()
    }

    /// Marks the current version of an app that is about to change, if its instances are still being replaced, or all
    /// fail.
    fn note_stopped_update(&mut self, app: &PathId, calls: &mut Calls) {
        let Some(service) = self.services.get_mut(app) else {
            return;
        };
        let deployment = service.lock.and_then(|id| self.deployments.get(id));
        let is_replacing =
            deployment.and_then(|it| it.unfinished(app)) == Some(ActionKind::Restart);
        let fails = |wanted: &Definition| {
            let mut members = service.members.iter().filter_map(|id| self.instances.get(id));
            let failure = service.failure.as_ref();
            failure.is_some_and(|it| it.config == wanted.config && it.count >= FAILURES)
                && !members.any(|it| it.is_ready() || it.complete)
        };
        if let Some(wanted) = service.wanted.as_ref().filter(|it| is_replacing || fails(it)) {
            service.stopped.insert(wanted.version);
            service.stopped.retain(|version| service.history.contains_key(version));
            calls.store(variable::stopped(app), &(app, &service.stopped));
        }
    }

    /// Starts failed instances of apps without further delay, because the cause of the failures may be gone.
    fn retry<'a>(&mut self, apps: impl Iterator<Item = &'a PathId>, calls: &mut Calls) {
        for app in apps {
            let service = self.services.get(app);
            let is_delayed =
                service.is_some_and(|it| it.delayed_until(calls.steady_ms()).is_some());
            if is_delayed && self.check_owners([app], calls).is_ok() {
                self.reset_delay(app, calls);
            }
        }
    }

    /// Returns the deployment in progress that already does everything the change asks for.
    fn already_deploying(&self, change: &Change, plan: &Plan) -> Option<&Deployment> {
        let changes_groups =
            change.groups.iter().any(|(path, group)| self.groups.get(path) != group.as_ref());
        if !plan.apps.is_empty() || changes_groups {
            return None;
        }
        let locks = change.apps.keys().filter_map(|app| self.services.get(app));
        let last = locks.filter_map(|service| service.lock).max()?;
        self.deployments.get(last)
    }

    /// Returns the steps that a change would take, without applying it.
    ///
    /// # Errors
    /// Returns the first reason against the change.
    pub fn rehearse(&self, change: &Change, calls: &Calls) -> Result<Vec<Vec<Action>>, Refused> {
        let plan = self.prepare(change, calls)?;
        self.check_unclaimed(&plan)?;
        Ok(plan.steps)
    }

    /// Makes the checks for a change that has no draft and no claim, such as scaling or a rollback.
    fn check_unclaimed(&self, plan: &Plan) -> Result<(), Refused> {
        let changed = plan.apps.iter().map(|(id, (it, _))| (id, it.as_ref().map(|it| &*it.app)));
        self.check_shared_names(changed.clone(), false)?;
        self.check_awaited(changed)?;
        self.check_unclaimed_volumes(plan)
    }

    pub(super) fn prepare(&self, change: &Change, calls: &Calls) -> Result<Plan, Refused> {
        let mut apps = change.apps.clone();
        let leaves = |app: &mut App| app.service_ports_mut().iter().any(|port| **port == 0);
        if apps.values_mut().flatten().any(leaves) {
            let mut free = self.free_ports(&apps);
            for app in apps.values_mut().flatten() {
                self.choose_ports(app, &mut free);
            }
        }
        for app in apps.values_mut().flatten() {
            self.keep_digest(app);
            if self.runs_otherwise(app) {
                super::admission::check_role_rules(app, &self.role, calls)?;
                calls.claim(&mut app.user)?;
            }
        }
        for app in apps.values().flatten().filter(|app| app.keeps_data()) {
            self.check_left_volumes(&app.id, calls)?;
        }
        let earlier = change.back.iter().map(|(path, earlier)| {
            let app = earlier.as_ref().map(|it| App::clone(&it.app));
            (path.clone(), app.map(|app| self.keep_volume_sizes(app)))
        });
        apps.extend(earlier);
        apps.values().flatten().try_for_each(|app| self.check_not_named(app))?;
        self.check(change, &apps)?;
        let graph = self.graph(&change.groups, &apps);
        let layers = graph::layers(&graph).map_err(Refused::Cycle)?;
        let version = Version((self.counters.version.0 + 1).max(calls.now_ms()));
        let plan = self.plan(change, apps, (&graph, layers), version);
        calls.check_access()?;
        for (path, (new, _)) in &plan.apps {
            // A new app has no owner yet: its user is checked instead.
            if new.is_none() || self.service(path).is_some_and(|it| it.wanted.is_some()) {
                self.check_owners([path], calls)?;
            }
        }
        for (path, (definition, _)) in plan.apps.iter().filter(|_| !change.force) {
            if let Some(definition) =
                definition.as_ref().filter(|_| !change.back.contains_key(path))
            {
                self.check_image_user(&definition.app)?;
            }
        }
        for definition in change.back.values().flatten() {
            calls.check_user(definition.app.user.as_deref())?;
        }
        Ok(plan)
    }

    /// Returns the deployments that are changing any of these apps. Without `force` there must be
    /// none.
    pub(super) fn check_locks<'a>(
        &self,
        apps: impl Iterator<Item = &'a PathId>,
        force: bool,
    ) -> Result<SortedSet<DeploymentId>, Refused> {
        let lock = |app: &PathId| Some((app.clone(), self.services.get(app)?.lock?));
        let (apps, deployments): (Vec<_>, SortedSet<_>) = apps.filter_map(lock).unzip();
        if apps.is_empty() || force {
            return Ok(deployments);
        }
        let deployments = deployments.into_iter().collect();
        Err(Refused::Locked { apps, deployments })
    }

    fn apply_plan(
        &mut self,
        plan: Plan,
        held: BTreeMap<PathId, Option<Definition>>,
        groups: BTreeMap<PathId, Option<Group>>,
        calls: &mut Calls,
    ) -> Deployed {
        let Plan { apps, unfinished, steps, version, layers: _ } = plan;
        self.counters.deployment += 1;
        let id = DeploymentId(self.counters.deployment);
        self.store_counters(calls);
        let mut groups_before = BTreeMap::new();
        for (path, group) in groups {
            let before = self.set_group(&path, group, version, calls);
            groups_before.insert(path, before);
        }
        let mut before = BTreeMap::new();
        for (path, (wanted, _)) in apps {
            before.insert(path.clone(), self.set_wanted(&path, wanted, version, calls));
        }
        for path in unfinished.into_keys() {
            let wanted = self.service(&path).and_then(|it| it.wanted.clone());
            before.insert(path, wanted);
        }
        self.journal.group_changed(version, calls.now_ms());
        let deployment = Deployment { id, version, before, held, groups_before, steps, current: 0 };
        self.begin(deployment, calls);
        Deployed { id, version }
    }

    fn set_group(
        &mut self,
        path: &PathId,
        group: Option<Group>,
        version: Version,
        calls: &mut Calls,
    ) -> Option<Group> {
        if let Some(group) = group {
            self.forget_removed_group(path, calls);
            calls.store(variable::group(path), &(path, &group));
            return self.groups.insert(path.clone(), group);
        }
        calls.expunge(variable::group(path));
        let before = self.groups.remove(path)?;
        self.remember_removed_group(path, version, &before, calls);
        Some(before)
    }

    fn set_wanted(
        &mut self,
        path: &PathId,
        wanted: Option<Definition>,
        version: Version,
        calls: &mut Calls,
    ) -> Option<Definition> {
        if wanted.is_some() {
            self.forget_removed(path, calls);
        }
        let app = wanted.as_ref().map(|definition| &*definition.app);
        if let Some(app) = app {
            self.require_format(app.format(), calls);
            if self.stored(path).and_then(App::pinned_digest) != app.pinned_digest() {
                self.projects.follow_digest(app, calls);
            }
        }
        self.published.set(path, app);
        let new = || Service::new(path.clone());
        let service = self.services.entry(path.clone()).or_insert_with(new);
        let mut last = None;
        match &wanted {
            Some(definition) => {
                let (version, app) = (definition.version, definition.app.clone());
                calls.store(variable::app(path), definition);
                calls.store(variable::version(path, version), &*app);
                for forgotten in service.remember(version, app) {
                    calls.expunge(variable::version(path, forgotten));
                }
            }
            None => {
                calls.expunge(variable::app(path));
                if !std::mem::take(&mut service.stopped).is_empty() {
                    calls.expunge(variable::stopped(path));
                }
                let mut history = std::mem::take(&mut service.history);
                last = take_last(&mut history);
                for version in history.into_keys() {
                    calls.expunge(variable::version(path, version));
                }
            }
        }
        service.backoff = Backoff::default(); // the cause of the failures may be gone
        let before = std::mem::replace(&mut service.wanted, wanted);
        if let Some((last, app)) = last {
            self.remember_removed(version, last, app, calls);
        }
        before
    }
}
