//! Tasks for a running executor that are held back until their files and images are available.

use api::agent::TaskOf;
use api::executor::Executing;
use libproc::Pid;
use types::{ContainerId, ExecutorId, FrameworkId, FrameworkInfo, TaskId};

use super::{AgentState, Batch, Executor, Phase};
use crate::checkpoints::Key;

/// Tasks that can be sent to their executor.
#[derive(Debug)]
pub(crate) struct Released {
    pub(crate) framework_id: FrameworkId,
    pub(crate) executor_id: ExecutorId,
    pub(crate) process: Pid<Executing>,
    pub(crate) batch: Batch,
}

impl Executor {
    /// Removes the queued batch that contains a task. Returns the ids of all its tasks.
    pub(crate) fn unqueue(&mut self, task_id: &TaskId) -> Option<Vec<TaskId>> {
        let mut queued = self.queued.iter();
        let at = queued.position(|(_, batch)| batch.has(task_id))?;
        let (number, batch) = self.queued.remove(at)?;
        self.held.remove(&number);
        let names = batch.tasks().iter().map(|task| task.task_id.clone());
        Some(names.collect())
    }
}

impl AgentState {
    /// Returns the framework of a container.
    pub(crate) fn framework_info(&self, container_id: &ContainerId) -> Option<&FrameworkInfo> {
        let container = self.containers.get(container_id)?;
        let framework = self.frameworks.get(&container.framework_id)?;
        Some(&framework.info)
    }

    /// Releases a batch whose files and images are available. Returns it if the executor is
    /// registered; otherwise the batch stays queued until then.
    pub(crate) fn release(&mut self, container_id: &ContainerId, batch: u64) -> Option<Released> {
        for of in self.tasks_of_batch(container_id, batch) {
            self.changed.insert(Key::Task(of));
        }
        let container = self.containers.get_mut(container_id)?;
        let executor = &mut container.executor;
        executor.held.remove(&batch);
        let process = executor.process.clone();
        let process = process.filter(|_| executor.phase() == Phase::Running)?;
        let mut queued = executor.queued.iter();
        let at = queued.position(|(number, _)| *number == batch)?;
        let (_, batch) = executor.queued.remove(at)?;
        Some(Released {
            executor_id: executor.info.executor_id.clone(),
            framework_id: container.framework_id.clone(),
            process,
            batch,
        })
    }

    /// Returns the tasks of a waiting batch.
    pub(crate) fn tasks_of_batch(&self, container_id: &ContainerId, batch: u64) -> Vec<TaskOf> {
        let Some(container) = self.containers.get(container_id) else {
            return Vec::new();
        };
        let queued = container.executor.queued.iter();
        let tasks = queued.filter(|(number, _)| *number == batch);
        let tasks = tasks.flat_map(|(_, batch)| batch.tasks());
        tasks.map(|task| TaskOf::new(&container.framework_id, &task.task_id)).collect()
    }

    /// Returns all tasks that wait for files or images.
    pub(crate) fn held_tasks(&self) -> Vec<TaskOf> {
        let mut held = Vec::new();
        for container_id in self.containers() {
            let batches = &self.containers[&container_id].executor.held;
            for batch in batches {
                held.extend(self.tasks_of_batch(&container_id, *batch));
            }
        }
        held
    }
}
