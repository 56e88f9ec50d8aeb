//! Conversions between the scheduler API and the messages of master and scheduler.

use types::{Filters, FrameworkId, FrameworkInfo, OfferId, Operation, Reason, Role, TaskId};

use super::{At, FieldError, all, optional};
use crate::scheduler::{Call, CallBody, Event, EventBody, OfferConstraints, event};
use crate::{Offer, OfferOperation};
use api::executor::Exit;
use api::master::{Acknowledge, AnswerInverseOffers, Decline, Kill, Reconcile, ReconcileTask};
use api::master::{Revive, SetRequests, ShutdownExecutor, Suppress, Teardown, ToExecutor};
use api::scheduler as page;

/// A call of a scheduler, converted to our types.
#[derive(Debug, Clone, PartialEq)]
#[allow(clippy::large_enum_variant, reason = "there is one of it at a time")]
pub enum SchedulerCall {
    /// Registers a framework. If it has an id, takes over that framework.
    Subscribe(Registration),
    /// Changes the information about the framework.
    UpdateFramework(Registration),
    /// Removes the framework.
    Teardown(Teardown),
    /// Accepts offers.
    Accept(Accept),
    /// Declines offers.
    Decline(Decline),
    /// Accepts or declines inverse offers.
    AnswerInverseOffers(AnswerInverseOffers),
    /// Removes filters and resumes offers.
    Revive(Revive),
    /// Stops offers.
    Suppress(Suppress),
    /// Kills a task.
    Kill(Kill),
    /// Shuts down an executor and its tasks.
    Shutdown(ShutdownExecutor),
    /// Acknowledges an update.
    Acknowledge(Acknowledge),
    /// Requests the states of tasks.
    Reconcile(Reconcile),
    /// Sends a message to an executor.
    Message(ToExecutor),
    /// Sets the tasks that the framework wants to run.
    SetRequests(SetRequests),
    /// A call without a counterpart in our types: concerning operations, or requests without a number of tasks.
    Other(FrameworkId, CallBody),
}

/// Data sent by a framework that subscribes or changes its information.
#[derive(Debug, Clone, PartialEq)]
pub struct Registration {
    /// Information about the framework.
    pub info: FrameworkInfo,
    /// Roles for which offers are initially stopped.
    pub suppressed: Vec<Role>,
    /// Agents from which the framework accepts offers. `None`: all.
    pub offer_constraints: Option<OfferConstraints>,
}

/// Accepted offers with the operations to be performed.
#[derive(Debug, Clone, PartialEq)]
pub struct Accept {
    /// Id of the framework.
    pub framework_id: FrameworkId,
    /// The offers, which must be from one agent and role.
    pub offer_ids: Vec<OfferId>,
    /// Operations in order.
    pub operations: Vec<AskedOperation>,
    /// How long the remaining resources are not offered again.
    pub filters: Filters,
}

/// An operation, or the reason why it is invalid. Invalid operations do not affect the others.
#[derive(Debug, Clone, PartialEq)]
pub struct AskedOperation {
    /// Id chosen by the framework, if it wants to receive updates for the operation.
    pub id: Option<String>,
    /// Tasks with valid ids that it would launch, to report their state if the operation fails.
    pub tasks: Vec<TaskId>,
    /// Ids of tasks that are invalid, such as `a/b`.
    pub nameless: Vec<crate::TaskId>,
    /// Reason to be reported for the tasks if the operation is invalid.
    pub reason: Reason,
    /// The operation.
    pub operation: Result<Operation, FieldError>,
}

impl TryFrom<Call> for SchedulerCall {
    type Error = FieldError;

    fn try_from(call: Call) -> Result<Self, FieldError> {
        let named = call.framework_id.clone();
        let absent = || FieldError::new("framework_id", "Expecting 'framework_id' to be present");
        let framework_id = || {
            let id = named.clone().ok_or_else(absent)?;
            FrameworkId::try_from(id).at("framework_id")
        };
        let body = call.into_body().map_err(|fault| FieldError::new(fault.field, fault.text))?;
        Ok(match body {
            CallBody::Subscribe(subscribe) => Self::Subscribe(Registration {
                info: subscribe.framework_info.try_into().at("subscribe.framework_info")?,
                suppressed: roles(subscribe.suppressed_roles, "subscribe.suppressed_roles")?,
                offer_constraints: subscribe.offer_constraints,
            }),
            CallBody::UpdateFramework(update) => Self::UpdateFramework(Registration {
                info: update.framework_info.try_into().at("update_framework.framework_info")?,
                suppressed: roles(update.suppressed_roles, "update_framework.suppressed_roles")?,
                offer_constraints: update.offer_constraints,
            }),
            CallBody::Teardown => Self::Teardown(Teardown { framework_id: framework_id()? }),
            CallBody::Accept(accept) => Self::Accept(Accept {
                framework_id: framework_id()?,
                offer_ids: all(accept.offer_ids, OfferId::try_from).at("accept.offer_ids")?,
                operations: accept.operations.into_iter().enumerate().map(operation).collect(),
                filters: accept.filters.map(Filters::from).unwrap_or_default(),
            }),
            CallBody::Decline(decline) => Self::Decline(Decline {
                framework_id: framework_id()?,
                offer_ids: all(decline.offer_ids, OfferId::try_from).at("decline.offer_ids")?,
                filters: decline.filters.map(Filters::from).unwrap_or_default(),
            }),
            CallBody::AcceptInverseOffers(answer) => {
                Self::AnswerInverseOffers(AnswerInverseOffers {
                    framework_id: framework_id()?,
                    offer_ids: all(answer.inverse_offer_ids, OfferId::try_from)
                        .at("accept_inverse_offers.inverse_offer_ids")?,
                    accepted: true,
                    filters: answer.filters.map(Filters::from).unwrap_or_default(),
                })
            }
            CallBody::DeclineInverseOffers(answer) => {
                Self::AnswerInverseOffers(AnswerInverseOffers {
                    framework_id: framework_id()?,
                    offer_ids: all(answer.inverse_offer_ids, OfferId::try_from)
                        .at("decline_inverse_offers.inverse_offer_ids")?,
                    accepted: false,
                    filters: answer.filters.map(Filters::from).unwrap_or_default(),
                })
            }
            CallBody::Revive(revive) => Self::Revive(Revive {
                framework_id: framework_id()?,
                roles: roles(revive.roles, "revive.roles")?,
            }),
            CallBody::Suppress(suppress) => Self::Suppress(Suppress {
                framework_id: framework_id()?,
                roles: roles(suppress.roles, "suppress.roles")?,
            }),
            CallBody::Kill(kill) => Self::Kill(Kill {
                framework_id: framework_id()?,
                task_id: kill.task_id.try_into().at("kill.task_id")?,
                agent_id: optional(kill.agent_id, "kill.agent_id")?,
                kill_policy: super::command::kill_policy(kill.kill_policy).at("kill")?,
            }),
            CallBody::Shutdown(shutdown) => Self::Shutdown(ShutdownExecutor {
                framework_id: framework_id()?,
                agent_id: shutdown.agent_id.try_into().at("shutdown.agent_id")?,
                executor_id: shutdown.executor_id.try_into().at("shutdown.executor_id")?,
            }),
            CallBody::Acknowledge(acknowledge) => Self::Acknowledge(Acknowledge {
                framework_id: framework_id()?,
                agent_id: acknowledge.agent_id.try_into().at("acknowledge.agent_id")?,
                task_id: acknowledge.task_id.try_into().at("acknowledge.task_id")?,
                update_id: super::update_id(&acknowledge.uuid).at("acknowledge.uuid")?,
            }),
            CallBody::Reconcile(reconcile) => {
                let tasks = all(reconcile.tasks, |task| {
                    Ok::<_, FieldError>(ReconcileTask {
                        task_id: task.task_id.try_into().at("task_id")?,
                        agent_id: optional(task.agent_id, "agent_id")?,
                    })
                });
                let tasks = tasks.at("reconcile.tasks")?;
                Self::Reconcile(Reconcile { framework_id: framework_id()?, tasks })
            }
            CallBody::Message(message) => Self::Message(ToExecutor {
                framework_id: framework_id()?,
                agent_id: message.agent_id.try_into().at("message.agent_id")?,
                executor_id: message.executor_id.try_into().at("message.executor_id")?,
                data: message.data.into(),
            }),
            CallBody::Request(request) => {
                match super::request::requests(framework_id()?, &request.requests)? {
                    Some(requests) => Self::SetRequests(requests),
                    None => Self::Other(framework_id()?, CallBody::Request(request)),
                }
            }
            other
            @ (CallBody::AcknowledgeOperationStatus(_) | CallBody::ReconcileOperations(_)) => {
                Self::Other(framework_id()?, other)
            }
        })
    }
}

fn roles(roles: Vec<String>, field: &str) -> Result<Vec<Role>, FieldError> {
    all(roles, Role::new).at(field)
}

fn operation((i, message): (usize, OfferOperation)) -> AskedOperation {
    let launched = message.launch.iter().flat_map(|launch| &launch.task_infos);
    let grouped = message.launch_group.iter().flat_map(|group| &group.task_group.tasks);
    let (mut tasks, mut nameless) = (Vec::new(), Vec::new());
    for task in launched.chain(grouped) {
        match task.task_id.value.parse() {
            Ok(task_id) => tasks.push(task_id),
            Err(_) => nameless.push(task.task_id.clone()),
        }
    }
    let id = message.id.as_ref().map(|id| id.value.clone());
    let reason = match message.launch_group {
        Some(_) => Reason::TaskGroupInvalid,
        None => Reason::TaskInvalid,
    };
    let operation = Operation::try_from(message).at(&format!("accept.operations[{i}]"));
    AskedOperation { id, tasks, nameless, reason, operation }
}

impl From<&page::Subscribed> for Event {
    fn from(subscribed: &page::Subscribed) -> Self {
        EventBody::Subscribed(event::Subscribed {
            framework_id: (&subscribed.framework_id).into(),
            heartbeat_interval_seconds: None,
            master_info: Some(Box::new((&subscribed.master).into())),
            takes_requests: subscribed.master.takes_requests.then_some(true),
        })
        .into()
    }
}

impl Event {
    /// Converts offers for their framework.
    pub fn offers(offers: &page::Offers, framework: &FrameworkInfo) -> Self {
        let offers = offers.offers.iter().map(|offer| Offer::for_framework(offer, framework));
        EventBody::Offers(event::Offers { offers: offers.collect() }).into()
    }
}

impl From<&page::Rescind> for Event {
    fn from(rescind: &page::Rescind) -> Self {
        EventBody::Rescind(event::Rescind { offer_id: (&rescind.offer_id).into() }).into()
    }
}

impl From<&page::InverseOffers> for Event {
    fn from(offers: &page::InverseOffers) -> Self {
        EventBody::InverseOffers(event::InverseOffers {
            inverse_offers: offers.offers.iter().map(Into::into).collect(),
        })
        .into()
    }
}

impl From<&page::RescindInverseOffer> for Event {
    fn from(rescind: &page::RescindInverseOffer) -> Self {
        EventBody::RescindInverseOffer(event::RescindInverseOffer {
            inverse_offer_id: (&rescind.offer_id).into(),
        })
        .into()
    }
}

impl From<&page::Update> for Event {
    fn from(update: &page::Update) -> Self {
        EventBody::Update(event::Update { status: (&update.status).into() }).into()
    }
}

impl From<&page::UpdateOperation> for Event {
    fn from(update: &page::UpdateOperation) -> Self {
        EventBody::UpdateOperationStatus(event::UpdateOperationStatus {
            status: (&update.status).into(),
        })
        .into()
    }
}

impl From<&page::Failure> for Event {
    fn from(failure: &page::Failure) -> Self {
        EventBody::Failure(event::Failure {
            agent_id: Some((&failure.agent_id).into()),
            executor_id: failure.executor_id.as_ref().map(Into::into),
            status: failure.exit.and_then(wait_status),
        })
        .into()
    }
}

/// Returns the exit status as in `wait(2)`.
fn wait_status(exit: Exit) -> Option<i32> {
    match exit {
        Exit::Code(code) => Some((code & 0xff) << 8),
        Exit::Signal(signal) => Some(signal & 0x7f),
        Exit::Unknown => None,
    }
}

impl From<&page::FromExecutor> for Event {
    fn from(message: &page::FromExecutor) -> Self {
        EventBody::Message(event::Message {
            agent_id: (&message.agent_id).into(),
            executor_id: (&message.executor_id).into(),
            data: message.data.clone().into(),
        })
        .into()
    }
}

impl From<&page::Rejected> for Event {
    fn from(rejected: &page::Rejected) -> Self {
        EventBody::Error(event::Error { message: rejected.reason.clone() }).into()
    }
}
