//! Learns which agents a framework without requests accepts. Pure.
//!
//! A framework that declines room for a task is idle, needs more room, or cannot use that agent. If it has never used
//! the agent, its next booking is on one that it has used, and the answer there tells these cases apart.
//!
//! This only directs bookings: free room is offered on all agents. So an entry that a new agent inherits from a removed
//! one is corrected like any other wrong guess.

use std::collections::{BTreeMap, BTreeSet};

use crate::agents::AgentIndex;

/// Minimum time for which a declined agent is avoided, in milliseconds.
const AVOIDED_MS: u64 = 30_000;
/// Maximum number of times that this time doubles, after further refusals.
const DOUBLINGS: u32 = 4;

/// The agents on which room is booked for the tasks of a framework. Times are in milliseconds.
#[derive(Debug, Clone, Default)]
pub(super) struct Affinity {
    /// Agents on which the framework has launched tasks.
    used: BTreeSet<AgentIndex>,
    /// The used agent that it has declined since its last launch. `None`: it has declined none.
    doubted: Option<AgentIndex>,
    /// Other agents that it has declined: until when each is avoided, and the number of refusals.
    avoided: BTreeMap<AgentIndex, (u64, u32)>,
    /// Until when only used agents are booked. `None`: it has declined no other one since its last launch.
    trial_ms: Option<u64>,
}

impl Affinity {
    /// Returns whether room may be booked on an agent.
    pub(super) fn allows(&self, agent: AgentIndex, now_ms: u64) -> bool {
        match self.trial_ms {
            Some(_) => self.used.contains(&agent),
            None => self.avoided.get(&agent).is_none_or(|(until_ms, _)| *until_ms <= now_ms),
        }
    }

    /// Returns whether the framework seems to accept only some agents.
    pub(super) fn is_selective(&self) -> bool {
        !self.avoided.is_empty()
    }

    /// Records a launch.
    pub(super) fn note_used(&mut self, agent: AgentIndex) {
        if let Some(doubted) = self.doubted.take() {
            self.used.remove(&doubted);
        }
        if self.avoided.contains_key(&agent) {
            self.avoided.clear(); // the refusals had another reason
        }
        self.used.insert(agent);
        self.trial_ms = None;
    }

    /// Records that room for a task was declined. Returns whether the agent may be the reason. `task_ms`: the time
    /// within which the framework's tasks end.
    pub(super) fn note_declined(&mut self, agent: AgentIndex, task_ms: u64, now_ms: u64) -> bool {
        if self.used.is_empty() || self.used.contains(&agent) {
            self.avoided.clear();
            (self.doubted, self.trial_ms) = (Some(agent), None);
            return false;
        }
        let first_ms = task_ms.max(AVOIDED_MS);
        let (until_ms, refusals) = self.avoided.entry(agent).or_default();
        if *until_ms <= now_ms {
            *until_ms = now_ms + (first_ms << *refusals);
            *refusals = DOUBLINGS.min(*refusals + 1);
            self.trial_ms.get_or_insert(now_ms + first_ms);
        }
        true
    }

    /// Ends the restriction to used agents if its time is over, or if they can have no room. Returns true if it did.
    pub(super) fn end_trial(&mut self, is_hopeless: bool, now_ms: u64) -> bool {
        self.trial_ms.take_if(|until_ms| is_hopeless || *until_ms <= now_ms).is_some()
    }
}
