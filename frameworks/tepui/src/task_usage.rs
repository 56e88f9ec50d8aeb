//! The memory that tasks use, as their agents measure it.

use std::rc::Rc;
use std::time::Duration;

use api::master::TaskSummary;
use client::Operator;
use serde_json::Value;
use small_code::{SortedMap, SortedSet};
use tokio::task::JoinSet;

/// Maximum time for all agents together.
const ANSWERS: Duration = Duration::from_secs(5);

/// Used memory in bytes, by the ids of the framework and the executor. Commands have the id of their task as executor.
#[derive(Debug, Default)]
pub(crate) struct TaskUsage(SortedMap<(String, String), u64>);

impl TaskUsage {
    /// Asks the agents of running tasks. Agents that do not answer in time are left out.
    pub(crate) async fn of(operator: Operator, tasks: &[TaskSummary]) -> TaskUsage {
        let open = tasks.iter().filter(|one| !one.task.state.is_terminal());
        let agents = open.map(|one| one.task.agent_id.to_string()).collect::<SortedSet<_>>();
        let (operator, mut readers) = (Rc::new(operator), JoinSet::new());
        for agent in agents {
            let operator = Rc::clone(&operator);
            readers.spawn_local(async move {
                let path = format!("/agents/{agent}/monitor/statistics");
                operator.page(&path).await.map(|page| read(&page)).unwrap_or_default()
            });
        }
        let mut usage = TaskUsage::default();
        let read = async {
            while let Some(read) = readers.join_next().await {
                usage.0.extend(read.into_iter().flatten());
            }
        };
        let _ = tokio::time::timeout(ANSWERS, read).await;
        usage
    }

    /// Returns the memory that a task uses, in bytes. Tasks of one executor share it. `None`: unknown.
    pub(crate) fn memory(&self, one: &TaskSummary) -> Option<u64> {
        let task = &one.task;
        let executor = task.executor_id.as_ref().map(ToString::to_string);
        let executor = executor.unwrap_or_else(|| task.task_id.to_string());
        let used = self.0.get(&(task.framework_id.to_string(), executor));
        used.copied().filter(|_| !task.state.is_terminal())
    }
}

/// Reads the statistics of an agent, in the format of Mesos.
fn read(page: &Value) -> Vec<((String, String), u64)> {
    let used = |container: &Value| {
        let id = |name: &str| Some(container[name].as_str()?.to_owned());
        let used = container["statistics"]["mem_rss_bytes"].as_u64()?;
        Some(((id("framework_id")?, id("executor_id")?), used))
    };
    let containers = page.as_array().into_iter().flatten();
    containers.filter_map(used).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn memory_is_read_from_the_statistics_of_mesos() {
        let page = json!([
            {"framework_id": "f", "executor_id": "sleep-1", "statistics": {"mem_rss_bytes": 1_048_576}},
            {"framework_id": "f", "executor_id": "starting", "statistics": {}},
        ]);
        let key = ("f".to_owned(), "sleep-1".to_owned());
        assert_eq!(read(&page), [(key, 1_048_576)]);
        assert_eq!(read(&json!({})), []);
    }
}
