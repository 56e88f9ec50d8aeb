//! The stored form of an entity: a record with its owner and the latest events, archives with
//! earlier ones, and the snapshot before them.

mod decoding;
mod encoding;

use std::collections::VecDeque;
use std::net::SocketAddr;

use bytes::Bytes;
use delivery::RequestId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use small_code::SortedMap;
use state::{Change, Entry, StorageError, Version};

use crate::forms::fingerprint::Fingerprint;
use crate::forms::index::Entries;
use crate::forms::level::Level;
use crate::forms::overflow::{OVERFLOW, Summary};
use crate::forms::pending::PENDING;
use crate::forms::published::{Published, obsolete_name, stream_prefix};
use crate::forms::timer_mark::Awaited;
use crate::forms::work::StoredWork;

pub(crate) use encoding::encode_replies;

/// Format of records, and of the replies and posts that belong to them. Nodes do not use later formats. Releases
/// that do not know this number can use format 1, and ignore its batches of replies and its posts.
pub(crate) const FORMAT: u32 = Level::LATEST.number();

/// Beginning of the names of all records.
pub(crate) const RECORDS: &str = "entities/";
/// Beginning of the names of all batches of replies.
pub(crate) const BATCHES: &str = "replies/";

/// Names of the variables of one entity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Names {
    pub(crate) record: String,
    pub(crate) snapshot: String,
    /// Exists while the entity is unfinished: see [`post`](crate::forms::post).
    pub(crate) unfinished: String,
    /// Beginning of the names of its batches of [`replies`](crate::storage::replies).
    pub(crate) batches: String,
}

impl Names {
    /// Returns the name of an archive. They are numbered from zero.
    pub(crate) fn archive(&self, number: u32) -> String {
        format!("{}{number}", self.archives())
    }

    /// Returns the beginning of the names of its archives.
    pub(crate) fn archives(&self) -> String {
        self.record.replacen("entities", "archives", 1) + "/"
    }

    /// Returns the name of the variable with the highest epoch of all removed entities of this kind.
    pub(crate) fn removed(&self) -> String {
        let kind = self.record.split('/').nth(1).unwrap_or_default();
        format!("removed/{kind}")
    }

    /// Returns the name of the entity's entry in the [index of timers](crate::storage::timer_index), for this time.
    pub(crate) fn due(&self, time_ms: u64) -> String {
        let (kind, key) = crate::forms::post::entity_of(&self.record);
        due_name(kind, time_ms, key)
    }

    /// Returns the name of the [JSON copy](crate::forms::json) of the state.
    pub(crate) fn json(&self) -> String {
        self.record.replacen("entities", "json", 1)
    }

    /// Returns the beginning of the names of its [work outside the record](crate::forms::pending).
    pub(crate) fn pending(&self) -> String {
        self.record.replacen(RECORDS, PENDING, 1) + "/"
    }

    /// Returns the beginning of the names in its [overflow](crate::forms::overflow).
    pub(crate) fn overflow(&self) -> String {
        self.record.replacen(RECORDS, OVERFLOW, 1) + "/"
    }

    /// Returns the name of its variable for an entry of an index.
    pub(crate) fn index(&self, entry: &str) -> String {
        crate::forms::index::variable_of(crate::forms::post::entity_of(&self.record), entry)
    }

    /// Returns the change that makes hosts remove the events of an entity that is deleted.
    pub(crate) fn obsolete(&self, Published { last, .. }: Published) -> Change {
        let prefix = stream_prefix(crate::forms::post::entity_of(&self.record), last.stream);
        set(&obsolete_name(&prefix), Version::fresh(), Vec::new(), None)
    }

    /// Returns the name of the record of an entity. With an empty key: the beginning of all names of this
    /// kind.
    pub(crate) fn record(kind: &str, key: &str) -> String {
        format!("{RECORDS}{kind}/{key}")
    }

    /// Returns the beginning of the names of all batches of replies of a kind.
    pub(crate) fn batches_of(kind: &str) -> String {
        format!("{BATCHES}{kind}/")
    }

    pub(crate) fn new(kind: &str, key: &str) -> Names {
        Names {
            record: Names::record(kind, key),
            snapshot: format!("snapshots/{kind}/{key}"),
            unfinished: crate::forms::post::unfinished(kind, key),
            batches: format!("{}{key}/", Names::batches_of(kind)),
        }
    }
}

/// The record of an entity. Every write expects the version that was read, so a node that writes
/// after another one has taken over the entity fails and changes nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) owner: Option<Owner>,
    /// Number of times the entity was taken over. Used as its fencing token.
    pub(crate) epoch: u64,
    /// The [generation](crate::forms::published) of its group of keys when the record was created. `None`: 0.
    pub(crate) generation: Option<u64>,
    /// Number of events contained in the snapshot.
    pub(crate) before: u64,
    /// Events since the snapshot and the archives.
    pub(crate) events: Vec<ByteBuf>,
    /// Highest [`Entity::VERSION`](crate::Entity::VERSION) that has stored this entity.
    pub(crate) version: u32,
    /// [`Schema`](crate::forms::schema::Schema) of the snapshot and the events.
    pub(crate) schema: ByteBuf,
    /// Number of archives, and of the events in them.
    pub(crate) archives: u32,
    pub(crate) archived: u64,
    /// The timers, promises, steps and tasks, by their [names](crate::forms::work::name).
    pub(crate) work: SortedMap<String, StoredWork>,
    /// `None`: `work` has all items.
    pub(crate) overflow: Option<Box<Summary>>,
    /// Replies to the latest requests that must be handled once.
    pub(crate) replies: VecDeque<Replied>,
    /// Time until which earlier replies may be in batches, in milliseconds since 1970.
    pub(crate) batches_until_ms: u64,
    /// Ids of the [marks](crate::forms::timer_mark) of failed timers and of replies, by name.
    pub(crate) marks: SortedMap<String, u32>,
    /// `None`: the entity awaits no reply that it has requested without a state.
    pub(crate) awaited: Option<Awaited>,
    /// Number of events that versions lower than `version` have stored. `None`: an earlier release has raised the
    /// version, or it is 0.
    pub(crate) raised_at: Option<u64>,
    /// [Length](Record::length) at which the JSON copy was written. `None`: there is no copy.
    pub(crate) json_at: Option<u64>,
    /// `None`: the entity has published no event.
    pub(crate) published: Option<Published>,
    pub(crate) indexed: Entries,
    /// See [`FORMAT`]. 0: written by a release without this number.
    pub(crate) format: u32,
}

/// The reply to a request that must be handled once.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(Serialize))]
pub(crate) struct Replied {
    pub(crate) request: RequestId,
    /// Empty: the request was begun, and has no reply yet.
    pub(crate) reply: ByteBuf,
    /// When it was handled, or the time of its id if that is later, in milliseconds since 1970. For a name it is
    /// later by the time for which names are kept.
    pub(crate) at_ms: u64,
    /// Identifies the message. Unknown if the id was one of its fields, as for [`Scope::once`](crate::Scope::once).
    #[serde(default, skip_serializing_if = "Fingerprint::is_unknown")]
    pub(crate) message: Fingerprint,
    /// True if the request has changed nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_read: bool,
    /// Time until which a deletion spares the outcome of a promise, in milliseconds since 1970. `None`: the reply is
    /// not such an outcome.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) spared_until_ms: Option<u64>,
}

impl Record {
    /// Returns the number of events since the entity was created.
    pub(crate) fn length(&self) -> u64 {
        self.before + self.archived + self.events.len() as u64
    }

    /// Returns true if the entity has not stored anything, except for replies.
    pub(crate) fn is_blank(&self) -> bool {
        self.length() == 0
            && self.work.is_empty()
            && self.overflow.is_none()
            && self.published.is_none()
    }

    /// Returns true if its events or timers follow the [recorded default](crate::forms::defaults).
    pub(crate) fn begins_with_default(&self) -> bool {
        self.before == 0 && (self.length() > 0 || self.has_calls())
    }

    /// Returns true if the entity has other work than reminders.
    fn has_calls(&self) -> bool {
        self.overflow.is_some()
            || !self.work.is_empty() && self.work.values().any(|work| work.call().is_some())
    }

    /// Returns the time of the entity's entry in the index of timers.
    pub(crate) fn next_due_ms(&self) -> Option<u64> {
        let overflow = self.overflow.as_ref().and_then(|summary| summary.due_ms);
        if self.work.is_empty() {
            return overflow;
        }
        self.work.values().map(|work| work.stored_timer().due_ms).chain(overflow).min()
    }

    /// Sets the lowest format that can hold this record in a store of this level.
    pub(crate) fn set_format(&mut self, level: Level) {
        let is_indexed = level > Level::One && !self.work.is_empty();
        let is_plain = !is_indexed && !self.has_calls() && self.json_at.is_none();
        self.format = level.format(if is_plain { Level::One } else { Level::Two });
    }
}

/// The node that runs an entity while its lease is valid.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Owner {
    pub(crate) lease: String,
    pub(crate) address: SocketAddr,
}

/// Encodes a value with named fields.
///
/// # Panics
/// When serde cannot serialize the value. This is a bug in its type, which the first test reveals.
pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    encode_with(24, value)
}

/// Like [`encode`], into a buffer that begins with this capacity in bytes.
pub(crate) fn encode_with(capacity: usize, value: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(capacity);
    rmp_serde::encode::write_named(&mut bytes, value)
        .expect("the type of the value can be encoded");
    bytes
}

/// Decodes one of the forms of this crate. Not for the types of users, for which the crate `values` exists.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, rmp_serde::decode::Error> {
    const DEPTH_MAX: u32 = 1024;
    libproc::__private::decode_within(bytes, DEPTH_MAX)
}

/// Returns a change that sets a variable if it is at the expected version.
pub(crate) fn set(
    name: &str,
    version: Version,
    value: impl Into<Bytes>,
    expected: Option<Version>,
) -> Change {
    let entry = Entry { name: name.to_owned(), version, value: value.into() };
    Change::Set { entry, expected }
}

pub(crate) fn read(entry: Option<Entry>) -> Result<Record, StorageError> {
    let Some(entry) = entry else {
        return Ok(Record::default());
    };
    Record::from_bytes(&entry.value).map_err(|_| StorageError::Damaged(entry.name))
}

/// Returns the beginning of the names in the index of timers of a kind.
pub(crate) fn due_prefix(kind: &str) -> String {
    format!("due/{kind}/")
}

pub(crate) fn due_name(kind: &str, time_ms: u64, key: &str) -> String {
    format!("{}{time_ms:020}/{key}", due_prefix(kind))
}
