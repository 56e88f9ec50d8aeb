//! The context of a step, and the start of its attempts.

use std::sync::Arc;

use entities::__private::{Attempt, PreparedStep, StepOutcome, encode};
use futures_util::future::BoxFuture;
use libproc::trace;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tracing::Instrument as _;

use crate::methods::call::{Target, Via};
use crate::methods::client::Client;
use crate::methods::shared::{self, Shared};
use crate::methods::{Methods, log};

/// The context of one attempt of a [step](crate::guide::steps).
pub struct Step {
    attempt: Arc<Attempt>,
    shared: Option<Arc<Shared>>,
}

impl Step {
    /// Returns the idempotency key of this step: 32 hexadecimal digits, the same in all its attempts. Send it to the
    /// outside system, so that a repeat has no further effect.
    #[doc(alias = "idempotency_key")]
    pub fn key(&self) -> &str {
        &self.attempt.idempotency_key
    }

    /// Returns the number of this attempt, from 1. To give up after some, return an `Ok` that says so.
    pub fn attempt(&self) -> u32 {
        self.attempt.number
    }

    /// Returns the key of the entity that has started the step.
    pub fn entity_key(&self) -> &str {
        &self.attempt.entity_key
    }

    /// Returns the value for the header `traceparent` of an outgoing request. `None`: the step is not part of a
    /// [trace](crate::guide::traces).
    pub fn traceparent(&self) -> Option<String> {
        trace::current().or(self.attempt.trace()).map(|context| context.to_string())
    }

    /// Returns the methods of the entity that has started the step, to report [progress](crate::guide::steps#progress).
    /// Each call runs at most once, and fails with status 409 if this attempt is no longer current.
    ///
    /// # Panics
    /// If `A` is another type than that of the entity. Use [`client`](Step::client) for other entities.
    #[track_caller]
    pub fn entity<A: Methods>(&self) -> A::Client {
        let own = self.attempt.kind;
        assert!(
            A::KIND_NAME == own,
            "this step belongs to a `{own}`: call a `{}` through `step.client()`",
            A::KIND_NAME
        );
        A::__client(Target {
            via: Via::Attempt(self.attempt.clone()),
            key: self.attempt.entity_key.clone(),
        })
    }

    /// Returns the client of the program. Give its calls [`key`](Step::key), so that they take effect once in all
    /// attempts.
    ///
    /// # Panics
    /// If the entity is hosted without an [`App`](crate::App).
    #[track_caller]
    pub fn client(&self) -> Client {
        let client = self.shared.as_ref().and_then(|shared| shared.client.upgrade());
        client.expect("only the steps of a running `App` have a client")
    }

    /// Returns the value of this type that was passed to [`App::with`](crate::App::with), such as an HTTP client.
    ///
    /// # Panics
    /// If there is none.
    #[track_caller]
    pub fn get<T: 'static>(&self) -> &T {
        shared::value(self.shared.as_deref())
    }
}

/// The return type of a step.
#[diagnostic::on_unimplemented(message = "a step must return a `Result`, and `{Self}` is not one")]
pub trait StepResult {
    /// The type in `Ok`.
    type Value;
}

impl<T, E> StepResult for Result<T, E> {
    type Value = T;
}

/// Decodes the arguments of a step.
pub fn prepare_step<M: Serialize + DeserializeOwned + Send + 'static>(
    body: &[u8],
    run: fn(M, Step) -> BoxFuture<'static, StepOutcome>,
) -> PreparedStep {
    let arguments: M = values::decode(body)
        .map_err(|error| format!("its arguments do not fit this version: {error}"))?;
    Ok(Box::new(move |attempt: Attempt| {
        let context = attempt.trace();
        let _trace = trace::switch(context.as_ref()); // the parent of the span
        let span = log::span(attempt.kind, &attempt.entity_key);
        let step = Step { shared: Shared::of(attempt.context.clone()), attempt: Arc::new(attempt) };
        Box::pin(trace::within(context, run(arguments, step).instrument(span)))
    }))
}

/// Encodes the result of an attempt. Without a `value`, it has failed with `error`.
pub fn step_outcome(
    value: Option<impl Serialize + DeserializeOwned>,
    error: Option<String>,
) -> StepOutcome {
    let value = value.ok_or_else(|| error.unwrap_or_default())?;
    encode(&"its result", &value, values::Purpose::Stored).map_err(|error| error.to_string())
}
