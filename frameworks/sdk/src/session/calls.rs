//! Handles the calls of the framework.

use api::master::{
    Accept, Decline, Kill, Reconcile, ReconcileOperation, ReconcileOperations, ReconcileTask,
    Revive, ShutdownExecutor, Suppress, ToExecutor,
};
use types::TaskStatus;
use types::{AgentId, Filters, FrameworkCapability, FrameworkId, OfferId, Operation, OperationId};
use types::{OperationState, OperationStatus, Reason, Resources, Source, TaskId, TaskState};

use super::duplicates::take_duplicates;
use super::{Contact, Ending, Input, MasterSession, Output, Phase, QUESTIONS_MAX, ToMaster};
use crate::calls::{Call, Stop, launched};

impl MasterSession {
    pub(super) fn call(&mut self, now_ms: u64, call: Call) -> Vec<Output> {
        match (self.subscription(), call) {
            (_, Call::After { delay, token }) => vec![Output::Timer(delay, token)],
            (_, Call::Stop(stop)) => self.stop(stop),
            // The keeper handles these.
            (_, Call::Store { .. } | Call::Expunge { .. }) => vec![],
            (subscription, Call::Accept { offer_ids, operations, filters }) => {
                let used = Used { offer_ids, operations, named: Named::default(), filters };
                self.accept(now_ms, subscription, used)
            }
            (subscription, Call::Operate { offer_ids, agent_id, operations, filters }) => {
                let ids = operations.iter().filter(|(it, _)| !it.launches());
                let named = Named {
                    agent_id: Some(agent_id),
                    ids: ids.map(|(_, id)| id.clone()).collect(),
                };
                let used = Used {
                    offer_ids,
                    operations: operations.into_iter().map(|(it, _)| it).collect(),
                    named,
                    filters,
                };
                self.accept(now_ms, subscription, used)
            }
            (subscription, Call::Decline { mut offer_ids, filters }) => {
                offer_ids.retain(|offer_id| self.offers.remove(offer_id));
                decline(subscription, offer_ids, filters)
            }
            (subscription, Call::Revive { roles }) => {
                if roles.is_empty() {
                    self.suppressed.clear()
                } else {
                    self.suppressed.retain(|role| !roles.contains(role))
                }
                let revive = |framework_id| ToMaster::Revive(Revive { framework_id, roles });
                tell(subscription.map(revive))
            }
            (subscription, Call::Suppress { roles }) => {
                let all = if roles.is_empty() { &self.info.roles } else { &roles };
                self.suppressed.extend(all.iter().cloned());
                let suppress = |framework_id| ToMaster::Suppress(Suppress { framework_id, roles });
                tell(subscription.map(suppress))
            }
            (subscription, Call::Kill { task_id, kill_policy }) => {
                let kill = self.tasks.kill(task_id, kill_policy);
                subscription.map(|id| tell_kill(&id, kill)).into_iter().collect()
            }
            (subscription, Call::Reconcile { task_ids }) => self.ask(subscription, &task_ids),
            (_, Call::ReconcileOn { tasks }) if tasks.is_empty() => vec![],
            (subscription, Call::ReconcileOn { tasks }) => {
                let task_ids: Vec<_> = tasks.iter().map(|(id, _)| id.clone()).collect();
                let placed = tasks.into_iter();
                placed.for_each(|(id, agent_id)| self.tasks.is_on(id, agent_id));
                self.ask(subscription, &task_ids)
            }
            (Some(framework_id), Call::ShutdownExecutor { agent_id, executor_id }) => {
                let shutdown = ShutdownExecutor { framework_id, agent_id, executor_id };
                vec![Output::Tell(ToMaster::ShutdownExecutor(shutdown))]
            }
            (Some(framework_id), Call::Message { agent_id, executor_id, data }) => {
                let message = ToExecutor { framework_id, agent_id, executor_id, data };
                vec![Output::Tell(ToMaster::ToExecutor(message))]
            }
            // Messages are delivered at most once.
            (None, Call::ShutdownExecutor { .. } | Call::Message { .. }) => vec![],
        }
    }

    fn subscription(&self) -> Option<FrameworkId> {
        match &self.phase {
            Phase::Subscribed(framework_id) => Some(framework_id.clone()),
            Phase::Detached | Phase::Subscribing(_) | Phase::Disconnected(_) | Phase::Ended => None,
        }
    }

    fn accept(
        &mut self,
        now_ms: u64,
        subscription: Option<FrameworkId>,
        mut used: Used,
    ) -> Vec<Output> {
        let duplicates = take_duplicates(&mut used.operations, |id| self.tasks.is_running(id));
        let refused: Vec<_> = duplicates
            .into_iter()
            .map(|task| {
                let message = format!("another task with the id {} is running", task.task_id);
                let error = TaskState::Error;
                let status = TaskStatus::new(task.task_id, error, Source::Master, now_ms)
                    .because(Reason::TaskInvalid, message)
                    .on(task.agent_id);
                Output::Again(Input::Dropped(status))
            })
            .collect();
        let mut outputs = if used.operations.is_empty() && !refused.is_empty() {
            let mut offer_ids = used.offer_ids;
            offer_ids.retain(|offer_id| self.offers.remove(offer_id));
            decline(subscription, offer_ids, used.filters)
        } else {
            self.operate(now_ms, subscription, used)
        };
        outputs.extend(refused);
        outputs
    }

    fn operate(
        &mut self,
        now_ms: u64,
        subscription: Option<FrameworkId>,
        used: Used,
    ) -> Vec<Output> {
        let Used { mut offer_ids, operations, named, filters } = used;
        let asked = offer_ids.len();
        offer_ids.retain(|offer_id| self.offers.remove(offer_id));
        let tasks = operations.iter().flat_map(launched);
        if let Some(framework_id) = &subscription
            && offer_ids.len() == asked
            && asked > 0
        {
            tasks.for_each(|task| self.tasks.launched(task));
            let framework_id = framework_id.clone();
            let operation_ids = named.of(&operations);
            if let Some(agent_id) = &named.agent_id {
                for id in operation_ids.iter().flatten() {
                    self.operations.sent(id.clone(), agent_id.clone());
                }
            }
            let accept = Accept { framework_id, offer_ids, operations, filters, operation_ids };
            return vec![Output::Tell(ToMaster::Accept(accept))];
        }
        let (reason, message) = match &subscription {
            Some(_) => (Reason::InvalidOffers, "the offer is no longer valid"),
            None => (
                Reason::MasterDisconnected,
                "the master is disconnected, so its offers are no longer valid",
            ),
        };
        let aware = self.info.has(FrameworkCapability::PartitionAware);
        let state = TaskState::Dropped.for_framework(aware);
        let dropped = tasks.map(|task| {
            let status = TaskStatus::new(task.task_id.clone(), state, Source::Master, now_ms);
            let status = status.because(reason, message).on(task.agent_id.clone());
            Output::Again(Input::Dropped(status))
        });
        let not_operated = named.ids.into_iter().flatten().map(|operation_id| {
            let status = OperationStatus {
                operation_id,
                state: OperationState::Dropped,
                message: Some(message.to_owned()),
                agent_id: named.agent_id.clone(),
                converted: Resources::new(),
            };
            Output::Again(Input::NotOperated(status))
        });
        let dropped: Vec<_> = dropped.chain(not_operated).collect();
        let mut outputs = decline(subscription, offer_ids, Filters::NONE);
        outputs.extend(dropped);
        outputs
    }

    fn ask(&mut self, subscription: Option<FrameworkId>, task_ids: &[TaskId]) -> Vec<Output> {
        if task_ids.is_empty() {
            self.tasks.all_asked();
            self.ask_all = subscription.is_none();
            return subscription.map(|id| reconcile(&id, &[])).into_iter().collect();
        }
        let questions = self.tasks.asked(task_ids);
        let Some(framework_id) = subscription else {
            // The next subscription asks for these tasks.
            return vec![];
        };
        questions.chunks(QUESTIONS_MAX).map(|part| reconcile(&framework_id, part)).collect()
    }

    fn stop(&mut self, stop: Stop) -> Vec<Output> {
        let admitted = self.contact() == Contact::Admitted;
        let ours = self.info.id.clone().filter(|_| admitted);
        match stop {
            Stop::Done(code) => self.end(ours, Ending::Code(code)),
            Stop::Failed(reason) => self.end(ours, Ending::Failed(reason)),
            Stop::Leave(code) => self.end(None, Ending::Code(code)),
        }
    }
}

/// Offers that are used for operations.
#[derive(Debug)]
struct Used {
    offer_ids: Vec<OfferId>,
    operations: Vec<Operation>,
    named: Named,
    /// Time for which the rest is declined.
    filters: Filters,
}

/// Ids of the operations in a call that change reservations or volumes, in order.
#[derive(Debug, Default)]
struct Named {
    /// `None`: there are no ids.
    agent_id: Option<AgentId>,
    ids: Vec<Option<OperationId>>,
}

impl Named {
    /// Returns an entry for each operation. Empty if none has an id.
    fn of(&self, operations: &[Operation]) -> Vec<Option<OperationId>> {
        if self.agent_id.is_none() {
            return Vec::new();
        }
        let mut ids = self.ids.iter().cloned();
        let mut id = |operation: &Operation| {
            let has_id = !operation.launches();
            has_id.then(|| ids.next()).flatten().flatten()
        };
        operations.iter().map(&mut id).collect()
    }
}

fn tell(message: Option<ToMaster>) -> Vec<Output> {
    message.map(Output::Tell).into_iter().collect()
}

pub(super) fn decline(
    subscription: Option<FrameworkId>,
    offer_ids: Vec<OfferId>,
    filters: Filters,
) -> Vec<Output> {
    let subscription = subscription.filter(|_| !offer_ids.is_empty());
    tell(
        subscription
            .map(|framework_id| ToMaster::Decline(Decline { framework_id, offer_ids, filters })),
    )
}

pub(super) fn reconcile(framework_id: &FrameworkId, tasks: &[ReconcileTask]) -> Output {
    let (framework_id, tasks) = (framework_id.clone(), tasks.to_vec());
    Output::Tell(ToMaster::Reconcile(Reconcile { framework_id, tasks }))
}

pub(super) fn reconcile_operations(
    framework_id: &FrameworkId,
    operations: &[ReconcileOperation],
) -> Output {
    Output::Tell(ToMaster::ReconcileOperations(ReconcileOperations {
        framework_id: framework_id.clone(),
        operations: operations.to_vec(),
    }))
}

pub(super) fn tell_kill(framework_id: &FrameworkId, kill: super::tasks::Kill) -> Output {
    Output::Tell(ToMaster::Kill(Kill {
        framework_id: framework_id.clone(),
        task_id: kill.task_id,
        agent_id: kill.agent_id,
        kill_policy: kill.kill_policy,
    }))
}
