//! Events of allocations: offers are used or declined, and resources are freed.

use types::{AgentId, Filters, FrameworkId, Resources, Role};

use crate::Allocator;
use crate::agents::AgentIndex;
use crate::frameworks::FrameworkIndex;
use crate::roles::ClientIndex;

impl Allocator {
    /// Frees resources that a framework declined or did not use, or whose task ended. The agent becomes a
    /// candidate.
    ///
    /// With `filters`, the framework is not offered these resources of this agent, or a part of them, for
    /// this role until the filters end. The time counts from `now_ms`. Unknown frameworks and agents are
    /// ignored, because they may have been removed in the meantime.
    pub fn recover(
        &mut self,
        framework: &FrameworkId,
        agent: &AgentId,
        role: &Role,
        resources: &Resources,
        filters: Option<Filters>,
        now_ms: u64,
    ) {
        self.advance(now_ms);
        let Some((agent, client)) = self.find(framework, agent, role) else {
            return;
        };
        let refuse_ms = filters.map_or(0, |filters| filters.refuse_ms());
        let listens = self.frameworks.get(client.framework);
        let listens = listens.active && listens.is_subscribed(role);
        if refuse_ms > 0 && listens && !resources.is_empty() {
            let until_ms = now_ms.saturating_add(refuse_ms.max(self.min_refuse_ms()));
            self.filters.add(agent, client, resources.clone(), until_ms);
        }
        self.uncharge(agent, client, resources);
        self.agents.add_candidate(agent);
    }

    /// Records that a framework launched something from an offer: it is likely to use the next one, too, and further
    /// offers of this agent in any case.
    pub fn offer_used(&mut self, framework: &FrameworkId, agent: &AgentId, role: &Role) {
        let agent = self.agents.find(agent);
        if let Some(index) = self.frameworks.find(framework) {
            self.frameworks.get_mut(index).note_used(role, agent);
        }
    }

    /// Records that a framework launched nothing from an offer. Until it launches something or
    /// [revives](Allocator::revive) offers, every second offer of as much goes to others, if one of them is more likely
    /// to use it. The resources are given back by [`recover`](Allocator::recover).
    pub fn offer_declined(
        &mut self,
        framework: &FrameworkId,
        agent: &AgentId,
        role: &Role,
        offer: &Resources,
    ) {
        let agent = self.agents.find(agent);
        if let Some(index) = self.frameworks.find(framework) {
            let framework = self.frameworks.get_mut(index);
            if let Some(agent) = agent {
                framework.forget_used(role, agent);
            }
            if framework.is_subscribed(role) {
                framework.note_declined(role, offer);
            }
        }
    }

    /// Returns the client for a framework and role, creating it if necessary.
    pub(crate) fn ensure_client(&mut self, framework: FrameworkIndex, role: &Role) -> ClientIndex {
        let client = ClientIndex { framework, node: self.roles.ensure(role) };
        let entry = self.frameworks.get_mut(framework);
        if entry.client_roles.insert(role.clone()) {
            self.roles.set_willing(client, &entry.id, entry.is_silent(role));
        }
        client
    }

    /// Returns the clients of a framework, one for each role.
    pub(crate) fn clients_of(&self, framework: FrameworkIndex) -> Vec<ClientIndex> {
        let roles = self.frameworks.get(framework).client_roles.iter();
        let nodes = roles.filter_map(|role| self.roles.find(role));
        nodes.map(|node| ClientIndex { framework, node }).collect()
    }

    /// Allocates resources to a client. The caller has to update the free resources of the agent.
    pub(crate) fn charge(&mut self, agent: AgentIndex, client: ClientIndex, resources: &Resources) {
        if resources.is_empty() {
            return;
        }
        if self.agents.get_mut(agent).charge(client, resources) {
            self.roles.agent_joined(client);
        }
        self.roles.charge(client, resources);
    }

    /// Frees resources of a client, and removes the client if it is no longer needed.
    pub(crate) fn uncharge(
        &mut self,
        agent: AgentIndex,
        client: ClientIndex,
        resources: &Resources,
    ) {
        if self.uncharge_only(agent, client, resources) {
            self.settle(client);
            self.drop_if_forgotten(client.framework);
        }
    }

    /// Frees resources of a client. Returns true if it has nothing left on the agent.
    pub(crate) fn uncharge_only(
        &mut self,
        agent: AgentIndex,
        client: ClientIndex,
        resources: &Resources,
    ) -> bool {
        let (taken, last) = self.agents.get_mut(agent).uncharge(client, resources);
        if !taken.is_empty() {
            self.roles.uncharge(client, &taken);
        }
        if last {
            self.roles.agent_left(client);
            while self.remove_first(agent, |task| task.client == client) {}
        }
        last
    }

    /// Updates whether the clients of a framework can be offered resources.
    pub(crate) fn settle_all(&mut self, framework: FrameworkIndex) {
        for client in self.clients_of(framework) {
            self.settle(client);
        }
    }

    /// Updates whether a client can be offered resources. Removes it if its framework has left the
    /// role and nothing is allocated.
    pub(crate) fn settle(&mut self, client: ClientIndex) {
        let Some(role) = self.roles.node(client.node).role().cloned() else {
            return;
        };
        let framework = self.frameworks.get_mut(client.framework);
        if framework.is_subscribed(&role) || self.roles.has_allocations(client) {
            self.roles.set_willing(client, &framework.id, framework.is_silent(&role));
        } else {
            framework.client_roles.remove(&role);
            self.filters.remove_client(client);
            self.roles.remove_client(client, &self.totals);
        }
    }

    /// Removes a framework that is not registered and has no allocations.
    pub(crate) fn drop_if_forgotten(&mut self, index: FrameworkIndex) {
        let framework = self.frameworks.get(index);
        if !framework.registered && framework.client_roles.is_empty() {
            self.frameworks.remove(index);
        }
    }

    pub(crate) fn find(
        &self,
        framework: &FrameworkId,
        agent: &AgentId,
        role: &Role,
    ) -> Option<(AgentIndex, ClientIndex)> {
        let framework = self.frameworks.find(framework)?;
        let (agent, node) = (self.agents.find(agent)?, self.roles.find(role)?);
        let known = self.frameworks.get(framework).client_roles.contains(role);
        known.then_some((agent, ClientIndex { framework, node }))
    }

    fn min_refuse_ms(&self) -> u64 {
        self.options.min_refuse.as_millis().try_into().unwrap_or(u64::MAX)
    }
}
