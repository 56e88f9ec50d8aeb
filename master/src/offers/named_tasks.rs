//! Tasks that constraints such as `zone:WITH:cache` name. The allocator receives their number on each agent.

use std::collections::BTreeMap;

use allocator::Command;
use small_code::Collect as _;
use types::{AgentId, FrameworkId, Task, TaskId, TaskRequest, TaskState, TaskStatus};

use crate::process::MasterProcess;

/// Returns the names of tasks in the constraints of requests.
pub(crate) fn names_in(requests: &[TaskRequest]) -> impl Iterator<Item = &str> {
    let constraints = requests.iter().flat_map(|request| &request.constraints);
    constraints.filter_map(|constraint| constraint.other_task())
}

impl MasterProcess {
    /// Updates the names that constraints of requests contain, after a framework has changed its requests. Counts the
    /// tasks with new names on all agents.
    pub(crate) fn update_task_names(&mut self) {
        let frameworks = self.cluster.frameworks();
        let requests = frameworks.filter_map(|framework| framework.requests.as_deref());
        let names = requests.flat_map(names_in).map(str::to_owned);
        let names = names.collect_set();
        let has_more = !names.is_subset(&self.task_names);
        self.task_names = names;
        if has_more {
            let agents: Vec<AgentId> = self.cluster.agents().map(|it| it.id.clone()).collect();
            for id in agents {
                self.count_named_tasks(&id);
            }
        }
    }

    /// Sends the allocator the number of tasks on an agent for each name. Does nothing if no constraint names tasks.
    pub(crate) fn count_named_tasks(&mut self, id: &AgentId) {
        if self.task_names.is_empty() {
            return;
        }
        let Some(agent) = self.cluster.agent(id) else {
            return;
        };
        let tasks = agent.tasks().filter_map(|of| {
            let framework = self.cluster.framework(&of.framework_id)?;
            framework.task(&of.task_id)
        });
        let mut counts: BTreeMap<String, u32> = BTreeMap::new();
        for task in tasks.filter(|task| !task.state.is_terminal()) {
            for name in self.task_names.iter().filter(|name| task.is_named(name)) {
                *counts.entry(name.clone()).or_default() += 1;
            }
        }
        self.allocator_client.send(Command::SetNamedTasks(id.clone(), counts));
    }

    /// Handles a new task: event streams and the allocator receive it.
    pub(crate) fn task_added(&mut self, framework_id: &FrameworkId, task_id: &TaskId) {
        if !self.task_names.is_empty() {
            let framework = self.cluster.framework(framework_id);
            let task = framework.and_then(|framework| framework.task(task_id));
            if let Some(id) = task.filter(|task| self.has_name(task)).map(|it| it.agent_id.clone())
            {
                self.count_named_tasks(&id);
            }
        }
        self.publish_task(framework_id, task_id);
    }

    /// Handles a new state of a task, which can be newer than its status.
    pub(crate) fn task_updated(
        &mut self,
        framework_id: &FrameworkId,
        status: &TaskStatus,
        state: TaskState,
    ) {
        if state.is_terminal()
            && let Some(id) = &status.agent_id
        {
            self.count_named_tasks(id);
        }
        self.publish_update(framework_id, status, state);
    }

    fn has_name(&self, task: &Task) -> bool {
        self.task_names.iter().any(|name| task.is_named(name))
    }
}
