//! Message filters for tests: await, drop, delay or duplicate messages that reach a node.
//!
//! Corresponds to `FUTURE_MESSAGE` and `DROP_MESSAGE` in libprocess, but typed by message.
//!
//! # Which messages are filtered
//! Protocol messages are filtered immediately before their handler runs, or before a
//! [probe](crate::Probe) records them, whether they were sent from the same node or from another.
//! Messages that are never handled are not filtered: those rejected by a full mailbox, lost with a
//! connection, or sent to a process that exited first. Answers, exits, timers and
//! [`Local`](crate::Local) messages are not part of a protocol and are not filtered.
//!
//! # What happens to a message
//! Everyone who [awaits](Filter::await_next) the message receives a copy. Then the oldest matching
//! rule that is not used up applies. Without one, the message is handled normally. If a message is
//! dropped, an ask fails with [`AskError::Lost`](crate::AskError::Lost). Delayed messages can be
//! overtaken by later ones, and are lost if their process exits first. A duplicated message is
//! handled twice, the second time in the next turn of the process; the copy is never an ask.

use std::any::{Any, TypeId};
use std::future::Future;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::node::Node;
use crate::pid::Upid;
use crate::protocol::Wire;

/// The filter rules of a node.
#[derive(Default)]
pub(crate) struct Filters {
    /// True if there are any rules.
    some: AtomicBool,
    rules: Mutex<Vec<Rule>>,
    next: AtomicU64,
}

struct Rule {
    number: u64,
    /// Type of the messages to match.
    message: TypeId,
    to: Option<Upid>,
    from: Option<Upid>,
    when: Option<When>,
    action: Action,
    /// Receives the message, for rules that apply to one message only. `None`: applies to all
    /// matching messages.
    once: Option<Show>,
    used: Arc<AtomicU64>,
}

/// Returns true if a message matches.
type When = Box<dyn FnMut(&dyn Any) -> bool + Send>;
/// Receives a message with its sender and receiver.
type Show = Box<dyn FnOnce(&dyn Any, Option<&Upid>, &Upid) + Send>;

/// What to do with a matching message.
#[derive(Clone, Copy)]
pub(super) enum Action {
    Watch,
    Drop,
    Delay(Duration),
    Double,
    /// Make its handler take this much longer.
    Slow(Duration),
}

/// A message that matched a filter.
#[derive(Debug, Clone, PartialEq)]
pub struct Seen<M> {
    /// A copy of the message.
    pub message: M,
    /// Address of the sender. `None` if it was sent from outside any process.
    pub from: Option<Upid>,
    /// Address of the receiver.
    pub to: Upid,
}

/// Future that resolves to the next matching message. Dropping it does not remove the rule.
#[derive(Debug)]
pub struct Upcoming<M>(oneshot::Receiver<Seen<M>>);

impl<M: Wire> Future for Upcoming<M> {
    type Output = Seen<M>;

    /// # Panics
    /// If the filters were cleared or the node has ended, so that no message can arrive.
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Seen<M>> {
        let seen = Pin::new(&mut self.0).poll(cx);
        seen.map(|seen| {
            seen.unwrap_or_else(|_| {
                panic!(
                    "no {} can arrive any more: the filters were cleared or the node has ended",
                    M::NAME
                )
            })
        })
    }
}

/// A rule for all matching messages, until it is [removed](Standing::lift).
#[derive(Clone)]
pub struct Standing {
    node: Node,
    number: u64,
    used: Arc<AtomicU64>,
}

impl Standing {
    /// Returns the number of messages to which the rule was applied.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.used.load(Relaxed)
    }

    /// Removes the rule. Delayed messages are still delivered.
    pub fn lift(&self) {
        let filters = &self.node.inner().filters;
        filters.change(|rules| rules.retain(|rule| rule.number != self.number));
    }
}

impl Node {
    /// Creates a filter for messages of type `M` that reach processes of this node. See the module
    /// [`filter`](crate::sim::filter).
    #[must_use = "say what is to become of the messages"]
    pub fn filter<M: Wire>(&self) -> Filter<M> {
        Filter { node: self.clone(), to: None, from: None, when: None, of: PhantomData }
    }

    /// Removes all rules created with [`filter`](Node::filter).
    pub fn clear_filters(&self) {
        self.inner().filters.change(Vec::clear);
    }
}

/// Builder for a filter rule, returned by [`Node::filter`].
#[must_use = "say what is to become of the messages"]
pub struct Filter<M> {
    node: Node,
    to: Option<Upid>,
    from: Option<Upid>,
    when: Option<When>,
    of: PhantomData<fn() -> M>,
}

/// Conditions for matching messages.
impl<M: Wire> Filter<M> {
    /// Matches only messages to the process at `upid`.
    pub fn to(mut self, upid: &Upid) -> Filter<M> {
        self.to = Some(upid.clone());
        self
    }

    /// Matches only messages from the process at `upid`.
    pub fn from(mut self, upid: &Upid) -> Filter<M> {
        self.from = Some(upid.clone());
        self
    }

    /// Matches only messages for which `is_so` returns true. Called after all other conditions
    /// match. Must not add or remove rules.
    pub fn when(mut self, mut is_so: impl FnMut(&M) -> bool + Send + 'static) -> Filter<M> {
        self.when =
            Some(Box::new(move |message| message.downcast_ref::<M>().is_some_and(&mut is_so)));
        self
    }
}

/// Rules for the next matching message.
impl<M: Wire> Filter<M> {
    /// Waits for the next matching message, which is handled normally.
    pub fn await_next(self) -> Upcoming<M> {
        self.next(Action::Watch)
    }

    /// Drops the next matching message.
    pub fn drop_next(self) -> Upcoming<M> {
        self.next(Action::Drop)
    }

    /// Delays the next matching message by `delay`. Later messages may overtake it.
    pub fn delay_next(self, delay: Duration) -> Upcoming<M> {
        self.next(Action::Delay(delay))
    }

    /// Duplicates the next matching message.
    pub fn double_next(self) -> Upcoming<M> {
        self.next(Action::Double)
    }

    fn next(self, action: Action) -> Upcoming<M> {
        let (sender, seen) = oneshot::channel();
        let show: Show = Box::new(move |message, from, to| {
            let Some(message) = message.downcast_ref::<M>() else {
                return;
            };
            let (message, from, to) = (copy(message), from.cloned(), to.clone());
            // The test may have dropped the future.
            drop(sender.send(Seen { message, from, to }));
        });
        self.add(action, Some(show));
        Upcoming(seen)
    }
}

/// Rules for all matching messages.
impl<M: Wire> Filter<M> {
    /// Drops all matching messages.
    pub fn drop_all(self) -> Standing {
        self.add(Action::Drop, None)
    }

    /// Delays all matching messages by `delay`.
    pub fn delay_all(self, delay: Duration) -> Standing {
        self.add(Action::Delay(delay), None)
    }

    /// Duplicates all matching messages.
    pub fn double_all(self) -> Standing {
        self.add(Action::Double, None)
    }

    /// Makes the handler of each matching message take `time` longer and block its thread
    /// meanwhile. In a simulation this is simulated time, otherwise real time.
    pub fn slow_all(self, time: Duration) -> Standing {
        self.add(Action::Slow(time), None)
    }

    fn add(self, action: Action, once: Option<Show>) -> Standing {
        let filters = &self.node.inner().filters;
        let number = filters.next.fetch_add(1, Relaxed);
        let used = Arc::new(AtomicU64::new(0));
        let rule = Rule {
            number,
            message: TypeId::of::<M>(),
            to: self.to,
            from: self.from,
            when: self.when,
            action,
            once,
            used: used.clone(),
        };
        filters.change(|rules| rules.push(rule));
        Standing { node: self.node, number, used }
    }
}

/// Returns a copy of a message, made by encoding and decoding it.
pub(super) fn copy<M: Wire>(message: &M) -> M {
    let mut bytes = Vec::new();
    let copy = message.to_wire(&mut bytes).then(|| M::from_wire(&bytes).ok()).flatten();
    copy.unwrap_or_else(|| panic!("{} cannot be decoded after encoding", M::NAME))
}

impl Rule {
    fn fits(&mut self, message: &dyn Any, from: Option<&Upid>, to: &Upid) -> bool {
        self.message == message.type_id()
            && self.to.as_ref().is_none_or(|wanted| wanted == to)
            && self.from.as_ref().is_none_or(|wanted| Some(wanted) == from)
            && self.when.as_mut().is_none_or(|is_so| is_so(message))
    }
}

impl Filters {
    fn change(&self, change: impl FnOnce(&mut Vec<Rule>)) {
        let mut rules = self.rules.lock();
        change(&mut rules);
        self.some.store(!rules.is_empty(), Relaxed);
    }

    /// Passes a message to everyone who awaits it. Returns the action to apply, if any.
    pub(super) fn decide(
        &self,
        message: &dyn Any,
        from: Option<&Upid>,
        to: &Upid,
    ) -> Option<Action> {
        if !self.some.load(Relaxed) {
            return None;
        }
        let (mut shows, mut decision) = (Vec::new(), None);
        self.change(|rules| {
            rules.retain_mut(|rule| {
                let watches = matches!(rule.action, Action::Watch);
                if (!watches && decision.is_some()) || !rule.fits(message, from, to) {
                    return true;
                }
                if !watches {
                    decision = Some(rule.action);
                }
                rule.used.fetch_add(1, Relaxed);
                let show = rule.once.take();
                let stays = show.is_none();
                shows.extend(show);
                stays
            });
        });
        for show in shows {
            show(message, from, to);
        }
        decision
    }
}
