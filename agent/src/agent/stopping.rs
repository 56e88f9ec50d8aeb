//! Shutdown of an agent and of the executors that cannot outlive it.

use std::time::Duration;

use api::agent::Stop;
use api::executor::Shutdown;
use api::master::Unregister;
use libproc::prelude::*;
use types::{ContainerId, Reason, TaskState};

use crate::agent::Agent;
use crate::agent_state::{AgentState, Outcome};
use crate::launcher::Destroy;
use crate::status_updates::StatusUpdates;

/// Additional time for executors to exit after their grace period.
const SLACK: Duration = Duration::from_secs(2);

/// Whether the agent will return.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Leaving {
    /// Stop temporarily. The next agent continues with the tasks.
    ForNow,
    /// Leave the cluster and unregister. The next agent gets a new id.
    ForGood,
    /// The master has refused it.
    Refused,
    /// Its id belongs to another agent. It registers again with a new id when its containers have ended.
    ForNewId,
}

/// An agent that is shutting down.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Stopping {
    leaving: Leaving,
}

impl Stopping {
    /// Returns the reason that is reported for tasks that end with the agent.
    pub(crate) fn explanation(self) -> (Reason, &'static str) {
        match self.leaving {
            Leaving::ForNow => {
                (Reason::AgentDisconnected, "The agent was stopped, and the task cannot outlive it")
            }
            Leaving::ForGood => (Reason::AgentRemoved, "The agent leaves the cluster"),
            Leaving::Refused => (Reason::AgentRemoved, "The master has refused the agent"),
            Leaving::ForNewId => (Reason::AgentRemoved, "The agent has got a new id"),
        }
    }

    /// Returns the final state of tasks that end with the agent.
    pub(crate) fn final_state(self) -> TaskState {
        match self.leaving {
            Leaving::ForNow => TaskState::Lost,
            Leaving::ForGood | Leaving::Refused | Leaving::ForNewId => TaskState::Gone,
        }
    }

    /// Returns the outcome of tasks whose executor has not reported their end.
    pub(crate) fn outcome(self) -> Outcome {
        let (reason, message) = self.explanation();
        Outcome { state: self.final_state(), reason, message: message.to_owned() }
    }
}

impl Agent {
    /// Ends all executors that cannot outlive the agent, and then the agent.
    pub(crate) fn begin_to_stop(&mut self, leaving: Leaving, ctx: &mut Context<Self>) {
        if self.stopping.is_some() {
            return;
        }
        self.stopping = Some(Stopping { leaving });
        let mut longest = self.options.executor_shutdown_grace_period;
        for container_id in self.containers_to_end() {
            if let Some(executor) = self.state.executor_in(&container_id) {
                longest = longest.max(self.grace(executor));
            }
            self.shut_down(&container_id, ctx);
        }
        tracing::info!(?leaving, maximum = ?longest, "stopping");
        ctx.after(longest + SLACK, |agent, ctx| {
            // An agent that has got a new id continues.
            if agent.stopping.is_some() {
                agent.finish(ctx);
            }
        });
        self.stop_when_empty(ctx);
    }

    /// Returns whether containers that can outlive the agent do so.
    fn leaves_lasting(&self) -> bool {
        let for_now = self.stopping.is_none_or(|it| it.leaving == Leaving::ForNow);
        for_now && self.options.tasks_outlive_agent && self.checkpoints.last()
    }

    /// Returns the containers that end with the agent.
    fn containers_to_end(&self) -> Vec<ContainerId> {
        match self.leaves_lasting() {
            true => self.state.bound_and_lasting().0,
            false => self.state.containers(),
        }
    }

    pub(crate) fn stop_when_empty(&mut self, ctx: &mut Context<Self>) {
        if self.stopping.is_some()
            && self.state.is_empty_but_for(self.leaves_lasting())
            && !self.networks.is_busy()
        {
            self.finish(ctx);
        }
    }

    fn finish(&mut self, ctx: &mut Context<Self>) {
        let leaving = self.stopping.map(|stopping| stopping.leaving);
        if leaving == Some(Leaving::ForNewId) {
            return self.begin_anew(ctx);
        }
        // The next agent does not know these tasks, so their frameworks would never learn why they
        // ended.
        let mut ends = self.updates.unsent_ends();
        ends.retain(|end| !self.leaves_lasting() || !self.outlives(&end.framework_id));
        self.forward_now(ends, ctx);
        if let (Some(Leaving::ForGood), Some(agent_id)) = (leaving, self.info.id.clone()) {
            ctx.tell(&self.options.master, Unregister { agent_id });
        }
        match leaving {
            Some(Leaving::ForGood | Leaving::Refused) => {
                self.forwarding.end(&self.options.work_dir);
                self.names.remove_from_machine();
                self.forget_everything();
            }
            Some(Leaving::ForNow | Leaving::ForNewId) | None => {}
        }
        self.once_written(ctx, |_, ctx| ctx.terminate());
    }

    /// Forgets everything about the agent whose id this one had, and registers with a new id.
    fn begin_anew(&mut self, ctx: &mut Context<Self>) {
        self.forget_everything();
        self.stopping = None;
        self.draining = None;
        self.updates = StatusUpdates::restored(Vec::new());
        let former =
            std::mem::replace(&mut self.state, AgentState::new(self.info.resources.clone()));
        self.state.restore_holdings(former.holdings());
        self.state.offer_devices(&self.options.devices.offered);
        self.registration.attach(self.now_ms());
        self.set_alarm(ctx);
    }

    /// Ends remaining executors when the actor stops.
    pub(crate) fn abandon_executors(&mut self, ctx: &mut Context<Self>) {
        let lasting =
            if self.leaves_lasting() { self.state.bound_and_lasting().1 } else { Vec::new() };
        self.networks.leave(&self.state, &lasting);
        for container_id in self.containers_to_end() {
            let Some(executor) = self.state.executor_in(&container_id) else {
                continue;
            };
            let grace = self.grace(executor);
            if let Some(process) = &executor.process {
                ctx.tell(process, Shutdown {});
            }
            self.launch.destroy(container_id.as_str(), Destroy::After { grace });
        }
    }
}

impl Handler<Stop> for Agent {
    type Result = ();
    fn handle(&mut self, Stop { unregister }: Stop, ctx: &mut Context<Self>) {
        // Only the program that runs the agent may stop it, on its own node.
        if let Some(from) = ctx.sender() {
            return tracing::warn!(%from, "ignoring a stop request from another process");
        }
        let leaving = match unregister {
            true => Leaving::ForGood,
            false => Leaving::ForNow,
        };
        self.begin_to_stop(leaving, ctx);
    }
}
