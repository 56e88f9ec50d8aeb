//! Runs the attempts of steps, and posts the due timers that are for other entities.
//!
//! A step is a call to the outside. It starts when it is stored, runs beside the handlers of its entity, and is
//! repeated until it succeeds. One commit then removes it and posts its result. So it runs at least once, and its
//! result arrives exactly once. A result for its own entity takes the place of the step as a due timer, so that it can
//! be cancelled until its method runs.

use std::any::Any;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, OptionFuture};
use tokio::time::timeout;

use crate::forms::post::Continuation;
use crate::forms::timer_action::{Task, TimerAction};
use crate::forms::timing::Delay;
use crate::instance::entity::Entity;
use crate::instance::scope::Scope;
use crate::instance::shell::Inner;
use crate::node::background::run_in_background;
use crate::storage::stuck::{Stuck, Work};

/// Maximum duration of an attempt.
const ATTEMPT: Duration = Duration::from_secs(30);
/// Time after which another host repeats an attempt that was lost with its host, in milliseconds. The host of an
/// attempt extends it.
const LOST_MS: u64 = 5000;
/// Pause after the first failed attempt, in milliseconds. Doubles each time, up to the maximum.
const PAUSE_MS: u64 = 1000;
const PAUSE_MAX_MS: u64 = 300_000;
/// Number of attempts after which a step is reported when its entity has lost a host.
const CUT_OFF_MAX: u32 = 2;

/// One attempt of a step.
#[doc(hidden)]
#[non_exhaustive]
pub struct Attempt {
    pub kind: &'static str,
    pub entity_key: Arc<str>,
    pub idempotency_key: String,
    /// The first attempt has the number 1.
    pub number: u32,
    /// See [`Store::set_context`](crate::Store::set_context).
    pub context: Option<Arc<dyn Any + Send + Sync>>,
}

/// The encoded result of an attempt, or the text of its error.
#[doc(hidden)]
pub type StepOutcome = Result<Vec<u8>, String>;

/// A step with its decoded arguments, or the reason why this version cannot run it.
#[doc(hidden)]
pub type PreparedStep =
    Result<Box<dyn FnOnce(Attempt) -> BoxFuture<'static, StepOutcome> + Send>, String>;

/// Returns the pause after the failed attempt with this number, in milliseconds.
pub(crate) fn pause_ms(attempt: u32) -> u64 {
    (PAUSE_MS << attempt.saturating_sub(1).min(20)).min(PAUSE_MAX_MS)
}

/// Runs an attempt. A panic and the time limit are errors like any other.
fn run(prepared: PreparedStep, attempt: Attempt) -> BoxFuture<'static, StepOutcome> {
    Box::pin(async move {
        let running = AssertUnwindSafe(async { prepared?(attempt).await }).catch_unwind();
        match timeout(ATTEMPT, running).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(panic)) => {
                let text = panic.downcast_ref::<String>().map(String::as_str);
                let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
                Err(format!("it has panicked: {}", text.unwrap_or("without a message")))
            }
            Err(_) => Err(format!("no result within {} s", ATTEMPT.as_secs())),
        }
    })
}

impl<A: Entity> Scope<'_, A> {
    /// Posts the timer with this name, or begins an attempt of the step. `earlier` attempts have begun.
    pub(crate) fn run_action(&mut self, name: &str, earlier: u32) {
        let inner = &mut *self.inner;
        let Some(TimerAction { task, message, body, then }) =
            inner.journal.action_of(name).cloned()
        else {
            return;
        };
        let idempotency_key = match task {
            Task::Step { idempotency_key } => idempotency_key,
            Task::Post { kind, key } => {
                inner.journal.set_action(name, None);
                return inner.send((kind, &key), message, body, then);
            }
        };
        let is_running = !inner.activity.begin_attempt(&idempotency_key);
        let number = earlier.saturating_add(u32::from(!is_running));
        // With the pause, a step that ends its host runs ever less often.
        let lost = Delay::new(inner.site.now_ms(), LOST_MS.max(pause_ms(number)));
        inner.journal.attempt_again(name, number, lost);
        if is_running {
            return;
        }
        let attempt = Attempt {
            kind: A::KIND,
            entity_key: inner.site.unescaped_key().clone(),
            idempotency_key: idempotency_key.clone(),
            number,
            context: inner.site.store().context.get().cloned(),
        };
        // Such an attempt has left no error of its own.
        let was_cut_off = earlier >= CUT_OFF_MAX && inner.site.taken_over_ms().is_some();
        let error = "its host ended, or its last attempt has failed";
        let noted = was_cut_off.then(|| inner.note_step(name, &message, earlier, error));
        let running = run(A::prepare_step(&message, &body), attempt);
        let name = name.to_owned();
        self.defer(OptionFuture::from(noted).then(|_| running), move |_, outcome, scope| {
            scope.inner.activity.end_attempt(&idempotency_key);
            let is_own = |it: &TimerAction| it.task == Task::Step { idempotency_key };
            // Otherwise it was cancelled or replaced.
            if scope.inner.journal.action_of(&name).is_some_and(is_own) {
                scope.end_attempt((&name, &message), number, outcome, then);
            }
        });
    }

    fn end_attempt(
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
                match then {
                    Some(then) if inner.is_own_method(then.kind, &then.key) => {
                        let body = then.body_with(&result).into();
                        let task = Task::Post { kind: then.kind, key: then.key };
                        let timer = TimerAction { task, message: then.message, body, then: None };
                        let delay = Delay::new(inner.site.now_ms(), 0);
                        inner.journal.set_action(name, Some((timer, delay)));
                    }
                    Some(then) => inner.send_reply(&then, &result),
                    None => {}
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
                inner.journal.attempt_again(
                    name,
                    attempts,
                    Delay::new(inner.site.now_ms(), pause_ms),
                );
                let noted = inner.note_step(name, step, attempts, &error);
                inner.hold(self.ctx, |_, ctx| run_in_background(ctx.node(), noted));
            }
        }
    }
}

impl<A: Entity> Inner<A> {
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
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_from_a_second_to_five_minutes() {
        let pauses = [1, 2, 3, 9, 10, u32::MAX].map(pause_ms);
        assert_eq!(pauses, [1000, 2000, 4000, 256_000, 300_000, 300_000]);
    }
}
