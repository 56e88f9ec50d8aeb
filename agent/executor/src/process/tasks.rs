//! The tasks of an executor, until the agent has acknowledged their end. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use types::{KillPolicy, TaskId, TaskInfo, TaskStatus};

/// Time to report the end of a task after its grace period.
const REPORT: Duration = Duration::from_secs(1);

/// Tasks by id.
#[derive(Debug, Default)]
pub(crate) struct Tasks(BTreeMap<TaskId, Launched>);

#[derive(Debug)]
struct Launched {
    kill_policy: Option<KillPolicy>,
    /// True if an update with a terminal state was sent.
    has_ended: bool,
}

impl Tasks {
    pub(crate) fn insert(&mut self, task: &TaskInfo) {
        let launched = Launched { kill_policy: task.kill_policy, has_ended: false };
        self.0.insert(task.task_id.clone(), launched);
    }

    /// Removes a task whose end the agent has acknowledged.
    pub(crate) fn remove(&mut self, task_id: &TaskId) {
        self.0.remove(task_id);
    }

    /// Returns whether an update can be sent: nothing can follow the end of a task.
    pub(crate) fn accept(&mut self, status: &TaskStatus) -> bool {
        let Some(task) = self.0.get_mut(&status.task_id) else {
            return false;
        };
        let accepted = !task.has_ended;
        task.has_ended |= status.state.is_terminal();
        accepted
    }

    /// Returns the policy for killing a task: that of the request, or else that of the task.
    pub(crate) fn kill_policy(
        &self,
        task_id: &TaskId,
        requested: Option<KillPolicy>,
    ) -> Option<KillPolicy> {
        requested.or_else(|| self.0.get(task_id)?.kill_policy)
    }

    /// Returns the maximum time that running tasks with a kill policy need to end. Zero if there are none.
    pub(crate) fn longest_end(&self) -> Duration {
        let running = self.0.values().filter(|task| !task.has_ended);
        let policies = running.filter_map(|task| task.kill_policy);
        let longest = policies.map(|policy| policy.grace_period.saturating_add(REPORT));
        longest.max().unwrap_or_default()
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = &TaskId> {
        self.0.keys()
    }
}

#[cfg(test)]
mod tests {
    use types::{Source, TaskState};

    use super::*;
    use crate::testing::task;

    #[test]
    fn nothing_follows_the_end_of_a_task() {
        let mut tasks = Tasks::default();
        let status = |state| TaskStatus::new(task("t", "").task_id, state, Source::Executor, 0);
        assert!(!tasks.accept(&status(TaskState::Running)), "not launched");
        tasks.insert(&task("t", ""));
        let states = [TaskState::Running, TaskState::Killed, TaskState::Finished];
        let accepted = states.map(|state| tasks.accept(&status(state)));
        assert_eq!(accepted, [true, true, false]);
        tasks.remove(&task("t", "").task_id);
        assert!(!tasks.accept(&status(TaskState::Running)));
    }

    #[test]
    fn kill_policy_of_a_request_has_precedence() {
        let policy = |seconds| {
            let grace_period = Duration::from_secs(seconds);
            Some(KillPolicy { grace_period })
        };
        let mut tasks = Tasks::default();
        let mut launched = task("t", "");
        launched.kill_policy = policy(7);
        tasks.insert(&launched);
        assert_eq!(tasks.kill_policy(&launched.task_id, None), policy(7));
        assert_eq!(tasks.kill_policy(&launched.task_id, policy(1)), policy(1));
    }
}
