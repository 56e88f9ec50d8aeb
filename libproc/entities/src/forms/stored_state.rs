//! The stored state of an entity, and whether a version of its kind can read it.

use bytes::Bytes;
use serde_bytes::ByteBuf;

use crate::forms::record::{FORMAT, Record};
use crate::forms::schema::{Schema, Schemas};

/// Stored state of an entity: its last snapshot, and the events since then.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct StoredState {
    /// The [recorded default](crate::forms::defaults) that precedes the events. `None`: not needed, or not recorded.
    pub(crate) default: Option<Bytes>,
    pub(crate) snapshot: Option<Bytes>,
    pub(crate) events: Vec<ByteBuf>,
}

impl StoredState {
    pub(crate) fn bytes(&self) -> usize {
        let events: usize = self.events.iter().map(|event| event.len()).sum();
        events + self.snapshot.as_ref().map_or(0, Bytes::len)
    }
}

/// What the entities of a kind can read in the version of this node.
#[derive(Debug, Clone)]
pub(crate) struct Readable {
    pub(crate) version: u32,
    pub(crate) schemas: Schemas,
    /// [`Entity::REPLIES`](crate::Entity::REPLIES) in milliseconds.
    pub(crate) replies_ms: u64,
    /// [`Entity::NAMED_REPLIES`](crate::Entity::NAMED_REPLIES) in milliseconds.
    pub(crate) named_replies_ms: u64,
    /// Maximum size in bytes of a stored reply that a running entity keeps in memory.
    pub(crate) loaded_reply_max: usize,
    /// [`Entity::SQL`](crate::Entity::SQL).
    pub(crate) has_json: bool,
    /// True if the kind publishes events.
    pub(crate) publishes: bool,
    /// Names of the indexes.
    pub(crate) indexes: &'static [&'static str],
    /// Returns an error if an event cannot be decoded.
    pub(crate) check_event: fn(&[u8]) -> Result<(), values::Error>,
    /// See [`defaults::to_record`](super::defaults::to_record).
    pub(crate) default: fn() -> Option<Vec<u8>>,
}

impl Readable {
    /// Returns why an entity with this record cannot be read, if it cannot.
    pub(crate) fn refuses(&self, record: &Record) -> Option<String> {
        if record.format > FORMAT {
            return Some("a later release of the crate `entities` has stored it".to_owned());
        }
        if record.version > self.version {
            return Some(format!(
                "it was stored by version {} of its type, and this node has version {}",
                record.version, self.version
            ));
        }
        let stored = Schema::from_bytes(&record.schema);
        if self.version == record.version && self.schemas.snapshot.lacks_renamed(&stored) {
            return Some("a later version has renamed one of its fields".to_owned());
        }
        let mut checked = record.events.iter().map(|event| (self.check_event)(event));
        let error = checked.find_map(Result::err)?;
        Some(format!("this node does not know one of its events: {error}"))
    }
}
