//! The descriptions of the methods and steps of `#[entity]`, and the effects that a method asks for.

use std::any::Any;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use libproc::AskError;
use serde::{Deserialize, Deserializer, Serialize, de};
use values::Decoder;

/// Returns the HTTP status, the text and the encoding of the error in a reply. `None`: the method has succeeded.
#[doc(hidden)]
pub type DescribeError = fn(&dyn Any) -> Option<(u16, String, Option<Vec<u8>>)>;

/// Describes a method of `#[entity]`.
#[doc(hidden)]
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Method {
    /// Name in Rust.
    pub name: &'static str,
    /// Name of its message.
    pub message: &'static str,
    /// True if it is served over HTTP.
    pub is_public: bool,
    /// True if it can change nothing.
    pub is_read: bool,
    /// True if it returns `Result<T, Failure>`.
    pub is_fallible: bool,
    /// `None`: it does not return a `Result` whose error has an HTTP status of its own.
    pub describe_error: Option<DescribeError>,
    /// Decodes the outcome of its promise. `None`: it returns none.
    pub promised: Option<Decoder<'static>>,
    pub is_subscription: bool,
    /// True if HTTP clients may subscribe without the token.
    pub is_anonymous: bool,
    /// Interval of a tick. `None`: it is not a tick.
    pub every: Option<Duration>,
}

impl Method {
    pub const fn new(name: &'static str, message: &'static str) -> Method {
        Method {
            name,
            message,
            is_public: false,
            is_read: false,
            is_fallible: false,
            describe_error: None,
            promised: None,
            is_subscription: false,
            is_anonymous: false,
            every: None,
        }
    }

    pub const fn public(self, is_public: bool) -> Method {
        Method { is_public, ..self }
    }

    pub const fn read(self, is_read: bool) -> Method {
        Method { is_read, ..self }
    }

    pub const fn fallible(self, is_fallible: bool) -> Method {
        Method { is_fallible, ..self }
    }

    pub const fn errors(self, describe_error: Option<DescribeError>) -> Method {
        Method { describe_error, ..self }
    }

    pub const fn promise(self, is_promise: bool, outcome: Decoder<'static>) -> Method {
        Method { promised: if is_promise { Some(outcome) } else { None }, ..self }
    }

    pub const fn subscription(self, is_anonymous: bool) -> Method {
        Method { is_subscription: true, is_anonymous, ..self }
    }

    pub const fn tick(self, every_ms: u64) -> Method {
        Method { every: Some(Duration::from_millis(every_ms)), ..self }
    }
}

/// The options of a `#[step]`.
#[doc(hidden)]
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct StepOptions {
    /// Stored name of the step.
    pub name: &'static str,
    /// Maximum duration of an attempt.
    pub timeout: Duration,
    /// Maximum number of attempts on all hosts together. `None`: no limit.
    pub concurrency: Option<u32>,
    /// True if an attempt ends with its step.
    pub is_cancellable: bool,
    /// `None`: attempts run on the host of their entity, and not in workers.
    pub needs: Option<Needs>,
}

/// The resources of each worker of a step.
#[doc(hidden)]
#[derive(Debug, Clone, Copy)]
pub struct Needs {
    pub cpus: f64,
    pub mem_mib: u64,
    pub gpus: u32,
    pub constraints: &'static [&'static str],
}

impl StepOptions {
    pub const fn in_workers(self, needs: Needs) -> Self {
        StepOptions { needs: Some(needs), ..self }
    }

    pub const fn new(
        name: &'static str,
        timeout_ms: u64,
        concurrency: Option<u32>,
        is_cancellable: bool,
    ) -> Self {
        StepOptions {
            name,
            timeout: Duration::from_millis(timeout_ms),
            concurrency,
            is_cancellable,
            needs: None,
        }
    }
}

/// The type of the events of an `#[entity]` that declares none. It accepts no stored event, so that none is skipped.
#[doc(hidden)]
#[derive(Serialize)]
pub struct NoEvent(());

impl<'de> Deserialize<'de> for NoEvent {
    fn deserialize<D: Deserializer<'de>>(_: D) -> Result<NoEvent, D::Error> {
        Err(de::Error::custom(
            "it has stored events, so its type needs `#[entity(event = …)]` and its method `apply`",
        ))
    }
}

/// A message to an entity.
#[doc(hidden)]
pub struct Message {
    pub kind: &'static str,
    pub key: String,
    pub name: &'static str,
    pub body: Vec<u8>,
}

/// When a timer is due.
#[doc(hidden)]
#[derive(Clone, Copy)]
pub enum When {
    After(Duration),
    At(SystemTime),
}

/// The place of a task in the queue.
#[doc(hidden)]
pub struct Queueing {
    /// Equal for tasks with equal needs.
    pub class: u32,
    /// The lowest one runs first.
    pub rank: u8,
    /// Receives the start of each attempt, in the field with this name.
    pub on_start: Option<(Message, &'static str)>,
    /// Receives each status, in the field with this name.
    pub on_change: Option<(Message, &'static str)>,
    /// True if the task has options that hosts of 0.1.7 would ignore.
    pub has_options: bool,
}

/// When a post or a step begins.
#[doc(hidden)]
#[derive(Clone, Copy)]
pub enum Start {
    Now,
    Delayed(When),
    /// After the end of the subscription that the method begins. `None`: without a further delay.
    OnDisconnect(Option<When>),
}

impl Start {
    #[must_use]
    pub fn delayed(self, when: When) -> Start {
        match self {
            Start::Now | Start::Delayed(_) => Start::Delayed(when),
            Start::OnDisconnect(_) => Start::OnDisconnect(Some(when)),
        }
    }

    /// Returns `None` if there is no delay.
    pub fn when(self) -> Option<When> {
        match self {
            Start::Now => None,
            Start::Delayed(when) => Some(when),
            Start::OnDisconnect(when) => when,
        }
    }
}

#[doc(hidden)]
pub enum OutgoingKind {
    Post(Start),
    Step(Start),
    /// The body of the message is the command.
    Task(Box<Queueing>),
}

/// A post, a step or a task.
#[doc(hidden)]
pub struct Outgoing {
    pub kind: OutgoingKind,
    pub message: Message,
    /// Receives the reply, in the field with this name.
    pub then: Option<(Message, &'static str)>,
    pub name: Option<String>,
}

impl Outgoing {
    pub(crate) fn start(&self) -> Start {
        match self.kind {
            OutgoingKind::Post(start) | OutgoingKind::Step(start) => start,
            OutgoingKind::Task(_) => Start::Now,
        }
    }

    #[inline]
    pub fn awaits_disconnect(&self) -> bool {
        matches!(self.start(), Start::OnDisconnect(_))
    }

    /// Returns false for a post that leaves its entity with the commit of the method.
    pub(crate) fn needs_timer(&self) -> bool {
        !matches!(self.kind, OutgoingKind::Post(Start::Now)) || self.name.is_some()
    }
}

/// A request of a method.
#[doc(hidden)]
pub enum Effect {
    Send(Outgoing),
    /// Removes the timer or the step with this name.
    Cancel(String),
    /// Ends the task with this name, whose exit is still delivered.
    Stop(String),
    /// Lets the kept file with this address expire.
    Release(String),
    /// An encoded event that changes the state.
    Keep(Vec<u8>),
    /// An encoded event for subscribers.
    Publish {
        event: Vec<u8>,
        is_stored: bool,
    },
    /// Opens the promise that the method returns. `reply` is the encoded outcome after the timeout.
    Promise {
        id: u128,
        message: &'static str,
        timeout: Duration,
        reply: Vec<u8>,
    },
    /// Ends an open promise with an encoded outcome.
    Resolve {
        id: u128,
        reply: Bytes,
    },
    Delete,
    /// Fails the method, because an event or the arguments of a post cannot be stored.
    Refuse(AskError),
}
