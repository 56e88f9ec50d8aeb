//! The terms of an ask: its deadline, and tags for the crate `entities`.
//!
//! Terms wrap the [`ReplyTo`] of the ask, so messages without terms are no larger and no slower. They are
//! removed when the ask leaves the mailbox, or is sent to another node.

use std::cell::Cell;
use std::num::NonZeroU8;
use std::time::Duration;

use tokio::time::Instant;

use crate::ask::AskError;
use crate::asker::{Asker, ReplyTo};
use crate::node::Node;

/// Size of the terms after a message on the wire: the remaining milliseconds, and flags.
const TRAILER: usize = 5;
/// Number of milliseconds that stands for an ask without a deadline.
const UNLIMITED: u32 = u32::MAX;
/// Flags of the trailer.
const HAS_REQUEST: u8 = 1;
const CONTINUES: u8 = 2;
const NEEDS_JSON: u8 = 4;
/// Position of [`Tags::reply_room`] in the remaining bits, which releases up to 0.1.7 ignore.
const ROOM_SHIFT: u8 = 3;
/// Precedes the id of a request, in front of its message. MessagePack never uses this byte, so nodes of
/// earlier releases reject the message instead of handling it without its id.
const REQUEST: u8 = 0xc1;

thread_local! {
    /// Tags of the ask that is being passed to its handler on this thread.
    static TAGS: Cell<Tags> = const { Cell::new(Tags::NONE) };
    /// Deadline of this ask.
    static UNTIL: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Properties of an ask that its receiver reads with [`take_tags`].
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tags {
    /// Id of a request that must be handled once. `None`: the ask is handled each time it arrives.
    pub request: Option<u128>,
    /// True if work in progress depends on the ask, so that a receiver that is stopping should handle it.
    pub continues: bool,
    /// True if the asker only writes the reply as JSON, and so accepts [`AskError::JsonReply`] in its place.
    pub needs_json: bool,
    /// Binary logarithm of the bytes that the asker has reserved for the reply, at most 31. `None`: it takes any reply,
    /// and does not get [`AskError::NeedsRoom`].
    pub reply_room: Option<NonZeroU8>,
}

impl Tags {
    /// The tags of an ordinary ask.
    pub const NONE: Tags =
        Tags { request: None, continues: false, needs_json: false, reply_room: None };
}

/// Returns the tags of the ask that is being handled. Only the first call of its handler returns them.
#[doc(hidden)]
#[must_use]
pub fn take_tags() -> Tags {
    TAGS.replace(Tags::NONE)
}

/// Returns the deadline of the ask that is being handled, for a receiver that begins its work later. `None`: the
/// message has no deadline.
#[doc(hidden)]
#[must_use]
pub fn current_deadline() -> Option<Instant> {
    UNTIL.get()
}

/// Makes the terms of an ask available to its handler until it is dropped.
pub(crate) struct Admitted(());

impl Drop for Admitted {
    fn drop(&mut self) {
        TAGS.set(Tags::NONE);
        UNTIL.set(None);
    }
}

/// An asker with the terms of its ask.
pub(crate) struct Terms {
    pub(crate) reply: ReplyTo,
    /// Time after which the ask is not begun. `None`: no deadline.
    until: Option<Instant>,
    tags: Tags,
}

impl ReplyTo {
    /// Adds terms. The ask expires `within` this time from now.
    pub(crate) fn with_terms(self, within: Duration, tags: Tags) -> ReplyTo {
        self.until(Instant::now().checked_add(within), tags)
    }

    /// Adds terms. `None`: the ask does not expire.
    pub(crate) fn until(self, until: Option<Instant>, tags: Tags) -> ReplyTo {
        let reply = self;
        ReplyTo(Asker::Terms(Box::new(Terms { reply, until, tags })))
    }

    #[inline]
    pub(crate) fn terms(&self) -> Option<&Terms> {
        match &self.0 {
            Asker::Terms(terms) => Some(terms),
            _ => None,
        }
    }

    #[inline]
    pub(crate) fn without_terms(self) -> ReplyTo {
        match self.0 {
            Asker::Terms(terms) => terms.reply,
            _ => self,
        }
    }

    /// Replaces the asker, and keeps its terms.
    pub(crate) fn map_asker(self, map: impl FnOnce(ReplyTo) -> ReplyTo) -> ReplyTo {
        match self.0 {
            Asker::Terms(terms) => map(terms.reply).until(terms.until, terms.tags),
            _ => map(self),
        }
    }

    /// Adds the terms that [`Terms::write`] has put around a message. Returns the message.
    pub(crate) fn with_terms_of(self, body: &[u8]) -> (ReplyTo, &[u8]) {
        let Some((mut body, &[a, b, c, d, flags])) = body.split_last_chunk::<TRAILER>() else {
            return (self, body);
        };
        let mut tags = Tags::NONE;
        tags.continues = flags & CONTINUES != 0;
        tags.needs_json = flags & NEEDS_JSON != 0;
        tags.reply_room = NonZeroU8::new(flags >> ROOM_SHIFT);
        if flags & HAS_REQUEST != 0
            && let Some((request, rest)) = body.get(1..).and_then(<[u8]>::split_first_chunk)
        {
            (tags.request, body) = (Some(u128::from_le_bytes(*request)), rest);
        }
        let reply = match u32::from_le_bytes([a, b, c, d]) {
            UNLIMITED => self.until(None, tags),
            ms => self.with_terms(Duration::from_millis(ms.into()), tags),
        };
        (reply, body)
    }
}

/// Called before a message is passed to its handler. Removes the terms of an ask. Returns `None` if the ask
/// has expired: it has then failed, and must not be handled.
pub(crate) fn admit(reply: &mut Option<ReplyTo>, node: &Node) -> Option<Admitted> {
    let (mut tags, mut until) = (Tags::NONE, None);
    if let Some(ReplyTo(Asker::Terms(terms))) = reply.take_if(|reply| reply.terms().is_some()) {
        if terms.is_expired() {
            terms.reply.fail(AskError::Timeout, node);
            return None;
        }
        (*reply, tags, until) = (Some(terms.reply), terms.tags, terms.until);
    }
    TAGS.set(tags);
    UNTIL.set(until);
    Some(Admitted(()))
}

impl Terms {
    /// Returns true after the deadline. A local task must also have stopped waiting, because in tests it may use
    /// another clock than the receiver.
    fn is_expired(&self) -> bool {
        let is_awaited = match &self.reply.0 {
            Asker::Task(sender) | Asker::Receipt(sender) => !sender.is_closed(),
            _ => false,
        };
        !is_awaited && self.until.is_some_and(|until| Instant::now() >= until)
    }

    /// Appends the message that `write` encodes, with these terms. Nodes of earlier releases ignore the bytes
    /// after a message.
    pub(crate) fn write(&self, bytes: &mut Vec<u8>, write: &dyn Fn(&mut Vec<u8>) -> bool) -> bool {
        self::write(self.until, self.tags, bytes, write)
    }
}

/// See [`Terms::write`].
#[inline]
pub(crate) fn write(
    until: Option<Instant>,
    tags: Tags,
    bytes: &mut Vec<u8>,
    write: &dyn Fn(&mut Vec<u8>) -> bool,
) -> bool {
    let mut flags = if tags.continues { CONTINUES } else { 0 };
    flags |= if tags.needs_json { NEEDS_JSON } else { 0 };
    flags |= tags.reply_room.map_or(0, NonZeroU8::get) << ROOM_SHIFT;
    if let Some(request) = tags.request {
        flags |= HAS_REQUEST;
        bytes.push(REQUEST);
        bytes.extend_from_slice(&request.to_le_bytes());
    }
    let is_written = write(bytes);
    let left = |until: Instant| until.saturating_duration_since(Instant::now());
    // Rounded up, so that the receiver never gives up before the asker.
    let ms = until.map(|until| left(until).as_millis() + 1);
    let ms = ms.and_then(|ms| u32::try_from(ms).ok());
    bytes.extend_from_slice(&ms.unwrap_or(UNLIMITED).to_le_bytes());
    bytes.push(flags);
    is_written
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn asker() -> ReplyTo {
        ReplyTo(Asker::Task(tokio::sync::oneshot::channel().0))
    }

    #[test]
    fn terms_do_not_enlarge_the_entries_of_a_mailbox() {
        assert!(size_of::<Option<ReplyTo>>() <= 24);
    }

    #[test]
    fn earlier_releases_ignore_a_deadline_and_reject_a_request_id() {
        let message = BTreeMap::from([("by".to_owned(), 7_u8)]);
        for request in [None, Some(u128::MAX - 5)] {
            let (continues, needs_json) = (true, request.is_some());
            let (tags, mut body) = (
                Tags {
                    request,
                    continues,
                    needs_json,
                    reply_room: request.and(NonZeroU8::new(31)),
                },
                Vec::new(),
            );
            let sent = asker().with_terms(Duration::from_secs(60), tags);
            let write = |bytes: &mut Vec<u8>| crate::body::encode(&message, bytes);
            assert!(sent.terms().is_some_and(|it| it.write(&mut body, &write)));

            let earlier = crate::decode::<BTreeMap<String, u8>>(&body).ok();
            assert_eq!(earlier, request.is_none().then(|| message.clone()));
            let (received, body) = asker().with_terms_of(&body);
            assert_eq!(crate::decode(body).ok(), Some(message.clone()));
            let terms = received.terms().expect("the ask has terms");
            assert!(terms.tags == tags && !terms.is_expired());
        }
    }
}
