//! Start conditions: an app without instances starts as soon as its own dependencies allow it, before its step of the
//! deployment. Updates keep to the steps, so that working instances are not replaced while a dependency fails.

use sdk::Calls;
use small_code::SortedSet;

use super::{Refused, Service, ServiceScheduler};
use crate::app::{App, AwaitedState, StartCondition};
use crate::deployment::{ActionKind, Deployment, Turn};
use crate::instance::Instance;
use crate::path::PathId;

/// State of an app whose step of the deployment has not come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum EarlyStart<'a> {
    /// The app waits for its step.
    Never,
    /// The app waits until this dependency has this state.
    After(&'a PathId, AwaitedState),
    /// The app runs its new definition already.
    Now,
}

impl ServiceScheduler {
    /// Returns whether an app that waits for its step of `deployment` starts earlier.
    pub(super) fn early_start<'a>(
        &'a self,
        service: &'a Service,
        deployment: &Deployment,
    ) -> EarlyStart<'a> {
        let Some(app) = service.wanted.as_ref().map(|it| &it.app) else {
            return EarlyStart::Never;
        };
        let is_update = deployment.until_step(&service.path).is_some_and(|it| it.app.instances > 0);
        if app.start_conditions.is_empty() || is_update {
            return EarlyStart::Never;
        }
        if self.members_of(service).any(|instance| !instance.killing) {
            return EarlyStart::Now;
        }
        let (mut open, mut seen) = (vec![app], SortedSet::new());
        while let Some(app) = open.pop() {
            for dependency in &app.dependencies {
                let Some(condition) = app.start_conditions.get(dependency) else {
                    return EarlyStart::Never;
                };
                if !self.services_in(dependency).all(|other| self.meets(other, *condition)) {
                    return EarlyStart::After(dependency, condition.state);
                }
                // A migration that has completed earlier does not run again, so it no longer shows that its database is
                // ready.
                let earlier = self.services.get(dependency).filter(|it| {
                    self.turn(it).is_none() && self.members_of(it).any(|it| it.complete)
                });
                let earlier = earlier.filter(|_| seen.insert(dependency));
                open.extend(earlier.and_then(|it| Some(&it.wanted.as_ref()?.app)));
            }
        }
        // Removed apps end first: they can have the ports and volumes of new ones.
        match deployment.actions().first().is_some_and(|it| it.kind == ActionKind::Stop) {
            true => EarlyStart::Never,
            false => EarlyStart::Now,
        }
    }

    /// Notes the dependency that an app waits for, so that a change of it reconciles the app.
    pub(super) fn await_dependency(&mut self, app: &PathId) {
        let Some(service) = self.services.get(app) else {
            return;
        };
        if let Some((deployment, Turn::Waits)) = self.turn(service)
            && let EarlyStart::After(dependency, _) = self.early_start(service, deployment)
        {
            let all: Vec<PathId> = self.services_in(dependency).map(|it| it.path.clone()).collect();
            for dependency in all {
                if let Some(dependency) = self.services.get_mut(&dependency) {
                    dependency.awaited_by.insert(app.clone());
                }
            }
        }
    }

    /// Checks that a change does not end a dependency while another app waits until it is healthy or complete. The
    /// waiting app would start, because a dependency without instances meets every condition.
    ///
    /// # Errors
    /// The change ends such a dependency, and does not contain the waiting app.
    pub(super) fn check_awaited<'a>(
        &self,
        changed: impl Iterator<Item = (&'a PathId, Option<&'a App>)> + Clone,
    ) -> Result<(), Refused> {
        let ended = changed.clone().filter(|(_, it)| it.is_none_or(|it| it.instances == 0));
        for dependency in ended.filter_map(|(id, _)| self.services.get(id)) {
            let is_unmet = |it: &StartCondition| {
                it.state != AwaitedState::Started && !it.optional && !self.meets(dependency, *it)
            };
            let waits = |service: &&Service| {
                let app = service.wanted.as_ref().map(|it| &it.app).filter(|it| it.instances > 0);
                app.and_then(|it| it.start_conditions.get(&dependency.path)).is_some_and(is_unmet)
                    && service.members.is_empty()
                    && changed.clone().all(|(id, _)| *id != service.path)
            };
            if let Some(waiting) =
                dependency.awaited_by.iter().filter_map(|it| self.services.get(it)).find(waits)
            {
                return Err(Refused::Awaited(dependency.path.clone(), waiting.path.clone()));
            }
        }
        Ok(())
    }

    /// Reconciles the apps that wait for this one.
    pub(super) fn wake_dependents(&mut self, app: &PathId, calls: &mut Calls) {
        let waiting = self.services.get_mut(app).map(|it| std::mem::take(&mut it.awaited_by));
        for dependent in waiting.into_iter().flatten() {
            self.reconcile(&dependent, calls);
        }
    }

    fn meets(&self, dependency: &Service, condition: StartCondition) -> bool {
        let Some(wanted) = &dependency.wanted else {
            return true;
        };
        let failure = dependency.failure.as_ref().filter(|it| it.config == wanted.config);
        let current = || self.members_of(dependency).filter(|it| it.config == wanted.config);
        let has_state = |instance: &&Instance| match condition.state {
            _ if instance.complete => self.final_failure(dependency).is_none(),
            AwaitedState::Started => instance.started_ms.is_some() && !instance.killing,
            AwaitedState::Healthy => instance.is_ready(),
            AwaitedState::Complete => false,
        };
        let has_run = failure.is_some_and(|it| !it.is_unstarted);
        let fails = || failure.is_some() || current().any(|it| it.healthy == Some(false));
        current().filter(has_state).count() >= wanted.app.instances as usize
            || condition.state == AwaitedState::Started && has_run
            || condition.optional && fails()
    }

    fn members_of(&self, service: &Service) -> impl Iterator<Item = &Instance> {
        service.members.iter().filter_map(|id| self.instances.get(id))
    }
}
