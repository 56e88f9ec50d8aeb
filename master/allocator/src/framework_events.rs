//! Events of frameworks: added, removed, connected, disconnected, and changes of roles and filters.

use std::collections::{BTreeMap, BTreeSet};

use types::{AgentId, FrameworkCapability, FrameworkId, ResourceQuantities, Resources, Role};

use crate::Allocator;
use crate::constraints::Constraints;
use crate::frameworks::{FrameworkEntry, FrameworkIndex, Takes};
use crate::line::Task;
use crate::requests::Request;
use crate::roles::ClientIndex;

impl Allocator {
    /// Adds a framework, or updates one that has reconnected. All agents become candidates.
    ///
    /// The resources in `entry.used` replace what was known before. So agents and frameworks can be added
    /// in any order.
    pub fn add_framework(&mut self, entry: FrameworkEntry) {
        let index = self.frameworks.ensure(&entry.id);
        let framework = self.frameworks.get_mut(index);
        framework.registered = true;
        framework.active = entry.active;
        framework.min_allocatable = entry.min_allocatable;
        framework.declined.clear();
        if framework.requests.take().is_some() {
            framework.disconnected_ms = self.now_ms;
        }
        self.named_tasks.is_outdated = true;
        self.set_roles(index, entry.roles, entry.suppressed, &entry.capabilities);
        for (agent, roles) in &entry.used {
            for (role, resources) in roles {
                self.set_used(index, agent, role, resources);
            }
        }
        self.agents.add_all_candidates();
    }

    /// Removes a framework and frees its resources. Does nothing if the framework is unknown.
    pub fn remove_framework(&mut self, id: &FrameworkId) {
        let Some(index) = self.frameworks.find(id) else {
            return;
        };
        let framework = self.frameworks.get_mut(index);
        framework.registered = false;
        framework.active = false;
        framework.roles.clear();
        framework.requests = None;
        self.named_tasks.is_outdated = true;
        self.release(|booking| booking.framework == index);
        self.kept.remove_framework(index);
        let clients = self.clients_of(index);
        if clients.iter().any(|client| self.roles.has_allocations(*client)) {
            self.free_all(index);
        }
        for client in clients {
            self.filters.remove_client(client);
            self.settle(client);
        }
        self.drop_if_forgotten(index);
    }

    /// Stops offers to a framework that is disconnected. Its allocations are kept, its filters are
    /// removed. [`add_framework`](Allocator::add_framework) makes offers to it again.
    pub fn deactivate_framework(&mut self, id: &FrameworkId) {
        let Some(index) = self.registered(id) else {
            return;
        };
        let framework = self.frameworks.get_mut(index);
        (framework.active, framework.disconnected_ms) = (false, self.now_ms);
        self.line.is_due |= self.has_bookings();
        self.settle_all(index);
        for client in self.clients_of(index) {
            self.filters.remove_client(client);
        }
    }

    /// Sets the roles of a framework, the suppressed ones among them, and its capabilities. All agents
    /// become candidates.
    ///
    /// Allocations for other roles are kept until they are freed.
    pub fn update_framework(
        &mut self,
        id: &FrameworkId,
        roles: BTreeSet<Role>,
        suppressed: BTreeSet<Role>,
        capabilities: &BTreeSet<FrameworkCapability>,
    ) {
        let Some(index) = self.registered(id) else {
            return;
        };
        self.set_roles(index, roles, suppressed, capabilities);
        self.agents.add_all_candidates();
    }

    /// Sets the minimum offers and the offer constraints of a framework, by role. All agents become
    /// candidates.
    pub fn set_terms(
        &mut self,
        id: &FrameworkId,
        min_allocatable: BTreeMap<Role, Vec<ResourceQuantities>>,
        constraints: BTreeMap<Role, Constraints>,
    ) {
        let Some(index) = self.registered(id) else {
            return;
        };
        let framework = self.frameworks.get_mut(index);
        framework.min_allocatable = min_allocatable;
        framework.constraints = constraints;
        self.agents.add_all_candidates();
    }

    /// Stops offers to a framework for some roles. No roles means all.
    pub fn suppress(&mut self, id: &FrameworkId, roles: &BTreeSet<Role>) {
        let Some(index) = self.registered(id) else {
            return;
        };
        let framework = self.frameworks.get_mut(index);
        let named = if roles.is_empty() { framework.roles.clone() } else { roles.clone() };
        framework.suppressed.extend(named);
        self.line.is_due |= self.has_bookings();
        self.settle_all(index);
    }

    /// Removes suppression and filters of a framework for some roles. No roles means all. All
    /// agents become candidates.
    pub fn revive(&mut self, id: &FrameworkId, roles: &BTreeSet<Role>) {
        let Some(index) = self.registered(id) else {
            return;
        };
        let framework = self.frameworks.get_mut(index);
        let named = if roles.is_empty() { framework.roles.clone() } else { roles.clone() };
        framework.suppressed.retain(|role| !named.contains(role));
        framework.declined.retain(|role, _| !named.contains(role));
        let requests = framework.requests.iter_mut().flatten();
        requests.for_each(Request::revive);
        for client in self.clients_of(index) {
            if self.roles.node(client.node).role().is_some_and(|it| named.contains(it)) {
                self.filters.remove_client(client);
                self.roles.demand_mut(client).revive();
            }
        }
        self.settle_all(index);
        self.agents.add_all_candidates();
    }

    /// Returns the frameworks that receive offers, each with the roles that are not suppressed.
    pub fn taking_offers(&self) -> BTreeMap<FrameworkId, Vec<Role>> {
        let willing = self.frameworks.iter().map(|framework| {
            let roles = framework.roles.iter();
            let roles = roles.filter(|role| framework.is_willing(role)).cloned();
            (framework.id.clone(), roles.collect::<Vec<Role>>())
        });
        willing.filter(|(_, roles)| !roles.is_empty()).collect()
    }

    pub(crate) fn registered(&self, id: &FrameworkId) -> Option<FrameworkIndex> {
        self.frameworks.find(id).filter(|index| self.frameworks.get(*index).registered)
    }

    fn set_roles(
        &mut self,
        index: FrameworkIndex,
        roles: BTreeSet<Role>,
        suppressed: BTreeSet<Role>,
        capabilities: &BTreeSet<FrameworkCapability>,
    ) {
        for role in &roles {
            self.ensure_client(index, role);
        }
        let framework = self.frameworks.get_mut(index);
        let left: Vec<Role> = framework.roles.difference(&roles).cloned().collect();
        framework.declined.retain(|role, _| roles.contains(role));
        framework.roles = roles;
        framework.suppressed = suppressed;
        framework.takes = Takes::from_capabilities(capabilities);
        for node in left.iter().filter_map(|role| self.roles.find(role)) {
            self.filters.remove_client(ClientIndex { framework: index, node });
        }
        self.settle_all(index);
    }

    /// Sets the resources that a framework uses on an agent, in place of what was known.
    fn set_used(
        &mut self,
        index: FrameworkIndex,
        agent: &AgentId,
        role: &Role,
        resources: &Resources,
    ) {
        let Some(agent_index) = self.agents.find(agent) else {
            return;
        };
        let client = self.ensure_client(index, role);
        let resources = &(self.kept.of(client, agent_index) + resources);
        let known = self.agents.get(agent_index).allocated.get(&client).cloned();
        let known = known.unwrap_or_default();
        if known == *resources {
            return;
        }
        let tasks = self.agents.get(agent_index).tasks.iter();
        let tasks =
            tasks.filter(|it| it.client == client && it.id().is_some() && !resources.is_empty());
        let tasks: Vec<Task> = tasks.cloned().collect();
        self.uncharge(agent_index, client, &known);
        let client = self.ensure_client(index, role);
        self.charge(agent_index, client, resources);
        tasks.into_iter().for_each(|task| self.add_entry(agent_index, Task { client, ..task }));
        self.agents.get_mut(agent_index).find_free();
    }

    fn free_all(&mut self, index: FrameworkIndex) {
        let (mut charges, mut starts) = (Vec::new(), Vec::new());
        for (agent_index, agent) in self.agents.iter() {
            let of_framework = agent.allocated.iter().filter(|(c, _)| c.framework == index);
            charges.extend(of_framework.map(|(client, r)| (agent_index, *client, r.clone())));
            let tasks =
                agent.tasks.iter().filter(|it| it.client.framework == index && it.id().is_some());
            starts.extend(tasks.map(|it| (it.client, it.detail.started_ms)));
        }
        starts.into_iter().for_each(|(client, started_ms)| self.note_duration(client, started_ms));
        for (agent, client, resources) in charges {
            self.uncharge_only(agent, client, &resources);
            self.agents.add_candidate(agent);
        }
    }
}
