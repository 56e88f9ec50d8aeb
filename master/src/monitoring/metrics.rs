//! Counters of a master since it started.

use std::collections::BTreeMap;

use libproc::metrics::{Families, Timer};
use serde::Serialize;
use small_code::SortedMap;
use types::{FrameworkId, Reason, Source, TaskState};

use crate::monitoring::framework_metrics::FrameworkMetrics;
use crate::monitoring::operation_metrics::OperationCounts;

/// Adds the metric that tells whether a master leads. All masters have it.
pub(crate) fn add_leadership(families: &mut Families, leads: bool) {
    let help = "1 if this master leads the cluster, else 0";
    families.gauge("tepui_master_leader", help, f64::from(u8::from(leads)));
}

/// Counters of a master.
#[derive(Debug, Default, Clone, Serialize)]
pub(crate) struct Metrics {
    /// Tasks that ended, by state.
    pub(crate) tasks_ended: BTreeMap<String, u64>,
    /// Tasks that ended, by state, origin and reason.
    #[serde(skip)]
    pub(crate) tasks_ended_because: SortedMap<(TaskState, Source, Reason), u64>,
    pub(crate) tasks_launched: u64,
    pub(crate) tasks_refused: u64,
    /// Messages that arrived, by name.
    pub(crate) messages_received: SortedMap<&'static str, u64>,
    /// Messages that had no effect because they were invalid, or not from the process they named; by name.
    pub(crate) messages_dropped: SortedMap<&'static str, u64>,
    /// Messages from frameworks, by principal.
    pub(crate) messages_of_principals: BTreeMap<String, u64>,
    pub(crate) agent_registrations: u64,
    pub(crate) agent_reregistrations: u64,
    /// Agents that did not answer in time.
    pub(crate) agents_silent: u64,
    pub(crate) agents_unreachable: u64,
    /// Agents of an earlier master that did not register again in time. They count as unreachable, too.
    pub(crate) agents_missing: u64,
    pub(crate) agents_removed: u64,
    /// Removed agents whose address another agent has.
    pub(crate) agents_replaced: u64,
    /// Removed agents that unregistered.
    pub(crate) agents_unregistered: u64,
    pub(crate) framework_subscriptions: u64,
    pub(crate) framework_failovers: u64,
    pub(crate) frameworks_removed: u64,
    pub(crate) offers_sent: u64,
    pub(crate) offers_accepted: u64,
    pub(crate) offers_declined: u64,
    pub(crate) offers_rescinded: u64,
    pub(crate) offers_invalid: u64,
    pub(crate) status_updates: u64,
    /// Operations on reservations and volumes that have ended.
    #[serde(skip)]
    pub(crate) operations: OperationCounts,
    /// Counters of each framework.
    #[serde(skip)]
    pub(crate) frameworks: FrameworkMetrics,
    /// Allocations whose agent or framework had changed when they arrived.
    pub(crate) allocations_void: u64,
}

impl Metrics {
    /// Counts the end of a task.
    pub(crate) fn ended(
        &mut self,
        id: &FrameworkId,
        state: TaskState,
        source: Source,
        reason: Option<Reason>,
    ) {
        self.frameworks.of(id).ended(state);
        *self.tasks_ended.entry(state.to_string()).or_default() += 1;
        if let Some(reason) = reason {
            let because = (state, source, reason);
            *self.tasks_ended_because.entry(because).or_default() += 1;
        }
    }

    /// Counts a message that arrived.
    pub(crate) fn received(&mut self, message: &'static str) {
        *self.messages_received.entry(message).or_default() += 1;
    }

    /// Counts a message of a framework with a principal.
    pub(crate) fn received_of(&mut self, principal: &str) {
        match self.messages_of_principals.get_mut(principal) {
            Some(count) => *count += 1,
            None => drop(self.messages_of_principals.insert(principal.to_owned(), 1)),
        }
    }

    /// Counts a message that had no effect.
    pub(crate) fn dropped(&mut self, message: &'static str) {
        *self.messages_dropped.entry(message).or_default() += 1;
    }
}

/// Registers a timer of a process. If an earlier process has yet to give the name back, the times are not shown.
pub(crate) fn timer(metrics: &libproc::metrics::Metrics, name: &str, help: &str) -> Timer {
    metrics.timer(name, help).unwrap_or_else(|error| {
        tracing::debug!(%error, name, "metric not shown");
        Timer::default()
    })
}
