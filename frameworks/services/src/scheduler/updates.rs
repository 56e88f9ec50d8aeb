//! Handling of task status updates.

use std::collections::HashMap;

use api::master::{AgentState, AgentSummary};
use api::work::STABLE_MS;
use sdk::{Calls, FailedTask, TaskUpdate};
use types::{AgentId, Reason, TaskState};

use super::ServiceScheduler;
use super::service::{Failure, variable};
use super::slots::is_connected;
use crate::instance::{Instance, InstanceId};
use crate::project::AWAITED_HEALTHY;

/// Pause between two requests for all tasks, for each 1,000 instances, in milliseconds. Each task causes an update.
const RECONCILE_PAUSE_MS: u64 = 3_000;

impl ServiceScheduler {
    /// Handles a status update.
    pub(super) fn updated(&mut self, update: &TaskUpdate, calls: &mut Calls) {
        let task_id = &update.task_id;
        let Some((id, _)) = self.of_task(task_id.as_str()) else {
            // The instance was given up, or a crash occurred before it was stored, or a snapshot was restored. New
            // instances need other numbers.
            let number = InstanceId::of_task(task_id.as_str()).map_or(0, |id| id.0);
            if number > self.counters.instance {
                self.counters.instance = number;
                self.store_counters(calls);
            }
            if !update.state.is_terminal() && update.state != TaskState::Unreachable {
                calls.kill(task_id);
            }
            return;
        };
        if self.instances.get(&id).is_some_and(|it| it.complete) {
            return; // a repeated update
        }
        if update.state.is_terminal() {
            match update.state == TaskState::Finished && self.may_complete(id) {
                true => return self.completed(id, update, calls),
                false => return self.ended(id, update, calls),
            }
        }
        let Some(instance) = self.instances.get_mut(&id) else {
            return;
        };
        if instance.killing && update.state == TaskState::Unknown {
            // Neither the cluster nor the scheduler needs the instance any more.
            let app = instance.app.clone();
            self.forget(id, calls);
            return self.touch(&app, calls);
        }
        let before = instance.clone();
        match update.state {
            TaskState::Running => runs(instance, update, calls.now_ms()),
            TaskState::Unreachable | TaskState::Unknown => {
                instance.unseen_ms.get_or_insert(calls.steady_ms());
            }
            TaskState::Staging | TaskState::Starting | TaskState::Killing => {
                instance.unseen_ms = None;
            }
            TaskState::Finished
            | TaskState::Failed
            | TaskState::Killed
            | TaskState::Lost
            | TaskState::Error
            | TaskState::Dropped
            | TaskState::Gone
            | TaskState::GoneByOperator => return, // handled above
        }
        let (after, app) = (instance.clone(), instance.app.clone());
        if after == before {
            return;
        }
        calls.store(variable::instance(id), &after);
        if let Some(slot) = after.slot.filter(|_| after.started_ms.is_some()) {
            self.slots.ran(&app, slot, calls);
        }
        if after.killing && before.unseen_ms.is_some() && after.unseen_ms.is_none() {
            calls.kill(task_id); // the agent missed the first request
        }
        let now_ms = calls.now_ms();
        if after.started_ms != before.started_ms || after.unseen_ms != before.unseen_ms {
            self.journal.status(id, &after, update, now_ms);
        }
        if after.health.last_failure_ms != before.health.last_failure_ms {
            let service = self.services.get(&app);
            let ran = service.and_then(|service| service.history.get(&after.config));
            self.journal.failed_check(id, &after, ran.map(|app| &**app), now_ms);
        }
        if after.healthy != before.healthy {
            self.journal.health(id, &after, now_ms);
        }
        self.touch(&app, calls);
    }

    /// Requests the states of instances that contradict those of their agents. A master sends no updates for tasks that
    /// were unreachable before it began to lead, neither when their agent returns nor when it is removed.
    pub(super) fn reconcile_absent(&self, agents: &[AgentSummary], calls: &mut Calls) {
        let states = agents.iter().map(|it| (&it.agent_id, it.state));
        let states: HashMap<&AgentId, AgentState> = states.collect();
        let contradicts = |instance: &Instance| match states.get(&instance.place.agent_id) {
            None => true,
            Some(AgentState::Unreachable) => instance.unseen_ms.is_none(),
            Some(state) => is_connected(*state) && instance.unseen_ms.is_some(),
        };
        let tasks = self.task_ids().filter(|(_, it)| contradicts(it));
        let tasks = tasks.map(|(task_id, it)| (task_id, it.place.agent_id.clone()));
        let tasks: Vec<_> = tasks.collect();
        if !tasks.is_empty() {
            calls.reconcile_on(tasks);
        }
    }

    /// Requests the states of all tasks if an agent with tasks has connected. After a restore it can have tasks that
    /// the scheduler does not know, which would keep their volumes and ports.
    pub(super) fn reconcile_returned(&mut self, agents: &[AgentSummary], calls: &mut Calls) {
        let mut connected = agents.iter().filter(|it| is_connected(it.state));
        let ids = connected.clone().map(|it| it.agent_id.clone()).collect();
        let before = std::mem::replace(&mut self.connected, ids);
        let now_ms = calls.steady_ms();
        if now_ms < self.reconcile_ms {
            self.connected.retain(|id| before.contains(id)); // the others are still new after the pause
        } else if connected.any(|it| it.tasks > 0 && !before.contains(&it.agent_id)) {
            self.reconcile_ms = now_ms + self.instances.len() as u64 / 1_000 * RECONCILE_PAUSE_MS;
            calls.reconcile([]);
        }
    }

    /// Adds the last output of a failed instance to the reason.
    pub(super) fn explained(&mut self, failed: &FailedTask) {
        let task_id = failed.update.task_id.as_str();
        let Some(app) = InstanceId::app_of(task_id) else {
            return;
        };
        let service = self.services.get_mut(&app);
        let failure = service.and_then(|service| service.failure.as_mut());
        if let Some(failure) = failure.filter(|failure| failure.task_id == task_id)
            && let Some(line) = failed.last_line()
        {
            failure.message = format!("{}: {line}", failure.message);
        }
    }

    /// Returns whether an instance is complete when it exits with 0.
    fn may_complete(&self, id: InstanceId) -> bool {
        let instance = self.instances.get(&id).filter(|it| !it.killing);
        instance.is_some_and(|instance| {
            let service = self.services.get(&instance.app);
            let app = service.and_then(|service| service.definition_of(instance));
            let was_healthy =
                instance.healthy == Some(true) || instance.health.first_success_ms.is_some();
            app.is_some_and(|app| {
                app.completes.is_some()
                    && (was_healthy || !app.labels.contains_key(AWAITED_HEALTHY))
            })
        })
    }

    /// Keeps a complete instance, so that it is not started again.
    fn completed(&mut self, id: InstanceId, update: &TaskUpdate, calls: &mut Calls) {
        let Some(instance) = self.instances.get_mut(&id) else {
            return;
        };
        instance.complete = true;
        (instance.unseen_ms, instance.leaving) = (None, false);
        let instance = instance.clone();
        calls.store(variable::instance(id), &instance);
        self.journal.status(id, &instance, update, calls.now_ms());
        self.touch(&instance.app, calls);
    }

    fn ended(&mut self, id: InstanceId, update: &TaskUpdate, calls: &mut Calls) {
        let Some(instance) = self.forget(id, calls) else {
            return;
        };
        self.journal.status(id, &instance, update, calls.now_ms());
        let is_sick = update.healthy == Some(false);
        let failed = match update.state {
            TaskState::Finished | TaskState::Failed | TaskState::Error => true,
            // A kill counts as a failure only if the instance was unhealthy.
            TaskState::Killed => is_sick,
            _ => false,
        };
        if !instance.killing {
            let before = self.services.get(&instance.app).and_then(|it| it.failure.as_ref());
            let before = before
                .filter(|it| it.config == instance.config && calls.now_ms() < it.at_ms + STABLE_MS);
            let failure = Failure {
                task_id: update.task_id.to_string(),
                state: update.state.to_string(),
                message: match instance.health.last_failure_cause.as_ref() {
                    Some(cause) if is_sick => cause.clone(),
                    _ => sdk::reason(update),
                },
                hostname: instance.place.hostname.clone(),
                agent_id: instance.place.agent_id.to_string(),
                at_ms: calls.now_ms(),
                config: instance.config,
                is_unstarted: instance.started_ms.is_none(),
                reason: update.reason,
                launched_ms: instance.launched_ms,
                count: before.map_or(0, |it| it.count) + u64::from(failed),
                first_ms: before.map_or(calls.now_ms(), |it| it.first_ms),
            };
            if is_sick {
                self.journal.killed_unhealthy(id, &instance, &failure);
            }
            // A command that has never started is tried again, and the replacement of an unhealthy instance is no
            // restart.
            let has_run = instance.started_ms.is_some() || update.exit_code.is_some();
            let is_replaced = is_sick && update.state == TaskState::Killed;
            let stays_ended = |app: &crate::app::App| {
                app.stays_ended(update.state)
                    || update.state == TaskState::Failed && app.is_out_of_restarts(failure.count)
            };
            if has_run
                && !is_replaced
                && self.wanted(&instance.app).is_ok_and(|it| stays_ended(&it))
            {
                self.keep_failed((id, &instance), failure.clone(), calls);
            }
            if let Some(service) = self.services.get_mut(&instance.app) {
                service.failure = Some(failure);
                service.failures += 1;
                let app = service.wanted.as_ref().map(|definition| definition.app.clone());
                if let Some(app) = app.filter(|_| failed) {
                    service.backoff.failed(&app, calls.steady_ms());
                }
            }
        }
        self.touch(&instance.app, calls);
    }
}

/// Returns whether the output of a failed command may explain more than its exit code.
pub(super) fn wants_explaining(update: &TaskUpdate) -> bool {
    update.state == TaskState::Failed && update.exit_code.is_some_and(|code| code != 0)
}

fn runs(instance: &mut Instance, update: &TaskUpdate, now_ms: u64) {
    // The clock of the agent may differ from ours.
    let started_ms = update.timestamp_ms.min(now_ms).max(instance.launched_ms);
    instance.started_ms.get_or_insert(started_ms);
    instance.unseen_ms = None;
    if let Some(healthy) = update.healthy.filter(|_| instance.is_checked) {
        let at_ms = update.timestamp_ms;
        let is_result = update.reason == Some(Reason::TaskHealthCheckStatusUpdated)
            && instance.health.last_ms().is_none_or(|last_ms| last_ms < at_ms);
        if is_result || instance.healthy != Some(healthy) {
            instance.health.add(healthy, at_ms, update.message.as_deref());
        }
        instance.healthy = Some(healthy);
    }
    if !instance.ready_codes.is_empty() && !instance.was_ready && !update.opaque.is_empty() {
        let code = mesos_api::convert::checked_status_code(update);
        instance.was_ready = code.is_some_and(|code| instance.ready_codes.contains(&code));
    }
}
