//! Removal of agents and frameworks, and what happens to their tasks.

use api::agent::TaskOf;
use api::master::FrameworkState;
use types::{AgentId, FrameworkId, Resources, TaskId, TaskState, TaskStatus};

use super::{Agent, ClusterState};
use crate::tasks::status::Word;

impl ClusterState {
    /// Removes an agent that did not answer in time. Its tasks become unreachable. Returns the
    /// updates for frameworks. Remove its offers first.
    pub(crate) fn lose_agent(
        &mut self,
        id: &AgentId,
        word: Word,
    ) -> Vec<(FrameworkId, TaskStatus)> {
        assert_eq!(word.state, TaskState::Unreachable);
        let Some(mut agent) = self.take_agent(id) else {
            return Vec::new();
        };
        let mut told = Vec::new();
        for of in std::mem::take(&mut agent.tasks) {
            let framework = self.frameworks.get_mut(&of.framework_id);
            let framework = framework.expect("tasks are of known frameworks");
            let entry = framework.work.remove_task(&of.task_id);
            let mut entry = entry.expect("an agent's tasks are its frameworks'");
            let state = word.state.for_framework(framework.is_partition_aware());
            let mut status = Word { state, ..word }.of_task(&entry.task);
            status.unreachable_since_ms = Some(word.at_ms);
            if entry.task.state.is_terminal() {
                // It has ended, but its framework has not been told yet.
                let last = entry.task.status_update_state;
                if !last.is_some_and(TaskState::is_terminal) {
                    told.push((of.framework_id, status));
                }
                framework.remember_completed(entry, self.limits.completed_tasks);
                continue;
            }
            entry.unreachable_since_ms = Some(word.at_ms);
            entry.task.state = state;
            entry.task.remember(&status);
            framework.remember_unreachable(entry, self.limits.unreachable_tasks);
            self.with_unreachable.insert(of.framework_id.clone());
            told.push((of.framework_id, status));
        }
        agent.used = Resources::new();
        agent.live_tasks = 0;
        agent.connected = false;
        self.remember_unreachable(agent, word.at_ms);
        told
    }

    /// Removes an agent that will not return. Its tasks end. Returns the updates for frameworks.
    /// Remove its offers first.
    pub(crate) fn remove_agent(
        &mut self,
        id: &AgentId,
        word: Word,
    ) -> Vec<(FrameworkId, TaskStatus)> {
        let tasks: Vec<TaskOf> = self
            .agents
            .get(id)
            .map_or_else(Vec::new, |agent| agent.tasks.iter().cloned().collect());
        let mut told = Vec::new();
        for of in tasks {
            let framework = &self.frameworks[&of.framework_id];
            let word = word.for_framework(framework.is_partition_aware());
            let status = self.end_lost_task(&of, word);
            told.extend(status.map(|status| (of.framework_id, status)));
        }
        self.take_agent(id);
        self.deactivations.remove(id);
        self.unreachable.remove(id);
        self.removed.insert(id, self.limits.removed_agents);
        told
    }

    /// Ends a task that its agent no longer has. Returns the update for its framework. `word` is the final state if the
    /// task had not ended, or if its result is lost.
    pub(super) fn end_lost_task(&mut self, of: &TaskOf, word: Word) -> Option<TaskStatus> {
        let entry = &self.frameworks[&of.framework_id].work.tasks()[&of.task_id];
        let state = entry.task.state;
        if !state.is_terminal() {
            let ended = self.end_task(&of.framework_id, &of.task_id, word);
            return ended.map(|(status, _)| status);
        }
        // The framework has not acknowledged the end, and the agent cannot repeat it.
        let last = entry.last_update(Word { state, ..word });
        // A framework that has received the end must not get another one.
        let told = entry.task.status_update_state;
        let is_told = told.is_some_and(TaskState::is_terminal);
        let last = last.or_else(|| (!is_told).then(|| word.of_task(&entry.task)));
        self.complete(&of.framework_id, &of.task_id);
        last
    }

    fn take_agent(&mut self, id: &AgentId) -> Option<Agent> {
        let mut agent = self.agents.remove(id)?;
        assert!(agent.offers.is_empty(), "the offers of an agent are removed first");
        self.agent_at.remove(agent.pid.upid());
        for (framework, executor) in std::mem::take(&mut agent.executors) {
            if let Some(framework) = self.frameworks.get_mut(&framework) {
                framework.work.remove_executor(&(id.clone(), executor));
            }
        }
        Some(agent)
    }

    /// Removes a framework for good. Its tasks end. Returns the agents on which it had tasks or
    /// executors. Remove its offers first.
    pub(crate) fn remove_framework(&mut self, id: &FrameworkId, word: Word) -> Vec<AgentId> {
        let Some(framework) = self.frameworks.get(id) else {
            return Vec::new();
        };
        assert!(framework.offers.is_empty(), "the offers of a framework are removed first");
        let agents: Vec<AgentId> = framework.agents().into_iter().collect();
        let tasks: Vec<TaskId> =
            framework.tasks().map(|entry| entry.task.task_id.clone()).collect();
        let executors: Vec<_> = framework.work.executors().keys().cloned().collect();
        for task in tasks {
            self.end_task(id, &task, word);
        }
        for (agent, executor) in executors {
            self.remove_executor(id, &agent, &executor);
        }
        let mut framework = self.frameworks.remove(id).expect("the framework exists");
        if let Some(pid) = &framework.pid
            && self.framework_at.get(pid.upid()) == Some(id)
        {
            self.framework_at.remove(pid.upid());
        }
        framework.stream_id = None;
        framework.unregistered_ms = Some(word.at_ms);
        framework.state = FrameworkState::Completed;
        framework.session += 1;
        framework.kills.clear();
        self.completed.push_back(framework);
        while self.completed.len() > self.limits.completed_frameworks {
            self.completed.pop_front();
        }
        agents
    }
}
