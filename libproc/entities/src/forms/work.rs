//! The work that an entity has stored: what each item is, and in which state.

pub(crate) mod encoding;
pub(crate) mod name;

use std::ops::{AddAssign, SubAssign};

use delivery::RequestId;
use serde_bytes::ByteBuf;

use crate::forms::fingerprint::Fingerprint;
use crate::forms::key::Kind;
use crate::forms::pending::PendingId;
use crate::forms::post::Continuation;
use crate::forms::task::Watch;
use crate::forms::timer_action::FIXED_BYTES;
use crate::forms::timing::Timer;
use crate::forms::trace::StoredTrace;

pub(crate) use encoding::Untimed;

/// One item of the stored work of an entity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum StoredWork {
    /// A reminder of `entity!`, with the number of its attempts that have not succeeded.
    Reminder { timer: Timer, failures: u32 },
    /// A delayed post to the entity with this escaped key. `failures` counts the attempts to decode it.
    Post { timer: Timer, failures: u32, kind: Kind, key: String, call: Call },
    /// An open promise. The body of its call is the reply after the timeout.
    Promise {
        timeout: Timer,
        /// The request that gets the reply. `None`: the method was posted.
        caller: Option<(RequestId, Fingerprint)>,
        call: Call,
    },
    /// A call of an `async` function of the program, which is repeated until it succeeds.
    Step { idempotency_key: String, state: StepState, call: Call },
    /// A [task](crate::forms::task). The body of its call is the command.
    Task {
        id: String,
        since: Untimed,
        /// Number and machine of the last attempt. `None`: no attempt has begun.
        attempt: Option<(u32, String)>,
        /// Receives the start of each attempt.
        on_start: Option<Box<Continuation>>,
        /// `None`: no method receives its statuses.
        watch: Option<Box<Watch>>,
        call: Call,
    },
}

/// The progress of a step. `attempts` counts the attempts that have begun, including a running one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum StepState {
    /// The delay that the program has requested has not ended.
    Delayed { until: Timer },
    /// The last attempt has failed, or the host was stopping.
    Paused { until: Timer, attempts: u32 },
    /// The step waits for a permit or a worker.
    Queued { since: Untimed, attempts: u32 },
    /// This instance runs an attempt. Stored like `Paused`, because the attempt ends with the instance.
    OnHost { check: Timer, attempts: u32 },
    /// The task with the id `worker` runs an attempt.
    InWorker { check: Timer, attempts: u32, worker: String },
}

/// A message or a step with its arguments.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Call {
    pub(crate) message: String,
    pub(crate) body: ByteBuf,
    /// Receives the reply or the result. `None`: it is discarded.
    pub(crate) then: Option<Continuation>,
    /// The [variable](crate::forms::pending) with the large arguments of the item. `None`: the item has them itself.
    pub(crate) pending: Option<PendingId>,
    /// True for a disconnect post whose subscriber has left. Always false below level 4.
    pub(crate) follows_disconnect: bool,
    pub(crate) trace: StoredTrace,
}

/// The kinds of stored work. Exhaustive, so that a new kind does not compile without its tests.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum WorkKind {
    Reminder,
    Timer,
    Promise,
    Step,
    Task,
    /// A post that waits for the end of a subscription or, from level 4 on, of the grace period after it.
    DisconnectPost,
}

/// An amount of work, as its limits count it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Amount {
    pub(crate) count: usize,
    pub(crate) bytes: usize,
}

impl Amount {
    pub(crate) fn of(name: &str, work: &StoredWork) -> Amount {
        // The result of a step may have any size, and is only stored until its method runs.
        match work.kind() == WorkKind::Reminder || work.is_immediate() {
            true => Amount::default(),
            false => Amount { count: 1, bytes: name.len() + work.size() },
        }
    }
}

impl AddAssign for Amount {
    fn add_assign(&mut self, other: Amount) {
        self.count += other.count;
        self.bytes += other.bytes;
    }
}

impl SubAssign for Amount {
    fn sub_assign(&mut self, other: Amount) {
        self.count -= other.count;
        self.bytes -= other.bytes;
    }
}

impl StepState {
    pub(crate) fn worker(&self) -> Option<&str> {
        if let StepState::InWorker { worker, .. } = self { Some(worker) } else { None }
    }
}

impl StoredWork {
    pub(crate) fn kind(&self) -> WorkKind {
        match self {
            StoredWork::Reminder { .. } => WorkKind::Reminder,
            StoredWork::Post { call, .. } if call.follows_disconnect => WorkKind::DisconnectPost,
            StoredWork::Post { .. } => WorkKind::Timer,
            StoredWork::Promise { .. } => WorkKind::Promise,
            StoredWork::Step { .. } => WorkKind::Step,
            StoredWork::Task { .. } => WorkKind::Task,
        }
    }

    /// Returns `None` for a reminder.
    pub(crate) fn call(&self) -> Option<&Call> {
        match self {
            StoredWork::Reminder { .. } => None,
            StoredWork::Post { call, .. }
            | StoredWork::Promise { call, .. }
            | StoredWork::Step { call, .. }
            | StoredWork::Task { call, .. } => Some(call),
        }
    }

    /// Returns [`Call::follows_disconnect`].
    pub(crate) fn follows_disconnect(&self) -> bool {
        self.call().is_some_and(|call| call.follows_disconnect)
    }

    /// Returns [`Call::pending`].
    pub(crate) fn pending(&self) -> Option<PendingId> {
        self.call()?.pending
    }

    /// Returns `None` for a task or a queued step, which are never due.
    pub(crate) fn timer(&self) -> Option<&Timer> {
        let is_untimed = matches!(self, StoredWork::Task { .. }) || self.is_queued();
        (!is_untimed).then(|| self.stored_timer())
    }

    pub(crate) fn due_ms(&self) -> Option<u64> {
        self.timer().map(|timer| timer.due_ms)
    }

    /// Returns the number of attempts that have begun and not succeeded. `None`: the item has not been due yet, or the
    /// task has not started.
    pub(crate) fn attempts(&self) -> Option<u32> {
        match self {
            StoredWork::Reminder { failures, .. } | StoredWork::Post { failures, .. } => {
                (*failures > 0).then_some(*failures)
            }
            StoredWork::Promise { .. } => None,
            StoredWork::Step { state, .. } => match state {
                StepState::Delayed { .. } => None,
                StepState::Paused { attempts, .. }
                | StepState::Queued { attempts, .. }
                | StepState::OnHost { attempts, .. }
                | StepState::InWorker { attempts, .. } => Some(*attempts),
            },
            StoredWork::Task { attempt, .. } => attempt.as_ref().map(|(number, _)| *number),
        }
    }

    pub(crate) fn is_queued(&self) -> bool {
        matches!(self, StoredWork::Step { state: StepState::Queued { .. }, .. })
    }

    /// Returns true for a post without a delay, such as the result of a step.
    pub(crate) fn is_immediate(&self) -> bool {
        matches!(self, StoredWork::Post { timer, .. } if timer.timing.is_some_and(|it| it.delay.length_ms == 0))
    }

    /// Returns the idempotency key of a step, or the id of a task.
    pub(crate) fn id(&self) -> Option<&str> {
        match self {
            StoredWork::Step { idempotency_key: id, .. } | StoredWork::Task { id, .. } => Some(id),
            StoredWork::Reminder { .. } | StoredWork::Post { .. } | StoredWork::Promise { .. } => {
                None
            }
        }
    }

    pub(crate) fn task_id(&self) -> Option<&str> {
        if let StoredWork::Task { id, .. } = self { Some(id) } else { None }
    }

    /// Returns the approximate stored size in bytes. Reminders count as 0.
    pub(crate) fn size(&self) -> usize {
        let (own, Call { message, body, then, .. }) = match self {
            StoredWork::Reminder { .. } => return 0,
            StoredWork::Post { key, call, .. }
            | StoredWork::Step { idempotency_key: key, call, .. } => (key.len(), call),
            StoredWork::Promise { caller, call, .. } => {
                (caller.as_ref().map_or(0, |(_, message)| message.as_bytes().len()), call)
            }
            StoredWork::Task { id, on_start, watch, call, .. } => {
                let watch = watch.as_ref().map_or(0, |watch| watch.receiver.size());
                (id.len() + watch + on_start.as_deref().map_or(0, Continuation::size), call)
            }
        };
        FIXED_BYTES + own + message.len() + body.len() + then.as_ref().map_or(0, Continuation::size)
    }
}
