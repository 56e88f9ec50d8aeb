//! Frameworks that hold offers without answering, while others could use the resources.
//!
//! Operators see such frameworks after some seconds, and the master takes the offers back after some minutes. With
//! `--offer-timeout`, every offer has that time limit instead, as in Apache Mesos.

use std::collections::BTreeMap;
use std::time::Duration;

use libproc::prelude::*;
use small_code::{SortedMap, SortedSet};
use types::{AgentId, Filters, FrameworkId, OfferId};

use crate::cluster::{ClusterState, Framework};
use crate::process::MasterProcess;

/// Interval at which open offers are checked.
const LOOK: Duration = Duration::from_secs(5);
/// Age of offers from which their framework is named to operators, in milliseconds.
const NAMED_MS: u64 = 20_000;
/// Age at which offers are taken back, in milliseconds. Long enough for frameworks that collect offers for several
/// tasks.
pub(crate) const HELD_MAX_MS: u64 = 5 * 60_000;
/// Time for which the framework is not offered these resources again, so that others are.
const REFUSED: Duration = Duration::from_secs(60);

/// Offers that frameworks hold without answering, although others could use the resources.
pub(crate) type HeldByFramework = SortedMap<FrameworkId, Vec<OfferId>>;

/// Open offers, with the time at which they were first seen, by the master's steady clock.
#[derive(Debug, Default, Clone)]
pub(crate) struct HeldOffers(SortedMap<OfferId, u64>);

impl HeldOffers {
    /// Updates the list of open offers.
    fn look<'a>(&mut self, open: impl Iterator<Item = &'a OfferId>, now_ms: u64) {
        let before = std::mem::take(&mut self.0);
        let since = |id: &OfferId| before.get(id).copied().unwrap_or(now_ms);
        self.0 = open.map(|id| (id.clone(), since(id))).collect();
    }

    /// Returns the offers that have been open for a time.
    fn older_than(&self, age_ms: u64, now_ms: u64) -> impl Iterator<Item = &OfferId> {
        let old = move |since_ms: u64| now_ms.saturating_sub(since_ms) >= age_ms;
        let old = self.0.iter().filter(move |(_, since_ms)| old(**since_ms));
        old.map(|(id, _)| id)
    }
}

impl MasterProcess {
    /// Checks open offers at regular intervals.
    pub(crate) fn watch_offers(&mut self, ctx: &mut Context<Self>) {
        ctx.after(LOOK, Self::watch_offers);
        let now_ms = self.steady_ms();
        self.held_offers.look(self.cluster.offers().map(|offer| &offer.id), now_ms);
        if self.options.offer_timeout.is_none() {
            let old = self.unanswered(HELD_MAX_MS);
            let old: SortedSet<OfferId> = old.into_values().flatten().collect();
            if !old.is_empty() {
                tracing::warn!(offers = old.len(), "taking back offers that were not answered");
                self.rescind_for(&old, Some(Filters::refuse(REFUSED)), ctx);
                self.debug_check_invariants();
            }
        }
    }

    /// Returns the frameworks that have not answered offers for a time, although others could use the resources, with
    /// these offers.
    fn unanswered(&self, age_ms: u64) -> HeldByFramework {
        let mut held = HeldByFramework::new();
        for id in self.held_offers.older_than(age_ms, self.steady_ms()) {
            if let Some(offer) = self.cluster.offer(id) {
                let offers = held.entry(offer.framework_id.clone()).or_default();
                offers.push(id.clone());
            }
        }
        if held.is_empty() {
            return held;
        }
        let wants = |framework: &&Framework| {
            let wants = || self.metrics.frameworks.wants_offers(framework);
            framework.is_active() && framework.has_waiting_tasks().unwrap_or_else(wants)
        };
        let interested = self.cluster.frameworks().filter(wants).take(2);
        let interested: Vec<&FrameworkId> = interested.map(|framework| &framework.id).collect();
        held.retain(|id, _| interested.iter().any(|other| *other != id));
        held
    }

    /// Returns the offers that have been held long enough to be shown to operators.
    pub(crate) fn held_offers_by_framework(&self) -> HeldByFramework {
        self.unanswered(NAMED_MS)
    }

    /// Returns the number of offers that each framework holds without answering, by its name.
    pub(crate) fn held_by_name(&self) -> BTreeMap<String, u64> {
        let mut held = BTreeMap::new();
        for (id, offers) in self.unanswered(NAMED_MS) {
            if let Some(framework) = self.cluster.framework(&id) {
                *held.entry(framework.info.name.clone()).or_default() += offers.len() as u64;
            }
        }
        held
    }
}

impl ClusterState {
    /// Returns the names of frameworks that hold offers of each agent.
    pub(crate) fn holders(&self, held: &HeldByFramework) -> SortedMap<AgentId, Vec<String>> {
        let mut holders: SortedMap<AgentId, Vec<String>> = SortedMap::new();
        for (id, offers) in held {
            let Some(framework) = self.framework(id) else {
                continue;
            };
            let offers = offers.iter().filter_map(|id| self.offer(id));
            let agents: SortedSet<&AgentId> = offers.map(|offer| &offer.agent_id).collect();
            for agent in agents {
                let names = holders.entry(agent.clone()).or_default();
                names.push(framework.info.name.clone());
            }
        }
        holders
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn age_of_an_offer_begins_when_it_is_first_seen() {
        let ids = ["a", "b"].map(|id| id.parse::<OfferId>().unwrap());
        let mut held = HeldOffers::default();
        held.look([&ids[0]].into_iter(), 1_000);
        held.look(ids.iter(), 6_000);
        let old = |held: &HeldOffers, age| held.older_than(age, 7_000).cloned().collect::<Vec<_>>();
        assert_eq!(old(&held, 6_000), ids[..1]);
        assert_eq!(old(&held, 1_000), ids);
        held.look([&ids[1]].into_iter(), 7_000);
        assert_eq!(old(&held, 0), ids[1..]);
    }
}
