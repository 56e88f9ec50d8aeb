//! Tasks of a request for which open offers have room.

use std::collections::BTreeMap;

use crate::agents::AgentIndex;

/// Number of tasks that open offers have room for, by agent. The sum is kept, because a request can have offers of
/// 100,000 agents, and each further offer depends on it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Offered {
    by_agent: BTreeMap<AgentIndex, u32>,
    total: u32,
}

impl Offered {
    pub(crate) fn total(&self) -> u32 {
        self.total
    }

    pub(crate) fn on(&self, agent: AgentIndex) -> u32 {
        self.by_agent.get(&agent).copied().unwrap_or(0)
    }

    pub(crate) fn by_agent(&self) -> &BTreeMap<AgentIndex, u32> {
        &self.by_agent
    }

    pub(crate) fn add(&mut self, agent: AgentIndex, tasks: u32) {
        *self.by_agent.entry(agent).or_insert(0) += tasks;
        self.total += tasks;
    }

    /// Subtracts the tasks of an offer that has ended. The number on an agent is at least zero.
    pub(crate) fn subtract(&mut self, agent: AgentIndex, tasks: u32) {
        let Some(open) = self.by_agent.get_mut(&agent) else {
            return;
        };
        let tasks = tasks.min(*open);
        *open -= tasks;
        self.total -= tasks;
        if *open == 0 {
            self.by_agent.remove(&agent);
        }
    }

    /// Forgets an agent that was removed.
    pub(crate) fn remove(&mut self, agent: AgentIndex) {
        self.total -= self.by_agent.remove(&agent).unwrap_or(0);
    }
}
