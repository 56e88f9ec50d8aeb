//! Assigns the attempts of steps to *workers*: tasks that run them outside the hosts.
//!
//! The record names the worker before that gets the arguments, so an attempt outlasts the host of its entity. It only
//! ends with the worker's result, or when the worker's task has left the [queue of tasks](crate::forms::task).

use std::time::Duration;

use libproc::prelude::*;
use serde_bytes::ByteBuf;

use crate::forms::task::entry_name;
use crate::forms::timer_action::{Task, TimerAction};
use crate::forms::timing::Delay;
use crate::instance::entity::Entity;
use crate::instance::scope::Scope;
use crate::instance::shell::{Inner, Shell};
use crate::instance::timers::attempt::StepOutcome;
use crate::instance::timers::steps::{LOST_MS, options_of};
use crate::node::history::{Cause, Happened};
use crate::routing::protocol::{FromWorker, ToWorker, Work};

impl<A: Entity> Inner<A> {
    /// Sets the worker and the attempt of the step with this name, and returns the step.
    fn assign(&mut self, name: &str, to: Option<String>, attempt: u32) -> Option<TimerAction> {
        let mut action = self.journal.action_of(name)?.clone();
        let Task::Step { worker, .. } = &mut action.task else { return None };
        *worker = to;
        let check = Delay::new(self.site.now_ms(), LOST_MS);
        self.journal.set_action(name, Some((action.clone(), check)));
        self.journal.attempt_again(name, attempt, check);
        Some(action)
    }

    /// Returns the attempt that a worker has of the step with this name.
    fn attempt_in(&self, name: &str, worker: &str) -> Option<u32> {
        let has_step = self.journal.action_of(name)?.worker() == Some(worker);
        has_step.then(|| self.journal.failures_of(name))
    }
}

impl<A: Entity> Scope<'_, A> {
    /// Fails the attempt of the step with this name if its worker has ended, and checks again later.
    pub(super) fn watch_worker(&mut self, name: &str, attempt: u32) {
        let inner = &mut *self.inner;
        inner.journal.attempt_again(name, attempt, Delay::new(inner.site.now_ms(), LOST_MS));
        let Some(worker) = inner.journal.action_of(name).and_then(TimerAction::worker) else {
            return;
        };
        let task = inner.site.store().storage.get(&entry_name(worker));
        let (name, worker) = (name.to_owned(), worker.to_owned());
        self.defer(task, move |_, task, scope| {
            if matches!(task, Ok(None)) && scope.inner.attempt_in(&name, &worker) == Some(attempt) {
                let error =
                    "its worker has ended: the entity of the kind `tepui_workers` has the reason";
                scope.unassign(&name, attempt, Err(error.to_owned()), Duration::ZERO);
            }
        });
    }

    /// Ends the attempt of a worker.
    fn unassign(&mut self, name: &str, attempt: u32, outcome: StepOutcome, took: Duration) {
        let Some(TimerAction { message, then, .. }) = self.inner.assign(name, None, attempt) else {
            return;
        };
        let (step, site) = (options_of::<A>(&message).name, &self.inner.site);
        if let Some(meter) = site.store().meters.of(self.ctx.node(), A::KIND, step) {
            meter.record(took, outcome.is_err());
        }
        let error = outcome.as_ref().err().map(|error| Happened::shortened(error));
        let entity = (A::KIND, site.unescaped_key().clone());
        site.store().note(entity, (step, Cause::Attempt(attempt)), took, error);
        self.end_attempt((name, &message), attempt, outcome, then);
    }

    /// `None`: the step does not wait, and the worker does not have it.
    fn work(&mut self, Work { step, worker, request, .. }: Work) -> Option<ToWorker> {
        let inner = &mut *self.inner;
        let name = inner.journal.actions("").find(|(_, action)| action.is_step(&step))?.0.clone();
        let current = inner.attempt_in(&name, &worker);
        match request {
            FromWorker::Claim { version } => {
                if current.is_none() {
                    inner.journal.is_queued(&name).then_some(())?;
                    let own = inner.site.store().worker_version.get().map_or("", String::as_str);
                    if version != own {
                        return Some(ToWorker::OtherVersion);
                    }
                    let attempt = inner.journal.failures_of(&name).saturating_add(1);
                    inner.assign(&name, Some(worker), attempt);
                }
                let body = inner.journal.action_of(&name)?.body.clone();
                Some(ToWorker::Assigned { attempt: inner.journal.failures_of(&name), body })
            }
            FromWorker::Check { attempt } => {
                (current? == attempt).then(|| ToWorker::Assigned { attempt, body: ByteBuf::new() })
            }
            FromWorker::Finish { attempt, outcome, took } => {
                if current? == attempt {
                    self.unassign(&name, attempt, outcome.map(ByteBuf::into_vec), took);
                }
                None
            }
        }
    }
}

impl<A: Entity> Shell<A> {
    pub(crate) fn answer_worker(
        &mut self,
        work: Work,
        answer: Answer<ToWorker>,
        ctx: &mut Context<Self>,
    ) {
        // An error means that the entity stops.
        let _ = self.enter(ctx, |_, scope| {
            let reply = scope.work(work).unwrap_or(ToWorker::Unassigned);
            scope.inner.hold(scope.ctx, |_, _| answer.send(reply));
        });
    }
}
