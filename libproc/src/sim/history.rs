//! Histories of simulations: all handled messages, so that two runs of one seed can be compared.

use std::cell::RefCell;
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use crate::envelope::System;
use crate::node::Node;
use crate::pid::Upid;

/// Maximum events stored per history, with about a hundred bytes each. Later ones still count for
/// the hash, but a first difference among them cannot be shown.
const EVENTS_MAX: usize = 1 << 20;

thread_local! {
    static TAPE: RefCell<Tape> = const { RefCell::new(Tape::new()) };
}

/// Summary of all messages handled in this thread's simulation. The hash covers time, receiver,
/// sender, kind and body of each message in order, so that equal histories mean equal runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct History {
    /// Number of messages handled, including answers, exits and timers.
    pub letters: u64,
    /// Hash of all messages.
    pub hash: u64,
}

/// A handled message.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Event {
    /// Simulated time.
    at: Duration,
    to: Upid,
    from: Option<Upid>,
    /// Name of the message, or the kind of a system message in parentheses.
    what: &'static str,
    /// Hash of the content.
    body: u64,
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (at, what, to) = (self.at.as_secs_f64(), self.what, &self.to);
        write!(f, "{at:>11.6} s  {what} to {to}")?;
        if let Some(from) = &self.from {
            write!(f, " from {from}")?;
        }
        write!(f, "  [{:016x}]", self.body)
    }
}

struct Tape {
    history: History,
    /// The events, if they are being recorded for a comparison.
    events: Option<Vec<Event>>,
}

impl Tape {
    const fn new() -> Tape {
        Tape { history: History { letters: 0, hash: 0 }, events: None }
    }
}

/// Returns the history of this thread's simulation so far.
#[must_use]
pub fn history() -> History {
    TAPE.with_borrow(|tape| tape.history)
}

/// Starts a new history, unless events of several simulations are being recorded together.
pub(super) fn begin() {
    TAPE.with_borrow_mut(|tape| {
        if tape.events.is_none() {
            *tape = Tape::new();
        }
    });
}

/// Records all events while `run` runs, even if it runs several simulations.
pub(super) fn taped<T>(run: impl FnOnce() -> T) -> (T, History, Vec<Event>) {
    /// Stops recording on drop, so that it also ends after a panic.
    struct End;
    impl Drop for End {
        fn drop(&mut self) {
            TAPE.with_borrow_mut(|tape| tape.events = None);
        }
    }
    TAPE.with_borrow_mut(|tape| {
        *tape = Tape::new();
        tape.events = Some(Vec::new());
    });
    let end = End;
    let outcome = run();
    let (history, events) =
        TAPE.with_borrow_mut(|tape| (tape.history, tape.events.take().unwrap_or_default()));
    drop(end);
    (outcome, history, events)
}

/// Records a message that is about to be handled on a simulated node.
pub(super) fn record(
    node: &Node,
    to: &Upid,
    from: Option<&Upid>,
    what: &'static str,
    body: impl Hash,
) {
    if !node.is_simulated() {
        return;
    }
    let mut hasher = DefaultHasher::new();
    body.hash(&mut hasher);
    let event = Event {
        at: turmoil::sim_elapsed().unwrap_or_default(),
        to: to.clone(),
        from: from.cloned(),
        what,
        body: hasher.finish(),
    };
    TAPE.with_borrow_mut(|tape| {
        let mut hasher = DefaultHasher::new();
        (tape.history.hash, &event).hash(&mut hasher);
        tape.history.letters += 1;
        tape.history.hash = hasher.finish();
        if let Some(events) = &mut tape.events
            && events.len() < EVENTS_MAX
        {
            events.push(event);
        }
    });
}

/// Records a system message. Protocol messages are recorded where their content is known.
pub(crate) fn note(node: &Node, to: &Upid, message: &System) {
    match message {
        System::Callback(_) => record(node, to, None, "(work)", ()),
        System::Reply { number, outcome } => {
            let error = outcome.as_ref().err().map(ToString::to_string);
            record(node, to, None, "(answer)", (number, error));
        }
        System::Exited(exited) => {
            let reason = exited.reason.to_string();
            record(node, to, Some(&exited.upid), "(exited)", reason);
        }
        #[cfg(feature = "http")]
        System::Http(_) => record(node, to, None, "(request)", ()),
        System::Call(_) => {} // recorded as an ask, once it is decoded
        System::Stop(reason) => record(node, to, None, "(stop)", reason.to_string()),
    }
}

/// Records a timer that is about to fire.
pub(crate) fn note_timer(node: &Node, to: &Upid) {
    record(node, to, None, "(timer)", ());
}

/// Returns a description of the first difference between two runs, with the events before it.
/// `None` if they are equal.
pub(super) fn difference(first: &[Event], second: &[Event]) -> Option<String> {
    /// Number of common events shown before the first difference.
    const BEFORE: usize = 5;
    let apart = first.iter().zip(second).position(|(one, two)| one != two);
    let length = first.len().min(second.len());
    let apart = apart.or_else(|| (first.len() != second.len()).then_some(length))?;
    let line = |events: &[Event]| {
        let event = events.get(apart).map(ToString::to_string);
        event.unwrap_or_else(|| "nothing more".to_owned())
    };
    let mut text = format!("message {apart} is the first to differ\n");
    for event in &first[apart.saturating_sub(BEFORE)..apart] {
        text.push_str(&format!("  both     {event}\n"));
    }
    text.push_str(&format!("  first    {}\n", line(first)));
    text.push_str(&format!("  second   {}\n", line(second)));
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(at_ms: u64, what: &'static str) -> Event {
        Event {
            at: Duration::from_millis(at_ms),
            to: "counter@10.0.0.1:5050".parse().expect("a valid address"),
            from: None,
            what,
            body: 7,
        }
    }

    #[test]
    fn first_different_message_is_shown() {
        let first = [event(1, "Add"), event(2, "Add")];
        assert_eq!(difference(&first, &first), None);
        let text = difference(&first, &[event(1, "Add"), event(2, "Quit")]).expect("they differ");
        let expected = "message 1 is the first to differ
  both        0.001000 s  Add to counter@10.0.0.1:5050  [0000000000000007]
  first       0.002000 s  Add to counter@10.0.0.1:5050  [0000000000000007]
  second      0.002000 s  Quit to counter@10.0.0.1:5050  [0000000000000007]
";
        assert_eq!(text, expected);
        let shorter = difference(&first, &first[..1]).expect("one is shorter");
        assert!(shorter.ends_with("second   nothing more\n"), "{shorter}");
    }
}
