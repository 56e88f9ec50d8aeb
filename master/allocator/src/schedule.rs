//! Planned maintenance of agents.

use std::time::Duration;

use types::AgentId;

use crate::Allocator;
use crate::agents::Agent;

/// Assumed duration of tasks without a time limit, in milliseconds, if maintenance of an agent is planned. Otherwise no
/// such task could start while the maintenance of all agents is planned for the next days.
const UNLIMITED_MS: u64 = 60 * 60_000;

/// Planned maintenance of an agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Maintenance {
    /// Time until it begins, in milliseconds.
    pub begins_ms: u64,
    /// Time until it ends, in milliseconds. `None`: unknown.
    pub ends_ms: Option<u64>,
}

impl Allocator {
    /// Sets when maintenance of an agent is planned. Requests are only offered the agent for tasks that end before it.
    /// `None`: none is planned.
    pub fn set_maintenance(&mut self, id: &AgentId, planned: Option<Maintenance>, now_ms: u64) {
        let Some(index) = self.agents.find(id) else {
            return;
        };
        let time = |it: Maintenance| {
            let ends_ms = it.ends_ms.map_or(u64::MAX, |ends| now_ms.saturating_add(ends));
            (now_ms.saturating_add(it.begins_ms), ends_ms)
        };
        let time = planned.map(time);
        self.agents.get_mut(index).maintenance = time;
        self.agents.add_candidate(index);
        if let Some((_, ends_ms)) = time.filter(|(_, ends_ms)| *ends_ms < u64::MAX) {
            self.skips.insert((ends_ms, index));
        }
    }
}

impl Agent {
    /// Returns whether maintenance is planned and has not ended.
    pub(crate) fn has_maintenance(&self, now_ms: u64) -> bool {
        self.maintenance.is_some_and(|(_, ends_ms)| now_ms < ends_ms)
    }

    /// Returns whether planned maintenance begins before a task ends that starts now.
    pub(crate) fn goes_down_within(&self, time_limit: Option<Duration>, now_ms: u64) -> bool {
        let Some((begins_ms, ends_ms)) = self.maintenance else {
            return false;
        };
        let needed_ms = time_limit.map_or(UNLIMITED_MS, milliseconds);
        now_ms < ends_ms && now_ms.saturating_add(needed_ms) > begins_ms
    }
}

pub(crate) fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
