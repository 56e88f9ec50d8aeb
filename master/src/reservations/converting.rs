//! Changes of reservations and volumes by frameworks: applied here at once, then by the agent, which confirms them.
//!
//! If master and agent disagree afterwards, the agent registers again, and its resources replace those that the master
//! knows.

use std::sync::Arc;

use allocator::Command;
use api::agent::{Agenting, Ping};
use api::master::{ConversionOutcome, Converted, ReconcileOperations, ReportHoldings};
use api::scheduler::UpdateOperation;
use libproc::prelude::*;
use types::{AgentId, Conversion, FrameworkId, Operation, OperationId};
use types::{OperationState, OperationStatus, Resources};

use crate::cluster::Freed;
use crate::operators::change_error::ChangeError;
use crate::process::MasterProcess;
use crate::registry;
use crate::reservations::operations::PendingOperation;

/// An operation of a framework that is rejected.
#[derive(Debug)]
pub(crate) struct RefusedOperation {
    /// Name of the operation in the API.
    pub(crate) operation: &'static str,
    pub(crate) why: String,
    pub(crate) id: Option<OperationId>,
}

impl MasterProcess {
    /// Applies a valid operation of a framework to resources that it was offered.
    pub(crate) fn convert(
        &mut self,
        from: Freed,
        (operation, conversion): (Operation, Conversion),
        id: Option<OperationId>,
        ctx: &Context<Self>,
    ) {
        let Freed { framework_id, agent_id, .. } = from.clone();
        self.cluster.convert(&agent_id, &conversion);
        let command = Command::Convert(from.into(), conversion.clone());
        self.allocator_client.send(command);
        let pending = PendingOperation {
            agent_id,
            framework_id: Some(framework_id),
            id,
            operation,
            conversion,
            done: None,
        };
        self.request_conversion(pending, ctx);
    }

    /// Sends an operation to its agent.
    pub(crate) fn request_conversion(&mut self, pending: PendingOperation, ctx: &Context<Self>) {
        let Some(pid) = self.cluster.agent(&pending.agent_id).map(|agent| agent.pid.clone()) else {
            return;
        };
        tracing::info!(agent = %pending.agent_id, framework = ?pending.framework_id,
            operation = pending.operation.name(), resources = %pending.conversion.converted, "operation accepted");
        let number = self.operations.add(pending);
        if let Some(pending) = self.operations.get(number) {
            ctx.tell(&pid, pending.request(number, false));
        }
    }

    /// Rejects an operation of a framework.
    pub(crate) fn refuse_operation(
        &mut self,
        framework_id: &FrameworkId,
        agent_id: Option<&AgentId>,
        refused: RefusedOperation,
        ctx: &Context<Self>,
    ) {
        let RefusedOperation { operation, why, id } = refused;
        tracing::info!(framework = %framework_id, operation, why, "operation refused");
        self.metrics.operations.add(operation, OperationState::Error);
        let Some(operation_id) = id else {
            return;
        };
        let status = OperationStatus {
            operation_id,
            state: OperationState::Error,
            message: Some(why),
            agent_id: agent_id.cloned(),
            converted: Resources::new(),
        };
        self.tell_status(framework_id, status, ctx);
    }

    /// Sends the final status of an operation to its framework, and remembers it for reconciliation.
    fn tell_status(
        &mut self,
        framework_id: &FrameworkId,
        status: OperationStatus,
        ctx: &Context<Self>,
    ) {
        let Some(framework) = self.cluster.framework(framework_id) else {
            return;
        };
        if framework.is_active() {
            self.send_to(framework, UpdateOperation { status: status.clone() }, ctx);
        } else {
            self.operations.postpone(framework_id.clone(), status.clone());
        }
        self.operations.remember(framework_id.clone(), status);
    }

    /// Handles the outcome of an operation.
    fn finish_conversion(
        &mut self,
        mut pending: PendingOperation,
        (state, message): (OperationState, Option<String>),
        ctx: &Context<Self>,
    ) {
        self.metrics.operations.add(pending.operation.name(), state);
        if let Some(done) = pending.done.take() {
            done.finish(match (state, &message) {
                (OperationState::Finished, _) => Ok(()),
                (_, Some(message)) => Err(ChangeError::NotConverted(message.clone())),
                (_, None) => Err(ChangeError::AgentAway(pending.agent_id.clone())),
            });
        }
        if let Some((framework_id, status)) = pending.status(state, message) {
            self.tell_status(&framework_id, status, ctx);
        }
    }

    /// Takes over what a reregistering agent reports about operations. It is asked about others, which can have arrived
    /// since then.
    pub(crate) fn settle_conversions(
        &mut self,
        agent_id: &AgentId,
        outcomes: Vec<ConversionOutcome>,
        ctx: &Context<Self>,
    ) {
        for (number, pending) in self.operations.take_of(agent_id) {
            if let Some(outcome) = outcomes.iter().find(|outcome| outcome.number == number) {
                self.finish_conversion(pending, result_of(outcome), ctx);
                continue;
            }
            if let Some(agent) = self.cluster.agent(agent_id) {
                ctx.tell(&agent.pid, pending.request(number, true));
            }
            self.operations.put_back(number, pending);
        }
        self.operations.recall(agent_id, outcomes);
    }

    /// Handles the operations of an agent that was lost or removed. If it can return, those with an id wait for it.
    pub(crate) fn give_up_conversions(
        &mut self,
        agent_id: &AgentId,
        state: OperationState,
        ctx: &Context<Self>,
    ) {
        for (number, mut pending) in self.operations.take_of(agent_id) {
            if state.is_terminal() || pending.id.is_none() {
                self.finish_conversion(pending, (state, None), ctx);
                continue;
            }
            let told = pending.status(state, None);
            if let Some((framework_id, status)) = told
                && let Some(framework) = self.cluster.framework(&framework_id)
            {
                self.send_to(framework, UpdateOperation { status }, ctx);
            }
            pending.done = None;
            self.operations.put_back(number, pending);
        }
    }

    /// Stores the resources of an agent, to show its reservations and volumes while it is away. If this is lost, the
    /// agent reports them again.
    pub(crate) fn store_holdings(&mut self, agent_id: &AgentId) {
        let agent = self.cluster.agent(agent_id);
        if let Some(agent) = agent.filter(|agent| self.is_present(agent)) {
            drop(self.registrar.apply(registry::Operation::MarkReachable {
                info: agent.info.clone(),
                upid: agent.pid.upid().clone(),
            }));
        }
    }
}

/// Returns the final state of an operation, and the reason if it has failed.
fn result_of(outcome: &ConversionOutcome) -> (OperationState, Option<String>) {
    let state = match (&outcome.error, outcome.dropped) {
        (None, _) => OperationState::Finished,
        (Some(_), false) => OperationState::Failed,
        (Some(_), true) => OperationState::Dropped,
    };
    (state, outcome.error.clone())
}

impl Handler<Converted> for MasterProcess {
    type Result = ();
    fn handle(&mut self, message: Converted, ctx: &mut Context<Self>) {
        let Converted { agent_id, outcome, total } = message;
        if !self.authorize_agent(&agent_id, "Converted", ctx) {
            return;
        }
        let failed = outcome.error.is_some() && !outcome.dropped;
        if let Some(pending) = self.operations.take(outcome.number) {
            self.finish_conversion(pending, result_of(&outcome), ctx);
        }
        if self.operations.has_pending(&agent_id) && !failed {
            return; // later answers show whether both agree
        }
        let known = self.cluster.agent(&agent_id);
        if failed || known.is_some_and(|agent| agent.info.resources != total) {
            tracing::warn!(agent = %agent_id, %total, "agent and master disagree about its resources");
            ctx.reply::<Agenting, _>(Ping { registered: false });
            return;
        }
        self.store_holdings(&agent_id);
    }
}

impl Handler<ReportHoldings> for MasterProcess {
    type Result = ();
    fn handle(&mut self, message: ReportHoldings, ctx: &mut Context<Self>) {
        let ReportHoldings { agent_id, holdings } = message;
        if !self.authorize_agent(&agent_id, "ReportHoldings", ctx) {
            return;
        }
        if let Some(agent) = self.cluster.agent_mut(&agent_id) {
            agent.holdings = Arc::new(holdings);
        }
        self.holdings_reported(&agent_id, ctx);
    }
}

impl Handler<ReconcileOperations> for MasterProcess {
    type Result = ();
    fn handle(&mut self, message: ReconcileOperations, ctx: &mut Context<Self>) {
        let ReconcileOperations { framework_id, operations } = message;
        let caller = ctx.sender().cloned();
        let authorized =
            self.authorize_framework(&framework_id, "ReconcileOperations", caller.as_ref(), ctx);
        if authorized.is_none() {
            return;
        }
        let mut statuses = Vec::new();
        if operations.is_empty() {
            statuses = self.operations.statuses_of(&framework_id);
        }
        for asked in operations {
            let agent_id = asked.agent_id.as_ref();
            let known = (&framework_id, &asked.operation_id);
            statuses.push(self.operation_status(known, agent_id));
        }
        let Some(framework) = self.cluster.framework(&framework_id) else {
            return;
        };
        for status in statuses {
            self.send_to(framework, UpdateOperation { status }, ctx);
        }
    }
}

impl MasterProcess {
    /// Returns the status of an operation. If it is not known, that depends on the agent.
    pub(crate) fn operation_status(
        &self,
        (framework_id, operation_id): (&FrameworkId, &OperationId),
        agent_id: Option<&AgentId>,
    ) -> OperationStatus {
        if let Some(mut known) = self.operations.status(framework_id, operation_id) {
            let agent_id = known.agent_id.as_ref();
            let is_lost = agent_id.is_some_and(|id| self.cluster.unreachable_agent(id).is_some());
            if is_lost && known.state == OperationState::Pending {
                known.state = OperationState::Unreachable;
            }
            return known;
        }
        let (state, text) = self.unknown_operation(agent_id);
        OperationStatus {
            operation_id: operation_id.clone(),
            state,
            message: Some(text.to_owned()),
            agent_id: agent_id.cloned(),
            converted: Resources::new(),
        }
    }

    /// Returns the state of an operation that this master does not know.
    pub(crate) fn unknown_operation(
        &self,
        agent_id: Option<&AgentId>,
    ) -> (OperationState, &'static str) {
        match agent_id {
            Some(id) if self.cluster.is_gone(id) => {
                let text = "Reconciliation: Agent marked gone by operator";
                (OperationState::GoneByOperator, text)
            }
            Some(id) if self.cluster.unreachable_agent(id).is_some() => {
                let text = "Reconciliation: Agent is unreachable";
                (OperationState::Unreachable, text)
            }
            Some(id)
                if self.is_learning()
                    && self.cluster.agent(id).is_none()
                    && !self.ids.gave(id.as_str()) =>
            {
                let text = "Reconciliation: Agent is recovered but has not re-registered";
                (OperationState::Recovering, text)
            }
            Some(_) | None => (OperationState::Unknown, "Reconciliation: Operation is unknown"),
        }
    }
}
