//! Frames `Many` in an outbox.
//!
//! They are queued before the handshake too, so that the first message is not sent once per receiver. If the peer
//! turns out not to support them, they are expanded into single frames.

use super::Outbox;
use crate::pid::Upid;
use crate::trace;
use crate::transport::encode::plain;
use crate::transport::frame::{self, HEAD, Kind};
use crate::transport::many::{self, COPIES_MAX, Many};
use crate::transport::numbers::Numbers;

/// Upper bound for the bytes that a single frame has in addition to its message, including a trace.
const SINGLE_OVERHEAD: usize = 64;

impl Outbox {
    /// Reserves memory for expanding a message of `length` bytes to `count` receivers. Returns false if the queued
    /// frames already need all of it.
    pub(in crate::transport) fn reserve_expansion(&mut self, count: usize, length: usize) -> bool {
        let has_room = self.expansion < COPIES_MAX;
        if has_room {
            self.expansion += count * (length + SINGLE_OVERHEAD);
        }
        has_room
    }

    /// Adds one frame for several receivers, each with the number of its ask, if any.
    pub(in crate::transport) fn many(
        &mut self,
        receivers: &[(&Upid, Option<u64>)],
        from: Option<&Upid>,
        (name, message): (&'static str, &[u8]),
    ) {
        // Starting over between two receivers would make the number of the first one invalid.
        if !self.numbers.has_room_for(receivers.len()) {
            self.numbers = Numbers::default();
            self.text(Kind::Forget, "");
        }
        let single = |(to, ask): &(&Upid, Option<u64>)| (self.header(to, from, name), *ask);
        let singles: Vec<_> = receivers.iter().map(single).collect();
        if let Some(context) = trace::outgoing() {
            self.trace(context);
        }
        let chunk = self.chunk();
        let start = chunk.bytes.len();
        many::write(&mut chunk.bytes, &singles, message);
        chunk.messages += singles.len() as u64;
        let length = chunk.bytes.len() - start;
        self.queued += length;
    }

    /// Replaces each frame `Many` by its single frames. Nothing may have been sent from this outbox.
    pub(in crate::transport) fn expand(&mut self) {
        if std::mem::take(&mut self.expansion) == 0 {
            return;
        }
        // The previous frame, if it is a trace. It may be the last one of its chunk.
        let mut trace: Option<Vec<u8>> = None;
        for old in std::mem::take(&mut self.chunks) {
            self.queued -= old.bytes.len();
            for frame in frame::all(&old.bytes) {
                let many = (frame.kind == Kind::Many).then(|| Many::read(frame.body));
                match many {
                    Some(Ok(many)) => self.add_singles(&many, trace.as_deref()),
                    _ => self.add_frame(frame.kind, frame.body),
                }
                trace = (frame.kind == Kind::Trace).then(|| frame.body.to_vec());
            }
            if let Some(last) = self.chunks.back_mut() {
                last.owed += old.owed;
            }
        }
    }

    /// Adds the single frames of `many`. The trace of the first one is already queued.
    fn add_singles(&mut self, many: &Many<'_>, trace: Option<&[u8]>) {
        for (index, single) in many.singles().enumerate() {
            if let Some(trace) = trace.filter(|_| index > 0) {
                self.add_frame(Kind::Trace, trace);
            }
            let chunk = self.chunk();
            let start = chunk.bytes.len();
            many::write_single(&mut chunk.bytes, single, many.message);
            chunk.messages += 1;
            let length = chunk.bytes.len() - start;
            self.queued += length;
        }
    }

    fn add_frame(&mut self, kind: Kind, body: &[u8]) {
        let chunk = self.chunk();
        plain(&mut chunk.bytes, kind, body);
        chunk.messages += u64::from(matches!(kind, Kind::Tell | Kind::Ask));
        self.queued += HEAD + body.len();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trace::TraceContext;
    use crate::transport::frame::TABLE_MAX;

    fn upid(number: usize) -> Upid {
        let upid = format!("p{number}@1.2.3.4:5").parse();
        upid.expect("a valid address")
    }

    fn add_single(outbox: &mut Outbox, to: &Upid, ask: Option<u64>, message: &[u8]) {
        let write = |bytes: &mut Vec<u8>| {
            bytes.extend_from_slice(message);
            true
        };
        let added = outbox.message(to, None, ("Note", &write), ask);
        added.expect("the outbox has room");
    }

    fn bytes(outbox: &Outbox) -> Vec<u8> {
        outbox.unsent().0.collect::<Vec<_>>().concat()
    }

    #[test]
    fn expanded_many_equals_its_single_frames() {
        let to = [0, 1, 2].map(upid);
        let traced = TraceContext::from_bytes(&[1; 25]);
        assert!(traced.is_some());
        for (asks, context) in [(false, None), (true, None), (true, traced)] {
            let ask = |number| asks.then_some(number);
            let receivers: Vec<_> = to.iter().zip((7..).map(ask)).collect();
            let (mut many, mut single) = (Outbox::new(1 << 20), Outbox::new(1 << 20));
            for to in &to {
                add_single(&mut many, to, None, b"first");
                add_single(&mut single, to, None, b"first");
            }
            let (before, message) = (trace::replace(context), [9; 40_000]);
            assert!(many.reserve_expansion(receivers.len(), message.len()));
            many.many(&receivers, None, ("Note", &message));
            for (to, ask) in &receivers {
                add_single(&mut single, to, *ask, &message);
            }
            trace::replace(before);
            assert!(many.queued() < single.queued() / 2);
            assert_eq!(many.messages(), 6);
            many.expand();
            assert!(bytes(&many) == bytes(&single));
            assert_eq!((many.queued(), many.messages()), (single.queued(), 6));
        }
    }

    #[test]
    fn numbers_start_over_before_the_first_receiver_of_many() {
        let mut outbox = Outbox::new(usize::MAX);
        for number in 0..TABLE_MAX - 1 {
            add_single(&mut outbox, &upid(number), None, b"");
        }
        let to = [0, TABLE_MAX, TABLE_MAX + 1].map(upid);
        outbox.many(&to.each_ref().map(|to| (to, None)), None, ("Note", b""));
        let bytes = bytes(&outbox);
        let last = frame::all(&bytes).last().expect("a frame");
        assert!(many::addresses(last).map(|it| it.to).eq([0, 1, 2]));
    }

    #[test]
    fn memory_for_expansion_is_bounded() {
        let mut outbox = Outbox::new(1 << 20);
        let reserved = (0..100).take_while(|_| outbox.reserve_expansion(1024, 16 << 10));
        assert_eq!(reserved.count(), 4);
    }
}
