//! Answers of the simulated master.

use small_code::SortedSet;
use types::{AgentId, Filters, Offer, OperationId, OperationState, OperationStatus, Resources};
use types::{TaskId, TaskInfo, TaskState};

use super::{Actual, START_AFTER_MS, Stage};
use crate::calls::{Call, launched};
use crate::framework::Framework;
use crate::testing::play::Cue;

impl<F: Framework> Stage<F> {
    /// Executes a call of the framework.
    pub(super) fn called(&mut self, call: Call) {
        match &call {
            Call::Accept { offer_ids, filters, .. } | Call::Operate { offer_ids, filters, .. } => {
                let offers = offer_ids.iter().map(|id| self.offers.remove(id));
                let offers: Option<Vec<Offer>> = offers.collect();
                let tasks: Vec<_> = call.tasks().cloned().collect();
                match offers {
                    Some(offers) => {
                        let used: Resources = tasks.iter().map(|task| &task.resources).sum();
                        let offered: Resources = offers.iter().map(|offer| &offer.resources).sum();
                        if let Some(offer) = offers.first() {
                            self.refuse(&offer.agent_id, &offered - &used, filters);
                            self.convert(&offer.agent_id, offered, &call);
                        }
                        tasks.into_iter().for_each(|task| self.launch(task));
                    }
                    None => {
                        for task in tasks {
                            let answer = Cue::Answer(task.task_id, TaskState::Dropped, self.life);
                            self.cue(1, answer);
                        }
                        for id in ids(&call).into_iter().flatten() {
                            let why = Some("the offer is no longer valid".to_owned());
                            self.end_operation(id, OperationState::Error, why);
                        }
                    }
                }
                self.offer_all();
            }
            Call::Decline { offer_ids, filters } => {
                for id in offer_ids {
                    let Some(offer) = self.offers.remove(id) else {
                        continue;
                    };
                    self.refuse(&offer.agent_id, offer.resources, filters);
                }
            }
            Call::Revive { .. } => {
                self.suppressed = false;
                self.agents.values_mut().for_each(|agent| agent.refused = None);
                self.offer_all();
            }
            Call::Suppress { .. } => self.suppressed = true,
            Call::Kill { task_id, .. } => self.cue(2, Cue::End(task_id.clone(), TaskState::Killed)),
            Call::Reconcile { task_ids } => self.reconcile(task_ids),
            Call::ReconcileOn { tasks } => {
                let task_ids: Vec<_> = tasks.iter().map(|(id, _)| id.clone()).collect();
                self.reconcile(&task_ids);
            }
            Call::After { delay, token } => {
                self.cue(delay.as_millis() as u64, Cue::Timer(*token, self.life));
            }
            Call::Stop(_) => self.stopped = true,
            Call::ShutdownExecutor { .. }
            | Call::Message { .. }
            | Call::Store { .. }
            | Call::Expunge { .. } => {}
        }
    }

    /// Applies the operations of a call to the offered resources and to the agent.
    fn convert(&mut self, agent_id: &AgentId, mut offered: Resources, call: &Call) {
        for (operation, id) in call.operations().zip(ids(call)) {
            for task in launched(operation) {
                offered -= &task.resources;
            }
            if operation.launches() {
                continue;
            }
            let after = offered.apply(operation);
            let (state, why) = match &after {
                Ok(_) => (OperationState::Finished, None),
                Err(error) => (OperationState::Error, Some(error.to_string())),
            };
            if let (Ok(after), Some(agent)) = (after, self.agents.get_mut(agent_id)) {
                offered = after;
                if let Ok(total) = agent.total.apply(operation) {
                    agent.total = total;
                }
            }
            if let Some(id) = id {
                self.end_operation(id, state, why);
            }
        }
    }

    fn end_operation(&mut self, id: OperationId, state: OperationState, message: Option<String>) {
        let status = OperationStatus {
            operation_id: id,
            state,
            message,
            agent_id: None,
            converted: Resources::new(),
        };
        self.cue(1, Cue::Operation(status, self.life));
    }

    /// Does not offer these resources again for some time, unless the agent has more.
    fn refuse(&mut self, agent_id: &AgentId, resources: Resources, filters: &Filters) {
        let wait = filters.refuse_ms().max(1);
        if let Some(agent) = self.agents.get_mut(agent_id) {
            agent.refused = Some((resources, self.now_ms + wait));
        }
        self.cue(wait, Cue::Offer(agent_id.clone()));
    }

    fn launch(&mut self, task: TaskInfo) {
        assert!(!self.tasks.contains_key(&task.task_id), "task {} is launched twice", task.task_id);
        let played = (self.script)(&task, &mut self.rng);
        let id = task.task_id.clone();
        self.cue(START_AFTER_MS, Cue::Start(id.clone()));
        let ends = START_AFTER_MS + 1 + played.after.as_millis() as u64;
        self.cue(ends, Cue::End(id.clone(), played.end));
        let actual = Actual {
            task,
            state: TaskState::Staging,
            launched_ms: self.now_ms,
            ended_ms: None,
            acknowledged: false,
        };
        self.tasks.insert(id, actual);
    }

    fn reconcile(&mut self, task_ids: &[TaskId]) {
        let known: SortedSet<TaskId> = match task_ids {
            [] => self.tasks.keys().cloned().collect(),
            some => some.iter().cloned().collect(),
        };
        for id in known {
            let actual = self.tasks.get(&id);
            // The answer about an end is its update, which has the result.
            if actual.is_some_and(|actual| actual.state.is_terminal() && !actual.acknowledged) {
                self.cue(1, Cue::Tell(id));
                continue;
            }
            let state = actual.map(|actual| actual.state);
            if task_ids.is_empty() && state.is_none_or(TaskState::is_terminal) {
                continue;
            }
            let answer = Cue::Answer(id, state.unwrap_or(TaskState::Gone), self.life);
            self.cue(1, answer);
        }
    }
}

/// Returns the ids of the operations in a call.
fn ids(call: &Call) -> Vec<Option<OperationId>> {
    match call {
        Call::Operate { operations, .. } => operations.iter().map(|(_, id)| id.clone()).collect(),
        call => call.operations().map(|_| None).collect(),
    }
}
