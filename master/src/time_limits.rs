//! Tells the allocator when tasks end, while others wait for room.

use std::collections::BTreeMap;
use std::time::Duration;

use allocator::{Command, Ending};
use libproc::env::unix_ms;
use libproc::prelude::*;
use types::AgentId;

use crate::process::MasterProcess;

/// Interval at which time limits are sent. The allocator checks every ten seconds which agents it keeps for a gang.
const INTERVAL: Duration = Duration::from_secs(5);

impl MasterProcess {
    /// Sends the allocator the time limits of running tasks from now on, if tasks wait for which it may keep agents.
    pub(crate) fn watch_gangs(&mut self, ctx: &mut Context<Self>) {
        if self.sends_time_limits {
            return;
        }
        let frameworks = self.cluster.frameworks().filter(|it| it.is_active());
        let requests = frameworks.filter_map(|it| it.requests.as_ref());
        let mut requests = requests.flat_map(|all| all.iter());
        let waits = requests.any(|it| it.count > 0 && it.waits_for.is_none());
        if !waits {
            return;
        }
        self.sends_time_limits = true;
        let now_ms = unix_ms();
        let ending = self.cluster.agents().filter_map(|agent| {
            let ending = agent.ending()?;
            let ending = Ending {
                resources: ending.resources.clone(),
                within_ms: ending.by_ms.saturating_sub(now_ms),
            };
            Some((agent.id.clone(), ending))
        });
        let ending: BTreeMap<AgentId, Ending> = ending.collect();
        self.allocator_client.send(Command::SetEnding(ending));
        ctx.after(INTERVAL, |this, ctx| {
            this.sends_time_limits = false;
            this.watch_gangs(ctx);
        });
    }
}
