//! Metrics of operations that change reservations and volumes, under the names of Apache Mesos:
//! `operations/KIND/STATE`.

use std::collections::BTreeMap;

use small_code::SortedMap;
use types::OperationState;

use crate::process::MasterProcess;

const KINDS: [&str; 8] = [
    "RESERVE",
    "UNRESERVE",
    "CREATE",
    "DESTROY",
    "GROW_VOLUME",
    "SHRINK_VOLUME",
    "CREATE_DISK",
    "DESTROY_DISK",
];

const STATES: [(OperationState, &str); 8] = [
    (OperationState::Pending, "pending"),
    (OperationState::Recovering, "recovering"),
    (OperationState::Unreachable, "unreachable"),
    (OperationState::Finished, "finished"),
    (OperationState::Failed, "failed"),
    (OperationState::Error, "error"),
    (OperationState::Dropped, "dropped"),
    (OperationState::GoneByOperator, "gone_by_operator"),
];

/// Number of operations by name and state.
#[derive(Debug, Clone, Default)]
pub(crate) struct OperationCounts(SortedMap<(&'static str, OperationState), u64>);

impl OperationCounts {
    pub(crate) fn add(&mut self, operation: &'static str, state: OperationState) {
        *self.0.entry((operation, state)).or_default() += 1;
    }

    /// Returns all metrics. Those of a state without a kind are sums.
    pub(crate) fn metrics(&self) -> BTreeMap<String, u64> {
        let mut metrics = BTreeMap::new();
        for kind in KINDS {
            let name = kind.to_lowercase();
            for (state, state_name) in STATES {
                let count = self.0.get(&(kind, state)).copied().unwrap_or(0);
                metrics.insert(format!("operations/{name}/{state_name}"), count);
                for sum in [
                    format!("operations/{name}/total"),
                    format!("operations/{state_name}"),
                    "operations/total".to_owned(),
                ] {
                    *metrics.entry(sum).or_default() += count;
                }
            }
        }
        metrics
    }
}

impl MasterProcess {
    /// Returns the operations that have ended with this master, and those that agents have not confirmed.
    pub(crate) fn operation_counts(&self) -> OperationCounts {
        let mut counts = self.metrics.operations.clone();
        for (_, pending) in self.operations.pending() {
            let is_lost = self.cluster.unreachable_agent(&pending.agent_id).is_some();
            let state = if is_lost { OperationState::Unreachable } else { OperationState::Pending };
            counts.add(pending.operation.name(), state);
        }
        counts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_are_counted_by_kind_and_state() {
        let mut counts = OperationCounts::default();
        counts.add("CREATE", OperationState::Finished);
        counts.add("CREATE", OperationState::Pending);
        counts.add("RESERVE", OperationState::Finished);
        let metrics = counts.metrics();
        for (name, expected) in [
            ("create/finished", 1),
            ("create/total", 2),
            ("finished", 2),
            ("total", 3),
            ("destroy/gone_by_operator", 0),
        ] {
            assert_eq!(metrics[&format!("operations/{name}")], expected, "{name}");
        }
    }
}
