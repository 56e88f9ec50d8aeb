//! Metrics of entities: calls, failures and durations, by kind and message.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use libproc::Node;
use libproc::metrics::{Counter, Timer};
use parking_lot::Mutex;

use crate::node::reply_sizes::ReplySizes;

/// A kind, and the name of one of its messages.
type Message = (&'static str, &'static str);

/// The metrics and the reply sizes of one message of one kind.
pub(crate) struct Meter {
    pub(crate) calls: Counter,
    pub(crate) failures: Counter,
    pub(crate) duration: Timer,
    pub(crate) reply_sizes: ReplySizes,
}

impl Meter {
    /// Records an attempt of a step.
    pub(crate) fn record(&self, duration: Duration, has_failed: bool) {
        self.calls.add(1);
        self.failures.add(u64::from(has_failed));
        self.duration.record(duration);
    }
}

/// Counts a step that begins to wait for a permit.
pub(crate) fn count_queued(node: &Node, kind: &'static str, step: &'static str, meters: &Meters) {
    let register = || {
        let metrics = node.metrics().labelled("kind", kind).labelled("message", step);
        metrics
            .counter("entities/queued", "Attempts of steps that have had to wait for a permit")
            .ok()
    };
    if let Some(counter) = meters.queued.lock().entry((kind, step)).or_insert_with(register) {
        counter.add(1);
    }
}

/// Counts a failed call if its handler unwinds, which it does to panic or to refuse a message.
pub(crate) struct CountsUnwinding<'a>(pub(crate) Option<&'a Meter>);

impl Drop for CountsUnwinding<'_> {
    fn drop(&mut self) {
        if let Some(meter) = self.0.filter(|_| std::thread::panicking()) {
            meter.calls.add(1);
            meter.failures.add(1);
        }
    }
}

/// Meters by kind and message. `None`: the node has too many metrics, or another store has registered these.
#[derive(Default)]
pub(crate) struct Meters {
    messages: Mutex<HashMap<Message, Option<Arc<Meter>>>>,
    queued: Mutex<HashMap<Message, Option<Counter>>>,
}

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
                "Calls and posts that entities have handled, and attempts of steps",
                "Calls, posts and attempts that have returned an error, panicked or were refused",
                "Time from the start of a handler until its changes are stored, or duration of an attempt",
            ];
            Some(Arc::new(Meter {
                calls: metrics.counter("entities/calls", help[0]).ok()?,
                failures: metrics.counter("entities/failures", help[1]).ok()?,
                duration: metrics.timer("entities/duration", help[2]).ok()?,
                reply_sizes: ReplySizes::default(),
            }))
        };
        self.messages.lock().entry((kind, message)).or_insert_with(register).clone()
    }
}

/// The values of a meter since its host has started.
#[doc(hidden)]
#[derive(Debug, Clone, Copy)]
pub struct MeterReading {
    pub kind: &'static str,
    pub message: &'static str,
    pub calls: u64,
    pub failures: u64,
    /// Median and 99th percentile of the last minute. `None`: no call has ended in it.
    pub latency: Option<(Duration, Duration)>,
}

impl Meters {
    pub(crate) fn readings(&self) -> Vec<MeterReading> {
        let meters = self.messages.lock().clone();
        let read = |((kind, message), meter): (Message, Option<Arc<Meter>>)| {
            let Meter { calls, failures, duration, .. } = &*meter?;
            let (calls, failures) = (calls.get(), failures.get());
            Some(MeterReading {
                kind,
                message,
                calls,
                failures,
                latency: duration.median_and_p99(),
            })
        };
        meters.into_iter().filter_map(read).collect()
    }
}
