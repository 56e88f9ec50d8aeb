//! Decides how an agent continues from the checkpoints of the previous one. Has no clock and no
//! I/O.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use libproc::Daemon;
use libproc::security::SecurityError;
use small_code::SortedSet;
use types::{ContainerId, Reason, Resources, TaskState};

use crate::agent_state::{AgentState, Outcome, Phase};
use crate::checkpoints::Snapshot;
use crate::launcher::Survivors;
use crate::nested::Name;
use crate::status_updates::StatusUpdates;

/// Whether the machine was restarted since the checkpoints were written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Machine {
    /// The machine was not restarted.
    Running,
    /// The machine was restarted: no process has survived, and process ids are meaningless.
    Restarted,
}

/// Initial state of an agent.
#[derive(Debug)]
pub(crate) struct Recovery {
    pub(crate) state: AgentState,
    pub(crate) updates: StatusUpdates,
    /// Containers whose executors are expected to reconnect, or have exited, which the launcher
    /// will report.
    pub(crate) awaited: Vec<ContainerId>,
    /// Containers that were asked to end.
    pub(crate) ending: Vec<ContainerId>,
    /// Containers that no longer exist. Their executors have an outcome.
    pub(crate) gone: Vec<ContainerId>,
    /// Nested containers and their first processes, the outer ones first.
    pub(crate) nested: Vec<(Name, u32)>,
    /// Containers without a record, which are ended.
    pub(crate) strangers: Vec<String>,
    /// Processes that have lost their launcher, and their sandboxes.
    pub(crate) orphans: Vec<(u32, PathBuf)>,
}

impl Recovery {
    /// Returns the state without a previous agent.
    pub(crate) fn none(total: Resources) -> Recovery {
        decide(Snapshot::default(), total, &Survivors::new(), Machine::Running)
    }

    /// Returns whether containers of a previous agent are running.
    pub(crate) fn has_living(&self) -> bool {
        !self.awaited.is_empty() || !self.ending.is_empty()
    }
}

/// Decides what happens to each record of a snapshot. `survivors` are the running containers.
pub(crate) fn decide(
    snapshot: Snapshot,
    total: Resources,
    survivors: &Survivors,
    machine: Machine,
) -> Recovery {
    let Snapshot { frameworks, executors, tasks, streams, .. } = snapshot;
    let state = AgentState::restored(total, frameworks, executors, tasks);
    let mut recovery = Recovery {
        state,
        updates: StatusUpdates::restored(streams),
        awaited: Vec::new(),
        ending: Vec::new(),
        gone: Vec::new(),
        nested: Vec::new(),
        strangers: Vec::new(),
        orphans: Vec::new(),
    };
    let containers = recovery.state.containers();
    let known = containers.iter().map(ContainerId::as_str).collect::<SortedSet<_>>();
    for (id, pid) in survivors {
        match Name::of_nested(id) {
            _ if known.contains(id.as_str()) => {}
            Some(name) if known.contains(name.outermost()) => recovery.nested.push((name, *pid)),
            Some(_) | None => recovery.strangers.push(id.clone()),
        }
    }
    for container_id in containers {
        recovery.place(container_id, survivors, machine);
    }
    recovery
}

impl Recovery {
    /// Ends the containers whose tasks have ports, because clients look for them at the old address. Their frameworks
    /// start them again.
    pub(crate) fn end_reachable(&mut self, before: IpAddr, now: IpAddr) {
        let state = &mut self.state;
        let ended = self.awaited.extract_if(.., |container_id| {
            let Some(executor) = state.in_container(container_id) else {
                return false;
            };
            let tasks = executor.tasks.values();
            let mut tasks = tasks.filter(|task| !task.state.is_terminal());
            let has_ports = tasks.any(|task| !task.resources.total_ports().is_empty());
            if has_ports {
                let message = format!(
                    "The address of the agent has changed from {before} to {now}, where clients do not look for the \
                     ports of the task"
                );
                executor
                    .outcome
                    .get_or_insert(outcome(TaskState::Gone, &message));
            }
            has_ports
        });
        self.ending.extend(ended);
    }

    /// Keeps the keys of executors that the agent has started at another `address`, as long as they run. `key` is the
    /// one from which the keys of executors are derived.
    ///
    /// # Errors
    /// The key is too short.
    pub(crate) fn accept_keys(
        &mut self,
        key: &[u8],
        address: SocketAddr,
    ) -> Result<(), SecurityError> {
        if key.is_empty() {
            return Ok(()); // an earlier version has derived the keys from the secret of the cluster
        }
        for container_id in &self.awaited {
            let Some(executor) = self.state.in_container(container_id) else {
                continue;
            };
            // Otherwise, the agent was at yet another address when it started the executor.
            if executor.earlier_keys.is_empty() {
                let key = Daemon::delegated_key(key, address, container_id.as_str())?;
                executor.earlier_keys.push(key.into());
            }
        }
        Ok(())
    }

    fn place(&mut self, container_id: ContainerId, survivors: &Survivors, machine: Machine) {
        let ending = self.state.is_ending(&container_id);
        let Some(executor) = self.state.in_container(&container_id) else {
            return;
        };
        if let Some(pid) = survivors.get(container_id.as_str()) {
            executor.os_pid = Some(*pid);
            let to_end = ending || executor.phase() == Phase::Ending;
            return match to_end {
                true => self.ending.push(container_id),
                false => self.awaited.push(container_id),
            };
        }
        let outcome = match (machine, executor.os_pid, executor.phase()) {
            (Machine::Restarted, ..) => outcome(TaskState::Gone, "The machine was restarted"),
            (Machine::Running, None, Phase::Starting) => outcome(
                TaskState::Dropped,
                "The agent was restarted before it had started the executor",
            ),
            (Machine::Running, pid, _) => {
                let sandbox = executor.sandbox.clone();
                self.orphans.extend(pid.map(|pid| (pid, sandbox)));
                outcome(TaskState::Gone, "The agent was restarted, and what ran under it has gone")
            }
        };
        executor.outcome.get_or_insert(outcome);
        self.gone.push(container_id);
    }
}

fn outcome(state: TaskState, message: &str) -> Outcome {
    Outcome { state, reason: Reason::AgentRestarted, message: message.to_owned() }
}

#[cfg(test)]
mod tests;
