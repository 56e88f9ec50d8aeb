//! Progress of deployments: a step begins when all apps of the previous one have reached their
//! targets.

use sdk::Calls;
use sdk::server::Action as Audited;

use super::plan::Plan;
use super::{Change, Deployed, Refused, Service, ServiceScheduler};
use crate::deployment::{Deployment, DeploymentId, Turn};
use crate::path::PathId;

impl ServiceScheduler {
    /// Begins a deployment. It locks its apps until it ends.
    pub(super) fn begin(&mut self, deployment: Deployment, calls: &mut Calls) {
        let id = deployment.id;
        self.lock_apps(&deployment);
        self.journal.deployment("deployment_info", &deployment, calls.now_ms());
        let apps: Vec<PathId> = deployment.before.keys().cloned().collect();
        self.deployments.put(deployment, calls);
        self.refresh_machines(apps.iter(), calls);
        for app in apps {
            self.reconcile(&app, calls);
        }
        self.advance(id, calls);
    }

    /// Locks the apps of a deployment, and notes their steps.
    pub(super) fn lock_apps(&mut self, deployment: &Deployment) {
        for app in deployment.before.keys() {
            if let Some(service) = self.services.get_mut(app) {
                (service.lock, service.step) = (Some(deployment.id), None);
            }
        }
        for (index, step) in deployment.steps.iter().enumerate() {
            for action in step.iter().filter(|it| deployment.before.contains_key(&it.app)) {
                if let Some(service) = self.services.get_mut(&action.app) {
                    service.step = Some((index, action.kind));
                }
            }
        }
    }

    /// Returns the deployment that locks an app, and the state of the app within it.
    pub(super) fn turn(&self, service: &Service) -> Option<(&Deployment, Turn)> {
        let deployment = self.deployments.get(service.lock?)?;
        Some((deployment, deployment.turn_at(service.step)))
    }

    /// Moves a deployment on through all steps that are complete.
    pub(super) fn advance(&mut self, id: DeploymentId, calls: &mut Calls) {
        while self.deployments.get(id).is_some() {
            let open = self.deployments.open_action(id, |app| self.is_deployed(app, calls));
            if let Some(place) = open {
                return self.deployments.wait_at(id, place);
            }
            let Some(actions) = self.deployments.next_step(id, &mut self.journal, calls) else {
                if let Some(ended) = self.deployments.end(id, true, calls) {
                    self.unlock(&ended, |_| true, calls);
                }
                return;
            };
            for action in actions {
                self.reconcile(&action.app, calls);
            }
        }
    }

    /// Returns whether an app has reached its target, and no deployment will change that later.
    pub(super) fn is_deployed(&self, app: &PathId, calls: &Calls) -> bool {
        let turn = self.services.get(app).and_then(|service| self.turn(service));
        turn.is_none_or(|(_, turn)| turn != Turn::Waits) && self.is_reached(app, calls)
    }

    /// Leaves the apps of a plan to its deployment. The earlier one continues with its other apps, in the order of
    /// their dependencies, or ends if it has finished them.
    pub(super) fn hand_over(&mut self, id: DeploymentId, plan: &Plan, calls: &mut Calls) {
        let Some(deployment) = self.deployments.get(id) else {
            return;
        };
        let Some(mut left) = deployment.without(|app| plan.has(app), &plan.layers) else {
            return self.give_up(id, |app| !plan.has(app), calls);
        };
        for action in deployment.actions() {
            // The change of this app has begun, and continues even if its step is a later one now.
            if left.before.contains_key(&action.app) {
                let service = self.services.get(&action.app);
                let wanted = service.and_then(|service| service.wanted.clone());
                left.held.insert(action.app.clone(), wanted);
            }
        }
        self.lock_apps(&left);
        self.deployments.put(left, calls);
    }

    /// Continues a deployment whose steps have changed.
    pub(super) fn resume(&mut self, id: DeploymentId, calls: &mut Calls) {
        let deployment = self.deployments.get(id);
        for action in deployment.map_or_else(Vec::new, |it| it.actions().to_vec()) {
            self.reconcile(&action.app, calls);
        }
        self.advance(id, calls);
    }

    /// Continues deployments that wait for apps of newer ones.
    pub(super) fn advance_waiting(&mut self, calls: &mut Calls) {
        for id in self.deployments.waiting_for_others() {
            self.advance(id, calls);
        }
    }

    /// Unlocks the apps of a deployment that has ended, and reconciles those for which `reconciles` returns true.
    fn unlock(
        &mut self,
        deployment: &Deployment,
        reconciles: impl Fn(&PathId) -> bool,
        calls: &mut Calls,
    ) {
        let id = deployment.id;
        for app in deployment.before.keys() {
            let Some(service) = self.services.get_mut(app).filter(|it| it.lock == Some(id)) else {
                continue;
            };
            service.lock = None;
            if !reconciles(app) {
                continue;
            }
            if service.wanted.is_none() && service.members.is_empty() {
                self.set_due(app, 0, calls.now_ms());
                self.services.remove(app);
                self.journal.app_terminated(app, calls.now_ms());
            } else {
                self.reconcile(app, calls);
            }
        }
    }

    /// Stops a deployment. Its definitions stay in force, but instances that it has not replaced
    /// yet stay outdated.
    ///
    /// # Errors
    /// Fails if there is no such deployment.
    pub fn cancel(&mut self, id: DeploymentId, calls: &mut Calls) -> Result<(), Refused> {
        let deployment = self.deployments.get(id);
        let deployment = deployment.ok_or(Refused::NoSuchDeployment(id))?;
        let apps = deployment.before.keys();
        calls.audit(apps.map(|app| Audited::change("stop_deployment", app)));
        self.check_owners(deployment.before.keys(), calls)?;
        self.give_up(id, |_| true, calls);
        self.advance_waiting(calls);
        Ok(())
    }

    /// Stops a deployment, and reconciles those of its apps for which `reconciles` returns true.
    fn give_up(
        &mut self,
        id: DeploymentId,
        reconciles: impl Fn(&PathId) -> bool,
        calls: &mut Calls,
    ) {
        if let Some(deployment) = self.deployments.end(id, false, calls) {
            self.journal.deployment_ended("deployment_failed", &deployment, calls.now_ms());
            self.unlock(&deployment, reconciles, calls);
        }
    }

    /// Stops a deployment, and restores the previous definitions by a new one.
    ///
    /// # Errors
    /// Fails if there is no such deployment.
    pub fn roll_back(&mut self, id: DeploymentId, calls: &mut Calls) -> Result<Deployed, Refused> {
        let deployment = self.deployments.get(id);
        let deployment = deployment.ok_or(Refused::NoSuchDeployment(id))?.clone();
        let change = Change {
            back: deployment.before,
            groups: deployment.groups_before,
            force: true,
            ..Change::default()
        };
        self.change(change, calls)
    }
}
