//! Records the events that frameworks receive, and checks that they are consistent with each other
//! and with the actual tasks.
//!
//! # Final states
//! FINISHED, FAILED, KILLED, ERROR, DROPPED, GONE and GONE_BY_OPERATOR are final: no other state of
//! the task may follow. After a failover, the new instance may receive the same final state again
//! if its acknowledgement was lost.
//!
//! UNREACHABLE, UNKNOWN and LOST are not final. The first two change to the actual state when the
//! agent reconnects. LOST is what frameworks without the PARTITION_AWARE capability receive for an
//! unreachable agent, so any state may follow.
//!
//! A task with a final state must not be running, and FINISHED requires exit code 0.
//!
//! # Results
//! Each instance of a framework receives the end of a task once, with its exit code and data.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api::claims::{NamedVolume, Refusal, Wanted};
use api::master::AgentSummary;
use api::services::{ServiceInfo, ServiceSummary};
use sdk::{Calls, ExecutorMessage, FailedTask, Failure, Framework, Interrupt, Kept, Subscribed};
use sdk::{NotPublished, TaskUpdate};
use types::{AgentId, FrameworkId, Offer, OfferId, OperationStatus, Role, TaskId, TaskInfo};
use types::{TaskRequest, TaskState};

use crate::record::Record;
use crate::truth::{End, Truth};

/// The events received by a framework, including all of its restarts.
#[derive(Debug, Default)]
pub struct Tape {
    id: Option<FrameworkId>,
    tasks: BTreeMap<TaskId, Told>,
    offers: u64,
    subscriptions: u64,
    disconnections: u64,
    errors: Vec<String>,
}

/// What a framework knows about a task.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Told {
    /// Its agent.
    pub agent_id: Option<AgentId>,
    /// Its states in order, without repetitions.
    pub states: Vec<TaskState>,
    /// The data of the launched task. If it is not empty, the task has to return it.
    pub data: Vec<u8>,
}

impl Told {
    /// Returns the last state.
    pub fn last(&self) -> Option<TaskState> {
        self.states.last().copied()
    }

    /// Returns the last state if it is final.
    pub fn end(&self) -> Option<TaskState> {
        self.last().filter(|state| is_end(*state))
    }
}

fn is_end(state: TaskState) -> bool {
    state.is_terminal() && state != TaskState::Lost
}

impl Tape {
    /// Returns the id that the master assigned to the framework.
    pub fn id(&self) -> Option<&FrameworkId> {
        self.id.as_ref()
    }

    /// Returns all tasks that the framework launched or received updates for.
    pub fn tasks(&self) -> &BTreeMap<TaskId, Told> {
        &self.tasks
    }

    /// Returns the number of offers received.
    pub fn offers(&self) -> u64 {
        self.offers
    }

    /// Returns the number of subscriptions.
    pub fn subscriptions(&self) -> u64 {
        self.subscriptions
    }

    /// Returns how often the connection to the master was lost.
    pub fn disconnections(&self) -> u64 {
        self.disconnections
    }

    /// Returns the errors sent by the master.
    pub fn errors(&self) -> &[String] {
        &self.errors
    }

    /// Returns the number of tasks whose last state is `state`.
    pub fn count(&self, state: TaskState) -> usize {
        self.tasks.values().filter(|told| told.last() == Some(state)).count()
    }

    /// Accepts any id at the next subscription.
    pub(crate) fn forget_id(&mut self) {
        self.id = None;
    }

    fn launched(&mut self, task: &TaskInfo) {
        let told = self.tasks.entry(task.task_id.clone()).or_default();
        told.agent_id = Some(task.agent_id.clone());
        told.data.clone_from(&task.data);
    }

    fn updated(&mut self, update: &TaskUpdate, truth: &Truth) -> Result<(), String> {
        let (task, state) = (&update.task_id, update.state);
        let told = self.tasks.entry(task.clone()).or_default();
        let before = told.end();
        if told.last() != Some(state) {
            told.states.push(state);
        }
        if update.agent_id.is_some() {
            told.agent_id.clone_from(&update.agent_id);
        }
        if let Some(end) = before.filter(|end| *end != state) {
            return Err(format!("task {task} changed from the final state {end} to {state}"));
        }
        let Some(id) = self.id.clone().filter(|_| is_end(state)) else {
            return Ok(());
        };
        let key = (id, task.clone());
        if let Some(running) = truth.running().get(&key) {
            return Err(format!(
                "task {task} was reported as {state}, but runs on {}",
                running.host
            ));
        }
        let really = truth.ended(&key);
        if state == TaskState::Finished && really != Some(End::Exited(0)) {
            return Err(format!("task {task} was reported as {state}, but ended as {really:?}"));
        }
        if !matches!(state, TaskState::Finished | TaskState::Failed) {
            return Ok(());
        }
        if let Some((reported, data)) = truth.reported(&key) {
            let is_whole = *reported == state && *data == update.data;
            return is_whole.then_some(()).ok_or_else(|| {
                format!("task {task} was reported as {state}, and not as its executor did")
            });
        }
        match really {
            Some(End::Exited(code)) if update.exit_code != Some(code) => Err(format!(
                "task {task} was reported as {state} with the exit code {:?}, and not {code}",
                update.exit_code
            )),
            Some(End::Exited(_)) if update.data != self.tasks[task].data => {
                Err(format!("task {task} was reported as {state} without its data"))
            }
            _ => Ok(()),
        }
    }
}

/// Wraps a framework, and records the events it receives.
pub(crate) struct Taped<F> {
    pub(crate) framework: F,
    pub(crate) name: String,
    /// Roles of the framework.
    pub(crate) roles: Vec<Role>,
    pub(crate) record: Record,
    /// Tasks whose end this instance of the framework has received.
    pub(crate) ended: BTreeSet<TaskId>,
}

impl<F: Framework> Taped<F> {
    /// Runs a closure of the script in a turn of the framework.
    pub(crate) fn visited(&mut self, calls: &mut Calls, visit: impl FnOnce(&mut F, &mut Calls)) {
        visit(&mut self.framework, calls);
        self.note_calls(calls);
    }

    /// Records the tasks that the framework has just launched.
    fn note_calls(&self, calls: &Calls) {
        let launched = calls.so_far().iter().flat_map(sdk::Call::tasks);
        let launched: Vec<_> = launched.collect();
        if !launched.is_empty() {
            self.record.tape_mut(&self.name, |tape, _| {
                launched.iter().for_each(|task| tape.launched(task));
                Ok(())
            });
        }
    }
}

impl<F: Framework> Framework for Taped<F> {
    fn on_restored(&mut self, kept: Kept, calls: &mut Calls) -> Result<(), state::Error> {
        self.framework.on_restored(kept, calls)
    }

    fn requests(&self, calls: &Calls) -> Option<Vec<TaskRequest>> {
        self.framework.requests(calls)
    }

    fn demand(&self) -> Option<u64> {
        self.framework.demand()
    }

    fn waits(&self, calls: &Calls) -> Vec<String> {
        self.framework.waits(calls)
    }

    fn services(&self) -> Option<Arc<[ServiceInfo]>> {
        self.framework.services()
    }

    fn uploads(&self) -> Option<Arc<[sdk::types::UploadDigest]>> {
        self.framework.uploads()
    }

    fn on_published(&mut self, published: Result<(), NotPublished>, calls: &mut Calls) {
        self.framework.on_published(published, calls);
        self.note_calls(calls);
    }

    fn on_services(&mut self, services: Vec<ServiceSummary>, calls: &mut Calls) {
        self.framework.on_services(services, calls);
        self.note_calls(calls);
    }

    fn on_taken_ports(&mut self, ports: api::services::TakenPorts, calls: &mut Calls) {
        self.framework.on_taken_ports(ports, calls);
        self.note_calls(calls);
    }

    fn watches_agents(&self) -> Option<Duration> {
        self.framework.watches_agents()
    }

    fn watches_volumes(&self) -> bool {
        self.framework.watches_volumes()
    }

    fn on_volumes(&mut self, volumes: Vec<NamedVolume>, calls: &mut Calls) {
        self.framework.on_volumes(volumes, calls);
        self.note_calls(calls);
    }

    fn on_claimed(
        &mut self,
        wanted: Wanted,
        answer: Result<Vec<NamedVolume>, Refusal>,
        calls: &mut Calls,
    ) {
        self.framework.on_claimed(wanted, answer, calls);
        self.note_calls(calls);
    }

    fn on_access_changed(&mut self, calls: &mut Calls) {
        self.framework.on_access_changed(calls);
        self.note_calls(calls);
    }

    fn on_agents(&mut self, agents: Vec<AgentSummary>, calls: &mut Calls) {
        self.framework.on_agents(agents, calls);
        self.note_calls(calls);
    }

    fn explains_failures(&self) -> bool {
        self.framework.explains_failures()
    }

    fn explains(&self, update: &TaskUpdate) -> bool {
        self.framework.explains(update)
    }

    fn on_failed(&mut self, failed: FailedTask, calls: &mut Calls) {
        self.framework.on_failed(failed, calls);
        self.note_calls(calls);
    }

    fn on_subscribed(&mut self, subscribed: Subscribed, calls: &mut Calls) {
        let id = subscribed.framework_id.clone();
        self.record.has_roles(id, self.roles.clone());
        self.record.tape_mut(&self.name, |tape, _| {
            tape.subscriptions += 1;
            match tape.id.replace(subscribed.framework_id.clone()) {
                Some(before) if before != subscribed.framework_id => Err(format!(
                    "the id of the framework changed from {before} to {}",
                    subscribed.framework_id
                )),
                Some(_) | None => Ok(()),
            }
        });
        self.framework.on_subscribed(subscribed, calls);
        self.note_calls(calls);
    }

    fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
        self.record.tape_mut(&self.name, |tape, _| {
            tape.offers += offers.len() as u64;
            Ok(())
        });
        self.framework.on_offers(offers, calls);
        self.note_calls(calls);
    }

    fn on_operation(&mut self, status: OperationStatus, calls: &mut Calls) {
        self.framework.on_operation(status, calls);
        self.note_calls(calls);
    }

    fn on_rescinded(&mut self, offer_id: OfferId, calls: &mut Calls) {
        self.framework.on_rescinded(offer_id, calls);
        self.note_calls(calls);
    }

    fn on_update(&mut self, update: TaskUpdate, calls: &mut Calls) {
        let ended = &mut self.ended;
        self.record.tape_mut(&self.name, |tape, truth| {
            if is_end(update.state) && !ended.insert(update.task_id.clone()) {
                let (task, state) = (&update.task_id, update.state);
                return Err(format!("the end of task {task} was reported twice, last as {state}"));
            }
            tape.updated(&update, truth)
        });
        self.framework.on_update(update, calls);
        self.note_calls(calls);
    }

    fn on_failure(&mut self, failure: Failure, calls: &mut Calls) {
        self.framework.on_failure(failure, calls);
        self.note_calls(calls);
    }

    fn on_message(&mut self, message: ExecutorMessage, calls: &mut Calls) {
        self.framework.on_message(message, calls);
        self.note_calls(calls);
    }

    fn on_disconnected(&mut self, calls: &mut Calls) {
        self.record.tape_mut(&self.name, |tape, _| {
            tape.disconnections += 1;
            Ok(())
        });
        self.framework.on_disconnected(calls);
        self.note_calls(calls);
    }

    fn on_error(&mut self, reason: &str, calls: &mut Calls) {
        self.record.tape_mut(&self.name, |tape, _| {
            tape.errors.push(reason.to_owned());
            Ok(())
        });
        self.framework.on_error(reason, calls);
        self.note_calls(calls);
    }

    fn on_timer(&mut self, token: u64, calls: &mut Calls) {
        self.framework.on_timer(token, calls);
        self.note_calls(calls);
    }

    fn after_turn(&mut self, calls: &mut Calls) {
        let before = calls.so_far().len();
        self.framework.after_turn(calls);
        if calls.so_far().len() > before {
            self.note_calls(calls);
        }
    }

    fn on_interrupted(&mut self, interrupt: Interrupt, calls: &mut Calls) {
        self.framework.on_interrupted(interrupt, calls);
        self.note_calls(calls);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::Source;

    fn tell(tape: &mut Tape, state: TaskState) -> Result<(), String> {
        let update = TaskUpdate::new(TaskId::new("t").unwrap(), state, Source::Agent, 0);
        tape.updated(&update, &Truth::default())
    }

    #[test]
    fn final_states_can_only_be_repeated() {
        let mut tape = Tape::default();
        for state in [TaskState::Running, TaskState::Unreachable, TaskState::Running] {
            assert_eq!(tell(&mut tape, state), Ok(()));
        }
        assert_eq!(tell(&mut tape, TaskState::Failed), Ok(()));
        assert_eq!(tell(&mut tape, TaskState::Failed), Ok(()));
        assert!(tell(&mut tape, TaskState::Gone).is_err());
    }

    #[test]
    fn lost_tasks_can_return() {
        let mut tape = Tape::default();
        assert_eq!(tell(&mut tape, TaskState::Lost), Ok(()));
        assert_eq!(tell(&mut tape, TaskState::Running), Ok(()));
    }
}
