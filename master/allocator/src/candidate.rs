//! An agent whose free resources are being allocated.

use std::borrow::Cow;
use std::cell::RefCell;

use types::{Resource, ResourceLimits, ResourceQuantities, Resources, Role};

use crate::agents::{Agent, AgentIndex};
use crate::frameworks::Framework;
use crate::gangs::GangHold;
use crate::overtaking::RequestIndex;
use crate::quotas::Stage;

/// A candidate agent, with values that are needed for each framework.
pub(crate) struct Candidate<'a> {
    pub(crate) index: AgentIndex,
    pub(crate) agent: &'a Agent,
    /// Free resources that are not kept for a request. Borrowed: nothing is kept.
    pub(crate) free: Cow<'a, Resources>,
    /// Stage of the round. `None`: there are no quotas.
    pub(crate) stage: Option<Stage>,
    /// Unreserved free resources. `None`: everything that is free is unreserved.
    pub(crate) unreserved: Option<Resources>,
    /// True if free resources are revocable, shared, or have refined reservations.
    pub(crate) special: bool,
    /// How much of the unreserved resources quotas allow. `None`: no limit.
    pub(crate) allowance: Option<ResourceLimits>,
    /// The gang for which the agent is kept. Guarantees do not wait for it.
    pub(crate) kept_for: Option<&'a GangHold>,
    /// True if only frameworks that are likely to use the offer are considered.
    pub(crate) only_likely: bool,
    /// Requests that were considered so far, and are too large for the free resources.
    pub(crate) skipped: RefCell<Vec<RequestIndex>>,
}

impl Candidate<'_> {
    /// Returns whether the agent is kept for a gang, for which all frameworks wait.
    pub(crate) fn is_kept_from_all(&self) -> bool {
        self.kept_for.is_some_and(|gang| gang.only.is_none())
    }

    /// Returns the free resources that are unreserved or reserved for a role.
    pub(crate) fn offer_to(&self, role: &Role) -> Cow<'_, Resources> {
        let free = &*self.free;
        let Some(unreserved) = &self.unreserved else {
            return Cow::Borrowed(free);
        };
        let theirs = |r: &Resource| !r.is_unreserved() && r.is_allocatable_to(role);
        if free.iter().any(theirs) {
            Cow::Owned(free.allocatable_to(role))
        } else {
            Cow::Borrowed(unreserved)
        }
    }

    /// Returns the part of an offer that the capabilities of a framework allow.
    pub(crate) fn strip<'a>(
        &self,
        offer: &'a Resources,
        framework: &Framework,
    ) -> Cow<'a, Resources> {
        let takes = framework.takes;
        let can_take = |resource: &Resource| {
            (takes.revocable || !resource.revocable)
                && (takes.shared || !resource.shared)
                && (takes.refined || !resource.has_refined_reservation())
        };
        if !self.special || offer.iter().all(can_take) {
            return Cow::Borrowed(offer);
        }
        Cow::Owned(offer.filter(can_take))
    }
}

pub(crate) fn is_special(resource: &Resource) -> bool {
    resource.revocable || resource.shared || resource.has_refined_reservation()
}

/// Returns whether an offer reaches one of some minimum quantities, or is not empty if there are none.
pub(crate) fn is_allocatable(offer: &Resources, min: &[ResourceQuantities]) -> bool {
    let has = |quantities: &ResourceQuantities| {
        quantities.iter().all(|(name, amount)| offer.scalar(name) >= amount)
    };
    !offer.is_empty() && (min.is_empty() || min.iter().any(has))
}
