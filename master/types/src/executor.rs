//! Executors: processes that run the tasks of a framework on an agent.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Scalar;
use crate::task::MAX_TASK_DURATION;
use crate::{CommandInfo, ExecutorId, FrameworkId, InvalidInfo, Labels, Opaque, Resources};

/// Maximum size in bytes of a message between framework and executor, and of the data in a status.
/// Both are kept until they are acknowledged.
pub const MAX_DATA_BYTES: usize = 1 << 20;

/// Maximum size in bytes of the data of a task and its executor, or of all tasks in a group. They
/// are sent to an agent in one frame of at most 16 MiB, together with everything else. Some
/// frameworks send whole programs in this way.
pub const MAX_TASK_DATA_BYTES: usize = 12 << 20;

/// Maximum size of a name in bytes.
pub(crate) const MAX_NAME_BYTES: usize = 1_024;

/// Kind of an executor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ExecutorKind {
    /// Built-in executor for a task that consists of a command.
    Command,
    /// Built-in executor for task groups.
    Default,
    /// Executor of the framework.
    Custom,
}

/// Information about an executor, as sent to its agent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExecutorInfo {
    /// Id of the executor, unique for its framework and agent.
    pub executor_id: ExecutorId,
    /// Id of its framework. Set by the master.
    pub framework_id: Option<FrameworkId>,
    /// Kind of the executor.
    pub kind: ExecutorKind,
    /// Command that starts it. Only for custom executors.
    pub command: Option<CommandInfo>,
    /// Resources used by the executor itself, in addition to its tasks.
    pub resources: Resources,
    /// Display name.
    pub name: String,
    /// Source of its tasks, for display.
    pub source: String,
    /// Data from the framework.
    #[serde(with = "serde_bytes")]
    pub data: Vec<u8>,
    /// Time to shut down before it is killed. `None`: the default of the agent.
    pub shutdown_grace: Option<Duration>,
    /// Additional information.
    pub labels: Labels,
    /// Container, discovery information and names of secrets, encoded as messages of the v1 API. Agents decode them.
    #[serde(default, skip_serializing_if = "Opaque::is_empty")]
    pub opaque: Opaque,
}

impl ExecutorInfo {
    /// Creates a custom executor without resources.
    pub fn custom(executor_id: ExecutorId, command: CommandInfo) -> Self {
        Self {
            name: executor_id.to_string(),
            executor_id,
            framework_id: None,
            kind: ExecutorKind::Custom,
            command: Some(command),
            resources: Resources::new(),
            source: String::new(),
            data: Vec::new(),
            shutdown_grace: None,
            labels: Labels::new(),
            opaque: Opaque::new(),
        }
    }

    /// Creates a built-in executor for task groups with these resources.
    pub fn group(executor_id: ExecutorId, resources: Resources) -> Self {
        Self {
            kind: ExecutorKind::Default,
            command: None,
            resources,
            ..Self::custom(executor_id, CommandInfo::default())
        }
    }

    /// Checks an executor of a task group. In addition to [`ExecutorInfo::validate`], it needs at
    /// least 0.01 CPUs and 32 MiB of memory, as in Apache Mesos.
    ///
    /// # Errors
    ///
    /// Like [`ExecutorInfo::validate`], and when it has fewer resources.
    pub fn validate_for_group(&self, framework_id: &FrameworkId) -> Result<(), InvalidInfo> {
        self.validate(framework_id)?;
        let small = |what, used: Scalar, min| InvalidInfo::SmallExecutor {
            executor: self.executor_id.to_string(),
            what,
            used: used.to_string(),
            min,
        };
        let (cpus, mem_mib) = (self.resources.total_cpus(), self.resources.total_mem_mib());
        if cpus < Scalar::from_thousandths(10) {
            return Err(small("CPUs", cpus, "0.01"));
        }
        if mem_mib < Scalar::from_units(32) {
            return Err(small("memory", mem_mib, "32MB"));
        }
        Ok(())
    }

    /// Checks everything that does not depend on the agent.
    ///
    /// # Errors
    ///
    /// Fails when the executor belongs to another framework, is custom but has no command, has
    /// invalid resources, or exceeds a size limit or the maximum grace period.
    pub fn validate(&self, framework_id: &FrameworkId) -> Result<(), InvalidInfo> {
        if let Some(named) = self.framework_id.as_ref().filter(|named| *named != framework_id) {
            return Err(InvalidInfo::ExecutorFramework {
                named: named.to_string(),
                expected: framework_id.to_string(),
            });
        }
        match (&self.command, self.kind) {
            (None, ExecutorKind::Custom) => return Err(InvalidInfo::ExecutorCommand),
            (Some(_), ExecutorKind::Default) => return Err(InvalidInfo::DefaultCommand),
            (Some(command), _) => command.validate()?,
            (None, ExecutorKind::Command | ExecutorKind::Default) => {}
        }
        InvalidInfo::limit("the name of the executor", self.name.len(), MAX_NAME_BYTES)?;
        InvalidInfo::limit("the source of the executor", self.source.len(), MAX_NAME_BYTES)?;
        InvalidInfo::limit("the data of the executor", self.data.len(), MAX_TASK_DATA_BYTES)?;
        if self.shutdown_grace > Some(MAX_TASK_DURATION) {
            return Err(InvalidInfo::TooLate {
                what: "the shutdown grace period",
                max_seconds: MAX_TASK_DURATION.as_secs(),
            });
        }
        Ok(self.resources.validate()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn executor_requires_command_and_matching_framework() {
        let (ours, theirs) = (FrameworkId::new("f").unwrap(), FrameworkId::new("g").unwrap());
        let id = ExecutorId::new("e").unwrap();
        let executor = ExecutorInfo::custom(id, CommandInfo::shell("true"));
        assert_eq!(executor.validate(&ours), Ok(()));
        let foreign = ExecutorInfo { framework_id: Some(theirs), ..executor.clone() };
        assert!(matches!(foreign.validate(&ours), Err(InvalidInfo::ExecutorFramework { .. })));
        let idle = ExecutorInfo { command: None, ..executor.clone() };
        assert_eq!(idle.validate(&ours), Err(InvalidInfo::ExecutorCommand));
        let shutdown_grace = Some(Duration::MAX);
        let slow = ExecutorInfo { shutdown_grace, ..executor.clone() };
        assert!(matches!(slow.validate(&ours), Err(InvalidInfo::TooLate { .. })));
        let data = vec![0; MAX_TASK_DATA_BYTES + 1];
        assert!(ExecutorInfo { data, ..executor }.validate(&ours).is_err());
    }
}
