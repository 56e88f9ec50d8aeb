//! Results of a simulation, by role.

use std::collections::BTreeMap;

use serde::Serialize;
use types::Role;

/// What happened to the tasks of a role.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct RoleOutcome {
    /// Number of tasks that started.
    pub started: u64,
    /// Number of tasks that never had room.
    pub never_started: u64,
    /// Number of times that a task was stopped to make room for another one, or lost its agent.
    pub stopped: u64,
    /// Time that half of the tasks waited at most, in milliseconds.
    pub median_wait_ms: u64,
    /// Longest time that a task waited, in milliseconds.
    pub longest_wait_ms: u64,
    /// Average part of all cpus that the tasks used, in percent.
    pub cpus_percent: f64,
    #[serde(skip)]
    pub(crate) waits_ms: Vec<u64>,
    #[serde(skip)]
    pub(crate) cpu_ms: f64,
}

/// Results of a simulation.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Outcome {
    /// Time at which the last task ended, in milliseconds.
    pub duration_ms: u64,
    /// Results by role.
    pub roles: BTreeMap<Role, RoleOutcome>,
}

impl Outcome {
    /// Computes the sums. `cpu_ms`: what all agents had, in cpus times milliseconds.
    pub(crate) fn finish(&mut self, cpu_ms: f64) {
        for role in self.roles.values_mut() {
            role.waits_ms.sort_unstable();
            role.started = role.waits_ms.len() as u64;
            let middle = role.waits_ms.len().saturating_sub(1) / 2;
            role.median_wait_ms = role.waits_ms.get(middle).copied().unwrap_or(0);
            role.longest_wait_ms = role.waits_ms.last().copied().unwrap_or(0);
            role.cpus_percent = 100.0 * role.cpu_ms / cpu_ms.max(1.0);
        }
    }
}
