//! An agent whose free resources are being allocated.

use std::borrow::Cow;

use types::{Resource, ResourceLimits, ResourceQuantities, Resources, Role};

use crate::agents::{Agent, AgentIndex};
use crate::frameworks::Framework;
use crate::roles::ClientIndex;

/// A candidate agent, with values that are needed for each framework.
pub(crate) struct Candidate<'a> {
    pub(crate) index: AgentIndex,
    pub(crate) agent: &'a Agent,
    /// Unreserved free resources. `None`: everything that is free is unreserved.
    pub(crate) unreserved: Option<Resources>,
    /// True if free resources are revocable, shared, or have refined reservations.
    pub(crate) special: bool,
    /// How much of the unreserved resources quotas allow. `None`: no limit.
    pub(crate) allowance: Option<ResourceLimits>,
    /// Roles that have booked the agent. If there are any, only reservations of other roles are offered.
    pub(crate) booked: Vec<&'a Role>,
    /// Clients that are only offered reservations.
    pub(crate) barred: &'a [ClientIndex],
    /// True if only frameworks that are likely to use the offer are considered.
    pub(crate) only_likely: bool,
}

impl Candidate<'_> {
    /// Returns the free resources that are unreserved or reserved for a role.
    pub(crate) fn offer_to(&self, role: &Role) -> Cow<'_, Resources> {
        let free = &self.agent.free;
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

    /// Returns the part of an offer that bookings and the capabilities of a framework allow.
    pub(crate) fn strip<'a>(
        &self,
        offer: &'a Resources,
        framework: &Framework,
        client: ClientIndex,
    ) -> Cow<'a, Resources> {
        let is_open = self.booked.is_empty() && !self.barred.contains(&client);
        let is_own = |it: &Resource| {
            !it.is_unreserved() && !self.booked.iter().any(|role| it.is_allocatable_to(role))
        };
        let can_take = |it: &Resource| framework.takes.allow(it) && (is_open || is_own(it));
        if is_open && !self.special || offer.iter().all(can_take) {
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
