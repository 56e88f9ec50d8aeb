//! Uses and declines offers.

use std::time::Duration;

use types::{Filters, Offer, OfferId, Operation, OperationId, Role, TaskId, TaskInfo};

use super::{Call, Calls, launched};
use crate::task::Task;

impl Calls {
    /// Returns what earlier calls of this turn have left of an offer. Further tasks can be launched on the rest.
    pub fn left_of(&self, offer: &Offer) -> Offer {
        let mut left = offer.clone();
        let Some(call) = self.used.get(&offer.id).map(|at| &self.list[*at]) else {
            return left;
        };
        for operation in call.operations() {
            for task in launched(operation) {
                left.resources -= &task.resources;
                let new = task.executor.as_ref();
                let new = new.filter(|new| !left.executor_ids.contains(&new.executor_id));
                if let Some(executor) = new {
                    left.resources -= &executor.resources;
                    left.executor_ids.push(executor.executor_id.clone());
                }
            }
            // The master refuses operations that are not possible, which then change nothing.
            if let Ok(resources) = left.resources.apply(operation) {
                left.resources = resources;
            }
        }
        left
    }

    /// Launches tasks on an offer. The rest of the resources is declined for five seconds. Without tasks, the whole
    /// offer is declined. Several parts of a framework can use the same offer in one turn: see
    /// [`left_of`](Calls::left_of).
    ///
    /// Returns the ids of the tasks. Tasks without an id get one.
    pub fn accept(&mut self, offer: &Offer, tasks: impl IntoIterator<Item = Task>) -> Vec<TaskId> {
        self.accept_with_filters(offer, tasks, Filters::default())
    }

    /// [`accept`](Calls::accept) with another time for the rest.
    pub fn accept_with_filters(
        &mut self,
        offer: &Offer,
        tasks: impl IntoIterator<Item = Task>,
        filters: Filters,
    ) -> Vec<TaskId> {
        let tasks: Vec<_> = tasks.into_iter().map(|task| self.describe(task, offer)).collect();
        let ids = tasks.iter().map(|task| task.task_id.clone()).collect();
        let operations =
            if tasks.is_empty() { Vec::new() } else { vec![Operation::Launch { tasks }] };
        self.operate(&[offer], operations, filters);
        ids
    }

    /// Uses offers of one agent and role for operations: launches tasks, reserves resources, and creates volumes. They
    /// are applied in order, so a task can use what an operation before it has made. Without operations, the offers are
    /// declined. A refusal is logged, and can [end the program](crate::run()).
    pub fn operate(&mut self, offers: &[&Offer], operations: Vec<Operation>, filters: Filters) {
        let operations = operations.into_iter().map(|operation| (operation, None));
        self.operate_with_ids(offers, operations.collect(), filters);
    }

    /// [`operate`](Calls::operate) with ids for some operations, whose outcome is passed to
    /// [`on_operation`](crate::Framework::on_operation). Operations that launch tasks have no ids: their tasks have
    /// updates.
    pub fn operate_with_ids(
        &mut self,
        offers: &[&Offer],
        operations: Vec<(Operation, Option<OperationId>)>,
        filters: Filters,
    ) {
        let offer_ids: Vec<_> = offers.iter().map(|offer| offer.id.clone()).collect();
        let (operations, filters) = self.join_earlier(&offer_ids, operations, filters);
        for id in &offer_ids {
            self.used.insert(id.clone(), self.list.len());
        }
        let agent_id = offers.first().map(|offer| offer.agent_id.clone());
        let has_ids = operations.iter().any(|(_, id)| id.is_some());
        self.list.push(match agent_id.filter(|_| has_ids) {
            Some(agent_id) => Call::Operate { offer_ids, agent_id, operations, filters },
            None if operations.is_empty() => Call::Decline { offer_ids, filters },
            None => Call::Accept {
                offer_ids,
                operations: operations.into_iter().map(|(it, _)| it).collect(),
                filters,
            },
        });
    }

    /// Removes an earlier call of this turn for the same offers, and adds its operations to new ones: an offer can be
    /// answered only once. The joined call comes last, after everything that the framework has stored for it.
    fn join_earlier(
        &mut self,
        offer_ids: &[OfferId],
        operations: Vec<(Operation, Option<OperationId>)>,
        filters: Filters,
    ) -> (Vec<(Operation, Option<OperationId>)>, Filters) {
        let at = offer_ids.first().and_then(|id| self.used.get(id));
        let Some(call) = at.and_then(|at| self.list.get_mut(*at)) else {
            return (operations, filters);
        };
        let (mut earlier, before) = match call {
            Call::Accept { offer_ids: ids, operations, filters } if ids == offer_ids => {
                let plain = std::mem::take(operations).into_iter();
                (plain.map(|it| (it, None)).collect(), *filters)
            }
            Call::Operate { offer_ids: ids, operations, filters, .. } if ids == offer_ids => {
                (std::mem::take(operations), *filters)
            }
            Call::Decline { offer_ids: ids, filters } if ids == offer_ids => (Vec::new(), *filters),
            _ => return (operations, filters),
        };
        *call = Call::Decline {
            offer_ids: Vec::new(), // removed by `take`
            filters,
        };
        earlier.extend(operations);
        let refuse = before.refuse.min(filters.refuse);
        (earlier, Filters { refuse })
    }

    /// Converts a task for an offer, and gives it an id if it has none. For
    /// [`operate`](Calls::operate).
    ///
    /// If its executor differs from the one that is running on the agent under the same id, it gets an id of its own.
    pub fn describe(&mut self, mut task: Task, offer: &Offer) -> TaskInfo {
        task.adapt_to(offer, self);
        let (launched, prefix) = (&mut self.launched, &self.prefix);
        let next = || {
            *launched += 1;
            TaskId::new(format!("{prefix}-{launched}")).expect("a short text without slashes")
        };
        let request = offer.request.as_ref().map(|tasks| tasks.request.clone());
        let task = task.describe(next, offer.agent_id.clone(), request);
        self.executors.launched(&task, offer);
        task
    }

    /// Declines an offer for five seconds.
    pub fn decline(&mut self, offer: &Offer) {
        self.operate(&[offer], Vec::new(), Filters::default());
    }

    /// Declines an offer for some time. [`revive`](Calls::revive) ends it earlier.
    pub fn decline_for(&mut self, offer: &Offer, refuse: Duration) {
        self.operate(&[offer], Vec::new(), Filters::refuse(refuse));
    }

    /// Requests offers again, including declined ones.
    pub fn revive(&mut self) {
        self.revive_roles([]);
    }

    /// [`revive`](Calls::revive) for some roles. No roles means all.
    pub fn revive_roles(&mut self, roles: impl IntoIterator<Item = Role>) {
        let roles = roles.into_iter().collect();
        self.list.push(Call::Revive { roles });
    }

    /// Stops offers until [`revive`](Calls::revive), also after the master has changed. Call this
    /// when there is nothing to launch, so that others get the resources.
    pub fn suppress(&mut self) {
        self.suppress_roles([]);
    }

    /// [`suppress`](Calls::suppress) for some roles. No roles means all.
    pub fn suppress_roles(&mut self, roles: impl IntoIterator<Item = Role>) {
        let roles = roles.into_iter().collect();
        self.list.push(Call::Suppress { roles });
    }
}
