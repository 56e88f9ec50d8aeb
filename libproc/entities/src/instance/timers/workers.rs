//! Assigns the attempts of steps to *workers*: tasks that run them outside the hosts.
//!
//! The record names the worker before that gets the arguments, so an attempt outlasts the host of its entity. It only
//! ends with the worker's result, or when the worker's task has left the [queue of tasks](crate::forms::task).

use std::time::Duration;

use libproc::prelude::*;
use serde_bytes::ByteBuf;

use crate::forms::task::entry_name;
use crate::forms::trace::StoredTrace;
use crate::forms::work::{Call, StepState, StoredWork};
use crate::instance::entity::Entity;
use crate::instance::scope::Scope;
use crate::instance::shell::{Inner, Shell};
use crate::instance::timers::attempt::StepOutcome;
use crate::instance::timers::steps::{LOST_MS, options_of};
use crate::node::history::{Cause, Happened};
use crate::routing::protocol::{FromWorker, ToWorker, Work};

impl<A: Entity> Inner<A> {
    /// Records that a worker runs an attempt of the step with this name, and plans the next check of that worker.
    fn assign(&mut self, name: &str, worker: String, attempts: u32) {
        let check = self.journal.new_timer(self.site.now_ms(), LOST_MS);
        self.journal.set_step_state(name, StepState::InWorker { check, attempts, worker });
    }

    /// Returns the attempt that a worker has of the step with this name.
    fn attempt_in(&self, name: &str, worker: &str) -> Option<u32> {
        let step @ StoredWork::Step { state, .. } = self.journal.work(name)? else { return None };
        step.attempts().filter(|_| state.worker() == Some(worker))
    }
}

impl<A: Entity> Scope<'_, A> {
    /// Fails the attempt of the step with this name if its worker has ended, and checks again later.
    pub(super) fn watch_worker(&mut self, name: &str, worker: String, attempt: u32) {
        let inner = &mut *self.inner;
        inner.assign(name, worker.clone(), attempt);
        let task = inner.site.store().storage.get(&entry_name(&worker));
        let name = name.to_owned();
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
        let Some(StoredWork::Step { call: Call { message, then, trace, .. }, .. }) =
            self.inner.journal.whole_work(name)
        else {
            return;
        };
        let _trace = trace.enter();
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
        let name = inner.journal.work_by_id(&step)?.0.clone();
        let current = inner.attempt_in(&name, &worker);
        match request {
            FromWorker::Claim { version, entry } => {
                let mut is_dequeued = false;
                if current.is_none() {
                    inner.journal.work(&name)?.is_queued().then_some(())?;
                    if version != inner.site.program().worker_version {
                        return Some(ToWorker::OtherVersion);
                    }
                    let attempt = inner.journal.attempts_of(&name).saturating_add(1);
                    inner.assign(&name, worker, attempt);
                    // For a retry, the worker may have read the removed entry of an earlier attempt.
                    if let Some((name, expected)) = entry.filter(|_| attempt == 1) {
                        inner.journal.add(state::Change::Expunge { name, expected });
                        is_dequeued = true;
                    }
                }
                let Call { body, trace, .. } = inner.journal.whole_work(&name)?.call()?.clone();
                Some(ToWorker::Assigned {
                    attempt: inner.journal.attempts_of(&name),
                    body,
                    trace,
                    is_dequeued,
                })
            }
            FromWorker::Check { attempt } => (current? == attempt).then(|| ToWorker::Assigned {
                attempt,
                body: ByteBuf::new(),
                trace: StoredTrace::NONE,
                is_dequeued: false,
            }),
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
