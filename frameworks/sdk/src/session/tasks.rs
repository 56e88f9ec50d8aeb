//! Tasks of a session: their last states, and when to reconcile them.

use api::master::ReconcileTask;
use small_code::SortedMap;
use types::{
    AgentId, KillPolicy, Reason, Source, TaskId, TaskInfo, TaskState, TaskStatus, UpdateId,
};

use super::recent::Recent;

/// Maximum number of update ids that are remembered. Agents repeat an update within minutes, so
/// this is enough for hundreds of updates a second.
const SEEN_MAX: usize = 65_536;
/// Maximum number of ended tasks that are remembered, to ignore late answers about them.
const ENDED_MAX: usize = 65_536;
/// Ticks after which a task without updates is reconciled.
const FIRST_WAIT: u32 = 2;
/// Maximum number of ticks between two reconciliations. It doubles each time.
const LONGEST_WAIT: u32 = 32;

#[derive(Debug)]
pub(crate) struct Tasks {
    known: SortedMap<TaskId, ActiveTask>,
    /// Tasks that have no update since they were launched or the master was lost.
    waiting: SortedMap<TaskId, Waiting>,
    seen: Recent<UpdateId>,
    ended: Recent<TaskId>,
    /// Ended tasks of which the framework has only seen an answer of the master, and not the update with the result.
    without_result: Recent<TaskId>,
}

/// A task that has not ended.
#[derive(Debug, Default)]
struct ActiveTask {
    agent_id: Option<AgentId>,
    /// Last state that the framework has seen. `None`: it wants to see the next one in any case.
    state: Option<TaskState>,
    /// Set if the framework wants to kill it.
    kill: Option<Kill>,
}

/// Ticks until the next reconciliation, and until the one after it.
#[derive(Debug, Clone, Copy)]
struct Waiting {
    left: u32,
    next: u32,
}

/// A kill that is repeated until the task has ended.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Kill {
    pub(crate) task_id: TaskId,
    pub(crate) agent_id: Option<AgentId>,
    pub(crate) kill_policy: Option<KillPolicy>,
}

const FRESH: Waiting = Waiting { left: FIRST_WAIT, next: FIRST_WAIT * 2 };

impl Tasks {
    pub(crate) fn new() -> Tasks {
        Tasks {
            known: SortedMap::new(),
            waiting: SortedMap::new(),
            seen: Recent::new(SEEN_MAX),
            ended: Recent::new(ENDED_MAX),
            without_result: Recent::new(ENDED_MAX),
        }
    }

    pub(crate) fn launched(&mut self, task: &TaskInfo) {
        let known = ActiveTask {
            agent_id: Some(task.agent_id.clone()),
            state: Some(TaskState::Staging),
            kill: None,
        };
        self.ended.remove(&task.task_id);
        self.waiting.insert(task.task_id.clone(), FRESH);
        self.known.insert(task.task_id.clone(), known);
    }

    /// Returns whether a task with this id is on an agent, as far as the session knows.
    pub(crate) fn is_running(&self, task_id: &TaskId) -> bool {
        let state = self.known.get(task_id).and_then(|known| known.state);
        state.is_some_and(|state| {
            matches!(
                state,
                TaskState::Staging | TaskState::Starting | TaskState::Running | TaskState::Killing
            )
        })
    }

    /// Records an update. Returns whether the framework has to see it.
    pub(crate) fn updated(&mut self, status: &TaskStatus) -> bool {
        if status.update_id.is_some_and(|update_id| !self.seen.insert(update_id)) {
            return false;
        }
        // The framework has seen the end. This is a late answer, or the agent repeats earlier
        // updates.
        if self.ended.contains(&status.task_id) {
            return self.completes(status);
        }
        self.waiting.remove(&status.task_id);
        if status.state.is_terminal() {
            self.known.remove(&status.task_id);
            // An answer with another source is a copy of the update, and has the result.
            let is_answer = status.update_id.is_none() && status.source == Source::Master;
            if is_answer && status.reason == Some(Reason::Reconciliation) {
                self.without_result.insert(status.task_id.clone());
            }
            // A lost task can return. An error can refer to the launch of a second task with the id of a running one.
            if !matches!(status.state, TaskState::Lost | TaskState::Error) {
                self.ended.insert(status.task_id.clone());
            }
            return true;
        }
        let known = self.known.entry(status.task_id.clone()).or_default();
        let answered = status.update_id.is_none() && known.state == Some(status.state);
        known.state = Some(status.state);
        if status.agent_id.is_some() {
            known.agent_id.clone_from(&status.agent_id);
        }
        !answered
    }

    /// Returns whether an update has the result of a task whose end the framework has only seen without it. Masters of
    /// earlier versions answer reconciliations in this way before the update arrives.
    fn completes(&mut self, status: &TaskStatus) -> bool {
        let is_end = status.update_id.is_some() && status.state.is_terminal();
        if !is_end || !self.without_result.contains(&status.task_id) {
            return false;
        }
        self.without_result.remove(&status.task_id);
        !status.data.is_empty() || status.state != TaskState::Finished
    }

    /// Records a kill until the task has ended.
    pub(crate) fn kill(&mut self, task_id: TaskId, kill_policy: Option<KillPolicy>) -> Kill {
        let known = self.known.get_mut(&task_id);
        let kill = Kill {
            agent_id: known.as_ref().and_then(|known| known.agent_id.clone()),
            task_id,
            kill_policy,
        };
        if let Some(known) = known {
            known.kill = Some(kill.clone());
        }
        kill
    }

    /// Returns the kills for tasks that have not ended.
    pub(crate) fn kills(&self) -> Vec<Kill> {
        self.known.values().filter_map(|known| known.kill.clone()).collect()
    }

    /// Returns the kill of a task that the master has just reported as running. A new master drops the kills of tasks
    /// whose agents have not reregistered yet.
    pub(crate) fn lost_kill(&self, status: &TaskStatus) -> Option<Kill> {
        let is_spared = status.source == Source::Master
            && matches!(
                status.state,
                TaskState::Staging | TaskState::Starting | TaskState::Running
            );
        self.known.get(&status.task_id).filter(|_| is_spared)?.kill.clone()
    }

    /// Records the agent of a task.
    pub(crate) fn is_on(&mut self, task_id: TaskId, agent_id: AgentId) {
        self.known.entry(task_id).or_default().agent_id = Some(agent_id);
    }

    /// Records that the framework reconciles these tasks. It sees the answers even if they are not
    /// new.
    pub(crate) fn asked(&mut self, task_ids: &[TaskId]) -> Vec<ReconcileTask> {
        let ask = |task_id: &TaskId| {
            self.ended.remove(task_id);
            self.waiting.insert(task_id.clone(), FRESH);
            let known = self.known.entry(task_id.clone()).or_default();
            known.state = None;
            question(task_id, known.agent_id.clone())
        };
        task_ids.iter().map(ask).collect()
    }

    /// Records that the framework reconciles all tasks. It sees the answers even if they are not
    /// new.
    pub(crate) fn all_asked(&mut self) {
        for known in self.known.values_mut() {
            known.state = None;
        }
    }

    /// Returns all tasks, to reconcile them with a new master.
    pub(crate) fn ask_all(&mut self) -> Vec<ReconcileTask> {
        let ask = |(task_id, known): (&TaskId, &ActiveTask)| {
            self.waiting.insert(task_id.clone(), FRESH);
            question(task_id, known.agent_id.clone())
        };
        self.known.iter().map(ask).collect()
    }

    /// Returns whether there are tasks without updates.
    pub(crate) fn is_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Counts a tick. Returns the tasks to reconcile.
    pub(crate) fn tick(&mut self) -> Vec<ReconcileTask> {
        let due = |(task_id, waiting): (&TaskId, &mut Waiting)| {
            waiting.left = waiting.left.saturating_sub(1);
            if waiting.left > 0 {
                return None;
            }
            waiting.left = waiting.next;
            waiting.next = (waiting.next * 2).min(LONGEST_WAIT);
            let known = self.known.get(task_id);
            Some(question(task_id, known.and_then(|known| known.agent_id.clone())))
        };
        self.waiting.iter_mut().filter_map(due).collect()
    }
}

fn question(task_id: &TaskId, agent_id: Option<AgentId>) -> ReconcileTask {
    let task_id = task_id.clone();
    ReconcileTask { task_id, agent_id }
}

#[cfg(test)]
mod tests {
    use types::{CommandInfo, Resources};

    use super::*;

    fn id(text: &str) -> TaskId {
        TaskId::new(text).unwrap()
    }

    fn launched(text: &str) -> Tasks {
        let agent_id = AgentId::new("a").unwrap();
        let command = CommandInfo::shell("true");
        let mut tasks = Tasks::new();
        tasks.launched(&TaskInfo::command(id(text), agent_id, command, Resources::new()));
        tasks
    }

    fn status(text: &str, state: TaskState) -> TaskStatus {
        TaskStatus::new(id(text), state, Source::Agent, 0)
    }

    #[test]
    fn repeated_update_is_delivered_once() {
        let mut tasks = launched("t");
        let running = status("t", TaskState::Running).acknowledged_as(UpdateId::random());
        assert!(tasks.updated(&running));
        assert!(!tasks.updated(&running));
        let finished = status("t", TaskState::Finished).acknowledged_as(UpdateId::random());
        assert!(tasks.updated(&finished));
        assert!(!tasks.updated(&finished));
    }

    #[test]
    fn reconciliation_without_change_is_not_delivered() {
        let mut tasks = launched("t");
        assert!(!tasks.updated(&status("t", TaskState::Staging)));
        assert!(tasks.updated(&status("t", TaskState::Running)));
        assert!(!tasks.updated(&status("t", TaskState::Running)));
        assert!(tasks.updated(&status("t", TaskState::Finished)));
        assert!(!tasks.updated(&status("t", TaskState::Lost)));
    }

    #[test]
    fn final_state_is_delivered_once() {
        let mut tasks = launched("t");
        assert!(tasks.updated(&status("t", TaskState::Finished)));
        for state in [TaskState::Running, TaskState::Finished] {
            let told = status("t", state).acknowledged_as(UpdateId::random());
            assert!(!tasks.updated(&told), "{state}");
        }
        let mut tasks = launched("t");
        assert!(tasks.updated(&status("t", TaskState::Lost)));
        assert!(tasks.updated(&status("t", TaskState::Running)), "lost tasks can reappear");
    }

    #[test]
    fn result_is_delivered_after_an_answer_without_it() {
        let answer = |state| {
            TaskStatus::new(id("t"), state, Source::Master, 0)
                .because(Reason::Reconciliation, "latest state")
        };
        let with = |state, data: &[u8]| TaskStatus {
            data: data.to_vec(),
            ..status("t", state).acknowledged_as(UpdateId::random())
        };
        for (state, data, delivered) in [
            (TaskState::Finished, &b"42"[..], true),
            (TaskState::Failed, b"", true),
            (TaskState::Finished, b"", false),
        ] {
            let mut tasks = launched("t");
            assert!(tasks.updated(&answer(state)));
            assert!(!tasks.updated(&answer(state)));
            assert!(!tasks.updated(&with(TaskState::Running, b"")));
            assert_eq!(tasks.updated(&with(state, data)), delivered, "{state}");
            assert!(!tasks.updated(&with(state, b"42")), "only once");
        }
    }

    #[test]
    fn update_is_not_delivered_after_its_copy() {
        for (state, reason) in [
            (TaskState::Dropped, Reason::Reconciliation),
            (TaskState::Dropped, Reason::AgentRestarted),
            (TaskState::Failed, Reason::ExecutorTerminated),
        ] {
            let mut tasks = launched("t");
            let copy = status("t", state).because(reason, "said by the agent");
            assert!(tasks.updated(&copy));
            assert!(!tasks.updated(&copy.acknowledged_as(UpdateId::random())), "{reason:?}");
        }
    }

    #[test]
    fn explicit_reconciliation_is_always_delivered() {
        let mut tasks = launched("t");
        assert!(tasks.updated(&status("t", TaskState::Running)));
        assert_eq!(tasks.asked(&[id("t")])[0].agent_id, AgentId::new("a").ok());
        assert!(tasks.updated(&status("t", TaskState::Running)));
        tasks.is_on(id("other"), AgentId::new("b").unwrap());
        let asked = tasks.asked(&[id("other")]);
        assert_eq!(asked[0].agent_id, AgentId::new("b").ok());
        tasks.all_asked();
        assert!(tasks.updated(&status("t", TaskState::Running)));
        assert!(tasks.updated(&status("t", TaskState::Failed)));
        tasks.asked(&[id("t")]);
        assert!(tasks.updated(&status("t", TaskState::Gone)));
    }

    #[test]
    fn reconciliation_is_repeated_with_growing_pauses() {
        let mut tasks = launched("t");
        let asked: Vec<_> = (1..=130).filter(|_| !tasks.tick().is_empty()).collect();
        assert_eq!(asked, [2, 6, 14, 30, 62, 94, 126]);
        assert!(tasks.is_waiting());
        tasks.updated(&status("t", TaskState::Running));
        assert!(!tasks.is_waiting());
    }

    #[test]
    fn kill_is_repeated_until_the_task_ends() {
        let mut tasks = launched("t");
        let kill = tasks.kill(id("t"), None);
        assert_eq!(kill.agent_id, AgentId::new("a").ok());
        assert_eq!(tasks.kills(), [kill]);
        tasks.updated(&status("t", TaskState::Killed));
        assert_eq!(tasks.kills(), []);
        tasks.kill(id("stranger"), None);
        assert_eq!(tasks.kills(), []);
    }
}
