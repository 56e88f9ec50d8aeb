//! Decides whether the resources of an ended task are freed, or [kept](allocator::Allocator::keep_room) for its
//! replacement.

use api::kept_room::{ANY_REQUEST, KEEP_ROOM_LABEL, KEPT_MAX};
use types::{AgentId, ExecutorId, FrameworkId, Priority, Resources, Task, TaskId, TaskState};

use crate::cluster::{Freed, Report, UsedBy};
use crate::process::MasterProcess;

/// Returns the name of the request that gets the room of a task. `None`: the room is not kept.
///
/// Others may have a right to the room of a preemptible task, and bookings rely on time limits.
fn replacement_of(task: &Task) -> Option<&str> {
    let name = task.labels.get(KEEP_ROOM_LABEL)?;
    let is_lasting =
        task.max_completion_time.is_none() && Priority::of(&task.labels) != Priority::Low;
    is_lasting.then_some(name)
}

impl MasterProcess {
    /// Frees or keeps the resources of a task whose agent has reported its end.
    pub(crate) fn vacate_task(&mut self, mut freed: Freed, id: &TaskId) {
        let task = self.cluster.framework(&freed.framework_id).and_then(|it| it.task(id));
        if task.is_some_and(|task| self.keep_room(&freed, task)) {
            freed.resources = Resources::new();
        }
        self.allocator_client.task_ended(freed, id);
    }

    /// Frees the resources of an executor, or keeps them with those of a task whose end is not acknowledged yet.
    pub(crate) fn vacate_executor(&mut self, freed: Freed, id: &ExecutorId) {
        let agent = self.cluster.agent(&freed.agent_id).into_iter();
        let is_kept = agent
            .flat_map(|agent| self.cluster.tasks_on(agent))
            .filter(|it| {
                it.framework_id == freed.framework_id && it.executor_id.as_ref() == Some(id)
            })
            .any(|task| self.keep_room(&freed, task));
        if !is_kept {
            self.allocator_client.recover(freed);
        }
    }

    /// Returns the tasks with the label whose end a reregistering agent reports for the first time.
    pub(crate) fn newly_ended(&self, report: &Report) -> Vec<(FrameworkId, TaskId)> {
        let ended =
            report.tasks().filter(|it| it.state.is_terminal() && replacement_of(it).is_some());
        let new = ended.filter(|task| {
            let framework = self.cluster.framework(&task.framework_id);
            framework.and_then(|it| it.task(&task.task_id)).is_none_or(|it| !it.state.is_terminal())
        });
        new.map(|task| (task.framework_id.clone(), task.task_id.clone())).collect()
    }

    /// Announces an agent whose report is merged, and keeps the room of its [newly ended](Self::newly_ended) tasks.
    pub(crate) fn announce_return(
        &mut self,
        id: &AgentId,
        mut used: UsedBy,
        ended: &[(FrameworkId, TaskId)],
    ) {
        let Some(agent) = self.cluster.agent(id).filter(|_| !ended.is_empty()) else {
            return self.announce_use(id, used);
        };
        let mut free = agent.info.resources.clone();
        used.values().flat_map(|roles| roles.values()).for_each(|it| free -= it);
        let mut kept = Vec::new();
        for task in ended.iter().filter_map(|(of, task)| self.cluster.framework(of)?.task(task)) {
            // An earlier master may have given the room to another task.
            if task.agent_id == *id
                && self.kept_for(task).is_some()
                && free.contains(&task.resources)
            {
                free -= &task.resources;
                // The room is announced as used, because a round can run before the next message.
                let roles = used.entry(task.framework_id.clone()).or_default();
                *roles.entry(task.role.clone()).or_default() += &task.resources;
                kept.push(task.clone());
            }
        }
        self.announce_use(id, used);
        for task in &kept {
            self.keep_room(&Freed::of(task), task);
        }
    }

    /// Returns true if the room of a task is kept after its end.
    pub(crate) fn keeps_room(&self, framework_id: &FrameworkId, id: &TaskId) -> bool {
        let task = self.cluster.framework(framework_id).and_then(|it| it.task(id));
        task.and_then(replacement_of).is_some()
    }

    /// Tells the allocator that a framework has handled the end of a task whose room is kept.
    pub(crate) fn acknowledge_end(&self, framework_id: FrameworkId, id: TaskId) {
        self.allocator_client.visit(move |process, ctx| {
            process.change(|allocator, _| allocator.acknowledge_end(&framework_id, id), ctx);
        });
    }

    /// Returns the name of the request for which the room of an ended task is kept. `None`: the room is freed.
    fn kept_for<'a>(&self, task: &'a Task) -> Option<&'a str> {
        let name = replacement_of(task).filter(|_| self.allocator_client.is_open())?;
        // A framework would otherwise pass the room along its whole backlog.
        let runs_services = self.cluster.framework(&task.framework_id)?.runs_services();
        (task.state != TaskState::Finished || runs_services).then_some(name)
    }

    /// Keeps resources for the replacement of a task. Returns false if the caller has to free them instead.
    fn keep_room(&self, freed: &Freed, task: &Task) -> bool {
        let Some(name) = self.kept_for(task) else { return false };
        let request = (name != ANY_REQUEST).then(|| name.to_owned());
        let (kept, id) = (freed.clone().into(), task.task_id.clone());
        self.allocator_client.visit(move |process, ctx| {
            process.change(
                |it, now_ms| it.keep_room(kept, id, request.as_deref(), KEPT_MAX, now_ms),
                ctx,
            );
        });
        true
    }
}
