//! Answers to reconciliation requests. Pure.

use api::master::ReconcileTask;
use types::{AgentId, Reason, Task, TaskId, TaskState, TaskStatus};

use crate::agents::transitions::{Transition, Transitions};
use crate::cluster::{ClusterState, Framework};
use crate::ids::Ids;
use crate::tasks::status::Word;

/// Message for a failure whose reason neither the master nor the agent has received.
const NO_REASON: &str = "no reason was reported";

/// Answer to a question about the state of a task.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Answer {
    /// The state that the master knows.
    Known(Box<TaskStatus>),
    /// The task has ended, and its framework has not acknowledged the update. The agent repeats that
    /// update, which is the answer: only the agent has the result of the task.
    Update,
    /// The master may soon know more.
    Later,
}

impl Answer {
    fn known(status: TaskStatus) -> Answer {
        Answer::Known(Box::new(status))
    }
}

/// Reasons to delay an answer, because the master may learn more.
#[derive(Debug)]
pub(crate) struct Doubts<'a, R> {
    pub(crate) transitions: &'a Transitions<R>,
    /// Ids that this master has assigned.
    pub(crate) ids: &'a Ids,
    /// True while agents and frameworks of an earlier master may still return.
    pub(crate) learning: bool,
}

impl<R> Doubts<'_, R> {
    /// Returns whether the state of an agent may change soon.
    fn cover_agent(&self, cluster: &ClusterState, id: &AgentId) -> bool {
        match cluster.agent(id) {
            Some(_) => self.transitions.is_leaving(id),
            None if self.transitions.of(id) == Some(Transition::Returning(())) => true,
            None => {
                let lost = cluster.unreachable_agent(id).is_some()
                    || cluster.is_gone(id)
                    || cluster.is_removed(id);
                self.learning && !lost && !self.ids.gave(id.as_str())
            }
        }
    }

    /// Returns whether a task may be on an agent that has not returned yet.
    fn cover_task(&self, framework: &Framework) -> bool {
        self.learning && !self.ids.gave(framework.id.as_str())
    }
}

/// Returns the answer for one task.
pub(crate) fn one<R>(
    cluster: &ClusterState,
    framework: &Framework,
    asked: &ReconcileTask,
    doubts: &Doubts<'_, R>,
    at_ms: u64,
) -> Answer {
    let ReconcileTask { task_id, agent_id } = asked;
    if let Some(task) = framework.task(task_id) {
        let is_leaving = doubts.transitions.is_leaving(&task.agent_id);
        return if is_leaving { Answer::Later } else { latest(task, at_ms) };
    }
    let say = |state, message| Word { state, reason: Reason::Reconciliation, message, at_ms };
    if let Some(entry) = framework.unreachable_task(task_id) {
        if doubts.cover_agent(cluster, &entry.task.agent_id) {
            return Answer::Later;
        }
        let word = say(TaskState::Unreachable, "the agent does not answer");
        let mut status = word.of_task(&entry.task);
        status.unreachable_since_ms = entry.unreachable_since_ms;
        return Answer::known(status);
    }
    let Some(agent_id) = agent_id else {
        let word = say(TaskState::Unknown, "unknown task");
        return if doubts.cover_task(framework) {
            Answer::Later
        } else {
            Answer::known(word.of(task_id.clone(), None))
        };
    };
    let is_here = cluster.agent(agent_id).is_some();
    let ended = framework.ended_on(task_id, agent_id);
    if let Some(entry) = ended.filter(|entry| !is_here || !entry.is_acknowledged()) {
        // The framework may not know the end, and the agent cannot repeat it.
        let state = entry.task.state;
        let message = if is_failure(state) { NO_REASON } else { "the final state of the task" };
        let word = say(state, message);
        if let Some(status) = entry.last_update(word) {
            return Answer::known(status);
        }
    }
    if doubts.cover_agent(cluster, agent_id) {
        return Answer::Later;
    }
    Answer::known(absent(cluster, task_id, agent_id, say))
}

/// Returns the status of a task that is unknown, or whose agent is not registered.
fn absent(
    cluster: &ClusterState,
    task_id: &TaskId,
    agent_id: &AgentId,
    say: impl Fn(TaskState, &'static str) -> Word,
) -> TaskStatus {
    let on = Some(agent_id.clone());
    if cluster.agent(agent_id).is_some() {
        let word = say(TaskState::Gone, "the agent does not have the task");
        return word.of(task_id.clone(), on);
    }
    if cluster.is_gone(agent_id) {
        let word = say(TaskState::GoneByOperator, "the agent was marked gone");
        return word.of(task_id.clone(), on);
    }
    if cluster.is_removed(agent_id) {
        // Unlike a task that the agent does not have, this one may have run.
        let word =
            Word { reason: Reason::AgentRemoved, ..say(TaskState::Gone, "the agent was removed") };
        return word.of(task_id.clone(), on);
    }
    if let Some(lost) = cluster.unreachable_agent(agent_id) {
        let word = say(TaskState::Unreachable, "the agent does not answer");
        let mut status = word.of(task_id.clone(), on);
        status.unreachable_since_ms = Some(lost.since_ms);
        return status;
    }
    say(TaskState::Unknown, "unknown agent").of(task_id.clone(), on)
}

/// Returns the known state of a task: that of the unacknowledged update, if there is one, so that
/// the framework does not learn of an end before that update.
pub(crate) fn latest(task: &Task, at_ms: u64) -> Answer {
    let ended = task.status_update_state.is_some_and(TaskState::is_terminal);
    if ended && task.status_update_id.is_some() {
        return Answer::Update;
    }
    let word = Word {
        state: task.status_update_state.unwrap_or(task.state),
        reason: Reason::Reconciliation,
        message: "the latest state of the task",
        at_ms,
    };
    let mut status = word.of_task(task);
    let mut message = None;
    if let Some(last) = task.statuses.last() {
        status.healthy = last.healthy;
        status.container.clone_from(&last.container);
        let reported = last.message.clone();
        message = reported.filter(|_| last.state == status.state);
    }
    // Schedulers show it as the reason of a failure.
    let has_failed = is_failure(status.state) || status.healthy == Some(false);
    let message = message.or_else(|| has_failed.then(|| NO_REASON.to_owned()));
    status.message = message.or(status.message);
    Answer::known(status)
}

/// Returns whether a task has ended without success.
fn is_failure(state: TaskState) -> bool {
    state.is_terminal() && state != TaskState::Finished
}

#[cfg(test)]
mod tests {
    use types::{CommandInfo, Resources, Role, TaskInfo};

    use super::*;

    #[test]
    fn answer_has_the_reason_of_the_last_status() {
        let answer = |state, healthy, reported: Option<&str>| {
            let (id, agent) = ("t".parse().unwrap(), "a".parse().unwrap());
            let info = TaskInfo::command(id, agent, CommandInfo::shell("x"), Resources::new());
            let mut task = Task::staging(&info, "f".parse().unwrap(), Role::any(), None);
            task.state = state;
            let status = TaskStatus::new(info.task_id, state, types::Source::Executor, 1);
            task.statuses.push(TaskStatus {
                healthy,
                message: reported.map(str::to_owned),
                ..status
            });
            match latest(&task, 2) {
                Answer::Known(status) => status.message.unwrap(),
                other => panic!("{other:?}"),
            }
        };
        let (running, failed) = (TaskState::Running, TaskState::Failed);
        assert_eq!(answer(running, Some(false), Some("HTTP 500")), "HTTP 500");
        assert_eq!(answer(failed, None, Some("out of memory")), "out of memory");
        assert_eq!(answer(running, Some(false), None), NO_REASON);
        assert_eq!(answer(failed, None, None), NO_REASON);
        for state in [running, TaskState::Finished] {
            assert_eq!(answer(state, None, None), "the latest state of the task");
        }
    }
}
