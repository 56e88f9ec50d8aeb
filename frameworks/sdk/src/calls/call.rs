//! The calls that a framework can make.

use std::time::Duration;

use state::Encoded;
use types::{AgentId, ExecutorId, Filters, KillPolicy, OfferId, Operation, OperationId};
use types::{Role, TaskId, TaskInfo};

use crate::error::ExitCode;

/// A call of a framework.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum Call {
    /// Use offers for operations. The rest of the resources is declined with `filters`.
    Accept {
        /// Offers of one agent and role.
        offer_ids: Vec<OfferId>,
        /// Operations, applied in order.
        operations: Vec<Operation>,
        /// Time for which the rest is declined.
        filters: Filters,
    },
    /// Use offers for operations, of which some have ids to receive their status. The rest of the resources is declined
    /// with `filters`.
    Operate {
        /// Offers of one agent and role.
        offer_ids: Vec<OfferId>,
        /// The agent.
        agent_id: AgentId,
        /// Operations with their ids, applied in order.
        operations: Vec<(Operation, Option<OperationId>)>,
        /// Time for which the rest is declined.
        filters: Filters,
    },
    /// Decline offers.
    Decline {
        /// The offers.
        offer_ids: Vec<OfferId>,
        /// Time for which such offers are declined.
        filters: Filters,
    },
    /// Remove filters and suppression for these roles. No roles means all.
    Revive {
        /// The roles.
        roles: Vec<Role>,
    },
    /// Stop offers for these roles. No roles means all.
    Suppress {
        /// The roles.
        roles: Vec<Role>,
    },
    /// Kill a task.
    Kill {
        /// The task.
        task_id: TaskId,
        /// How to kill it. `None`: as the task says.
        kill_policy: Option<KillPolicy>,
    },
    /// End an executor and its tasks.
    ShutdownExecutor {
        /// Agent of the executor.
        agent_id: AgentId,
        /// The executor.
        executor_id: ExecutorId,
    },
    /// Send a message to an executor.
    Message {
        /// Agent of the executor.
        agent_id: AgentId,
        /// The executor.
        executor_id: ExecutorId,
        /// Contents of the message.
        data: Vec<u8>,
    },
    /// Request the states of these tasks. No tasks means all.
    Reconcile {
        /// The tasks.
        task_ids: Vec<TaskId>,
    },
    /// Request the states of tasks whose agents are known.
    ReconcileOn {
        /// The tasks, and the agents they were launched on.
        tasks: Vec<(TaskId, AgentId)>,
    },
    /// Store a value. Later calls wait until it is stored.
    Store {
        /// Name of the value.
        name: String,
        /// The value.
        value: Encoded,
    },
    /// Delete a stored value.
    Expunge {
        /// Name of the value.
        name: String,
    },
    /// Call [`on_timer`](crate::Framework::on_timer) after a time.
    After {
        /// The time.
        delay: Duration,
        /// Argument of `on_timer`.
        token: u64,
    },
    /// End the framework.
    Stop(Stop),
}

/// How a framework ends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Stop {
    /// Successfully: its tasks are killed, and the master removes it.
    Done(ExitCode),
    /// With an error: its tasks are killed, and the master removes it.
    Failed(String),
    /// Its tasks continue. Another scheduler can take over with its id.
    Leave(ExitCode),
}

impl Call {
    /// Returns the tasks that an [`Accept`](Call::Accept) or [`Operate`](Call::Operate) launches.
    pub fn tasks(&self) -> impl Iterator<Item = &TaskInfo> {
        self.operations().flat_map(launched)
    }

    /// Returns the operations of an [`Accept`](Call::Accept) or [`Operate`](Call::Operate).
    pub fn operations(&self) -> impl Iterator<Item = &Operation> {
        let (plain, named) = match self {
            Call::Accept { operations, .. } => (operations.as_slice(), &[][..]),
            Call::Operate { operations, .. } => (&[][..], operations.as_slice()),
            Call::Decline { .. }
            | Call::Revive { .. }
            | Call::Suppress { .. }
            | Call::Kill { .. }
            | Call::ShutdownExecutor { .. }
            | Call::Message { .. }
            | Call::Reconcile { .. }
            | Call::ReconcileOn { .. }
            | Call::Store { .. }
            | Call::Expunge { .. }
            | Call::After { .. }
            | Call::Stop(_) => (&[][..], &[][..]),
        };
        plain.iter().chain(named.iter().map(|(it, _)| it))
    }
}

/// Returns the tasks that an operation launches.
pub(crate) fn launched(operation: &Operation) -> &[TaskInfo] {
    match operation {
        Operation::Launch { tasks } | Operation::LaunchGroup { tasks, .. } => tasks,
        Operation::Reserve { .. }
        | Operation::Unreserve { .. }
        | Operation::Create { .. }
        | Operation::Destroy { .. }
        | Operation::Resize { .. } => &[],
    }
}
