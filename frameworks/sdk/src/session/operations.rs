//! Operations of a session whose outcome the framework does not know yet.

use api::master::ReconcileOperation;
use small_code::SortedMap;
use types::{AgentId, OperationId, OperationState, OperationStatus};

/// Operations with ids that have no final status.
#[derive(Debug, Default)]
pub(super) struct Operations(SortedMap<OperationId, AgentId>);

impl Operations {
    /// Records an operation that is sent to the master.
    pub(super) fn sent(&mut self, id: OperationId, agent_id: AgentId) {
        self.0.insert(id, agent_id);
    }

    /// Returns whether a status is the final one of an operation, which the framework has to see once. `UNKNOWN` is
    /// final, too: neither the master nor the agent know the operation.
    pub(super) fn ended(&mut self, status: &OperationStatus) -> bool {
        let is_final = status.state.is_terminal() || status.state == OperationState::Unknown;
        is_final && self.0.remove(&status.operation_id).is_some()
    }

    pub(super) fn is_waiting(&self) -> bool {
        !self.0.is_empty()
    }

    /// Returns the operations whose state has to be requested.
    pub(super) fn questions(&self) -> Vec<ReconcileOperation> {
        let question = |(id, agent_id): (&OperationId, &AgentId)| ReconcileOperation {
            operation_id: id.clone(),
            agent_id: Some(agent_id.clone()),
        };
        self.0.iter().map(question).collect()
    }
}
