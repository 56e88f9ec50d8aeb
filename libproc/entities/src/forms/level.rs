//! The level of a store: which forms its hosts may write, and so which builds can serve it. Performs no I/O.
//!
//! Releases up to 0.1.6 do not know levels. Three things keep them from a store above their own:
//!
//! - Their check of the stored entities fails at a [marker](Level::marker).
//! - Replicas and PostgreSQL refuse their leases, which also stops hosts that were paused or skip the check. They do
//!   not open a file of such a store.
//! - They do not open records and posts of a later format.
//!
//! Later releases read the level, and refuse a higher one than their own. Their leases are refused in the same way.
//! Replicas serve every level, and decode records and posts for their quota and their health. So a new level must keep
//! both decodable for the replicas of the previous release.

use std::fmt;
use std::sync::atomic::{AtomicU32, Ordering};

use serde::Serialize;
use serde_bytes::ByteBuf;

use crate::forms::record::encode;

/// Name of the variable with the level, in decimal digits. The schema in PostgreSQL reads it too.
pub(crate) const LEVEL: &str = "store/level";
/// Names of the markers. Earlier releases quote the kind in their error, and do not list the empty key.
pub(crate) const MARKERS: [&str; 2] =
    ["entities/(level 2: needs tepui 0.1.6)/", "entities/(level 3: needs a tepui after 0.1.6)/"];

/// The oldest release whose builds can serve a store. Hosts write only what that release can read.
///
/// A new store has the latest level. A host raises that of an existing one as soon as no host of an earlier release
/// runs, and so does [`Store::raise_level`](crate::Store::raise_level). It never falls.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Level {
    /// Releases up to 0.1.5.
    One = 1,
    /// Release 0.1.6. Adds timers, steps, `.then`, JSON copies, and a faster index of timers.
    Two = 2,
    /// Release 0.1.7. Adds self-describing values, random credentials, promises, subscriptions, indexes, large
    /// steps, and limits of concurrency.
    Three = 3,
    /// Release 0.1.8. Adds higher limits for the tasks, the named subscribers and the waiting callers of one entity.
    /// Tasks can have ports, volumes and other options, report their status, and be stopped.
    /// A file has a write-ahead log.
    Four = 4,
}

impl Level {
    /// The level of this release.
    pub const LATEST: Level = Level::Four;

    /// Returns the number that commands show.
    #[must_use]
    pub const fn number(self) -> u32 {
        self as u32
    }

    pub(crate) fn of_number(number: u32) -> Option<Level> {
        [Level::One, Level::Two, Level::Three, Level::Four]
            .into_iter()
            .find(|level| level.number() == number)
    }

    /// Returns the format of a record or a post whose content needs the format of `content`. From level 3 on, any
    /// value may have a new form.
    pub(crate) fn format(self, content: Level) -> u32 {
        if self >= Level::Three { self.number() } else { content.number() }
    }

    /// Returns the name and the value of a record that lower releases take for an entity of an unknown kind.
    pub(crate) fn marker(self) -> Option<(&'static str, Vec<u8>)> {
        let entity = Marker { before: 1, ..Marker::default() };
        match self {
            Level::One => None,
            // 0.1.5 ignores both fields. 0.1.6 cannot decode the first, and then reads the blank record in the second.
            Level::Two => {
                let both = Marker { json_at: Some(true), later: Some(Box::default()), ..entity };
                Some((MARKERS[0], encode(&both)))
            }
            // 0.1.7 needs no marker, and its replicas would take a new one for an entity.
            Level::Three | Level::Four => Some((MARKERS[1], encode(&entity))),
        }
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.number().fmt(f)
    }
}

/// The fields of a [`Record`](crate::forms::record::Record) that a marker needs.
#[derive(Default, Serialize)]
struct Marker {
    owner: (),
    epoch: u64,
    before: u64,
    events: Vec<ByteBuf>,
    json_at: Option<bool>,
    later: Option<Box<Marker>>,
}

/// Returns true if the variable with this name is a marker, and not an entity.
pub(crate) fn is_marker(name: &str) -> bool {
    MARKERS.contains(&name)
}

/// Parses the value of [`LEVEL`].
pub(crate) fn number_in(value: &[u8]) -> Option<u32> {
    std::str::from_utf8(value).ok()?.parse().ok()
}

/// A level that threads share, and that only rises.
#[derive(Debug, Default)]
pub(crate) struct SharedLevel(AtomicU32);

impl SharedLevel {
    pub(crate) fn new(level: Level) -> SharedLevel {
        SharedLevel(AtomicU32::new(level.number()))
    }

    /// Returns `None` before the first call of [`raise`](SharedLevel::raise).
    pub(crate) fn known(&self) -> Option<Level> {
        Level::of_number(self.0.load(Ordering::Acquire))
    }

    pub(crate) fn get(&self) -> Level {
        self.known().unwrap_or(Level::One)
    }

    pub(crate) fn raise(&self, level: Level) {
        self.0.fetch_max(level.number(), Ordering::AcqRel);
    }

    /// Called with the format of a record or a post, whose writer may have learned of a rise before this node.
    pub(crate) fn note_format(&self, format: u32) {
        if let Some(level) = Level::of_number(format).filter(|level| *level >= Level::Three) {
            self.raise(level);
        }
    }
}
