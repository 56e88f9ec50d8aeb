//! Progress of drains: which tasks a draining agent kills, and when it is empty.
//!
//! Some frameworks empty a draining agent themselves: they start replacements elsewhere first, or
//! let tasks finish. Their tasks are spared until the deadline of the drain. All other tasks are
//! killed at once.

use std::collections::BTreeSet;
use std::time::Duration;

use api::agent::Drain as DrainTasks;
use libproc::env::unix_ms;
use libproc::prelude::*;
use small_code::{Collect as _, SortedSet};
use types::{AgentId, FrameworkId};

use crate::agents::transitions::Transition;
use crate::audit::Action;
use crate::cluster::Drain;
use crate::process::MasterProcess;
use crate::registry::Operation;

impl Drain {
    /// Returns the deadline, in milliseconds since 1970. `None`: all tasks are killed at once.
    pub(crate) fn deadline_ms(&self) -> Option<u64> {
        let time_ms = self.config.deadline?.as_millis() as u64;
        (time_ms > 0).then(|| self.since_ms.saturating_add(time_ms))
    }

    /// Returns the time until the deadline. `None`: it has passed, or there is none.
    fn time_left(&self, now_ms: u64) -> Option<Duration> {
        let left_ms = self.deadline_ms()?.checked_sub(now_ms);
        let left_ms = left_ms.filter(|left_ms| *left_ms > 0)?;
        // The clock may have been set back since the drain began.
        Some(Duration::from_millis(left_ms).min(self.config.deadline?))
    }
}

impl MasterProcess {
    /// Has a draining agent kill its tasks, if it is connected. Spares those of frameworks that
    /// empty it themselves, until the deadline.
    pub(crate) fn tell_to_drain(&mut self, id: &AgentId, ctx: &mut Context<Self>) {
        let Some(drain) = self.drain_of(id) else {
            return;
        };
        match drain.time_left(unix_ms()) {
            Some(left) if !self.vacating(id).is_empty() => {
                self.kill_drained(id, drain, self.vacating(id), ctx);
                let id = id.clone();
                ctx.after(left, move |this, ctx| {
                    // The drain may have been cancelled, and another one started.
                    let now = this.drain_of(&id);
                    if now.is_some_and(|now| now.since_ms == drain.since_ms) {
                        this.drain_is_late(&id, drain, ctx);
                    }
                });
            }
            _ => self.drain_is_late(id, drain, ctx),
        }
    }

    /// Kills the tasks that remain at the deadline, or cancels the drain if that was requested.
    fn drain_is_late(&mut self, id: &AgentId, drain: Drain, ctx: &mut Context<Self>) {
        if !drain.config.cancel_at_deadline || self.vacating(id).is_empty() {
            return self.kill_drained(id, drain, BTreeSet::new(), ctx);
        }
        let id = id.clone();
        let stored = self.registrar.apply(Operation::CancelDrain(id.clone()));
        ctx.defer(stored, move |this, outcome, _| match outcome {
            Ok(()) => {
                tracing::warn!(agent = %id, "drain cancelled at its deadline: tasks are still running");
                this.cluster.cancel_drain(&id);
            }
            Err(error) => tracing::error!(agent = %id, %error, "drain could not be cancelled"),
        });
    }

    /// Tells an agent to kill all tasks except those of the `spared` frameworks.
    fn kill_drained(
        &self,
        id: &AgentId,
        Drain { config, .. }: Drain,
        spared: BTreeSet<FrameworkId>,
        ctx: &Context<Self>,
    ) {
        let Some(agent) = self.cluster.connected_agent(id) else {
            return;
        };
        let is_spared = |framework_id: &FrameworkId| spared.contains(framework_id);
        // An agent with only spared tasks has nothing to kill.
        if spared.is_empty() || !agent.tasks().all(|of| is_spared(&of.framework_id)) {
            let spared = spared.into_iter().collect();
            ctx.tell(&agent.pid, DrainTasks { config, spared });
        }
    }

    /// Returns the drain of an agent, until the agent is empty.
    fn drain_of(&self, id: &AgentId) -> Option<Drain> {
        let deactivation = self.cluster.deactivation(id)?;
        deactivation.drain.filter(|drain| !drain.drained)
    }

    /// Returns the frameworks that empty a draining agent themselves and have tasks on this one.
    pub(crate) fn vacating(&self, id: &AgentId) -> BTreeSet<FrameworkId> {
        let agent = self.cluster.agent(id);
        let tasks = agent.into_iter().flat_map(|agent| agent.tasks());
        let owners = tasks.map(|of| &of.framework_id).collect::<SortedSet<_>>();
        let vacates = |id: &&FrameworkId| {
            let framework = self.cluster.framework(id);
            framework.is_some_and(|framework| framework.info.vacates_agents())
        };
        owners.into_iter().filter(vacates).cloned().collect_set()
    }

    /// Records that a draining agent is empty, and marks it gone if that was requested.
    pub(crate) fn look_after_drain(&mut self, id: &AgentId, ctx: &mut Context<Self>) {
        let Some(config) = self.cluster.is_emptied(id) else {
            return;
        };
        if config.mark_gone {
            // An agent that becomes unreachable instead is checked again when it returns.
            if let Ok(begun) = self.transitions.begin(self.key_of(id), Transition::MarkingGone) {
                let done = self.own_change(&Action::MarkAgentGone(id.clone()));
                self.store_gone(id.clone(), begun.ticket, done, ctx);
            }
            return;
        }
        if self.transitions.of(id) == Some(Transition::MarkingGone) {
            return;
        }
        let id = id.clone();
        let stored = self.registrar.apply(Operation::MarkDrained(id.clone()));
        ctx.defer(stored, move |this, outcome, _| match outcome {
            Ok(()) => {
                tracing::info!(agent = %id, "agent drained");
                this.cluster.drained(&id);
            }
            Err(error) => tracing::error!(agent = %id, %error, "agent could not be marked drained"),
        });
    }
}

#[cfg(test)]
mod tests {
    use types::DrainConfig;

    use super::*;

    #[test]
    fn time_left_ends_at_the_deadline() {
        let drain = |deadline| Drain {
            config: DrainConfig { deadline, ..DrainConfig::default() },
            since_ms: 10_000,
            drained: false,
        };
        let minute = Duration::from_secs(60);
        let left = |now_ms| drain(Some(minute)).time_left(now_ms);
        assert_eq!(left(10_000), Some(minute));
        assert_eq!(left(69_999), Some(Duration::from_millis(1)));
        assert_eq!(left(70_000), None);
        assert_eq!(left(0), Some(minute), "the clock was set back");
        assert_eq!(drain(None).time_left(10_000), None);
        assert_eq!(drain(Some(Duration::ZERO)).time_left(10_000), None);
    }
}
