//! Finds tasks whose cluster was replaced by another one at the same address, as when `tepui up` is killed and started
//! again. The new master knows neither the tasks nor their agents, and cannot tell how they ended.

use libproc::env;
use sdk::TaskUpdate;
use small_code::SortedSet;
use types::{AgentId, Reason, Source, TaskId, TaskState, TaskStatus};

use crate::client::Client;

/// Returns a final update for each of these tasks whose agent the master does not know, not even as lost.
///
/// # Errors
/// Fails if the master does not answer.
pub(crate) async fn lost_tasks(
    client: &Client,
    tasks: Vec<(TaskId, AgentId)>,
) -> client::Result<Vec<TaskUpdate>> {
    let agents = client.agents().await?;
    let known = agents.into_iter().map(|agent| agent.agent_id).collect::<SortedSet<_>>();
    Ok(lost(client.name(), tasks, &known))
}

fn lost(
    master: &str,
    tasks: Vec<(TaskId, AgentId)>,
    known: &SortedSet<AgentId>,
) -> Vec<TaskUpdate> {
    let lost = tasks.into_iter().filter(|(_, agent_id)| !known.contains(agent_id));
    let update = |(task_id, agent_id)| TaskStatus {
        agent_id: Some(agent_id),
        reason: Some(Reason::AgentRemoved),
        message: Some(format!("its cluster no longer exists: another one runs at {master}")),
        ..TaskStatus::new(task_id, TaskState::Gone, Source::Master, env::unix_ms())
    };
    lost.map(update).collect()
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn tasks_of_unknown_agents_are_gone() {
        let agent = |id: &str| AgentId::new(id).unwrap();
        let task = |id: &str, on: &str| (TaskId::new(id).unwrap(), agent(on));
        let known = SortedSet::from([agent("new"), agent("kept")]);
        let tasks = vec![task("a", "old"), task("b", "kept")];
        let lost = lost("127.0.0.1:5050", tasks, &known);
        let [update] = &lost[..] else {
            panic!("{lost:?}");
        };
        assert_eq!((update.task_id.as_str(), update.state), ("a", TaskState::Gone));
        assert!(update.message.as_ref().unwrap().contains("at 127.0.0.1:5050"));
    }
}
