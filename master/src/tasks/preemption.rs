//! Tells the allocator which tasks run, and stops those that it has chosen to make room for others.
//!
//! The framework of a stopped task receives TASK_KILLED with the reason `CONTAINER_PREEMPTED`, and can start it again
//! elsewhere.

use allocator::{Command, Stop, TaskEntry};
use api::agent::TaskOf;
use libproc::env::unix_ms;
use libproc::prelude::*;
use small_code::{SortedMap, SortedSet};
use types::{ACCOUNT_LABEL, FrameworkId, GANG_LABEL, Priority, Reason, Task, TaskId};
use types::{AgentId, TaskState, TaskStatus};

use crate::cluster::Agent;
use crate::offers::allocator_process::Stopping;
use crate::process::MasterProcess;
use crate::schedulers::from_scheduler::KilledBy;

/// Tasks that are being stopped, with the reasons for their frameworks.
#[derive(Debug, Default)]
pub(crate) struct Preemptions(SortedMap<TaskOf, (Reason, String)>);

impl Preemptions {
    /// Adds the reason to the status of a task that was stopped.
    pub(crate) fn explain(&self, framework_id: &FrameworkId, status: TaskStatus) -> TaskStatus {
        let is_end = matches!(status.state, TaskState::Killing | TaskState::Killed);
        if self.0.is_empty() || !is_end || status.reason.is_some() {
            return status;
        }
        match self.0.get(&TaskOf::new(framework_id, &status.task_id)) {
            Some((reason, why)) => status.because(*reason, why.clone()),
            None => status,
        }
    }
}

/// Describes a task for the allocator. Its time limit begins with its first report.
pub(crate) fn entry_of(task: &Task) -> TaskEntry {
    let (framework, id) = (task.framework_id.clone(), task.task_id.clone());
    let entry = TaskEntry::new(framework, id, task.role.clone(), task.resources.clone());
    TaskEntry {
        priority: Priority::of(&task.labels),
        account: task.labels.get(ACCOUNT_LABEL).map(str::to_owned),
        gang: task.labels.get(GANG_LABEL).map(str::to_owned),
        age_ms: task.started_ms().map_or(0, |started_ms| unix_ms().saturating_sub(started_ms)),
        time_limit: task.max_completion_time,
        grace_period: task.kill_policy.map_or(entry.grace_period, |policy| policy.grace_period),
        ..entry
    }
}

impl Handler<Stopping> for MasterProcess {
    type Result = ();
    fn handle(&mut self, Stopping { seen, stops }: Stopping, ctx: &mut Context<Self>) {
        self.forget_stopped_tasks();
        for stop in stops {
            // The allocator has forgotten its decision if the agent has reregistered since.
            if self.cluster.agent(&stop.agent).is_some_and(|agent| agent.announced <= seen) {
                self.stop(stop, ctx);
            }
        }
        self.debug_check_invariants();
    }
}

impl MasterProcess {
    /// Tells the allocator when the time limit of a task has begun, if a status is its first one.
    pub(crate) fn note_start(&mut self, framework_id: &FrameworkId, task_id: &TaskId) {
        let task = self.cluster.framework(framework_id).and_then(|it| it.task(task_id));
        let is_first =
            |task: &&Task| task.max_completion_time.is_some() && task.statuses.len() == 1;
        if let Some(task) = task.filter(is_first) {
            self.allocator_client.send(Command::AddTask(task.agent_id.clone(), entry_of(task)));
        }
    }

    /// Removes the reasons for tasks that have ended.
    pub(crate) fn forget_stopped_tasks(&mut self) {
        let cluster = &self.cluster;
        self.preemptions.0.retain(|of, _| {
            cluster.framework(&of.framework_id).is_some_and(|it| it.may_run(&of.task_id))
        });
    }

    /// Kills a task. Its framework receives the reason with the last status.
    pub(crate) fn stop_task(
        &mut self,
        (of, agent): (TaskOf, AgentId),
        why: (Reason, String),
        ctx: &Context<Self>,
    ) {
        self.preemptions.0.insert(of.clone(), why);
        self.kill(&of.framework_id, of.task_id, Some(agent), None, KilledBy::Master, ctx);
    }

    fn stop(&mut self, stop: Stop, ctx: &mut Context<Self>) {
        let Stop { framework, request, agent, tasks, offers } = stop;
        tracing::info!(%framework, %request, %agent, stopped = tasks.len(), "making room");
        let open = self.cluster.agent(&agent).into_iter().flat_map(Agent::offers);
        let open = open.filter_map(|id| self.cluster.offer(id)).filter(|offer| {
            let is_own = offer.request.as_ref().is_some_and(|it| it.request == request);
            offers.contains(&offer.framework_id) && !(is_own && offer.framework_id == framework)
        });
        let open = open.map(|offer| offer.id.clone()).collect::<SortedSet<_>>();
        self.rescind(&open, ctx);
        let name = self.cluster.framework(&framework).map(|it| &it.info.name);
        let owner = name.filter(|name| **name != request).map(|name| format!(" of {name}"));
        let why = format!("Stopped to make room for {request}{}", owner.unwrap_or_default());
        for (framework_id, task_id) in tasks {
            let task = self.cluster.framework(&framework_id).and_then(|it| it.task(&task_id));
            if task.is_some_and(|it| !it.state.is_terminal() && it.state != TaskState::Killing) {
                let task = (TaskOf::new(&framework_id, &task_id), agent.clone());
                self.stop_task(task, (Reason::ContainerPreempted, why.clone()), ctx);
            }
        }
    }
}
