//! The caller's side of a call: the future of its reply, with its time limit and its search for deadlocks.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use libproc::__private::{CallReply, CallWait, Calls, VALUE_MAX, copy_as_sent};
use libproc::text::Chain;
use libproc::{AskError, Wire};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::queues::{Attempt, Ticket};
use super::request::{Request, size_of_value};
use super::returned_error::ErrorIn;
use crate::directory::Directory;
use crate::error::SpawnError;
use crate::fleet::End;
use crate::tells::Fault;

/// Timeout of an attempt, unless the call has its own.
const ATTEMPT: Duration = Duration::from_secs(60 * 60);

/// Number of failed calls without a caller that are all logged.
const LOGGED_MAX: usize = 100;

/// Shared by a call and its future. It does not hold the message, which is freed when the call ends.
pub(super) struct Caller {
    pub(super) directory: Directory,
    pub(super) ticket: Ticket,
    name: &'static str,
    error_in: Option<ErrorIn>,
    until: Option<Instant>,
    /// False if the caller only waits until the call is handled, which has no time limit.
    pub(super) needs_reply: bool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    outcome: Option<Result<CallReply, SpawnError>>,
    is_finished: bool,
    was_awaited: bool,
    /// True if its future was dropped without ever being awaited.
    is_unclaimed: bool,
    /// True if its future was dropped, also after it was polled.
    is_dropped: bool,
    waker: Option<Waker>,
    attempt: Option<Attempt>,
    /// `None`: no `async` handler has made the call.
    wait: Option<CallWait>,
    /// True if the future has not seen this `wait` yet.
    is_wait_new: bool,
}

impl Caller {
    pub(super) fn new(
        Request { directory, terms, error_in, .. }: &Request,
        ticket: Ticket,
        needs_reply: bool,
    ) -> Caller {
        let (name, until) = (terms.name, terms.until);
        Caller {
            directory: directory.clone(),
            ticket,
            name,
            error_in: *error_in,
            until,
            needs_reply,
            state: Mutex::default(),
        }
    }

    pub(super) fn was_awaited(&self) -> bool {
        self.state.lock().was_awaited
    }

    pub(super) fn attempt(&self) -> Option<Attempt> {
        self.state.lock().attempt.clone()
    }

    pub(super) fn begin(&self, attempt: Attempt) {
        let mut state = self.state.lock();
        (state.attempt, state.wait) = (Some(attempt), None);
    }

    pub(super) fn set_wait(&self, wait: Option<CallWait>) {
        self.update(|state| (state.wait, state.is_wait_new) = (wait, true));
    }

    /// Returns true if the reply can be an `Err`.
    pub(super) fn can_fail(&self) -> bool {
        self.error_in.is_some()
    }

    pub(super) fn finish(&self, outcome: Result<CallReply, SpawnError>) {
        // A told call has finished when its method has returned a `Later`, which can still get an `Err`.
        if !self.needs_reply && self.state.lock().is_finished {
            let error =
                outcome.ok().zip(self.error_in).and_then(|(reply, error_in)| error_in(reply));
            if let Some((error, attempt)) = error.zip(self.attempt()) {
                let receipt = Box::pin(std::future::ready(Err(Fault::Returned(error))));
                self.directory.track_told(attempt.to.id().to_owned(), self.name, receipt);
            }
            return;
        }
        let outcome = outcome.map_err(|error| error.of_method(self.name));
        self.update(|state| {
            (state.outcome, state.is_finished, state.wait) = (Some(outcome), true, None);
            if state.is_dropped {
                self.log_unseen(state);
            }
            if state.is_unclaimed {
                self.directory.calls.unclaimed.fetch_sub(1, Relaxed);
            }
        });
    }

    /// Logs the failure of a call that no caller will see. Of many, it logs fewer and fewer.
    fn log_unseen(&self, state: &mut State) {
        let error = match state.outcome.take().filter(|_| self.needs_reply) {
            Some(Ok(reply)) => self.error_in.and_then(|error_in| error_in(reply)),
            Some(Err(SpawnError::Gone(End::Stopped))) | None => None,
            Some(Err(error)) => state.is_unclaimed.then(|| Chain(&error).to_string()),
        };
        let Some(error) = error else { return };
        let so_far = self.directory.calls.unclaimed_failures.fetch_add(1, Relaxed) + 1;
        if so_far <= LOGGED_MAX || so_far.is_power_of_two() {
            tracing::warn!(method = self.name, %error, so_far, "a call whose future was dropped has failed");
        }
    }

    /// Fails the call, unless it was sent.
    pub(super) fn withdraw(&self, error: SpawnError) {
        self.directory.change_calls(|queues| queues.withdraw(self.ticket, error));
    }

    fn update(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.state.lock();
        change(&mut state);
        let waker = state.waker.take();
        drop(state);
        waker.into_iter().for_each(Waker::wake);
    }

    /// Returns the time until the call times out. `None`: it has no limit.
    fn time_left(&self) -> Option<Duration> {
        let of_attempt = || {
            ATTEMPT.saturating_sub(self.attempt().map_or(Duration::ZERO, |it| it.sent.elapsed()))
        };
        match self.until {
            Some(until) => Some(until.saturating_duration_since(Instant::now())),
            None => self.needs_reply.then(of_attempt),
        }
    }
}

/// The reply to a call. Dropping it does not cancel the call.
pub(crate) struct Pending {
    caller: Arc<Caller>,
    timer: Option<BoxFuture<'static, ()>>,
    deadlock: Option<BoxFuture<'static, ()>>,
}

impl Pending {
    pub(super) fn new(caller: Arc<Caller>) -> Pending {
        Pending { caller, timer: None, deadlock: None }
    }

    /// Awaits the reply. Adds the details to the error of a panic, and the reason to that of a lost actor.
    pub(crate) async fn explained(self) -> Result<CallReply, SpawnError> {
        let caller = self.caller.clone();
        match (self.await, caller.attempt()) {
            (
                Err(SpawnError::Answer(error @ (AskError::Lost | AskError::Unreachable))),
                Some(last),
            ) if caller.needs_reply && !caller.directory.calls.restarts(&last.to) => {
                let within = caller.time_left().unwrap_or_default();
                Err(caller.directory.why_lost(error, last, within).await)
            }
            (Err(error), Some(Attempt { to, sent })) => {
                Err(caller.directory.explained(error, &to, sent).await)
            }
            (outcome, _) => outcome,
        }
    }
}

impl Future for Pending {
    type Output = Result<CallReply, SpawnError>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Pending { caller, timer, deadlock } = self.get_mut();
        let mut state = caller.state.lock();
        if let Some(outcome) = state.outcome.take() {
            return Poll::Ready(outcome);
        }
        (state.was_awaited, state.waker) = (true, Some(cx.waker().clone()));
        if std::mem::take(&mut state.is_wait_new) {
            *deadlock = state.wait.as_ref().map(CallWait::search);
        }
        drop(state);
        if deadlock.take_if(|search| search.poll_unpin(cx).is_ready()).is_some() {
            caller.withdraw(SpawnError::Answer(AskError::Deadlock));
        }
        while timer.as_mut().is_none_or(|timer| timer.poll_unpin(cx).is_ready()) {
            match caller.time_left() {
                Some(Duration::ZERO) => {
                    caller.withdraw(SpawnError::Answer(AskError::Timeout));
                    return Poll::Ready(Err(SpawnError::Answer(AskError::Timeout)));
                }
                Some(left) => *timer = Some(Calls(&caller.directory.node).sleep(left)),
                None => break,
            }
        }
        Poll::Pending
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        let mut state = self.caller.state.lock();
        state.is_unclaimed = self.caller.needs_reply && !state.was_awaited;
        state.is_dropped = true;
        self.caller.log_unseen(&mut state);
        if !state.is_finished {
            self.caller.directory.calls.unclaimed.fetch_add(state.is_unclaimed.into(), Relaxed);
            state.wait = None;
            drop(state);
            self.caller.directory.change_calls(|queues| queues.detach(self.caller.ticket));
        }
    }
}

/// Returns the reply to a message `M`. One from this node is treated here as the network would treat it.
pub(crate) fn open_reply<M: Wire>(mut reply: CallReply) -> Result<M::Result, SpawnError> {
    let is_encoded = reply.is_encoded();
    let value = reply.open::<M>().map_err(SpawnError::Answer)?;
    if is_encoded {
        return Ok(value);
    }
    if size_of_value(&value) > VALUE_MAX {
        return Err(SpawnError::TooLarge(M::NAME.to_owned()));
    }
    let copy = copy_as_sent(&|to| M::answer_to_wire(&value, to), M::answer_from_wire);
    copy.ok_or_else(|| SpawnError::Answer(AskError::Undecodable).of_method(M::NAME))
}
