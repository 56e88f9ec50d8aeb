//! Pure logic of `V1Mesos`: determines the events for its program.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use jni::{jni_sig, jni_str};
use parking_lot::Mutex;
use sdk::http::Ended;

use crate::driver::{Argument, Callback, Core, Input, Output};
use crate::jvm::{Method, Noun, noun};
use crate::wire::{Fields, Writer};

/// Maximum delay before looking for a master again.
const PAUSE: Duration = Duration::from_secs(2);
/// Event types.
const SUBSCRIBED: u64 = 1;
const ERROR: u64 = 7;

/// State of the connection. It determines which calls are possible.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    Disconnected,
    /// Only SUBSCRIBE.
    Connected,
    Subscribing,
    /// All other calls.
    Subscribed,
}

/// Shares its phase with the threads that send calls.
pub(super) struct MesosCore {
    phase: Arc<Mutex<Phase>>,
}

impl MesosCore {
    pub(super) fn new(phase: Arc<Mutex<Phase>>) -> MesosCore {
        MesosCore { phase }
    }

    fn heard(&self, event: Bytes) -> Vec<Output> {
        let kind = Fields::read(&event).ok().and_then(|event| event.number(1));
        if kind == Some(SUBSCRIBED) {
            *self.phase.lock() = Phase::Subscribed;
        }
        vec![received(event)]
    }

    fn ended(&self, ended: Ended) -> Vec<Output> {
        let mut phase = self.phase.lock();
        if let Ended::Refused(reason) = ended {
            // The program may subscribe again, with different arguments.
            *phase = Phase::Connected;
            let error = Writer::default().bytes(1, reason);
            let event = Writer::default().number(1, ERROR).bytes(8, error);
            return vec![received(event.finish())];
        }
        let before = std::mem::replace(&mut *phase, Phase::Disconnected);
        let mut outputs = Vec::new();
        if before != Phase::Disconnected {
            outputs.push(Output::Callback(callback(disconnected(), Vec::new())));
            outputs.push(Output::Reach(PAUSE));
        }
        outputs
    }
}

impl Core for MesosCore {
    type Ask = ();

    fn step(&mut self, input: Input<()>, _now: Instant) -> Vec<Output> {
        match input {
            Input::Started => vec![Output::Reach(Duration::ZERO)],
            Input::Reached => {
                *self.phase.lock() = Phase::Connected;
                vec![Output::Callback(callback(connected(), Vec::new()))]
            }
            Input::Heard(event) => self.heard(event),
            Input::Ended(ended) => self.ended(ended),
            // `V1Mesos` cannot be aborted: if a callback throws, the program ends.
            Input::Aborted | Input::Unfit(_) => vec![Output::Exit],
            Input::Stopped(_) => vec![Output::Close, Output::Settled, Output::End],
            Input::Asked(()) => Vec::new(),
        }
    }
}

fn callback(method: &'static Method, arguments: Vec<Argument>) -> Callback {
    Callback { method, arguments }
}

fn connected() -> &'static Method {
    static METHOD: Method = Method {
        name: jni_str!("connected"),
        signature: jni_sig!("(Lorg/apache/mesos/v1/scheduler/Mesos;)V"),
    };
    &METHOD
}

fn disconnected() -> &'static Method {
    static METHOD: Method = Method {
        name: jni_str!("disconnected"),
        signature: jni_sig!("(Lorg/apache/mesos/v1/scheduler/Mesos;)V"),
    };
    &METHOD
}

fn received(event: Bytes) -> Output {
    static EVENT: Noun = noun!("org.apache.mesos.v1.scheduler.Protos$Event");
    static METHOD: Method = Method {
        name: jni_str!("received"),
        signature: jni_sig!(
            "(Lorg/apache/mesos/v1/scheduler/Mesos;Lorg/apache/mesos/v1/scheduler/Protos$Event;)V"
        ),
    };
    Output::Callback(callback(&METHOD, vec![Argument::Message(&EVENT, event)]))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(core: &mut MesosCore, input: Input<()>) -> Vec<String> {
        let outputs = core.step(input, Instant::now());
        outputs.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn connection_changes_are_reported() {
        let phase = Arc::new(Mutex::new(Phase::Disconnected));
        let mut core = MesosCore::new(phase.clone());
        assert_eq!(step(&mut core, Input::Started), ["reach"]);
        assert_eq!(step(&mut core, Input::Reached), ["connected"]);
        let subscribed = Writer::default().number(1, SUBSCRIBED).finish();
        assert_eq!(step(&mut core, Input::Heard(subscribed)).len(), 1);
        assert_eq!(*phase.lock(), Phase::Subscribed);
        let lost = || Input::Ended(Ended::Lost("closed".to_owned()));
        assert_eq!(step(&mut core, lost()), ["disconnected", "reach"]);
        assert!(step(&mut core, lost()).is_empty(), "a connection attempt is already in progress");
    }

    #[test]
    fn rejected_subscription_is_reported_as_an_event() {
        let phase = Arc::new(Mutex::new(Phase::Subscribing));
        let mut core = MesosCore::new(phase.clone());
        let heard = step(&mut core, Input::Ended(Ended::Refused("403".to_owned())));
        assert!(heard[0].starts_with("received"), "{heard:?}");
        assert_eq!(*phase.lock(), Phase::Connected);
    }
}
