//! Metrics of the allocator.

use types::{FrameworkId, ResourceQuantities, Role};

use crate::Allocator;
use crate::roles::ClientIndex;

/// Counters since the allocator was created.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counters {
    /// Number of rounds.
    pub runs: u64,
    /// Number of allocations.
    pub allocations: u64,
}

impl Allocator {
    /// Returns the counters.
    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// Returns the number of agents.
    pub fn agents_count(&self) -> usize {
        self.agents.len()
    }

    /// Returns the number of frameworks, including unregistered ones with allocations.
    pub fn frameworks_count(&self) -> usize {
        self.frameworks.len()
    }

    /// Returns the total amounts of all agents, without shared volumes.
    pub fn total(&self) -> &ResourceQuantities {
        self.totals.quantities()
    }

    /// Returns the amounts that are offered or in use, without shared volumes.
    pub fn offered_or_allocated(&self) -> &ResourceQuantities {
        self.roles.root().allocated()
    }

    /// Returns the amounts that are offered to or used by a role and those below it. Empty if the
    /// role is unknown.
    pub fn offered_or_allocated_to(&self, role: &Role) -> ResourceQuantities {
        let node = self.roles.find(role);
        node.map(|node| self.roles.node(node).allocated().clone()).unwrap_or_default()
    }

    /// Returns the roles with frameworks or allocations, and their parents.
    pub fn roles(&self) -> Vec<Role> {
        self.roles.names()
    }

    /// Returns the dominant share of a role and those below it, in parts per million and without
    /// its weight. `None` if the role is unknown.
    pub fn role_share_ppm(&self, role: &Role) -> Option<u64> {
        let node = self.roles.find(role)?;
        Some(self.roles.role_share(node, &self.totals).ppm())
    }

    /// Returns the dominant share of a framework in one of its roles, in parts per million. `None`
    /// if the framework does not have the role.
    pub fn framework_share_ppm(&self, framework: &FrameworkId, role: &Role) -> Option<u64> {
        let client = ClientIndex {
            framework: self.frameworks.find(framework)?,
            node: self.roles.find(role)?,
        };
        Some(self.roles.client_share(client, &self.totals)?.ppm())
    }

    /// Returns the number of active offer filters for a role, counting one for each agent and
    /// framework.
    pub fn active_filters(&self, role: &Role) -> usize {
        let Some(node) = self.roles.find(role) else {
            return 0;
        };
        let frameworks = self.roles.frameworks(node);
        frameworks.map(|framework| self.filters.count(ClientIndex { framework, node })).sum()
    }
}
