//! Events of agents: added, removed, changed, activated and deactivated.

use types::{AgentId, Resources};

use crate::Allocator;
use crate::agents::{Agent, AgentEntry};

impl Allocator {
    /// Adds an agent, or replaces the one with this id. It becomes a candidate.
    ///
    /// The resources in `entry.used` are charged to their frameworks, even to those that have not been added yet.
    /// Planned maintenance has to be [set](Allocator::set_maintenance) separately, because it needs the time.
    pub fn add_agent(&mut self, entry: AgentEntry) {
        let kept =
            self.agents.find(&entry.id).map(|it| self.kept.remove_agent(it)).unwrap_or_default();
        self.remove_agent(&entry.id);
        let index = self.agents.insert(Agent::new(&entry));
        self.totals.add(&entry.total);
        for (framework, roles) in &entry.used {
            for (role, resources) in roles.iter().filter(|(_, used)| !used.is_empty()) {
                let framework = self.frameworks.ensure(framework);
                let client = self.ensure_client(framework, role);
                self.charge(index, client, resources);
            }
        }
        if !entry.used.is_empty() {
            self.agents.get_mut(index).find_free();
        }
        self.restore_kept(index, kept);
        for task in entry.tasks {
            self.add_task(&entry.id, task, self.now_ms);
        }
        self.roles.totals_changed();
        self.agents.add_candidate(index);
        // Thousands of agents return to a new master at once, which would otherwise make one round long.
        self.refresh_quotas();
    }

    /// Removes an agent with all its allocations. Does nothing if the agent is unknown.
    pub fn remove_agent(&mut self, id: &AgentId) {
        let Some(index) = self.agents.find(id) else {
            return;
        };
        let allocated: Vec<_> = self.agents.get(index).allocated.clone().into_iter().collect();
        for (client, resources) in allocated {
            self.uncharge(index, client, &resources);
        }
        self.filters.remove_agent(index);
        self.kept.remove_agent(index);
        self.forget_requests_on(index);
        self.totals.subtract(&self.agents.get(index).total);
        self.agents.remove(index);
        self.roles.totals_changed();
    }

    /// Allows an agent to be offered again. It becomes a candidate.
    pub fn activate_agent(&mut self, id: &AgentId) {
        let Some(index) = self.agents.find(id) else {
            return;
        };
        self.agents.get_mut(index).active = true;
        self.agents.add_candidate(index);
    }

    /// Stops offering an agent, for example because it is disconnected or draining. Its allocations
    /// are kept.
    pub fn deactivate_agent(&mut self, id: &AgentId) {
        let Some(index) = self.agents.find(id) else {
            return;
        };
        self.agents.get_mut(index).active = false;
        self.line.is_due |= self.has_bookings() || self.kept.is_on(index);
    }

    /// Sets the total resources of an agent. It becomes a candidate.
    ///
    /// Existing allocations are kept, even if they exceed the new total.
    pub fn update_agent(&mut self, id: &AgentId, total: Resources) {
        let Some(index) = self.agents.find(id) else {
            return;
        };
        let agent = self.agents.get_mut(index);
        if agent.total != total {
            self.totals.subtract(&agent.total);
            self.totals.add(&total);
            agent.set_total(total);
            self.review_bookings_on(index);
            self.roles.totals_changed();
        }
        self.agents.add_candidate(index);
    }
}
