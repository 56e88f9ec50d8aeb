//! Tells the allocator when tasks end, as a master does while tasks wait.

use std::collections::BTreeMap;

use allocator::{Command, Ending};
use types::{AgentId, Resources};

use super::{Group, Simulation};

/// Interval between two updates of the allocator, in milliseconds.
const INTERVAL_MS: u64 = 5_000;

impl Simulation {
    /// Sends the allocator the time limits of running tasks, if tasks wait and it is time.
    pub(super) fn tell_time_limits(&mut self) {
        let waits = |group: &Group| !group.waiting.is_empty();
        if self.now_ms < self.limits_due_ms || !self.frameworks.values().flatten().any(waits) {
            return;
        }
        self.limits_due_ms = self.now_ms + INTERVAL_MS;
        let mut ending: BTreeMap<AgentId, Ending> = BTreeMap::new();
        for task in self.running.values() {
            let Some(ends_by_ms) = task.ends_by_ms else {
                continue;
            };
            let on_agent = ending
                .entry(task.agent.clone())
                .or_insert_with(|| Ending { resources: Resources::new(), within_ms: 0 });
            let within_ms = ends_by_ms.saturating_sub(self.now_ms);
            on_agent.resources += &task.resources;
            on_agent.within_ms = on_agent.within_ms.max(within_ms);
        }
        self.allocator.apply(Command::SetEnding(ending), self.now_ms);
    }
}
