//! Roles and their resources. Pure.

use std::collections::{BTreeMap, BTreeSet};

use types::{FrameworkId, Quota, ResourceQuantities, Role};

use crate::operators::snapshot::Snapshot;

/// Resources of a role and all roles below it. Roles are known from frameworks, weights, quotas and
/// reservations.
#[derive(Debug, Default)]
pub(crate) struct KnownRole {
    pub(crate) weight: f64,
    pub(crate) frameworks: BTreeSet<FrameworkId>,
    pub(crate) allocated: ResourceQuantities,
    /// The part of `allocated` that is reserved.
    allocated_reserved: ResourceQuantities,
    pub(crate) offered: ResourceQuantities,
    pub(crate) reserved: ResourceQuantities,
    pub(crate) quota: Quota,
}

impl KnownRole {
    /// Returns the amounts that count for the quota: allocated and reserved resources.
    pub(crate) fn consumed(&self) -> ResourceQuantities {
        let mut consumed = self.reserved.clone();
        consumed -= &self.allocated_reserved;
        consumed += &self.allocated;
        consumed
    }
}

impl Snapshot {
    /// Returns all known roles.
    pub(crate) fn known_roles(&self) -> BTreeMap<Role, KnownRole> {
        let mut roles = KnownRoles::default();
        let listed = self.roles.iter().flatten();
        let said = self.weights.keys().chain(self.quotas.keys());
        for role in listed.chain(said).chain([&Role::any()]) {
            roles.with_all_above(role, |_| {});
        }
        for framework in self.cluster.frameworks() {
            for role in &framework.info.roles {
                roles.with_all_above(role, |_| {});
                let known = roles.0.entry(role.clone()).or_default();
                known.frameworks.insert(framework.id.clone());
            }
            for (role, used) in &framework.sums().used() {
                let reserved = used.filter(|resource| !resource.is_unreserved());
                roles.with_all_above(role, |known| {
                    known.allocated += used;
                    known.allocated_reserved += &reserved;
                });
            }
        }
        for offer in self.cluster.offers() {
            roles.with_all_above(&offer.role, |known| known.offered += &offer.resources);
        }
        for agent in self.cluster.agents() {
            for (role, resources) in agent.info.resources.reservations() {
                roles.with_all_above(&role, |known| known.reserved += &resources);
            }
        }
        for (role, known) in &mut roles.0 {
            let weight = self.weights.get(role).copied().unwrap_or_default();
            known.weight = weight.thousandths() as f64 / 1_000.0;
            known.quota = self.quotas.get(role).cloned().unwrap_or_default();
        }
        roles.0
    }
}

#[derive(Default)]
struct KnownRoles(BTreeMap<Role, KnownRole>);

impl KnownRoles {
    /// Calls `each` for a role and its parents, adding them if necessary.
    fn with_all_above(&mut self, role: &Role, mut each: impl FnMut(&mut KnownRole)) {
        for role in std::iter::once(role.clone()).chain(role.ancestors()) {
            each(self.0.entry(role).or_default());
        }
    }
}
