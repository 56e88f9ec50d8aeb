//! The deployments in progress, and the step that each has reached.

use std::collections::BTreeMap;

use sdk::{Calls, Kept};
use small_code::{SortIndirect as _, SortedMap, SortedSet};

use super::service::variable;
use crate::deployment::{Action, Deployment, DeploymentId, Progress};
use crate::journal::Journal;
use crate::path::PathId;

/// The deployments in progress. Each change is stored.
#[derive(Debug, Default)]
pub(crate) struct Deployments {
    all: BTreeMap<DeploymentId, Deployment>,
    /// For each deployment, the place of the action that its current step waits for.
    waits_for: SortedMap<DeploymentId, usize>,
    /// Deployments that wait for apps which newer ones have taken over.
    wait_for_others: SortedSet<DeploymentId>,
    succeeded: u64,
    stopped: u64,
}

impl Deployments {
    pub(super) fn restore(&mut self, kept: &mut Kept) -> Result<(), state::Error> {
        for (_, mut deployment) in kept.take_all::<Deployment>("deployment/")? {
            for step in &mut deployment.steps {
                step.sort_indirect_by(|a, b| a.app.cmp(&b.app));
            }
            let progress = kept.take::<Progress>(&variable::progress(deployment.id))?;
            if let Some(progress) = progress.filter(|it| it.apps == deployment.before.len()) {
                deployment.current = progress.current;
            }
            self.insert(deployment);
        }
        Ok(())
    }

    pub(super) fn all(&self) -> &BTreeMap<DeploymentId, Deployment> {
        &self.all
    }

    pub(super) fn get(&self, id: DeploymentId) -> Option<&Deployment> {
        self.all.get(&id)
    }

    /// Returns those that change only apps of a group, the newest first.
    pub(super) fn within(&self, group: &PathId) -> impl Iterator<Item = &Deployment> {
        self.all.values().rev().filter(move |it| it.before.keys().all(|app| app.is_in(group)))
    }

    /// Returns those that wait for apps of newer ones. The newest is first, because older ones may wait for its end.
    pub(super) fn waiting_for_others(&self) -> Vec<DeploymentId> {
        self.wait_for_others.iter().rev().copied().collect()
    }

    /// Returns how many have succeeded since the scheduler started, and how many were stopped or replaced.
    pub(crate) fn ended(&self) -> [(&'static str, u64); 2] {
        [("succeeded", self.succeeded), ("stopped", self.stopped)]
    }

    fn insert(&mut self, deployment: Deployment) {
        self.waits_for.remove(&deployment.id);
        self.wait_for_others.extend(deployment.waits_for_others().then_some(deployment.id));
        self.all.insert(deployment.id, deployment);
    }

    /// Adds a deployment, or replaces its steps.
    pub(super) fn put(&mut self, deployment: Deployment, calls: &mut Calls) {
        calls.store(variable::deployment(deployment.id), &deployment);
        self.insert(deployment);
    }

    /// Returns the place of an action of the current step whose app is not done. Begins with the one that was open
    /// last, so that a step with many apps is not searched from its beginning whenever one of them changes.
    pub(super) fn open_action(
        &self,
        id: DeploymentId,
        is_done: impl Fn(&PathId) -> bool,
    ) -> Option<usize> {
        let actions = self.get(id)?.actions();
        let from = self.waits_for.get(&id).copied().unwrap_or(0);
        let mut places = (0..actions.len()).map(|place| (from + place) % actions.len());
        places.find(|place| !is_done(&actions[*place].app))
    }

    pub(super) fn wait_at(&mut self, id: DeploymentId, place: usize) {
        self.waits_for.insert(id, place);
    }

    /// Completes the current step, and returns the actions of the next one. `None`: it was the last.
    pub(super) fn next_step(
        &mut self,
        id: DeploymentId,
        journal: &mut Journal,
        calls: &mut Calls,
    ) -> Option<Vec<Action>> {
        self.waits_for.remove(&id);
        let (deployment, now_ms) = (self.all.get_mut(&id)?, calls.now_ms());
        if deployment.current < deployment.steps.len() {
            journal.deployment("deployment_step_success", deployment, now_ms);
        }
        deployment.current += 1;
        if deployment.current >= deployment.steps.len() {
            journal.deployment_ended("deployment_success", deployment, now_ms);
            return None;
        }
        let progress = Progress { apps: deployment.before.len(), current: deployment.current };
        calls.store(variable::progress(id), &progress);
        journal.deployment("deployment_info", deployment, now_ms);
        Some(deployment.actions().to_vec())
    }

    /// Removes a deployment. Unless it `is_complete`, it counts as stopped.
    pub(super) fn end(
        &mut self,
        id: DeploymentId,
        is_complete: bool,
        calls: &mut Calls,
    ) -> Option<Deployment> {
        let deployment = self.all.remove(&id)?;
        self.waits_for.remove(&id);
        self.wait_for_others.remove(&id);
        calls.expunge(variable::deployment(id));
        calls.expunge(variable::progress(id));
        *if is_complete { &mut self.succeeded } else { &mut self.stopped } += 1;
        Some(deployment)
    }
}
