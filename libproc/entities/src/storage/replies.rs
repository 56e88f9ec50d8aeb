//! The replies to requests that are handled once. Performs no I/O.
//!
//! The latest replies are in the record of their entity. Earlier ones, and those of a deleted entity, move to
//! batches: variables named `replies/KIND/KEY/UNTIL-…` that never change. Hosts remove them after that time.
//!
//! A reply is kept for longer than its id is accepted. So an id that is accepted and unknown was never handled.
//! Names have no age and are always accepted. Their replies are kept much longer, in batches of their own.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use delivery::RequestId;
use serde_bytes::ByteBuf;
use state::{Change, Entry, Version};

use crate::forms::fingerprint::Fingerprint;
use crate::forms::outcome::referent;
use crate::forms::record::{Names, Record, Replied, encode_replies, set};
use crate::node::passivation::EXPANSION;
use crate::storage::erasing::ERASED;
use crate::storage::spared::is_spared;
use crate::storage::unloaded_replies::Unloaded;

/// Time for which a reply is kept after its id has become too old, in milliseconds. Allows for the different
/// clocks of two hosts.
pub(crate) const MARGIN_MS: u64 = 60_000;
/// Maximum number of replies in a record, and their maximum size in bytes. Each write contains all of them. Hosts of
/// releases without batches know only these replies.
const RECENT_MAX: usize = 1000;
const RECENT_BYTES: usize = 64 << 10;
/// Lower limits for replies to `ask_once`, which those releases never need. Each write repeats half of them on average.
/// Smaller batches would take more room, and delay the start of an entity, which reads all of them.
const ASKED_MAX: usize = 8;
const ASKED_BYTES: usize = 1 << 10;
/// Maximum size of the batches of an entity, in bytes. Beyond it, new requests are refused.
const MOVED_BYTES: usize = 64 << 20;
/// Size of a stored reply without its value, in bytes.
const REPLY_BYTES: usize = 64;
/// Number of batches that are listed at once.
pub(crate) const PAGE: usize = 1000;
/// Number of batches that are read at once if they may be large, and the intended size of a page in bytes.
pub(crate) const FEW: usize = 4;
const PAGE_BYTES: usize = 4 << 20;
/// Ends the name of a batch with more than this number of bytes. Earlier releases ignore that end, and never write it.
pub(crate) const LARGE: &str = "-large";
const LARGE_BYTES: usize = 64 << 10;

/// The stored status of a request.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Recalled<'a> {
    /// The request was never handled.
    New,
    /// The request was never handled, and there is no room for its reply.
    Full,
    /// The handler has begun, and has not stored a reply.
    Begun,
    Replied(&'a [u8]),
    /// Like [`Replied`](Recalled::Replied), but the value must be read first.
    Unloaded(&'a Unloaded),
    /// The request was handled, and its entity was deleted later.
    Erased,
    /// The id is so old that a reply may have been removed.
    Expired,
}

/// Replies that have left the record together.
#[derive(Debug, Clone)]
pub(crate) struct Batch {
    /// Time from which it is not needed, in milliseconds since 1970.
    until_ms: u64,
    replies: Vec<(RequestId, Value, Fingerprint)>,
    /// True if it has [spared](crate::storage::spared) outcomes.
    is_spared: bool,
}

#[derive(Debug, Clone)]
enum Value {
    Loaded(ByteBuf),
    Unloaded(Box<Unloaded>),
}

impl Value {
    fn recalled(&self) -> Recalled<'_> {
        match self {
            Value::Loaded(reply) => Recalled::Replied(reply),
            Value::Unloaded(reply) => Recalled::Unloaded(reply),
        }
    }
}

impl Batch {
    /// Drops the values above `loaded_max` bytes. Not those of [`Scope::once`](crate::Scope::once), which cannot wait.
    pub(crate) fn new(
        name: &str,
        until_ms: u64,
        replies: Vec<Replied>,
        loaded_max: usize,
    ) -> Batch {
        let is_spared = is_spared(name);
        // Spared outcomes do not count in the weight of their entity.
        let loaded_max = if is_spared { REPLY_BYTES } else { loaded_max };
        let mut shared_name = None::<Arc<str>>;
        let replies = replies.into_iter().map(|Replied { request, reply, message, .. }| {
            if reply.len() <= loaded_max || message.is_unknown() {
                return (request, Value::Loaded(reply), message);
            }
            let batch = shared_name.get_or_insert_with(|| name.into()).clone();
            let unloaded = Unloaded { batch, request, bytes: reply.len() };
            (request, Value::Unloaded(Box::new(unloaded)), message)
        });
        Batch { until_ms, replies: replies.collect(), is_spared }
    }
}

/// The batches of a running entity.
#[derive(Debug, Clone)]
pub(crate) struct Replies {
    /// Time for which an id is accepted, in milliseconds.
    valid_ms: u64,
    /// Additional time for which the reply to a request with a name is kept, in milliseconds.
    named_ms: u64,
    /// See [`loaded_reply_max`](crate::forms::stored_state::Readable::loaded_reply_max).
    loaded_max: usize,
    /// Each reply with the end of its batch, and its message.
    moved: HashMap<RequestId, (u64, Value, Fingerprint)>,
    /// The highest id that was ever among them, as a number. Most new requests have a higher one, and need no search.
    highest: u128,
    /// Sorted by their ends.
    batches: VecDeque<Listed>,
    /// The batches of spared outcomes. Their replies are in `moved` too, with erased values.
    spared: Vec<Batch>,
    /// Stored size of the batches, and the part of it that is not in memory.
    bytes: usize,
    unloaded: usize,
    /// Number of batches that were ever added.
    added: u64,
    /// See [`Replies::keep_together`].
    moves_all: bool,
}

/// A batch whose replies are in [`Replies::moved`].
#[derive(Debug, Clone)]
struct Listed {
    until_ms: u64,
    bytes: usize,
    unloaded: usize,
    requests: Vec<RequestId>,
    /// Number of batches that were added before it.
    number: u64,
}

fn size(replied: &Replied) -> usize {
    REPLY_BYTES + replied.reply.len()
}

impl Replies {
    pub(crate) fn new(valid_ms: u64, mut batches: Vec<Batch>) -> Replies {
        let mut replies = Replies {
            valid_ms,
            named_ms: 0,
            loaded_max: usize::MAX,
            moved: HashMap::new(),
            highest: 0,
            batches: VecDeque::new(),
            spared: batches.extract_if(.., |batch| batch.is_spared).collect(),
            bytes: 0,
            unloaded: 0,
            added: 0,
            moves_all: false,
        };
        batches.into_iter().for_each(|batch| replies.add(batch));
        replies
    }

    /// Sets the additional time for which new replies to requests with names are kept, in milliseconds.
    pub(crate) fn named_for(self, named_ms: u64) -> Replies {
        Replies { named_ms, ..self }
    }

    /// Sets the size in bytes above which the values of new batches leave the memory.
    pub(crate) fn loaded_up_to(self, loaded_max: usize) -> Replies {
        Replies { loaded_max, ..self }
    }

    /// Returns the stored size in bytes of a state that needs as much memory as the batches. Their values stay encoded,
    /// so they do not expand like a state.
    pub(crate) fn weight(&self) -> usize {
        let entries = REPLY_BYTES * self.moved.len();
        entries + self.bytes.saturating_sub(entries + self.unloaded) / EXPANSION
    }

    fn add(&mut self, Batch { until_ms, replies, .. }: Batch) {
        let (mut bytes, mut unloaded) = (REPLY_BYTES * replies.len(), 0);
        let requests = replies.iter().map(|(request, ..)| *request).collect();
        for (request, value, message) in replies {
            match &value {
                Value::Loaded(reply) => bytes += reply.len(),
                Value::Unloaded(reply) => unloaded += reply.bytes,
            }
            self.highest = self.highest.max(request.to_bits());
            let is_begun = matches!(&value, Value::Loaded(reply) if reply.is_empty());
            if !is_begun || !self.moved.contains_key(&request) {
                self.moved.insert(request, (until_ms, value, message));
            }
        }
        bytes += unloaded;
        self.bytes += bytes;
        self.unloaded += unloaded;
        let position = self.batches.partition_point(|batch| batch.until_ms <= until_ms);
        self.batches
            .insert(position, Listed { until_ms, bytes, unloaded, requests, number: self.added });
        self.added += 1;
    }

    /// Returns a copy without the batches, for [`roll_back`](Replies::roll_back).
    pub(crate) fn checkpoint(&self) -> Replies {
        Replies {
            moved: HashMap::new(),
            batches: VecDeque::new(),
            spared: Vec::new(),
            bytes: 0,
            unloaded: 0,
            ..*self
        }
    }

    /// Removes the batches that were added since a checkpoint.
    pub(crate) fn roll_back(&mut self, checkpoint: &Replies) {
        for batch in self.batches.iter().filter(|batch| batch.number >= checkpoint.added) {
            self.bytes -= batch.bytes;
            self.unloaded -= batch.unloaded;
            for request in &batch.requests {
                self.moved.remove(request);
            }
        }
        self.batches.retain(|batch| batch.number < checkpoint.added);
    }

    fn expire(&mut self, now_ms: u64) {
        self.spared.retain(|batch| batch.until_ms >= now_ms);
        let is_over = |batch: &mut Listed| batch.until_ms < now_ms;
        while let Some(Listed { bytes, unloaded, requests, .. }) =
            self.batches.pop_front_if(is_over)
        {
            self.bytes -= bytes;
            self.unloaded -= unloaded;
            for request in requests {
                if self.moved.get(&request).is_some_and(|it| it.0 < now_ms) {
                    self.moved.remove(&request);
                }
            }
        }
    }

    /// Returns the latest reply to a request, and its message.
    fn find<'a>(
        &'a self,
        record: &'a Record,
        request: RequestId,
    ) -> Option<(Recalled<'a>, &'a Fingerprint)> {
        let recent = record.replies.iter().rfind(|it| it.request == request);
        let moved = || {
            let moved = (request.to_bits() <= self.highest).then_some(&self.moved)?;
            moved.get(&request).map(|(_, value, message)| (value.recalled(), message))
        };
        recent.map(|it| (Recalled::Replied(&it.reply), &it.message)).or_else(moved)
    }

    /// Returns the spared copy of an erased reply, or [`Recalled::Erased`].
    fn find_spared(&self, request: RequestId) -> Recalled<'_> {
        match self.spared.iter().flat_map(|batch| &batch.replies).find(|it| it.0 == request) {
            Some((_, Value::Loaded(reply), _)) if let Some(first) = referent(reply) => {
                self.find_spared(first)
            }
            Some((_, value, _)) => value.recalled(),
            None => Recalled::Erased,
        }
    }

    /// Returns true if a different message was handled with this id.
    pub(crate) fn is_reused(
        &mut self,
        record: &Record,
        request: RequestId,
        message: &Fingerprint,
        now_ms: u64,
    ) -> bool {
        self.expire(now_ms);
        self.find(record, request).is_some_and(|(_, first)| first.differs_from(message))
    }

    pub(crate) fn recall<'a>(
        &'a mut self,
        record: &'a Record,
        request: RequestId,
        now_ms: u64,
    ) -> Recalled<'a> {
        self.expire(now_ms);
        let is_expired = |issued_ms: u64| issued_ms.abs_diff(now_ms) > self.valid_ms;
        match self.find(record, request).map(|(reply, _)| reply) {
            Some(Recalled::Replied([])) => Recalled::Begun,
            Some(Recalled::Replied(ERASED)) => self.find_spared(request),
            Some(Recalled::Replied(reply)) if let Some(first) = referent(reply) => {
                self.find(record, first).map_or(Recalled::Erased, |it| it.0)
            }
            Some(reply) => reply,
            None if request.issued_ms().is_some_and(is_expired) => Recalled::Expired,
            None if self.bytes > MOVED_BYTES => Recalled::Full,
            None => Recalled::New,
        }
    }

    /// Adds a reply to a record. An empty one marks a request that was begun. Without a `message`, the reply
    /// gets that of this mark.
    pub(crate) fn remember(
        &self,
        record: &mut Record,
        (request, message): (RequestId, Option<Fingerprint>),
        reply: Vec<u8>,
        now_ms: u64,
    ) {
        let message = message.or_else(|| Some(self.find(record, request)?.1.clone()));
        self.forget(record, now_ms);
        let latest_ms = now_ms.saturating_add(self.valid_ms);
        let issued_ms = request.issued_ms().unwrap_or(now_ms);
        let at_ms = match request.is_named() {
            true => now_ms.saturating_add(self.named_ms), // a later version may lower `valid_ms`
            false => issued_ms.clamp(now_ms, latest_ms),
        };
        record.replies.push_back(Replied {
            request,
            reply: ByteBuf::from(reply),
            at_ms,
            message: message.unwrap_or_default(),
            is_read: false,
            spared_until_ms: None,
        });
    }

    /// Removes the replies from a record that are not needed any more.
    pub(crate) fn forget(&self, record: &mut Record, now_ms: u64) {
        let is_over = |replied: &mut Replied| self.end_of(replied) < now_ms;
        while record.replies.pop_front_if(is_over).is_some() {}
    }

    pub(crate) fn end_of(&self, replied: &Replied) -> u64 {
        let kept_ms = self.valid_ms.saturating_add(MARGIN_MS);
        replied.at_ms.saturating_add(kept_ms)
    }

    /// Makes the next write move all replies out of the record, because some refer to others. In one batch, they expire
    /// and are erased together.
    pub(crate) fn keep_together(&mut self) {
        self.moves_all = true;
    }

    /// Moves the older replies to batches if a record has too many. Returns the changes that store them.
    pub(crate) fn move_excess(&mut self, names: &Names, record: &mut Record) -> Vec<Change> {
        if self.moves_all {
            return self.move_all(names, record);
        }
        let asked = record.replies.iter().take_while(|it| !it.message.is_unknown());
        let (count, bytes) = (asked.clone().count(), asked.map(size).sum::<usize>());
        let mut changes = Vec::new();
        if count > ASKED_MAX || bytes > ASKED_BYTES {
            changes = self.move_first(count, names, record);
        }
        let (count, mut bytes) =
            (record.replies.len(), record.replies.iter().map(size).sum::<usize>());
        if count <= RECENT_MAX && bytes <= RECENT_BYTES {
            return changes;
        }
        let mut moved = 0;
        while moved + 1 < count && (count - moved > RECENT_MAX / 2 || bytes > RECENT_BYTES / 2) {
            bytes -= size(&record.replies[moved]);
            moved += 1;
        }
        changes.extend(self.move_first(moved, names, record));
        changes
    }

    /// Moves all replies to batches. Returns the changes that store them.
    pub(crate) fn move_all(&mut self, names: &Names, record: &mut Record) -> Vec<Change> {
        self.moves_all = false;
        self.move_first(record.replies.len(), names, record)
    }

    fn move_first(&mut self, count: usize, names: &Names, record: &mut Record) -> Vec<Change> {
        let moved = record.replies.drain(..count);
        let (named, dated) = moved.partition(|replied| replied.request.is_named());
        let batches = [named, dated].map(|replies| self.batch(replies, names, record));
        batches.into_iter().flatten().collect()
    }

    fn batch(
        &mut self,
        replies: Vec<Replied>,
        names: &Names,
        record: &mut Record,
    ) -> Option<Change> {
        let until_ms = replies.iter().map(|replied| self.end_of(replied)).max()?;
        record.batches_until_ms = record.batches_until_ms.max(until_ms);
        let version = Version::fresh();
        let value = encode_replies(&replies);
        let name = batch_name(names, until_ms, "", version, &value);
        let change = set(&name, version, value, None);
        self.add(Batch::new(&name, until_ms, replies, self.loaded_max));
        Some(change)
    }
}

pub(crate) fn batch_name(
    names: &Names,
    until_ms: u64,
    mark: &str,
    version: Version,
    value: &[u8],
) -> String {
    let large = if value.len() > LARGE_BYTES { LARGE } else { "" };
    format!("{}{until_ms:020}{mark}-{version:?}{large}", names.batches)
}

/// Returns the end of the batch with this name.
pub(crate) fn until_of(name: &str) -> Option<u64> {
    name.rsplit_once('/')?.1.split_once('-')?.0.parse().ok()
}

/// Returns the number of an entity's batches to read after these. It grows slowly, because later ones may be larger.
pub(crate) fn next_page(batches: &[Entry]) -> usize {
    let largest = batches.iter().map(|entry| entry.value.len()).fold(1, usize::max);
    (PAGE_BYTES / largest).min(4 * batches.len()).clamp(1, PAGE)
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{Rng as _, SeedableRng as _};

    use super::*;

    const VALID_MS: u64 = 600_000;

    #[test]
    fn handled_request_is_never_new_again() {
        for seed in 0..4 {
            let (mut chance, names) = (StdRng::seed_from_u64(seed), Names::new("cart", "a"));
            let (mut replies, mut record) = (Replies::new(VALID_MS, Vec::new()), Record::default());
            let (mut now_ms, mut handled, mut expired) = (1 << 40, Vec::new(), 0);
            for _ in 0..2000 {
                now_ms += chance.random_range(0..2000);
                // The clock of the client differs by up to the whole time.
                let issued_ms = now_ms - VALID_MS + chance.random_range(0..=2 * VALID_MS);
                let request = RequestId::issued_at(issued_ms);
                assert_eq!(replies.recall(&record, request, now_ms), Recalled::New);
                let reply = vec![7; chance.random_range(1..2000)];
                replies.remember(&mut record, (request, None), reply.clone(), now_ms);
                replies.move_excess(&names, &mut record);
                assert!(record.replies.iter().map(size).sum::<usize>() <= RECENT_BYTES);
                handled.push((request, issued_ms, reply));

                let (request, issued_ms, reply) = &handled[chance.random_range(0..handled.len())];
                // The clock of another host is behind.
                match replies.recall(&record, *request, now_ms - chance.random_range(0..MARGIN_MS))
                {
                    Recalled::Expired => {
                        assert!(issued_ms + VALID_MS < now_ms, "seed {seed}");
                        expired += 1;
                    }
                    recalled => assert_eq!(recalled, Recalled::Replied(reply), "seed {seed}"),
                }
            }
            assert!(expired > 0, "seed {seed}");
        }
    }

    #[test]
    fn replies_to_names_outlast_the_others_without_retaining_them() {
        const DAY_MS: u64 = 86_400_000;
        let mut replies = Replies::new(VALID_MS, Vec::new()).named_for(DAY_MS);
        let (names, mut record, now_ms) = (Names::new("cart", "a"), Record::default(), 1 << 40);
        let (named, dated) = (RequestId::named("invoice-17"), RequestId::issued_at(now_ms));
        replies.remember(&mut record, (named, None), vec![7], now_ms);
        replies.remember(&mut record, (dated, None), vec![8; 1000], now_ms);
        assert_eq!(replies.move_all(&names, &mut record).len(), 2);

        assert_eq!(replies.recall(&record, named, now_ms + DAY_MS), Recalled::Replied(&[7]));
        assert_eq!(replies.bytes, REPLY_BYTES + 1);
        let later_ms = now_ms + DAY_MS + VALID_MS + MARGIN_MS + 1;
        assert_eq!(replies.recall(&record, named, later_ms), Recalled::New);
    }

    #[test]
    fn name_keeps_its_lifetime_when_a_later_version_lowers_both_times() {
        let (mut record, now_ms) = (Record::default(), 1 << 40);
        let (named, named_ms) = (RequestId::named("invoice-17"), 2 * VALID_MS);
        let earlier = Replies::new(VALID_MS, Vec::new()).named_for(named_ms);
        earlier.remember(&mut record, (named, None), vec![7], now_ms);
        let mut later = Replies::new(1000, Vec::new()).named_for(1000);
        later.forget(&mut record, now_ms + named_ms);
        assert_eq!(later.recall(&record, named, now_ms + named_ms), Recalled::Replied(&[7]));
    }

    #[test]
    fn replies_to_ask_once_leave_the_record_early_and_keep_their_message() {
        libproc::protocol! { protocol Banking { message Deposit { amount: u32 }; } }
        let message = |amount| Fingerprint::of(&Deposit { amount });
        let (mut replies, mut record) = (Replies::new(VALID_MS, Vec::new()), Record::default());
        let (names, now_ms) = (Names::new("cart", "a"), 1 << 40);
        let requests: Vec<_> = (0..300).map(|_| RequestId::issued_at(now_ms)).collect();
        for (amount, request) in (0..).zip(&requests) {
            for (message, reply) in [(Some(message(amount)), Vec::new()), (None, vec![7])] {
                replies.remember(&mut record, (*request, message), reply, now_ms);
                replies.move_excess(&names, &mut record);
                assert!(record.replies.len() <= ASKED_MAX);
            }
        }
        for (amount, request) in (0..).zip(requests) {
            assert_eq!(replies.recall(&record, request, now_ms), Recalled::Replied(&[7]));
            assert!(!replies.is_reused(&record, request, &message(amount), now_ms));
            assert!(replies.is_reused(&record, request, &message(amount + 1), now_ms));
        }
        // Hosts of earlier releases need the replies of `Scope::once`.
        for _ in 0..RECENT_MAX / 2 {
            replies.remember(&mut record, (RequestId::issued_at(now_ms), None), vec![7], now_ms);
            replies.move_excess(&names, &mut record);
        }
        assert!(record.replies.len() >= RECENT_MAX / 2);
    }

    #[test]
    fn large_values_leave_the_memory_but_count_towards_the_limit() {
        libproc::protocol! { protocol Printing { message Print {}; } }
        let mut replies = Replies::new(VALID_MS, Vec::new()).loaded_up_to(10);
        let (names, mut record, now_ms) = (Names::new("cart", "a"), Record::default(), 1 << 40);
        let [small, large, sharing, next] = [(); 4].map(|()| RequestId::issued_at(now_ms));
        let values = [vec![7; 10], vec![7; MOVED_BYTES], crate::forms::outcome::reference(large)];
        for (request, reply) in [small, large].into_iter().zip(values.clone()) {
            replies.remember(
                &mut record,
                (request, Some(Fingerprint::of(&Print {}))),
                reply,
                now_ms,
            );
        }
        replies.remember(&mut record, (sharing, None), values[2].clone(), now_ms);
        let batch = replies.move_all(&names, &mut record)[0].name().into();
        let unloaded = Unloaded { batch, request: large, bytes: MOVED_BYTES };
        assert!(unloaded.batch.ends_with(LARGE));
        assert_eq!(until_of(&unloaded.batch), Some(now_ms + VALID_MS + MARGIN_MS));
        assert_eq!(replies.recall(&record, small, now_ms), Recalled::Replied(&[7; 10]));
        assert_eq!(replies.recall(&record, large, now_ms), Recalled::Unloaded(&unloaded));
        assert_eq!(replies.recall(&record, sharing, now_ms), Recalled::Unloaded(&unloaded));
        assert_eq!(replies.recall(&record, next, now_ms), Recalled::Full);
        assert!(replies.weight() < 1000);
        replies.expire(now_ms + VALID_MS + MARGIN_MS + 1);
        assert_eq!((replies.bytes, replies.unloaded), (0, 0));
    }

    #[test]
    fn pages_grow_slowly_and_only_while_batches_are_small() {
        let batch = |bytes| Entry {
            name: String::new(),
            version: Version::fresh(),
            value: vec![0; bytes].into(),
        };
        let next = |count, bytes| next_page(&vec![batch(bytes); count]);
        assert_eq!(
            [next(4, 100), next(500, 100), next(4, 2 << 20), next(1, 5 << 20)],
            [16, PAGE, 2, 1]
        );
    }

    #[test]
    fn new_requests_are_refused_while_there_is_no_room() {
        let (mut replies, mut record) = (Replies::new(VALID_MS, Vec::new()), Record::default());
        let (names, now_ms) = (Names::new("cart", "a"), 1 << 40);
        let (first, next) = (RequestId::issued_at(now_ms), RequestId::issued_at(now_ms));
        replies.remember(&mut record, (first, None), vec![7], now_ms);
        let large = Replied {
            request: RequestId::issued_at(now_ms),
            reply: ByteBuf::from(vec![0; MOVED_BYTES]),
            at_ms: now_ms,
            message: Fingerprint::default(),
            is_read: false,
            spared_until_ms: None,
        };
        record.replies.push_back(large);
        replies.move_all(&names, &mut record);
        assert_eq!(replies.recall(&record, next, now_ms), Recalled::Full);
        assert_eq!((replies.weight() * EXPANSION) >> 20, 64, "values count once");
        assert_eq!(replies.recall(&record, first, now_ms), Recalled::Replied(&[7]));
        let later_ms = now_ms + VALID_MS + MARGIN_MS + 1;
        let later = RequestId::issued_at(later_ms);
        assert_eq!(replies.recall(&record, later, later_ms), Recalled::New);
        assert_eq!(replies.recall(&record, first, later_ms), Recalled::Expired);
    }
}
