//! Ending tasks, executors and frameworks.

use api::agent::TaskOf;
use api::executor::Executing;
use libproc::Pid;
use types::{ContainerId, ExecutorId, ExecutorKind, FrameworkId, Reason, Task, TaskId, TaskState};

use std::path::PathBuf;

use super::{Activity, AgentState, Container, ExecutorSlot, Outcome, Phase};
use crate::checkpoints::Key;
use crate::history::Completed;
use crate::life::{Input, Output};

/// How a task is to be killed.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Killing {
    /// The agent has no such task.
    Unknown,
    /// The task has ended or is about to. Its final update follows.
    Ending,
    /// These tasks were still queued and have been removed: the task and the rest of its group.
    Dequeued(Vec<TaskId>),
    /// The executor of this task alone has not registered yet: end its container, with this next
    /// step.
    Destroy(ContainerId, Option<Output>),
    /// The task is a command without an executor: end it.
    End(ContainerId),
    /// Ask the executor to kill the task.
    Tell(Pid<Executing>),
}

/// A container that has ended.
#[derive(Debug)]
pub(crate) struct Ended {
    pub(crate) framework_id: FrameworkId,
    pub(crate) executor_id: ExecutorId,
    pub(crate) kind: ExecutorKind,
    pub(crate) outcome: Option<Outcome>,
    /// Tasks that had not ended. Empty if the framework has been removed, since no updates are sent
    /// then.
    pub(crate) tasks: Vec<TaskId>,
    pub(crate) sandbox: PathBuf,
    /// Represents the executor, if it uses the HTTP API.
    pub(crate) stream: Option<Pid<Executing>>,
    /// What the agent was still doing for the container.
    pub(crate) activity: Activity,
}

impl AgentState {
    /// Decides how a task is killed, and records that it is being killed.
    pub(crate) fn kill(&mut self, of: &TaskOf) -> Killing {
        let Some(executor_id) = self.executor_of(of).map(|(id, _)| id.clone()) else {
            return Killing::Unknown;
        };
        let Some(executor) = self.executor_mut(&of.framework_id, &executor_id) else {
            return Killing::Unknown;
        };
        if executor.tasks.get(&of.task_id).is_none_or(|task| task.state.is_terminal()) {
            return Killing::Ending;
        }
        if let Some(names) = executor.unqueue(&of.task_id) {
            return Killing::Dequeued(names);
        }
        match (executor.phase(), &executor.process) {
            (Phase::Running, Some(process)) => Killing::Tell(process.clone()),
            (Phase::Running, None) if executor.command_only.is_some() => {
                Killing::End(executor.container_id.clone())
            }
            (Phase::Starting, _) if executor.info.kind != ExecutorKind::Command => {
                Killing::Dequeued(vec![of.task_id.clone()])
            }
            (Phase::Starting, _) => {
                let output = executor.life.step(Input::Kill);
                executor.outcome = Some(Outcome {
                    state: TaskState::Killed,
                    reason: Reason::TaskKilledDuringLaunch,
                    message: "Killed before its executor registered".to_owned(),
                });
                Killing::Destroy(executor.container_id.clone(), output)
            }
            (Phase::Running | Phase::Ending | Phase::Gone, _) => Killing::Ending,
        }
    }

    /// Records that a framework or an operator has requested to kill a task.
    pub(crate) fn note_kill(&mut self, of: &TaskOf) {
        let Some(executor_id) = self.executor_of(of).map(|(id, _)| id.clone()) else {
            return;
        };
        if let Some(executor) = self.find(&of.framework_id, &executor_id) {
            executor.killed.insert(of.task_id.clone());
        }
    }

    /// Returns whether a framework or an operator has requested to kill a task. False if only the stopping agent ends
    /// it.
    pub(crate) fn was_killed(&self, of: &TaskOf) -> bool {
        let executor = self.executor_of(of);
        executor.is_some_and(|(_, executor)| executor.killed.contains(&of.task_id))
    }

    /// Marks a framework as removed. Returns its containers, which must be ended.
    pub(crate) fn end_framework(&mut self, framework_id: &FrameworkId) -> Vec<ContainerId> {
        let Some(framework) = self.frameworks.get_mut(framework_id) else {
            return Vec::new();
        };
        framework.ending = true;
        self.changed.insert(Key::Framework(framework_id.clone()));
        let (mut living, mut exited) = (Vec::new(), Vec::new());
        for (executor_id, slot) in &framework.executors {
            match slot {
                ExecutorSlot::Living(container_id) => living.push(container_id.clone()),
                ExecutorSlot::Exited(_) => exited.push(executor_id.clone()),
            }
        }
        for executor_id in exited {
            self.remove_if_done(framework_id, &executor_id);
        }
        living
    }

    /// Removes a container that has exited or could not be started. The record of its executor
    /// remains until the updates of all tasks are acknowledged.
    pub(crate) fn ended(&mut self, container_id: &ContainerId) -> Option<Ended> {
        let container = self.containers.remove(container_id)?;
        self.changed.insert(container.key());
        let Container { framework_id, mut executor, activity } = container;
        executor.life.step(Input::Exited);
        executor.queued.clear();
        executor.held.clear();
        self.used -= &executor.info.resources;
        self.release_to_others(&framework_id, &std::mem::take(&mut executor.devices));
        let framework = self.frameworks.get_mut(&framework_id)?;
        let living = |task: &&Task| !task.state.is_terminal();
        let tasks = executor.tasks.values().map(Box::as_ref).filter(living);
        let tasks = match framework.ending {
            true => {
                tasks.for_each(|task| self.used -= &task.resources);
                Vec::new()
            }
            false => tasks.map(|task| task.task_id.clone()).collect(),
        };
        let executor_id = executor.info.executor_id.clone();
        let ended = Ended {
            tasks,
            kind: executor.info.kind,
            outcome: executor.outcome.clone(),
            sandbox: executor.sandbox.clone(),
            stream: executor.process.clone().filter(|_| executor.over_http),
            activity,
            framework_id,
            executor_id: executor_id.clone(),
        };
        let slot = ExecutorSlot::Exited(executor);
        framework.executors.insert(executor_id, slot);
        Some(ended)
    }

    /// Handles the acknowledgement of a task's final update.
    pub(crate) fn acknowledged(&mut self, of: &TaskOf) {
        let Some(framework) = self.frameworks.get_mut(&of.framework_id) else {
            return;
        };
        let Some(executor_id) = framework.tasks.remove(&of.task_id) else {
            return;
        };
        self.changed.insert(Key::Task(of.clone()));
        let slot = framework.executors.get_mut(&executor_id);
        let executor = slot.and_then(|slot| slot.executor_mut(&mut self.containers));
        let Some(executor) = executor else {
            return;
        };
        executor.settings.remove(&of.task_id);
        executor.killed.remove(&of.task_id);
        if let Some(task) = executor.tasks.remove(&of.task_id) {
            executor.remember(*task);
        }
        self.remove_if_done(&of.framework_id, &executor_id);
    }

    /// Moves an executor to the history if no update of its tasks is pending, and removes the
    /// framework with its last executor. Returns true if the framework was removed.
    pub(crate) fn remove_if_done(
        &mut self,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
    ) -> bool {
        let Some(framework) = self.frameworks.get_mut(framework_id) else {
            return false;
        };
        let is_done = |slot: &ExecutorSlot| match slot {
            ExecutorSlot::Living(_) => false,
            ExecutorSlot::Exited(executor) => executor.tasks.is_empty() || framework.ending,
        };
        if !framework.executors.get(executor_id).is_some_and(is_done) {
            return false;
        }
        self.changed.insert(Key::Framework(framework_id.clone()));
        let key = Key::Executor(framework_id.clone(), executor_id.clone());
        self.changed.insert(key);
        if let Some(ExecutorSlot::Exited(mut executor)) = framework.executors.remove(executor_id) {
            for (task_id, mut task) in std::mem::take(&mut executor.tasks) {
                framework.tasks.remove(&task_id);
                let of = TaskOf::new(framework_id, &task_id);
                self.changed.insert(Key::Task(of));
                if !task.state.is_terminal() {
                    task.state = TaskState::Killed; // killed with its framework
                }
                executor.remember(*task);
            }
            let completed = Completed::from(*executor);
            self.history.add(framework_id, &framework.info, completed);
        }
        let last = framework.executors.is_empty();
        if last {
            self.frameworks.remove(framework_id);
        }
        last
    }
}
