//! Restarts, updates and timers: what follows from the state of tasks.

use std::time::Duration;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use state::Error as StateError;
use types::TaskState;

use super::item::Progress;
use super::{Ended, Policy, WorkEvent, WorkItem, WorkQueue, WorkState, ids};
use crate::attempt::{Next, Observed, Verdict};
use crate::calls::Calls;
use crate::framework::TaskUpdate;
use crate::keeping::Kept;
use crate::post_mortem::FailedTask;

/// The stored part of an item that seldom changes.
#[derive(Deserialize)]
struct Record<T> {
    id: String,
    work: T,
    #[serde(default)]
    policy: Option<Policy>,
    #[serde(default)]
    after: Vec<u64>,
}

impl<T: DeserializeOwned> WorkQueue<T> {
    /// Restores the items. Call this in [`on_restored`](crate::Framework::on_restored), before other values are taken
    /// by prefix.
    ///
    /// # Errors
    /// A stored value has another type than `T`.
    pub fn on_restored(&mut self, kept: &mut Kept, calls: &mut Calls) -> Result<(), StateError> {
        self.last = kept.take(&ids::variable(&self.name, "last"))?.unwrap_or(self.last);
        for (name, record) in kept.take_all::<Record<T>>(&ids::variable(&self.name, "item/"))? {
            let Some(number) = ids::number_of(&name) else {
                continue;
            };
            let Record { id, work, policy, after } = record;
            let progress = ids::variable_of(&self.name, "progress", number);
            let progress = kept.take::<Progress>(&progress)?.unwrap_or_default();
            self.last = self.last.max(number);
            let item = WorkItem {
                priority: (self.priority)(&work),
                id,
                work,
                policy,
                after,
                held_by: None,
                since_ms: 0,
                progress,
            };
            self.insert_item(number, item);
            self.resume(number, calls);
        }
        Ok(())
    }
}

impl<T> WorkQueue<T> {
    /// Continues with a restored item.
    fn resume(&mut self, number: u64, calls: &mut Calls) {
        let policy = self.policy_of(number);
        let Some(item) = self.items.get_mut(&number) else {
            return;
        };
        self.open += u64::from(item.ended().is_none());
        match &mut item.progress.state {
            WorkState::Waiting => self.enqueue(number, calls),
            WorkState::Retrying(until_ms) => {
                *until_ms = policy.retries.restored(*until_ms, calls.steady_ms());
                self.timers.set(*until_ms, number, calls);
            }
            WorkState::Launched(_) | WorkState::Ended(_) => {}
        }
    }

    /// Asks for the state of all launched tasks, and kills those that should have ended. Call this in
    /// [`on_subscribed`](crate::Framework::on_subscribed).
    pub fn on_subscribed(&mut self, calls: &mut Calls) {
        let launched = self.items.iter().filter_map(|(number, item)| {
            let launch = item.launch()?;
            let task = (self.task_of(*number, item), launch.agent_id.clone());
            Some((*number, launch.is_ending(), task))
        });
        let launched: Vec<_> = launched.collect();
        let tasks: Vec<_> = launched.iter().map(|(_, _, task)| task.clone()).collect();
        if !tasks.is_empty() {
            calls.reconcile_on(tasks);
        }
        // Reports tasks of removed items, too. They are killed when their updates arrive.
        calls.reconcile([]);
        for (number, is_ending, _) in launched {
            if is_ending {
                self.send_kill(number, calls);
            }
        }
    }

    /// Handles an update, and returns what has changed. Updates of other tasks change nothing. Call this in
    /// [`on_update`](crate::Framework::on_update).
    pub fn on_update(&mut self, update: &TaskUpdate, calls: &mut Calls) -> Vec<WorkEvent> {
        let Some((number, attempt)) = ids::parse(&self.name, &update.task_id) else {
            return Vec::new();
        };
        let policy = self.policy_of(number);
        let item = self.items.get_mut(&number);
        let Some(item) = item.filter(|item| item.progress.attempt == attempt) else {
            return kill_stray(update, calls);
        };
        let id = item.id.clone();
        let Some((attempts, launched)) = item.progress.parts() else {
            return kill_stray(update, calls);
        };
        let now_ms = calls.steady_ms();
        let observed = attempts.observe(launched, update, &policy.rules(), now_ms);
        let mut events = Vec::new();
        match observed {
            Observed::Unchanged => {}
            Observed::Started => {
                self.store(number, calls);
                events.push(WorkEvent::Started { id: id.clone() });
            }
            Observed::Unreachable => {
                let timeout_ms = policy.unreachable_timeout.as_millis() as u64;
                let until_ms = now_ms.saturating_add(timeout_ms);
                self.timers.set(until_ms, number, calls);
            }
            Observed::Ended(next) => {
                let reason = crate::reason(update);
                return self.follow(number, next, reason, &update.data, calls);
            }
        }
        events.extend(self.checked(number, update, id, calls));
        events
    }

    /// Records the result of a health check.
    fn checked(
        &mut self,
        number: u64,
        update: &TaskUpdate,
        id: String,
        calls: &mut Calls,
    ) -> Option<WorkEvent> {
        let launch = self.items.get_mut(&number)?.progress.launch_mut()?;
        let (healthy, before) = (update.healthy?, launch.healthy);
        launch.healthy = Some(healthy);
        // A task without a check counts as healthy.
        if before.or((!launch.is_checked).then_some(true)) == Some(healthy) {
            return None;
        }
        self.store(number, calls);
        Some(WorkEvent::Health { id, healthy })
    }

    /// Adds the last line of standard error to the reason of a failure. Call this in
    /// [`on_failed`](crate::Framework::on_failed), and return true in
    /// [`explains_failures`](crate::Framework::explains_failures).
    pub fn on_failed(&mut self, failed: &FailedTask, calls: &mut Calls) -> Vec<WorkEvent> {
        let update = &failed.update;
        let has_failed = update.state == TaskState::Failed || update.healthy == Some(false);
        let of_item = ids::parse(&self.name, &update.task_id).filter(|_| has_failed);
        let Some((number, attempt)) = of_item else {
            return Vec::new();
        };
        let item = self.items.get_mut(&number);
        let Some((item, _)) = item.zip(failed.last_line()) else {
            return Vec::new();
        };
        let (id, reason) = (item.id.clone(), failed.explanation());
        let is_last = item.progress.attempt == attempt;
        if let WorkState::Ended(ended) = &mut item.progress.state
            && is_last
            && matches!(ended.verdict, Verdict::Failed | Verdict::TimedOut)
        {
            ended.reason = Some(reason.clone());
            self.store(number, calls);
        }
        vec![WorkEvent::Explained { id, reason }]
    }

    /// Handles a timer: starts retries, and gives up tasks whose agents are unreachable for too long. Timers of others
    /// change nothing. Call this in [`on_timer`](crate::Framework::on_timer).
    pub fn on_timer(&mut self, token: u64, calls: &mut Calls) -> Vec<WorkEvent> {
        if token != self.timers.token() {
            return Vec::new();
        }
        let due = self.timers.ring(calls);
        let events = due.into_iter().flat_map(|number| self.due(number, calls));
        events.collect()
    }

    fn due(&mut self, number: u64, calls: &mut Calls) -> Vec<WorkEvent> {
        let (now_ms, policy) = (calls.steady_ms(), self.policy_of(number));
        let Some(item) = self.items.get_mut(&number) else {
            return Vec::new();
        };
        match &mut item.progress.state {
            WorkState::Retrying(until_ms) if *until_ms <= now_ms => {
                item.progress.state = WorkState::Waiting;
                self.enqueue(number, calls);
                self.store(number, calls);
                Vec::new()
            }
            WorkState::Launched(launch) => {
                let timeout_ms = policy.unreachable_timeout.as_millis() as u64;
                let given_up = |unseen_ms: u64| unseen_ms.saturating_add(timeout_ms) <= now_ms;
                if !launch.unseen_ms.is_some_and(given_up) {
                    return Vec::new(); // the agent was back in between, and has another timer
                }
                let killing = launch.is_ending();
                self.send_kill(number, calls); // in case the agent returns
                let parts = self.items.get_mut(&number);
                let Some((attempts, _)) = parts.and_then(|item| item.progress.parts()) else {
                    return Vec::new();
                };
                let next = attempts.given_up(killing, &policy.rules());
                let reason = "its agent is unreachable".to_owned();
                self.follow(number, next, reason, &[], calls)
            }
            WorkState::Waiting | WorkState::Retrying(_) | WorkState::Ended(_) => Vec::new(),
        }
    }

    /// Does what follows from the end of an attempt. `data`: its result.
    fn follow(
        &mut self,
        number: u64,
        next: Next,
        reason: String,
        data: &[u8],
        calls: &mut Calls,
    ) -> Vec<WorkEvent> {
        self.vacate(number);
        let wait = match next {
            Next::Over { verdict, code, reason } => {
                let launch = self.items.get(&number).and_then(WorkItem::launch);
                let ended = Ended {
                    code,
                    data: data.to_vec(),
                    agent_id: launch.map(|launch| launch.agent_id.clone()),
                    hostname: launch.map(|launch| launch.hostname.clone()),
                    ..Ended::new(verdict, reason, calls.now_ms())
                };
                return self.end(number, ended, calls);
            }
            Next::After { wait, .. } => wait,
            Next::AtOnce => Duration::ZERO,
        };
        let Some(item) = self.items.get_mut(&number) else {
            return Vec::new();
        };
        let id = item.id.clone();
        if wait.is_zero() {
            item.progress.state = WorkState::Waiting;
            self.enqueue(number, calls);
        } else {
            let until_ms = calls.steady_ms().saturating_add(wait.as_millis() as u64);
            item.progress.state = WorkState::Retrying(until_ms);
            self.timers.set(until_ms, number, calls);
        }
        self.store(number, calls);
        vec![WorkEvent::Retrying { id, wait, reason }]
    }

    /// Kills the task of an item, if it has been launched.
    pub(super) fn send_kill(&self, number: u64, calls: &mut Calls) {
        let Some(item) = self.items.get(&number) else {
            return;
        };
        let Some(launch) = item.launch() else { return };
        let task_id = self.task_of(number, item);
        match launch.kill.and_then(|kill| kill.grace) {
            Some(grace) => calls.kill_with_grace(&task_id, grace),
            None => calls.kill(&task_id),
        }
    }

    pub(super) fn store(&self, number: u64, calls: &mut Calls) {
        if let Some(item) = self.items.get(&number) {
            let name = ids::variable_of(&self.name, "progress", number);
            calls.store(name, &item.progress);
        }
    }

    fn policy_of(&self, number: u64) -> Policy {
        let own = self.items.get(&number).and_then(|item| item.policy);
        own.unwrap_or(self.policy)
    }
}

/// Kills a task that should have ended: its item was removed, or its attempt was given up.
fn kill_stray(update: &TaskUpdate, calls: &mut Calls) -> Vec<WorkEvent> {
    if !update.state.is_terminal() {
        calls.kill(&update.task_id);
    }
    Vec::new()
}
