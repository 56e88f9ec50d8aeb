//! Finds processes that wait for each other, on one node or several.
//!
//! A process whose `async` handler has awaited an answer for a while starts a [`Search`]. It follows awaited asks
//! from process to process, and from node to node. If it returns to the process where it began, it follows the same
//! circle once more. If all processes still await the same answers, none of them can continue, and the ask through
//! which the search returned fails with [`AskError::Deadlock`]. The second time is needed because another search or a
//! timeout may have ended one of the waits before a later one began.
//!
//! Only asks that wait in a mailbox fail, so the message of a failed ask was never handled. Each circle has such
//! an ask: if all processes were handling the ask of the one before, each would have begun later than that
//! one. So only processes with an ask of another handler in their mailbox start a search.
//!
//! A handler that waits for room in a full mailbox is followed in the same way. Its circle may have no ask in a
//! mailbox, so it always starts a search, and its own `send` fails. The same holds for a call that its node has not
//! sent yet.
//!
//! An ask is followed only while it waits in a mailbox or is being handled. An answer that was promised with
//! `as answer` may come from a task or another process, so a circle with such an ask ends with a timeout.

use serde::{Deserialize, Serialize};

use crate::ask::AskError;
use crate::asker::ReplyTo;
use crate::message_queue::{AnyQueue, Refused};
use crate::node::Node;
use crate::pid::Upid;
use crate::table::Handle;
use crate::waits::{Receiver, Step, WaitId, path};

/// Maximum number of frames that a search causes. Bounds its cost if each process waits for many others, and
/// the number of nodes in a circle.
const FRAMES_MAX: usize = 1000;

/// A search for a deadlock, as sent to the node of the next process.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Search {
    /// Incarnation of the node on which the search began.
    node: u64,
    /// Packed handle of the process with which it began.
    process: u64,
    /// Maximum number of frames that it may still cause.
    left: usize,
    /// The processes so far, with the numbers of their waits. Each waits for the next one.
    path: Vec<(Upid, u32)>,
    /// Number of waits that were found twice. `None`: the search has not returned yet.
    confirmed: Option<usize>,
    /// Id of the next process, if the last one waits for room in its mailbox. `None`: it waits for an answer.
    #[serde(default)]
    pub(crate) room_of: Option<Box<str>>,
}

impl Node {
    /// Starts a search with this wait.
    pub(crate) fn find_deadlock(&self, WaitId(at, number): WaitId) {
        if !self.is_asked(at) && self.waits().room(WaitId(at, number)).is_none() {
            return;
        }
        let search = Search {
            node: self.incarnation(),
            process: at.pack(),
            left: FRAMES_MAX,
            path: Vec::new(),
            confirmed: None,
            room_of: None,
        };
        self.follow(&search, at, Some(number));
    }

    /// Continues a search of another node at the process `at`, which has not answered the ask that was followed.
    /// Returns true if this ask closes a circle.
    pub(crate) fn continue_search(&self, search: &Search, at: Handle) -> bool {
        let is_origin = search.origin(self) == Some(at);
        match search.confirmed {
            Some(count) if count == search.path.len() => return is_origin,
            Some(count) => self.confirm(search, at, count),
            None if is_origin => self.confirm(search, at, 0),
            None => {
                let upid = self.upid_at(at);
                if search.path.iter().all(|(other, _)| *other != upid) {
                    self.follow(search, at, None);
                }
            }
        }
        false
    }

    /// Follows the waits of the process `at`, or `only` this one.
    fn follow(&self, search: &Search, at: Handle, only: Option<u32>) {
        let steps = self.waits().follow(at, only);
        let origin = search.origin(self);
        let mut elsewhere = Vec::new();
        for (last, step) in steps.iter().enumerate() {
            match &step.to {
                Receiver::Here(to) if Some(*to) == origin => {
                    self.confirm(&self.extended(search, &steps, last), *to, 0);
                }
                Receiver::Here(_) => {}
                Receiver::Elsewhere(to, ask) => elsewhere.push((last, to, *ask)),
            }
        }
        let most = search.left.min(FRAMES_MAX); // the peer may be wrong
        elsewhere.truncate(most);
        let left = (most - elsewhere.len()) / elsewhere.len().max(1);
        for (last, to, ask) in elsewhere {
            let mut next = self.extended(search, &steps, last);
            next.left = left;
            self.peer(to.address()).search(to, ask, next);
        }
    }

    /// Returns the search with the waits up to the step at `last`.
    fn extended(&self, search: &Search, steps: &[Step], last: usize) -> Search {
        let mut next = search.clone();
        let here = path(steps, last).into_iter();
        next.path.extend(here.map(|WaitId(at, number)| (self.upid_at(at), number)));
        next
    }

    /// Follows a circle for the second time. `count` waits are confirmed, and the next one is that of the process
    /// `at`.
    fn confirm(&self, search: &Search, mut at: Handle, count: usize) {
        let mut last = None;
        for (number, (_, wait)) in (1..).zip(&search.path).skip(count) {
            let wait = WaitId(at, *wait);
            match self.waits().awaited(wait) {
                Some(Receiver::Here(to)) if self.waits().is_for_room(wait) && self.has_room(to) => {
                    return; // the sender is about to continue
                }
                Some(Receiver::Here(to)) => (at, last) = (to, Some(wait)),
                Some(Receiver::Elsewhere(to, ask)) => {
                    let mut next = search.clone();
                    next.confirmed = Some(number);
                    return self.peer(to.address()).search(&to, ask, next);
                }
                None => return, // no deadlock
            }
        }
        if let Some(last) = last {
            self.end_deadlock(search, at, None, &|reply| reply.wait() == Some(last));
        }
    }

    /// Ends a deadlock: the ask for which `which` returns true fails, if it waits in the mailbox of the process `at` or
    /// among the messages `held` back for it. If the search began with a `send` of this process, that fails instead.
    pub(crate) fn end_deadlock(
        &self,
        search: &Search,
        at: Handle,
        held: Option<&mut dyn AnyQueue>,
        which: &dyn Fn(&ReplyTo) -> bool,
    ) {
        let first = search.path.first().map(|(_, wait)| WaitId(at, *wait));
        if let Some(sender) = first.and_then(|first| self.waits().room(first)) {
            search.log();
            return sender.notify_one();
        }
        let mut refused = Vec::new();
        let mut take = |ask: Refused| refused.push(ask);
        if let Some(slot) = self.table().slot(at.index) {
            let mut mailbox = slot.0.lock();
            if mailbox.generation == at.generation
                && let Some(queue) = &mut mailbox.queue
            {
                let before = queue.len();
                queue.refuse_asks(which, &mut take);
                let less = before - queue.len();
                mailbox.handled += less as u64; // later messages keep their positions
                let room = mailbox.waiters.awaited_room();
                drop(mailbox);
                room.made();
            }
        }
        if let Some(held) = held {
            held.refuse_asks(which, &mut take);
        }
        for reply in refused.into_iter().filter_map(|ask| ask.reply) {
            search.log();
            reply.fail(AskError::Deadlock, self);
        }
    }

    /// Returns true if the mailbox of the process `at` accepts a message.
    fn has_room(&self, at: Handle) -> bool {
        self.table().slot(at.index).is_none_or(|slot| {
            let mailbox = slot.0.lock();
            let capacity = mailbox.kind.map_or(0, |kind| kind.capacity);
            mailbox.len() < capacity as usize
        })
    }

    /// Returns true if an ask of another handler waits for the process `at`.
    fn is_asked(&self, at: Handle) -> bool {
        self.table().slot(at.index).is_some_and(|slot| {
            let mailbox = slot.0.lock();
            let queue = mailbox.queue.as_ref();
            let is_asked = queue.is_some_and(|queue| queue.has_ask(&ReplyTo::is_for_handler));
            mailbox.generation == at.generation && (is_asked || mailbox.waiters.held() > 0)
        })
    }
}

impl Search {
    /// Logs the circle that this search has found.
    fn log(&self) {
        let path = self.path.iter().chain(self.path.first());
        let circle: Vec<String> = path.map(|(upid, _)| upid.to_string()).collect();
        let circle = circle.join(" -> ");
        tracing::warn!(%circle, "deadlock: each of these processes waits for the next one");
    }

    /// Returns the process with which the search began, if it is on this node.
    fn origin(&self, node: &Node) -> Option<Handle> {
        let is_here = self.node == node.incarnation();
        is_here.then(|| Handle::unpack(self.process)).flatten()
    }
}
