//! ACCEPT over HTTP. Operations that cannot be converted are rejected one by one; the others are
//! applied.

use libproc::env::unix_ms;
use libproc::prelude::*;
use mesos_api::convert::Accept;
use mesos_api::scheduler::{Call, Event, EventBody, event};
use mesos_api::{
    Launch, OfferOperation, OfferOperationType, OperationState, OperationStatus, TaskInfo,
};
use types::{OperationId, Reason, Source, TaskId, TaskState, TaskStatus};

use super::scheduler::Caller;
use crate::process::MasterProcess;

impl MasterProcess {
    pub(super) fn accept_over_http(
        &mut self,
        accept: Accept,
        caller: &Caller,
        ctx: &mut Context<Self>,
    ) {
        let Accept { framework_id, offer_ids, operations: asked, filters } = accept;
        let (mut operations, mut operation_ids) = (Vec::new(), Vec::new());
        for asked in asked {
            let feedback = asked.operation.as_ref().is_ok_and(|o| !o.launches())
                || asked.tasks.is_empty() && asked.nameless.is_empty();
            let id = asked.id.as_deref().map(OperationId::new).transpose();
            let fault = match (asked.operation, id) {
                (Ok(operation), _) if operation.launches() && asked.id.is_some() => {
                    let name = operation.name();
                    format!("The `id` field cannot be set on {name} operations")
                }
                (Ok(operation), Ok(id)) => {
                    operations.push(operation);
                    operation_ids.push(id);
                    continue;
                }
                (Ok(_), Err(error)) => format!("'id': {error}"),
                (Err(unfit), _) => unfit.to_string(),
            };
            tracing::info!(framework = %framework_id, fault, "operation refused");
            let first = offer_ids.first().and_then(|id| self.cluster.offer(id));
            let ours = first.filter(|offer| offer.framework_id == framework_id);
            let agent_id = ours.map(|offer| offer.agent_id.clone());
            for task_id in asked.tasks {
                let fault = (asked.reason, fault.as_str());
                self.refuse_task(task_id, agent_id.clone(), fault, caller, ctx);
            }
            for task_id in asked.nameless {
                self.metrics.tasks_refused += 1;
                let source = Source::Master;
                self.metrics.ended(&framework_id, TaskState::Error, source, Some(asked.reason));
                let fault = (asked.reason, fault.as_str());
                tell_of_nameless(task_id, agent_id.as_ref(), fault, caller, ctx);
            }
            if let Some(value) = asked.id.filter(|_| feedback) {
                let status = OperationStatus {
                    operation_id: Some(mesos_api::OperationId { value }),
                    state: OperationState::Error,
                    message: Some(fault),
                    agent_id: agent_id.as_ref().map(Into::into),
                    ..OperationStatus::default()
                };
                tell_of_operation(status, caller, ctx);
            }
        }
        let message =
            api::master::Accept { framework_id, offer_ids, operations, filters, operation_ids };
        self.accept_offers(message, Some(&caller.upid), ctx);
    }

    /// Rejects a task that cannot be converted.
    fn refuse_task(
        &mut self,
        task_id: TaskId,
        agent_id: Option<types::AgentId>,
        (reason, fault): (Reason, &str),
        caller: &Caller,
        ctx: &Context<Self>,
    ) {
        self.metrics.tasks_refused += 1;
        let (state, source) = (TaskState::Error, Source::Master);
        self.metrics.ended(&caller.framework_id, state, source, Some(reason));
        let mut status = TaskStatus::new(task_id, state, source, unix_ms()).because(reason, fault);
        status.agent_id = agent_id;
        self.update(&caller.framework_id, status, ctx);
    }
}

/// Sends an update for a task whose id is invalid here, under that id.
fn tell_of_nameless(
    task_id: mesos_api::TaskId,
    agent_id: Option<&types::AgentId>,
    (reason, fault): (Reason, &str),
    caller: &Caller,
    ctx: &Context<MasterProcess>,
) {
    let named = TaskId::new("nameless").expect("this is an id");
    let status = TaskStatus::new(named, TaskState::Error, Source::Master, unix_ms());
    let status = mesos_api::TaskStatus {
        task_id,
        agent_id: agent_id.map(Into::into),
        ..(&status.because(reason, fault)).into()
    };
    tell(EventBody::Update(event::Update { status }), caller, ctx);
}

/// Sends the status of an operation. A scheduler that does not read loses its stream.
pub(super) fn tell_of_operation(
    status: OperationStatus,
    caller: &Caller,
    ctx: &Context<MasterProcess>,
) {
    let event = EventBody::UpdateOperationStatus(event::UpdateOperationStatus { status });
    tell(event, caller, ctx);
}

fn tell(event: EventBody, caller: &Caller, ctx: &Context<MasterProcess>) {
    let events = caller.stream.events.upgrade();
    if events.is_some_and(|events| events.send(&Event::from(event)).is_err()) {
        ctx.node().terminate(&caller.upid);
    }
}

/// Splits LAUNCH operations into one for each task, so that an invalid task does not affect the
/// others.
pub(super) fn split_launches(call: &mut Call) {
    let Some(accept) = &mut call.accept else {
        return;
    };
    let several = |operation: &OfferOperation| {
        let launch = operation.launch.as_ref();
        operation.kind == Some(OfferOperationType::Launch)
            && operation.id.is_none()
            && launch.is_some_and(|launch| launch.task_infos.len() > 1)
    };
    let operations = std::mem::take(&mut accept.operations);
    accept.operations = operations
        .into_iter()
        .flat_map(|operation| {
            if !several(&operation) {
                return vec![operation];
            }
            let tasks = operation.launch.map(|launch| launch.task_infos);
            tasks.into_iter().flatten().map(launch_of).collect()
        })
        .collect();
}

fn launch_of(task: TaskInfo) -> OfferOperation {
    let task_infos = vec![task];
    OfferOperation {
        kind: Some(OfferOperationType::Launch),
        launch: Some(Launch { task_infos }),
        ..OfferOperation::default()
    }
}
