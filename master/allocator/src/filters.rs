//! Offer filters: resources that frameworks have declined, and until when.
//!
//! Frameworks that decline an agent mostly decline the same resources. So filters are grouped by
//! resources, and one comparison answers for all frameworks of a group.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use types::Resources;

use crate::agents::AgentIndex;
use crate::frameworks::FrameworkIndex;
use crate::line::Amounts;
use crate::roles::{ClientIndex, NodeIndex};

/// Maximum number of filters of a client on one agent. The filter that ends first is dropped for a
/// new one.
const MAX_REFUSALS: usize = 16;

/// All active filters.
#[derive(Debug, Clone, Default)]
pub(crate) struct OfferFilters {
    by_agent: HashMap<AgentIndex, BTreeMap<NodeIndex, Vec<OfferFilter>>>,
    by_client: HashMap<ClientIndex, BTreeSet<AgentIndex>>,
    expiries: BTreeSet<(u64, AgentIndex, ClientIndex)>,
}

/// Resources of an agent that were declined for one role.
#[derive(Debug, Clone)]
pub(crate) struct OfferFilter {
    refused: Resources,
    /// When the filter of each framework ends, in milliseconds.
    until_ms: BTreeMap<FrameworkIndex, u64>,
}

impl OfferFilters {
    /// Adds a filter, unless an existing one covers more resources for longer.
    pub(crate) fn add(
        &mut self,
        agent: AgentIndex,
        client: ClientIndex,
        refused: Resources,
        until_ms: u64,
    ) {
        let who = client.framework;
        let refusals = self.by_agent.entry(agent).or_default().entry(client.node).or_default();
        let theirs = |r: &OfferFilter| r.until_ms.get(&who).copied();
        let covers = |r: &OfferFilter| theirs(r) >= Some(until_ms) && r.refused.contains(&refused);
        if refusals.iter().any(covers) {
            return;
        }
        let mut gone = Vec::new();
        for refusal in refusals.iter_mut() {
            let until = theirs(refusal).filter(|until| *until <= until_ms);
            if until.is_some() && refused.contains(&refusal.refused) {
                gone.extend(refusal.until_ms.remove(&who));
            }
        }
        if refusals.iter().filter_map(theirs).count() == MAX_REFUSALS {
            let first = refusals.iter_mut().filter(|refusal| theirs(refusal).is_some());
            let first = first.min_by_key(|refusal| theirs(refusal));
            gone.extend(first.and_then(|refusal| refusal.until_ms.remove(&who)));
        }
        let same = refusals.iter_mut().find(|refusal| refusal.refused == refused);
        if let Some(same) = same {
            same.until_ms.insert(who, until_ms);
        } else {
            let until_ms = BTreeMap::from([(who, until_ms)]);
            refusals.push(OfferFilter { refused, until_ms });
        }
        refusals.retain(|refusal| !refusal.until_ms.is_empty());
        for end in gone {
            self.expiries.remove(&(end, agent, client));
        }
        // Filters that end at the same time share an entry, which the remaining ones still need.
        let ends = refusals.iter().filter_map(theirs);
        self.expiries.extend(ends.map(|end| (end, agent, client)));
        self.by_client.entry(client).or_default().insert(agent);
    }

    /// Returns the filters for an agent and role.
    pub(crate) fn of(&self, agent: AgentIndex, node: NodeIndex) -> &[OfferFilter] {
        let refusals = self.by_agent.get(&agent).and_then(|nodes| nodes.get(&node));
        refusals.map_or(&[], Vec::as_slice)
    }

    /// Returns when the last filter of a client ends that covers some amounts on an agent, in milliseconds. 0: there is
    /// none.
    pub(crate) fn covered_until_ms(
        &self,
        agent: AgentIndex,
        client: ClientIndex,
        need: &Amounts,
    ) -> u64 {
        let ends = self.of(agent, client.node).iter().filter_map(|it| {
            it.until_ms.get(&client.framework).filter(|_| Amounts::of(&it.refused).contains(need))
        });
        ends.copied().max().unwrap_or(0)
    }

    /// Returns the agent and the amounts of each filter of a client.
    pub(crate) fn of_client(&self, client: ClientIndex) -> Vec<(AgentIndex, Amounts)> {
        let mut all = Vec::new();
        for agent in self.by_client.get(&client).into_iter().flatten() {
            for filter in self.of(*agent, client.node) {
                if filter.until_ms.contains_key(&client.framework) {
                    all.push((*agent, Amounts::of(&filter.refused)));
                }
            }
        }
        all
    }

    /// Removes expired filters. Returns their agents.
    pub(crate) fn expire(&mut self, now_ms: u64) -> BTreeSet<AgentIndex> {
        let mut agents = BTreeSet::new();
        while let Some(&(until_ms, agent, client)) = self.expiries.first() {
            if until_ms > now_ms {
                break;
            }
            self.expiries.pop_first();
            if self.forget(agent, client, now_ms) {
                agents.insert(agent);
            }
        }
        agents
    }

    /// Returns when the next filter ends, in milliseconds.
    pub(crate) fn next_expiry_ms(&self) -> Option<u64> {
        self.expiries.first().map(|(until_ms, ..)| *until_ms)
    }

    /// Removes all filters of a client.
    pub(crate) fn remove_client(&mut self, client: ClientIndex) {
        let agents = self.by_client.get(&client).cloned().unwrap_or_default();
        agents.into_iter().for_each(|agent| {
            self.forget(agent, client, u64::MAX);
        });
    }

    /// Removes all filters for an agent.
    pub(crate) fn remove_agent(&mut self, agent: AgentIndex) {
        let mut clients = BTreeSet::new();
        for (node, refusals) in self.by_agent.get(&agent).into_iter().flatten() {
            let frameworks = refusals.iter().flat_map(|refusal| refusal.until_ms.keys());
            clients.extend(frameworks.map(|who| ClientIndex { framework: *who, node: *node }));
        }
        clients.into_iter().for_each(|client| {
            self.forget(agent, client, u64::MAX);
        });
    }

    /// Returns the number of agents for which a client has filters.
    pub(crate) fn count(&self, client: ClientIndex) -> usize {
        self.by_client.get(&client).map_or(0, BTreeSet::len)
    }

    /// Removes the filters of a client for an agent that end by `until_ms`. Returns true if there
    /// were any.
    fn forget(&mut self, agent: AgentIndex, client: ClientIndex, until_ms: u64) -> bool {
        let Some(nodes) = self.by_agent.get_mut(&agent) else {
            return false;
        };
        let Some(refusals) = nodes.get_mut(&client.node) else {
            return false;
        };
        let (mut ended, mut left) = (false, false);
        for refusal in refusals.iter_mut() {
            let Some(end) = refusal.until_ms.get(&client.framework).copied() else {
                continue;
            };
            if end <= until_ms {
                refusal.until_ms.remove(&client.framework);
                self.expiries.remove(&(end, agent, client));
                ended = true;
            } else {
                left = true;
            }
        }
        refusals.retain(|refusal| !refusal.until_ms.is_empty());
        if refusals.is_empty() {
            nodes.remove(&client.node);
        }
        if nodes.is_empty() {
            self.by_agent.remove(&agent);
        }
        if !left && let Some(agents) = self.by_client.get_mut(&client) {
            agents.remove(&agent);
            if agents.is_empty() {
                self.by_client.remove(&client);
            }
        }
        ended
    }
}

/// Frameworks whose filters exclude an offer.
#[derive(Debug)]
pub(crate) struct PassedOver<'a> {
    refusals: &'a [OfferFilter],
    /// One bit for each framework whose filter covers the whole offer.
    bits: Vec<u64>,
}

impl<'a> PassedOver<'a> {
    pub(crate) fn new(refusals: &'a [OfferFilter], offer: &Resources) -> Self {
        let mut bits = Vec::new();
        for refusal in refusals.iter().filter(|refusal| refusal.refused.contains(offer)) {
            for who in refusal.until_ms.keys() {
                let (word, bit) = (who.number() / 64, who.number() % 64);
                if bits.len() <= word {
                    bits.resize(word + 1, 0);
                }
                bits[word] |= 1 << bit;
            }
        }
        Self { refusals, bits }
    }

    /// Returns whether a framework has declined the whole offer.
    pub(crate) fn has(&self, who: FrameworkIndex) -> bool {
        let word = self.bits.get(who.number() / 64).copied().unwrap_or(0);
        word & 1 << (who.number() % 64) != 0
    }

    /// Returns whether a framework has declined this part of the offer.
    pub(crate) fn has_for(&self, who: FrameworkIndex, part: &Resources) -> bool {
        let refused = |r: &OfferFilter| r.until_ms.contains_key(&who) && r.refused.contains(part);
        self.has(who) || self.refusals.iter().any(refused)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agents::{Agent, AgentEntry};
    use crate::frameworks::Frameworks;
    use crate::roles::Roles;
    use crate::slab::Slab;

    fn resources(text: &str) -> Resources {
        text.parse().unwrap()
    }

    /// Filters of one client for one agent: resources, and when the filter ends.
    fn refusals<const N: usize>(list: [(&str, u64); N]) -> (OfferFilters, AgentIndex, ClientIndex) {
        let id = types::AgentId::new("a").unwrap();
        let agent = Slab::default().insert(Agent::new(&AgentEntry::new(id, Resources::new())));
        let framework = Frameworks::default().ensure(&types::FrameworkId::new("f").unwrap());
        let client = ClientIndex { framework, node: Roles::new().ensure(&types::Role::any()) };
        let mut filters = OfferFilters::default();
        for (text, until_ms) in list {
            filters.add(agent, client, resources(text), until_ms);
        }
        (filters, agent, client)
    }

    fn blocks(filters: &OfferFilters, agent: AgentIndex, client: ClientIndex, text: &str) -> bool {
        let offer = resources(text);
        let passed_over = PassedOver::new(filters.of(agent, client.node), &offer);
        let blocks = passed_over.has(client.framework);
        assert_eq!(passed_over.has_for(client.framework, &offer), blocks);
        blocks
    }

    #[test]
    fn filter_for_more_resources_keeps_longer_filter_for_fewer() {
        for list in [[("cpus:1", 9), ("cpus:2", 5)], [("cpus:2", 5), ("cpus:1", 9)]] {
            let (mut filters, agent, client) = refusals(list);
            assert!(blocks(&filters, agent, client, "cpus:2"));
            assert_eq!(filters.expire(5).len(), 1);
            assert!(!blocks(&filters, agent, client, "cpus:2"));
            assert!(blocks(&filters, agent, client, "cpus:1"));
            assert_eq!(filters.next_expiry_ms(), Some(9));
        }
    }

    #[test]
    fn longer_filter_for_more_resources_replaces_shorter_one_for_fewer() {
        for list in [[("cpus:1", 5), ("cpus:2", 9)], [("cpus:2", 9), ("cpus:1", 5)]] {
            let (mut filters, agent, client) = refusals(list);
            assert!(filters.expire(8).is_empty());
            assert!(blocks(&filters, agent, client, "cpus:2"));
            assert_eq!(filters.next_expiry_ms(), Some(9));
            assert_eq!(filters.expire(9).len(), 1);
            assert_eq!(filters.next_expiry_ms(), None);
            assert_eq!(filters.count(client), 0);
        }
    }

    #[test]
    fn filters_for_parts_do_not_exclude_the_whole() {
        let (filters, agent, client) = refusals([("cpus:1", 9), ("mem:1", 9)]);
        assert!(blocks(&filters, agent, client, "cpus:1"));
        assert!(blocks(&filters, agent, client, "mem:1"));
        assert!(!blocks(&filters, agent, client, "cpus:1;mem:1"));
    }
}
