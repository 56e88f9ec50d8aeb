//! Requests of operators to deactivate, drain and reactivate agents, and to mark them gone.

use allocator::Command;
use api::agent::Refused;
use api::master::OperatorChange;
use libproc::env::unix_ms;
use libproc::prelude::*;
use types::{AgentId, DrainConfig, OperationState, Reason, TaskState};

use crate::agents::transitions::{Conflict, Ticket, Transition};
use crate::audit::Done;
use crate::cluster::{Deactivation, Drain};
use crate::operators::change_error::ChangeError;
use crate::process::MasterProcess;
use crate::registry::Operation;
use crate::tasks::status::Word;

impl MasterProcess {
    /// Deactivates an agent: it is no longer offered, but its tasks continue.
    pub(crate) fn deactivate_agent(
        &mut self,
        id: AgentId,
        set: OperatorChange,
        done: Done,
        ctx: &mut Context<Self>,
    ) {
        if !self.knows_agent(&id) {
            return done.finish(Err(ChangeError::UnknownAgent));
        }
        let operation = Operation::Deactivate { agent_id: id.clone(), set: set.clone() };
        self.store(operation, done, ctx, move |this, ctx| {
            if !this.refresh_awaited(&id) {
                this.withdraw(&id, ctx);
                this.cluster.deactivate(&id, set);
            }
            Ok(())
        });
    }

    /// Drains an agent: it is no longer offered, and its tasks are replaced or killed.
    pub(crate) fn drain_agent(
        &mut self,
        id: AgentId,
        config: DrainConfig,
        set: OperatorChange,
        done: Done,
        ctx: &mut Context<Self>,
    ) {
        if !self.knows_agent(&id) {
            return done.finish(Err(ChangeError::UnknownAgent));
        }
        if self.transitions.of(&id) == Some(Transition::MarkingGone) {
            return done.finish(Err(ChangeError::BecomesGone));
        }
        let since_ms = unix_ms();
        let operation =
            Operation::Drain { agent_id: id.clone(), config, set: set.clone(), since_ms };
        self.store(operation, done, ctx, move |this, ctx| {
            if this.refresh_awaited(&id) {
                return Ok(()); // it is told when it reregisters
            }
            this.withdraw(&id, ctx);
            let drain = Some(Drain { config, since_ms, drained: false });
            this.cluster.set_deactivation(&id, Deactivation { drain, set });
            this.tell_to_drain(&id, ctx);
            this.look_after_drain(&id, ctx);
            Ok(())
        });
    }

    /// Reactivates an agent that was deactivated or drained. This also cancels a drain that still
    /// waits for frameworks to empty the agent.
    pub(crate) fn reactivate_agent(&mut self, id: AgentId, done: Done, ctx: &mut Context<Self>) {
        let awaited = self.recovered.get(&id);
        let awaited = awaited.and_then(|record| record.deactivation.as_ref());
        match self.cluster.deactivation(&id).or(awaited) {
            None => return done.finish(Err(ChangeError::NotDeactivated)),
            Some(deactivation) if deactivation.is_draining() && self.vacating(&id).is_empty() => {
                return done.finish(Err(ChangeError::Draining));
            }
            Some(_) => {}
        }
        let operation = Operation::Reactivate(id.clone());
        self.store(operation, done, ctx, move |this, _| {
            this.cluster.reactivate(&id);
            if this.refresh_awaited(&id) {
                return Ok(());
            }
            let agent = this.cluster.agent(&id).ok_or(ChangeError::AgentRemoved)?;
            if this.cluster.is_active(agent) {
                this.allocator_client.send(Command::ActivateAgent(id));
            }
            Ok(())
        });
    }

    /// Marks an agent as gone: its tasks are gone, and it cannot register again.
    pub(crate) fn mark_agent_gone(&mut self, id: AgentId, done: Done, ctx: &mut Context<Self>) {
        if self.cluster.is_gone(&id) {
            return done.finish(Ok(()));
        }
        if !self.knows_agent(&id) && self.transitions.of(&id).is_none() {
            return done.finish(Err(ChangeError::AgentNotFound(id)));
        }
        match self.transitions.begin(self.key_of(&id), Transition::MarkingGone) {
            Ok(begun) => self.store_gone(id, begun.ticket, done, ctx),
            Err(Conflict(Transition::MarkingGone)) => {
                done.finish(Err(ChangeError::AlreadyBecomesGone(id)))
            }
            Err(_) => done.finish(Err(ChangeError::InTransition(id))),
        }
    }

    /// Stores that an agent is gone, and then removes it.
    pub(super) fn store_gone(
        &mut self,
        id: AgentId,
        ticket: Ticket,
        done: Done,
        ctx: &mut Context<Self>,
    ) {
        let operation = Operation::MarkGone { agent_id: id.clone(), since_ms: unix_ms() };
        let stored = self.registrar.apply(operation);
        ctx.defer(stored, move |this, outcome, ctx| {
            this.transitions.end(ticket);
            if let Err(error) = outcome {
                return done.finish(Err(error.into()));
            }
            this.agent_is_gone(&id, ctx);
            done.finish(Ok(()));
        });
    }

    fn agent_is_gone(&mut self, id: &AgentId, ctx: &mut Context<Self>) {
        let message = "Agent has been marked gone";
        self.cluster.remember_gone(id);
        let word = Word {
            state: TaskState::GoneByOperator,
            reason: Reason::AgentRemovedByOperator,
            message,
            at_ms: unix_ms(),
        };
        if let Some(agent) = self.cluster.agent(id) {
            let reason = message.to_owned();
            ctx.tell(&agent.pid, Refused::because(reason));
            self.metrics.agents_removed += 1;
            return self.leave_behind(id, word, ctx);
        }
        if self.recovered.remove(id).is_some() {
            self.metrics.agents_removed += 1;
            self.awaited.removed();
            return self.awaited_agent_failed(id, ctx);
        }
        self.give_up_conversions(id, OperationState::GoneByOperator, ctx);
        self.routing.invalidate();
        for (framework_id, status) in self.cluster.give_up_unreachable(id, word) {
            self.metrics.ended(&framework_id, status.state, status.source, status.reason);
            self.task_updated(&framework_id, &status, status.state);
            self.update(&framework_id, status, ctx);
        }
        self.debug_check_invariants();
    }

    /// Rescinds the offers of an agent, and stops offering it.
    pub(crate) fn withdraw(&mut self, id: &AgentId, ctx: &Context<Self>) {
        self.rescind_agent_offers(id, ctx);
        self.allocator_client.send(Command::DeactivateAgent(id.clone()));
    }
}
