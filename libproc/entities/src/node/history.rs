//! The latest commits, errors and attempts of the entities on a node, for their pages. Has no arguments or replies.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Serialize, Serializer};

use crate::forms::key::unescape;

/// Maximum size of the history in bytes, and the share of the host's memory that it may take.
const BYTES_MAX: usize = 4 << 20;
const DIVISOR: usize = 64;
/// Maximum length of an error, in characters.
const ERROR_MAX: usize = 300;
/// Maximum number of entries that are returned for an entity.
const LISTED_MAX: usize = 200;

/// Why a method or a step has run.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "lowercase", tag = "cause", content = "of")]
pub(crate) enum Cause {
    Call,
    /// A post of this sender, as `KIND/KEY` with the escaped key.
    Post(#[serde(serialize_with = "unescaped")] Box<str>),
    Timer,
    Tick,
    Progress,
    Subscription,
    /// The attempt with this number.
    Attempt(u32),
    /// The entity was deleted. Its earlier entries must be hidden, also those of other hosts.
    Deletion,
}

fn unescaped<S: Serializer>(sender: &str, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&unescape(sender))
}

#[derive(Debug, Clone, Serialize)]
pub(crate) struct Happened {
    #[serde(skip)]
    pub(crate) kind: &'static str,
    #[serde(skip)]
    pub(crate) key: Arc<str>,
    /// When it has ended, in milliseconds since 1970.
    pub(crate) at_ms: u64,
    pub(crate) method: &'static str,
    #[serde(flatten)]
    pub(crate) cause: Cause,
    pub(crate) duration_us: u64,
    /// `None`: it has succeeded.
    pub(crate) error: Option<Box<str>>,
}

impl Happened {
    pub(crate) fn shortened(error: &str) -> Box<str> {
        error.chars().take(ERROR_MAX).collect()
    }

    fn size(&self) -> usize {
        let sender = if let Cause::Post(sender) = &self.cause { sender.len() } else { 0 };
        size_of::<Happened>()
            + self.key.len()
            + sender
            + self.error.as_ref().map_or(0, |error| error.len())
    }
}

pub(crate) struct History(Mutex<Ring>);

struct Ring {
    entries: VecDeque<Happened>,
    bytes: usize,
    /// Time since which no entry is missing, in milliseconds since 1970.
    since_ms: u64,
}

impl History {
    pub(crate) fn new(now_ms: u64) -> History {
        History(Mutex::new(Ring { entries: VecDeque::new(), bytes: 0, since_ms: now_ms }))
    }

    /// Adds an entry. `memory` is that of the host, in bytes.
    pub(crate) fn add(&self, happened: Happened, memory: usize) {
        let mut ring = self.0.lock();
        ring.bytes += happened.size();
        while ring.bytes > BYTES_MAX.min(memory / DIVISOR)
            && let Some(oldest) = ring.entries.pop_front()
        {
            (ring.bytes, ring.since_ms) = (ring.bytes - oldest.size(), oldest.at_ms);
        }
        ring.entries.push_back(happened);
    }

    /// Removes the entries of an entity that an operator has deleted.
    pub(crate) fn forget(&self, kind: &str, key: &str) {
        let mut ring = self.0.lock();
        ring.entries.retain(|it| it.kind != kind || &*it.key != key);
        ring.bytes = ring.entries.iter().map(Happened::size).sum();
    }

    /// Returns the entries of an entity back to its last deletion, the latest first, and since when none is missing.
    pub(crate) fn of(&self, kind: &str, key: &str) -> (Vec<Happened>, u64) {
        let (ring, mut entries) = (self.0.lock(), Vec::<Happened>::new());
        for happened in ring.entries.iter().rev().filter(|it| it.kind == kind && &*it.key == key) {
            if entries.len() == LISTED_MAX {
                return (entries, happened.at_ms);
            }
            entries.push(happened.clone());
            if matches!(happened.cause, Cause::Deletion) {
                break;
            }
        }
        (entries, ring.since_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn happened(key: &str, at_ms: u64, cause: Cause) -> Happened {
        Happened {
            kind: "cart",
            key: key.into(),
            at_ms,
            method: "Add",
            cause,
            duration_us: 1,
            error: None,
        }
    }

    #[test]
    fn history_is_bounded_and_ends_at_a_deletion() {
        let (history, memory) =
            (History::new(1), 4 * DIVISOR * happened("a", 0, Cause::Call).size());
        let times = |key| {
            let (entries, since_ms) = history.of("cart", key);
            (entries.iter().map(|it| it.at_ms).collect::<Vec<_>>(), since_ms)
        };
        (2..5).for_each(|at_ms| history.add(happened("a", at_ms, Cause::Call), memory));
        assert_eq!(times("a"), (vec![4, 3, 2], 1));
        (5..8).for_each(|at_ms| history.add(happened("b", at_ms, Cause::Timer), memory));
        assert_eq!(times("a"), (vec![4], 3));
        history.add(happened("b", 8, Cause::Deletion), memory);
        assert_eq!((times("a").0, times("b").0), (vec![], vec![8]));
    }
}
