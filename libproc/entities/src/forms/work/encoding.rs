//! Converts between [`StoredWork`] and its stored parts: a timer, a number of attempts, and an action.

use delivery::RequestId;
use serde::Serialize;
use serde_bytes::ByteBuf;

use super::{Call, StepState, StoredWork};
use crate::forms::fingerprint::Fingerprint;
use crate::forms::pending::PendingId;
use crate::forms::post::Continuation;
use crate::forms::task::Watch;
use crate::forms::timer_action::{Task, TimerAction};
use crate::forms::timing::{DELAY_MAX_MS, Delay, Timer};
use crate::forms::trace::StoredTrace;

/// Stored delay of work that is never due, in milliseconds. No timer has it.
const UNTIMED_MS: u64 = DELAY_MAX_MS + 1;

/// The time since which work waits for an event. Stored as a timer, because records need one for each item.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Untimed(Timer);

impl Untimed {
    pub(crate) fn new(sequence: u64, now_ms: u64) -> Untimed {
        Untimed(Timer::new(sequence, Delay::new(now_ms, UNTIMED_MS)))
    }
}

/// A borrowed [`TimerAction`] that serializes to the same bytes. It saves each commit from cloning all actions of its
/// record.
#[derive(Serialize)]
pub(crate) struct ActionRef<'a> {
    task: TaskRef<'a>,
    message: &'a str,
    body: &'a ByteBuf,
    then: &'a Option<Continuation>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pending: Option<PendingId>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    follows_disconnect: bool,
    #[serde(skip_serializing_if = "StoredTrace::is_none")]
    trace: &'a StoredTrace,
}

#[derive(Serialize)]
enum TaskRef<'a> {
    Post {
        kind: &'static str,
        key: &'a str,
    },
    Step {
        idempotency_key: &'a str,
        #[serde(skip_serializing_if = "Option::is_none")]
        worker: Option<&'a str>,
    },
    Promise {
        caller: &'a Option<(RequestId, Fingerprint)>,
    },
    Command {
        id: &'a str,
        on_start: &'a Option<Box<Continuation>>,
        hostname: Option<&'a str>,
        #[serde(skip_serializing_if = "Option::is_none")]
        watch: Option<&'a Watch>,
    },
}

/// Borrows the stored timer of an item, mutably or not.
macro_rules! stored_timer {
    ($work:expr) => {
        match $work {
            StoredWork::Reminder { timer, .. }
            | StoredWork::Post { timer, .. }
            | StoredWork::Promise { timeout: timer, .. }
            | StoredWork::Task { since: Untimed(timer), .. } => timer,
            StoredWork::Step { state, .. } => match state {
                StepState::Delayed { until } | StepState::Paused { until, .. } => until,
                StepState::OnHost { check, .. } | StepState::InWorker { check, .. } => check,
                StepState::Queued { since: Untimed(timer), .. } => timer,
            },
        }
    };
}

impl StoredWork {
    /// Returns new work in its first state. A task ignores the length of the delay.
    pub(crate) fn new(action: TimerAction, sequence: u64, delay: Delay) -> StoredWork {
        let timer = match action.task {
            Task::Command { .. } => Untimed::new(sequence, delay.from_ms).0,
            Task::Post { .. } | Task::Step { .. } | Task::Promise { .. } => {
                Timer::new(sequence, delay)
            }
        };
        StoredWork::from_parts(timer, None, Some(action))
    }

    pub(crate) fn from_parts(
        timer: Timer,
        attempts: Option<u32>,
        action: Option<TimerAction>,
    ) -> StoredWork {
        let (was_due, attempts) = (attempts.is_some(), attempts.unwrap_or(0));
        let Some(TimerAction { task, message, body, then, pending, follows_disconnect, trace }) =
            action
        else {
            return StoredWork::Reminder { timer, failures: attempts };
        };
        let call = Call { message, body, then, pending, follows_disconnect, trace };
        match task {
            Task::Post { kind, key } => {
                StoredWork::Post { timer, failures: attempts, kind, key, call }
            }
            Task::Promise { caller } => StoredWork::Promise { timeout: timer, caller, call },
            Task::Step { idempotency_key, worker } => {
                let is_untimed = timer.timing.is_some_and(|it| it.delay.length_ms == UNTIMED_MS);
                let state = match worker {
                    Some(worker) => StepState::InWorker { check: timer, attempts, worker },
                    None if is_untimed => StepState::Queued { since: Untimed(timer), attempts },
                    None if was_due => StepState::Paused { until: timer, attempts },
                    None => StepState::Delayed { until: timer },
                };
                StoredWork::Step { idempotency_key, state, call }
            }
            Task::Command { id, on_start, hostname, watch } => {
                let attempt = hostname.map(|hostname| (attempts, hostname));
                StoredWork::Task { id, since: Untimed(timer), attempt, on_start, watch, call }
            }
        }
    }

    /// Returns this item with another form of its action: the stub, or the whole one.
    pub(crate) fn with_action(&self, action: TimerAction) -> StoredWork {
        StoredWork::from_parts(*self.stored_timer(), self.attempts(), Some(action))
    }

    /// Like [`timer`](StoredWork::timer), but also returns the stored form of [`Untimed`].
    pub(crate) fn stored_timer(&self) -> &Timer {
        stored_timer!(self)
    }

    pub(crate) fn stored_timer_mut(&mut self) -> &mut Timer {
        stored_timer!(self)
    }

    /// Returns `None` for a reminder.
    pub(crate) fn action_ref(&self) -> Option<ActionRef<'_>> {
        let task = match self {
            StoredWork::Reminder { .. } => return None,
            StoredWork::Post { kind, key, .. } => TaskRef::Post { kind, key },
            StoredWork::Promise { caller, .. } => TaskRef::Promise { caller },
            StoredWork::Step { idempotency_key, state, .. } => {
                TaskRef::Step { idempotency_key, worker: state.worker() }
            }
            StoredWork::Task { id, on_start, attempt, watch, .. } => {
                let hostname = attempt.as_ref().map(|(_, hostname)| hostname.as_str());
                TaskRef::Command { id, on_start, hostname, watch: watch.as_deref() }
            }
        };
        let Call { message, body, then, pending, follows_disconnect, trace } = self.call()?;
        Some(ActionRef {
            task,
            message,
            body,
            then,
            pending: *pending,
            follows_disconnect: *follows_disconnect,
            trace,
        })
    }

    /// Returns `None` for a reminder.
    pub(crate) fn action(&self) -> Option<TimerAction> {
        let ActionRef { task, message, body, then, pending, follows_disconnect, trace } =
            self.action_ref()?;
        let task = match task {
            TaskRef::Post { kind, key } => Task::Post { kind, key: key.into() },
            TaskRef::Promise { caller } => Task::Promise { caller: caller.clone() },
            TaskRef::Step { idempotency_key, worker } => Task::Step {
                idempotency_key: idempotency_key.into(),
                worker: worker.map(Into::into),
            },
            TaskRef::Command { id, on_start, hostname, watch } => Task::Command {
                id: id.into(),
                on_start: on_start.clone(),
                hostname: hostname.map(Into::into),
                watch: watch.cloned().map(Box::new),
            },
        };
        Some(TimerAction {
            task,
            message: message.into(),
            body: body.clone(),
            then: then.clone(),
            pending,
            follows_disconnect,
            trace: trace.clone(),
        })
    }
}
