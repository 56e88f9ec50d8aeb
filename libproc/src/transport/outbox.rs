//! The outbox of a peer: encoded frames that wait to be sent. Ordered frames are kept in chunks,
//! control frames separately, because they overtake them.

mod broadcast;
mod calls;
mod urgent;

use std::collections::VecDeque;

use super::encode::{Unfit, Write, begin, failure, finish, plain};
use super::frame::{ADDRESS, HEAD, Kind, LENGTH, NO_SENDER, WINDOW};
use super::numbers::Numbers;
use crate::ask::AskError;
use crate::body;
use crate::deadlock::Search;
use crate::link::ExitReason;
use crate::pid::Upid;
use crate::trace::{self, TraceContext};

/// Size at which a chunk of ordered frames is closed, in bytes. One write sends one chunk, and a
/// heartbeat waits for at most one.
pub(super) const CHUNK: usize = 64 << 10;
/// Maximum number of written chunks kept for reuse.
const SPARE_CHUNKS: usize = 8;
/// Maximum queued bytes at which asks of the peer are still handled, even if the outbox allows more.
/// The peer causes answers, and may not read them.
const ANSWERS_MAX: usize = 16 << 20;
/// Maximum size of an answer, in bytes, that counts like an error in a full outbox.
const SMALL_REPLY: usize = 1 << 10;
/// Maximum unsent bytes of frames that cannot be refused. Beyond it, ordered frames of the peer are
/// not processed, because they cause more such frames.
const OWED_MAX: usize = 4 << 20;
/// Hard limit for the same bytes. Beyond it, a link request of the peer ends the connection. Link
/// requests are processed even while the peer does not read, because it may resume.
const OWED_HARD_MAX: usize = 16 << 20;
/// Maximum length of a panic message that is sent, in characters.
const PANIC_TEXT_MAX: usize = 1000;

pub(crate) struct Outbox {
    chunks: VecDeque<Chunk>,
    spare: Vec<Vec<u8>>,
    /// Bytes of ordered frames that are queued or being written.
    queued: usize,
    /// Bytes being written.
    writing: usize,
    /// Remaining bytes after a partial write.
    rest: Vec<u8>,
    control: Vec<u8>,
    /// Pings and pongs. They overtake all other frames.
    beats: Vec<u8>,
    /// Queued bytes that could not be refused: errors, exits, small answers.
    owed: usize,
    /// Bytes of ordered frames passed to the writer, and bytes acknowledged by the peer.
    sent: u64,
    consumed: u64,
    numbers: Numbers,
    /// High-water mark for ordered frames, in bytes. Beyond it, messages are refused.
    high_water: usize,
    /// Bytes that the frames `Many` from before the handshake would have as single frames.
    expansion: usize,
}

/// A chunk of ordered frames.
#[derive(Default)]
struct Chunk {
    bytes: Vec<u8>,
    messages: u64,
    owed: usize,
}

/// Why a frame was not accepted.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Refused {
    /// Too many bytes are queued.
    Busy,
    /// The peer holds back too many messages for this process.
    Paused,
    TooLarge,
    /// The `Serialize` implementation of the message has failed or panicked.
    Unencodable,
}

impl From<Unfit> for Refused {
    fn from(unfit: Unfit) -> Refused {
        match unfit {
            Unfit::TooLarge => Refused::TooLarge,
            Unfit::Unencodable => Refused::Unencodable,
        }
    }
}

impl Outbox {
    /// Creates an outbox that refuses messages while more than `high_water` bytes are queued.
    pub(crate) fn new(high_water: usize) -> Outbox {
        Outbox {
            chunks: VecDeque::new(),
            spare: Vec::new(),
            queued: 0,
            writing: 0,
            rest: Vec::new(),
            control: Vec::new(),
            beats: Vec::new(),
            owed: 0,
            sent: 0,
            consumed: 0,
            numbers: Numbers::default(),
            high_water,
            expansion: 0,
        }
    }

    /// Returns true if everything was written.
    pub(crate) fn is_empty(&self) -> bool {
        self.queued == 0 && self.rest.is_empty() && self.control.is_empty() && self.beats.is_empty()
    }

    /// Returns true if the first chunk is complete, so that it can be written.
    #[inline]
    pub(crate) fn has_full_chunk(&self) -> bool {
        let full = |chunk: &Chunk| chunk.bytes.len() >= CHUNK;
        let is_complete = self.chunks.len() > 1 || self.chunks.front().is_some_and(full);
        is_complete && self.rest.is_empty()
    }

    /// Returns true if messages are refused.
    pub(crate) fn is_busy(&self) -> bool {
        self.queued > self.high_water
    }

    /// Returns true if senders that can wait should do so. They use at most half of the queue, so that those
    /// that cannot wait find room. More than one window would not be sent sooner.
    pub(crate) fn is_crowded(&self) -> bool {
        self.queued > WINDOW.min(self.high_water / 2)
    }

    /// Returns true if asks of the peer are refused.
    pub(crate) fn is_unread(&self) -> bool {
        self.queued > self.high_water.min(ANSWERS_MAX)
    }

    /// Returns true if the peer must not cause further frames.
    pub(crate) fn is_overfull(&self) -> bool {
        self.owed > OWED_MAX
    }

    /// Returns true if the peer exceeds the hard limit.
    pub(crate) fn exceeds_hard_limit(&self) -> bool {
        self.owed > OWED_HARD_MAX
    }

    /// Returns true if the window allows further ordered frames.
    fn is_open(&self) -> bool {
        self.sent - self.consumed < WINDOW as u64
    }

    /// Returns true if there are frames that may be sent.
    pub(crate) fn has_next(&self) -> bool {
        let ordered = self.is_open() && !self.chunks.is_empty();
        ordered || !self.rest.is_empty() || !self.control.is_empty() || !self.beats.is_empty()
    }

    /// Returns the number of queued messages, without those being written.
    pub(crate) fn messages(&self) -> u64 {
        self.chunks.iter().map(|chunk| chunk.messages).sum()
    }

    /// Returns the queued chunks, without those being written, and the numbers they use.
    pub(super) fn unsent(&self) -> (impl DoubleEndedIterator<Item = &[u8]>, &Numbers) {
        let chunks = self.chunks.iter().map(|chunk| &chunk.bytes[..]);
        (chunks, &self.numbers)
    }

    /// Returns the bytes of ordered frames that are queued.
    pub(crate) fn queued(&self) -> usize {
        self.queued
    }

    /// Takes back the buffer that [`next`](Outbox::next) returned, after it was written. Returns
    /// true if the outbox is no longer [crowded](Outbox::is_crowded): a waiting sender must be woken.
    #[must_use = "senders wait until they are notified"]
    pub(crate) fn wrote(&mut self, spent: Vec<u8>) -> bool {
        let was_crowded = self.is_crowded();
        self.keep(spent);
        if self.rest.is_empty() {
            self.queued -= self.writing;
            self.writing = 0;
        }
        was_crowded && !self.is_crowded()
    }

    /// Takes back the buffer that [`next`](Outbox::next) returned, after its first `count` bytes
    /// were written.
    pub(crate) fn wrote_part(&mut self, mut bytes: Vec<u8>, count: usize) {
        bytes.drain(..count);
        self.rest = bytes;
    }

    /// Returns the next bytes to write, if any may be sent. Must be followed by
    /// [`wrote`](Outbox::wrote).
    pub(crate) fn next(&mut self) -> Option<Vec<u8>> {
        if !self.rest.is_empty() {
            return Some(std::mem::take(&mut self.rest));
        }
        if !self.beats.is_empty() || !self.control.is_empty() {
            self.owed = self.owed.saturating_sub(self.control.len());
            let mut first = std::mem::take(&mut self.beats);
            first.append(&mut self.control);
            return Some(first);
        }
        if !self.is_open() {
            return None;
        }
        let chunk = self.chunks.pop_front()?;
        self.owed = self.owed.saturating_sub(chunk.owed);
        self.writing = chunk.bytes.len();
        self.sent += chunk.bytes.len() as u64;
        Some(chunk.bytes)
    }

    fn keep(&mut self, mut spent: Vec<u8>) {
        let useful = (1..=2 * CHUNK).contains(&spent.capacity());
        if useful && self.spare.len() < SPARE_CHUNKS {
            spent.clear();
            self.spare.push(spent);
        }
    }

    /// Frees the spare chunks.
    pub(crate) fn trim(&mut self) {
        self.spare = Vec::new();
    }

    /// Returns the bytes of ordered frames that were sent, but not acknowledged.
    pub(crate) fn unacknowledged(&self) -> u64 {
        self.sent - self.consumed
    }

    /// Handles an acknowledgement of ordered frames. Returns false if it is impossible.
    pub(crate) fn consumed(&mut self, consumed: u64) -> bool {
        let possible = (self.consumed..=self.sent).contains(&consumed);
        if possible {
            self.consumed = consumed;
        }
        possible
    }

    /// Adds a message, and returns its header. With a `number`, it expects an answer.
    pub(crate) fn message(
        &mut self,
        to: &Upid,
        from: Option<&Upid>,
        (name, write): (&'static str, Write<'_>),
        number: Option<u64>,
    ) -> Result<[u8; ADDRESS], Refused> {
        if self.is_busy() {
            return Err(Refused::Busy);
        }
        self.add_message(to, from, (name, write), number, trace::outgoing())
    }

    /// Like [`message`](Outbox::message), also if the outbox is full.
    #[inline(always)]
    pub(super) fn add_message(
        &mut self,
        to: &Upid,
        from: Option<&Upid>,
        (name, write): (&'static str, Write<'_>),
        number: Option<u64>,
        trace: Option<TraceContext>,
    ) -> Result<[u8; ADDRESS], Refused> {
        let address = self.header(to, from, name);
        if let Some(context) = trace {
            self.trace(context);
        }
        let chunk = self.chunk();
        let start = chunk.bytes.len();
        let mut head = [0; HEAD + ADDRESS];
        head[LENGTH] = if number.is_some() { Kind::Ask as u8 } else { Kind::Tell as u8 };
        head[HEAD..].copy_from_slice(&address);
        chunk.bytes.extend_from_slice(&head);
        if let Some(number) = number {
            chunk.bytes.extend_from_slice(&number.to_le_bytes());
        }
        let length = finish(&mut chunk.bytes, start, write)?;
        chunk.messages += 1;
        self.queued += length;
        Ok(address)
    }

    /// Adds messages that were encoded elsewhere, with a current [header](Outbox::header). Leaves an
    /// empty buffer.
    pub(super) fn append(&mut self, bytes: &mut Vec<u8>, messages: u64) {
        self.queued += bytes.len();
        let last = self.chunks.back_mut();
        if let Some(last) = last.filter(|last| last.bytes.len() + bytes.len() <= CHUNK) {
            last.bytes.append(bytes);
            last.messages += messages;
            return;
        }
        let empty = self.spare.pop().unwrap_or_default();
        self.chunks.push_back(Chunk { bytes: std::mem::replace(bytes, empty), messages, owed: 0 });
    }

    /// Returns the header of a message. Adds frames that define its numbers, if they are new.
    #[inline]
    pub(super) fn header(
        &mut self,
        to: &Upid,
        from: Option<&Upid>,
        name: &'static str,
    ) -> [u8; ADDRESS] {
        match self.numbers.last_header(to, from, name) {
            Some(header) => header,
            None => self.new_header(to, from, name),
        }
    }

    fn new_header(&mut self, to: &Upid, from: Option<&Upid>, name: &'static str) -> [u8; ADDRESS] {
        if self.numbers.is_full() {
            self.numbers = Numbers::default();
            self.text(Kind::Forget, "");
        }
        let (to_number, new) = self.numbers.to(to);
        if new {
            self.text(Kind::To, to.id());
        }
        let from_number = match from.map(|from| (from, self.numbers.from(from))) {
            Some((from, (number, new))) => {
                if new {
                    self.text(Kind::From, from.id());
                }
                number
            }
            None => NO_SENDER,
        };
        let (name_number, new) = self.numbers.name(name);
        if new {
            self.text(Kind::Name, name);
        }
        let numbers = (to_number, from_number, name_number);
        self.numbers.remember(from, name, numbers)
    }

    /// Adds the trace of the next message.
    #[cold]
    fn trace(&mut self, context: TraceContext) {
        let chunk = self.chunk();
        begin(&mut chunk.bytes, Kind::Trace);
        let start = chunk.bytes.len() - HEAD;
        chunk.bytes.extend_from_slice(&context.to_bytes());
        let length = chunk.bytes.len() - start;
        let said = ((length - LENGTH) as u32).to_le_bytes();
        chunk.bytes[start..start + LENGTH].copy_from_slice(&said);
        self.queued += length;
    }

    /// Adds the answer to an ask, also if the outbox is full. Returns true if it was full and the answer is large: asks
    /// that are already in mailboxes must then be refused too.
    pub(super) fn reply(&mut self, number: u64, write: Write<'_>) -> Result<bool, Unfit> {
        self.answer(Kind::Reply, number, write)
    }

    /// Like [`reply`](Outbox::reply), for an [`AskError::JsonReply`], which can be as large as any answer.
    pub(super) fn json_reply(&mut self, number: u64, json: &AskError) -> Result<bool, Unfit> {
        self.answer(Kind::Failed, number, &|bytes| crate::body::encode(json, bytes))
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    fn answer(&mut self, kind: Kind, number: u64, write: Write<'_>) -> Result<bool, Unfit> {
        let busy = self.is_unread();
        let chunk = self.chunk();
        let start = chunk.bytes.len();
        begin(&mut chunk.bytes, kind);
        chunk.bytes.extend_from_slice(&number.to_le_bytes());
        let length = finish(&mut chunk.bytes, start, write)?;
        if busy && length <= SMALL_REPLY {
            chunk.owed += length;
            self.owed += length;
        }
        self.queued += length;
        Ok(busy && length > SMALL_REPLY)
    }

    /// Adds the error of an ask, ordered after what its process sent before.
    pub(crate) fn failed(&mut self, number: u64, error: &AskError) {
        let chunk = self.chunk();
        let length = failure(&mut chunk.bytes, Kind::Failed, number, error);
        chunk.owed += length;
        self.owed += length;
        self.queued += length;
    }

    /// Adds the error of an ask as a control frame.
    pub(crate) fn refused(&mut self, number: u64, error: &AskError) {
        self.owed += failure(&mut self.control, Kind::Refused, number, error);
    }

    pub(crate) fn exited(&mut self, id: &str, reason: &ExitReason) {
        let text: ExitReason = match reason {
            ExitReason::Panicked(text) => {
                ExitReason::Panicked(text.chars().take(PANIC_TEXT_MAX).collect())
            }
            ExitReason::Failed(why) => ExitReason::Failed(why.chars().take(1000).collect()),
            ExitReason::Stopped
            | ExitReason::NoProcess
            | ExitReason::Disconnected
            | ExitReason::Unreachable
            | ExitReason::Denied(_) => reason.clone(),
        };
        let chunk = self.chunk();
        let start = chunk.bytes.len();
        begin(&mut chunk.bytes, Kind::Exited);
        // Never too large: its only text was truncated above.
        let length = finish(&mut chunk.bytes, start, &|bytes| body::encode(&(id, &text), bytes))
            .unwrap_or(0);
        chunk.owed += length;
        self.owed += length;
        self.queued += length;
    }

    pub(crate) fn link(&mut self, id: &str) {
        plain(&mut self.control, Kind::Link, id.as_bytes());
    }

    pub(crate) fn unlink(&mut self, id: &str) {
        plain(&mut self.control, Kind::Unlink, id.as_bytes());
    }

    /// Asks the peer to send no messages to the process `id`, or to continue.
    pub(crate) fn pause(&mut self, id: &str, paused: bool) {
        let kind = if paused { Kind::Pause } else { Kind::Resume };
        plain(&mut self.control, kind, id.as_bytes());
    }

    /// Acknowledges ordered frames of the peer.
    pub(crate) fn acknowledge(&mut self, bytes: u64) {
        plain(&mut self.control, Kind::Consumed, &bytes.to_le_bytes());
    }

    /// Adds a ping or a pong.
    pub(crate) fn beat(&mut self, kind: Kind) {
        // One of each kind is enough.
        let waits = |beat: &[u8]| beat.last() == Some(&(kind as u8));
        if !self.beats.chunks(HEAD).any(waits) {
            plain(&mut self.beats, kind, &[]);
        }
    }

    /// Passes a search for a deadlock on to the process that has to answer an ask. Dropped while the peer reads
    /// slowly, because it is repeated.
    pub(super) fn search(&mut self, ask: u64, search: &Search) {
        let start = self.control.len();
        if start > CHUNK {
            return;
        }
        begin(&mut self.control, Kind::Pong);
        self.control.extend_from_slice(&ask.to_le_bytes());
        let write = |bytes: &mut Vec<u8>| body::encode(search, bytes);
        // Too large only with 100,000 processes in a row. A timeout then ends the deadlock.
        let _ = finish(&mut self.control, start, &write);
    }

    /// Appends the contents of another outbox from which nothing was ever sent. Uses the numbers of
    /// the other outbox from then on.
    pub(super) fn take_over(&mut self, other: Outbox) {
        self.control.extend(other.control);
        if other.chunks.is_empty() {
            return;
        }
        self.text(Kind::Forget, "");
        self.numbers = other.numbers;
        self.chunks.extend(other.chunks);
        self.queued += other.queued;
        self.owed += other.owed;
        self.expansion += other.expansion;
    }

    /// Returns the chunk to write to.
    #[cfg_attr(not(debug_assertions), inline(always))]
    fn chunk(&mut self) -> &mut Chunk {
        if self.chunks.back().is_none_or(|last| last.bytes.len() >= CHUNK) {
            self.begin_chunk();
        }
        let last = self.chunks.len() - 1;
        &mut self.chunks[last]
    }

    #[inline(never)]
    fn begin_chunk(&mut self) {
        // The first chunk of a burst grows as needed. Later ones are likely to be filled.
        let room = if self.chunks.is_empty() { 0 } else { CHUNK + CHUNK / 4 };
        let bytes = self.spare.pop().unwrap_or_else(|| Vec::with_capacity(room));
        self.chunks.push_back(Chunk { bytes, ..Chunk::default() });
    }

    /// Adds an ordered frame with a short text.
    #[cold]
    fn text(&mut self, kind: Kind, text: &str) {
        let chunk = self.chunk();
        plain(&mut chunk.bytes, kind, text.as_bytes());
        self.queued += HEAD + text.len();
    }
}

#[cfg(test)]
mod tests;
