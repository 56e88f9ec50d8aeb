//! Container settings of an executor and its tasks.

use mesos_api::convert::UsedSecrets;
use small_code::SortedMap;
use types::{ExecutorInfo, ExecutorKind, Opaque, TaskId};

use crate::containerizer::{ContainerRequest, Demand, Requirement};

/// Container settings of an executor and its tasks. Frameworks specify them through the public API,
/// so they are part of the opaque data of a task. They are decoded once, when it is admitted.
#[derive(Debug, Default)]
pub(crate) struct ContainerSettings {
    /// Settings of the executor's container. For a command, those of its task. `None`: not
    /// specified.
    own: Option<Box<ContainerRequest>>,
    /// Settings of the tasks in groups that have a container in that of their executor.
    tasks: SortedMap<TaskId, ContainerRequest>,
}

impl ContainerSettings {
    pub(super) fn new(info: &ExecutorInfo) -> ContainerSettings {
        let own = match info.kind {
            ExecutorKind::Command => None, // added with its task
            ExecutorKind::Default | ExecutorKind::Custom => ContainerRequest::of_executor(info),
        };
        ContainerSettings { own: own.map(Box::new), tasks: SortedMap::new() }
    }

    /// Adds the settings of a task. Executors of frameworks decode those of their tasks themselves.
    pub(super) fn add(&mut self, kind: ExecutorKind, task_id: &TaskId, opaque: &Opaque) {
        match kind {
            ExecutorKind::Command => self.own = ContainerRequest::of_task(opaque).map(Box::new),
            ExecutorKind::Default => {
                let request = ContainerRequest::of_task(opaque);
                let request = request.map(|request| (task_id.clone(), request));
                self.tasks.extend(request);
            }
            ExecutorKind::Custom => {}
        }
    }

    pub(super) fn remove(&mut self, task_id: &TaskId) {
        self.tasks.remove(task_id);
    }

    /// Returns the secrets of the executor, without those of its tasks. `None`: it uses none.
    pub(crate) fn secrets(&self) -> Option<&UsedSecrets> {
        used(self.own()?)
    }

    /// Returns the secrets of a task in a group. `None`: it uses none.
    pub(crate) fn secrets_of_task(&self, task_id: &TaskId) -> Option<&UsedSecrets> {
        used(self.of_task(task_id)?)
    }

    /// Returns the settings of the executor's container. `None`: not specified.
    pub(crate) fn own(&self) -> Option<&ContainerRequest> {
        self.own.as_deref()
    }

    /// Returns what the executor and its tasks require of their container.
    pub(crate) fn requirement(&self, demand: &Demand) -> Requirement {
        Requirement::of(self.all(), demand)
    }

    /// Returns the settings of a task in a group. `None`: it shares the container of its executor.
    pub(crate) fn of_task(&self, task_id: &TaskId) -> Option<&ContainerRequest> {
        self.tasks.get(task_id)
    }

    /// Returns the number of root file systems that the executor and its tasks have from images.
    pub(crate) fn images(&self) -> usize {
        self.all().filter(|request| request.image.is_some()).count()
    }

    /// Returns whether a task in a group has its own image.
    pub(crate) fn has_image(&self, task_id: &TaskId) -> bool {
        let request = self.of_task(task_id);
        request.is_some_and(|request| request.image.is_some())
    }

    /// Returns the settings of the executor and of its tasks.
    pub(crate) fn all(&self) -> impl Iterator<Item = &ContainerRequest> {
        self.own().into_iter().chain(self.tasks.values())
    }
}

fn used(request: &ContainerRequest) -> Option<&UsedSecrets> {
    Some(&request.secrets).filter(|secrets| !secrets.is_empty())
}
