//! Operations that agents have not confirmed yet, and the outcomes of the latest ones. Pure.

use std::collections::VecDeque;

use api::agent::Convert;
use api::master::ConversionOutcome;
use small_code::SortedMap;
use types::{AgentId, FrameworkId, Operation, OperationId, OperationState, OperationStatus};
use types::{Conversion, Resources};

use crate::audit::Done;

/// Maximum number of statuses that are remembered for reconciliation.
const STATUSES_MAX: usize = 10_000;

/// Operations that change reservations and volumes.
#[derive(Default)]
pub(crate) struct Operations {
    /// Number of the latest operation.
    latest: u64,
    pending: SortedMap<u64, PendingOperation>,
    /// Final statuses of the latest operations with ids, oldest first.
    statuses: VecDeque<(FrameworkId, OperationStatus)>,
    /// Final statuses that were not sent because their schedulers were disconnected, oldest first.
    unsent: VecDeque<(FrameworkId, OperationStatus)>,
}

/// An operation that was sent to its agent.
pub(crate) struct PendingOperation {
    pub(crate) agent_id: AgentId,
    /// `None`: an operator has requested it.
    pub(crate) framework_id: Option<FrameworkId>,
    pub(crate) id: Option<OperationId>,
    pub(crate) operation: Operation,
    pub(crate) conversion: Conversion,
    /// Answers the request of an operator.
    pub(crate) done: Option<Done>,
}

impl PendingOperation {
    /// Returns the request to the agent.
    pub(crate) fn request(&self, number: u64, repeated: bool) -> Convert {
        Convert {
            number,
            framework_id: self.framework_id.clone(),
            operation_id: self.id.clone(),
            operation: self.operation.clone(),
            repeated,
        }
    }

    /// Returns the status for the framework, if it has given an id to the operation.
    pub(crate) fn status(
        &self,
        state: OperationState,
        message: Option<String>,
    ) -> Option<(FrameworkId, OperationStatus)> {
        let converted = match state {
            OperationState::Finished => self.conversion.converted.clone(),
            _ => Resources::new(),
        };
        let status = OperationStatus {
            operation_id: self.id.clone()?,
            state,
            message,
            agent_id: Some(self.agent_id.clone()),
            converted,
        };
        Some((self.framework_id.clone()?, status))
    }
}

impl Operations {
    /// Creates a list whose numbers differ from those of earlier masters, which had started before `now_ms`.
    pub(crate) fn new(now_ms: u64) -> Self {
        Self { latest: now_ms << 20, ..Self::default() }
    }

    /// Adds an operation, and returns its number.
    pub(crate) fn add(&mut self, operation: PendingOperation) -> u64 {
        self.latest += 1;
        self.pending.insert(self.latest, operation);
        self.latest
    }

    /// Returns an operation that is not confirmed.
    pub(crate) fn get(&self, number: u64) -> Option<&PendingOperation> {
        self.pending.get(&number)
    }

    /// Adds an operation again that was taken.
    pub(crate) fn put_back(&mut self, number: u64, operation: PendingOperation) {
        self.pending.insert(number, operation);
    }

    /// Removes an operation whose outcome is known.
    pub(crate) fn take(&mut self, number: u64) -> Option<PendingOperation> {
        self.pending.remove(&number)
    }

    /// Removes all operations of an agent, in order.
    pub(crate) fn take_of(&mut self, agent_id: &AgentId) -> SortedMap<u64, PendingOperation> {
        let is_its = |_: &u64, it: &mut PendingOperation| it.agent_id == *agent_id;
        self.pending.extract_if(.., is_its).collect::<SortedMap<_, _>>()
    }

    /// Returns whether an agent has to confirm operations.
    pub(crate) fn has_pending(&self, agent_id: &AgentId) -> bool {
        self.pending.values().any(|it| it.agent_id == *agent_id)
    }

    /// Returns the operations that are not confirmed, in order.
    pub(crate) fn pending(&self) -> impl Iterator<Item = (u64, &PendingOperation)> {
        self.pending.iter().map(|(number, it)| (*number, it))
    }

    /// Remembers a final status.
    pub(crate) fn remember(&mut self, framework_id: FrameworkId, status: OperationStatus) {
        if self.statuses.len() >= STATUSES_MAX {
            self.statuses.pop_front();
        }
        self.statuses.push_back((framework_id, status));
    }

    /// Keeps a final status until the scheduler of its framework subscribes again.
    pub(crate) fn postpone(&mut self, framework_id: FrameworkId, status: OperationStatus) {
        if self.unsent.len() >= STATUSES_MAX {
            self.unsent.pop_front();
        }
        self.unsent.push_back((framework_id, status));
    }

    /// Removes the postponed statuses of a framework, in order.
    pub(crate) fn take_postponed(&mut self, framework_id: &FrameworkId) -> Vec<OperationStatus> {
        let all = std::mem::take(&mut self.unsent).into_iter();
        let (own, others): (VecDeque<_>, _) = all.partition(|(of, _)| of == framework_id);
        self.unsent = others;
        own.into_iter().map(|(_, status)| status).collect()
    }

    /// Remembers the outcomes that an agent reports, as far as this master does not know them.
    pub(crate) fn recall(&mut self, agent_id: &AgentId, outcomes: Vec<ConversionOutcome>) {
        for outcome in outcomes {
            let (Some(framework_id), Some(operation_id)) =
                (outcome.framework_id, outcome.operation_id)
            else {
                continue;
            };
            if self.status(&framework_id, &operation_id).is_none() {
                let state = match outcome.error {
                    None => OperationState::Finished,
                    Some(_) => OperationState::Failed,
                };
                let status = OperationStatus {
                    operation_id,
                    state,
                    message: outcome.error,
                    agent_id: Some(agent_id.clone()),
                    converted: Resources::new(),
                };
                self.remember(framework_id, status);
            }
        }
    }

    /// Returns the latest status of an operation. `None`: it is unknown here.
    pub(crate) fn status(
        &self,
        framework_id: &FrameworkId,
        id: &OperationId,
    ) -> Option<OperationStatus> {
        let mut pending = self.pending.values();
        let pending = pending.find(|it| {
            it.framework_id.as_ref() == Some(framework_id) && it.id.as_ref() == Some(id)
        });
        if let Some((_, status)) = pending.and_then(|it| it.status(OperationState::Pending, None)) {
            return Some(status);
        }
        let mut known = self.statuses.iter().rev();
        let known = known.find(|(of, status)| of == framework_id && status.operation_id == *id);
        known.map(|(_, status)| status.clone())
    }

    /// Returns the latest statuses of all operations of a framework that have an id.
    pub(crate) fn statuses_of(&self, framework_id: &FrameworkId) -> Vec<OperationStatus> {
        let known = self.statuses.iter().filter(|(of, _)| of == framework_id);
        let known = known.map(|(_, status)| status.clone());
        let pending = self.pending.values();
        let pending = pending.filter(|it| it.framework_id.as_ref() == Some(framework_id));
        let pending = pending.filter_map(|it| Some(it.status(OperationState::Pending, None)?.1));
        known.chain(pending).collect()
    }

    /// Forgets the operations of a framework that has ended.
    pub(crate) fn forget_framework(&mut self, framework_id: &FrameworkId) {
        self.statuses.retain(|(of, _)| of != framework_id);
        self.unsent.retain(|(of, _)| of != framework_id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pending(agent: &str, framework: &FrameworkId, id: &str) -> PendingOperation {
        let resources = Resources::new().cpus(1.0);
        PendingOperation {
            agent_id: agent.parse().unwrap(),
            framework_id: Some(framework.clone()),
            id: Some(OperationId::new(id).unwrap()),
            operation: Operation::Reserve { resources: resources.clone() },
            conversion: Conversion { consumed: Resources::new(), converted: resources },
            done: None,
        }
    }

    #[test]
    fn postponed_statuses_are_taken_once_by_their_framework() {
        let [own, other] = ["f", "g"].map(|id| id.parse::<FrameworkId>().unwrap());
        let mut operations = Operations::new(1);
        for (framework, id) in [(&own, "one"), (&other, "two"), (&own, "three")] {
            let finished = pending("a", framework, id).status(OperationState::Finished, None);
            operations.postpone(framework.clone(), finished.unwrap().1);
        }
        let taken = operations.take_postponed(&own).into_iter();
        let ids: Vec<String> = taken.map(|status| status.operation_id.to_string()).collect();
        assert_eq!(ids, ["one", "three"]);
        assert_eq!(operations.take_postponed(&own), []);
        assert_eq!(operations.take_postponed(&other).len(), 1);
    }

    #[test]
    fn status_is_pending_until_the_agent_has_answered() {
        let framework: FrameworkId = "f".parse().unwrap();
        let mut operations = Operations::new(1);
        let first = operations.add(pending("a", &framework, "one"));
        operations.add(pending("b", &framework, "two"));
        let state = |operations: &Operations, id: &str| {
            let status = operations.status(&framework, &OperationId::new(id).unwrap());
            status.map(|status| status.state)
        };
        assert_eq!(state(&operations, "one"), Some(OperationState::Pending));
        let done = operations.take(first).unwrap();
        let (of, status) = done.status(OperationState::Finished, None).unwrap();
        operations.remember(of, status);
        assert_eq!(state(&operations, "one"), Some(OperationState::Finished));
        assert_eq!(operations.statuses_of(&framework).len(), 2);
        assert_eq!(operations.take_of(&"b".parse().unwrap()).len(), 1);
        assert_eq!(state(&operations, "two"), None);
        let outcome = ConversionOutcome {
            number: 7,
            framework_id: Some(framework.clone()),
            operation_id: Some(OperationId::new("two").unwrap()),
            error: Some("no disk".to_owned()),
            dropped: false,
        };
        operations.recall(&"b".parse().unwrap(), vec![outcome]);
        assert_eq!(state(&operations, "two"), Some(OperationState::Failed));
        operations.forget_framework(&framework);
        assert_eq!(state(&operations, "two"), None);
    }
}
