//! Runs the attempts of steps, and posts the due timers that are for other entities.
//!
//! A step is a call to the outside. It starts when it is stored, runs beside the handlers of its entity, and is
//! repeated until it succeeds. One commit then removes it and posts its result. So it runs at least once, and its
//! result arrives exactly once. A result for its own entity takes the place of the step as a due timer, so that it can
//! be cancelled until its method runs.
//!
//! A step with a limit of concurrency first enters a [queue](crate::forms::queued), and has no timer until a host
//! admits it, or a [worker](super::workers) claims it.

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, OptionFuture};
use libproc::prelude::*;
use serde_bytes::ByteBuf;
use state::Version;
use tokio::time::Instant;

use crate::forms::post::Continuation;
use crate::forms::queued::{entry_name, lane, topic};
use crate::forms::record::set;
use crate::forms::work::{Call, StepState, StoredWork};
use crate::instance::direct::Direct;
use crate::instance::entity::Entity;
use crate::instance::method::StepOptions;
use crate::instance::scope::Scope;
use crate::instance::shell::{Inner, Shell};
use crate::instance::timers::attempt::{Attempt, Conditions, StepOutcome, pause_ms};
use crate::node::background::run_in_background;
use crate::node::history::{Cause, Happened};
use crate::node::meters::count_queued;
use crate::routing::followers;
use crate::routing::protocol::{Admission, Admit, Progress};
use crate::storage::permits::Permit;
use crate::storage::stuck::{Stuck, Work};

/// Time after which another host repeats an attempt that was lost with its host, in milliseconds. The host of an
/// attempt extends it.
pub(super) const LOST_MS: u64 = 5000;
/// Delay of a step on a host that is stopping, in milliseconds. Its entity has usually moved by then.
const STOPPING_MS: u64 = 500;
/// Number of attempts after which a step is reported when its entity has lost a host.
const CUT_OFF_MAX: u32 = 2;

/// Returns the options of a step. One that this version lacks fails at once.
pub(super) fn options_of<A: Entity>(step: &str) -> StepOptions {
    let found = A::STEPS.iter().find(|options| options.name == step);
    found.copied().unwrap_or(StepOptions::new("", 1000, None, false))
}

impl<A: Entity> Scope<'_, A> {
    /// Posts the timer with this name, ends the promise, or begins an attempt of the step.
    pub(crate) fn run_action(&mut self, name: &str) {
        let inner = &mut *self.inner;
        match inner.journal.work(name) {
            Some(StoredWork::Step {
                state: StepState::InWorker { worker, attempts, .. }, ..
            }) => {
                let (worker, attempt) = (worker.clone(), *attempts);
                self.watch_worker(name, worker, attempt);
            }
            Some(StoredWork::Step { idempotency_key, call, .. }) => {
                let (key, options) = (idempotency_key.clone(), options_of::<A>(&call.message));
                self.advance_step(name, &key, options);
            }
            Some(StoredWork::Promise { .. }) => inner.end_promise(name, None, self.ctx),
            Some(StoredWork::Post { .. }) => {
                if let Some(StoredWork::Post { kind, key, call, .. }) =
                    inner.journal.whole_work(name)
                {
                    inner.journal.set_work(name, None);
                    let _trace = call.trace.enter();
                    inner.send((kind, &key), call.message, call.body, call.then);
                }
            }
            Some(StoredWork::Reminder { .. } | StoredWork::Task { .. }) | None => {}
        }
    }

    /// Begins an attempt of a due step, or lets the step wait.
    fn advance_step(&mut self, name: &str, idempotency_key: &str, options: StepOptions) {
        let inner = &mut *self.inner;
        let (attempts, now_ms) = (inner.journal.attempts_of(name), inner.site.now_ms());
        let state = if inner.activity.attempt_of(idempotency_key).is_some() {
            StepState::OnHost { check: inner.journal.new_timer(now_ms, LOST_MS), attempts }
        } else if options.concurrency.is_some() {
            let lane = lane(A::KIND, options.name, attempts, inner.site.store().level());
            let entry = entry_name(&lane, now_ms, inner.site.key(), idempotency_key);
            inner.journal.add(set(&entry, Version::fresh(), Vec::new(), None));
            inner.hold(self.ctx, move |inner, ctx| {
                count_queued(ctx.node(), A::KIND, options.name, &inner.site.store().meters);
                match options.needs {
                    Some(_) => followers::report(ctx.node(), &topic(A::KIND, options.name), ""),
                    None => inner.site.store().permits.changed(A::KIND).notify_one(),
                }
            });
            StepState::Queued { since: inner.journal.new_untimed(now_ms), attempts }
        } else if inner.site.store().starts_no_attempts() {
            StepState::Paused { until: inner.journal.new_timer(now_ms, STOPPING_MS), attempts }
        } else {
            return self.begin_attempt(name, attempts, None);
        };
        inner.journal.set_step_state(name, state);
    }

    fn begin_attempt(&mut self, name: &str, earlier: u32, permit: Option<Permit>) {
        let inner = &mut *self.inner;
        let Some(StoredWork::Step {
            idempotency_key,
            call: Call { message, body, then, trace, .. },
            ..
        }) = inner.journal.whole_work(name)
        else {
            return;
        };
        let _trace = trace.enter();
        let (number, options, store) =
            (earlier.saturating_add(1), options_of::<A>(&message), inner.site.store());
        // With the pause, a step that ends its host runs ever less often.
        let check = inner.journal.new_timer(store.now_ms(), LOST_MS.max(pause_ms(number)));
        inner.journal.set_step_state(name, StepState::OnHost { check, attempts: number });
        let conditions = Conditions {
            timeout: options.timeout,
            cancelled: inner.activity.begin_attempt(
                &idempotency_key,
                number,
                options.is_cancellable,
            ),
            host_stopped: store.attempts.begin(),
            lease: inner.site.lease().clone(),
            meter: (!options.name.is_empty())
                .then(|| store.meters.of(self.ctx.node(), A::KIND, options.name))
                .flatten(),
            permit,
        };
        let attempt = Attempt {
            kind: A::KIND,
            entity_key: inner.site.unescaped_key().clone(),
            idempotency_key: idempotency_key.clone(),
            number,
            context: inner.site.program().context.clone(),
            node: self.ctx.node().clone(),
            worker: None,
            trace: trace.clone(),
        };
        // Such an attempt has left no error of its own.
        let was_cut_off = earlier >= CUT_OFF_MAX && inner.site.taken_over_ms().is_some();
        let error = "its host ended, or its last attempt has failed";
        let noted = was_cut_off.then(|| inner.note_step(name, &message, earlier, error));
        let running = attempt.run(A::prepare_step(&message, &body), conditions);
        let (name, began) = (name.to_owned(), Instant::now());
        self.defer(OptionFuture::from(noted).then(|_| running), move |_, outcome, scope| {
            let _trace = trace.enter();
            scope.inner.activity.end_attempt(&idempotency_key);
            let error =
                outcome.as_ref().map_or(Some("it was cancelled, or its host has stopped"), |it| {
                    it.as_ref().err().map(String::as_str)
                });
            let (entity, cause) = (
                (A::KIND, scope.inner.site.unescaped_key().clone()),
                (options.name, Cause::Attempt(number)),
            );
            scope.inner.site.store().note(
                entity,
                cause,
                began.elapsed(),
                error.map(Happened::shortened),
            );
            // Otherwise it was cancelled or replaced.
            let is_own = scope.inner.journal.has_step(&name, &idempotency_key);
            match outcome {
                _ if !is_own => {}
                Some(outcome) => scope.end_attempt((&name, &message), number, outcome, then),
                // Its host is stopping. The step has not failed, so the next host needs no pause.
                None => scope.inner.pause_step(&name, number, STOPPING_MS),
            }
        });
    }

    pub(super) fn end_attempt(
        &mut self,
        (name, step): (&str, &str),
        attempts: u32,
        outcome: StepOutcome,
        then: Option<Continuation>,
    ) {
        let inner = &mut *self.inner;
        let admitted =
            |result: Vec<u8>| match inner.site.store().level().admit(&"its result", &result) {
                Err(error) if then.is_some() => Err(error.to_string()),
                _ => Ok(result),
            };
        match outcome.and_then(admitted) {
            Ok(result) => {
                inner.journal.set_action(name, None);
                if let Some(then) = then {
                    inner.deliver_result((name, inner.site.now_ms()), then, &result);
                }
            }
            Err(error) => {
                let pause_ms = pause_ms(attempts);
                tracing::warn!(
                    kind = A::KIND,
                    key = &**inner.site.unescaped_key(),
                    step,
                    attempts,
                    error,
                    pause_s = pause_ms / 1000,
                    "a step has failed, and runs again after a pause"
                );
                inner.pause_step(name, attempts, pause_ms);
                let noted = inner.note_step(name, step, attempts, &error);
                inner.hold(self.ctx, |_, ctx| run_in_background(ctx.node(), noted));
            }
        }
    }
}

impl<A: Entity> Inner<A> {
    fn pause_step(&mut self, name: &str, attempts: u32, pause_ms: u64) {
        let until = self.journal.new_timer(self.site.now_ms(), pause_ms);
        self.journal.set_step_state(name, StepState::Paused { until, attempts });
    }

    /// Returns a future that records the failure of a step for operators.
    fn note_step(
        &self,
        name: &str,
        step: &str,
        attempts: u32,
        error: &str,
    ) -> BoxFuture<'static, ()> {
        let mut stuck = Stuck::new(Work::Step, name, error, attempts, self.journal.epoch());
        step.clone_into(&mut stuck.step);
        self.site.store().note_stuck(A::KIND, self.site.key(), stuck)
    }

    /// Drops the cancellable attempts whose steps were removed, once that is stored. Call it before the next
    /// handler or write begins.
    pub(crate) fn end_cancelled_attempts(&mut self, ctx: &mut Context<Shell<A>>) {
        let removed = self.journal.removed_ids();
        let cancelled = Vec::from_iter(removed.filter_map(|id| self.activity.cancel_signal(id)));
        if !cancelled.is_empty() {
            self.hold(ctx, move |_, _| cancelled.iter().for_each(|cancel| cancel.send_replace(())));
        }
    }

    /// Returns the name of the timer and the options of a step that waits for a permit.
    fn queued_step(&self, idempotency_key: &str) -> Option<(String, StepOptions)> {
        let (name, step) =
            self.journal.work_by_id(idempotency_key).filter(|(_, step)| step.is_queued())?;
        Some((name.clone(), options_of::<A>(&step.call()?.message)))
    }
}

impl<A: Entity> Shell<A> {
    /// Acquires a permit for a queued step, and begins its attempt.
    pub(crate) fn admit(
        &mut self,
        Admit { step, permit, .. }: Admit,
        answer: Answer<Admission>,
        ctx: &mut Context<Self>,
    ) {
        let (store, lease) = (self.inner.site.store().clone(), self.inner.site.lease().id.clone());
        let permit = match self.inner.queued_step(&step) {
            Some(_) if store.starts_no_attempts() => return answer.send(Admission::Postponed),
            // The sender has a version without the limit, or without workers.
            Some((_, options))
                if options.needs.is_some() || options.concurrency.is_some() && permit.is_none() =>
            {
                return answer.send(Admission::Postponed);
            }
            Some(_) if let Some(permit) = permit => permit,
            _ => return self.begin_queued(&step, None, answer, ctx),
        };
        ctx.defer_movable(Permit::acquire(store, A::KIND, permit, lease), |shell, permit, ctx| {
            match permit {
                Some(_) => shell
                    .in_turn(ctx, move |shell, ctx| shell.begin_queued(&step, permit, answer, ctx)),
                None => answer.send(Admission::SlotTaken),
            }
        });
    }

    fn begin_queued(
        &mut self,
        step: &str,
        permit: Option<Permit>,
        answer: Answer<Admission>,
        ctx: &mut Context<Self>,
    ) {
        // An error means that the entity stops.
        let _ = self.enter(ctx, |_, scope| {
            if let Some((name, _)) = scope.inner.queued_step(step) {
                scope.begin_attempt(&name, scope.inner.journal.attempts_of(&name), permit);
            }
            scope.inner.hold(scope.ctx, |_, _| answer.send(Admission::Dequeued));
        });
    }

    /// Calls a method for an attempt, unless its step was removed or another attempt has replaced it.
    pub(crate) fn progress(
        &mut self,
        progress: Progress,
        answer: Answer<Option<ByteBuf>>,
        ctx: &mut Context<Self>,
    ) {
        let (Progress { step, attempt, message, body, .. }, inner) = (progress, &self.inner);
        let running = match inner.journal.work_by_id(&step) {
            Some((_, StoredWork::Step { state: StepState::InWorker { attempts, .. }, .. })) => {
                Some(*attempts)
            }
            Some(_) => inner.activity.attempt_of(&step),
            None => None,
        };
        match running == Some(attempt) {
            true => self.call_directly((&message, &body), Direct::Progress(answer), ctx),
            false => self.inner.hold(ctx, |_, _| answer.send(None)),
        }
    }
}
