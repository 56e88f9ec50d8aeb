//! The message queue of a process, typed by its protocol.
//!
//! Messages are stored in the queue by value. Code that does not know the protocol (system
//! messages, transport, workers) uses [`AnyQueue`].

use std::any::TypeId;
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::asker::{Outcome, ReplyTo};
use crate::envelope::{Envelope, Sender, System};
use crate::protocol::MessageTable;
use crate::raw::{HasType, Ring, cast_box, cast_mut};
use crate::worker::panic_text;

/// Maximum capacity of an empty queue, in bytes. A burst may use more, which is freed afterwards.
const KEEP_BYTES: usize = 1 << 20;
/// Maximum capacity of [`CapacityClass::Large`], in bytes.
const LARGE_BYTES: usize = 64 << 10;
/// Maximum capacity of [`CapacityClass::Small`], in bytes.
const SMALL_BYTES: usize = 1 << 10;

/// Size class of the memory that an empty queue keeps.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) enum CapacityClass {
    /// No capacity: the next message allocates.
    #[default]
    Zero,
    /// Up to 1 KiB.
    Small,
    /// Up to 64 KiB.
    Large,
    /// Up to 1 MiB.
    Huge,
}

/// The queued messages of a process that speaks `P`.
pub(crate) struct MessageQueue<P: MessageTable> {
    pub(crate) envelopes: Ring<Envelope<P>>,
    /// Receives new messages while the process handles this queue. Created on first use.
    spare: Option<Box<MessageQueue<P>>>,
}

/// A message that was not delivered, for reporting it.
pub(crate) struct Refused {
    pub(crate) from: Sender,
    /// Name of the message.
    pub(crate) message: &'static str,
    /// Set if it is an ask, which must fail.
    pub(crate) reply: Option<ReplyTo>,
    _content: Unhandled,
}

/// A message that is never handled. Its destructor may send messages, so do not drop it while a mailbox is locked.
/// The destructor may also panic, which must not end the worker or connection that drops it.
struct Unhandled(Option<Box<dyn Send>>);

impl Unhandled {
    fn new(message: impl Send + 'static) -> Unhandled {
        Unhandled(Some(Box::new(message)))
    }
}

impl Drop for Unhandled {
    fn drop(&mut self) {
        let message = self.0.take();
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| drop(message))) {
            let panic = panic_text(&*panic);
            tracing::error!(%panic, "the destructor of an unhandled message panicked");
        }
    }
}

/// State of a message queue after a turn.
#[repr(u8)] // a separate tag takes fewer instructions to match
pub(crate) enum Finished {
    /// There are messages left.
    More,
    /// The queue is empty and keeps this capacity.
    Empty(CapacityClass),
    /// An `async` handler is in progress, and the messages wait for it.
    Awaiting,
}

/// The messages that a process handles in its turn: its whole queue, so that they are read in their
/// place. The mailbox has another queue meanwhile, if it needs one.
pub(crate) struct TurnMessages<P: MessageTable>(Option<Box<MessageQueue<P>>>);

impl<P: MessageTable> TurnMessages<P> {
    /// Takes the messages out of a mailbox. Must be followed by [`finish`](TurnMessages::finish).
    #[inline]
    pub(crate) fn begin(mailbox: &mut Option<Box<dyn AnyQueue>>) -> TurnMessages<P> {
        let mut queue = mailbox.take().and_then(cast_box::<MessageQueue<P>, _>);
        if let Some(spare) = queue.as_mut().and_then(|queue| queue.spare.take()) {
            *mailbox = Some(spare);
        }
        TurnMessages(queue)
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.0.as_ref().map_or(0, |queue| queue.envelopes.len())
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    pub(crate) fn next(&mut self) -> Option<Envelope<P>> {
        self.0.as_mut()?.envelopes.pop_front()
    }

    /// Makes `envelope` the next one, in place of one that was taken.
    pub(crate) fn put_back(&mut self, envelope: Envelope<P>) {
        if let Some(queue) = &mut self.0 {
            queue.envelopes.push_front(envelope);
        }
    }

    /// Puts the remaining messages back after a turn, in front of newer ones.
    #[inline]
    pub(crate) fn finish(self, mailbox: &mut Option<Box<dyn AnyQueue>>) -> Finished {
        let mut queue = self.0;
        if mailbox.is_some()
            && let Some(since) = mailbox.take().and_then(cast_box::<MessageQueue<P>, _>)
        {
            queue = Some(match queue {
                Some(queue) => queue.joined(since),
                None => since,
            });
        }
        let Some(mut queue) = queue else { return Finished::Empty(CapacityClass::Zero) };
        let mut finished = Finished::More;
        if queue.envelopes.is_empty() {
            queue.envelopes.rewind();
            let is_small = queue.bytes() <= SMALL_BYTES;
            finished =
                Finished::Empty(if is_small { CapacityClass::Small } else { queue.recycle() });
        }
        debug_assert!(mailbox.is_none());
        std::mem::forget(mailbox.replace(queue)); // the old value is `None`: skip its drop check
        finished
    }
}

/// A message queue of any protocol.
pub(crate) trait AnyQueue: HasType + Send {
    fn len(&self) -> usize;
    /// Returns the bytes that the largest message takes in the queue.
    fn message_bytes(&self) -> usize;
    /// Adds a system message. A stop goes to the front.
    fn system(&mut self, envelope: System);
    /// Adds the answer to an ask. Like [`system`](AnyQueue::system), but constructs the message in
    /// place.
    fn answer(&mut self, number: u64, outcome: Outcome);
    /// Moves up to `most` messages from the front of `from`, which must have the same protocol.
    fn append(&mut self, from: &mut dyn AnyQueue, most: usize);
    /// Removes all messages, and passes them to `each`.
    fn refuse_all(&mut self, each: &mut dyn FnMut(Refused));
    /// Removes only asks for which `which` returns true, like [`refuse_all`](AnyQueue::refuse_all). Ignores those
    /// of processes that handle other messages meanwhile.
    fn refuse_asks(&mut self, which: &dyn Fn(&ReplyTo) -> bool, each: &mut dyn FnMut(Refused));
    /// Returns true if [`refuse_asks`](AnyQueue::refuse_asks) would remove an ask.
    fn has_ask(&self, which: &dyn Fn(&ReplyTo) -> bool) -> bool;
    /// Drops system messages, which are meant for one process and not for its successor.
    fn forget_system(&mut self);
    /// Removes the oldest message to make room. Returns `None` if only system messages are queued.
    fn refuse_oldest(&mut self) -> Option<Refused>;
    /// Returns the size class of the allocated capacity.
    fn room(&self) -> CapacityClass;
    fn protocol(&self) -> TypeId;
    /// Returns the names of the first `most` messages.
    fn waiting(&self, most: usize) -> Vec<&'static str>;
}

/// Downcasts a queue to protocol `P`.
#[inline]
pub(crate) fn typed<P: MessageTable>(queue: &mut dyn AnyQueue) -> Option<&mut MessageQueue<P>> {
    cast_mut(queue)
}

impl<P: MessageTable> MessageQueue<P> {
    /// Creates a queue with room for one message, which is all that most idle processes ever need
    /// at a time.
    pub(crate) fn for_one() -> MessageQueue<P> {
        MessageQueue { envelopes: Ring::with_capacity(1), spare: None }
    }

    /// Takes the empty spare queue, or creates one.
    pub(crate) fn take_spare(&mut self) -> Box<Self> {
        let spare = self.spare.take();
        spare.unwrap_or_else(|| Box::new(MessageQueue::for_one()))
    }

    /// Puts this queue in front of the one in a mailbox. [`TurnMessages::begin`] then takes
    /// only this one.
    pub(crate) fn put_in_front(mut self: Box<Self>, mailbox: &mut Option<Box<dyn AnyQueue>>) {
        self.spare = mailbox.take().and_then(cast_box);
        *mailbox = Some(self);
    }

    /// Frees the capacity after a burst if it is large.
    #[cold]
    #[inline(never)]
    fn recycle(&mut self) -> CapacityClass {
        if self.bytes() > KEEP_BYTES {
            *self = MessageQueue::for_one();
        }
        self.room()
    }

    /// Combines two queues in order and keeps the emptied one as a spare.
    #[inline]
    fn joined(mut self: Box<Self>, mut since: Box<Self>) -> Box<Self> {
        if !self.envelopes.is_empty() {
            return self.extended(since);
        }
        if since.envelopes.is_empty() {
            // The next message goes to the queue that was just read, which is in the cache.
            self.spare = Some(since);
            return self;
        }
        self.envelopes.rewind();
        since.spare = Some(self);
        since
    }

    /// Like [`joined`](MessageQueue::joined), if this queue has messages left.
    #[inline(never)]
    fn extended(mut self: Box<Self>, mut since: Box<Self>) -> Box<Self> {
        let stop = match since.envelopes.front() {
            Some(Envelope::System(System::Stop(_))) => since.envelopes.pop_front(),
            _ => None,
        };
        self.envelopes.append(&mut since.envelopes);
        if let Some(stop) = stop {
            self.envelopes.push_front(stop);
        }
        self.spare = Some(since);
        self
    }

    /// Keeps the messages that `keep` returns, in their order. Uses `pop_front` and `push_back`
    /// instead of `retain` because they are already compiled for each protocol.
    fn retain(&mut self, keep: &mut dyn FnMut(Envelope<P>) -> Option<Envelope<P>>) {
        for _ in 0..self.envelopes.len() {
            if let Some(envelope) = self.envelopes.pop_front().and_then(&mut *keep) {
                self.envelopes.push_back(envelope);
            }
        }
    }

    #[inline]
    fn bytes(&self) -> usize {
        let spare = self.spare.as_ref().map_or(0, |spare| spare.envelopes.capacity());
        (self.envelopes.capacity() + spare) * size_of::<Envelope<P>>()
    }
}

impl<P: MessageTable> AnyQueue for MessageQueue<P> {
    fn len(&self) -> usize {
        self.envelopes.len()
    }

    fn system(&mut self, envelope: System) {
        match envelope {
            System::Stop(_) => self.envelopes.push_front(Envelope::System(envelope)),
            System::Callback(_) | System::Reply { .. } | System::Exited(_) | System::Call(_) => {
                self.envelopes.push_back(Envelope::System(envelope));
            }
            #[cfg(feature = "http")]
            System::Http(_) => self.envelopes.push_back(Envelope::System(envelope)),
        }
    }

    fn answer(&mut self, number: u64, outcome: Outcome) {
        self.envelopes.push_with(move || Envelope::System(System::Reply { number, outcome }));
    }

    fn append(&mut self, from: &mut dyn AnyQueue, most: usize) {
        let Some(from) = typed::<P>(from) else { return };
        if most >= from.envelopes.len() {
            return self.envelopes.append(&mut from.envelopes);
        }
        for envelope in (0..most).map_while(|_| from.envelopes.pop_front()) {
            self.envelopes.push_back(envelope);
        }
    }

    fn refuse_all(&mut self, each: &mut dyn FnMut(Refused)) {
        while let Some(envelope) = self.envelopes.pop_front() {
            if let Some(refused) = refused(envelope) {
                each(refused);
            }
        }
    }

    fn refuse_asks(&mut self, which: &dyn Fn(&ReplyTo) -> bool, each: &mut dyn FnMut(Refused)) {
        self.retain(&mut |envelope| match envelope.reply().is_some_and(which) {
            true => {
                if let Some(refused) = refused(envelope) {
                    each(refused);
                }
                None
            }
            false => Some(envelope),
        });
    }

    fn has_ask(&self, which: &dyn Fn(&ReplyTo) -> bool) -> bool {
        let mut asks = self.envelopes.iter().filter_map(Envelope::reply);
        asks.any(which)
    }

    fn forget_system(&mut self) {
        self.retain(&mut |envelope| envelope.is_message().then_some(envelope));
    }

    fn refuse_oldest(&mut self) -> Option<Refused> {
        for before in 0..self.envelopes.len() {
            match self.envelopes.pop_front()? {
                system if !system.is_message() => self.envelopes.push_back(system),
                message => {
                    for _ in 0..before {
                        let system = self.envelopes.pop_back()?;
                        self.envelopes.push_front(system);
                    }
                    return refused(message);
                }
            }
        }
        None
    }

    #[inline]
    fn room(&self) -> CapacityClass {
        match self.bytes() {
            0 => CapacityClass::Zero,
            1..=SMALL_BYTES => CapacityClass::Small,
            bytes if bytes <= LARGE_BYTES => CapacityClass::Large,
            _ => CapacityClass::Huge,
        }
    }

    fn message_bytes(&self) -> usize {
        size_of::<Envelope<P>>() + P::MESSAGES.iter().map(|it| it.boxed_bytes).max().unwrap_or(0)
    }

    fn protocol(&self) -> TypeId {
        TypeId::of::<P>()
    }

    fn waiting(&self, most: usize) -> Vec<&'static str> {
        self.envelopes.iter().take(most).map(Envelope::name).collect()
    }
}

/// Returns the report of a rejected message. Drops system messages, and returns `None` for them.
pub(crate) fn refused<P: MessageTable>(envelope: Envelope<P>) -> Option<Refused> {
    match envelope.open() {
        Ok((from, message, reply)) => Some(Refused {
            from,
            message: P::name_of(&message),
            reply,
            _content: Unhandled::new(message),
        }),
        Err(system) => refused_system(system),
    }
}

fn refused_system(system: System) -> Option<Refused> {
    let System::Call(call) = system else {
        drop(Unhandled::new(system));
        return None;
    };
    let _content = Unhandled::new(call.content);
    Some(Refused { from: call.from, message: call.name, reply: Some(call.reply), _content })
}
