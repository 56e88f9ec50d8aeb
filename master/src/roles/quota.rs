//! Quotas and weights of roles: checks, changes, and offers that are rescinded for quotas.

use std::collections::BTreeMap;

use allocator::Command;
use libproc::prelude::*;
use small_code::{Collect as _, SortedMap, SortedSet};
use types::{OfferId, Quota, ResourceLimits, ResourceQuantities, Role};

use crate::audit::Done;
use crate::operators::change_error::ChangeError;
use crate::process::MasterProcess;
use crate::registry::Operation;

/// Whether a quota is set even if the cluster cannot satisfy it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Force {
    Yes,
    No,
}

/// Quotas by role.
pub(crate) type Quotas = BTreeMap<Role, Quota>;

/// Weights by role.
pub(crate) type Weights = Vec<(Role, allocator::Weight)>;

/// The reason why a role cannot have a quota, in the words of Apache Mesos.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum QuotaError {
    /// The role is not in the list of allowed roles.
    #[error("'{0}' is not on the roles whitelist")]
    NotAllowed(Role),
    /// Only first-level roles can have quotas.
    #[error("Updating quota on nested role '{0}' is not supported yet")]
    Nested(Role),
    /// The role has a quota, which the call cannot replace.
    #[error("Cannot set quota for role '{0}' which already has quota")]
    Exists(Role),
    /// The guarantees of all roles exceed the resources of all agents.
    #[error("total quota guarantees '{guaranteed}' exceed cluster capacity '{capacity}'")]
    OverCapacity { guaranteed: ResourceQuantities, capacity: ResourceQuantities },
    /// The role uses more than the new limits.
    #[error(
        "Role '{role}' is already consuming '{consumed}'; this is more than the requested limits \
         '{}'",
        limits_text(.limits)
    )]
    OverLimits { role: Role, consumed: ResourceQuantities, limits: ResourceLimits },
}

impl MasterProcess {
    /// Sets several quotas after the registry has stored them all.
    pub(crate) fn set_quotas(&mut self, quotas: Quotas, done: Done, ctx: &mut Context<Self>) {
        let operation = Operation::SetQuotas(quotas.clone());
        self.store(operation, done, ctx, move |this, ctx| {
            // This can include changes that are not stored yet. If they cannot be stored, the
            // master ends.
            this.quotas = this.registrar.registry().quotas().clone();
            let now = |role: &Role| this.quotas.get(role).cloned().unwrap_or_default();
            let quotas: Quotas = quotas.keys().map(|role| (role.clone(), now(role))).collect_map();
            tracing::debug!(?quotas, "quotas set");
            this.allocator_client.send(Command::SetQuotas(quotas.clone()));
            for (role, quota) in &quotas {
                this.make_room(role, quota, ctx);
            }
            Ok(())
        });
    }

    /// Checks that a role can have a quota.
    pub(crate) fn check_quota_role(&self, role: &Role) -> Result<(), QuotaError> {
        let known = self.options.roles.as_ref();
        if known.is_some_and(|known| !known.contains(role)) {
            return Err(QuotaError::NotAllowed(role.clone()));
        }
        if role.parent().is_some() {
            return Err(QuotaError::Nested(role.clone()));
        }
        Ok(())
    }

    /// Checks that the cluster is large enough for all guarantees together.
    pub(crate) fn check_capacity(&self, wanted: &Quotas) -> Result<(), QuotaError> {
        let others = self.quotas.iter();
        let others = others.filter(|(role, _)| !wanted.contains_key(*role));
        let mut guaranteed = ResourceQuantities::new();
        for (_, quota) in others.chain(wanted) {
            guaranteed += &quota.guarantees;
        }
        let mut capacity = ResourceQuantities::new();
        for agent in self.cluster.agents() {
            capacity += &agent.info.resources.filter(|resource| !resource.revocable);
        }
        if capacity.contains(&guaranteed) {
            return Ok(());
        }
        Err(QuotaError::OverCapacity { guaranteed, capacity })
    }

    /// Checks that no role uses more than its new limit.
    pub(crate) fn check_consumption(&self, wanted: &Quotas) -> Result<(), QuotaError> {
        let known = self.whole_snapshot().known_roles();
        for (role, quota) in wanted {
            let Some(consumed) = known.get(role).map(|role| role.consumed()) else {
                continue;
            };
            if !quota.limits.allow(&consumed) {
                return Err(QuotaError::OverLimits {
                    role: role.clone(),
                    consumed,
                    limits: quota.limits.clone(),
                });
            }
        }
        Ok(())
    }

    /// Rescinds offers that take a role above its limit, and offers to others that the guarantee
    /// lacks. Tasks continue, so the guarantee may only be satisfied later.
    pub(crate) fn make_room(&mut self, role: &Role, quota: &Quota, ctx: &Context<Self>) {
        let known = self.whole_snapshot().known_roles();
        let known = known.get(role);
        let mut has = known.map(|role| role.consumed()).unwrap_or_default();
        has += &known.map(|role| role.offered.clone()).unwrap_or_default();
        let mut void: SortedSet<OfferId> = SortedSet::new();
        for offer in self.cluster.offers() {
            if offer.role.is_within(role) && !quota.limits.allow(&has) {
                has -= &offer.resources;
                void.insert(offer.id.clone());
            }
        }
        for offer in self.cluster.offers() {
            if !offer.role.is_within(role) && !has.contains(&quota.guarantees) {
                has += &offer.resources;
                void.insert(offer.id.clone());
            }
        }
        self.rescind(&void, ctx);
    }

    /// Sets the quota of a role that has none, as the first version of the API does: the guarantee
    /// is also the limit.
    pub(crate) fn set_first_quota(
        &mut self,
        role: Role,
        quota: Quota,
        force: Force,
        done: Done,
        ctx: &mut Context<Self>,
    ) {
        if let Err(error) = self.check_quota_role(&role) {
            return done.finish(Err(ChangeError::Quota(error)));
        }
        if self.registrar.registry().quotas().contains_key(&role) {
            return done.finish(Err(ChangeError::Quota(QuotaError::Exists(role))));
        }
        let quotas = Quotas::from([(role, quota)]);
        let fits = self.check_capacity(&quotas);
        if let (Err(error), Force::No) = (fits, force) {
            return done.finish(Err(ChangeError::Overcommitted(error)));
        }
        self.set_quotas(quotas, done, ctx);
    }

    /// Sets weights after the registry has stored them.
    pub(crate) fn update_weights(&mut self, weights: Weights, done: Done, ctx: &mut Context<Self>) {
        let thousandths = weights.iter().map(|(role, weight)| (role.clone(), weight.thousandths()));
        let operation = Operation::SetWeights(thousandths.collect::<SortedMap<_, _>>());
        self.store(operation, done, ctx, move |this, _| {
            tracing::debug!(?weights, "weights updated");
            this.options.weights.extend(weights.iter().cloned());
            this.allocator_client.send(Command::UpdateWeights(weights));
            Ok(())
        });
    }

    /// Removes the quota of a role.
    pub(crate) fn remove_quota(&mut self, role: Role, done: Done, ctx: &mut Context<Self>) {
        if !self.registrar.registry().quotas().contains_key(&role) {
            return done.finish(Err(ChangeError::NoQuota(role)));
        }
        let quotas = Quotas::from([(role, Quota::default())]);
        self.set_quotas(quotas, done, ctx);
    }
}

/// Formats limits for an error message.
fn limits_text(limits: &ResourceLimits) -> String {
    let limits = limits.iter();
    let limits: Vec<_> = limits.map(|(name, most)| format!("{name}:{most}")).collect();
    limits.join("; ")
}
