//! Draining: ends tasks at the request of an operator, and accepts no new ones until then.

use api::agent::{Drain, KillTask, TaskOf};
use libproc::env;
use libproc::prelude::*;
use types::{DrainConfig, FrameworkCapability, FrameworkId, KillPolicy, Reason};
use types::{TaskState, TaskStatus};

use crate::agent::Agent;
use crate::drain::{Draining, blame, shortened};

impl Agent {
    fn drain(&mut self, config: DrainConfig, spared: Vec<FrameworkId>, ctx: &mut Context<Self>) {
        let frameworks = self.state.frameworks();
        let frameworks = frameworks.filter(|(id, _)| !spared.contains(id));
        let executors = frameworks.flat_map(|(_, framework)| self.state.executors_of(framework));
        let tasks: Vec<(TaskOf, Option<KillPolicy>)> = executors
            .flat_map(|executor| executor.tasks.values())
            .map(|task| {
                let kill_policy = shortened(task.kill_policy, config.max_grace_period);
                (TaskOf::from(&**task), kill_policy)
            })
            .collect();
        tracing::info!(tasks = tasks.len(), ?config, "draining");
        if tasks.is_empty() {
            return; // the master detects this itself
        }
        self.draining = Some(Draining { config, since_ms: env::unix_ms(), spared });
        self.agent_changed();
        for (of, kill_policy) in tasks {
            let TaskOf { framework_id, task_id } = of;
            let kill = KillTask { framework_id, task_id, kill_policy };
            self.kill_task(kill, ctx);
        }
    }

    /// Ends the drain when the last task to kill has ended and been acknowledged. New tasks are
    /// accepted from then on.
    pub(crate) fn end_drain_when_empty(&mut self) {
        let Some(draining) = &self.draining else {
            return;
        };
        let busy = {
            let frameworks = self.state.frameworks();
            let mut frameworks = frameworks.filter(|(id, _)| !draining.spared.contains(id));
            frameworks.any(|(_, framework)| {
                let mut executors = self.state.executors_of(framework);
                executors.any(|executor| !executor.tasks.is_empty())
            })
        };
        if !busy {
            self.draining = None;
            self.agent_changed();
            tracing::info!("drained");
        }
    }

    /// Explains why a task is killed if its agent is draining or shutting down. Otherwise, only the
    /// signal would be reported.
    pub(crate) fn explain_kill(&self, of: &TaskOf, status: &mut TaskStatus) {
        if !matches!(status.state, TaskState::Killing | TaskState::Killed) {
            return;
        }
        let draining = self.draining.as_ref();
        let draining = draining.filter(|it| !it.spared.contains(&of.framework_id));
        let Some(draining) = draining else {
            if let (Some(stopping), None) = (&self.stopping, status.reason)
                && !self.state.was_killed(of)
            {
                let (reason, text) = stopping.explanation();
                blame(status, reason, text);
                if status.state == TaskState::Killed {
                    // Schedulers would take TASK_KILLED for their own request, and not start the task again.
                    status.state = stopping.final_state();
                }
            }
            return;
        };
        blame(status, Reason::AgentDraining, "The agent is draining");
        let framework = self.state.framework(&of.framework_id);
        let aware = framework
            .is_some_and(|framework| framework.info.has(FrameworkCapability::PartitionAware));
        if draining.config.mark_gone && aware && status.state == TaskState::Killed {
            status.state = TaskState::GoneByOperator;
        }
    }
}

impl Handler<Drain> for Agent {
    type Result = ();
    fn handle(&mut self, Drain { config, spared }: Drain, ctx: &mut Context<Self>) {
        if self.obeys(ctx) {
            self.drain(config, spared, ctx);
        }
    }
}
