//! Encodes records and replies as MessagePack, with the same bytes as serde would write.
//!
//! Each change of an entity encodes its record with several replies. serde writes each name and marker with a call of
//! its own, which takes several times as long.

use std::io;
use std::net::SocketAddr;

use serde::Serialize;
use small_code::SortedMap;

use super::{Owner, Record, Replied};
use crate::forms::timing::Timing;
use crate::forms::work::encoding::ActionRef;

/// Size of a typical record without its schema, events and replies, and of a reply without its value, in bytes.
const RECORD_BYTES: usize = 224;
const REPLY_BYTES: usize = 88;

/// Writes into a buffer that is filled beforehand: `Vec` would call a function to reserve room for each part.
struct Encoder {
    buffer: Vec<u8>,
    length: usize,
}

impl io::Write for Encoder {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.put(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Encoder {
    fn new(capacity: usize) -> Encoder {
        Encoder { buffer: vec![0; capacity], length: 0 }
    }

    fn finish(mut self) -> Vec<u8> {
        self.buffer.truncate(self.length);
        self.buffer
    }

    #[inline(never)]
    fn grow(&mut self, length: usize) {
        self.buffer.resize(length, 0);
    }

    /// Returns the place of the next bytes.
    #[inline]
    fn next(&mut self, count: usize) -> &mut [u8] {
        let (start, end) = (self.length, self.length + count);
        if end > self.buffer.len() {
            self.grow(end);
        }
        self.length = end;
        &mut self.buffer[start..end]
    }

    fn put(&mut self, bytes: &[u8]) {
        self.next(bytes.len()).copy_from_slice(bytes);
    }

    fn fields(&mut self, count: usize) {
        self.length(count, 0x80, 0xde);
    }

    fn list(&mut self, length: usize) {
        self.length(length, 0x90, 0xdc);
    }

    /// Writes the length of a map or a list, with MessagePack's marker `short` below 16 elements, and otherwise
    /// `long` (16 bits) or the next one (32 bits).
    #[inline(always)] // most lengths are constants
    fn length(&mut self, length: usize, short: u8, long: u8) {
        match length {
            0..16 => self.marked(short | length as u8, []),
            16..0x1_0000 => self.marked(long, (length as u16).to_be_bytes()),
            _ => self.marked(long + 1, (length as u32).to_be_bytes()),
        }
    }

    #[inline]
    fn marked<const N: usize>(&mut self, marker: u8, bytes: [u8; N]) {
        let place = self.next(1 + N);
        place[0] = marker;
        // Unlike `copy_from_slice`, an assignment is inlined when other crates are optimized for size.
        *place.last_chunk_mut().expect("it has room for N bytes") = bytes;
    }

    /// Begins a field whose name has at most 31 bytes.
    #[inline]
    fn field<const N: usize>(&mut self, name: &[u8; N]) -> &mut Encoder {
        self.marked(0xa0 | N as u8, *name);
        self
    }

    #[inline]
    fn number(&mut self, number: u64) {
        if number < 0x80 { self.marked(number as u8, []) } else { self.wide_number(number) }
    }

    fn wide_number(&mut self, number: u64) {
        match number {
            0..0x100 => self.marked(0xcc, [number as u8]),
            0x100..0x1_0000 => self.marked(0xcd, (number as u16).to_be_bytes()),
            0x1_0000..0x1_0000_0000 => self.marked(0xce, (number as u32).to_be_bytes()),
            _ => self.marked(0xcf, number.to_be_bytes()),
        }
    }

    fn bytes(&mut self, bytes: &[u8]) {
        match bytes.len() {
            length @ 0..0x100 => self.marked(0xc4, [length as u8]),
            length @ 0x100..0x1_0000 => self.marked(0xc5, (length as u16).to_be_bytes()),
            length => self.marked(0xc6, (length as u32).to_be_bytes()),
        }
        self.put(bytes);
    }

    fn value(&mut self, value: &impl Serialize) {
        rmp_serde::encode::write_named(self, value).expect("plain data can be encoded");
    }

    fn map(&mut self, entries: &[(&str, impl Serialize)]) {
        self.fields(entries.len());
        for (name, value) in entries {
            self.value(name);
            self.value(value);
        }
    }

    fn owner(&mut self, owner: Option<&Owner>) {
        let (lease, address) = match owner {
            Some(Owner { lease, address: SocketAddr::V4(address) })
                if (32..256).contains(&lease.len()) =>
            {
                (lease, address)
            }
            rare => return self.value(&rare),
        };
        self.fields(2);
        self.field(b"lease").marked(0xd9, [lease.len() as u8]);
        self.put(lease.as_bytes());
        self.field(b"address").fields(1);
        self.field(b"V4").list(2);
        self.list(4);
        address.ip().octets().into_iter().for_each(|octet| self.number(octet.into()));
        self.number(address.port().into());
    }

    fn reply(&mut self, replied: &Replied) {
        let Replied { request, reply, at_ms, message, is_read, spared_until_ms } = replied;
        self.fields(
            3 + usize::from(!message.is_unknown())
                + usize::from(*is_read)
                + usize::from(spared_until_ms.is_some()),
        );
        self.field(b"request").list(2);
        self.number((request.to_bits() >> 64) as u64);
        self.number(request.to_bits() as u64);
        self.field(b"reply").bytes(reply);
        self.field(b"at_ms").number(*at_ms);
        if !message.is_unknown() {
            self.field(b"message").bytes(message.as_bytes());
        }
        if *is_read {
            self.field(b"is_read").value(is_read);
        }
        if let Some(until_ms) = spared_until_ms {
            self.field(b"spared_until_ms").number(*until_ms);
        }
    }
}

fn capacity_for(replied: &Replied) -> usize {
    REPLY_BYTES + replied.reply.len()
}

/// Returns the value of a [batch](crate::storage::replies).
pub(crate) fn encode_replies(replies: &[Replied]) -> Vec<u8> {
    let mut to = Encoder::new(replies.iter().map(capacity_for).sum());
    to.list(replies.len());
    replies.iter().for_each(|replied| to.reply(replied));
    to.finish()
}

/// The stored maps for the work and the marks of a record, in the order of their names.
#[derive(Default)]
struct WorkMaps<'a> {
    timers: Vec<(&'a str, u64)>,
    failures: SortedMap<&'a str, u32>,
    actions: Vec<(&'a str, ActionRef<'a>)>,
    timings: Vec<(&'a str, Timing)>,
}

impl WorkMaps<'_> {
    #[inline(never)] // most records have no work
    fn of(record: &Record) -> WorkMaps<'_> {
        let mut maps = WorkMaps::default();
        maps.failures.extend(record.marks.iter().map(|(name, id)| (name.as_str(), *id)));
        for (name, work) in &record.work {
            let (name, timer) = (name.as_str(), work.stored_timer());
            maps.timers.push((name, timer.due_ms));
            maps.failures.extend(work.attempts().map(|attempts| (name, attempts)));
            maps.actions.extend(work.action_ref().map(|action| (name, action)));
            maps.timings.extend(timer.timing.map(|timing| (name, timing)));
        }
        maps
    }
}

impl Record {
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let Record {
            owner,
            epoch,
            before,
            events,
            version,
            schema,
            archives,
            archived,
            work,
            overflow,
            replies,
            batches_until_ms,
            marks,
            awaited,
            generation,
            raised_at,
            json_at,
            published,
            indexed,
            format,
        } = self;
        let maps = (!work.is_empty() || !marks.is_empty()).then(|| WorkMaps::of(self));
        let failures = maps.as_ref().map(|maps| &maps.failures).filter(|map| !map.is_empty());
        let actions = maps.as_ref().map(|maps| &maps.actions).filter(|map| !map.is_empty());
        let timings = maps.as_ref().map(|maps| &maps.timings).filter(|map| !map.is_empty());
        let of_events: usize = events.iter().map(|event| event.len() + 2).sum();
        let of_replies: usize = replies.iter().map(capacity_for).sum();
        let mut to = Encoder::new(RECORD_BYTES + schema.len() + of_events + of_replies);
        if *version > 0 || *archives > 0 || !work.is_empty() {
            to.fields(1);
            to.field(b"later"); // see `Later`
        }
        let optional = [
            !replies.is_empty(),
            failures.is_some(),
            raised_at.is_some(),
            actions.is_some(),
            timings.is_some(),
            json_at.is_some(),
            published.is_some(),
            !indexed.is_empty(),
            overflow.is_some(),
            generation.is_some(),
            awaited.is_some(),
        ];
        to.fields(11 + optional.into_iter().filter(|is_present| *is_present).count());
        to.field(b"owner").owner(owner.as_ref());
        to.field(b"epoch").number(*epoch);
        to.field(b"before").number(*before);
        to.field(b"events").list(events.len());
        events.iter().for_each(|event| to.bytes(event));
        to.field(b"version").number((*version).into());
        to.field(b"schema").bytes(schema);
        to.field(b"archives").number((*archives).into());
        to.field(b"archived").number(*archived);
        match &maps {
            None => to.field(b"reminders").fields(0),
            Some(maps) => to.field(b"reminders").map(&maps.timers),
        }
        if !replies.is_empty() {
            to.field(b"replies").list(replies.len());
            replies.iter().for_each(|replied| to.reply(replied));
        }
        to.field(b"batches_until_ms").number(*batches_until_ms);
        if let Some(failures) = failures {
            to.field(b"panics").value(failures);
        }
        if let Some(raised_at) = raised_at {
            to.field(b"raised_at").number(*raised_at);
        }
        if let Some(actions) = actions {
            to.field(b"scheduled").map(actions);
        }
        if let Some(timings) = timings {
            to.field(b"timings").map(timings);
        }
        if let Some(json_at) = json_at {
            to.field(b"json_at").number(*json_at);
        }
        if let Some(published) = published {
            to.field(b"published").value(published);
        }
        if !indexed.is_empty() {
            to.field(b"indexed").value(indexed);
        }
        if let Some(overflow) = overflow {
            to.field(b"overflow").value(overflow);
        }
        if let Some(generation) = generation {
            to.field(b"generation").number(*generation);
        }
        if let Some(awaited) = awaited {
            to.field(b"awaited").value(awaited);
        }
        to.field(b"format").number((*format).into());
        to.finish()
    }
}

#[cfg(test)]
mod tests {
    use delivery::RequestId;
    use serde_bytes::ByteBuf;

    use super::*;
    use crate::forms::fingerprint::Fingerprint;
    use crate::forms::overflow::Summary;
    use crate::forms::published::Published;
    use crate::forms::record::decoding::{Later, StoredRecord};
    use crate::forms::record::encode;
    use crate::forms::timer_action::{Task, TimerAction};
    use crate::forms::timer_mark::Awaited;

    /// Numbers and lengths on both sides of each change of their markers.
    const NUMBERS: [u64; 10] =
        [0, 127, 128, 255, 256, 0xffff, 0x1_0000, 0xffff_ffff, 0x1_0000_0000, u64::MAX];
    const LENGTHS: [usize; 7] = [0, 15, 16, 255, 256, 0xffff, 0x1_0000];

    fn replies() -> Vec<Replied> {
        libproc::protocol! { protocol Banking { message Deposit { amount: u32 }; } }
        let reply = |(index, number): (usize, u64)| Replied {
            request: RequestId::from_bits(u128::from(number) << 64 | u128::from(!number)),
            reply: ByteBuf::from(vec![7; LENGTHS[index % LENGTHS.len()]]),
            at_ms: number,
            message: match index % 2 {
                0 => Fingerprint::default(),
                _ => Fingerprint::of(&Deposit { amount: 5 }),
            },
            is_read: index % 4 > 1,
            spared_until_ms: (index % 3 == 0).then_some(number),
        };
        NUMBERS.into_iter().enumerate().map(reply).collect()
    }

    #[test]
    fn replies_have_the_bytes_of_serde() {
        assert!(encode_replies(&replies()) == encode(&replies()));
    }

    #[test]
    fn records_have_the_bytes_of_serde() {
        for length in LENGTHS {
            let record = StoredRecord {
                events: vec![ByteBuf::from([7]); length],
                ..StoredRecord::default()
            };
            assert!(Record::from(record.clone()).to_bytes() == encode(&record), "{length} events");
        }
        for (length, address) in [
            (31, "10.0.0.1:1"),
            (32, "192.168.0.1:5050"),
            (255, "10.0.0.1:1"),
            (256, "10.0.0.1:1"),
            (43, "[::1]:5050"),
        ] {
            let owner = Owner { lease: "l".repeat(length), address: address.parse().unwrap() };
            let record = StoredRecord { owner: Some(owner), ..StoredRecord::default() };
            assert_eq!(Record::from(record.clone()).to_bytes(), encode(&record), "{record:?}");
        }
        let step = TimerAction {
            task: Task::Step { idempotency_key: "key".to_owned(), worker: None },
            message: "charge".to_owned(),
            body: ByteBuf::from([0x80]),
            then: None,
            pending: None,
            follows_disconnect: false,
            trace: Default::default(),
        };
        // Each bit adds one part.
        for parts in 0..2048_u32 {
            let has = |bit: u32| parts >> bit & 1 == 1;
            let owner =
                Owner { lease: "leases/1".to_owned(), address: ([10, 0, 0, 1], 5050).into() };
            let record = StoredRecord {
                owner: has(0).then_some(owner),
                epoch: 1,
                before: 2,
                events: vec![ByteBuf::from([3])],
                version: 4 * u32::from(has(1)),
                schema: ByteBuf::from([5]),
                archives: 6 * u32::from(has(2)),
                archived: 7,
                timers: has(3).then(|| ("a".to_owned(), 8)).into_iter().collect(),
                replies: replies().into_iter().take(2 * usize::from(has(4))).collect(),
                batches_until_ms: 9,
                failures: has(5).then(|| ("a".to_owned(), 10)).into_iter().collect(),
                raised_at: has(6).then_some(11),
                actions: (has(3) && has(7))
                    .then(|| ("a".to_owned(), step.clone()))
                    .into_iter()
                    .collect(),
                timings: (has(3) && has(7))
                    .then(|| ("a".to_owned(), (1, 2, 3, 4).into()))
                    .into_iter()
                    .collect(),
                json_at: has(8).then_some(12),
                published: has(9).then(|| Published::extended(None, 14, 15)),
                indexed: has(10).then(|| "a/b/c".to_owned()).into_iter().collect(),
                overflow: has(7).then(|| {
                    Box::new(Summary { count: 16, due_ms: Some(17), set_ms: None, next: None })
                }),
                generation: has(6).then_some(18),
                awaited: has(8).then_some(Awaited { id: 19, count: 20 }),
                format: 13,
            };
            let expected = match has(1) || has(2) || has(3) {
                true => encode(&Later { later: &record }),
                false => encode(&record),
            };
            assert_eq!(Record::from(record.clone()).to_bytes(), expected, "{record:?}");
        }
    }
}
