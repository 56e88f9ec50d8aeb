//! [Published events](crate::forms::published) in the journal.

use serde_bytes::Bytes;
use state::Version;

use super::Journal;
use crate::forms::post::entity_of;
use crate::forms::published::{Position, Published, event_name, stream_prefix};
use crate::forms::record::{encode_with, set};

impl Journal {
    /// Adds an event to the next write. The latest `retained` events remain readable.
    pub(crate) fn publish(&mut self, event: &[u8], retained: u64) -> Position {
        let writer = *self.writer.get_or_insert_with(|| libproc::env::random() as u64);
        let published = Published::extended(self.record.published, writer, retained);
        self.record.published = Some(published);
        let Position { stream, number, .. } = published.last;
        let name = event_name(&stream_prefix(entity_of(&self.names.record), stream), number);
        let value = encode_with(16 + event.len(), &(writer, Bytes::new(event)));
        self.add(set(&name, Version::fresh(), value, None));
        published.last
    }
}
