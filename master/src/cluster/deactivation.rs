//! Agents that operators have deactivated or are draining. They are not offered.
//!
//! This survives disconnections. It ends when the agent is reactivated or marked gone.

use api::master::OperatorChange;
use serde::{Deserialize, Serialize};
use types::{AgentId, DrainConfig, FrameworkId, Reason, TaskState, TaskStatus};

use super::{Agent, ClusterState};
use crate::tasks::status::Word;

/// State of a deactivated agent.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Deactivation {
    /// Set if the agent is draining or drained.
    pub(crate) drain: Option<Drain>,
    /// The operator and the time. Empty in records of earlier versions.
    #[serde(default)]
    pub(crate) set: OperatorChange,
}

/// Progress of draining an agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Drain {
    pub(crate) config: DrainConfig,
    /// When draining began, in milliseconds since 1970.
    pub(crate) since_ms: u64,
    /// True if nothing runs on the agent any more.
    pub(crate) drained: bool,
}

impl Deactivation {
    /// Returns whether tasks are still ending.
    pub(crate) fn is_draining(&self) -> bool {
        self.drain.is_some_and(|drain| !drain.drained)
    }
}

impl ClusterState {
    /// Returns why an agent is deactivated. `None`: it is active.
    pub(crate) fn deactivation(&self, id: &AgentId) -> Option<&Deactivation> {
        self.deactivations.get(id)
    }

    /// Returns all deactivated agents, reachable or not.
    pub(crate) fn deactivations(&self) -> impl Iterator<Item = (&AgentId, &Deactivation)> {
        self.deactivations.iter()
    }

    /// Returns the agents that can be offered.
    pub(crate) fn active_agents(&self) -> impl Iterator<Item = &Agent> {
        self.agents().filter(|agent| self.is_active(agent))
    }

    /// Returns whether an agent is connected, able to run tasks, and not deactivated.
    pub(crate) fn is_active(&self, agent: &Agent) -> bool {
        agent.connected && !agent.is_blocked() && self.deactivation(&agent.id).is_none()
    }

    pub(crate) fn connected_agent(&self, id: &AgentId) -> Option<&Agent> {
        self.agent(id).filter(|agent| agent.connected)
    }

    /// Returns whether an agent exists, reachable or not.
    pub(crate) fn has_agent(&self, id: &AgentId) -> bool {
        self.agents.contains_key(id) || self.unreachable.contains_key(id)
    }

    /// Deactivates or drains a known agent, in place of an earlier setting. Remove its offers
    /// first.
    pub(crate) fn set_deactivation(&mut self, id: &AgentId, deactivation: Deactivation) {
        if self.has_agent(id) {
            self.deactivations.insert(id.clone(), deactivation);
        }
    }

    /// Deactivates an agent. Does nothing if it is already deactivated or draining.
    pub(crate) fn deactivate(&mut self, id: &AgentId, set: OperatorChange) {
        if self.has_agent(id) {
            let first = Deactivation { drain: None, set };
            self.deactivations.entry(id.clone()).or_insert(first);
        }
    }

    /// Activates an agent again.
    pub(crate) fn reactivate(&mut self, id: &AgentId) {
        self.deactivations.remove(id);
    }

    /// Records that a draining agent is empty.
    pub(crate) fn drained(&mut self, id: &AgentId) {
        let deactivation = self.deactivations.get_mut(id);
        if let Some(drain) = deactivation.and_then(|it| it.drain.as_mut()) {
            drain.drained = true;
        }
    }

    /// Cancels a drain. The agent stays deactivated.
    pub(crate) fn cancel_drain(&mut self, id: &AgentId) {
        if let Some(deactivation) = self.deactivations.get_mut(id) {
            deactivation.drain = None;
        }
    }

    /// Returns how an agent was to be drained, if it is draining and has nothing left.
    pub(crate) fn is_emptied(&self, id: &AgentId) -> Option<DrainConfig> {
        let drain = self.deactivation(id)?.drain.filter(|it| !it.drained)?;
        let agent = self.agents.get(id)?;
        agent.tasks.is_empty().then_some(drain.config)
    }

    /// Returns whether an agent was marked gone, and may not register again.
    pub(crate) fn is_gone(&self, id: &AgentId) -> bool {
        self.gone.contains(id)
    }

    /// Returns whether an agent has unregistered, or was replaced by another agent at its address.
    pub(crate) fn is_removed(&self, id: &AgentId) -> bool {
        self.removed.contains(id)
    }

    /// Records that an agent was marked gone. Drops the oldest one if there are too many.
    pub(crate) fn remember_gone(&mut self, id: &AgentId) {
        self.deactivations.remove(id);
        self.gone.insert(id, self.limits.removed_agents);
    }

    /// Ends the tasks of an unreachable agent that was marked gone. Returns the updates for
    /// frameworks.
    pub(crate) fn give_up_unreachable(
        &mut self,
        id: &AgentId,
        word: Word,
    ) -> Vec<(FrameworkId, TaskStatus)> {
        assert!(word.state.is_terminal());
        self.unreachable.remove(id);
        let kept = self.limits.completed_tasks;
        let mut told = Vec::new();
        let concerned = self
            .frameworks_with_unreachable()
            .filter(|framework| framework.unreachable.on(id).next().is_some());
        let concerned: Vec<FrameworkId> = concerned.map(|framework| framework.id.clone()).collect();
        for framework_id in concerned {
            let Some(framework) = self.frameworks.get_mut(&framework_id) else {
                continue;
            };
            let aware = framework.is_partition_aware();
            let word = word.for_framework(aware);
            let there: Vec<_> = framework.unreachable.on(id).cloned().collect();
            for task_id in there {
                let Some(mut entry) = framework.unreachable.remove(&task_id) else {
                    continue;
                };
                framework.kills.remove(&task_id);
                let status = word.of_task(&entry.task);
                entry.task.state = word.state;
                entry.task.remember(&status);
                framework.remember_completed(entry, kept);
                told.push((framework_id.clone(), status));
            }
        }
        told
    }
}

impl Word {
    /// Returns the status with a state that the framework knows: TASK_LOST if it is not
    /// partition-aware.
    pub(crate) fn for_framework(self, partition_aware: bool) -> Self {
        let state = self.state.for_framework(partition_aware);
        let reason = match self.reason {
            Reason::AgentRemovedByOperator if state == TaskState::Lost => Reason::AgentRemoved,
            reason => reason,
        };
        Self { state, reason, ..self }
    }
}
