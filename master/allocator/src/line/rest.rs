//! Chooses the framework without requests that is offered the rest of an agent.

use std::ops::ControlFlow;

use types::{ResourceLimits, ResourceQuantities, Resources, Role};

use super::{Claimant, Terms, Walk};
use crate::agents::AgentIndex;
use crate::filters::PassedOver;
use crate::frameworks::FrameworkIndex;
use crate::quotas::open_amounts;
use crate::roles::{ClientIndex, NodeIndex};

/// Stages of the offers to frameworks without requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Offers to roles below their guarantee.
    Guarantees,
    /// Offers to all roles.
    FairShare,
}

/// The search for a framework.
struct Rest<'a> {
    walk: &'a Walk<'a>,
    on: AgentIndex,
    stage: Stage,
    /// True if only reservations are offered. The implied requests take their turns for the rest of a booked agent.
    is_booked: bool,
    /// Clients that are only offered reservations.
    barred: &'a [ClientIndex],
    /// True if only frameworks that are likely to use the offer are considered.
    only_likely: bool,
}

/// A framework in one of its roles, and its offer.
type Choice = (ClientIndex, Resources);

impl Walk<'_> {
    /// Chooses the next framework without requests for free resources of an agent. `barred`: those that only get their
    /// reservations.
    pub(crate) fn choose(
        &self,
        on: AgentIndex,
        stage: Stage,
        barred: &[ClientIndex],
    ) -> Option<Choice> {
        let (agent, is_booked) = (self.agent(on), self.changes.bookings_on(on).next().is_some());
        if !agent.active || agent.free.is_empty() || is_booked && agent.is_plain {
            return None;
        }
        let among =
            |only_likely| Rest { walk: self, on, stage, is_booked, barred, only_likely }.choose();
        let prefers_likely = self.all.likely_next && self.all.likely.is_some();
        prefers_likely.then(|| among(true)).flatten().or_else(|| among(false))
    }
}

impl Rest<'_> {
    fn choose(&self) -> Option<Choice> {
        let (roles, is_guaranteed) = (&self.walk.all.roles, self.stage == Stage::Guarantees);
        roles.root().children().find_map(|node| {
            let top = roles
                .node(node)
                .role()
                .filter(|top| !is_guaranteed || self.helps_guarantee(top))?;
            let claimant = Claimant::silent(top, top, is_guaranteed);
            self.choose_below(node, claimant, &self.walk.allowance(&claimant))
        })
    }

    /// Returns whether the agent has something free that a first-level role lacks for its guarantee.
    fn helps_guarantee(&self, top: &Role) -> bool {
        let is_free = |name| !open_amounts(&self.walk.agent(self.on).free).get(name).is_zero();
        self.walk
            .changes
            .ledger
            .within_guarantee(top)
            .any(|(name, it)| !it.is_zero() && is_free(name))
    }

    fn choose_below(
        &self,
        node: NodeIndex,
        top: Claimant<'_>,
        allowance: &ResourceLimits,
    ) -> Option<Choice> {
        let below = self.walk.all.roles.node(node);
        below.children().find_map(|child| {
            if child == node {
                self.choose_in(node, Claimant { role: below.role()?, ..top }, allowance)
            } else {
                self.choose_below(child, top, allowance)
            }
        })
    }

    fn choose_in(
        &self,
        node: NodeIndex,
        any: Claimant<'_>,
        allowance: &ResourceLimits,
    ) -> Option<Choice> {
        let (walk, role) = (self.walk, any.role);
        let (all, agent) = (walk.all, walk.agent(self.on));
        // Most frameworks of a role would get the same, so that is computed and compared once.
        let most = walk.available(&any, self.on, allowance, Terms::Free);
        if most.is_empty() {
            return None;
        }
        let is_worthwhile = is_allocatable(&most, &all.options.min_allocatable);
        let passed_over = PassedOver::new(all.filters.of(self.on, node), &most);
        let amounts = self.only_likely.then(|| ResourceQuantities::from(&most));
        all.roles.node(node).clients().find_map(|framework| {
            if self.only_likely && !self.is_likely(framework) || passed_over.has(framework) {
                return None;
            }
            let (owner, client) = (all.frameworks.get(framework), ClientIndex { framework, node });
            all.exclusions((owner, role), agent, |_| ControlFlow::Break(())).continue_value()?;
            let is_barred = self.is_booked || self.barred.contains(&client);
            let claimant = Claimant { takes: owner.takes, ..any };
            let part = (is_barred
                || !agent.is_plain && !most.iter().all(|it| owner.takes.allow(it)))
            .then(|| {
                let available = walk.available(&claimant, self.on, allowance, Terms::Free);
                available.filter(|it| !is_barred || !it.is_unreserved())
            });
            let offer = part.as_ref().unwrap_or(&most);
            let is_wanted = match owner.min_allocatable.get(role) {
                None if part.is_none() => is_worthwhile,
                least => {
                    is_allocatable(offer, least.unwrap_or(&all.options.min_allocatable))
                        && !passed_over.has_for(framework, offer)
                }
            };
            let is_likely = amounts.as_ref().is_none_or(|amounts| {
                let part = part.as_ref().map(ResourceQuantities::from);
                owner.may_use(role, part.as_ref().unwrap_or(amounts)) || owner.uses(role, self.on)
            });
            (is_wanted && is_likely).then(|| {
                walk.check_offer(&claimant, self.on, offer, Terms::Free);
                (client, offer.clone())
            })
        })
    }

    fn is_likely(&self, framework: FrameworkIndex) -> bool {
        let likely = self.walk.all.likely.as_ref();
        likely.is_some_and(|likely| likely.get(framework.number()) == Some(&true))
    }
}

/// Returns whether an offer reaches one of some minimum quantities, or is not empty if there are none.
fn is_allocatable(offer: &Resources, min: &[ResourceQuantities]) -> bool {
    let has = |quantities: &ResourceQuantities| {
        quantities.iter().all(|(name, amount)| offer.scalar(name) >= amount)
    };
    !offer.is_empty() && (min.is_empty() || min.iter().any(has))
}
