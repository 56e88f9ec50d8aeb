//! Task statuses: reports about the state of a task.

use serde::{Deserialize, Serialize};

use crate::executor::MAX_DATA_BYTES;
use crate::{AgentId, ContainerId, ExecutorId, InvalidInfo, Labels, Opaque, Reason, TaskId};
use crate::{TaskState, UpdateId};

/// Maximum size of a message in bytes.
pub const MAX_MESSAGE_BYTES: usize = 64 << 10;

/// Label of a task with the time for which it has waited for resources, in milliseconds. Simulations submit it that
/// much earlier.
pub const WAITED_LABEL: &str = "tepui.waited_ms";

/// Label of a task with the name by which the commands of its scheduler know it, such as `job 8_24`. Explanations show
/// it.
pub const TITLE_LABEL: &str = "tepui.title";

/// The component that created a status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Source {
    /// The master.
    Master,
    /// The agent.
    Agent,
    /// The executor.
    Executor,
}

/// A report about the state of a task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskStatus {
    /// Id of the task.
    pub task_id: TaskId,
    /// State of the task.
    pub state: TaskState,
    /// The component that created the report.
    pub source: Source,
    /// Machine-readable reason for the state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<Reason>,
    /// Description for users.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// The agent of the task.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agent_id: Option<AgentId>,
    /// The executor of the task.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub executor_id: Option<ExecutorId>,
    /// Time of the report, in milliseconds since 1970.
    pub timestamp_ms: u64,
    /// Id to be acknowledged. `None`: no acknowledgement is required.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub update_id: Option<UpdateId>,
    /// Data from the executor to its framework.
    #[serde(with = "serde_bytes")]
    pub data: Vec<u8>,
    /// Result of the health checks. `None`: there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub healthy: Option<bool>,
    /// Additional information.
    pub labels: Labels,
    /// Status of its container. `None`: it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container: Option<ContainerStatus>,
    /// Exit code of the task. `None`: it did not exit by itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i32>,
    /// Signal that ended the task. `None`: it was not ended by a signal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signal: Option<i32>,
    /// CPU time and peak memory of a command that has ended. `None`: the task has not ended, or was not measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usage: Option<TaskUsage>,
    /// Time since when the agent is unreachable, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unreachable_since_ms: Option<u64>,
    /// Results of checks, exceeded limits and networks, encoded as messages of the v1 API.
    #[serde(default, skip_serializing_if = "Opaque::is_empty")]
    pub opaque: Opaque,
}

/// Resources that the processes of a task have used, from its start to its end.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TaskUsage {
    /// CPU time in user mode and in the kernel, in milliseconds.
    pub cpu_ms: u64,
    /// Peak memory in bytes: of the task's control group, with its file cache, or else of its largest process.
    pub peak_memory_bytes: u64,
}

impl TaskUsage {
    /// Creates a measurement.
    pub const fn new(cpu_ms: u64, peak_memory_bytes: u64) -> TaskUsage {
        TaskUsage { cpu_ms, peak_memory_bytes }
    }
}

/// Status of a running container.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerStatus {
    /// Id of the container.
    pub container_id: Option<ContainerId>,
    /// Id of its main process on the agent.
    pub pid: Option<u32>,
}

impl TaskStatus {
    /// Creates a status without optional fields.
    pub fn new(task_id: TaskId, state: TaskState, source: Source, timestamp_ms: u64) -> Self {
        Self {
            task_id,
            state,
            source,
            reason: None,
            message: None,
            agent_id: None,
            executor_id: None,
            timestamp_ms,
            update_id: None,
            data: Vec::new(),
            healthy: None,
            labels: Labels::new(),
            container: None,
            exit_code: None,
            signal: None,
            usage: None,
            unreachable_since_ms: None,
            opaque: Opaque::new(),
        }
    }

    /// Sets the reason and the message.
    #[must_use]
    pub fn because(mut self, reason: Reason, message: impl Into<String>) -> Self {
        self.reason = Some(reason);
        self.message = Some(message.into());
        self
    }

    /// Sets the agent.
    #[must_use]
    pub fn on(mut self, agent_id: AgentId) -> Self {
        self.agent_id = Some(agent_id);
        self
    }

    /// Requires an acknowledgement with this id.
    #[must_use]
    pub fn acknowledged_as(mut self, update_id: UpdateId) -> Self {
        self.update_id = Some(update_id);
        self
    }

    /// Shortens the fields that exceed their size limits, so that the state itself is not lost.
    ///
    /// A task whose result is too large has failed: its framework would take the missing data for an empty result.
    pub fn shorten(&mut self) {
        if let Some(message) = &mut self.message {
            message.truncate(message.floor_char_boundary(MAX_MESSAGE_BYTES));
        }
        let length = self.data.len();
        if length <= MAX_DATA_BYTES {
            return;
        }
        self.data.clear();
        self.message = Some(format!(
            "the task's data for its framework has {length} bytes, more than the maximum of {MAX_DATA_BYTES}: write it to a \
             file in the sandbox"
        ));
        if self.state == TaskState::Finished {
            self.state = TaskState::Failed;
        }
    }

    /// Checks the size limits.
    ///
    /// # Errors
    ///
    /// Fails when the message or the data exceeds its limit.
    pub fn validate(&self) -> Result<(), InvalidInfo> {
        let message = self.message.as_ref().map_or(0, String::len);
        InvalidInfo::limit("the message of the status", message, MAX_MESSAGE_BYTES)?;
        InvalidInfo::limit("the data of the status", self.data.len(), MAX_DATA_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_size_is_limited() {
        let task_id = TaskId::new("t").unwrap();
        let status = TaskStatus::new(task_id, TaskState::Failed, Source::Agent, 7)
            .because(Reason::ContainerLimitation, "x".repeat(MAX_MESSAGE_BYTES));
        assert_eq!(status.validate(), Ok(()));
        let data = vec![0; MAX_DATA_BYTES + 1];
        assert!(TaskStatus { data, ..status }.validate().is_err());
    }

    #[test]
    fn task_with_too_large_result_has_failed() {
        let status = |state, data, message: usize| {
            let mut status = TaskStatus {
                data: vec![1; data],
                message: Some("é".repeat(message)),
                ..TaskStatus::new(TaskId::new("t").unwrap(), state, Source::Executor, 7)
            };
            status.shorten();
            assert_eq!(status.validate(), Ok(()));
            status
        };
        let fits = status(TaskState::Finished, MAX_DATA_BYTES, MAX_MESSAGE_BYTES);
        assert_eq!((fits.state, fits.data.len()), (TaskState::Finished, MAX_DATA_BYTES));
        for (state, expected) in [
            (TaskState::Finished, TaskState::Failed),
            (TaskState::Failed, TaskState::Failed),
            (TaskState::Running, TaskState::Running),
        ] {
            let large = status(state, MAX_DATA_BYTES + 1, 1);
            assert_eq!((large.state, large.data.len()), (expected, 0));
            assert!(large.message.unwrap().contains("1048577 bytes"));
        }
    }
}
