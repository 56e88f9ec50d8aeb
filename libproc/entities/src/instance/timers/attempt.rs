//! One attempt of a step: what it knows, and when it ends.

use std::any::Any;
use std::future::pending;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use libproc::prelude::*;
use libproc::trace::TraceContext;
use serde_bytes::ByteBuf;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::forms::key::escape;
use crate::forms::trace::StoredTrace;
use crate::node::meters::Meter;
use crate::routing::error::EntityError;
use crate::routing::protocol::{FromWorker, Hosting, Progress, ToWorker, Work, host_id};
use crate::routing::router::Router;
use crate::storage::lease::Lease;
use crate::storage::permits::Permit;

/// Pause after the first failed attempt, in milliseconds. Doubles each time, up to the maximum.
const PAUSE_MS: u64 = 1000;
const PAUSE_MAX_MS: u64 = 300_000;
/// Time for which an attempt may outlast the lease of its host, and the interval at which it checks that lease.
const WITHOUT_LEASE: Duration = Duration::from_secs(10);
const CHECK: Duration = Duration::from_secs(2);
/// Time for which a call from a worker waits while its entity moves to another host.
const MOVING: Duration = Duration::from_secs(60);

/// One attempt of a step.
#[doc(hidden)]
#[derive(Clone)]
#[non_exhaustive]
pub struct Attempt {
    pub kind: &'static str,
    pub entity_key: Arc<str>,
    pub idempotency_key: String,
    /// The first attempt has the number 1.
    pub number: u32,
    /// See [`Store::with_context`](crate::Store::with_context).
    pub context: Option<Arc<dyn Any + Send + Sync>>,
    pub(crate) node: Node,
    /// The id of its worker, and the way to its entity. `None`: it runs on the entity's host.
    pub(crate) worker: Option<(Arc<str>, Arc<Router>)>,
    pub(crate) trace: StoredTrace,
}

/// The encoded result of an attempt, or the text of its error.
#[doc(hidden)]
pub type StepOutcome = Result<Vec<u8>, String>;

/// A step with its decoded arguments, or the reason why this version cannot run it.
#[doc(hidden)]
pub type PreparedStep =
    Result<Box<dyn FnOnce(Attempt) -> BoxFuture<'static, StepOutcome> + Send>, String>;

/// The limits of an attempt.
pub(crate) struct Conditions {
    pub(crate) timeout: Duration,
    /// Changes or closes when the step or its instance ends. `None`: the step is not cancellable.
    pub(crate) cancelled: Option<watch::Receiver<()>>,
    /// See [`Attempts::begin`](crate::node::attempts::Attempts::begin).
    pub(crate) host_stopped: watch::Receiver<()>,
    pub(crate) lease: Arc<Lease>,
    pub(crate) meter: Option<Arc<Meter>>,
    /// `None`: the step has no limit of concurrency.
    pub(crate) permit: Option<Permit>,
}

/// Returns the pause after the failed attempt with this number, in milliseconds.
#[doc(hidden)]
pub fn pause_ms(attempt: u32) -> u64 {
    (PAUSE_MS << attempt.saturating_sub(1).min(20)).min(PAUSE_MAX_MS)
}

/// Completes [`WITHOUT_LEASE`] after the end of a lease, and so at once after a long pause of the process.
async fn lapsed(lease: &Lease) {
    loop {
        match lease.ended_at() {
            Some(ended) => return sleep_until(ended + WITHOUT_LEASE).await,
            None => sleep(CHECK).await,
        }
    }
}

impl Conditions {
    /// Completes when the attempt must be dropped.
    async fn ended(&mut self) {
        let cancelled = async {
            match &mut self.cancelled {
                Some(cancelled) => drop(cancelled.changed().await),
                None => pending().await,
            }
        };
        tokio::select! {
            biased; // the same order in each run of a simulation
            () = cancelled => {}
            _ = self.host_stopped.changed() => {}
            () = lapsed(&self.lease) => {}
        }
    }
}

impl Attempt {
    /// Returns the trace of the method that has started the step.
    pub fn trace(&self) -> Option<TraceContext> {
        self.trace.context()
    }

    /// Runs the attempt. A panic and the time limit are errors like any other.
    pub async fn run_within(self, prepared: PreparedStep, limit: Duration) -> StepOutcome {
        let running = AssertUnwindSafe(async { prepared?(self).await }).catch_unwind();
        match timeout(limit, running).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(panic)) => {
                let text = panic.downcast_ref::<String>().map(String::as_str);
                let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
                Err(format!("it has panicked: {}", text.unwrap_or("without a message")))
            }
            Err(_) => Err(format!(
                "no result within {} s: raise the limit with `#[step(timeout = …)]`",
                limit.as_secs_f64()
            )),
        }
    }

    /// Runs the attempt on the host of its entity. `None`: it was dropped.
    pub(crate) fn run(
        self,
        prepared: PreparedStep,
        mut conditions: Conditions,
    ) -> BoxFuture<'static, Option<StepOutcome>> {
        Box::pin(async move {
            let (began, limit) = (Instant::now(), conditions.timeout);
            let ended = tokio::select! {
                biased;
                () = conditions.ended() => None,
                ended = self.run_within(prepared, limit) => Some(ended),
            };
            drop(conditions.permit.take()); // only now that the future is dropped
            let outcome = ended?;
            conditions.meter.inspect(|meter| meter.record(began.elapsed(), outcome.is_err()));
            Some(outcome)
        })
    }

    /// Sends a request of the attempt's worker for up to `within`, and returns the host that has answered.
    pub(crate) fn ask_as_worker(
        &self,
        request: FromWorker,
        within: Duration,
    ) -> BoxFuture<'_, Result<(Pid<Hosting>, ToWorker), EntityError>> {
        Box::pin(async move {
            let (worker, router) = self.worker.as_ref().expect("only workers call this");
            let (key, step) = (escape(&self.entity_key), self.idempotency_key.clone());
            let work = Work { key: key.to_string(), step, worker: worker.to_string(), request };
            router.ask_host_of(&key, work, Instant::now() + within).await
        })
    }

    /// Calls a method of the attempt's entity at most once. `None`: the attempt is no longer current.
    ///
    /// # Errors
    /// If the method has panicked, or a value or the changes cannot be stored.
    pub async fn call<M: Wire>(&self, message: M) -> Result<Option<M::Result>, EntityError> {
        let subject = format_args!("an argument of `{}`", M::NAME).to_string();
        let body = crate::forms::value::encode(&subject, &message, values::Purpose::Arguments);
        let reply = self.call_encoded(M::NAME, body.map_err(EntityError::Ask)?).await?;
        let decode = |reply: ByteBuf| {
            M::answer_from_wire(&reply).map_err(|_| EntityError::Ask(AskError::Undecodable))
        };
        reply.map(decode).transpose()
    }

    async fn call_encoded(
        &self,
        message: &str,
        body: Vec<u8>,
    ) -> Result<Option<ByteBuf>, EntityError> {
        let host = if self.worker.is_some() {
            self.ask_as_worker(FromWorker::Check { attempt: self.number }, MOVING).await?.0
        } else {
            let Ok(own) = Upid::new(host_id(self.kind), self.node.address()) else {
                return Ok(None);
            };
            Pid::assume(own)
        };
        let progress = Progress {
            key: escape(&self.entity_key).into_owned(),
            step: self.idempotency_key.clone(),
            attempt: self.number,
            message: message.to_owned(),
            body: ByteBuf::from(body),
        };
        match self.node.ask(&host, progress).await {
            // The instance has ended, and the attempts on its host with it.
            Err(AskError::NoProcess | AskError::Lost) if self.worker.is_none() => Ok(None),
            answer => answer.map_err(EntityError::Ask),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn time_without_a_lease_counts_from_its_end_and_not_from_noticing() {
        for (paused, is_given_up, expected) in
            [(0, false, 15), (9, false, 15), (23, false, 23), (23, true, 23), (1, true, 11)]
        {
            let (lease, start) = (Lease::for_tests("a"), Instant::now());
            lease.renewed(start, Duration::from_secs(5));
            tokio::time::advance(Duration::from_secs(paused)).await;
            if is_given_up {
                lease.end();
            }
            lapsed(&lease).await;
            assert_eq!(start.elapsed().as_secs(), expected, "{paused}");
        }
    }

    #[test]
    fn pauses_double_from_a_second_to_five_minutes() {
        let pauses = [1, 2, 3, 9, 10, u32::MAX].map(pause_ms);
        assert_eq!(pauses, [1000, 2000, 4000, 256_000, 300_000, 300_000]);
    }
}
