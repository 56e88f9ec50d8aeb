//! Metrics of entities: calls, failures and durations, by kind and message.

use std::collections::HashMap;
use std::sync::Arc;

use libproc::Node;
use libproc::metrics::{Counter, Timer};
use parking_lot::Mutex;

/// A kind, and the name of one of its messages.
type Message = (&'static str, &'static str);

/// The metrics of one message of one kind.
pub(crate) struct Meter {
    pub(crate) calls: Counter,
    pub(crate) failures: Counter,
    pub(crate) duration: Timer,
}

/// Meters by kind and message. `None`: the node has too many metrics, or another store has registered these.
#[derive(Default)]
pub(crate) struct Meters(Mutex<HashMap<Message, Option<Arc<Meter>>>>);

impl Meters {
    pub(crate) fn of(
        &self,
        node: &Node,
        kind: &'static str,
        message: &'static str,
    ) -> Option<Arc<Meter>> {
        let register = || {
            let metrics = node.metrics().labelled("kind", kind).labelled("message", message);
            let help = [
                "Calls and posts that entities have handled",
                "Calls and posts that have returned an error, panicked or were refused",
                "Time from the start of a handler until its changes are stored",
            ];
            Some(Arc::new(Meter {
                calls: metrics.counter("entities/calls", help[0]).ok()?,
                failures: metrics.counter("entities/failures", help[1]).ok()?,
                duration: metrics.timer("entities/duration", help[2]).ok()?,
            }))
        };
        self.0.lock().entry((kind, message)).or_insert_with(register).clone()
    }
}
